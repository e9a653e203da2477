//! A job: a task with its retries, and with the unique successors and group callbacks that have
//! taken their place. A job with one try has no row of its own.
//!
//! Invariants: `TaskRow::original` and `TaskRow::again` name tries of the same job, unless that is
//! partial; a finished job is listed under the try that ended last; every other finished try is
//! listed as `Kind::Earlier`.

use std::collections::BTreeMap;

use bessemer_model::TaskId;
use bessemer_model::limits::{
    HISTORY_AGE, HISTORY_BYTES_DEFAULT, HISTORY_TASKS_DEFAULT, JOB_TRIES_KEPT,
};
use bessemer_seam::kv::Table;

use super::function::cursor;
use super::{History, stored, upgrade};
use crate::fault::Fault;
use crate::state::State;
use crate::tables::function_history::Kind;
use crate::tables::job::{self as keys, JobRow, Size};
use crate::tables::task::TaskRow;

/// Bounds the work on one job. Only tries that cannot be pruned reach it, such as hundreds of manual
/// retries that run at the same time. Further ones become partial jobs of their own.
const TRIES_MAX: usize = 500;
/// The earlier tries of unfinished jobs may take one part in this many of each quota, or of its
/// default if that is higher. Beyond that, a job keeps only the tries that it needs.
const HELD_PARTS: u64 = 4;

/// A job between `take` and `put`. Meanwhile it counts in no total, and its last try is in no list.
pub(super) struct Job {
    id: TaskId,
    row: JobRow,
    last: Option<(TaskId, TaskRow)>,
    is_stored: bool,
    /// The tries whose rows do not name this job yet.
    joined: Vec<TaskId>,
}

impl Job {
    /// The job of a task.
    pub fn take(
        state: &mut State,
        history: &mut History,
        id: TaskId,
        task: TaskRow,
    ) -> Result<Job, Fault> {
        if let Some(job) = task.flow.job {
            return Job::take_stored(state, history, job);
        }
        let mut job = Job::of_unfinished(id);
        if task.ended_at.is_some() {
            if !upgrade::unlist(state, history, id, &task)? {
                history.unlist(state, (id, &task), Kind::of(&task), Size::of(&task))?;
            }
            job.end(state, history, id, task)?;
        }
        Ok(job)
    }

    /// The job of a task that has just ended, and is in no list yet.
    pub fn take_ending(
        state: &mut State,
        history: &mut History,
        id: TaskId,
        task: &TaskRow,
    ) -> Result<Job, Fault> {
        let mut job = match task.flow.job {
            Some(job) => Job::take_stored(state, history, job)?,
            None => Job::of_unfinished(id),
        };
        job.end(state, history, id, task.clone())?;
        Ok(job)
    }

    fn of_unfinished(id: TaskId) -> Job {
        let row = JobRow { tries: vec![id], unfinished: 1, ..JobRow::default() };
        Job { id, row, last: None, is_stored: false, joined: vec![id] }
    }

    fn take_stored(state: &mut State, history: &mut History, id: TaskId) -> Result<Job, Fault> {
        let row = keys::stored(&state.rows, id)?;
        let last = row.last.map(|id| stored(state, id).map(|task| (id, task))).transpose()?;
        if let Some((id, task)) = &last {
            let (kind, size) = row.entry_of_last(task);
            history.unlist(state, (*id, task), kind, size)?;
        }
        history.usage.jobs.held -= row.held();
        Ok(Job { id, row, last, is_stored: true, joined: Vec::new() })
    }

    /// Stores and lists it.
    pub fn put(self, state: &mut State, history: &mut History) -> Result<(), Fault> {
        let Job { id, mut row, last, is_stored, joined } = self;
        row.last = last.as_ref().map(|(id, _)| *id);
        if let Some((id, task)) = &last {
            let (kind, size) = row.entry_of_last(task);
            history.list(state, (*id, task), kind, size)?;
        }
        history.usage.jobs.held += row.held();
        if row.tries.is_empty() {
            if is_stored {
                state.rows.delete(Table::Row, keys::key(id));
            }
        } else if is_stored || row.tries.len() > 1 || row.is_partial {
            state.rows.put(Table::Row, keys::key(id), row.encode());
            for member in joined {
                let mut task = stored(state, member)?;
                task.flow.job = Some(id);
                state.save_task(member, task);
            }
        }
        Ok(())
    }

    /// Deletes the row of a finished job. Returns its last try, and the others, which are listed.
    pub fn dissolve(self, state: &mut State) -> ((TaskId, TaskRow), Vec<TaskId>) {
        assert_eq!(self.row.unfinished, 0, "only a finished job is deleted");
        if self.is_stored {
            state.rows.delete(Table::Row, keys::key(self.id));
        }
        let (last, mut earlier) = (self.last.expect("it has ended"), self.row.tries);
        earlier.retain(|id| *id != last.0);
        (last, earlier)
    }

    fn end(
        &mut self,
        state: &mut State,
        history: &mut History,
        id: TaskId,
        task: TaskRow,
    ) -> Result<(), Fault> {
        self.row.unfinished -= 1;
        self.row.bytes += task.kept_bytes();
        list_as_earlier(state, history, self.last.replace((id, task)))
    }

    /// Adds the job of the task `id`. Only a history from before cluster version 6 can lack that task.
    pub fn join(
        &mut self,
        state: &mut State,
        history: &mut History,
        id: TaskId,
    ) -> Result<(), Fault> {
        if self.row.tries.binary_search(&id).is_ok() {
            return Ok(());
        }
        let Some(task) = state.find_task(id)? else {
            self.row.is_partial = true;
            return Ok(());
        };
        let mut other = Job::take(state, history, id, task)?;
        if self.row.tries.len() + other.row.tries.len() > TRIES_MAX {
            (self.row.is_partial, other.row.is_partial) = (true, true);
            return other.put(state, history);
        }
        // The tries of the smaller job are rewritten.
        if other.row.tries.len() > self.row.tries.len() {
            std::mem::swap(self, &mut other);
        }
        if other.is_stored {
            state.rows.delete(Table::Row, keys::key(other.id));
        }
        self.joined.extend(&other.row.tries);
        self.row.tries.extend(other.row.tries);
        self.row.tries.sort_unstable();
        self.row.unfinished += other.row.unfinished;
        self.row.bytes += other.row.bytes;
        self.row.is_partial |= other.row.is_partial;
        let end = |last: &Option<(TaskId, TaskRow)>| last.as_ref().map(|it| cursor(it.0, &it.1));
        if end(&other.last) > end(&self.last) {
            std::mem::swap(&mut self.last, &mut other.last);
        }
        list_as_earlier(state, history, other.last)
    }

    /// Takes a try out of the job and out of its list.
    pub fn remove(
        &mut self,
        state: &mut State,
        history: &mut History,
        id: TaskId,
        task: &TaskRow,
    ) -> Result<(), Fault> {
        self.row.tries.retain(|other| *other != id);
        self.joined.retain(|other| *other != id);
        if task.ended_at.is_none() {
            self.row.unfinished -= 1;
            return Ok(());
        }
        self.row.bytes -= task.kept_bytes();
        match self.last.take_if(|(last, _)| *last == id) {
            Some(_) => Ok(()),
            None => history.unlist(state, (id, task), Kind::Earlier, Size::ENTRY),
        }
    }

    /// Deletes tries from the middle of a job that has too many, but none from `before` on. What
    /// pointed to such a try points to the next one afterwards. Returns the rows that it read.
    pub fn prune(
        &mut self,
        state: &mut State,
        history: &mut History,
        before: TaskId,
    ) -> Result<usize, Fault> {
        let is_crowded = self.row.unfinished > 0 && self.row.tries.len() > 3 && {
            let (max, mut held) = (history.usage.history_max(), history.usage.jobs.held);
            held += self.row.size();
            let tasks = max.tasks.max(HISTORY_TASKS_DEFAULT) / HELD_PARTS;
            held.over(Size { tasks, bytes: max.bytes.max(HISTORY_BYTES_DEFAULT) / HELD_PARTS })
                .is_some()
        };
        if !is_crowded && self.row.tries.len() <= JOB_TRIES_KEPT {
            return Ok(0);
        }
        let mut tries = BTreeMap::new();
        for id in &self.row.tries {
            tries.insert(*id, stored(state, *id)?);
        }
        let read = tries.len();
        loop {
            let is_too_long = tries.len() > JOB_TRIES_KEPT;
            // A submit has returned the id of each first try, so those go last.
            let next =
                self.dispensable(&tries, before, false).filter(|_| is_too_long || is_crowded);
            let next =
                next.or_else(|| self.dispensable(&tries, before, true).filter(|_| is_too_long));
            let Some((id, task)) = next.and_then(|id| tries.remove_entry(&id)) else { break };
            for (earlier, row) in tries.iter_mut().filter(|(_, row)| row.again == Some(id)) {
                row.again = task.again;
                state.save_task(*earlier, row.clone());
            }
            self.remove(state, history, id, &task)?;
            history.delete_task(state, id, task, state.now().after(HISTORY_AGE))?;
        }
        Ok(read)
    }

    /// The oldest retry, or else the oldest first try, that the job can do without.
    fn dispensable(
        &self,
        tries: &BTreeMap<TaskId, TaskRow>,
        before: TaskId,
        is_first_try: bool,
    ) -> Option<TaskId> {
        let last = self.last.as_ref().map(|(id, _)| *id);
        let is_needed_by = |id: TaskId, task: &TaskRow, other: &TaskRow| {
            let can_be_skipped = other.ended_at.is_some() && task.again.is_some();
            other.original == Some(id) || (other.again == Some(id) && !can_be_skipped)
        };
        let found = tries.range(..before).skip(1).find(|(id, task)| {
            task.original.is_none() == is_first_try
                && task.ended_at.is_some()
                && Some(**id) != last
                && !tries.values().any(|other| is_needed_by(**id, task, other))
        });
        found.map(|(id, _)| *id)
    }
}

fn list_as_earlier(
    state: &mut State,
    history: &mut History,
    task: Option<(TaskId, TaskRow)>,
) -> Result<(), Fault> {
    task.map_or(Ok(()), |(id, row)| history.list(state, (id, &row), Kind::Earlier, Size::ENTRY))
}
