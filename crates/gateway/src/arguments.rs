//! A task's payload as the arguments of a call, in one short line for people.

use serde_json::{Map, Value};

const CHARS_MAX: usize = 200;

/// `"a.png", width=3` for a payload that an SDK encoded, and otherwise the payload as text.
/// `payload` may be truncated.
pub(crate) fn shown(payload: &[u8]) -> String {
    let text = of_call(payload).unwrap_or_else(|| {
        let text = String::from_utf8_lossy(payload);
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    });
    match text.char_indices().nth(CHARS_MAX) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text,
    }
}

fn of_call(payload: &[u8]) -> Option<String> {
    let call: Value = serde_json::from_slice(payload).ok()?;
    let (mut args, mut kwargs) = (&call["args"], &call["kwargs"]);
    if args["$bessemer"] == "typed" {
        (args, kwargs) = (&args["value"][0], &args["value"][1]);
    }
    let named = kwargs.as_object().into_iter().flat_map(Map::iter);
    let named = named.map(|(name, value)| format!("{name}={value}"));
    let all: Vec<String> = args.as_array()?.iter().map(Value::to_string).chain(named).collect();
    Some(all.join(", "))
}
