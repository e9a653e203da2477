//! The task history: finished jobs are kept by age, and within their project's quotas.
//!
//! A job is a task with its other tries (`job.rs`). Once all of them have ended, the job enters a
//! list of its function (`function.rs`), from which it expires or is evicted as a whole.
//! `replay.rs` has the rules of cluster versions 1 to 5, and `upgrade.rs` converts their rows.
//!
//! Invariants: an unfinished job is neither evicted nor expired; successes never evict failures;
//! the job that ended last is not evicted; work per task and per timer is bounded; the project's
//! timer is due soon while there is something to evict.

mod function;
mod job;
pub(crate) mod replay;
pub(crate) mod upgrade;

use bessemer_model::limits::{HISTORY_AGE, HISTORY_STEP_BYTES};
use bessemer_model::{ClusterVersion, CodeId, Millis, Outcome, ProjectId, Quota, TaskId};
use bessemer_seam::mutants::{self, Mutant};

use self::function::OpenFunction;
use self::job::Job;
use crate::fault::{Fault, Refusal};
use crate::reference::link;
use crate::state::State;
use crate::stats::failures;
use crate::step::journal;
use crate::stream;
use crate::tables::code_policy::Ages;
use crate::tables::function_history::{Class, Kind, Measure};
use crate::tables::job::Size;
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;
use crate::tables::usage::WorkUsage;
use crate::task::life::delete_rows;
use crate::task::once;

/// Failures may take one part in this many of each quota.
const FAILURE_PARTS: u64 = 2;
/// Eviction steps for each finishing task.
const STEPS_PER_TASK: usize = 3;
/// Eviction steps of one timer or command, and the time until the next timer.
const STEPS_PER_TIMER: usize = 100;
const PAUSE: Millis = Millis(20);
/// Deleting a task counts as one more step for each multiple of this size.
const BYTES_PER_STEP: u64 = 128 << 10;
/// The most rows that `unlist` writes: three list entries, the job, the project's usage and timer,
/// and for two functions their row, their timer and the old and new keys of their four sizes.
const UNLIST_ROWS_MAX: usize = 28;

fn is_current(state: &State) -> bool {
    state.is_at_least(ClusterVersion::V6)
}

/// Adds a task that has just ended and is saved, and evicts older jobs if the history is full.
/// `row.again` is the unfinished task that takes its place.
pub(crate) fn add(state: &mut State, id: TaskId, row: &TaskRow, ages: Ages) -> Result<(), Fault> {
    if !is_current(state) {
        return replay::add(state, id, row, ages);
    }
    let mut history = History::open(state, row.project)?;
    let (usage, bytes) = (&mut history.usage, row.kept_bytes());
    usage.tasks -= 1;
    usage.payload_bytes -= u64::from(row.payload_bytes);
    usage.ended += 1;
    usage.ended_bytes += bytes;
    usage.by_function.tasks += 1;
    usage.by_function.bytes += bytes;
    usage.by_function.newest = id.0;
    let next = row.again.filter(|_| !mutants::on(Mutant::TryKeptAlone));
    if row.flow.job.is_none() && next.is_none() {
        history.list(state, (id, row), Kind::of(row), Size::of(row))?;
    } else {
        let mut job = Job::take_ending(state, &mut history, id, row)?;
        if let Some(next) = next {
            job.join(state, &mut history, next)?;
        }
        job.prune(state, &mut history, upgrade::adopted_before(state))?;
        job.put(state, &mut history)?;
    }
    history.evict(state, STEPS_PER_TASK + (bytes / HISTORY_STEP_BYTES) as usize)?;
    history.save(state);
    Ok(())
}

/// Makes `next` a try of the job of `task`. Both must be saved, and the caller's copies of their
/// rows are outdated afterwards.
pub(crate) fn link(state: &mut State, task: TaskId, next: TaskId) -> Result<(), Fault> {
    if !is_current(state) || mutants::on(Mutant::TryKeptAlone) {
        return Ok(());
    }
    let row = stored(state, task)?;
    let mut history = History::open(state, row.project)?;
    let mut job = Job::take(state, &mut history, task, row)?;
    job.join(state, &mut history, next)?;
    job.prune(state, &mut history, upgrade::adopted_before(state))?;
    job.put(state, &mut history)?;
    history.save(state);
    Ok(())
}

/// The tries of the task's job, the oldest first.
pub fn tries(state: &State, id: TaskId, row: &TaskRow) -> Result<Vec<TaskId>, Fault> {
    row.flow.job.map_or(Ok(vec![id]), |job| Ok(crate::tables::job::stored(&state.rows, job)?.tries))
}

/// Whether the task's job is unfinished, or is kept as an unresolved failure.
pub(crate) fn is_unresolved(state: &State, id: TaskId) -> Result<bool, Fault> {
    let Some(mut row) = state.find_task(id)? else { return Ok(false) };
    if let Some(job) = row.flow.job {
        let job = crate::tables::job::stored(&state.rows, job)?;
        let Some(last) = job.last.filter(|_| job.unfinished == 0) else { return Ok(true) };
        row = stored(state, last)?;
    }
    Ok(row.ended_at.is_none() || Kind::of(&row) == Kind::Failures)
}

/// Deletes the finished job of a task on request.
pub(super) fn erase(state: &mut State, id: TaskId, row: TaskRow) -> Result<(), Fault> {
    let mut history = History::open(state, row.project)?;
    history.delete_job(state, id, row)?;
    history.save(state);
    Ok(())
}

/// Follows a project's new quotas. Its timer deletes what exceeds them.
pub(crate) fn set_quota(state: &mut State, project: u64, quota: &Quota) -> Result<(), Fault> {
    if !is_current(state) {
        return replay::set_quota(state, project, quota);
    }
    let mut history = History::open(state, project)?;
    let (before, usage) = (history.usage, &mut history.usage);
    usage.retention.tasks_max = quota.history_tasks_max;
    usage.retention.bytes_max = quota.history_bytes_max;
    usage.capacity = quota.capacity;
    if history.usage != before {
        history.save(state);
    }
    Ok(())
}

/// Follows a function's new retention. Unless `shortens_ended` is set, the jobs that have ended
/// already are kept for at least as long as before.
pub(crate) fn set_ages(
    state: &mut State,
    (project, code): (u64, CodeId),
    ages: Ages,
    shortens_ended: bool,
) -> Result<(), Fault> {
    if !is_current(state) {
        return replay::set_ages(state, project, code, ages);
    }
    let mut history = History::open(state, project)?;
    if let Some(function) = history.find_function(state, code)? {
        function.set_ages(state.now(), ages, shortens_ended);
        history.save(state);
    }
    Ok(())
}

/// Applies `WorkCommand::TrimHistory`.
pub(crate) fn trim(
    state: &mut State,
    project: &ProjectId,
    bytes_max: u64,
) -> Result<Outcome, Refusal> {
    let mut history = History::open(state, state.project(project)?.row.number)?;
    let mut spent = 0;
    while spent < STEPS_PER_TIMER
        && !upgrade::is_running(state)
        && history.usage.successes().disk_bytes() > bytes_max
        && let Some(steps) = history.evict_one(state, Class::Successes, Measure::Bytes)?
    {
        spent += steps;
    }
    history.save(state);
    Ok(Outcome::Done)
}

/// Settles `Timer::History`: forgets old `once` values, and evicts. Returns what it took of `budget`.
pub(crate) fn come_due(state: &mut State, project: u64, budget: usize) -> Result<usize, Fault> {
    if !is_current(state) {
        return replay::come_due(state, project, budget);
    }
    let mut history = History::open(state, project)?;
    history.set_timer(state, None);
    // A sweep deletes the rows of a deleted project.
    if state.has_ended(project)? {
        state.save_work_usage(project, history.usage);
        return Ok(1);
    }
    let steps = budget.min(STEPS_PER_TIMER);
    let forgotten = once::forget_expired(state, project, &mut history.usage, steps)?;
    let spent = forgotten + history.evict(state, steps)?;
    history.save(state);
    Ok(spent.clamp(1, budget))
}

/// Settles `Timer::FunctionHistory`. Returns what it took of `budget`.
pub(crate) fn expire_function(
    state: &mut State,
    project: u64,
    code: CodeId,
    budget: usize,
) -> Result<usize, Fault> {
    if !is_current(state) {
        return replay::expire_function(state, project, code, budget);
    }
    let mut history = History::open(state, project)?;
    history.function(state, code)?.stop_timer(state);
    let may_expire = !upgrade::is_running(state) && !state.has_ended(project)?;
    let mut spent = 0;
    while may_expire
        && spent < budget
        && let Some(id) = history.function(state, code)?.next_expired(state)?
    {
        spent += history.delete_job(state, id, stored(state, id)?)?;
    }
    history.is_closed = state.has_ended(project)?;
    history.save(state);
    Ok(spent.clamp(1, budget))
}

/// Settles `Timer::Ended`, of a task that ended before cluster version 3.
pub(crate) fn expire(state: &mut State, id: TaskId) -> Result<(), Fault> {
    match is_current(state) {
        true => upgrade::adopt(state, id).map(drop),
        false => replay::expire(state, id),
    }
}

/// For a sweep: takes a task out of its job and its list. Returns the rows that this may write
/// beyond the task's entry and its timer.
pub(crate) fn unlist(state: &mut State, id: TaskId, row: &TaskRow) -> Result<usize, Fault> {
    if row.ended_at.is_none() && row.flow.job.is_none() {
        return Ok(0);
    }
    if !is_current(state) {
        return replay::unlist(state, id, row);
    }
    let mut history = History::open(state, row.project)?;
    let mut job = Job::take(state, &mut history, id, row.clone())?;
    job.remove(state, &mut history, id, row)?;
    job.put(state, &mut history)?;
    history.is_closed = true;
    history.save(state);
    Ok(UNLIST_ROWS_MAX)
}

/// For a sweep: removes the project's timer. The caller deletes its usage.
pub(crate) fn close(state: &mut State, project: u64) -> Result<(), Fault> {
    History::open(state, project)?.set_timer(state, None);
    Ok(())
}

pub fn stored(state: &State, id: TaskId) -> Result<TaskRow, Fault> {
    state.find_task(id)?.ok_or_else(|| Fault::corrupt("a try of a job is missing", task::key(id)))
}

/// The earliest time for a timer that continues some work. It is after the entry's target, so that
/// long work never holds log time back.
fn soon(state: &State) -> Millis {
    state.target.max(state.now()).after(PAUSE)
}

/// A project's usage and some of its functions, between `open` and `save`.
struct History {
    project: u64,
    usage: WorkUsage,
    functions: Vec<OpenFunction>,
    /// An eviction has found nothing that it may delete, so a timer would not either.
    is_settled: bool,
    /// The project was deleted, so it needs no new timer.
    is_closed: bool,
}

impl History {
    fn open(state: &State, project: u64) -> Result<History, Fault> {
        let (usage, functions) = (state.work_usage(project)?, Vec::new());
        Ok(History { project, usage, functions, is_settled: false, is_closed: false })
    }

    fn save(mut self, state: &mut State) {
        for function in std::mem::take(&mut self.functions) {
            function.save(state, self.is_closed);
        }
        let must_evict = !self.is_settled && self.excesses().next().is_some();
        let once = Some(self.usage.jobs.once_from).filter(|_| self.usage.jobs.once_values > 0);
        let needed = if must_evict { Some(Millis::ZERO) } else { once };
        if let Some(due) = needed.filter(|_| !self.is_closed).map(|due| due.max(soon(state))) {
            self.set_timer(state, Some(self.usage.retention.due.map_or(due, |it| it.min(due))));
        }
        state.save_work_usage(self.project, self.usage);
    }

    fn set_timer(&mut self, state: &mut State, due: Option<Millis>) {
        let project = self.project;
        state.move_timer(&mut self.usage.retention.due, due, |due| Timer::History { due, project });
    }

    fn find_function(
        &mut self,
        state: &State,
        code: CodeId,
    ) -> Result<Option<&mut OpenFunction>, Fault> {
        if self.functions.iter().all(|function| function.code != code) {
            self.functions.extend(OpenFunction::find(state, self.project, code, &mut self.usage)?);
        }
        Ok(self.functions.iter_mut().find(|function| function.code == code))
    }

    /// A function that has a task in the history.
    fn function(&mut self, state: &State, code: CodeId) -> Result<&mut OpenFunction, Fault> {
        let project = self.project;
        self.find_function(state, code)?.ok_or_else(|| {
            let key = crate::tables::function_history::key(project, code);
            Fault::corrupt("a function has no history", key)
        })
    }

    /// Gives a finished task its entry. `size` is what the entry adds to the list.
    fn list(
        &mut self,
        state: &mut State,
        (id, row): (TaskId, &TaskRow),
        kind: Kind,
        size: Size,
    ) -> Result<(), Fault> {
        if self.find_function(state, row.code)?.is_none() {
            self.functions.push(OpenFunction::new(state, row)?);
        }
        if kind == Kind::Failures {
            self.usage.jobs.failures += size;
        }
        self.function(state, row.code)?.insert(state, kind, function::cursor(id, row), size);
        Ok(())
    }

    /// Undoes `list`.
    fn unlist(
        &mut self,
        state: &mut State,
        (id, row): (TaskId, &TaskRow),
        kind: Kind,
        size: Size,
    ) -> Result<(), Fault> {
        self.function(state, row.code)?.remove(state, kind, function::cursor(id, row), size);
        if kind == Kind::Failures {
            self.usage.jobs.failures -= size;
        }
        Ok(())
    }

    /// The classes that must lose a job, each with the quota that it exceeds.
    fn excesses(&self) -> impl Iterator<Item = (Class, Measure)> + use<> {
        let (max, failures) = (self.usage.history_max(), self.usage.jobs.failures);
        let share = Size { tasks: max.tasks / FAILURE_PARTS, bytes: max.bytes / FAILURE_PARTS };
        // Failures beyond their share are about to go, and must not evict successes meanwhile.
        let mut counted = self.usage.successes();
        counted += failures.min(share);
        let found =
            [(Class::Failures, failures.over(share)), (Class::Successes, counted.over(max))];
        found.into_iter().filter_map(|(class, measure)| Some((class, measure?)))
    }

    /// Evicts until `steps` are spent, and leaves the rest to the timer. Returns the steps taken.
    fn evict(&mut self, state: &mut State, steps: usize) -> Result<usize, Fault> {
        let mut spent = 0;
        if self.excesses().next().is_none()
            || upgrade::is_running(state)
            || state.has_ended(self.project)?
        {
            return Ok(0);
        }
        while spent < steps && !self.is_settled {
            self.is_settled = true;
            for (class, measure) in self.excesses() {
                if let Some(steps) = self.evict_one(state, class, measure)? {
                    (spent, self.is_settled) = (spent + steps, false);
                }
            }
        }
        Ok(spent)
    }

    /// Evicts the oldest job of the function that has the most of a class. Returns the steps that
    /// this counts as, or `None` if the class has no job but the newest.
    fn evict_one(
        &mut self,
        state: &mut State,
        class: Class,
        measure: Measure,
    ) -> Result<Option<usize>, Fault> {
        self.functions.iter_mut().for_each(|function| function.index_sizes(state));
        let newest = TaskId(self.usage.by_function.newest);
        // The largest may have nothing but the newest job.
        for code in function::largest(state, self.project, (class, measure), 2)? {
            if let Some(id) = self.function(state, code)?.next_evicted(state, class, newest)? {
                return self.delete_job(state, id, stored(state, id)?).map(Some);
            }
        }
        Ok(None)
    }

    /// Deletes the finished job of a task. Returns the steps that this counts as.
    fn delete_job(&mut self, state: &mut State, id: TaskId, row: TaskRow) -> Result<usize, Fault> {
        let job = Job::take(state, self, id, row)?;
        let ((last, row), earlier) = job.dissolve(state);
        // A `once` value lasts as long as its job would have, and at least for the default time.
        let age = self.function(state, row.code)?.retention(Kind::of(&row));
        let once_until = row.ended_at.unwrap_or_default().after(age.max(HISTORY_AGE));
        let mut steps = self.delete_task(state, last, row, once_until)?;
        for id in earlier {
            let row = stored(state, id)?;
            self.unlist(state, (id, &row), Kind::Earlier, Size::ENTRY)?;
            steps += self.delete_task(state, id, row, once_until)?;
        }
        Ok(steps)
    }

    /// Deletes a finished task that is in no list. Returns the steps that this counts as.
    fn delete_task(
        &mut self,
        state: &mut State,
        id: TaskId,
        row: TaskRow,
        once_until: Millis,
    ) -> Result<usize, Fault> {
        let bytes = row.kept_bytes();
        once::keep(state, &mut self.usage, (id, &row), once_until)?;
        link::deleted(state, id, &row)?;
        failures::resolve(state, id, &row)?;
        journal::leave(state, id, &row)?;
        stream::life::leave(state, id, &row)?;
        delete_rows(state, id, row)?;
        self.usage.ended -= 1;
        self.usage.ended_bytes -= bytes;
        self.usage.by_function.tasks -= 1;
        self.usage.by_function.bytes -= bytes;
        Ok(1 + (bytes / BYTES_PER_STEP) as usize)
    }
}
