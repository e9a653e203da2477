//! Delete: ends a queue with all its messages, at a cost that does not depend on their number.
//!
//! Not here: the removal of their rows (`group/sweep.rs`). Source: ironmq-v3.md 3.5.

use bessemer_model::{Effect, Outcome, ProjectId, QueueName, Rejection};

use crate::fault::Refusal;
use crate::push;
use crate::queue::{store, worker};
use crate::state::{Place, State};
use crate::stats::messages::before_change;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    name: &QueueName,
) -> Result<Outcome, Refusal> {
    let place = check(state, project, name)?;
    change(state, place);
    Ok(tell())
}

pub(crate) fn if_empty(
    state: &mut State,
    project: &ProjectId,
    queue: QueueName,
) -> Result<Outcome, Refusal> {
    let place = check(state, project, &queue)?;
    if place.queue.row.size > 0 {
        return Err(Rejection::QueueNotEmpty { queue }.into());
    }
    change(state, place);
    Ok(tell())
}

fn check(state: &State, project: &ProjectId, name: &QueueName) -> Result<Place, Refusal> {
    let project = state.project(project)?;
    state.queue(project, name)
}

fn change(state: &mut State, place: Place) {
    let Place { mut project, queue } = place;
    before_change(state, &mut project);
    let usage = &mut project.row.usage;
    usage.queues -= 1;
    usage.messages -= queue.row.size;
    usage.bytes -= queue.row.bytes;
    store::end_queue(state, &queue.row);
    let had = queue.row.settings.worker.is_some();
    worker::list(state, project.row.number, &queue.name, (had, false));
    push::settings::unlist(state, project.row.number, &queue.name, &queue.row);
    store::delete_named_rows(state, project.row.number, &queue.name);
    state.delete_queue(&project, &queue.name);
    state.save_project(&project);
    state.effects.add(Effect::QueueDeleted { project: project.id, queue: queue.name });
}

fn tell() -> Outcome {
    Outcome::QueueDeleted
}
