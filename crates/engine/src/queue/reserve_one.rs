//! The reserves of beanstalkd: the best message of several queues, or one message by its id.
//!
//! Not here: taking a message (`reserve.rs`).
//! Invariant: neither takes a message while an older one of its ordering key exists.

use bessemer_model::limits::RESERVE_QUEUES_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::{
    MessageId, Outcome, ProjectId, QueueName, Rejection, ReservedMessage, ReservedOne,
};

use crate::fault::{Fault, Refusal};
use crate::queue::reserve::{self, Holder, Wish};
use crate::queue::{check_count, expiry, ordering, placement, reservation};
use crate::state::{OpenProject, Place, State};
use crate::stats::age;
use crate::tables::flow::Entry;
use crate::tables::message::MessageState;

const ONE: Wish = Wish { count: 1, timeout: None, delete: false, holder: Holder::Consumer };

pub(crate) fn any(
    state: &mut State,
    project: &ProjectId,
    queues: &[QueueName],
) -> Result<Outcome, Refusal> {
    let mut project = state.project(project)?;
    check_count(Counted::Queues, queues.len() as u64, RESERVE_QUEUES_MAX as u64)?;
    let mut fronts: Vec<(Entry, &QueueName)> = Vec::new();
    for name in queues {
        fronts.extend(front(state, &project, name)?);
    }
    // A round that reserves nothing has moved dead letters, which the allowance bounds.
    loop {
        fronts.sort_unstable();
        fronts.dedup();
        let Some(&(_, name)) = fronts.first() else { break };
        let runner_up = fronts.get(1).map_or(Entry::END, |(entry, _)| *entry);
        let (mut place, moves) = (state.queue(project, name)?, state.allowance.moves);
        if let Some(message) = reserve::change(state, &mut place, &ONE, runner_up)?.pop() {
            return Ok(tell(state, place, message)?);
        }
        if state.allowance.moves == moves {
            break;
        }
        project = place.project;
        let target = place.queue.row.settings.dead_letter.map(|setting| setting.queue);
        let has_changed = |other: &QueueName| other == name || Some(other) == target.as_ref();
        fronts.retain(|(_, other)| !has_changed(other));
        let target = queues.iter().find(|other| Some(*other) == target.as_ref());
        for changed in [name].into_iter().chain(target) {
            fronts.extend(front(state, &project, changed)?);
        }
    }
    Ok(Outcome::Reserved { messages: Vec::new() })
}

/// The message that a reserve of the queue would look at first.
fn front<'a>(
    state: &mut State,
    project: &OpenProject,
    name: &'a QueueName,
) -> Result<Option<(Entry, &'a QueueName)>, Fault> {
    match state.find_queue(project, name)? {
        Some(queue) if queue.row.reservable_max() > 0 => {
            Ok(placement::next(state, &queue)?.best.map(|entry| (entry, name)))
        }
        Some(_) | None => Ok(None),
    }
}

pub(crate) fn by_id(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    message: MessageId,
) -> Result<Outcome, Refusal> {
    let mut place = state.queue(state.project(project)?, queue)?;
    let store = place.queue.row.store;
    let Some((position, mut row)) = state.find_message(store, message)? else {
        return Err(Rejection::MessageMissing { message }.into());
    };
    if place.queue.row.settings.push.is_some()
        || matches!(row.state, MessageState::Reserved { .. })
        || ordering::is_blocked(&state.rows, store, position, &row)?
    {
        return Err(Rejection::MessageUnavailable { message }.into());
    }

    if matches!(row.state, MessageState::Buried { .. }) {
        expiry::renew(state, &mut place.queue, position, &mut row)?;
    }
    age::restart(state, &mut row);
    let reserved = reserve::take(state, &mut place, &ONE, position, row)?;
    age::skip_removed(state, &mut place.queue)?;
    state.save(&mut place);
    Ok(tell(state, place, reserved)?)
}

fn tell(state: &State, place: Place, message: ReservedMessage) -> Result<Outcome, Fault> {
    let (_, row) = state.known_message(place.queue.row.store, message.id)?;
    let time_to_run = reservation::timeout_of(&place.queue.row.settings, &row, None);
    Ok(Outcome::ReservedOne(Box::new(ReservedOne {
        queue: place.queue.name,
        time_to_run,
        message,
    })))
}
