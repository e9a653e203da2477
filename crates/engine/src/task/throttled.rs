//! Delays a task whose handler has met another service's rate limit. Needs cluster version 6.
//!
//! Invariant: the task does not end, so it uses no retry, keeps its messages, and is in no count of
//! failures. After `THROTTLED_MAX`, it fails like any other task.

use bessemer_model::TaskId;
use bessemer_model::limits::TASK_MESSAGE_BYTES_MAX;
use bessemer_model::text::abridged;
use bessemer_model::units::TimeSpan;
use bessemer_model::work::cause::{THROTTLED_DELAY_MIN, THROTTLED_MAX};
use bessemer_model::work::{Ran, RetryHint, TaskState};

use crate::apply::work::OpenCode;
use crate::fault::Fault;
use crate::reference::link;
use crate::state::State;
use crate::tables::task::TaskRow;
use crate::tables::task_outcome::Throttled;
use crate::task::{life, suspension};

/// Ends an attempt that has failed with `Cause::Throttled`. The caller saves the code.
pub(crate) fn delay(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    mut ran: Ran,
) -> Result<(), Fault> {
    // A task that has submitted its own retry never runs again.
    if row.again.is_some() || link::is_cancelled(state, row.project, &row.flow.reference)? {
        return life::finish(state, code, id, row, ran);
    }
    let (now, attempt) = (state.now(), row.attempt());
    let since = row.flow.outcome.throttled.get_or_insert(Throttled { since: now, attempt }).since;
    if now >= since.after(THROTTLED_MAX) {
        let message =
            format!("{} (still throttled after {})", ran.message, TimeSpan(THROTTLED_MAX));
        ran.message = abridged(&message, TASK_MESSAGE_BYTES_MAX).into();
        ran.result.iter_mut().for_each(|result| result.throttled_messages.clear());
        return life::finish(state, code, id, row, ran);
    }
    let delay = ran.retry.and_then(RetryHint::delay).unwrap_or_default();
    let until = now.after(delay.max(THROTTLED_DELAY_MIN));
    suspension::end_attempt(state, code, id, &mut row, ran.took)?;
    (row.state, row.in_line_since) = (TaskState::Delayed { until }, until);
    // A move that came while it ran applies now.
    code.row.apply_move(&mut row);
    suspension::enter(state, code, id, row)
}
