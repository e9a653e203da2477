//! The task history of cluster versions 1 to 5, in which each try is kept on its own. Their logs
//! must replay identically, so these writes and their order are frozen.
//!
//! At cluster version 5, a task enters a list of its function (`replay/functions.rs`), and over a
//! quota the function that uses the most of it loses a task. The older lists count as one function.
//!
//! Before that, every task enters the recent list. Over a quota the oldest one leaves it: a failure moves to the
//! protected list, and any other task is deleted. The protected list loses its oldest while it holds
//! more than its share. So tasks of cluster version 2 need no migration.
//!
//! Invariants, from cluster version 3: the newest task is not evicted, nor below version 5 are the
//! newest three quarters of the quotas; work per task and per timer is bounded; the project's timer is due
//! no later than the first task without a timer expires, and soon while there is something to evict.

mod functions;

use std::collections::BTreeSet;

use bessemer_model::limits::{HISTORY_AGE, HISTORY_STEP_BYTES, TASK_RETRIES_MAX};
use bessemer_model::work::{End, TaskState};
use bessemer_model::{ClusterVersion, CodeId, Millis, Quota, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use self::functions::OpenFunction;
pub(super) use self::functions::set_ages;
use super::function::largest;
use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::reference::link;
use crate::state::State;
use crate::stats::failures;
use crate::step::journal;
use crate::tables::code_policy::Ages;
use crate::tables::function_history::{Class, Measure, Totals, retries};
use crate::tables::history::{Cursor, List, WITHOUT_TIMER};
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;
use crate::tables::usage::WorkUsage;
use crate::tables::{end_of, number_at};
use crate::task::life::delete_rows;
use crate::task::once;

/// Protected failures get one part in this many of each quota.
const PROTECTED_PARTS: u64 = 4;
/// Eviction steps for each finishing task. It causes at most two: one move and one deletion.
const STEPS_PER_TASK: usize = 3;
/// Eviction steps of one timer, and the time until the next.
const STEPS_PER_TIMER: usize = 100;
const PAUSE: Millis = Millis(20);
/// Deleting a task counts as one more step for each multiple of this size.
const BYTES_PER_STEP: u64 = 128 << 10;
/// The finished retries that `tries` looks up. Only manual retries can exceed it.
const TRIES_MAX: usize = 500;

/// Adds a task that has just ended, and evicts older ones if the history is full.
pub(super) fn add(state: &mut State, id: TaskId, row: &TaskRow, ages: Ages) -> Result<(), Fault> {
    let mut history = History::open(state, row.project)?;
    history.usage.tasks -= 1;
    history.usage.payload_bytes -= u64::from(row.payload_bytes);
    history.usage.ended += 1;
    history.usage.ended_bytes += row.kept_bytes();
    let at = Cursor { ended_at: state.now(), task: id };
    let extra_steps = (row.kept_bytes() / HISTORY_STEP_BYTES) as usize;
    if !state.is_at_least(ClusterVersion::V3) {
        return add_at_version_2(state, history, at, 1 + extra_steps);
    }
    if state.is_at_least(ClusterVersion::V5) {
        functions::add(state, id, row, ages)?;
        let totals = &mut history.usage.by_function;
        *totals = Totals {
            tasks: totals.tasks + 1,
            bytes: totals.bytes + row.kept_bytes(),
            newest: id.0,
        };
    } else {
        history.insert(state, List::Recent, at, WITHOUT_TIMER.to_vec());
        history.wake_by(state, expiry(at));
    }
    // A sweep deletes finished tasks without counting them.
    if history.is_over_quota() && !state.has_ended(row.project)? {
        history.evict(state, STEPS_PER_TASK + extra_steps)?;
    }
    history.save(state);
    Ok(())
}

/// The hash chain covers these writes and their order.
fn add_at_version_2(
    state: &mut State,
    mut history: History,
    at: Cursor,
    steps: usize,
) -> Result<(), Fault> {
    history.save(state);
    history.insert(state, List::Recent, at, Vec::new());
    state.insert_timer(&own_timer(at), Vec::new());
    for _ in 0..steps {
        if !history.is_over_quota() || state.has_ended(history.project)? {
            break;
        }
        let oldest = history.oldest(state, List::Recent)?;
        history.delete(state, oldest)?;
        history.save(state);
    }
    Ok(())
}

/// Follows a project's new quotas. Its timer deletes what exceeds them.
pub(super) fn set_quota(state: &mut State, project: u64, quota: &Quota) -> Result<(), Fault> {
    let mut history = History::open(state, project)?;
    let retention = &mut history.usage.retention;
    let limits = (quota.history_tasks_max, quota.history_bytes_max);
    if (retention.tasks_max, retention.bytes_max) != limits
        || history.usage.capacity != quota.capacity
    {
        (retention.tasks_max, retention.bytes_max) = limits;
        history.usage.capacity = quota.capacity;
        history.evict_later(state);
        history.save(state);
    }
    Ok(())
}

/// Settles `Timer::History`: deletes expired tasks, then evicts. Returns what it took of `budget`.
pub(super) fn come_due(state: &mut State, project: u64, budget: usize) -> Result<usize, Fault> {
    let mut history = History::open(state, project)?;
    if state.has_ended(project)? {
        history.stop_timer(state);
        history.save(state);
        return Ok(1);
    }
    let (mut spent, mut expiries) = (0, Vec::new());
    for list in [List::Protected, List::Recent] {
        while history.count(list) > 0 {
            let oldest = history.oldest(state, list)?;
            if expiry(oldest.at) > state.now() {
                expiries.push(expiry(oldest.at));
                break;
            }
            if spent >= budget {
                // The timer stays due, so the next entry continues.
                history.save(state);
                return Ok(budget);
            }
            spent += history.delete(state, oldest)?;
        }
    }
    history.stop_timer(state);
    spent += history.evict(state, budget.saturating_sub(spent).min(STEPS_PER_TIMER))?;
    if let Some(due) = expiries.into_iter().min() {
        history.wake_by(state, due);
    }
    history.save(state);
    Ok(spent.clamp(1, budget))
}

/// Settles `Timer::FunctionHistory`. Returns what it took of `budget`.
pub(super) fn expire_function(
    state: &mut State,
    project: u64,
    code: CodeId,
    budget: usize,
) -> Result<usize, Fault> {
    let (mut history, mut function) =
        (History::open(state, project)?, OpenFunction::stored(state, project, code)?);
    // A sweep deletes the tasks of a deleted project.
    if state.has_ended(project)? {
        function.save(state, None);
        return Ok(1);
    }
    let mut spent = 0;
    while spent < budget
        && let Some(id) = function.next_expired(state)?
    {
        let row = finished(state, id)?;
        once::outlive(state, id, &row, once_until(&row, None));
        spent += history.delete_of(state, &mut function, id, row)?;
    }
    // After the entry's target, so that a shorter retention never holds log time back.
    let due = function.next_expiry().map(|due| due.max(state.target.after(PAUSE)));
    function.save(state, due);
    history.save(state);
    Ok(spent.clamp(1, budget))
}

/// Deletes a finished task on request.
pub(crate) fn erase(state: &mut State, id: TaskId, row: TaskRow) -> Result<(), Fault> {
    let mut history = History::open(state, row.project)?;
    if let Some(mut function) = OpenFunction::listing(state, id, &row)? {
        once::outlive(state, id, &row, once_until(&row, Some(function.age_of(&row))));
        history.delete_of(state, &mut function, id, row)?;
        function.keep_timer(state);
    } else {
        once::outlive(state, id, &row, once_until(&row, None));
        let (list, at, value) = locate(state, id, &row)?;
        history.delete(state, Listed { list, at, value, row })?;
    }
    history.save(state);
    Ok(())
}

/// A `once` value lasts as long as the task would have, and at least for the default retention.
fn once_until(row: &TaskRow, age: Option<Millis>) -> Millis {
    row.ended_at.unwrap_or_default().after(age.unwrap_or_default().max(HISTORY_AGE))
}

/// Settles `Timer::Ended`, of a task that ended before cluster version 3.
pub(super) fn expire(state: &mut State, id: TaskId) -> Result<(), Fault> {
    let row = finished(state, id)?;
    let (list, at, value) = locate(state, id, &row)?;
    let mut history = History::open(state, row.project)?;
    history.delete(state, Listed { list, at, value, row })?;
    history.save(state);
    Ok(())
}

/// For a sweep: takes a finished task out of its list, without counting it for its project. Returns
/// the rows that this may write beyond the task's entry and its timer.
pub(super) fn unlist(state: &mut State, id: TaskId, row: &TaskRow) -> Result<usize, Fault> {
    if let Some(mut function) = OpenFunction::listing(state, id, row)? {
        function.remove(state, id, row);
        function.keep_timer(state);
        return Ok(functions::SAVE_ROWS_MAX);
    }
    let (list, at, value) = locate(state, id, row)?;
    state.rows.delete(Table::Index, list.key(row.project, at));
    if value != WITHOUT_TIMER {
        state.remove_timer(&own_timer(at));
    }
    Ok(0)
}

/// For the upgrade: takes a task that ended before cluster version 5 out of its list, and counts it
/// for the lists of functions.
pub(super) fn leave_project_list(
    state: &mut State,
    usage: &mut WorkUsage,
    id: TaskId,
    row: &TaskRow,
) -> Result<(), Fault> {
    let (list, at, value) = locate(state, id, row)?;
    state.rows.delete(Table::Index, list.key(row.project, at));
    if value != WITHOUT_TIMER {
        state.remove_timer(&own_timer(at));
    }
    if list == List::Protected {
        usage.retention.protected -= 1;
        usage.retention.protected_bytes -= row.kept_bytes();
    }
    usage.by_function.tasks += 1;
    usage.by_function.bytes += row.kept_bytes();
    Ok(())
}

/// The tries of a task, in the order in which they are found. Their index has those that ended at
/// cluster version 5, and following each try to its retry finds older and unfinished ones.
pub(crate) fn tries(state: &State, task: TaskId, row: &TaskRow) -> Result<Vec<TaskId>, Fault> {
    let (first, mut seen, mut tries) = (row.original.unwrap_or(task), BTreeSet::new(), Vec::new());
    let (prefix, mut indexed) = (retries(first), Vec::new());
    each(&state.rows, Table::Index, &prefix, &Page::first(TRIES_MAX), &mut |key, _| {
        indexed.push(number_at(key, prefix.len()).map(TaskId));
    })?;
    for start in [Ok(task), Ok(first)].into_iter().chain(indexed) {
        let mut next = Some(start?);
        for _ in 0..=TASK_RETRIES_MAX {
            let Some(id) = next.filter(|id| !seen.contains(id)) else { break };
            // The successor of a unique task is another job.
            let found = state.find_task(id)?.filter(|it| it.original.unwrap_or(id) == first);
            let Some(row) = found else { break };
            seen.insert(id);
            tries.push(id);
            next = row.again;
        }
    }
    Ok(tries)
}

fn expiry(at: Cursor) -> Millis {
    at.ended_at.after(HISTORY_AGE)
}

fn own_timer(at: Cursor) -> Timer {
    Timer::Ended { due: expiry(at), task: at.task }
}

fn finished(state: &State, id: TaskId) -> Result<TaskRow, Fault> {
    state.find_task(id)?.ok_or_else(|| Fault::corrupt("a finished task is missing", task::key(id)))
}

/// The list of a finished task, with its position and value there.
fn locate(state: &State, id: TaskId, row: &TaskRow) -> Result<(List, Cursor, Vec<u8>), Fault> {
    let missing = || Fault::corrupt("a finished task is in no list", task::key(id));
    let at = Cursor { ended_at: row.ended_at.ok_or_else(missing)?, task: id };
    for list in [List::Recent, List::Protected] {
        if let Some(value) = state.rows.get(Table::Index, &list.key(row.project, at))? {
            return Ok((list, at, value));
        }
    }
    Err(missing())
}

/// A finished task with its index entry.
struct Listed {
    list: List,
    at: Cursor,
    value: Vec<u8>,
    row: TaskRow,
}

/// A project's usage row, between `open` and `save`.
struct History {
    project: u64,
    usage: WorkUsage,
}

impl History {
    fn open(state: &State, project: u64) -> Result<History, Fault> {
        Ok(History { project, usage: state.work_usage(project)? })
    }

    fn save(&self, state: &mut State) {
        state.save_work_usage(self.project, self.usage);
    }

    fn count(&self, list: List) -> u64 {
        match list {
            List::Recent => {
                self.usage.ended - self.usage.by_function.tasks - self.usage.retention.protected
            }
            List::Protected => self.usage.retention.protected,
        }
    }

    fn is_over_quota(&self) -> bool {
        let WorkUsage { ended, ended_bytes, retention, .. } = &self.usage;
        *ended > self.usage.history_tasks_max() || *ended_bytes > retention.bytes_max
    }

    fn fits_protected(&self, tasks: u64, bytes: u64) -> bool {
        let retention = &self.usage.retention;
        tasks <= retention.tasks_max / PROTECTED_PARTS
            && bytes <= retention.bytes_max / PROTECTED_PARTS
    }

    /// The list that loses a task next, if one must.
    fn list_to_evict(&self) -> Option<List> {
        let retention = &self.usage.retention;
        if !self.is_over_quota() {
            None
        } else if self.fits_protected(retention.protected, retention.protected_bytes) {
            (self.count(List::Recent) > 1).then_some(List::Recent)
        } else {
            Some(List::Protected)
        }
    }

    /// Evicts until `steps` are spent, and leaves the rest to the timer. Returns the steps taken.
    fn evict(&mut self, state: &mut State, steps: usize) -> Result<usize, Fault> {
        let mut spent = 0;
        while spent < steps {
            let list = match self.usage.is_version_5 {
                true if !self.has_excess() => break,
                true => match self.evict_of_largest(state)? {
                    Some(steps) => {
                        spent += steps;
                        continue;
                    }
                    None => Some(self.older_list()),
                },
                false => self.list_to_evict(),
            };
            let Some(list) = list else { break };
            let oldest = self.oldest(state, list)?;
            let is_failure =
                matches!(oldest.row.state, TaskState::Ended(End::Error | End::TimedOut));
            let bytes = oldest.row.kept_bytes();
            if list == List::Recent && is_failure && self.fits_protected(1, bytes) {
                state.rows.delete(Table::Index, list.key(self.project, oldest.at));
                self.insert(state, List::Protected, oldest.at, oldest.value);
                self.usage.retention.protected += 1;
                self.usage.retention.protected_bytes += bytes;
                spent += 1;
            } else {
                spent += self.delete(state, oldest)?;
            }
        }
        self.evict_later(state);
        Ok(spent)
    }

    /// From cluster version 5: whether a task must be evicted, and can be.
    fn has_excess(&self) -> bool {
        self.is_over_quota() && self.usage.ended > 1
    }

    /// Of the lists from before cluster version 5, which are not both empty, the one that loses a task.
    fn older_list(&self) -> List {
        let retention = &self.usage.retention;
        let fits = self.fits_protected(retention.protected, retention.protected_bytes);
        if fits && self.count(List::Recent) > 0 { List::Recent } else { List::Protected }
    }

    /// Evicts a task of the function that uses the most of the exceeded quota, and returns the steps
    /// that this counts as. `None` if the older lists use more.
    fn evict_of_largest(&mut self, state: &mut State) -> Result<Option<usize>, Fault> {
        let WorkUsage { ended, ended_bytes, by_function, retention, .. } = self.usage;
        let (measure, older) = match ended_bytes > retention.bytes_max {
            true => (Measure::Bytes, ended_bytes - by_function.bytes),
            false => (Measure::Tasks, ended - by_function.tasks),
        };
        // The largest may have nothing but the newest task.
        for code in largest(state, self.project, (Class::Successes, measure), 2)? {
            let mut function = OpenFunction::stored(state, self.project, code)?;
            if ended > by_function.tasks && older >= function.size(measure) {
                break;
            }
            if let Some(id) = function.next_evicted(state, measure, TaskId(by_function.newest))? {
                let steps = self.delete_of(state, &mut function, id, finished(state, id)?)?;
                function.keep_timer(state);
                return Ok(Some(steps));
            }
        }
        assert!(ended > by_function.tasks, "of two tasks, one is not the newest");
        Ok(None)
    }

    fn evict_later(&mut self, state: &mut State) {
        let is_due = if self.usage.is_version_5 {
            self.has_excess()
        } else {
            self.list_to_evict().is_some()
        };
        if is_due {
            // After the entry's target, so that a long eviction never holds log time back.
            let due = state.target.max(state.now()).after(PAUSE);
            self.wake_by(state, due);
        }
    }

    fn insert(&mut self, state: &mut State, list: List, at: Cursor, value: Vec<u8>) {
        // Tasks of one millisecond end in any order, and the clock can be rewound.
        let cursor = self.usage.retention.cursor(list);
        *cursor = at.min(*cursor);
        state.rows.insert(Table::Index, list.key(self.project, at), value);
    }

    /// The first task of a list that is not empty.
    fn oldest(&mut self, state: &mut State, list: List) -> Result<Listed, Fault> {
        let cursor = self.usage.retention.cursor(list);
        let (from, end) = (list.key(self.project, *cursor), end_of(&list.prefix(self.project)));
        let first = state.rows.list(Table::Index, &from, &end, 1)?.pop();
        let (key, value) = first.ok_or_else(|| Fault::corrupt("no task has ended", &from))?;
        let at = Cursor::of(&key)?;
        if state.is_at_least(ClusterVersion::V3) {
            *cursor = at;
        }
        Ok(Listed { list, at, value, row: finished(state, at.task)? })
    }

    /// Returns the steps that it counts as.
    fn delete(&mut self, state: &mut State, listed: Listed) -> Result<usize, Fault> {
        let Listed { list, at, value, row } = listed;
        let bytes = row.kept_bytes();
        if value != WITHOUT_TIMER {
            state.remove_timer(&own_timer(at));
        }
        state.rows.delete(Table::Index, list.key(self.project, at));
        if list == List::Protected {
            self.usage.retention.protected -= 1;
            self.usage.retention.protected_bytes -= bytes;
        }
        self.delete_unlisted(state, at.task, row)
    }

    /// `delete` for a task in a list of its function, which the caller saves.
    fn delete_of(
        &mut self,
        state: &mut State,
        function: &mut OpenFunction,
        id: TaskId,
        row: TaskRow,
    ) -> Result<usize, Fault> {
        function.remove(state, id, &row);
        self.usage.by_function.tasks -= 1;
        self.usage.by_function.bytes -= row.kept_bytes();
        self.delete_unlisted(state, id, row)
    }

    fn delete_unlisted(
        &mut self,
        state: &mut State,
        id: TaskId,
        row: TaskRow,
    ) -> Result<usize, Fault> {
        let bytes = row.kept_bytes();
        link::deleted(state, id, &row)?;
        failures::resolve(state, id, &row)?;
        journal::leave(state, id, &row)?;
        delete_rows(state, id, row)?;
        self.usage.ended -= 1;
        self.usage.ended_bytes -= bytes;
        Ok(1 + (bytes / BYTES_PER_STEP) as usize)
    }

    /// Makes the project's timer due at `due` or earlier.
    fn wake_by(&mut self, state: &mut State, due: Millis) {
        if self.usage.retention.due.is_none_or(|known| due < known) {
            self.stop_timer(state);
            self.usage.retention.due = Some(due);
            state.insert_timer(&Timer::History { due, project: self.project }, Vec::new());
        }
    }

    fn stop_timer(&mut self, state: &mut State) {
        if let Some(due) = self.usage.retention.due.take() {
            state.remove_timer(&Timer::History { due, project: self.project });
        }
    }
}
