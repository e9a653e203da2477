//! Splits JSON into the unchanged texts of its values, at any depth and without recursion.
//!
//! A batch uses it, so that no number loses precision and no item can make another one fail.
//! serde_json's `RawValue` cannot do this, because it refuses a valid object that has its own
//! reserved key.

use serde::de::IgnoredAny;
use serde_json::Deserializer;

/// Whether `text` is exactly one JSON value.
pub fn is_valid(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// The items of a JSON list. `None` for anything else.
pub fn items(json: &[u8]) -> Option<Vec<&str>> {
    values(str::from_utf8(json).ok().filter(|text| is_valid(text))?, '[')
}

/// The keys and values of `item`, which [`items`] has returned. `None` unless it is an object.
pub fn members(item: &str) -> Option<Vec<(String, &str)>> {
    let values = values(item, '{')?;
    values
        .chunks(2)
        .map(|pair| Some((serde_json::from_str(pair[0]).ok()?, *pair.get(1)?)))
        .collect()
}

/// The values and keys between the bracket `open` and its partner, in text that is valid JSON.
fn values(json: &str, open: char) -> Option<Vec<&str>> {
    let (mut rest, mut all) = (json.trim_ascii_start().strip_prefix(open)?, Vec::new());
    loop {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n', ',', ':']);
        if rest.starts_with([']', '}']) {
            return Some(all);
        }
        let mut parser = Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        parser.next()?.ok()?;
        let (value, after) = rest.split_at(parser.byte_offset());
        all.push(value);
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_text() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        let reserved = r#"{"$serde_json::private::RawValue": "1"}"#;
        let given = ["1.10", "null", r#""é],\"\ud83d""#, "[ ]", "{}", reserved, &deep, "-1e999"];
        assert_eq!(items(format!(" [{}]\n", given.join(" ,\n")).as_bytes()).unwrap(), given);
        for value in given {
            let object = format!(r#"{{"\u0061" : {value},"b":{value}}}"#);
            assert_eq!(members(&object).unwrap(), [("a".into(), value), ("b".into(), value)]);
        }
        assert_eq!(items(b"[]"), Some(Vec::new()));
    }

    #[test]
    fn invalid_json_and_other_types_are_refused() {
        for json in [&b""[..], b"[", b"[1,]", b"[1 2]", b"[1:2]", b"[] 1", b"{}", b"[\"\xff\"]"] {
            assert_eq!(items(json), None, "{json:?}");
        }
        assert_eq!([members("[]"), members("1")], [None, None]);
    }
}
