//! What the start and the end of an attempt do to its shared limit.
//!
//! One function's row is on loan meanwhile, so the others are only marked. `propagate` updates them
//! when no row is on loan, and always before the next start.

use bessemer_seam::mutants::{self, Mutant};

use super::open::OpenLimit;
use super::shared_keys;
use crate::apply::work::OpenCode;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::limit;
use crate::tables::task::TaskRow;
use crate::task::keys;

/// Counts a start. The caller saves the code and the task.
pub(crate) fn take(
    state: &mut State,
    code: &mut OpenCode,
    task: &mut TaskRow,
) -> Result<(), Fault> {
    let Some(link) = &mut code.row.policy.link else { return Ok(()) };
    if (task.retry > 0 || !task.attempts.is_empty()) && mutants::on(Mutant::SharedPermitLost) {
        return Ok(());
    }
    let (mut open, now) = (OpenLimit::stored(state, link.limit)?, state.now());
    assert!(!open.row.is_closed, "a closed limit starts no task");
    task.flow.permit = Some(link.limit);
    open.row.running += 1;
    open.row.last_turn += 1;
    link.turn = open.row.last_turn;
    if let Some(rate) = open.row.limits.rate {
        open.row.bucket.charge(rate, now);
    }
    if !task.flow.key.is_empty() {
        shared_keys::update(state, &open, &task.flow.key_name(), |row| {
            row.permits.running += 1;
            if let Some(rate) = row.permits.rate(&open.row.limits) {
                row.permits.bucket.charge(rate, now);
            }
            row.functions.sort_by_key(|id| *id == code.id);
        })?;
    }
    open.save(state);
    Ok(())
}

/// Returns the permits of an attempt that has ended or was lost. The caller saves the task.
pub(crate) fn release(state: &mut State, task: &mut TaskRow) -> Result<(), Fault> {
    let Some(number) = task.flow.permit.take() else { return Ok(()) };
    let fewer = |running: u64| running.checked_sub(1).expect("a held task has a permit");
    let mut open = OpenLimit::stored(state, number)?;
    open.row.running = fewer(open.row.running);
    if !task.flow.key.is_empty() {
        shared_keys::update(state, &open, &task.flow.key_name(), |row| {
            row.permits.running = fewer(row.permits.running)
        })?;
    }
    open.save(state);
    Ok(())
}

/// Ends a wait of the function's limit that a rewound clock has left in the future.
pub(crate) fn review(state: &mut State, code: &OpenCode) -> Result<(), Fault> {
    let Some(link) = code.row.policy.link.as_ref().filter(|link| link.is_closed) else {
        return Ok(());
    };
    let open = OpenLimit::stored(state, link.limit)?;
    if open.row.wake_at != open.row.closed_until(state.now()) {
        open.save(state);
    }
    Ok(())
}

/// Empties `State::stale_limits`. It has at most `LIMIT_FUNCTIONS_MAX` items per change.
pub(crate) fn propagate(state: &mut State) -> Result<(), Fault> {
    while let Some((id, key)) = state.stale_limits.pop_first() {
        let Some(mut code) = state.find_code(id)? else { continue };
        if !key.is_empty() {
            keys::refresh(state, &mut code, &key)?;
        } else if let Some(link) = &mut code.row.policy.link {
            link.is_closed = limit::get(&state.rows, link.limit)?.is_closed;
        }
        state.save_code(&code)?;
    }
    Ok(())
}
