//! One function's lists of finished jobs: which of them expires or is evicted next.
//!
//! A list is ordered by end. Each `Period` closes a part of it that has a longer retention than the
//! rest, so within a part the order of ends is also the order of expiry.

use bessemer_model::{CodeId, Millis, TaskId};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use super::soon;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::code_policy::Ages;
use crate::tables::function_history::{self as keys, Class, FunctionRow, Kind, Measure, Period};
use crate::tables::history::Cursor;
use crate::tables::job::Size;
use crate::tables::task::TaskRow;
use crate::tables::timer::Timer;
use crate::tables::usage::WorkUsage;
use crate::tables::{end_of, number_at, read};

/// Beyond this, the two oldest periods of a list become one with the longer retention.
const PERIODS_MAX: usize = 4;

/// Up to `count` functions, the largest first. Those within a quarter of each other may swap.
pub(super) fn largest(
    state: &mut State,
    project: u64,
    of: (Class, Measure),
    count: usize,
) -> Result<Vec<CodeId>, Fault> {
    let prefix = keys::sizes(project, of);
    let found = state.rows.list(Table::Index, &prefix, &end_of(&prefix), count)?;
    found.iter().map(|(key, _)| number_at(key, prefix.len() + 1).map(CodeId)).collect()
}

pub(super) fn cursor(id: TaskId, task: &TaskRow) -> Cursor {
    Cursor { ended_at: task.ended_at.unwrap_or_default(), task: id }
}

/// A function's row between a read and a write.
pub(super) struct OpenFunction {
    project: u64,
    pub code: CodeId,
    row: FunctionRow,
    /// `FunctionRow::size_classes`, as the index has them.
    indexed: [Option<u8>; 4],
}

impl OpenFunction {
    /// Converts a row of cluster version 5, whose failures then count in `usage`.
    pub fn find(
        state: &State,
        project: u64,
        code: CodeId,
        usage: &mut WorkUsage,
    ) -> Result<Option<OpenFunction>, Fault> {
        let row = read(&state.rows, Table::Row, &keys::key(project, code), FunctionRow::decode)?;
        let Some(mut row) = row else { return Ok(None) };
        let indexed = row.size_classes();
        if !std::mem::replace(&mut row.has_jobs, true) {
            let failures = row.list(Kind::Failures);
            usage.jobs.failures += Size { tasks: failures.tasks, bytes: failures.bytes };
            row.lists[Kind::Deliveries as usize].age = failures.age;
        }
        Ok(Some(OpenFunction { project, code, row, indexed }))
    }

    /// For the function of `task`, which has no row.
    pub fn new(state: &State, task: &TaskRow) -> Result<OpenFunction, Fault> {
        let ages = state.find_code(task.code)?.map(|code| code.row.policy.ages);
        let row = FunctionRow { has_jobs: true, ..FunctionRow::new(task.code_name.clone()) };
        let mut it =
            OpenFunction { project: task.project, code: task.code, row, indexed: [None; 4] };
        it.set_ages(state.now(), ages.unwrap_or_default(), true);
        Ok(it)
    }

    pub fn set_ages(&mut self, now: Millis, [successes, failures]: Ages, shortens_ended: bool) {
        for (kind, age) in Kind::OF_JOBS.into_iter().zip([successes, failures, failures]) {
            let before = self.row.retention(kind);
            let is_changed = std::mem::replace(&mut self.row.lists[kind as usize].age, age) != age;
            let is_shorter = self.row.retention(kind) < before;
            let list = &mut self.row.lists[kind as usize];
            if shortens_ended && is_changed {
                list.periods.clear();
            } else if is_shorter && list.tasks > 0 {
                list.periods.iter_mut().for_each(|period| period.age = period.age.max(before));
                if list.periods.last().is_none_or(|period| period.until < now) {
                    let next = Cursor { ended_at: now.after(Millis(1)), task: TaskId(0) };
                    list.from = list.from.min(next);
                    list.periods.push(Period { until: now, age: before, next });
                }
                if list.periods.len() > PERIODS_MAX {
                    list.periods[0].age = list.periods.remove(0).age;
                }
            }
        }
    }

    /// Of the jobs that end now.
    pub fn retention(&self, kind: Kind) -> Millis {
        let kind =
            if mutants::on(Mutant::FailuresKeptAsSuccesses) { Kind::Successes } else { kind };
        self.row.retention(kind)
    }

    pub fn insert(&mut self, state: &mut State, kind: Kind, at: Cursor, size: Size) {
        let list = &mut self.row.lists[kind as usize];
        let is_first = list.tasks == 0 && list.periods.is_empty();
        let start = list.start_mut(list.periods.partition_point(|it| it.until < at.ended_at));
        // Tasks of one millisecond end in any order, and the clock can be rewound.
        *start = if is_first { at } else { at.min(*start) };
        (list.tasks, list.bytes) = (list.tasks + size.tasks, list.bytes + size.bytes);
        state.rows.insert(Table::Index, keys::entry(self.project, self.code, kind, at), Vec::new());
    }

    pub fn remove(&mut self, state: &mut State, kind: Kind, at: Cursor, size: Size) {
        let list = &mut self.row.lists[kind as usize];
        (list.tasks, list.bytes) = (list.tasks - size.tasks, list.bytes - size.bytes);
        state.rows.delete(Table::Index, keys::entry(self.project, self.code, kind, at));
    }

    /// The first `count` entries of a part of a list. Moves the part's start to the first of them.
    /// An empty part loses its period, so that the following parts move up.
    fn first_of(
        &mut self,
        state: &mut State,
        (kind, part): (Kind, usize),
        count: usize,
    ) -> Result<Vec<Cursor>, Fault> {
        let (project, code, list) = (self.project, self.code, &mut self.row.lists[kind as usize]);
        let end = list.periods.get(part).map_or(Cursor::END, |period| Cursor {
            ended_at: period.until,
            task: TaskId(u64::MAX),
        });
        let [from, to] = [list.start(part), end].map(|at| keys::entry(project, code, kind, at));
        // Asking for more than the list has would scan all its tombstones.
        let count = count.min(list.tasks as usize);
        let found = match from < to {
            true => state.rows.list(Table::Index, &from, &to, count)?,
            false => Vec::new(),
        };
        let found = found.iter().map(|(key, _)| Cursor::of(key)).collect::<Result<Vec<_>, _>>()?;
        *list.start_mut(part) = match found.first() {
            Some(first) => *first,
            None if part < list.periods.len() => list.periods.remove(part).next,
            None => Cursor::END,
        };
        Ok(found)
    }

    /// For each part of each list, a time before which none of its jobs expires.
    fn expiries(&self) -> impl Iterator<Item = (Millis, (Kind, usize))> {
        let kinds = Kind::OF_JOBS.into_iter().filter(|kind| self.row.list(*kind).tasks > 0);
        kinds.flat_map(move |kind| {
            let (list, age) = (self.row.list(kind), self.retention(kind));
            (0..=list.periods.len()).map(move |part| {
                let age = list.periods.get(part).map_or(age, |period| period.age.max(age));
                (list.start(part).ended_at.after(age), (kind, part))
            })
        })
    }

    /// The last try of a job that has expired by the entry's time.
    pub fn next_expired(&mut self, state: &mut State) -> Result<Option<TaskId>, Fault> {
        let target = state.target;
        // Each round returns, removes a period, or moves a start beyond the target.
        loop {
            let Some((_, part)) = self.expiries().find(|(due, _)| *due <= target) else {
                return Ok(None);
            };
            if let Some(first) = self.first_of(state, part, 1)?.first()
                && self.expiries().any(|(due, other)| other == part && due <= target)
            {
                return Ok(Some(first.task));
            }
        }
    }

    /// The first entry of a list, other than `spared`.
    fn oldest(
        &mut self,
        state: &mut State,
        kind: Kind,
        spared: TaskId,
    ) -> Result<Option<Cursor>, Fault> {
        let mut part = 0;
        while self.row.list(kind).tasks > 0 && part <= self.row.list(kind).periods.len() {
            let periods = self.row.list(kind).periods.len();
            let found = self.first_of(state, (kind, part), 2)?;
            if let Some(at) = found.into_iter().find(|at| at.task != spared) {
                return Ok(Some(at));
            }
            part += usize::from(self.row.list(kind).periods.len() == periods);
        }
        Ok(None)
    }

    /// The last try of the job that an eviction takes, and notes that it does. `None` if the class
    /// has no job but `newest`.
    pub fn next_evicted(
        &mut self,
        state: &mut State,
        class: Class,
        newest: TaskId,
    ) -> Result<Option<TaskId>, Fault> {
        let mut next: Option<(Cursor, Kind)> = None;
        for &kind in class.kinds() {
            let oldest = self.oldest(state, kind, newest)?.map(|at| (at, kind));
            next = next.into_iter().chain(oldest).min_by_key(|(at, _)| *at);
        }
        let Some((at, kind)) = next else { return Ok(None) };
        let age = Millis(state.now().0.saturating_sub(at.ended_at.0));
        self.row.lists[kind as usize].evicted = Some((state.now(), age));
        Ok(Some(at.task))
    }

    /// Brings the index that `largest` reads up to date.
    pub fn index_sizes(&mut self, state: &mut State) {
        let classes = self.row.size_classes();
        let before = std::mem::replace(&mut self.indexed, classes);
        for ((of, before), after) in keys::SIZES.into_iter().zip(before).zip(classes) {
            let key = |class| keys::size_key(self.project, self.code, of, class);
            if before != after {
                before.into_iter().for_each(|it| state.rows.delete(Table::Index, key(it)));
                after.into_iter().for_each(|it| state.rows.put(Table::Index, key(it), Vec::new()));
            }
        }
    }

    pub fn stop_timer(&mut self, state: &mut State) {
        self.set_timer(state, None);
    }

    fn set_timer(&mut self, state: &mut State, due: Option<Millis>) {
        let (project, code) = (self.project, self.code);
        state.move_timer(&mut self.row.due, due, |due| Timer::FunctionHistory {
            due,
            project,
            code,
        });
    }

    /// Stores it, with its timer moved forward if a job may expire earlier, or deletes it if it has
    /// no task. The function of a deleted project gets no new timer.
    pub fn save(mut self, state: &mut State, is_closed: bool) {
        self.index_sizes(state);
        let key = keys::key(self.project, self.code);
        if self.row.size(Measure::Tasks) == 0 {
            self.stop_timer(state);
            return state.rows.delete(Table::Row, key);
        }
        for list in self.row.lists.iter_mut().filter(|list| list.tasks == 0) {
            list.periods.clear();
        }
        let next =
            self.expiries().map(|(due, _)| due.max(soon(state))).min().filter(|_| !is_closed);
        self.set_timer(state, next.into_iter().chain(self.row.due).min());
        state.save_row(key, self.row);
    }
}
