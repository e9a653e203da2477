//! When a failed task or message is retried: a worker's hint, or exponential backoff with jitter.
//!
//! Invariant: the jitter is a hash of an id, so every replica computes the same delay.

use bessemer_model::limits::{
    BACKOFF_DELAY_DEFAULT, DELAY_MAX, TASK_RETRIES_MAX, TASK_RETRIES_V2_MAX,
};
use bessemer_model::rejection::{Counted, Timed};
use bessemer_model::units::TimeSpan;
use bessemer_model::work::cause::RETRY_DELAY_MAX_DEFAULT;
use bessemer_model::work::{Cause, CodeSettings, End, Ran, RetryHint, Scheduling};
use bessemer_model::{ClusterVersion, MessageId, Millis, Rejection, TaskId};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::queue::check_time;
use crate::state::State;
use crate::tables::code::{self, RevisionRow};
use crate::tables::read;
use crate::tables::task::TaskRow;

/// Checks the retry settings of a new revision.
pub(crate) fn check(state: &State, settings: &CodeSettings) -> Result<(), Rejection> {
    let is_v3 = state.is_at_least(ClusterVersion::V3);
    let max = if is_v3 { TASK_RETRIES_MAX } else { TASK_RETRIES_V2_MAX };
    if settings.scheduling.retries() > max {
        let (count, count_max) = (settings.scheduling.retries().into(), max.into());
        return Err(Rejection::CountOutOfRange { what: Counted::Retries, count, count_max });
    }
    check_time(Timed::RetryDelay, settings.scheduling.retry_delay, Millis::ZERO, DELAY_MAX)?;
    let (first, max) = (settings.scheduling.retry_delay, settings.scheduling.retry_delay_max);
    if max != Millis::ZERO && !(first..=DELAY_MAX).contains(&max) {
        let [first, max, limit] = [first, max, DELAY_MAX].map(TimeSpan);
        return Err(Rejection::setting(format!(
            "retry_delay_max_ms (--retries-delay-max-secs) is {max}; it must be 0, or between \
             the retry delay of {first} and {limit}"
        )));
    }
    Ok(())
}

/// Whether the revision of an unfinished task has a backoff.
pub(super) fn is_on(state: &State, row: &TaskRow) -> Result<bool, Fault> {
    let mut row = row.clone();
    state.code_of(&row)?.row.apply_move(&mut row);
    Ok(settings_of(state, &row)?.retry_delay_max > Millis::ZERO)
}

/// Records the hint of a task that is about to end, if it applies.
pub(super) fn accept_hint(row: &mut TaskRow, ran: &Ran) {
    let has_failed = matches!(ran.end, End::Error | End::TimedOut) && !row.cancelled;
    // Only `at_most_once` gives a lost attempt a hint, and that applies to all of its messages.
    let is_lost = row.newest().is_some_and(|attempt| attempt.lost.is_some());
    // It is unknown which message of a batch is at fault. Each is delivered alone next.
    let is_ambiguous = ran.retry == Some(RetryHint::Never) && row.sources().len() > 1 && !is_lost;
    row.flow.retry_hint = ran.retry.filter(|_| has_failed && !is_ambiguous);
    if row.flow.retry_hint == Some(RetryHint::Never) {
        row.retries_left = 0;
    }
}

/// Gives one retry to a failed task that asks for it, if its function sets no `retries`.
pub(super) fn grant_requested_retry(state: &State, row: &mut TaskRow) -> Result<(), Fault> {
    let is_requested = match (row.flow.outcome.cause, row.flow.retry_hint) {
        (Some(Cause::Throttled), _) | (_, Some(RetryHint::Never)) => false,
        (cause, hint) => hint.is_some() || cause == Some(Cause::RetryRequested),
    };
    // A message is retried by its queue.
    if is_requested
        && row.retries_left == 0
        && row.source.is_none()
        && row.flow.outcome.requested_retries < TASK_RETRIES_MAX
        && settings_of(state, row)?.retries.is_none()
    {
        row.retries_left = 1;
        row.flow.outcome.requested_retries += 1;
    }
    Ok(())
}

/// The delay before the retry of a task that has just failed.
pub(super) fn of_task(state: &State, id: TaskId, row: &TaskRow) -> Result<Millis, Fault> {
    // `row.retry` would also count the tries before a manual retry.
    let earlier_requests = row.flow.outcome.requested_retries.checked_sub(1);
    let delay = delay(state, row, row.flow.retry_hint, id.0, |retries| {
        earlier_requests.unwrap_or(retries.saturating_sub(row.retries_left))
    })?;
    let default = earlier_requests
        .filter(|_| row.retry_delay == Millis::ZERO)
        .map(|step| jittered(Millis::ZERO, RETRY_DELAY_MAX_DEFAULT, step, id.0));
    Ok(delay.or(default).unwrap_or(row.retry_delay))
}

/// The delay before a failed message returns; `None` with neither a hint nor a backoff.
pub(super) fn of_message(
    state: &State,
    row: &TaskRow,
    hint: Option<RetryHint>,
    message: MessageId,
    reserved_count: u32,
) -> Result<Option<Millis>, Fault> {
    delay(state, row, hint, message.0, |_| reserved_count.saturating_sub(1))
}

/// `step` gets the revision's `retries`, and returns the number of earlier retries.
fn delay(
    state: &State,
    row: &TaskRow,
    hint: Option<RetryHint>,
    seed: u64,
    step: impl FnOnce(u32) -> u32,
) -> Result<Option<Millis>, Fault> {
    if let Some(delay) = hint.and_then(RetryHint::delay) {
        return Ok(Some(delay));
    }
    let Scheduling { retries, retry_delay, retry_delay_max: max, .. } = settings_of(state, row)?;
    Ok((max > Millis::ZERO).then(|| jittered(retry_delay, max, step(retries.unwrap_or(0)), seed)))
}

pub(super) fn settings_of(state: &State, row: &TaskRow) -> Result<Scheduling, Fault> {
    let key = code::revision_key(row.code, row.revision);
    let revision = read(&state.rows, Table::Row, &key, RevisionRow::decode)?;
    Ok(revision.ok_or_else(|| Fault::corrupt("a task has no revision", key))?.settings.scheduling)
}

/// Between `first * 2^step` and twice that. At `max`, the range stays `max / 2..=max`.
pub fn jittered(first: Millis, max: Millis, step: u32, seed: u64) -> Millis {
    let first = if first == Millis::ZERO { BACKOFF_DELAY_DEFAULT.min(max) } else { first };
    let high = first.0.saturating_mul(2 << step.min(32)).min(max.0);
    let low = first.0.max(high / 2);
    assert!(low <= high, "the longest delay is checked to be at least the first");
    let mut random = [0; 8];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&seed.to_be_bytes()).update(&step.to_be_bytes()).finalize_xof().fill(&mut random);
    Millis(low + u64::from_be_bytes(random) % (high - low + 1))
}
