//! `bessemer task stream`: follows the output that a job emits, or prints its URL for browsers.
//!
//! Invariant: every control character in a job's text is escaped, except newlines and tabs.

use std::io::{self, IsTerminal};
use std::pin::pin;

use bessemer_connection::exit::{Exit, ended, is_unavailable};
use bessemer_connection::http::url;
use bessemer_connection::session::Session;
use bessemer_connection::terminal::{escaped, escaped_json};
use bessemer_connection::text::whole_number;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    CreateStreamUrlRequest, ReadStreamRequest, StreamEvent, StreamEventKind, Task, TaskState,
};

use super::search::last_try;
use super::{end, hints, leave};
use crate::commands::ms;
use crate::commands::output::{print, print_part, show};

#[derive(Debug, clap::Args)]
pub struct StreamArgs {
    /// Id of the task, or of any of its tries.
    task: String,
    /// Include the events of the jobs that this job has submitted.
    #[arg(long)]
    children: bool,
    /// Start behind the event with this cursor, which --json shows. Default: the first event.
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    /// Only print a URL at which a browser reads this stream without a token. It cannot be revoked.
    #[arg(long, conflicts_with = "after")]
    browser_url: bool,
    /// Seconds for which that URL is valid, from 1 to 86,400. Default: 900.
    #[arg(long, value_name = "SECS", value_parser = whole_number, requires = "browser_url")]
    ttl_secs: Option<u64>,
}

pub async fn run(mut session: Session, args: StreamArgs, json: bool) -> anyhow::Result<()> {
    let StreamArgs { task, children, after, browser_url, ttl_secs } = args;
    if browser_url {
        let ttl_ms = ms(ttl_secs);
        let request = CreateStreamUrlRequest { task, children, ttl_ms, ..Default::default() };
        let created = session.call(request).await?;
        let link = url(session.address()) + &created.path;
        match json {
            true => print(serde_json::json!({"url": link, "expires_at_ms": created.expires_at_ms})),
            false => print(link),
        }
        return Ok(());
    }
    let after = after.unwrap_or_default();
    let request = ReadStreamRequest { task: task.clone(), after, children, ..Default::default() };
    let mut printer = Printer::default();
    let followed = follow(&mut session, request, |event| match json {
        true => show(true, event, ""),
        false => printer.print(event),
    });
    let state = followed.await;
    printer.end_line();
    exit_as_job(&mut session, task, state?).await
}

/// Passes each event to `see`, and returns the state in the job's own `end`. That is `None` if the
/// request starts behind it.
async fn follow(
    session: &mut Session,
    mut request: ReadStreamRequest,
    mut see: impl FnMut(&StreamEvent),
) -> anyhow::Result<Option<TaskState>> {
    let task = request.task.clone();
    let (mut hints, mut has_events) = (pin!(hints(session.clone(), &task)), false);
    loop {
        let page = tokio::select! {
            page = session.stream_events(&request) => page,
            never = &mut hints, if !has_events => match never {},
        };
        let page = page.map_err(|error| match is_unavailable(&error) && has_events {
            true => error.context(format!("to continue the stream, use --after {}", request.after)),
            false => error,
        })?;
        page.events.iter().for_each(&mut see);
        if page.ended {
            return Ok(page.events.last().map(StreamEvent::state));
        }
        has_events |= !page.events.is_empty();
        request.after = page.next;
    }
}

/// Exits as `task wait --wait-retries` does. An `end` has no message, so the last try supplies it.
async fn exit_as_job(
    session: &mut Session,
    task: String,
    state: Option<TaskState>,
) -> anyhow::Result<()> {
    let last = match state {
        Some(TaskState::Complete) => return Ok(()),
        Some(state) => {
            // The job may have been deleted or retried by hand since its end.
            let last = last_try(session, task).await.ok().flatten();
            last.filter(|last| last.state() == state).unwrap_or_else(|| Task {
                state: state.into(),
                message: "its last try cannot be read".into(),
                ..Task::default()
            })
        }
        None => last_try(session, task).await?.ok_or_else(|| {
            ended(Exit::NotFound, "the stream has ended, but the job's last try cannot be read")
        })?,
    };
    leave(end(&last), &last.message)
}

/// Writes items to standard output, and notes on the other events to standard error.
#[derive(Default)]
struct Printer {
    /// Whether the last line of standard output lacks its newline.
    is_mid_line: bool,
    /// The id of the child whose item was written last. It is `None` after the job's own item.
    child: Option<String>,
}

impl Printer {
    fn print(&mut self, event: &StreamEvent) {
        if event.kind() == StreamEventKind::Item {
            return print_part(self.item(event));
        }
        let Some(note) = note(event) else { return };
        // In a file, a note must not break the text, but a replacement must not continue it.
        let shares_screen = io::stdout().is_terminal() && io::stderr().is_terminal();
        if shares_screen || event.kind() == StreamEventKind::Restart {
            self.end_line();
        }
        eprintln!("{}{note}", label(event));
    }

    fn end_line(&mut self) {
        if std::mem::take(&mut self.is_mid_line) {
            print("");
        }
    }

    /// A string continues its job's line, and any other value has a line of its own. Each line of a
    /// child starts with its label.
    fn item(&mut self, event: &StreamEvent) -> String {
        let string = serde_json::from_str::<String>(event.value()).ok();
        if string.as_deref() == Some("") {
            return String::new();
        }
        let (child, mut text) = (event.child.then(|| event.task.clone()), String::new());
        if self.is_mid_line && (string.is_none() || child != self.child) {
            text.push('\n');
            self.is_mid_line = false;
        }
        self.child = child;
        let value = match string {
            Some(string) => escaped_lines(&string),
            // Valid JSON has line breaks only between its tokens.
            None => escaped_json(&event.value().replace(['\n', '\r'], " ")) + "\n",
        };
        for line in value.split_inclusive('\n') {
            if !self.is_mid_line {
                text += &label(event);
            }
            text += line;
            self.is_mid_line = !line.ends_with('\n');
        }
        text
    }
}

fn escaped_lines(text: &str) -> String {
    let parts = text.split_inclusive(['\n', '\t']).map(|part| {
        let (before, separator) = part.split_at(part.trim_end_matches(['\n', '\t']).len());
        escaped(before) + separator
    });
    parts.collect()
}

/// Names the child that an event belongs to. It is empty for the job's own event.
fn label(event: &StreamEvent) -> String {
    if event.child { escaped(&format!("[{} {}] ", event.code, event.task)) } else { String::new() }
}

fn note(event: &StreamEvent) -> Option<String> {
    const RESTART: &str = "restart: a new attempt replaces the earlier output";
    let note = match (event.kind(), event.count) {
        (StreamEventKind::Progress, _) => {
            format!("progress: {}% {}", event.percent(), event.message())
        }
        (StreamEventKind::Restart, _) if event.keep_steps.is_empty() => RESTART.to_owned(),
        (StreamEventKind::Restart, _) => {
            format!("{RESTART}, except that of the steps: {}", event.keep_steps.join(", "))
        }
        (StreamEventKind::Gap, Some(1)) => "gap: 1 item is missing".to_owned(),
        (StreamEventKind::Gap, Some(count)) => format!("gap: {count} items are missing"),
        (StreamEventKind::Gap, None) => {
            "gap: the stream is full, so the attempt's further items are missing".to_owned()
        }
        // The exit status reports a success, and `leave` explains a failure or a timeout.
        (StreamEventKind::End, _) if event.child || event.state() == TaskState::Cancelled => {
            format!("end: {}", event.state().word())
        }
        (StreamEventKind::End | StreamEventKind::Item | StreamEventKind::Unspecified, _) => {
            return None;
        }
    };
    Some(escaped(note.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each item has the id of its child, which is empty for the job's own, and its JSON.
    fn text(items: &[(&str, &str)]) -> String {
        let mut printer = Printer::default();
        let events = items.iter().map(|&(task, value)| StreamEvent {
            task: task.into(),
            code: "page".into(),
            child: !task.is_empty(),
            value: Some(value.into()),
            ..Default::default()
        });
        events.map(|event| printer.item(&event)).collect()
    }

    #[test]
    fn strings_are_joined_and_other_values_have_a_line() {
        let items = [r#""Hel""#, r#""lo\n\n\tyou""#, "{\"a\":\r\n1}", "null", r#""""#, r#""end""#];
        assert_eq!(text(&items.map(|it| ("", it))), "Hello\n\n\tyou\n{\"a\":  1}\nnull\nend");
    }

    #[test]
    fn each_line_of_a_child_is_labeled() {
        let items =
            [("", r#""a""#), ("1", r#""b""#), ("1", r#""c\nd""#), ("2", "7"), ("", r#""e""#)];
        assert_eq!(text(&items), "a\n[page 1] bc\n[page 1] d\n[page 2] 7\ne");
    }

    #[test]
    fn control_characters_are_escaped() {
        let items = [("", r#""\u001b[2J\r\u009b\u202e""#), ("", "[\"\u{9b}\"]")];
        assert_eq!(text(&items), "\\x1b[2J\\r\\u{9b}\\u{202e}\n[\"\\u009b\"]\n");
        let kind = StreamEventKind::Progress.into();
        let progress = StreamEvent { kind, message: Some("\x1b\n.".into()), ..Default::default() };
        assert_eq!(note(&progress).unwrap(), "progress: 0% \\x1b\\n.");
    }
}
