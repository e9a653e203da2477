//! The fuzz property of a successor in a worker's result, which the target `worker_output` runs.

use bessemer_model::Quota;
use bessemer_model::limits::SUCCESSOR_BYTES_MAX;
use bessemer_model::work::TaskResult;
use bessemer_model::work::successor::PREFIX;

use super::parse;

/// The task's own result is exactly what follows the second line, so that it contains neither the
/// token nor the request. The request is refused with a reason, or gives a task of bounded size.
///
/// Returns 0 for a result with a valid request.
pub fn successor(result: &[u8]) -> Option<u8> {
    let after_prefix = result.strip_prefix(PREFIX)?;
    let mut split = TaskResult { body: result.to_vec(), ..TaskResult::default() };
    split.split_successor();
    let (own, request) = (split.body, &split.successor_request?.request);
    let mut newlines = (0..after_prefix.len()).filter(|at| after_prefix[*at] == b'\n');
    assert_eq!(own, newlines.nth(1).map_or(&[][..], |at| &after_prefix[at + 1..]));
    assert_eq!(request, after_prefix.split(|byte| *byte == b'\n').nth(1).unwrap_or_default());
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
