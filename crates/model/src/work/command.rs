//! What the log can be asked to do with codes, tasks, schedules and runners. Each is O(request).

use crate::cluster::ClusterVersion;
use crate::ids::{CodeId, CodeName, PackageId, PoolName, RunnerId, ScheduleId, TaskId};
use crate::permission::{needs_version_4, needs_version_5, needs_version_7};
use crate::security::KeyId;
use crate::units::Millis;
use crate::work::application::ApplicationUpdate;
use crate::work::capabilities::Capabilities;
use crate::work::code::{CodeRef, CodeSettings, Upload};
use crate::work::code_limits::LimitsPatch;
use crate::work::defaults::TaskDefaults;
use crate::work::login::SealedLogin;
use crate::work::message::{MessageSlot, MessageTask};
use crate::work::pool::PoolSettings;
use crate::work::reference::ReferenceChange;
use crate::work::runner::{Assignment, Event, LossCause, Report};
use crate::work::schedule::{NewSchedule, Plan};
use crate::work::share::Share;
use crate::work::step::{Step, StepCommand};
use crate::work::stream::AppendStream;
use crate::work::task::{Headers, NewTask, Variables};
use crate::work::task_group::{GroupOutcome, TaskGroupCommand};

/// One thing to do. The comment names the outcome and what may be rejected, in check order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WorkCommand {
    /// Makes room for a package of `bytes`, whose BLAKE3 hash will be `digest`. → `PackageBegun`.
    /// From cluster version 3, that names an equal package of the project if there is one.
    BeginPackage { digest: [u8; 32], bytes: u64 },
    /// Adds the next part, from 0: `PACKAGE_PART_BYTES`, or what is left. One that is there already
    /// changes nothing. → `Done`. `PackageMissing`.
    AppendPackage { package: PackageId, part: u32, bytes: Vec<u8> },
    /// Makes a code, or a new revision of it. → `CodePut`. `PackageMissing`, unless it is whole.
    PutCode { name: CodeName, settings: Box<CodeSettings>, upload: Box<Upload> },
    /// Lets no more tasks of the code begin, or lets them again. → `CodePaused`. `CodeMissing`.
    PauseCode { code: CodeRef, paused: bool },
    /// Changes limits without a revision. Running tasks continue. → `Done`. `CodeMissing`,
    /// `SettingInvalid`.
    SetCodeLimits { code: CodeRef, patch: LimitsPatch, policy: super::PolicyPatch },
    /// Needs cluster version 5.
    Limit(Box<super::LimitCommand>),
    /// Deletes a finished task and its other tries, with their payloads, results, logs and steps, their
    /// reference, and their group's copy of the result. Their `once` value still finds them. Needs
    /// cluster version 5. → `Done`. `TaskMissing`, `RunBusy`, `TaskGroupBusy`.
    DeleteTask { task: TaskId },
    /// Cancels a task so that it can be deleted. Its end creates no task and no message. Needs
    /// cluster version 6. → `Done`. `TaskMissing`, `TaskEnded`.
    CancelForDeletion { task: TaskId },
    /// Deletes some of the project's oldest successful jobs, if they take more than about
    /// `bytes_max` of disk space. Needs cluster version 6. → `Done`.
    TrimHistory { bytes_max: u64 },
    /// Gives the newest revision to the waiting and delayed tasks, and to later attempts and retries
    /// of the running ones. → `TasksMoved`. `CodeMissing`.
    MoveWaitingTasks { code: CodeRef },
    /// The name is free; tasks that are there go on to their end. → `Done`. `CodeMissing`.
    DeleteCode { code: CodeRef },

    /// → `Done`. `SettingInvalid`, `ApplicationLockLost`, `ApplicationLocked`, `ResourceOwned`,
    /// `OverQuota`.
    UpdateApplication(Box<ApplicationUpdate>),
    /// Deletes only the record. → `Done`. `ApplicationMissing`, `ApplicationLocked`.
    DeleteApplication { name: Box<str> },
    /// Stops assigning tasks to the workers of a version, present and future, or allows it again.
    /// Needs cluster version 5. → `Done`. `ProjectMissing`, `VersionMissing`, `SettingInvalid`.
    PauseVersion { version: super::worker_version::VersionId, paused: bool },

    /// What the project may take of the runners from now on; what runs goes on. → `Done`.
    SetShare { share: Share },
    /// What runners tell a registry when they fetch an image for the project. → `Done`.
    PutLogin { login: SealedLogin },
    /// → `Done`, also when there is none.
    DeleteLogin { registry: Box<str> },

    /// 1..=`TASKS_COUNT_MAX` tasks, all or none. → `Submitted` or `Deduplicated`.
    SubmitTasks { tasks: Vec<NewTask> },
    /// One task from a webhook request. Its payload is limited by `Quota::webhook_bytes_max`.
    /// `env` is added to the worker's environment, and shares the size limit of `headers`.
    /// → `Submitted` or `Deduplicated`.
    SubmitWebhook { task: Box<NewTask>, headers: Headers, env: Variables },
    /// What waits ends now, what runs is stopped. → `Done`. `TaskMissing`; `TaskEnded`.
    CancelTask { task: TaskId },
    /// What a running task says of itself. → `Done`. `TaskMissing`, `TaskEnded`.
    SetProgress { task: TaskId, percent: u8, message: Box<str> },
    /// Runs an ended task once more, as a new one. → `Submitted`. `TaskMissing`, `CodeMissing`.
    /// `pool` replaces its pool. → `Deduplicated` if its unique value is in use.
    /// With `keeps_due`, it starts no earlier than the task was due.
    /// With `fresh`, it begins a new run, whose journal is empty. `RunBusy`.
    /// `payload` replaces the job's own, also in an unfinished try that no runner holds, and needs
    /// cluster version 6.
    RetryTask {
        task: TaskId,
        delay: Millis,
        pool: Option<PoolName>,
        keeps_due: bool,
        fresh: bool,
        payload: Option<Vec<u8>>,
    },
    /// → `Step`.
    Step(Box<StepCommand>),
    /// → `StreamAppended`.
    AppendStream(Box<AppendStream>),
    /// → `TaskGroup`.
    TaskGroup(Box<TaskGroupCommand>),
    /// As `ReferenceChange` says.
    ChangeReference { name: Box<str>, change: ReferenceChange },

    /// 1..=`SCHEDULES_COUNT_MAX`, all or none. → `Scheduled`. `ScheduleNameTaken`.
    CreateSchedules { schedules: Vec<NewSchedule> },
    /// → `Done`. `ScheduleMissing`.
    CancelSchedule { schedule: ScheduleId },
    /// Cancels a schedule, and deletes it with its payload. Needs cluster version 7. → `Done`.
    /// `ScheduleMissing`.
    DeleteSchedule { schedule: ScheduleId },
    /// What a schedule does from now on. One that has begun keeps its rhythm, if `start` is past; its runs stay
    /// counted. → `Done`. `ScheduleMissing`, and `TimetableInvalid` when it has ended.
    UpdateSchedule { schedule: ScheduleId, asked: Box<NewSchedule> },
    /// Skips the runs that come due from now on, or stops skipping them. A one-time run is held
    /// instead. → `Done`. `ScheduleMissing`, and `TimetableInvalid` when it has ended.
    PauseSchedule { schedule: ScheduleId, paused: bool },
    /// Creates the schedule's task now, without counting it as a run. → `Submitted`.
    /// `ScheduleMissing`, `ScheduleBusy`, `CodeMissing`, `OverQuota`.
    RunSchedule { schedule: ScheduleId },
    /// The next slots of 1..=`SCHEDULES_COUNT_MAX` cron expressions, each where it is still wanted.
    /// → `Planned`. Of no project.
    PlanSlots { plans: Vec<Plan> },

    /// A runner offers its slots, for the first time or anew: so it says that it lives. `boot` is a
    /// number of its own choice, another one at each start: what it had before a start is lost. One that
    /// leaves says so with a new number and no slots. `seen` is the number that the cluster had of it, 0 for
    /// none, when this was asked: one that comes late replaces no start that is newer.
    /// → `RunnerJoined`. Of no project, as all below.
    JoinRunner {
        runner: RunnerId,
        boot: u64,
        seen: u64,
        slots: u32,
        pools: Vec<PoolName>,
        capabilities: Option<Capabilities>,
    },
    /// What it had is lost: nobody hears it any more. One that has joined again since, whose `joins`
    /// are others, is left alone. → `Done`.
    LoseRunner { runner: RunnerId, joins: u64 },
    /// A lost runner has been silent for `grace` beyond its lease, so its attempts with at most that
    /// grace are lost too. One that has joined again is left alone. Needs cluster version 5. → `Done`.
    EndGrace { runner: RunnerId, joins: u64, grace: Millis },
    /// Shortens the life of the keys of an outbox's deleted rows, and records its status. Needs
    /// cluster version 5. → `Done`. `ProjectMissing`, `SettingInvalid`.
    ReportOutbox(Box<super::outbox::OutboxReport>),
    /// Stops assigning tasks to a runner, or allows it again. Its tasks continue. It applies to later
    /// starts of the runner too, and to one that has not joined yet, until `RUNNER_AGE` after the
    /// runner was lost. → `Done`. `LengthOutOfRange`.
    DrainRunner { runner: RunnerId, drained: bool },
    /// Each where it is still possible. → `Assigned`.
    AssignTasks { assignments: Vec<Assignment> },
    /// From now on, the entry that frees a slot or queues a task also assigns, except to the
    /// runners of these nodes. Replaces the previous list. → `Done`.
    EnableRefill { unavailable: Vec<crate::NodeId> },
    /// What a pool is to do from now on. → `Done`. `ProjectMissing`, and `PoolTooSmall` when its runners cannot keep so
    /// many slots.
    PutPool { pool: PoolName, settings: PoolSettings },
    /// What was reserved is anybody's again; runners go on. → `Done`. `PoolMissing`.
    DeletePool { pool: PoolName },
    /// Reserves a message for each of 1..=`PLACES_COUNT_MAX` slots, and makes it a task there; moves dead
    /// letters on the way. → `MessagesAssigned`.
    AssignMessages { slots: Vec<MessageSlot> },
    /// → `Reported`.
    ReportAttempts { reports: Vec<Report> },
}

impl WorkCommand {
    /// Whether one of its tasks satisfies `has`.
    fn has_task(&self, has: impl Fn(&NewTask) -> bool) -> bool {
        match self {
            WorkCommand::TaskGroup(command) => command.members().iter().any(|it| has(&it.task)),
            WorkCommand::SubmitTasks { tasks } => tasks.iter().any(has),
            WorkCommand::SubmitWebhook { task, .. } => has(task),
            WorkCommand::CreateSchedules { schedules } => schedules.iter().any(|it| has(&it.task)),
            WorkCommand::UpdateSchedule { asked, .. } => has(&asked.task),
            _ => false,
        }
    }

    fn uses_shared_slots(&self) -> bool {
        match self {
            WorkCommand::PutCode { settings, .. } => {
                settings.program.instance_concurrency.is_some()
            }
            WorkCommand::JoinRunner { capabilities: Some(known), .. } => {
                known.concurrent_instances || known.threads > 0
            }
            WorkCommand::AssignTasks { assignments } => {
                assignments.iter().any(|it| it.slot.is_some())
            }
            WorkCommand::AssignMessages { slots } => slots.iter().any(|it| it.slot.is_some()),
            _ => false,
        }
    }

    /// As `Command::min_version`.
    pub fn min_version(&self) -> ClusterVersion {
        match self {
            WorkCommand::DeleteSchedule { .. } => ClusterVersion::V7,
            WorkCommand::TaskGroup(command) if command.needs_version_7() => ClusterVersion::V7,
            WorkCommand::PutCode { settings, .. } if needs_version_7(&settings.program.allow) => {
                ClusterVersion::V7
            }
            WorkCommand::JoinRunner { capabilities: Some(known), .. }
                if known.worker_version().is_some_and(|it| !it.registration.is_empty()) =>
            {
                ClusterVersion::V7
            }
            WorkCommand::PutCode { settings, .. }
                if settings.scheduling.destinations().any(|(_, to)| to.needs_version_7()) =>
            {
                ClusterVersion::V7
            }
            WorkCommand::TrimHistory { .. }
            | WorkCommand::AppendStream(_)
            | WorkCommand::CancelForDeletion { .. }
            | WorkCommand::RetryTask { payload: Some(_), .. } => ClusterVersion::V6,
            WorkCommand::SetCodeLimits { patch, policy, .. }
                if patch.needs_version_6() || policy.needs_version_6() =>
            {
                ClusterVersion::V6
            }
            WorkCommand::PutCode { upload, .. }
                if upload.limits.needs_version_6() || upload.policy.needs_version_6() =>
            {
                ClusterVersion::V6
            }
            WorkCommand::Limit(command) if command.needs_version_6() => ClusterVersion::V6,
            WorkCommand::TaskGroup(command) if command.has_callback_options() => ClusterVersion::V6,
            _ if self.has_task(|task| task.options.needs_version_6()) => ClusterVersion::V6,
            WorkCommand::ReportOutbox(report)
                if report.status.as_ref().is_some_and(|status| status.is_continuous) =>
            {
                ClusterVersion::V6
            }
            WorkCommand::UpdateApplication(update) if update.names_pause() => ClusterVersion::V6,
            WorkCommand::PutCode { settings, .. }
                if settings.scheduling.is_pinned()
                    || settings.program.has_newer_resources()
                    || settings.scheduling.on_cancel.is_some()
                    || !settings.scheduling.aliases.is_empty()
                    || settings.scheduling.batch.is_some()
                    || settings.scheduling.batch_wait.is_some() =>
            {
                ClusterVersion::V6
            }
            WorkCommand::JoinRunner { capabilities: Some(known), .. }
                if known.grace_request.is_some() || known.has_newer_resources() =>
            {
                ClusterVersion::V6
            }
            WorkCommand::ReportAttempts { reports }
                if reports.iter().any(|it| {
                    matches!(it.event, Event::LostBy(LossCause::Tunnel) | Event::Unstarted(_))
                }) =>
            {
                ClusterVersion::V6
            }
            WorkCommand::ReportAttempts { reports }
                if reports.iter().any(|report| report.event.start_clock().is_some()) =>
            {
                ClusterVersion::V6
            }
            WorkCommand::PutCode { settings, .. } if settings.scheduling.retries == Some(0) => {
                ClusterVersion::V6
            }
            WorkCommand::ReportAttempts { reports }
                if reports.iter().any(
                    |report| matches!(&report.event, Event::Ended(ran) if ran.needs_version_6()),
                ) =>
            {
                ClusterVersion::V6
            }
            WorkCommand::EndGrace { .. }
            | WorkCommand::ReportOutbox(_)
            | WorkCommand::Limit(_)
            | WorkCommand::PauseVersion { .. }
            | WorkCommand::DeleteTask { .. } => ClusterVersion::V5,
            WorkCommand::UpdateApplication(update)
                if update.deployment.as_ref().is_some_and(|it| !it.version.is_empty()) =>
            {
                ClusterVersion::V5
            }
            WorkCommand::SetCodeLimits { policy, .. } if !policy.is_empty() => ClusterVersion::V5,
            WorkCommand::Step(step) if step.run_time().is_some() => ClusterVersion::V5,
            WorkCommand::PutCode { settings, upload, .. }
                if !upload.policy.is_empty() || needs_version_5(&settings.program.allow) =>
            {
                ClusterVersion::V5
            }
            WorkCommand::ReportAttempts { reports }
                if reports.iter().any(|Report { event, .. }| {
                    matches!(event, Event::LostBy(_)) || event.successor().is_some()
                }) =>
            {
                ClusterVersion::V5
            }
            WorkCommand::PutCode { settings, .. }
                if settings.scheduling.disconnect_grace.is_some() =>
            {
                ClusterVersion::V5
            }
            WorkCommand::JoinRunner { capabilities: Some(known), .. }
                if known.graces.is_some()
                    || known.mixed_concurrency
                    || known.worker_version().is_some() =>
            {
                ClusterVersion::V5
            }
            _ if self.has_task(|task| task.options.accepts_unknown) => ClusterVersion::V5,
            _ if self.uses_shared_slots() => ClusterVersion::V4,
            WorkCommand::MoveWaitingTasks { .. } => ClusterVersion::V4,
            WorkCommand::PutCode { settings, upload, .. }
                if settings.scheduling.runs_latest() || upload.moves_waiting =>
            {
                ClusterVersion::V4
            }
            _ if self.has_task(|task| task.options.expires.is_some()) => ClusterVersion::V4,
            _ if self.has_task(|task| task.options.has_identity()) => ClusterVersion::V4,
            WorkCommand::ChangeReference { .. } => ClusterVersion::V4,
            WorkCommand::PutCode { settings, .. }
                if settings.scheduling.at_most_once || settings.scheduling.on_abort.is_some() =>
            {
                ClusterVersion::V4
            }
            WorkCommand::TaskGroup(command) if command.has_condition() => ClusterVersion::V4,
            WorkCommand::TaskGroup(command) if command.is_retry() => ClusterVersion::V4,
            WorkCommand::Step(_) | WorkCommand::RetryTask { fresh: true, .. } => ClusterVersion::V4,
            WorkCommand::RetryTask { keeps_due: true, .. } => ClusterVersion::V4,
            WorkCommand::PutCode { settings, .. }
                if settings.program.on_workers || needs_version_4(&settings.program.allow) =>
            {
                ClusterVersion::V4
            }
            WorkCommand::JoinRunner { capabilities: Some(known), .. } if known.worker.is_some() => {
                ClusterVersion::V4
            }
            WorkCommand::UpdateApplication(update)
                if !update.registration.is_empty() || update.deployment.is_some() =>
            {
                ClusterVersion::V4
            }
            WorkCommand::PutCode { settings, .. }
                if settings.program.lambda_compat || settings.scheduling.architecture.is_some() =>
            {
                ClusterVersion::V4
            }
            WorkCommand::JoinRunner { capabilities: Some(known), .. }
                if known.lambda_compat || known.architecture.is_some() =>
            {
                ClusterVersion::V4
            }
            WorkCommand::EnableRefill { .. } => ClusterVersion::V4,
            WorkCommand::TaskGroup(_)
            | WorkCommand::UpdateApplication(_)
            | WorkCommand::DeleteApplication { .. } => ClusterVersion::V3,
            WorkCommand::PutCode { settings, .. } if !settings.git_commit.is_empty() => {
                ClusterVersion::V3
            }
            WorkCommand::CreateSchedules { schedules }
                if schedules.iter().any(|schedule| !schedule.name.is_empty()) =>
            {
                ClusterVersion::V3
            }
            WorkCommand::UpdateSchedule { asked, .. } if !asked.name.is_empty() => {
                ClusterVersion::V3
            }
            _ if self.has_task(|task| !task.options.is_default()) => ClusterVersion::V3,
            WorkCommand::SetCodeLimits { .. } => ClusterVersion::V3,
            WorkCommand::PutCode { upload, .. } if !upload.limits.is_empty() => ClusterVersion::V3,
            WorkCommand::RetryTask { pool: Some(_), .. } => ClusterVersion::V3,
            WorkCommand::PutCode { settings, .. }
                if settings.scheduling.retry_delay_max > Millis::ZERO =>
            {
                ClusterVersion::V3
            }
            WorkCommand::ReportAttempts { reports }
                if reports.iter().any(|report| report.event.retry_hint().is_some()) =>
            {
                ClusterVersion::V3
            }
            WorkCommand::PutCode { settings, .. } if settings.implies_warm() => ClusterVersion::V3,
            WorkCommand::PutCode { settings, .. }
                if settings.scheduling.defaults != TaskDefaults::NONE
                    || settings.program.memory_mib.is_some() =>
            {
                ClusterVersion::V3
            }
            WorkCommand::JoinRunner { capabilities: Some(known), .. }
                if known.handlers
                    || known.resources.is_some()
                    || known.stopping
                    || known.transient =>
            {
                ClusterVersion::V3
            }
            WorkCommand::ReportAttempts { reports }
                if reports.iter().any(|report| report.event.is_cold_start()) =>
            {
                ClusterVersion::V3
            }
            WorkCommand::ReportAttempts { reports }
                if reports.iter().any(|report| {
                    matches!(&report.event, Event::Ended(ran)
                        if ran.result.as_ref().is_some_and(|result| result.needs_version_3()))
                }) =>
            {
                ClusterVersion::V3
            }
            WorkCommand::PutPool { settings, .. } if settings.project_only.is_some() => {
                ClusterVersion::V3
            }
            WorkCommand::PutCode { settings, .. }
                if !settings.program.stack.is_empty()
                    || settings.program.writable_root
                    || !settings.program.secrets.is_empty()
                    || !settings.program.allow.is_empty()
                    || settings.scheduling.on_success.is_some()
                    || settings.scheduling.on_failure.is_some() =>
            {
                ClusterVersion::V2
            }
            WorkCommand::ReportAttempts { reports }
                if reports.iter().any(
                    |report| matches!(&report.event, Event::Ended(ran) if ran.result.is_some()),
                ) =>
            {
                ClusterVersion::V2
            }
            WorkCommand::SubmitTasks { tasks } if tasks.iter().any(|task| task.trace.is_some()) => {
                ClusterVersion::V2
            }
            WorkCommand::PutLogin { login } if KeyId::of(&login.sealed).is_some() => {
                ClusterVersion::V2
            }
            WorkCommand::CreateSchedules { schedules }
                if schedules.iter().any(|schedule| schedule.requested_start.is_some()) =>
            {
                ClusterVersion::V2
            }
            WorkCommand::UpdateSchedule { asked, .. } if asked.requested_start.is_some() => {
                ClusterVersion::V2
            }
            WorkCommand::JoinRunner { capabilities: Some(_), .. }
            | WorkCommand::DrainRunner { .. }
            | WorkCommand::SubmitWebhook { .. }
            | WorkCommand::PauseSchedule { .. }
            | WorkCommand::RunSchedule { .. } => ClusterVersion::V2,
            WorkCommand::BeginPackage { .. }
            | WorkCommand::AppendPackage { .. }
            | WorkCommand::PutCode { .. }
            | WorkCommand::PauseCode { .. }
            | WorkCommand::DeleteCode { .. }
            | WorkCommand::SetShare { .. }
            | WorkCommand::PutLogin { .. }
            | WorkCommand::DeleteLogin { .. }
            | WorkCommand::SubmitTasks { .. }
            | WorkCommand::CancelTask { .. }
            | WorkCommand::SetProgress { .. }
            | WorkCommand::RetryTask { .. }
            | WorkCommand::CreateSchedules { .. }
            | WorkCommand::CancelSchedule { .. }
            | WorkCommand::UpdateSchedule { .. }
            | WorkCommand::PlanSlots { .. }
            | WorkCommand::JoinRunner { .. }
            | WorkCommand::LoseRunner { .. }
            | WorkCommand::AssignTasks { .. }
            | WorkCommand::PutPool { .. }
            | WorkCommand::DeletePool { .. }
            | WorkCommand::AssignMessages { .. }
            | WorkCommand::ReportAttempts { .. } => ClusterVersion::V1,
        }
    }

    /// As `Command::grows`.
    pub fn grows(&self) -> bool {
        match self {
            WorkCommand::TaskGroup(command) => command.grows(),
            WorkCommand::ChangeReference { change, .. } => {
                matches!(change, ReferenceChange::Put { .. } | ReferenceChange::AddPart { .. })
            }
            // Small and bounded, and a prune that frees space needs the lock.
            WorkCommand::UpdateApplication(_) | WorkCommand::DeleteApplication { .. } => false,
            WorkCommand::BeginPackage { .. }
            | WorkCommand::AppendPackage { .. }
            | WorkCommand::PutCode { .. }
            | WorkCommand::PutLogin { .. }
            | WorkCommand::PutPool { .. }
            | WorkCommand::SubmitTasks { .. }
            | WorkCommand::RetryTask { .. }
            | WorkCommand::CreateSchedules { .. }
            | WorkCommand::UpdateSchedule { .. }
            | WorkCommand::SubmitWebhook { .. }
            | WorkCommand::RunSchedule { .. }
            | WorkCommand::Step(_)
            | WorkCommand::AppendStream(_)
            | WorkCommand::AssignMessages { .. } => true,
            WorkCommand::PauseCode { .. }
            | WorkCommand::PauseVersion { .. }
            | WorkCommand::SetCodeLimits { .. }
            | WorkCommand::MoveWaitingTasks { .. }
            | WorkCommand::DeleteCode { .. }
            | WorkCommand::SetShare { .. }
            | WorkCommand::DeleteLogin { .. }
            | WorkCommand::DeletePool { .. }
            | WorkCommand::CancelTask { .. }
            | WorkCommand::SetProgress { .. }
            | WorkCommand::CancelSchedule { .. }
            | WorkCommand::PlanSlots { .. }
            | WorkCommand::JoinRunner { .. }
            | WorkCommand::LoseRunner { .. }
            | WorkCommand::DrainRunner { .. }
            | WorkCommand::AssignTasks { .. }
            | WorkCommand::EndGrace { .. }
            | WorkCommand::ReportOutbox(_)
            | WorkCommand::Limit(_)
            | WorkCommand::DeleteTask { .. }
            | WorkCommand::DeleteSchedule { .. }
            | WorkCommand::CancelForDeletion { .. }
            | WorkCommand::TrimHistory { .. }
            | WorkCommand::EnableRefill { .. }
            | WorkCommand::PauseSchedule { .. }
            | WorkCommand::ReportAttempts { .. } => false,
        }
    }
}

/// The answer to a `WorkCommand`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WorkOutcome {
    PackageBegun {
        id: PackageId,
    },
    CodePut {
        id: CodeId,
        /// From 1.
        revision: u32,
    },
    TasksMoved {
        /// The newest.
        revision: u32,
        /// Waiting and delayed tasks that had an older one.
        tasks: u64,
    },
    CodePaused {
        /// False when it was so before.
        changed: bool,
    },
    /// Ids in the order of the request.
    Submitted {
        ids: Vec<TaskId>,
    },
    /// In place of `Submitted` if some of the tasks existed before. One flag per id.
    Deduplicated {
        ids: Vec<TaskId>,
        existed: Vec<bool>,
    },
    TaskGroup(GroupOutcome),
    Step {
        step: Box<Step>,
        /// An earlier write has won.
        existed: bool,
    },
    StreamAppended {
        /// The stream stores no further items of the attempt.
        is_closed: bool,
    },
    PartAdded {
        /// How many the reference has now.
        parts: u32,
        /// The part's place in the order of arrival, from 1.
        position: u32,
        existed: bool,
    },
    Scheduled {
        ids: Vec<ScheduleId>,
    },
    /// Of each plan, whether it counts.
    Planned {
        accepted: Vec<bool>,
    },
    /// `None` when another start has joined since.
    RunnerJoined {
        incarnation: Option<u64>,
    },
    /// The attempt of each task in the order of the request; `None` where it was not possible.
    Assigned {
        attempts: Vec<Option<u32>>,
    },
    /// In the order of the request.
    MessagesAssigned {
        tasks: Vec<MessageTask>,
    },
    /// Of each report, whether the attempt is the runner's: if not, it ends it.
    Reported {
        accepted: Vec<bool>,
    },
}
