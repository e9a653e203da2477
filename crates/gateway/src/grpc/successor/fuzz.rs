//! The fuzz property of a successor in a worker's result, which the target `worker_output` runs.

use bessemer_model::Quota;
use bessemer_model::limits::SUCCESSOR_BYTES_MAX;

use super::{PREFIX, parse, split};

/// The task's own result is exactly what follows the second line, so that it contains neither the
/// token nor the request. The request is refused with a reason, or gives a task of bounded size.
///
/// Returns 0 for a result with a valid request.
pub fn successor(result: &[u8]) -> Option<u8> {
    let after_prefix = result.strip_prefix(PREFIX)?;
    let [token, request, own] = split(after_prefix);
    let mut newlines = (0..after_prefix.len()).filter(|at| after_prefix[*at] == b'\n');
    assert_eq!(own, newlines.nth(1).map_or(&[][..], |at| &after_prefix[at + 1..]));
    assert!([token, request, own].join(&b'\n').starts_with(after_prefix));
    match parse(request, &Quota::default()) {
        Ok(task) => {
            assert!(task.payload.len() <= request.len().min(SUCCESSOR_BYTES_MAX));
            Some(0)
        }
        Err(refusal) => {
            assert!(!refusal.to_string().is_empty());
            None
        }
    }
}
