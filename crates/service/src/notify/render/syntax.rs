//! JSON values, and users' text that is shortened or made harmless.

/// The values are JSON already.
pub(super) fn object(fields: &[(&str, String)]) -> String {
    let fields: Vec<_> = fields.iter().map(|(key, value)| format!("\"{key}\":{value}")).collect();
    format!("{{{}}}", fields.join(","))
}

pub(super) fn array(items: &[String]) -> String {
    format!("[{}]", items.join(","))
}

pub(super) fn quoted(text: &str) -> String {
    let mut json = String::from('"');
    for char in text.chars() {
        match char {
            '"' | '\\' | '\n' => json.extend(char.escape_default()),
            _ if char.is_control() => json += &format!("\\u{:04x}", u32::from(char)),
            _ => json.push(char),
        }
    }
    json + "\""
}

/// In UTF-16 code units, which is the strictest way in which a receiver counts characters.
pub(super) fn length(text: &str) -> usize {
    text.encode_utf16().count()
}

pub(super) fn truncated(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Without line breaks, users' text cannot start a heading or imitate another item.
pub(super) fn one_line(text: &str, chars_max: usize) -> String {
    truncated(text, chars_max).replace(|it: char| it.is_control() || it.is_whitespace(), " ")
}

/// What starts a mention or a link. Mattermost's clients link these schemes even without slashes.
const STARTS: [&str; 7] = ["@", "www", "http:", "https:", "ftp:", "mailto:", "tel:"];

/// Inserts zero-width spaces, for clients that detect mentions and links even in plain text.
pub(super) fn defused(text: &str) -> String {
    let mut broken = String::with_capacity(text.len());
    for char in text.chars() {
        broken.push(char);
        let ends_with = |start: &str| {
            let end = &broken.as_bytes()[broken.len().saturating_sub(start.len())..];
            end.eq_ignore_ascii_case(start.as_bytes())
        };
        if STARTS.into_iter().any(ends_with) {
            broken.push('\u{200b}');
        }
    }
    broken.replace("://", ":\u{200b}//").replace("](", "]\u{200b}(")
}

/// Replaces the marks of formatting with characters that look alike, for a syntax that has no
/// escapes. An underscore inside a word is no mark, so a name such as `send_mail` can be copied.
pub(super) fn without_marks(text: &str) -> String {
    let is_inside_word = |at: usize| {
        text[..at].ends_with(char::is_alphanumeric)
            && text[at + 1..].starts_with(char::is_alphanumeric)
    };
    let harmless = |(at, char)| match char {
        '*' => '∗',
        '~' => '∼',
        '`' => 'ˋ',
        '_' if !is_inside_word(at) => 'ˍ',
        other => other,
    };
    text.char_indices().map(harmless).collect()
}

pub(super) fn with_entities(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notify_keeps_links_and_marks_as_text() {
        for (text, expected) in [
            ("é www.a.test/login WWW2.a.test wwww.a", "é www|.a.test/login WWW|2.a.test www|w.a"),
            ("https://a s3://b Mailto:c@d tel:1", "https:|//a s3:|//b Mailto:|c@|d tel:|1"),
            ("[a](b) jobs.py:12", "[a]|(b) jobs.py:12"),
        ] {
            assert_eq!(defused(text).replace('\u{200b}', "|"), expected);
        }
        assert_eq!(without_marks("_a_ *b* ~c~ `d` é_é __e__"), "ˍaˍ ∗b∗ ∼c∼ ˋdˋ é_é ˍˍeˍˍ");
    }
}
