//! Finds a user's text in stored bytes: literally, in linear time, ignoring the case of ASCII letters.

use aho_corasick::AhoCorasick;

const TEXT_BYTES_MAX: usize = 256;
/// Context of an excerpt. Little goes before the match, so that a narrow column still shows it.
const BEFORE_BYTES: usize = 24;
const AFTER_BYTES: usize = 96;

#[derive(Clone, Debug)]
pub struct TextMatcher {
    text: String,
    automaton: AhoCorasick,
}

/// A match and its surroundings, with an ellipsis where they were cut.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Excerpt {
    pub field: String,
    pub before: String,
    pub text: String,
    pub after: String,
}

impl PartialEq for TextMatcher {
    fn eq(&self, other: &TextMatcher) -> bool {
        self.text == other.text
    }
}

impl Eq for TextMatcher {}

impl TextMatcher {
    /// Also matches `text` as common JSON encoders write it in a string. The error is a sentence
    /// for the user.
    pub fn new(text: &str) -> Result<TextMatcher, String> {
        if !(1..=TEXT_BYTES_MAX).contains(&text.len()) {
            let bytes = text.len();
            return Err(format!("The search text has {bytes} bytes. Use 1 to {TEXT_BYTES_MAX}"));
        }
        let python = in_json(text, |c| !c.is_ascii());
        let php = python.replace('/', "\\/");
        let go = in_json(text, |c| matches!(c, '<' | '>' | '&'));
        let mut forms = vec![text.to_owned(), in_json(text, |_| false), python, php, go];
        forms.sort_unstable();
        forms.dedup();
        let automaton = AhoCorasick::builder().ascii_case_insensitive(true).build(forms);
        Ok(TextMatcher {
            text: text.to_owned(),
            automaton: automaton.expect("the forms are short"),
        })
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub fn is_match(&self, bytes: &[u8]) -> bool {
        self.automaton.is_match(bytes)
    }

    /// The first match in `bytes`, which are the value of `field`.
    pub fn excerpt(&self, field: &str, bytes: &[u8]) -> Option<Excerpt> {
        let found = self.automaton.find(bytes)?.range();
        let starts_char = |at: &usize| bytes.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
        let start = (found.start.saturating_sub(BEFORE_BYTES)..found.start).find(starts_char);
        let end = (found.end..=bytes.len().min(found.end + AFTER_BYTES)).rfind(starts_char);
        let (start, end) = (start.unwrap_or(found.start), end.unwrap_or(found.end));
        let text = |from: usize, to: usize| String::from_utf8_lossy(&bytes[from..to]).into_owned();
        let ellipsis = |is_cut| if is_cut { "…" } else { "" };
        Some(Excerpt {
            field: field.to_owned(),
            before: format!("{}{}", ellipsis(start > 0), text(start, found.start)),
            text: text(found.start, found.end),
            after: text(found.end, end) + ellipsis(end < bytes.len()),
        })
    }
}

/// `text` inside a JSON string, with `\u` sequences for the characters that `is_escaped` selects.
fn in_json(text: &str, is_escaped: fn(char) -> bool) -> String {
    let mut json = String::new();
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => json.extend(c.escape_default()),
            _ if c < ' ' || is_escaped(c) => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    json.push_str(&format!("\\u{unit:04x}"));
                }
            }
            _ => json.push(c),
        }
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_literal_and_is_found_in_json_strings() {
        for (text, stored, expected) in [
            ("Order-17", "an oRDER-170", true),
            ("a.*b", "axb", false),
            ("Müller 😀", r"M\u00FCller \ud83d\ude00", true),
            ("a/b", r"a\/b", true),
            ("R&D", r"R\u0026D", true),
            (r#""id":7"#, r#"{"Message":"{\"id\":7}"}"#, true),
        ] {
            assert_eq!(
                TextMatcher::new(text).unwrap().is_match(stored.as_bytes()),
                expected,
                "{text}"
            );
        }
        assert!(TextMatcher::new("").is_err() && TextMatcher::new(&"x".repeat(257)).is_err());
    }

    #[test]
    fn an_excerpt_has_whole_characters() {
        let (matcher, side) = (TextMatcher::new("x").unwrap(), "語".repeat(50));
        let found = matcher.excerpt("body", format!("{side}-X-{side}").as_bytes()).unwrap();
        assert_eq!(found.before, format!("…{}-", "語".repeat(7)));
        assert_eq!((&*found.text, found.after), ("X", format!("-{}…", "語".repeat(31))));
        let found = matcher.excerpt("body", b"\xffx").unwrap();
        assert_eq!((&*found.before, &*found.after), ("\u{fffd}", ""));
    }
}
