//! Codes, tasks, schedules and runners: from a command to its verb, and their rows as verbs see them.
//!
//! Not here: what a verb does.
//! Invariant: a row read into an `OpenCode` is saved before another copy is read.

use std::sync::Arc;

use bessemer_model::ids::MESSAGE_SEQ_BITS;
use bessemer_model::limits::POOL_NAME_BYTES_MAX;
use bessemer_model::rejection::Named;
use bessemer_model::work::{Bounds, CodeRef};
use bessemer_model::{
    CodeId, CodeName, Effect, Millis, Outcome, PackageId, PoolName, ProjectId, Quota, Rejection,
    RunnerId, ScheduleId, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::{Fault, Refusal};
use crate::queue::check_length;
use crate::state::{OpenProject, State};
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::garbage;
use crate::tables::package::{self, PackageRow};
use crate::tables::pool::{self, PoolRow};
use crate::tables::prefixes::row;
use crate::tables::runner::{self, RunnerRow};
use crate::tables::schedule::{self, ScheduleRow};
use crate::tables::task::{self, TaskRow};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{number_at, read};
use crate::task::lines;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    command: WorkCommand,
) -> Result<Outcome, Refusal> {
    use crate::{application, code, package, pool, runner, schedule, task};
    let outcome = match command {
        WorkCommand::BeginPackage { digest, bytes } => {
            package::begin::apply(state, project, digest, bytes)?
        }
        WorkCommand::AppendPackage { package, part, bytes } => {
            return package::append::apply(state, project, package, part, bytes);
        }
        WorkCommand::PutCode { name, settings, upload } => {
            code::put::apply(state, project, name, *settings, &upload)?
        }
        WorkCommand::PauseCode { code, paused } => {
            code::pause::apply(state, project, &code, paused)?
        }
        WorkCommand::SetCodeLimits { code, patch, policy } => {
            return code::limits::apply(state, project, &code, &patch, &policy);
        }
        WorkCommand::Limit(command) => return crate::limit::apply(state, project, *command),
        WorkCommand::TrimHistory { bytes_max } => {
            return task::history::trim(state, project, bytes_max);
        }
        WorkCommand::DeleteTask { task } => return task::delete::apply(state, project, task),
        WorkCommand::CancelForDeletion { task } => {
            return task::cancel::for_deletion(state, project, task);
        }
        WorkCommand::MoveWaitingTasks { code } => code::move_waiting::apply(state, project, &code)?,
        WorkCommand::DeleteCode { code } => return code::delete::apply(state, project, &code),
        WorkCommand::UpdateApplication(update) => {
            return application::update(state, project, *update);
        }
        WorkCommand::PauseVersion { version, paused } => {
            return runner::version::pause(state, project, &version, paused);
        }
        WorkCommand::DeleteApplication { name } => {
            return application::delete(state, project, &name);
        }
        WorkCommand::SetShare { share } => {
            return crate::project::set_share::apply(state, project, share);
        }
        WorkCommand::PutLogin { login } => {
            return crate::project::put_login::apply(state, project, &login);
        }
        WorkCommand::DeleteLogin { registry } => {
            return crate::project::delete_login::apply(state, project, &registry);
        }
        WorkCommand::SubmitTasks { tasks } => task::submit::apply(state, project, tasks)?,
        WorkCommand::SubmitWebhook { task, headers, env } => {
            task::submit::apply_webhook(state, project, *task, &headers, &env)?
        }
        WorkCommand::CancelTask { task } => return task::cancel::apply(state, project, task),
        WorkCommand::SetProgress { task, percent, message } => {
            return task::progress::apply(state, project, task, percent, message);
        }
        WorkCommand::RetryTask { task, delay, pool, keeps_due, fresh, payload } => {
            let asked = task::retry::Asked { delay, pool, keeps_due, fresh, payload };
            task::retry::apply(state, project, task, asked)?
        }
        WorkCommand::Step(command) => crate::step::apply(state, project, *command)?,
        WorkCommand::AppendStream(command) => {
            crate::stream::append::apply(state, project, *command)?
        }
        WorkCommand::TaskGroup(command) => crate::task_group::apply(state, project, *command)?,
        WorkCommand::ChangeReference { name, change } => {
            return crate::reference::apply(state, project, &name, change);
        }
        WorkCommand::CreateSchedules { schedules } => {
            schedule::create::apply(state, project, schedules)?
        }
        WorkCommand::CancelSchedule { schedule } => {
            return schedule::cancel::apply(state, project, schedule);
        }
        WorkCommand::DeleteSchedule { schedule } => {
            return schedule::cancel::delete(state, project, schedule);
        }
        WorkCommand::UpdateSchedule { schedule, asked } => {
            return schedule::update::apply(state, project, schedule, *asked);
        }
        WorkCommand::PauseSchedule { schedule, paused } => {
            return schedule::pause::apply(state, project, schedule, paused);
        }
        WorkCommand::RunSchedule { schedule } => schedule::run::apply(state, project, schedule)?,
        WorkCommand::PlanSlots { plans } => schedule::plan::apply(state, plans)?,
        WorkCommand::JoinRunner { runner, boot, seen, slots, pools, capabilities } => {
            let offer = runner::join::Offer { boot, slots, pools, capabilities };
            runner::join::apply(state, &runner, seen, offer)?
        }
        WorkCommand::LoseRunner { runner, joins } => {
            return runner::lose::apply(state, &runner, joins);
        }
        WorkCommand::EndGrace { runner, joins, grace } => {
            return runner::lose::end_grace(state, &runner, joins, grace);
        }
        WorkCommand::ReportOutbox(report) => return crate::outbox::apply(state, project, *report),
        WorkCommand::DrainRunner { runner, drained } => {
            return runner::drain::apply(state, &runner, drained);
        }
        WorkCommand::PutPool { pool, settings } => {
            return pool::put::apply(state, &pool, &settings);
        }
        WorkCommand::DeletePool { pool } => return pool::delete::apply(state, &pool),
        WorkCommand::EnableRefill { unavailable } => {
            return Ok(runner::refill::enable(state, &unavailable));
        }
        WorkCommand::AssignTasks { assignments } => runner::assign::apply(state, &assignments)?,
        WorkCommand::AssignMessages { slots } => runner::assign_messages::apply(state, &slots)?,
        WorkCommand::ReportAttempts { reports } => runner::report::apply(state, reports)?,
    };
    Ok(Outcome::Work(outcome))
}

/// A code's row, on loan.
#[derive(Clone, Debug)]
pub struct OpenCode {
    pub id: CodeId,
    pub row: CodeRow,
}

impl State {
    /// The project's limits as they apply at the present cluster version.
    pub fn quota(&self, project: &OpenProject) -> Quota {
        project.row.quota.in_force(self.core.cluster.version)
    }

    /// The code, deleted or not, as long as it has a row.
    pub fn find_code(&self, id: CodeId) -> Result<Option<OpenCode>, Fault> {
        let row = read(&self.rows, Table::Row, &code::key(id), CodeRow::decode)?;
        Ok(row.map(|row| OpenCode { id, row }))
    }

    /// The code that a task without an end is of.
    pub fn code_of(&self, row: &TaskRow) -> Result<OpenCode, Fault> {
        let code = self.find_code(row.code)?;
        code.ok_or_else(|| Fault::corrupt("a task has no code", code::key(row.code)))
    }

    /// The code of this id in the project, or `CodeMissing`.
    pub fn code(&self, project: &OpenProject, id: CodeId) -> Result<OpenCode, Refusal> {
        match self.find_code(id)? {
            Some(code) if code.row.project == project.row.number && !code.row.deleted => Ok(code),
            Some(_) | None => Err(Rejection::CodeMissing { code: id.to_string().into() }.into()),
        }
    }

    /// The code that is meant in the project, or `CodeMissing`.
    pub fn code_meant(&self, project: &OpenProject, code: &CodeRef) -> Result<OpenCode, Refusal> {
        let found = match code {
            CodeRef::Id(id) => return self.code(project, *id),
            CodeRef::Name(name) => self.named_code(project.row.number, name)?,
        };
        found.ok_or_else(|| Rejection::CodeMissing { code: code.to_string().into() }.into())
    }

    /// The code of this name in the project numbered `project`.
    pub fn named_code(&self, project: u64, name: &CodeName) -> Result<Option<OpenCode>, Fault> {
        let key = code::name_key(project, name);
        let Some(bytes) = self.rows.get(Table::Row, &key)? else { return Ok(None) };
        let id = CodeId(number_at(&bytes, 0)?);
        let code = self.find_code(id)?;
        code.map(Some).ok_or_else(|| Fault::corrupt("a name has no code", key))
    }

    /// Saves a code; one whose tasks could not begin before, and now can, is told of.
    pub fn save_code(&mut self, code: &OpenCode) -> Result<(), Fault> {
        let key = code::startable_key(code.id);
        let listed = match self.rows.saved::<CodeRow>(&code::key(code.id)) {
            Some(saved) => saved.may_begin(),
            None => self.rows.show(Table::Index, &key, &mut |_| ())?,
        };
        lines::mark_saved(self, code.id);
        match (listed, code.row.may_begin()) {
            (false, true) => {
                self.rows.insert(Table::Index, key, Vec::new());
                self.effects.add(Effect::TasksWaiting);
            }
            (true, false) => self.rows.delete(Table::Index, key),
            (true, true) | (false, false) => {}
        }
        let row = code.row.saved_at(self.now());
        if code.row.closed.is_now() && !row.closed.is_now() {
            // Messages of queues may wait for it.
            self.effects.add(Effect::TasksWaiting);
        }
        self.save_row(code::key(code.id), row);
        Ok(())
    }

    pub fn find_revision(
        &self,
        code: CodeId,
        number: u32,
    ) -> Result<Option<Arc<RevisionRow>>, Fault> {
        read(&self.rows, Table::Row, &code::revision_key(code, number), |bytes| {
            self.revisions.get(bytes, || RevisionRow::decode(bytes).map(Arc::new))
        })
    }

    pub fn find_task(&self, id: TaskId) -> Result<Option<TaskRow>, Fault> {
        read(&self.rows, Table::Row, &task::key(id), TaskRow::decode)
    }

    /// The task of this id in the project, or `TaskMissing`.
    pub fn task(&self, project: &OpenProject, id: TaskId) -> Result<TaskRow, Refusal> {
        match self.find_task(id)? {
            Some(row) if row.project == project.row.number => Ok(row),
            Some(_) | None => Err(Rejection::TaskMissing { task: id }.into()),
        }
    }

    pub fn save_task(&mut self, id: TaskId, row: TaskRow) {
        self.effects.add(Effect::TaskChanged { task: id });
        self.save_row(task::key(id), row);
    }

    pub fn find_runner(&self, id: &RunnerId) -> Result<Option<RunnerRow>, Fault> {
        read(&self.rows, Table::Row, &runner::key(id), RunnerRow::decode)
    }

    pub fn save_runner(&mut self, id: &RunnerId, row: RunnerRow) {
        lines::touch_runner(self, id);
        self.save_row(runner::key(id), row);
    }

    pub fn find_pool(&self, pool: &PoolName) -> Result<Option<PoolRow>, Fault> {
        read(&self.rows, Table::Row, &pool::key(pool), PoolRow::decode)
    }

    pub fn save_pool(&mut self, pool: &PoolName, row: &PoolRow) {
        self.rows.put(Table::Row, pool::key(pool), row.encode());
    }

    pub fn find_schedule(&self, id: ScheduleId) -> Result<Option<ScheduleRow>, Fault> {
        read(&self.rows, Table::Row, &schedule::key(id), ScheduleRow::decode)
    }

    /// Saves a schedule; one that lacks a plan is in the list of those that do.
    pub fn save_schedule(&mut self, id: ScheduleId, row: &ScheduleRow) -> Result<(), Fault> {
        let key = schedule::unplanned_key(id);
        let listed = self.rows.show(Table::Index, &key, &mut |_| ())?;
        match (listed, row.lacks_plan()) {
            (false, true) => self.rows.insert(Table::Index, key, Vec::new()),
            (true, false) => self.rows.delete(Table::Index, key),
            (true, true) | (false, false) => {}
        }
        self.rows.put(Table::Row, schedule::key(id), row.encode());
        Ok(())
    }

    pub fn find_package(&self, id: PackageId) -> Result<Option<PackageRow>, Fault> {
        read(&self.rows, Table::Row, &package::key(id), PackageRow::decode)
    }

    pub fn save_package(&mut self, id: PackageId, row: &PackageRow) {
        self.rows.put(Table::Row, package::key(id), row.encode());
    }

    /// What the project numbered `project` has of work.
    pub fn work_usage(&self, project: u64) -> Result<WorkUsage, Fault> {
        let usage = read(&self.rows, Table::Row, &usage::key(project), WorkUsage::decode)?;
        let is_version_5 = self.is_at_least(bessemer_model::ClusterVersion::V5);
        Ok(WorkUsage { is_version_5, ..usage.unwrap_or_default() })
    }

    /// Saves it; of a project whose tasks could not begin before, and now can, is told.
    pub fn save_work_usage(&mut self, project: u64, usage: WorkUsage) {
        let closed = usage.closed.turn(!usage.has_room(), self.now());
        if usage.closed.is_now() {
            self.lines.fleets.extend([Some(project), None]);
        }
        if usage.closed.is_now() && !closed.is_now() {
            self.effects.add(Effect::TasksWaiting);
        }
        self.save_row(usage::key(project), WorkUsage { closed, ..usage });
    }

    /// How long no task of the code could begin, whatever slots there were, in all up to now. What its project
    /// or a pause of the cluster kept from it at the same time counts again.
    pub fn closed(&self, code: &OpenCode) -> Result<Millis, Fault> {
        let usage = self.work_usage(code.row.project)?;
        let own = code.row.closed.until(self.now()).after(usage.closed.until(self.now()));
        Ok(own.after(self.core.task_pause.until(self.now())))
    }

    /// Whether the project numbered `project` was deleted: nothing new begins in it.
    pub fn has_ended(&self, project: u64) -> Result<bool, Fault> {
        Ok(self.rows.show(Table::Row, &garbage::project_key(project), &mut |_| ())?)
    }

    /// A number for a new code, task, schedule or package: never given twice, by no group.
    pub fn next_number(&mut self) -> Result<u64, Fault> {
        let last = self.rows.get(Table::Row, row::LAST_NUMBER.bytes())?;
        let first = u64::from(self.group.0) << MESSAGE_SEQ_BITS;
        let number = last.map_or(Ok(first), |bytes| number_at(&bytes, 0))? + 1;
        let key = row::LAST_NUMBER.to_vec();
        self.rows.put(Table::Row, key, number.to_be_bytes().to_vec());
        Ok(number)
    }
}

/// Refuses a text of a code or a task that is too long; none is allowed.
pub(crate) fn check_text(what: Named, bytes: usize, bytes_max: usize) -> Result<(), Rejection> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let (bytes, bytes_max) = (bytes as u64, bytes_max as u64);
    Err(Rejection::LengthOutOfRange { what, bytes, bytes_max })
}

/// Refuses what is empty or too large.
pub(crate) fn check_bytes(what: Named, bytes: u64, bytes_max: u64) -> Result<(), Rejection> {
    if (1..=bytes_max).contains(&bytes) {
        return Ok(());
    }
    Err(Rejection::LengthOutOfRange { what, bytes, bytes_max })
}

/// The limits at the group's cluster version.
pub(crate) fn bounds(state: &State) -> Bounds {
    Bounds::at(state.core.cluster.version)
}

pub(crate) fn check_pool(pool: &PoolName) -> Result<(), Rejection> {
    check_length(Named::PoolName, pool.as_str(), POOL_NAME_BYTES_MAX)
}

/// As a verb that makes tasks tells of them.
pub(crate) fn submitted(ids: Vec<TaskId>) -> WorkOutcome {
    WorkOutcome::Submitted { ids }
}
