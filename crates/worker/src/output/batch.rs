//! Reads the tasks of a batch and their ends, so that the worker prints a line for each.
//!
//! This is only for display. The cluster reads the same response, and decides.

use bessemer_model::work::batch::BATCH_VARIABLE;
use bessemer_model::work::{Cause, End, Job, Ran};
use serde::Deserialize;

#[derive(Deserialize)]
struct Item {
    id: String,
}

/// An entry of the response, as the guard has masked it.
#[derive(Deserialize)]
struct Entry {
    error: Option<String>,
    cause: Option<String>,
}

/// The ids of the tasks in the job's batch; `None` if it is no batch.
pub(super) fn tasks(job: &Job) -> Option<Vec<String>> {
    job.warm.as_ref()?.variables.iter().find(|(name, _)| **name == *BATCH_VARIABLE)?;
    let items: Vec<Item> = serde_json::from_slice(&job.payload).ok()?;
    Some(items.into_iter().map(|item| item.id).collect())
}

/// The state and the message of each of `size` tasks; `None` if they have those of the call.
pub(super) fn ends(call: &Ran, size: usize) -> Option<Vec<(&'static str, String)>> {
    if call.has_crashed() && size > 1 {
        let why = bessemer_model::work::failure::shown(&call.message);
        return Some(vec![("interrupted", format!("its batch has failed: {why}")); size]);
    }
    let body = &call.result.as_ref().filter(|_| call.end == End::Complete)?.body;
    let entries = serde_json::from_slice::<Vec<Entry>>(body).ok().filter(|it| it.len() == size);
    let Some(entries) = entries else {
        let why = "the response to its batch is invalid or too large; see `bessemer task get`";
        return Some(vec![("error", why.to_owned()); size]);
    };
    let end = |Entry { error, cause }| match (error, cause.as_deref().and_then(Cause::of_handler)) {
        (None, _) => ("complete", String::new()),
        (Some(error), Some(Cause::Throttled)) => ("throttled", error),
        (Some(error), Some(Cause::Unfit)) => ("unfit", error),
        (Some(error), _) => ("error", error),
    };
    Some(entries.into_iter().map(end).collect())
}

#[cfg(test)]
mod tests {
    use bessemer_model::work::{TaskResult, Took};

    use super::*;

    #[test]
    fn each_task_of_a_batch_has_its_own_end() {
        let ends_of = |end, cause, body: &str| {
            let result = Some(Box::new(TaskResult { body: body.into(), ..TaskResult::default() }));
            let (message, took) = ("".into(), Took::default());
            let all = ends(&Ran { end, message, took, result, retry: None, cause }, 2)?;
            Some(Vec::from_iter(all.into_iter().map(|(state, _)| state)))
        };
        let body = r#"[{"result":1},{"error":"E: x","cause":null}]"#;
        assert_eq!(ends_of(End::Complete, None, body), Some(vec!["complete", "error"]));
        assert_eq!(ends_of(End::Complete, None, "[]"), Some(vec!["error"; 2]));
        assert_eq!(ends_of(End::TimedOut, None, ""), Some(vec!["interrupted"; 2]));
        assert_eq!(ends_of(End::Error, Some(Cause::Raised), ""), None);
    }
}
