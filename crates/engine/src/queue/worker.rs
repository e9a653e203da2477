//! The worker of a queue: its setting, and the list of queues that have one.
//!
//! Not here: how its messages become tasks (`runner/assign_messages.rs`), and what becomes of them then
//! (`task/source.rs`).

use bessemer_model::limits::{CODE_NAME_BYTES_MAX, WORKER_BATCH_MAX};
use bessemer_model::rejection::Named;
use bessemer_model::{Effect, QueueName, QueueWorker, Rejection, WorkerPatch};
use bessemer_seam::kv::Table;

use crate::code::defaults::{check_trigger_pool, check_trigger_timeout};
use crate::fault::Refusal;
use crate::pool::restriction;
use crate::queue::check_length;
use crate::state::{OpenProject, State};
use crate::tables::queue;

/// The setting after the patch. Its code must be there; one that is deleted later may come back.
pub(crate) fn check(
    state: &State,
    project: &OpenProject,
    before: Option<QueueWorker>,
    patch: Option<&WorkerPatch>,
) -> Result<Option<QueueWorker>, Refusal> {
    let worker = match patch {
        None => return Ok(before),
        Some(WorkerPatch::Remove) => return Ok(None),
        Some(WorkerPatch::Set(worker)) => worker,
    };
    check_length(Named::CodeName, worker.code.as_str(), CODE_NAME_BYTES_MAX)?;
    check_trigger_pool(&worker.pool)?;
    check_trigger_timeout(worker.timeout, &state.quota(project))?;
    if let Some(batch) = worker.batch.filter(|batch| !(1..=WORKER_BATCH_MAX).contains(batch)) {
        let why = format!("A worker's batch has 1 to {WORKER_BATCH_MAX} messages, not {batch}");
        return Err(Rejection::setting(why).into());
    }
    if state.named_code(project.row.number, &worker.code)?.is_none() {
        return Err(Rejection::CodeMissing { code: worker.code.as_str().into() }.into());
    }
    restriction::check_trigger(state, project.row.number, &worker.code, &worker.pool)?;
    Ok(Some(worker.clone()))
}

/// Puts the queue into the list, or takes it out: whether it had a worker, and has one.
pub(crate) fn list(state: &mut State, project: u64, name: &QueueName, (had, has): (bool, bool)) {
    let key = queue::worker_key(project, name);
    match (had, has) {
        (false, true) => {
            state.rows.insert(Table::Index, key, Vec::new());
            // There may be messages.
            state.effects.add(Effect::TasksWaiting);
        }
        (true, false) => state.rows.delete(Table::Index, key),
        (true, true) | (false, false) => {}
    }
}
