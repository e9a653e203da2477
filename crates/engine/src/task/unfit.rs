//! Lets a task whose arguments do not fit its function wait for another worker. Needs cluster
//! version 6.
//!
//! Table `Index`: `~u` code, task.
//! Invariants: the task does not end, so it uses no retry and is in no count of failures; it is
//! listed exactly while `is_unfit` is set.

use bessemer_model::work::cause::UNFIT_DELAY_MAX;
use bessemer_model::work::{Ran, TaskState};
use bessemer_model::{CodeId, Millis, TaskId};
use bessemer_seam::kv::Table;

use crate::apply::work::OpenCode;
use crate::fault::Fault;
use crate::reference::link;
use crate::state::State;
use crate::tables::prefixes::index;
use crate::tables::task::TaskRow;
use crate::task::{cancel, expiry, life, suspension};

pub(crate) fn prefix(code: CodeId) -> Vec<u8> {
    [index::UNFIT_CODE.bytes(), &code.0.to_be_bytes()].concat()
}

pub(crate) fn key_of(id: TaskId, row: &TaskRow) -> Option<Vec<u8>> {
    row.flow.outcome.is_unfit.then(|| [&prefix(row.code)[..], &id.0.to_be_bytes()].concat())
}

/// Whether some version of the function has accepted the task's arguments. Otherwise they are a
/// mistake of the caller, who should learn of it at once.
pub(super) fn has_fit(row: &TaskRow) -> bool {
    row.flow.is_checked || row.flow.steps.has_journal
}

/// Ends an attempt that has failed with `Cause::Unfit`. The caller saves the code.
pub(crate) fn delay(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    ran: Ran,
) -> Result<(), Fault> {
    let is_over =
        row.again.is_some() || link::is_cancelled(state, row.project, &row.flow.reference)?;
    if !has_fit(&row) || row.source.is_some() || is_over {
        return life::finish(state, code, id, row, ran);
    }
    let attempt = row.attempts.last_mut().expect("what a runner has is an attempt");
    // The report of its start may not have arrived.
    attempt.started_at.get_or_insert(attempt.assigned_at);
    let doublings = row.flow.outcome.unfit_attempts.min(16);
    row.flow.outcome.unfit_attempts = row.flow.outcome.unfit_attempts.saturating_add(1);
    if expiry::applies(&row) {
        let expired = Ran { took: ran.took, ..cancel::ran(expiry::MESSAGE) };
        return life::finish(state, code, id, row, expired);
    }
    let until = state.now().after(Millis::from_secs(1 << doublings).min(UNFIT_DELAY_MAX));
    suspension::end_attempt(state, code, id, &mut row, ran.took)?;
    (row.state, row.in_line_since) = (TaskState::Delayed { until }, until);
    (row.flow.outcome.is_unfit, row.message) = (true, ran.message);
    state.rows.put(Table::Index, key_of(id, &row).expect("it is unfit"), Vec::new());
    // Its own revision will never fit, so it takes the newest one when its delay is over.
    row.flow.is_unpinned = true;
    suspension::enter(state, code, id, row)
}

/// Called for every task that is assigned, or that stops waiting otherwise.
pub(super) fn clear(state: &mut State, id: TaskId, row: &mut TaskRow) {
    if let Some(key) = key_of(id, row) {
        state.rows.delete(Table::Index, key);
        (row.flow.outcome.is_unfit, row.message) = (false, "".into());
    }
}
