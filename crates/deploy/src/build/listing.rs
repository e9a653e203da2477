//! Finds the list of functions in the output of an SDK's `describe`.
//!
//! A module that the interpreter preloads, as with `NODE_OPTIONS=--require`, can print before the
//! SDK has redirected the output, and an exit handler can print after the list.

use serde_json::Value;

/// The last line that is a list of functions, or else all of `output`.
pub fn find_listing(output: &[u8]) -> &[u8] {
    let is_listing = |line: &&[u8]| {
        serde_json::from_slice::<Value>(line)
            .is_ok_and(|it| it["functions"].is_array() && it["sdk"].is_object())
    };
    output.rsplit(|byte| *byte == b'\n').find(is_listing).unwrap_or(output)
}
