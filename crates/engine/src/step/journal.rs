//! The life of a journal: it begins with a run's first step or signal, and goes with its last try.
//!
//! Invariants: a task without a journal causes no read or write here; a deleted journal's timer
//! deletes its steps in bounded parts.

use bessemer_model::limits::TASK_RETRIES_MAX;
use bessemer_model::work::step::{JOURNAL_PAGE_BYTES, Step};
use bessemer_model::{Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::journal::{self as keys, JournalRow};
use crate::tables::number_at;
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;

/// Steps that one timer deletes, and the time until the next.
const STEPS_PER_TIMER: usize = 100;
const PAUSE: Millis = Millis(10);
/// Rows that `leave` writes: the journal, its timer and the project's usage.
pub(crate) const LEAVE_ROWS: usize = 3;

/// A journal's row between a read and a write. Saving it updates the project's usage.
pub(super) struct OpenJournal {
    pub row: JournalRow,
    /// As it is stored.
    active_bytes: u64,
}

impl OpenJournal {
    pub fn of(row: JournalRow) -> OpenJournal {
        OpenJournal { row, active_bytes: row.active_bytes() }
    }

    /// A journal for the run of task `id`. The other tries keep it too, because a failed one may
    /// outlive `id` in the history, and be retried.
    pub fn create(state: &mut State, id: TaskId, task: &TaskRow) -> Result<OpenJournal, Fault> {
        let (run, project, number) = (task.run(id), task.project, state.next_number()?);
        let (mut next, mut tries) = (Some(run), 0);
        for _ in 0..=TASK_RETRIES_MAX {
            let Some(other) = next else { break };
            let Some(mut row) = state.find_task(other)? else { break };
            next = row.again;
            if other != id && row.run(other) == run && !row.flow.steps.has_journal {
                row.flow.steps.has_journal = true;
                state.save_task(other, row);
                tries += 1;
            }
        }
        let row = JournalRow { run, project, number, tries, current: None, steps: 0, bytes: 0 };
        Ok(OpenJournal::of(row))
    }

    /// Returns the step's index.
    pub fn append(&mut self, state: &mut State, step: &Step) -> u32 {
        let (number, index) = (self.row.number, self.row.steps);
        let value = u64::from(index).to_be_bytes().to_vec();
        state.rows.insert(Table::Row, keys::name_key(number, &step.name), value);
        state.rows.insert(Table::Body, keys::step_key(number, index), keys::encode_step(step));
        self.row.steps += 1;
        self.row.bytes += step.bytes();
        index
    }

    /// Deletes a journal that has no try.
    pub fn save(self, state: &mut State) -> Result<(), Fault> {
        let OpenJournal { row, active_bytes } = self;
        if active_bytes != row.active_bytes() {
            let mut usage = state.work_usage(row.project)?;
            usage.step_bytes = usage.step_bytes + row.active_bytes() - active_bytes;
            state.save_work_usage(row.project, usage);
        }
        if row.tries > 0 {
            state.rows.put(Table::Row, keys::key(row.run), row.encode());
        } else {
            assert_eq!(row.current, None, "the current try keeps its journal");
            state.rows.delete(Table::Row, keys::key(row.run));
            delete_later(state, row.number, row.steps);
        }
        Ok(())
    }
}

/// Changes the task's journal if it has one, and returns its size.
fn update(
    state: &mut State,
    id: TaskId,
    task: &TaskRow,
    change: impl FnOnce(&mut JournalRow),
) -> Result<u64, Fault> {
    if !task.flow.steps.has_journal {
        return Ok(0);
    }
    let mut journal = OpenJournal::of(keys::stored(&state.rows, task.run(id))?);
    change(&mut journal.row);
    let bytes = journal.row.bytes;
    journal.save(state).map(|()| bytes)
}

/// Called for every new task.
pub(crate) fn join(state: &mut State, id: TaskId, task: &TaskRow) -> Result<(), Fault> {
    let change = |row: &mut JournalRow| {
        row.tries += 1;
        row.current = row.current.or(Some(id));
    };
    update(state, id, task, change).map(drop)
}

/// Called for a retry that existed before the previous try ended.
pub(crate) fn take_over(state: &mut State, id: TaskId, task: &TaskRow) -> Result<(), Fault> {
    update(state, id, task, |row| row.current = row.current.or(Some(id))).map(drop)
}

/// Called for every task that ends, before its retry is created. The caller saves the task.
pub(crate) fn ended(state: &mut State, id: TaskId, task: &mut TaskRow) -> Result<(), Fault> {
    task.flow.steps.journal_bytes =
        update(state, id, task, |row| row.current = row.current.filter(|it| *it != id))?;
    Ok(())
}

/// Called for every task that is deleted or replaced.
pub(crate) fn leave(state: &mut State, id: TaskId, task: &TaskRow) -> Result<(), Fault> {
    let change = |row: &mut JournalRow| {
        row.tries -= 1;
        row.current = row.current.filter(|it| *it != id);
    };
    update(state, id, task, change).map(drop)
}

/// Makes a retry that was never assigned the first task of a new run.
pub(crate) fn begin_run(state: &mut State, id: TaskId) -> Result<(), Fault> {
    let missing = || Fault::corrupt("a retry is missing", task::key(id));
    let mut task = state.find_task(id)?.ok_or_else(missing)?;
    leave(state, id, &task)?;
    (task.flow.steps.run, task.flow.steps.has_journal) = (Some(id), false);
    state.save_task(id, task);
    Ok(())
}

fn delete_later(state: &mut State, number: u64, steps: u32) {
    // After the entry's target, so that a long deletion never holds log time back.
    let due = state.target.max(state.now()).after(PAUSE);
    state.insert_timer(&Timer::Journal { due, number }, u64::from(steps).to_be_bytes().to_vec());
}

/// Settles `Timer::Journal`. Returns what it took of `budget`.
pub(crate) fn delete_steps(
    state: &mut State,
    timer: &Timer,
    number: u64,
    budget: usize,
) -> Result<usize, Fault> {
    let value = state.rows.get(Table::Index, &timer.key())?.unwrap_or_default();
    let (mut left, mut spent, mut bytes) = (number_at(&value, 0)? as u32, 0, 0);
    state.remove_timer(timer);
    while left > 0 && spent < budget.min(STEPS_PER_TIMER) && bytes < JOURNAL_PAGE_BYTES {
        left -= 1;
        let step = keys::step_at(&state.rows, number, left)?;
        state.rows.delete(Table::Row, keys::name_key(number, &step.name));
        state.rows.delete(Table::Body, keys::step_key(number, left));
        spent += 1;
        bytes += step.bytes();
    }
    if left > 0 {
        delete_later(state, number, left);
    }
    Ok(spent.max(1))
}
