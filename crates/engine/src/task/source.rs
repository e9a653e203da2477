//! The end of a task that was made of messages: each is acknowledged, comes back, or is set aside.
//!
//! Not here: how it became a task (`runner/assign_messages.rs`).
//! Invariants: task and reservation end in one entry; only the reservation under which the task was made
//! counts, so what its worker has acknowledged or given back by itself, and what was cleared, stays so.

use bessemer_model::limits::{
    MESSAGE_RETRY_DELAY_MAX, MESSAGE_RETRY_DELAY_MIN, TRIGGER_RETRY_PERIOD,
};
use bessemer_model::work::cause::THROTTLED_DELAY_MIN;
use bessemer_model::work::{End, Ran, RetryHint, TaskResult};
use bessemer_model::{ClusterVersion, MessageId, Millis, OrderingKey};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::queue::dead_letter::{is_dead, set_aside};
use crate::queue::depart::{acknowledge, give_back};
use crate::state::{Place, State};
use crate::tables::message::{MessageRow, MessageState};
use crate::tables::source::Source;
use crate::tables::task::TaskRow;
use crate::task::backoff;

/// The messages that a task did not process.
#[derive(Clone, Copy)]
pub(crate) enum Failed<'a> {
    All,
    Only(&'a [MessageId]),
}

impl<'a> Failed<'a> {
    pub fn of(end: End, result: Option<&'a TaskResult>) -> Failed<'a> {
        match (end, result) {
            (End::Complete, Some(result)) => Failed::Only(&result.failed_messages),
            (End::Complete, None) => Failed::Only(&[]),
            (End::Error | End::TimedOut | End::Cancelled, _) => Failed::All,
        }
    }

    pub fn contains(self, message: MessageId) -> bool {
        match self {
            Failed::All => true,
            Failed::Only(listed) => listed.contains(&message),
        }
    }
}

/// Settles the messages of a task that ends, and counts those of a batch that failed.
pub(crate) fn end(state: &mut State, task: &mut TaskRow, ran: &Ran) -> Result<(), Fault> {
    let result = ran.result.as_deref();
    let failed = Failed::of(ran.end, result);
    settle(state, task, failed, result)?;
    if let Some(batch) = &mut task.batch {
        let held = std::mem::take(&mut batch.held);
        batch.counts.failed = held
            .iter()
            .filter(|one| failed.contains(one.message) && !is_throttled(result, one.message))
            .count() as u32;
    }
    Ok(())
}

/// Returns the failed messages to their places after a delay, and acks the others.
pub(crate) fn settle(
    state: &mut State,
    task: &TaskRow,
    failed: Failed<'_>,
    result: Option<&TaskResult>,
) -> Result<(), Fault> {
    let Some(Source { store, .. }) = task.source else { return Ok(()) };
    let Some(mut place) = state.place_of(store)? else { return Ok(()) };
    let mut has_changed = false;
    for source in task.sources() {
        let Some((position, mut row)) = state.find_message(store, source.message)? else {
            continue;
        };
        let (is_held, is_done) = (holds(source, &row), !failed.contains(source.message));
        let hint = hint(task, result, source.message);
        if is_done && (is_held || mutants::on(Mutant::AnothersMessageAcked)) {
            acknowledge(state, &mut place, position, &row)?;
            has_changed = true;
        } else if is_held && is_throttled(result, source.message) {
            // This delivery does not count towards the queue's `max_reservations`.
            row.reserved_count = row.reserved_count.saturating_sub(1);
            let delay = hint.and_then(RetryHint::delay).unwrap_or_default();
            give_back(state, &mut place, position, row, delay.max(THROTTLED_DELAY_MIN))?;
            has_changed = true;
        } else if is_held
            && is_final(state, &place, task, hint, &row)
            && row.expires_at > state.now()
        {
            set_aside(state, &mut place, position, row, source.generation)?;
            has_changed = true;
        } else if is_held {
            let delay = backoff::of_message(state, task, hint, row.id, row.reserved_count)?
                .unwrap_or_else(|| delay(task.retry_delay, row.reserved_count));
            if state.is_at_least(ClusterVersion::V6) && is_failure(task) {
                row.details.failing_since.get_or_insert(state.now());
            }
            give_back(state, &mut place, position, row, delay)?;
            has_changed = true;
        }
    }
    if has_changed {
        state.save(&mut place);
    }
    Ok(())
}

/// Where a task's message stands before the task ends. The default is for one that is gone.
#[derive(Default)]
pub(crate) struct Fate {
    /// The worker released it, or was throttled, so it is another task's.
    pub is_given_up: bool,
    /// If this task fails, another one is created from it.
    pub comes_back: bool,
    pub ordering_key: Option<OrderingKey>,
}

/// `None` if the message is gone.
pub(crate) fn fate(
    state: &State,
    task: &TaskRow,
    result: Option<&TaskResult>,
    source: &Source,
) -> Result<Option<Fate>, Fault> {
    let Some(place) = state.place_of(source.store)? else { return Ok(None) };
    Ok(state.find_message(source.store, source.message)?.map(|(_, row)| Fate {
        is_given_up: !holds(source, &row) || is_throttled(result, source.message),
        comes_back: !is_final(state, &place, task, hint(task, result, source.message), &row)
            && !is_dead(&place.queue.row.settings, &row)
            && row.expires_at > state.now(),
        ordering_key: row.ordering_key,
    }))
}

/// Whether a message is set aside if this task does not process it: its failure is permanent, or has
/// lasted for `TRIGGER_RETRY_PERIOD` in a queue whose deliveries nothing else limits.
fn is_final(
    state: &State,
    place: &Place,
    task: &TaskRow,
    hint: Option<RetryHint>,
    row: &MessageRow,
) -> bool {
    let is_overdue = |since: Millis| since.after(TRIGGER_RETRY_PERIOD) <= state.now();
    hint == Some(RetryHint::Never)
        || place.queue.row.settings.dead_letter.is_none()
            && is_failure(task)
            && row.details.failing_since.is_some_and(is_overdue)
}

/// Whether it counts against a message that this task did not process it.
fn is_failure(task: &TaskRow) -> bool {
    !task.cancelled
}

/// The message's own hint, or else that of its task.
fn hint(task: &TaskRow, result: Option<&TaskResult>, message: MessageId) -> Option<RetryHint> {
    let mut hints = result.into_iter().flat_map(|result| &result.retry_hints);
    hints.find(|(id, _)| *id == message).map(|(_, hint)| *hint).or(task.flow.retry_hint)
}

fn is_throttled(result: Option<&TaskResult>, message: MessageId) -> bool {
    result.is_some_and(|result| result.throttled_messages.contains(&message))
}

fn holds(source: &Source, row: &MessageRow) -> bool {
    matches!(row.state, MessageState::Reserved { generation, .. } if generation == source.generation)
}

/// The code's own, or one that doubles each time.
pub fn delay(retry_delay: Millis, reserved_count: u32) -> Millis {
    if retry_delay > Millis::ZERO {
        return retry_delay;
    }
    let doubled = MESSAGE_RETRY_DELAY_MIN.0 << reserved_count.saturating_sub(1).min(16);
    Millis(doubled).min(MESSAGE_RETRY_DELAY_MAX)
}
