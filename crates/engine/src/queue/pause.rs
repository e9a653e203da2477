//! Pause: a queue hands out no message to reserves, queue workers or subscribers.
//!
//! Posts, acks, timers, and a reserve by id go on.
//! Invariant: a pause with an end has a timer under the queue's present store, which removes it, so
//! whether a queue is paused does not depend on a clock.

use bessemer_model::limits::{LONG_TIME_MAX, QUEUE_NAME_BYTES_MAX};
use bessemer_model::rejection::{Named, Quotum, Timed};
use bessemer_model::{Millis, Outcome, Pause, ProjectId, QueueName, Rejection, StoreId};

use crate::fault::{Fault, Refusal};
use crate::queue::defaults::Defaults;
use crate::queue::{check_length, check_time, store};
use crate::state::{Place, State};
use crate::tables::queue::QueueRow;
use crate::tables::timer::Timer;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    name: QueueName,
    length: Millis,
    must_exist: bool,
) -> Result<Outcome, Refusal> {
    let mut project = state.project(project)?;
    if length != Millis::NEVER {
        check_time(Timed::Pause, length, Millis::ZERO, LONG_TIME_MAX)?;
    }
    let queue = match state.find_queue(&project, &name)? {
        Some(queue) => queue,
        None if must_exist => return Err(Rejection::QueueMissing { queue: name }.into()),
        None if length == Millis::ZERO => return Ok(Outcome::Done),
        None => {
            check_length(Named::QueueName, name.as_str(), QUEUE_NAME_BYTES_MAX)?;
            let limit = project.row.quota.queues_max;
            if project.row.usage.queues >= limit {
                return Err(Rejection::OverQuota { what: Quotum::Queues, limit }.into());
            }
            store::make_queue(state, &mut project, name, Defaults::of_engine(state).settings())
        }
    };
    let (mut place, now) = (Place { project, queue }, state.now());
    place.queue.row.flow.pauses += 1;
    set(state, &mut place, Some(Pause { since: now, until: now.after(length) }));
    state.save(&mut place);
    Ok(Outcome::Done)
}

/// Replaces the queue's pause. One that is already over resumes it. The caller saves the queue.
pub(crate) fn set(state: &mut State, place: &mut Place, pause: Option<Pause>) {
    let row = &mut place.queue.row;
    cancel_timer(state, row);
    let was_paused = row.is_paused();
    row.settings.options.pause = pause.filter(|pause| pause.until > state.now());
    if let Some(timer) = timer(row) {
        state.insert_timer(&timer, Vec::new());
    }
    // A push queue counts messages with unfinished deliveries as reserved.
    if was_paused && (row.unsent() > 0 || row.settings.push.is_some()) {
        state.tell_ready(&place.project.id, &place.queue);
    }
}

pub(crate) fn cancel_timer(state: &mut State, row: &QueueRow) {
    if let Some(timer) = timer(row) {
        state.remove_timer(&timer);
    }
}

fn timer(row: &QueueRow) -> Option<Timer> {
    let due = row.settings.options.pause?.until;
    (due != Millis::NEVER).then_some(Timer::Unpause { due, store: row.store })
}

/// A pause has reached its end.
pub(crate) fn come_due(state: &mut State, due: &Timer, store: StoreId) -> Result<(), Fault> {
    let Some(mut place) = state.place_of(store)? else {
        state.remove_timer(due);
        return Ok(());
    };
    if timer(&place.queue.row).as_ref() != Some(due) {
        return Err(Fault::corrupt("a queue's pause has no matching timer", due.key()));
    }
    set(state, &mut place, None);
    state.save(&mut place);
    Ok(())
}
