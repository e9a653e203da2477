//! Refuses a payload that was meant as JSON, which a function would get as one string.
//!
//! Not here: webhooks, messages and `/2`, whose senders cannot be asked to change their text.

use bessemer_model::CodeName;
use bessemer_model::near_json::starts_like_json;
use serde::de::IgnoredAny;

use crate::pipeline::Context;
use crate::respond::Refusal;

/// A script reads its payload itself, and so may get any text.
pub(super) fn check(cx: &Context, code: &CodeName, payload: &[u8]) -> Result<(), Refusal> {
    let text = str::from_utf8(payload).ok().filter(|text| starts_like_json(text));
    let Some(text) = text.map(|text| text.trim_start_matches('\u{feff}')) else { return Ok(()) };
    // Several values, as in JSON Lines, are no mistake.
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    match values.find_map(Result::err) {
        Some(error) if cx.service.parses_payloads(&cx.project, code)? => {
            Err(Refusal::Bad(format!(
                "The payload is not JSON: {error}. Correct it, or send it as a JSON string to pass \
                 it as text"
            )))
        }
        Some(_) | None => Ok(()),
    }
}
