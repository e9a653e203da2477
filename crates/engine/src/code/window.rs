//! Holds back the tasks of a batch function until their batch is full, or its wait is over.
//!
//! The tasks wait in the ordinary queues, so a batch has no members until it is assigned. Each key
//! has its own window, which `task/keys.rs` treats as one more limit. Callers save the code.

use bessemer_model::work::{Batching, Priority};
use bessemer_model::{CodeId, Effect, Millis, TaskId};
use bessemer_seam::kv::Table;

use crate::apply::work::OpenCode;
use crate::code::limits;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::batch::BatchWindow;
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;
use crate::tables::{code, end_of, number_at};
use crate::task::keys::Exit;

/// Applies the settings of a new revision.
pub(crate) fn configure(state: &mut State, code: &mut OpenCode, batching: Option<Batching>) {
    let before = code.row.window;
    if before.map(|window| window.batching) == batching {
        return;
    }
    if let Some(due) = code.row.fills_until() {
        state.remove_timer(&Timer::Batch { due, code: code.id });
        state.effects.add(Effect::TasksWaiting);
    }
    let (since, totals) = before.map(|window| (window.since, window.totals)).unwrap_or_default();
    code.row.window =
        batching.map(|batching| BatchWindow { batching, since, fills_until: None, totals });
    refresh(state, code);
    limits::start_review(state, code);
}

/// `BatchWindow::since` after `task` has joined `others` waiting tasks.
pub(crate) fn since_with(since: Option<Millis>, others: u64, task: &TaskRow) -> Option<Millis> {
    if others == 0 { Some(waits_since(task)) } else { since.min(Some(waits_since(task))) }
}

/// A task whose attempt was lost has had its wait, and may have to run alone.
fn waits_since(task: &TaskRow) -> Millis {
    let is_lost = task.newest().is_some_and(|attempt| attempt.lost.is_some());
    if is_lost { Millis::ZERO } else { task.in_line_since }
}

/// Since when the oldest of these tasks has waited.
pub(crate) fn since_of(
    state: &State,
    tasks: impl IntoIterator<Item = TaskId>,
) -> Result<Option<Millis>, Fault> {
    let mut times = Vec::new();
    for id in tasks {
        times.extend(state.find_task(id)?.as_ref().map(waits_since));
    }
    Ok(times.into_iter().min())
}

/// Called after a task has started to wait.
pub(crate) fn entered(state: &mut State, code: &mut OpenCode, task: &TaskRow) {
    let others = waiting(code).saturating_sub(1);
    if let Some(window) = code.row.window.as_mut().filter(|_| task.flow.key.is_empty()) {
        window.since = since_with(window.since, others, task);
        refresh(state, code);
    }
}

/// Called after a task has stopped waiting. The first task of a batch leaves last.
pub(crate) fn left(
    state: &mut State,
    code: &mut OpenCode,
    task: &TaskRow,
    exit: Exit,
) -> Result<(), Fault> {
    let (id, rest) = (code.id, waiting(code));
    let Some(window) = code.row.window.as_mut().filter(|_| task.flow.key.is_empty()) else {
        return Ok(());
    };
    if rest == 0 {
        window.since = None;
    } else if exit != Exit::Removed {
        let mut heads = Vec::new();
        for priority in Priority::ALL {
            let prefix = task::waiting(id, priority, &task.pool);
            for (key, _) in state.rows.list(Table::Index, &prefix, &end_of(&prefix), 1)? {
                heads.push(TaskId(number_at(&key, prefix.len())?));
            }
        }
        window.since = since_of(state, heads)?.or(window.since);
    }
    refresh(state, code);
    Ok(())
}

/// Settles a `Timer::Batch`.
pub(crate) fn come_due(state: &mut State, id: CodeId) -> Result<(), Fault> {
    let missing = || Fault::corrupt("a code with a batch window is missing", code::key(id));
    let mut code = state.find_code(id)?.ok_or_else(missing)?;
    refresh(state, &mut code);
    state.save_code(&code)
}

/// The waiting tasks without a key.
pub(crate) fn waiting(code: &OpenCode) -> u64 {
    code.row.waiting - code.row.flow.waiting
}

/// Brings `BatchWindow::fills_until` and its timer up to date.
fn refresh(state: &mut State, code: &mut OpenCode) {
    let (waiting, id, now) = (waiting(code), code.id, state.now());
    let Some(window) = &mut code.row.window else { return };
    // A rewound clock must not leave the window's start in the future.
    window.since = window.since.min(Some(now));
    let until = window.since.and_then(|since| window.batching.fills_until(waiting, since, now));
    if window.fills_until.is_some() && until.is_none() && waiting > 0 {
        state.effects.add(Effect::TasksWaiting);
    }
    state.move_timer(&mut window.fills_until, until, |due| Timer::Batch { due, code: id });
}
