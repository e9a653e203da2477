//! Brings the tasks of cluster versions 1 to 5 under the current rules, after the upgrade.
//!
//! A timer visits every task once, in bounded steps and by ascending id. It moves the task to the
//! list of its function, and joins it with the tasks that it points to.
//! Invariant: until the last step, nothing expires and nothing is evicted, because a job may not
//! know all its tries yet.

use bessemer_model::TaskId;
use bessemer_model::limits::TIMERS_PER_BATCH_MAX;
use bessemer_seam::kv::{KvRead, Table};

use super::function::cursor;
use super::job::Job;
use super::{History, replay, soon};
use crate::fault::Fault;
use crate::state::State;
use crate::tables::function_history::{self as keys, Kind};
use crate::tables::job::Size;
use crate::tables::prefixes::row;
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;
use crate::tables::{end_of, number_at};

/// Rows that are read, or tasks that are visited, for one step of a timer's budget.
const ROWS_PER_STEP: usize = 4;

pub(crate) fn is_running(state: &State) -> bool {
    state.core.adopts_history
}

/// The tasks before this id are known to be in the same job as all tasks that point to them.
pub(super) fn adopted_before(state: &State) -> TaskId {
    TaskId(if is_running(state) { 0 } else { u64::MAX })
}

/// Takes the first step, in the entry that raises the cluster version.
pub(crate) fn start(state: &mut State) -> Result<(), Fault> {
    let Some(last) = state.rows.get(Table::Row, row::LAST_NUMBER.bytes())? else { return Ok(()) };
    state.core.adopts_history = true;
    step(state, TaskId(0), TaskId(number_at(&last, 0)?), TIMERS_PER_BATCH_MAX).map(drop)
}

/// Settles `Timer::AdoptHistory`. Returns what it took of `budget`.
pub(crate) fn come_due(
    state: &mut State,
    timer: &Timer,
    from: TaskId,
    budget: usize,
) -> Result<usize, Fault> {
    let last = state.rows.get(Table::Index, &timer.key())?.unwrap_or_default();
    state.remove_timer(timer);
    step(state, from, TaskId(number_at(&last, 0)?), budget)
}

fn step(state: &mut State, from: TaskId, last: TaskId, budget: usize) -> Result<usize, Fault> {
    let (rows_max, mut rows) = (budget * ROWS_PER_STEP, 0);
    let (from, to) = (task::key(from), end_of(&task::key(last)));
    // With one more than it can visit, so that the loop ends only after the last task.
    for (key, _) in state.rows.list(Table::Row, &from, &to, rows_max + 1)? {
        let id = TaskId(number_at(&key, 1)?);
        if rows >= rows_max {
            let timer = Timer::AdoptHistory { due: soon(state), from: id };
            state.insert_timer(&timer, last.0.to_be_bytes().to_vec());
            return Ok(budget);
        }
        rows += adopt(state, id)?;
    }
    state.core.adopts_history = false;
    Ok((rows / ROWS_PER_STEP).clamp(1, budget))
}

/// Converts one task, which may have been converted before. Returns the rows that this counts as.
pub(super) fn adopt(state: &mut State, id: TaskId) -> Result<usize, Fault> {
    let task = super::stored(state, id)?;
    let (mut history, mut rows) = (History::open(state, task.project)?, 1);
    history.is_closed = state.has_ended(task.project)?;
    let links = [task.original, task.again];
    if links != [None, None] {
        let mut job = Job::take(state, &mut history, id, task)?;
        for other in links.into_iter().flatten() {
            job.join(state, &mut history, other)?;
        }
        rows += 2 * ROWS_PER_STEP + job.prune(state, &mut history, id)?;
        job.put(state, &mut history)?;
    } else if task.ended_at.is_none() || task.flow.job.is_some() {
        return Ok(rows);
    } else if unlist(state, &mut history, id, &task)? {
        history.list(state, (id, &task), Kind::of(&task), Size::of(&task))?;
        rows += ROWS_PER_STEP;
    } else {
        // Opening its function converts that.
        history.function(state, task.code)?;
    }
    history.save(state);
    Ok(rows)
}

/// For a finished task without a job: removes the entries that only older versions write. Returns
/// false if its entry is the one that the current rules would give it, which stays.
pub(super) fn unlist(
    state: &mut State,
    history: &mut History,
    id: TaskId,
    task: &TaskRow,
) -> Result<bool, Fault> {
    if !is_running(state) {
        return Ok(false);
    }
    if let Some(key) = keys::retry_key(id, task) {
        state.rows.delete(Table::Index, key);
    }
    let (current, old) = (Kind::of(task), Kind::at_version_5(task));
    let is_in = |kind| {
        let entry = keys::entry(task.project, task.code, kind, cursor(id, task));
        state.rows.show(Table::Index, &entry, &mut |_| ())
    };
    if is_in(current)? {
        return Ok(false);
    }
    if is_in(old)? {
        history.unlist(state, (id, task), old, Size::of(task))?;
    } else {
        replay::leave_project_list(state, &mut history.usage, id, task)?;
    }
    Ok(true)
}
