//! Clear: removes every message, whatever its state, at a cost that does not depend on their
//! number: the queue gets a new store. A pause goes on.
//!
//! Not here: the removal of the old rows (`group/sweep.rs`). Source: ironmq-v3.md 4.6.

use bessemer_model::{Outcome, Position, ProjectId, QueueName};

use crate::fault::Refusal;
use crate::queue::{pause, store};
use crate::state::{Place, State};
use crate::stats::messages::{before_change, before_queue_change};
use crate::tables::flow::Flow;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    name: &QueueName,
) -> Result<Outcome, Refusal> {
    let place = check(state, project, name)?;
    change(state, place);
    Ok(tell())
}

fn check(state: &State, project: &ProjectId, name: &QueueName) -> Result<Place, Refusal> {
    let project = state.project(project)?;
    state.queue(project, name)
}

fn change(state: &mut State, mut place: Place) {
    if place.queue.row.size == 0 && !place.queue.row.has_deduplication_ids {
        return;
    }
    before_change(state, &mut place.project);
    before_queue_change(state, &mut place.queue.row);
    store::end(state, &place.queue.row);
    let store = store::begin(state, &place.project, &place.queue.name);
    let usage = &mut place.project.row.usage;
    let row = &mut place.queue.row;
    usage.messages -= row.size;
    usage.bytes -= row.bytes;
    row.store = store;
    (row.size, row.bytes, row.reserved, row.delayed) = (0, 0, 0, 0);
    row.ready_from = Position(0);
    row.tail = None;
    row.has_deduplication_ids = false;
    row.old_parked = Default::default();
    (row.push.failed, row.push.kept, row.push.finished) = (0, 0, 0);
    let Flow { burials, pauses, deduplicated, .. } = row.flow;
    row.flow = Flow { burials, pauses, deduplicated, ..Flow::default() };
    // Its timer has ended with the old store.
    let paused = row.settings.options.pause;
    pause::set(state, &mut place, paused);
    state.save(&mut place);
}

fn tell() -> Outcome {
    Outcome::Cleared
}
