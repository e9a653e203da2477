//! Finds the retry hint in an error that a handler posts to the Runtime API.

use serde_json::Value;

/// As `Answer::retry`. Stock clients cannot add a field, so the error's type counts too. They
/// decorate its name in different ways.
pub(crate) fn hint(body: &[u8]) -> Option<String> {
    let error = super::error::parse(body);
    let is = |name: &str| error["errorType"].as_str().is_some_and(|kind| kind.contains(name));
    let seconds = match &error["bessemerRetry"] {
        Value::Bool(false) => return Some("never".to_owned()),
        Value::String(text) if text == "never" => return Some(text.clone()),
        Value::Null if is("BessemerNoRetry") => return Some("never".to_owned()),
        Value::Null if is("BessemerRetryAfter") => {
            error["errorMessage"].as_str().and_then(|it| it.split([' ', ':']).next()?.parse().ok())
        }
        Value::Null | Value::Bool(true) => return None,
        Value::String(text) => text.trim().parse().ok(),
        other => other.as_f64(),
    };
    // The handler's own text is not passed on, because it is not masked.
    Some(seconds.map_or("invalid".to_owned(), |seconds: f64| seconds.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_hint_is_a_field_or_an_error_type() {
        for (error, expected) in [
            (r#"{"bessemerRetry": false}"#, Some("never")),
            (r#"{"bessemerRetry": 0}"#, Some("0")),
            (r#"{"bessemerRetry": "1.5", "errorType": "BessemerNoRetry"}"#, Some("1.5")),
            (r#"{"bessemerRetry": "secret"}"#, Some("invalid")),
            (r#"{"errorType": "Function<BessemerNoRetry>"}"#, Some("never")),
            (r#"{"errorType": "a.BessemerRetryAfter", "errorMessage": "30: busy"}"#, Some("30")),
            (r#"{"errorType": "BessemerRetryAfter"}"#, Some("invalid")),
            (r#"{"errorType": "Error", "errorMessage": "BessemerNoRetry"}"#, None),
            (r#"{"errorMessage": "\ud83d", "bessemerRetry": false}"#, Some("never")),
            ("[]", None),
        ] {
            assert_eq!(hint(error.as_bytes()).as_deref(), expected, "{error}");
        }
    }
}
