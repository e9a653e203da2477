//! Reads a handler's result as JSON, including what Lambda's runtimes write beyond the standard.

use serde_json::Value;

const NON_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// Python's non-finite numbers become strings, and half of a surrogate pair becomes U+FFFD.
pub(super) fn parse(body: &[u8]) -> serde_json::Result<Value> {
    serde_json::from_slice(body).or_else(|_| serde_json::from_slice(&standardized(body)))
}

fn standardized(mut rest: &[u8]) -> Vec<u8> {
    let (mut json, mut in_string) = (Vec::with_capacity(rest.len()), false);
    while let Some(&first) = rest.first() {
        let word = NON_FINITE.iter().find(|word| !in_string && rest.starts_with(word.as_bytes()));
        let (length, replacement) = match (word, escaped_unit(rest)) {
            (Some(word), _) => (word.len(), Some(format!("\"{word}\""))),
            (_, Some(0xd800..0xdc00))
                if matches!(escaped_unit(&rest[6..]), Some(0xdc00..0xe000)) =>
            {
                (12, None)
            }
            (_, Some(0xd800..0xe000)) => (6, Some("\u{fffd}".to_owned())),
            _ if first == b'\\' => (rest.len().min(2), None),
            _ => (1, None),
        };
        in_string ^= first == b'"';
        json.extend_from_slice(replacement.as_ref().map_or(&rest[..length], String::as_bytes));
        rest = &rest[length..];
    }
    json
}

/// The value of a leading escape such as `\ud83d`.
fn escaped_unit(text: &[u8]) -> Option<u16> {
    let digits = text.strip_prefix(b"\\u")?.get(..4)?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_non_finite_numbers_and_lone_surrogates_change() {
        let body = br#"[NaN, -Infinity, "\" NaN", "\ud83d\ud83d\ude00", "\\ud83d"]"#;
        let expected = ["NaN", "-Infinity", "\" NaN", "\u{fffd}\u{1f600}", "\\ud83d"];
        assert_eq!(parse(body).unwrap(), serde_json::json!(expected));
        for invalid in ["ok", "\"\\", "\"\\ud83d", "NaNa"] {
            assert!(parse(invalid.as_bytes()).is_err(), "{invalid}");
        }
    }
}
