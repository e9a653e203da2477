//! Moves a code's waiting and delayed tasks to its newest revision. From cluster version 4.
//!
//! Invariant: a move writes the code's row and its counters per revision, and no task. So tasks keep
//! their ids, due times and places, and the cost does not depend on their number.

use bessemer_model::work::CodeRef;
use bessemer_model::{Effect, Millis, ProjectId, Quota, WorkOutcome};
use bessemer_seam::kv::Table;

use crate::apply::work::OpenCode;
use crate::code::defaults;
use crate::code::lookup::pins;
use crate::code::put::newest;
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::code::{self, RevisionRow};
use crate::tables::code_move::Move;
use crate::tables::task::TaskRow;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    code: &CodeRef,
) -> Result<WorkOutcome, Refusal> {
    let (mut code, quota) = check(state, project, code)?;
    let moved = change(state, &mut code, &quota)?;
    state.save_code(&code)?;
    Ok(tell(moved))
}

fn check(state: &State, project: &ProjectId, code: &CodeRef) -> Result<(OpenCode, Quota), Refusal> {
    let project = state.project(project)?;
    Ok((state.code_meant(&project, code)?, state.quota(&project)))
}

/// The caller saves the code.
pub(super) fn change(state: &mut State, code: &mut OpenCode, quota: &Quota) -> Result<Move, Fault> {
    let (revision, mut tasks) = (code.row.revision, 0);
    let mut older = pins(&state.rows, code.id, &code.row)?;
    let own = older.remove(&revision).unwrap_or_default();
    let mut count = |revision, tasks: u64| match code::needed_key(code.id, revision) {
        key if tasks == 0 => state.rows.delete(Table::Row, key),
        key => state.rows.put(Table::Row, key, tasks.to_be_bytes().to_vec()),
    };
    for (number, pins) in older.into_iter().filter(|(_, pins)| pins.waiting > 0) {
        count(number, pins.running);
        tasks += pins.waiting;
    }
    if tasks > 0 {
        count(revision, own.running + own.waiting + tasks);
        // They may fit runners that their old revision did not.
        state.effects.add(Effect::TasksWaiting);
    }
    let target = newest(state, code)?;
    let timeout = defaults::timeout(state, code, &target, quota.inherited_timeout())?;
    let moved = Move { tasks, ..to_newest(code, &target, timeout) };
    code.row.moved = Some(moved.clone());
    Ok(moved)
}

/// Moves one task that pins no revision. It must not be counted for one.
pub(crate) fn move_one(state: &State, code: &OpenCode, row: &mut TaskRow) -> Result<(), Fault> {
    if row.revision == code.row.revision { Ok(()) } else { take_newest(state, code, row) }
}

/// Gives a task the newest revision, and its settings.
pub(super) fn take_newest(state: &State, code: &OpenCode, row: &mut TaskRow) -> Result<(), Fault> {
    let (target, mut timeout) = (newest(state, code)?, row.timeout);
    if let Some(project) = defaults::project_of(state, code, &target)? {
        timeout =
            defaults::timeout(state, code, &target, state.quota(&project).inherited_timeout())?;
    }
    to_newest(code, &target, timeout).apply(row);
    Ok(())
}

fn to_newest(code: &OpenCode, newest: &RevisionRow, timeout: Millis) -> Move {
    Move {
        revision: code.row.revision,
        tasks: 0,
        timeout,
        resources: newest.settings.program.resources(),
        retries: newest.settings.scheduling.retries(),
        retry_delay: newest.settings.scheduling.retry_delay,
    }
}

fn tell(Move { revision, tasks, .. }: Move) -> WorkOutcome {
    WorkOutcome::TasksMoved { revision, tasks }
}
