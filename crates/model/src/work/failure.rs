//! The line that says why a task failed: the exception in a stack trace of Python, Node, Ruby, Java
//! or Go.
//!
//! The message of a failed script is `REASON: END OF THE LOG`. Nothing here affects replication, so
//! a release may refine it. Work is linear in the length of the text.

use super::HANDLER_ERROR;

const LINE_BYTES_MAX: usize = 300;
/// The end of the log that a message quotes, and the end that is searched for an exception.
const QUOTED_BYTES_MAX: usize = 800;
const SEARCHED_BYTES_MAX: usize = 256 << 10;
/// In a message, follows the line of an exception whose stack trace is too long to quote.
const GAP: &str = "\n[...]\n";
/// A program that writes more unindented lines than this after a stack trace has survived it.
const LINES_AFTER_MAX: usize = 10;

/// The message of a task that failed for `reason` after writing `log`.
pub fn with_log(reason: &str, log: &[u8]) -> String {
    let end = |bytes: usize| {
        let end = &log[log.len().saturating_sub(bytes)..];
        String::from_utf8_lossy(&end[crate::text::partial_start(end)..])
    };
    let quoted = end(QUOTED_BYTES_MAX);
    let quoted = quoted.trim();
    match exception_line(&end(SEARCHED_BYTES_MAX)) {
        Some(line) if exception_line(quoted).as_ref() != Some(&line) => {
            let rest = end(QUOTED_BYTES_MAX - line.len() - GAP.len());
            format!("{reason}: {line}{GAP}{}", rest.trim())
        }
        _ if quoted.is_empty() => reason.to_owned(),
        _ => format!("{reason}: {quoted}"),
    }
}

/// The reason and the exception's line, if `message` is that of a script and quotes one.
pub fn exception(message: &str) -> Option<(&str, String)> {
    let (reason, log) = split(message)?;
    let kept = log.split_once(GAP).filter(|(line, _)| !line.contains('\n'));
    Some((reason, kept.map(|(line, _)| cut(&plain(line))).or_else(|| exception_line(log))?))
}

/// A stored message as users see it: an error that a function raised is only `Type: message`.
pub fn shown(message: &str) -> String {
    // The failure of `on_failure` comes before the task's own.
    if message.starts_with("on_") {
        return message.replacen(&format!(". {HANDLER_ERROR}"), ". ", 1);
    }
    message.strip_prefix(HANDLER_ERROR).unwrap_or(message).to_owned()
}

/// A failed task's stored message in one line: the reason, and the exception or else the log's last
/// line. It has no colors, but may have other control characters.
pub fn summary(message: &str) -> String {
    if let Some((reason, line)) = exception(message) {
        return format!("{reason}: {line}");
    }
    let Some((reason, log)) = split(message) else {
        return plain(&shown(message)).split_whitespace().collect::<Vec<_>>().join(" ");
    };
    match plain(log).rsplit(['\n', '\r']).map(str::trim).find(|line| !line.is_empty()) {
        Some(line) => format!("{reason}: {line}"),
        None => reason.to_owned(),
    }
}

/// The reason and the quoted log.
fn split(message: &str) -> Option<(&str, &str)> {
    let first = message.lines().next().filter(|line| !line.starts_with(HANDLER_ERROR))?;
    // The failure of `on_failure` or `on_success` comes before the task's own.
    let start = if first.starts_with("on_") { first.find("exit code ")? } else { 0 };
    let end = start + first[start..].find(": ")?;
    Some((&message[..end], &message[end + 2..]))
}

/// Of the last stack trace in `log`. In a chain, that is the exception which ended the program.
fn exception_line(log: &str) -> Option<String> {
    let (log, mut search) = (plain(log), Search::default());
    for line in log.split(['\n', '\r']).map(str::trim_end).filter(|line| !line.is_empty()) {
        // Python draws a margin beside an exception group.
        search.read(line.strip_prefix("  | ").unwrap_or(line));
    }
    search.found
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Context {
    #[default]
    Output,
    /// The next unindented line is the exception.
    PythonFrames,
    /// Node has quoted the source. The next line is what was thrown.
    NodeSource,
    /// In the message of an exception of Node or Java, before its frames.
    Message,
    /// An exception that follows directly is a cause.
    RubyFrames,
}

#[derive(Default)]
struct Search<'a> {
    found: Option<String>,
    context: Context,
    /// The exception's line, if frames of Node or Java follow.
    heading: Option<&'a str>,
    /// The last two lines, oldest first.
    previous: [&'a str; 2],
    /// Unindented lines since the last frame or exception.
    lines_after: usize,
}

impl<'a> Search<'a> {
    fn read(&mut self, line: &'a str) {
        let text = line.trim_start();
        let is_indented = text.len() < line.len();
        if self.context == Context::NodeSource {
            self.accept(text, Context::Message);
        } else if text.starts_with("File \"") && text.contains("\", line ") {
            self.context = Context::PythonFrames;
        } else if text.bytes().all(|byte| byte == b'^') && is_location(self.previous[0]) {
            self.context = Context::NodeSource;
        } else if is_indented && text.starts_with("at ") && self.context != Context::PythonFrames {
            let before = Some(self.previous[1]).filter(|line| type_name(line).is_some());
            match self.heading.take().or(before).filter(|_| self.context != Context::Message) {
                Some(heading) => self.accept(heading, Context::Output),
                None => (self.context, self.lines_after) = (Context::Output, 0),
            }
        } else if let Some(panic) = go_panic(line) {
            self.accept(panic, Context::Output);
        } else if line.starts_with("\tfrom ") {
            (self.context, self.lines_after) = (Context::RubyFrames, 0);
        } else if is_indented && (text.contains(".go:") || text.contains(".s:")) {
            self.lines_after = 0;
        } else if !is_indented {
            self.read_unindented(line);
        }
        self.previous = [self.previous[1], line];
    }

    fn read_unindented(&mut self, line: &'a str) {
        let uncaught = line.strip_prefix("Exception in thread \"");
        if self.context == Context::PythonFrames && type_name(line).is_some() {
            self.accept(line, Context::Output);
        } else if let Some((_, exception)) = uncaught.and_then(|rest| rest.split_once("\" ")) {
            self.accept(exception, Context::Message);
        } else if let Some(cause) = line.strip_prefix("Caused by: ").filter(|it| is_error(it)) {
            // A wrapper without a message, such as `ExceptionInInitializerError`, says nothing.
            let outer = self.found.take().filter(|outer| outer.contains(':'));
            self.accept(outer.as_deref().unwrap_or(cause), Context::Message);
        } else if let Some(exception) = ruby_exception(line) {
            let outer = self.found.take().filter(|_| self.context == Context::RubyFrames);
            self.accept(&outer.unwrap_or(exception), Context::RubyFrames);
        } else {
            self.lines_after += 1;
            if self.lines_after > LINES_AFTER_MAX {
                self.found = None;
            }
            if self.context != Context::Message || self.found.is_none() {
                self.context = Context::Output;
                self.heading = Some(line).filter(|line| is_error(line)).or(self.heading);
            }
        }
    }

    fn accept(&mut self, line: &str, context: Context) {
        (self.found, self.context) = (Some(cut(line)), context);
        (self.heading, self.lines_after) = (None, 0);
    }
}

/// The type in `Type`, `a.b.Type: message` or `Type [CODE]: message`.
fn type_name(line: &str) -> Option<&str> {
    let in_name = |char: char| char.is_alphanumeric() || "_.$<>".contains(char);
    let (name, rest) = line.split_at(line.find(|char| !in_name(char)).unwrap_or(line.len()));
    let is_whole = matches!(rest, "" | ":") || rest.starts_with(": ") || rest.starts_with(" [");
    (is_whole && name.starts_with(|char: char| char.is_alphabetic() || char == '_')).then_some(name)
}

fn is_error(line: &str) -> bool {
    let is_class = |name: &str| {
        name.rsplit_once('.').is_some_and(|(_, last)| last.starts_with(char::is_uppercase))
    };
    type_name(line).is_some_and(|name| {
        name.ends_with("Error") || name.ends_with("Exception") || is_class(name)
    })
}

/// `/task/app.js:12`
fn is_location(line: &str) -> bool {
    !line.starts_with(' ')
        && line.rsplit_once(':').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

/// A panic during another one is indented.
fn go_panic(line: &str) -> Option<&str> {
    let line = line.strip_prefix('\t').unwrap_or(line);
    let is_panic = line.starts_with("panic: ") || line.starts_with("fatal error: ");
    is_panic.then(|| line.split_once(" [recovered").map_or(line, |(panic, _)| panic))
}

/// `Type: message`, from `app.rb:2:in 'method': message (Type)`.
fn ruby_exception(line: &str) -> Option<String> {
    let (_, rest) = line.split_once(":in ").filter(|(place, _)| is_location(place))?;
    let (message, class) = rest.split_once("': ")?.1.strip_suffix(')')?.rsplit_once(" (")?;
    (class.starts_with(char::is_uppercase) && !class.contains(' '))
        .then(|| format!("{class}: {message}"))
}

/// Without the escape sequences for colors and cursor movement.
fn plain(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|char| matches!(char, ' '..='?'));
        plain += rest.strip_prefix(|char| matches!(char, '@'..='~')).unwrap_or(rest);
    }
    plain
}

fn cut(line: &str) -> String {
    if line.len() <= LINE_BYTES_MAX {
        return line.to_owned();
    }
    let end = (0..=LINE_BYTES_MAX - '…'.len_utf8()).rfind(|end| line.is_char_boundary(*end));
    format!("{}…", &line[..end.unwrap_or(0)])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `== EXPECTED LINE`, then what Python 3, Node 20, Ruby 3, Java 17 or Go 1.19 printed.
    fn samples() -> impl Iterator<Item = (&'static str, &'static str)> {
        let samples = include_str!("failure_samples.txt").split("\n== ").skip(1);
        samples.map(|sample| sample.split_once('\n').unwrap())
    }

    fn line_of(log: &str) -> String {
        let message = with_log("exit code 1", log.as_bytes());
        assert!(message.len() < 830, "{message}");
        summary(&message).strip_prefix("exit code 1: ").unwrap().to_owned()
    }

    #[test]
    fn the_exception_is_found_whatever_surrounds_it() {
        assert_eq!(samples().count(), 14);
        for (line, log) in samples() {
            assert_eq!(line_of(log), line);
            assert_eq!(line_of(&log.replace('\n', "\x1b[0m\r\n\x1b[1;35m")), line);
            assert_eq!(line_of(&format!("Error: retrying\n{log}\nbuffered output\n")), line);
            for (_, earlier) in samples() {
                assert_eq!(line_of(&format!("{earlier}\nretrying\n{log}")), line, "{earlier}");
            }
        }
    }

    #[test]
    fn an_exception_that_the_program_survived_is_not_the_cause() {
        for (_, log) in samples() {
            let later = "working\n".repeat(LINES_AFTER_MAX);
            assert_eq!(line_of(&format!("{log}\n{later}disk full\n")), "disk full");
        }
    }

    #[test]
    fn logged_wrapped_and_long_exceptions_are_found() {
        let frames = "\tat a.B.c(B.java:1)\n".repeat(1024);
        assert_eq!(line_of(&format!("a.Declined: no\nDetail: x\n{frames}")), "a.Declined: no");
        assert_eq!(line_of("Declined: no\n    at f (a.js:1:1)"), "Declined: no");
        let wrapped = format!("a.WrapperError\n{frames}Caused by: a.Declined: no\n{frames}");
        assert_eq!(line_of(&wrapped), "a.Declined: no");
        let long = format!("  File \"a.py\", line 1\nKeyError: {}", "é".repeat(2000));
        assert_eq!(line_of(&long), format!("KeyError: {}…", "é".repeat(143)));
    }

    #[test]
    fn other_messages_become_one_line() {
        for (message, expected) in [
            ("", ""),
            ("exit code 3", "exit code 3"),
            ("exit code 3: a\n10%\rno: route\n", "exit code 3: no: route"),
            ("handler error: Invalid: [\n  sku\n]", "Invalid: [ sku ]"),
            ("handler error: E: handler error: no", "E: handler error: no"),
            ("on_failure failed: x. handler error: E: no", "on_failure failed: x. E: no"),
            ("on_failure failed: x. exit code 1: a\nb", "on_failure failed: x. exit code 1: b"),
        ] {
            assert_eq!(summary(message), expected);
        }
    }
}
