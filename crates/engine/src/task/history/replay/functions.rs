//! One function's part of the task history at cluster version 5, whose writes are frozen.
//!
//! Not here: deleting a task, and the project's totals (`replay.rs`).
//! Invariant: failures are evicted only after successes while they are at most a quarter of the
//! function's history.

use bessemer_model::{CodeId, Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::code_policy::Ages;
use crate::tables::function_history::{self as keys, Class, FunctionRow, Kind, Measure};
use crate::tables::history::Cursor;
use crate::tables::task::TaskRow;
use crate::tables::timer::Timer;
use crate::tables::{end_of, read};
use crate::task::history::function::cursor;

/// A retry's entry, the function's row and timer, and the old and new key of both of its sizes.
pub(super) const SAVE_ROWS_MAX: usize = 7;
/// Failures are spared up to one part in this many.
const PROTECTED_PARTS: u64 = 4;
const KINDS: [Kind; 2] = [Kind::Successes, Kind::Failures];
const MEASURES: [Measure; 2] = [Measure::Tasks, Measure::Bytes];

/// Lists a task that has just ended.
pub(super) fn add(state: &mut State, id: TaskId, task: &TaskRow, ages: Ages) -> Result<(), Fault> {
    let (project, code, kind) = (task.project, task.code, Kind::at_version_5(task));
    let mut function = OpenFunction::find(state, project, code)?.unwrap_or_else(|| {
        let mut row = FunctionRow::new(task.code_name.clone());
        row.lists.iter_mut().zip(ages).for_each(|(list, age)| list.age = age);
        OpenFunction { project, code, row, sizes_before: None }
    });
    let (at, list) = (cursor(id, task), &mut function.row.lists[kind as usize]);
    // Tasks of one millisecond end in any order, and the clock can be rewound.
    list.from = if list.tasks == 0 { at } else { at.min(list.from) };
    (list.tasks, list.bytes) = (list.tasks + 1, list.bytes + task.kept_bytes());
    state.rows.insert(Table::Index, keys::entry(project, code, kind, at), Vec::new());
    if let Some(key) = keys::retry_key(id, task) {
        state.rows.insert(Table::Index, key, Vec::new());
    }
    function.wake_for_expiry(state);
    Ok(())
}

/// Applies a function's new retention, also to the tasks that have ended already.
pub(crate) fn set_ages(
    state: &mut State,
    project: u64,
    code: CodeId,
    ages: Ages,
) -> Result<(), Fault> {
    let Some(mut function) = OpenFunction::find(state, project, code)? else { return Ok(()) };
    for (list, age) in function.row.lists.iter_mut().zip(ages) {
        list.age = age;
    }
    function.wake_for_expiry(state);
    Ok(())
}

/// A function's row between a read and a write.
pub(super) struct OpenFunction {
    project: u64,
    code: CodeId,
    row: FunctionRow,
    /// By `MEASURES`, if it is stored.
    sizes_before: Option<[u64; 2]>,
}

impl OpenFunction {
    fn find(state: &State, project: u64, code: CodeId) -> Result<Option<OpenFunction>, Fault> {
        let row = read(&state.rows, Table::Row, &keys::key(project, code), FunctionRow::decode)?;
        Ok(row.map(|row| {
            let sizes_before = Some(MEASURES.map(|measure| row.size(measure)));
            OpenFunction { project, code, row, sizes_before }
        }))
    }

    pub fn stored(state: &State, project: u64, code: CodeId) -> Result<OpenFunction, Fault> {
        let missing = || Fault::corrupt("a function has no history", keys::key(project, code));
        OpenFunction::find(state, project, code)?.ok_or_else(missing)
    }

    /// The function of a finished task, unless the task ended before cluster version 5.
    pub fn listing(
        state: &State,
        id: TaskId,
        task: &TaskRow,
    ) -> Result<Option<OpenFunction>, Fault> {
        let entry =
            keys::entry(task.project, task.code, Kind::at_version_5(task), cursor(id, task));
        let is_listed = state.rows.show(Table::Index, &entry, &mut |_| ())?;
        is_listed.then(|| OpenFunction::stored(state, task.project, task.code)).transpose()
    }

    pub fn size(&self, measure: Measure) -> u64 {
        self.row.size(measure)
    }

    pub fn age_of(&self, task: &TaskRow) -> Millis {
        self.retention(Kind::at_version_5(task))
    }

    fn retention(&self, kind: Kind) -> Millis {
        self.row.retention(kind)
    }

    pub fn remove(&mut self, state: &mut State, id: TaskId, task: &TaskRow) {
        let kind = Kind::at_version_5(task);
        state
            .rows
            .delete(Table::Index, keys::entry(self.project, self.code, kind, cursor(id, task)));
        if let Some(key) = keys::retry_key(id, task) {
            state.rows.delete(Table::Index, key);
        }
        let list = &mut self.row.lists[kind as usize];
        (list.tasks, list.bytes) = (list.tasks - 1, list.bytes - task.kept_bytes());
    }

    /// The first task of a list, other than `spared`.
    fn oldest(
        &mut self,
        state: &mut State,
        kind: Kind,
        spared: Option<TaskId>,
    ) -> Result<Option<Cursor>, Fault> {
        let list = &mut self.row.lists[kind as usize];
        let from = keys::entry(self.project, self.code, kind, list.from);
        let end = end_of(&keys::list(self.project, self.code, kind));
        let count = list.tasks.min(1 + u64::from(spared.is_some())) as usize;
        if count == 0 {
            return Ok(None);
        }
        let found = state.rows.list(Table::Index, &from, &end, count)?;
        let found = found.iter().map(|(key, _)| Cursor::of(key)).collect::<Result<Vec<_>, _>>()?;
        list.from = *found.first().ok_or_else(|| Fault::corrupt("no task has ended", from))?;
        Ok(found.into_iter().find(|at| Some(at.task) != spared))
    }

    /// No task expires before this.
    pub fn next_expiry(&self) -> Option<Millis> {
        KINDS.into_iter().filter_map(|kind| self.expiry(kind)).min()
    }

    fn expiry(&self, kind: Kind) -> Option<Millis> {
        let list = self.row.list(kind);
        (list.tasks > 0).then(|| list.from.ended_at.after(self.retention(kind)))
    }

    /// A task that has expired by the entry's time.
    pub fn next_expired(&mut self, state: &mut State) -> Result<Option<TaskId>, Fault> {
        let target = state.target;
        let is_due = |function: &Self, kind| function.expiry(kind).is_some_and(|due| due <= target);
        for kind in KINDS {
            // The scan moves the cursor to the first task, which may be later.
            if is_due(self, kind)
                && let Some(oldest) = self.oldest(state, kind, None)?
                && is_due(self, kind)
            {
                return Ok(Some(oldest.task));
            }
        }
        Ok(None)
    }

    /// The task that a quota takes, and notes that it does. `None` if it has only `newest`.
    pub fn next_evicted(
        &mut self,
        state: &mut State,
        measure: Measure,
        newest: TaskId,
    ) -> Result<Option<TaskId>, Fault> {
        let failures = self.row.list(Kind::Failures).size(measure);
        let is_protected = failures <= self.size(measure) / PROTECTED_PARTS;
        let mut next =
            self.oldest(state, Kind::Successes, Some(newest))?.map(|at| (at, Kind::Successes));
        if (next.is_none() || !is_protected)
            && let Some(failure) = self.oldest(state, Kind::Failures, Some(newest))?
            && next.is_none_or(|(success, _)| failure < success)
        {
            next = Some((failure, Kind::Failures));
        }
        let Some((at, kind)) = next else { return Ok(None) };
        let age = Millis(state.now().0.saturating_sub(at.ended_at.0));
        self.row.lists[kind as usize].evicted = Some((state.now(), age));
        Ok(Some(at.task))
    }

    /// Saves it, with its timer moved forward if a task may expire earlier.
    fn wake_for_expiry(self, state: &mut State) {
        let next =
            self.next_expiry().map(|due| due.max(state.target.max(state.now()).after(Millis(1))));
        let due = next.into_iter().chain(self.row.due).min();
        self.save(state, due);
    }

    /// Saves it after a removal, which makes no task expire earlier.
    pub fn keep_timer(self, state: &mut State) {
        let due = self.row.due;
        self.save(state, due);
    }

    /// Stores it with a timer at `due`, or deletes it if it has no task.
    pub fn save(mut self, state: &mut State, due: Option<Millis>) {
        let (project, code, is_kept) = (self.project, self.code, self.size(Measure::Tasks) > 0);
        let timer = |due| Timer::FunctionHistory { due, project, code };
        state.move_timer(&mut self.row.due, due.filter(|_| is_kept), timer);
        for (index, measure) in MEASURES.into_iter().enumerate() {
            let key = |size| {
                keys::size_key(project, code, (Class::Successes, measure), keys::size_class(size))
            };
            let before = self.sizes_before.map(|sizes| key(sizes[index]));
            let after = is_kept.then(|| key(self.size(measure)));
            if before != after {
                before.into_iter().for_each(|key| state.rows.delete(Table::Index, key));
                after.into_iter().for_each(|key| state.rows.put(Table::Index, key, Vec::new()));
            }
        }
        match is_kept {
            true => state.save_row(keys::key(project, code), self.row.clone()),
            false => state.rows.delete(Table::Row, keys::key(project, code)),
        }
    }
}
