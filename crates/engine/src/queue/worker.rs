//! The worker of a queue: its setting, and the list of queues that have one.
//!
//! Not here: how its messages become tasks (`runner/assign_messages.rs`), and what becomes of them then
//! (`task/source.rs`).

use bessemer_model::limits::WORKER_BATCH_MAX;
use bessemer_model::work::WayIn;
use bessemer_model::{Effect, QueueName, QueueWorker, Rejection, WorkerPatch};
use bessemer_seam::kv::Table;

use crate::code::unknown;
use crate::fault::Refusal;
use crate::pool::restriction;
use crate::state::{OpenProject, State};
use crate::tables::queue;
use crate::task::submit::check_template;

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
    check_template(state, project, &worker.task, WayIn::QueueWorker)?;
    if let Some(batch) = worker.batch.filter(|batch| !(1..=WORKER_BATCH_MAX).contains(batch)) {
        let why = format!("A worker's batch has 1 to {WORKER_BATCH_MAX} messages, not {batch}");
        return Err(Rejection::setting(why).into());
    }
    unknown::check_template(state, project.row.number, &worker.task)?;
    restriction::check_tasks(state, project.row.number, [&*worker.task])?;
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
