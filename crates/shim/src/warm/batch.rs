//! A handler's response to a batch of tasks.
//!
//! Each error in it is masked and bounded like the error of a single task. A node then splits the
//! response (`crates/duties/src/events/batch.rs`), and explains an invalid one.
//! Invariant: nothing but its results leaves the guard unmasked.

use serde::Serialize;
use serde_json::value::RawValue;

use super::{error, retry};

/// Marks the event of a batch.
pub(super) const VARIABLE: &str = "BESSEMER_BATCH";
/// A response to a batch may be this many times as large as a result.
pub(super) const RESULTS_PER_RESPONSE: usize = 4;
const TOO_LARGE: &str = r#""too_large""#;
const INVALID: &str = r#""invalid""#;

#[derive(Serialize)]
struct Failed {
    error: String,
    document: Box<RawValue>,
    retry: Option<String>,
    cause: Option<Box<str>>,
}

/// The response as a node reads it. `body` is what was kept of its `bytes`.
pub(super) fn masked(
    (body, bytes): (&[u8], u64),
    bytes_max: usize,
    mask: impl Fn(&[u8]) -> Vec<u8>,
) -> String {
    if bytes > bytes_max as u64 {
        return TOO_LARGE.to_owned();
    }
    let entry = |given| match &bessemer_json_text::members(given)?[..] {
        [(key, result)] if key == "result" => Some(format!(r#"{{"result":{result}}}"#)),
        [(key, error)] if key == "error" => {
            let body = error.as_bytes();
            let document = RawValue::from_string(error::document(body, &mask).into());
            let failed = Failed {
                error: error::text(body, &mask),
                document: document.expect("it was written as JSON"),
                retry: retry::hint(body),
                // The node only compares it with known names.
                cause: error::cause(body),
            };
            Some(serde_json::to_string(&failed).expect("all keys are strings"))
        }
        _ => None,
    };
    let given = bessemer_json_text::items(body);
    let entries: Option<Vec<String>> = given.and_then(|all| all.into_iter().map(entry).collect());
    let Some(entries) = entries else { return INVALID.to_owned() };
    let json = format!("[{}]", entries.join(","));
    if json.len() > bytes_max { TOO_LARGE.to_owned() } else { json }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str, bytes_max: usize) -> String {
        let mask = |text: &[u8]| String::from_utf8_lossy(text).replace("hunter2", "***").into();
        masked((body.as_bytes(), body.len() as u64), bytes_max, mask)
    }

    #[test]
    fn errors_are_masked_and_results_are_unchanged() {
        let error = r#"{"errorType":"E","errorMessage":"hunter2","stackTrace":["hunter2"],"bessemerRetry":false}"#;
        let json = read(
            &format!(r#"[{{"result": [1.10, null]}}, {{"result":null}}, {{"error":{error}}}]"#),
            999,
        );
        assert!(
            json.starts_with(r#"[{"result":[1.10, null]},{"result":null},{"error":"E: ***""#),
            "{json}"
        );
        assert!(json.contains(r#""retry":"never""#) && !json.contains("hunter2"), "{json}");
    }

    #[test]
    fn the_reserved_key_of_serde_json_is_an_ordinary_key() {
        let body = r#"[{"result":{"$serde_json::private::RawValue":"1"}}]"#;
        assert_eq!(read(body, 999), body);
    }

    #[test]
    fn nothing_of_an_invalid_or_oversized_response_is_passed_on() {
        for body in
            ["hunter2", "null", "[1]", r#"[{"errors":"hunter2"}]"#, r#"[{"result":1,"error":{}}]"#]
        {
            assert_eq!(read(body, 999), INVALID, "{body}");
        }
        assert_eq!(read(r#"[{"result":1}]"#, 13), TOO_LARGE);
        assert_eq!(read(r#"[{"error":{}}]"#, 20), TOO_LARGE);
    }
}
