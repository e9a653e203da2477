//! Versioned bytes of what is asked of codes, tasks, schedules and runners, and of the answers.
//!
//! Not here: whether it is allowed. Numbers are part of the format, as in `request.rs`.

use bessemer_model::work::{
    Assignment, MessageSlot, MessageTask, Plan, PoolSettings, Reserved, TaskLimits, Upload,
};
use bessemer_model::{
    CodeId, CodeName, Millis, PackageId, PoolName, ProjectId, QueueName, RunnerId, ScheduleId,
    TaskId, WorkCommand, WorkOutcome,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::code_limits::{put_patch, take_patch};
use crate::codec::report::{put_report, take_report};
use crate::codec::work_fields::{put_headers, take_headers};
pub(crate) use crate::codec::work_values::{
    put_code_ref, put_login, put_priority, put_schedule, put_settings, put_share, put_slots,
    put_task, take_code_ref, take_login, take_message_task, take_one, take_priority, take_schedule,
    take_settings, take_share, take_slots, take_task,
};
use crate::codec::{application, reference, step, stream, task_group};
use crate::fault::DecodeError;
use crate::tables::refill::{put_nodes, take_nodes};

const PUT_CODE: u8 = 1;
const PAUSE_CODE: u8 = 2;
const DELETE_CODE: u8 = 3;
const SUBMIT_TASKS: u8 = 4;
const CANCEL_TASK: u8 = 5;
const SET_PROGRESS: u8 = 6;
const RETRY_TASK: u8 = 7;
const CREATE_SCHEDULES: u8 = 8;
const CANCEL_SCHEDULE: u8 = 9;
const JOIN_RUNNER: u8 = 10;
const LOSE_RUNNER: u8 = 11;
const ASSIGN_TASKS: u8 = 12;
const REPORT_ATTEMPTS: u8 = 13;
const BEGIN_PACKAGE: u8 = 14;
const APPEND_PACKAGE: u8 = 15;
const PLAN_SLOTS: u8 = 16;
const ASSIGN_MESSAGES: u8 = 17;
const UPDATE_SCHEDULE: u8 = 18;
const SET_SHARE: u8 = 19;
const PUT_LOGIN: u8 = 20;
const DELETE_LOGIN: u8 = 21;
const PUT_POOL: u8 = 22;
const DELETE_POOL: u8 = 23;
const PUT_POOL_WITH_LIMITS: u8 = 24;
const SUBMIT_WEBHOOK: u8 = 25;
const PAUSE_SCHEDULE: u8 = 26;
const RUN_SCHEDULE: u8 = 27;
const DRAIN_RUNNER: u8 = 28;
const TASK_GROUP: u8 = 33;
const SET_CODE_LIMITS: u8 = 29;
const UPDATE_APPLICATION: u8 = 30;
const DELETE_APPLICATION: u8 = 31;
const CHANGE_REFERENCE: u8 = 34;
const ENABLE_REFILL: u8 = 40;
const END_GRACE: u8 = 41;
const REPORT_OUTBOX: u8 = 140;
const LIMIT: u8 = 150;
const DELETE_TASK: u8 = 151;
const TRIM_HISTORY: u8 = 158;
const PAUSE_VERSION: u8 = 160;
const MOVE_WAITING_TASKS: u8 = 80;
const STEP: u8 = 110;
const APPEND_STREAM: u8 = 170;
const CANCEL_FOR_DELETION: u8 = 180;
/// Added by format 7.
const DELETE_SCHEDULE: u8 = 190;

const CODE_PUT: u8 = 1;
const CODE_PAUSED: u8 = 2;
const SUBMITTED: u8 = 3;
const SCHEDULED: u8 = 4;
const RUNNER_JOINED: u8 = 5;
const ASSIGNED: u8 = 6;
const REPORTED: u8 = 7;
const PACKAGE_BEGUN: u8 = 8;
const PLANNED: u8 = 9;
const MESSAGES_ASSIGNED: u8 = 10;
const DEDUPLICATED: u8 = 11;
const GROUP_CHANGED: u8 = 12;
const PART_ADDED: u8 = 13;
const TASKS_MOVED: u8 = 80;
const STEP_STORED: u8 = 110;
const STREAM_APPENDED: u8 = 170;

/// Writes nothing where there are none.
pub(crate) fn put_limits(writer: &mut Writer, limits: TaskLimits) {
    if limits != TaskLimits::default() {
        writer.option_var(limits.memory_mib.map(u64::from));
        writer.option_var(limits.disk_mib.map(u64::from));
    }
}

/// Where there are some.
pub(crate) fn take_limits(reader: &mut Reader<'_>) -> Result<TaskLimits, DecodeError> {
    let limits =
        TaskLimits { memory_mib: reader.option_var32()?, disk_mib: reader.option_var32()? };
    if limits == TaskLimits::default() { Err(reader.malformed()) } else { Ok(limits) }
}

pub(crate) fn put_command(writer: &mut Writer, command: &WorkCommand) {
    match command {
        WorkCommand::BeginPackage { digest, bytes } => {
            writer.u8(BEGIN_PACKAGE);
            writer.raw(digest);
            writer.var(*bytes);
        }
        WorkCommand::AppendPackage { package, part, bytes } => {
            writer.u8(APPEND_PACKAGE);
            writer.fixed(package.0);
            writer.var(u64::from(*part));
            writer.slice(bytes);
        }
        WorkCommand::PutCode { name, settings, upload } => {
            writer.u8(PUT_CODE);
            writer.text(name.as_str());
            put_settings(writer, settings);
            writer.u8(u8::from(upload.keeps_package));
        }
        WorkCommand::PauseCode { code, paused } => {
            writer.u8(PAUSE_CODE);
            put_code_ref(writer, code);
            writer.u8(u8::from(*paused));
        }
        WorkCommand::SetCodeLimits { code, patch, policy: _ } => {
            writer.u8(SET_CODE_LIMITS);
            put_code_ref(writer, code);
            put_patch(writer, patch);
        }
        WorkCommand::MoveWaitingTasks { code } => {
            writer.u8(MOVE_WAITING_TASKS);
            put_code_ref(writer, code);
        }
        WorkCommand::DeleteCode { code } => {
            writer.u8(DELETE_CODE);
            put_code_ref(writer, code);
        }
        WorkCommand::UpdateApplication(update) => {
            writer.u8(UPDATE_APPLICATION);
            application::put_update(writer, update);
        }
        WorkCommand::PauseVersion { version, paused } => {
            writer.u8(PAUSE_VERSION);
            application::put_version_id(writer, version);
            writer.u8(u8::from(*paused));
        }
        WorkCommand::DeleteApplication { name } => {
            writer.u8(DELETE_APPLICATION);
            writer.text(name);
        }
        WorkCommand::SetShare { share } => {
            writer.u8(SET_SHARE);
            put_share(writer, share);
        }
        WorkCommand::PutLogin { login } => {
            writer.u8(PUT_LOGIN);
            put_login(writer, login);
        }
        WorkCommand::DeleteLogin { registry } => {
            writer.u8(DELETE_LOGIN);
            writer.text(registry);
        }
        WorkCommand::SubmitTasks { tasks } => {
            writer.u8(SUBMIT_TASKS);
            writer.list(tasks, put_task);
        }
        WorkCommand::SubmitWebhook { task, headers, env: _ } => {
            writer.u8(SUBMIT_WEBHOOK);
            put_task(writer, task);
            put_headers(writer, headers);
        }
        WorkCommand::CancelTask { task } => {
            writer.u8(CANCEL_TASK);
            writer.fixed(task.0);
        }
        WorkCommand::SetProgress { task, percent, message } => {
            writer.u8(SET_PROGRESS);
            writer.fixed(task.0);
            writer.u8(*percent);
            writer.text(message);
        }
        WorkCommand::RetryTask { task, delay, .. } => {
            writer.u8(RETRY_TASK);
            writer.fixed(task.0);
            writer.var(delay.0);
        }
        WorkCommand::AppendStream(command) => {
            writer.u8(APPEND_STREAM);
            stream::put_command(writer, command);
        }
        WorkCommand::Step(command) => {
            writer.u8(STEP);
            step::put_command(writer, command);
        }
        WorkCommand::TaskGroup(command) => {
            writer.u8(TASK_GROUP);
            task_group::put_command(writer, command);
        }
        WorkCommand::ChangeReference { name, change } => {
            writer.u8(CHANGE_REFERENCE);
            writer.text(name);
            reference::put_change(writer, change);
        }
        WorkCommand::CreateSchedules { schedules } => {
            writer.u8(CREATE_SCHEDULES);
            writer.list(schedules, put_schedule);
        }
        WorkCommand::CancelSchedule { schedule } => {
            writer.u8(CANCEL_SCHEDULE);
            writer.fixed(schedule.0);
        }
        WorkCommand::UpdateSchedule { schedule, asked } => {
            writer.u8(UPDATE_SCHEDULE);
            writer.fixed(schedule.0);
            put_schedule(writer, asked);
        }
        WorkCommand::PauseSchedule { schedule, paused } => {
            writer.u8(PAUSE_SCHEDULE);
            writer.fixed(schedule.0);
            writer.u8(u8::from(*paused));
        }
        WorkCommand::RunSchedule { schedule } => {
            writer.u8(RUN_SCHEDULE);
            writer.fixed(schedule.0);
        }
        WorkCommand::PlanSlots { plans } => {
            writer.u8(PLAN_SLOTS);
            writer.list(plans, |writer, plan| {
                writer.fixed(plan.schedule.0);
                writer.var(plan.after.0);
                put_slots(writer, &plan.slots);
            });
        }
        WorkCommand::JoinRunner { runner, boot, seen, slots, pools, capabilities: _ } => {
            writer.u8(JOIN_RUNNER);
            writer.text(runner.as_str());
            writer.fixed(*boot);
            writer.fixed(*seen);
            writer.var(u64::from(*slots));
            writer.list(pools, |writer, pool| writer.text(pool.as_str()));
        }
        WorkCommand::LoseRunner { runner, joins } => {
            writer.u8(LOSE_RUNNER);
            writer.text(runner.as_str());
            writer.var(*joins);
        }
        WorkCommand::EndGrace { runner, joins, grace } => {
            writer.u8(END_GRACE);
            writer.text(runner.as_str());
            writer.var(*joins);
            writer.var(grace.0);
        }
        WorkCommand::Limit(command) => {
            writer.u8(LIMIT);
            super::shared_limit::put_command(writer, command);
        }
        WorkCommand::TrimHistory { bytes_max } => {
            writer.u8(TRIM_HISTORY);
            writer.var(*bytes_max);
        }
        WorkCommand::DeleteSchedule { schedule } => {
            writer.u8(DELETE_SCHEDULE);
            writer.var(schedule.0);
        }
        WorkCommand::CancelForDeletion { task } => {
            writer.u8(CANCEL_FOR_DELETION);
            writer.var(task.0);
        }
        WorkCommand::DeleteTask { task } => {
            writer.u8(DELETE_TASK);
            writer.var(task.0);
        }
        WorkCommand::ReportOutbox(report) => {
            writer.u8(REPORT_OUTBOX);
            super::outbox::put_report(writer, report);
        }
        WorkCommand::EnableRefill { unavailable } => {
            writer.u8(ENABLE_REFILL);
            put_nodes(writer, unavailable);
        }
        WorkCommand::DrainRunner { runner, drained } => {
            writer.u8(DRAIN_RUNNER);
            writer.text(runner.as_str());
            writer.u8(u8::from(*drained));
        }
        WorkCommand::PutPool { pool, settings } => {
            let has_limits = settings.limits != TaskLimits::default();
            writer.u8(if has_limits { PUT_POOL_WITH_LIMITS } else { PUT_POOL });
            writer.text(pool.as_str());
            writer.list(&settings.reserved, |writer, one| {
                writer.text(one.project.as_str());
                writer.var(u64::from(one.slots));
            });
            writer.option_var(settings.start_within.map(|within| within.0));
            put_limits(writer, settings.limits);
        }
        WorkCommand::DeletePool { pool } => {
            writer.u8(DELETE_POOL);
            writer.text(pool.as_str());
        }
        WorkCommand::AssignTasks { assignments } => {
            writer.u8(ASSIGN_TASKS);
            writer.list(assignments, |writer, one| {
                writer.fixed(one.task.0);
                writer.text(one.runner.as_str());
                writer.var(one.incarnation);
            });
        }
        WorkCommand::AssignMessages { slots } => {
            writer.u8(ASSIGN_MESSAGES);
            writer.list(slots, |writer, slot| {
                writer.text(slot.project.as_str());
                writer.text(slot.queue.as_str());
                writer.text(slot.runner.as_str());
                writer.var(slot.incarnation);
            });
        }
        WorkCommand::ReportAttempts { reports } => {
            writer.u8(REPORT_ATTEMPTS);
            writer.list(reports, put_report);
        }
    }
}

pub(crate) fn take_command(reader: &mut Reader<'_>) -> Result<WorkCommand, DecodeError> {
    Ok(match reader.u8()? {
        BEGIN_PACKAGE => {
            WorkCommand::BeginPackage { digest: reader.array()?, bytes: reader.var()? }
        }
        APPEND_PACKAGE => WorkCommand::AppendPackage {
            package: PackageId(reader.fixed()?),
            part: reader.var32()?,
            bytes: reader.slice()?.to_vec(),
        },
        PUT_CODE => {
            let name = CodeName::new(reader.text()?);
            let settings = Box::new(take_settings(reader)?);
            let upload = Box::new(Upload { keeps_package: reader.flag()?, ..Upload::default() });
            WorkCommand::PutCode { name, settings, upload }
        }
        PAUSE_CODE => {
            WorkCommand::PauseCode { code: take_code_ref(reader)?, paused: reader.flag()? }
        }
        SET_CODE_LIMITS => WorkCommand::SetCodeLimits {
            code: take_code_ref(reader)?,
            patch: take_patch(reader)?,
            policy: Default::default(),
        },
        MOVE_WAITING_TASKS => WorkCommand::MoveWaitingTasks { code: take_code_ref(reader)? },
        DELETE_CODE => WorkCommand::DeleteCode { code: take_code_ref(reader)? },
        UPDATE_APPLICATION => {
            WorkCommand::UpdateApplication(application::take_update(reader)?.into())
        }
        PAUSE_VERSION => {
            let version = application::take_version_id(reader)?;
            WorkCommand::PauseVersion { version, paused: reader.flag()? }
        }
        DELETE_APPLICATION => WorkCommand::DeleteApplication { name: reader.text()?.into() },
        SET_SHARE => WorkCommand::SetShare { share: take_share(reader)? },
        PUT_LOGIN => WorkCommand::PutLogin { login: take_login(reader)? },
        DELETE_LOGIN => WorkCommand::DeleteLogin { registry: reader.text()?.into() },
        SUBMIT_TASKS => WorkCommand::SubmitTasks { tasks: reader.list(take_task)? },
        SUBMIT_WEBHOOK => {
            let task = Box::new(take_task(reader)?);
            WorkCommand::SubmitWebhook { task, headers: take_headers(reader)?, env: Vec::new() }
        }
        CANCEL_TASK => WorkCommand::CancelTask { task: TaskId(reader.fixed()?) },
        SET_PROGRESS => WorkCommand::SetProgress {
            task: TaskId(reader.fixed()?),
            percent: reader.u8()?,
            message: reader.text()?.into(),
        },
        RETRY_TASK => {
            let (task, delay) = (TaskId(reader.fixed()?), Millis(reader.var()?));
            WorkCommand::RetryTask {
                task,
                delay,
                pool: None,
                keeps_due: false,
                fresh: false,
                payload: None,
            }
        }
        APPEND_STREAM => WorkCommand::AppendStream(stream::take_command(reader)?.into()),
        STEP => WorkCommand::Step(step::take_command(reader)?.into()),
        TASK_GROUP => WorkCommand::TaskGroup(task_group::take_command(reader)?.into()),
        CHANGE_REFERENCE => WorkCommand::ChangeReference {
            name: reader.text()?.into(),
            change: reference::take_change(reader)?,
        },
        CREATE_SCHEDULES => WorkCommand::CreateSchedules { schedules: reader.list(take_schedule)? },
        CANCEL_SCHEDULE => WorkCommand::CancelSchedule { schedule: ScheduleId(reader.fixed()?) },
        UPDATE_SCHEDULE => {
            let schedule = ScheduleId(reader.fixed()?);
            WorkCommand::UpdateSchedule { schedule, asked: Box::new(take_schedule(reader)?) }
        }
        PAUSE_SCHEDULE => {
            let schedule = ScheduleId(reader.fixed()?);
            WorkCommand::PauseSchedule { schedule, paused: reader.flag()? }
        }
        RUN_SCHEDULE => WorkCommand::RunSchedule { schedule: ScheduleId(reader.fixed()?) },
        PLAN_SLOTS => {
            let take = |reader: &mut Reader<'_>| {
                let (schedule, after) = (ScheduleId(reader.fixed()?), Millis(reader.var()?));
                Ok(Plan { schedule, after, slots: take_slots(reader)? })
            };
            WorkCommand::PlanSlots { plans: reader.list(take)? }
        }
        JOIN_RUNNER => WorkCommand::JoinRunner {
            runner: RunnerId::new(reader.text()?),
            boot: reader.fixed()?,
            seen: reader.fixed()?,
            slots: reader.var32()?,
            pools: reader.list(|reader| reader.text().map(PoolName::new))?,
            capabilities: None,
        },
        LOSE_RUNNER => {
            let runner = RunnerId::new(reader.text()?);
            WorkCommand::LoseRunner { runner, joins: reader.var()? }
        }
        END_GRACE => {
            let runner = RunnerId::new(reader.text()?);
            WorkCommand::EndGrace { runner, joins: reader.var()?, grace: Millis(reader.var()?) }
        }
        LIMIT => WorkCommand::Limit(super::shared_limit::take_command(reader)?.into()),
        TRIM_HISTORY => WorkCommand::TrimHistory { bytes_max: reader.var()? },
        DELETE_SCHEDULE => WorkCommand::DeleteSchedule { schedule: ScheduleId(reader.var()?) },
        CANCEL_FOR_DELETION => WorkCommand::CancelForDeletion { task: TaskId(reader.var()?) },
        DELETE_TASK => WorkCommand::DeleteTask { task: TaskId(reader.var()?) },
        REPORT_OUTBOX => WorkCommand::ReportOutbox(super::outbox::take_report(reader)?.into()),
        DRAIN_RUNNER => {
            let runner = RunnerId::new(reader.text()?);
            WorkCommand::DrainRunner { runner, drained: reader.flag()? }
        }
        ENABLE_REFILL => WorkCommand::EnableRefill { unavailable: take_nodes(reader)? },
        tag @ (PUT_POOL | PUT_POOL_WITH_LIMITS) => {
            let pool = PoolName::new(reader.text()?);
            let reserved = reader.list(|reader| {
                Ok(Reserved { project: ProjectId::new(reader.text()?), slots: reader.var32()? })
            })?;
            let start_within = reader.option_var()?.map(Millis);
            let limits = if tag == PUT_POOL { TaskLimits::default() } else { take_limits(reader)? };
            let settings = PoolSettings { reserved, start_within, limits, project_only: None };
            WorkCommand::PutPool { pool, settings }
        }
        DELETE_POOL => WorkCommand::DeletePool { pool: PoolName::new(reader.text()?) },
        ASSIGN_TASKS => {
            let take = |reader: &mut Reader<'_>| {
                let (task, runner) = (TaskId(reader.fixed()?), RunnerId::new(reader.text()?));
                Ok(Assignment { task, runner, incarnation: reader.var()?, slot: None })
            };
            WorkCommand::AssignTasks { assignments: reader.list(take)? }
        }
        ASSIGN_MESSAGES => {
            let take = |reader: &mut Reader<'_>| {
                Ok(MessageSlot {
                    project: ProjectId::new(reader.text()?),
                    queue: QueueName::new(reader.text()?),
                    runner: RunnerId::new(reader.text()?),
                    incarnation: reader.var()?,
                    slot: None,
                })
            };
            WorkCommand::AssignMessages { slots: reader.list(take)? }
        }
        REPORT_ATTEMPTS => WorkCommand::ReportAttempts { reports: reader.list(take_report)? },
        other => return Err(reader.unknown(other)),
    })
}

pub(crate) fn put_outcome(writer: &mut Writer, outcome: &WorkOutcome) {
    match outcome {
        WorkOutcome::PackageBegun { id } => {
            writer.u8(PACKAGE_BEGUN);
            writer.fixed(id.0);
        }
        WorkOutcome::CodePut { id, revision } => {
            writer.u8(CODE_PUT);
            writer.fixed(id.0);
            writer.var(u64::from(*revision));
        }
        WorkOutcome::TasksMoved { revision, tasks } => {
            writer.u8(TASKS_MOVED);
            writer.var(u64::from(*revision));
            writer.var(*tasks);
        }
        WorkOutcome::CodePaused { changed } => {
            writer.u8(CODE_PAUSED);
            writer.u8(u8::from(*changed));
        }
        WorkOutcome::Submitted { ids } => {
            writer.u8(SUBMITTED);
            writer.list(ids, |writer, id| writer.fixed(id.0));
        }
        WorkOutcome::Deduplicated { ids, existed } => {
            writer.u8(DEDUPLICATED);
            writer.list(ids, |writer, id| writer.fixed(id.0));
            writer.list(existed, |writer, one| writer.u8(u8::from(*one)));
        }
        WorkOutcome::Step { step, existed } => {
            writer.u8(STEP_STORED);
            step::put_step(writer, step);
            writer.u8(u8::from(*existed));
        }
        WorkOutcome::StreamAppended { is_closed } => {
            writer.u8(STREAM_APPENDED);
            writer.u8(u8::from(*is_closed));
        }
        WorkOutcome::TaskGroup(outcome) => {
            writer.u8(GROUP_CHANGED);
            task_group::put_outcome(writer, outcome);
        }
        WorkOutcome::PartAdded { parts, position, existed } => {
            writer.u8(PART_ADDED);
            writer.var(u64::from(*parts));
            writer.var(u64::from(*position));
            writer.u8(u8::from(*existed));
        }
        WorkOutcome::Scheduled { ids } => {
            writer.u8(SCHEDULED);
            writer.list(ids, |writer, id| writer.fixed(id.0));
        }
        WorkOutcome::Planned { accepted } => {
            writer.u8(PLANNED);
            writer.list(accepted, |writer, one| writer.u8(u8::from(*one)));
        }
        WorkOutcome::RunnerJoined { incarnation } => {
            writer.u8(RUNNER_JOINED);
            writer.option_var(*incarnation);
        }
        WorkOutcome::Assigned { attempts } => {
            writer.u8(ASSIGNED);
            writer.list(attempts, |writer, one| writer.option_var(one.map(u64::from)));
        }
        WorkOutcome::MessagesAssigned { tasks } => {
            writer.u8(MESSAGES_ASSIGNED);
            writer.list(tasks, |writer, one| match one {
                MessageTask::Refused => writer.u8(1),
                MessageTask::Empty => writer.u8(2),
                MessageTask::Began { task, held } => {
                    writer.u8(3);
                    writer.fixed(task.0);
                    writer.fixed(held.message.0);
                    writer.raw(&held.reservation.0.to_be_bytes());
                }
            });
        }
        WorkOutcome::Reported { accepted } => {
            writer.u8(REPORTED);
            writer.list(accepted, |writer, one| writer.u8(u8::from(*one)));
        }
    }
}

pub(crate) fn take_outcome(reader: &mut Reader<'_>) -> Result<WorkOutcome, DecodeError> {
    Ok(match reader.u8()? {
        PACKAGE_BEGUN => WorkOutcome::PackageBegun { id: PackageId(reader.fixed()?) },
        CODE_PUT => WorkOutcome::CodePut { id: CodeId(reader.fixed()?), revision: reader.var32()? },
        TASKS_MOVED => WorkOutcome::TasksMoved { revision: reader.var32()?, tasks: reader.var()? },
        CODE_PAUSED => WorkOutcome::CodePaused { changed: reader.flag()? },
        SUBMITTED => {
            WorkOutcome::Submitted { ids: reader.list(|reader| reader.fixed().map(TaskId))? }
        }
        DEDUPLICATED => WorkOutcome::Deduplicated {
            ids: reader.list(|reader| reader.fixed().map(TaskId))?,
            existed: reader.list(Reader::flag)?,
        },
        STEP_STORED => {
            WorkOutcome::Step { step: step::take_step(reader)?.into(), existed: reader.flag()? }
        }
        STREAM_APPENDED => WorkOutcome::StreamAppended { is_closed: reader.flag()? },
        GROUP_CHANGED => WorkOutcome::TaskGroup(task_group::take_outcome(reader)?),
        PART_ADDED => {
            let (parts, position) = (reader.var32()?, reader.var32()?);
            WorkOutcome::PartAdded { parts, position, existed: reader.flag()? }
        }
        SCHEDULED => {
            WorkOutcome::Scheduled { ids: reader.list(|reader| reader.fixed().map(ScheduleId))? }
        }
        PLANNED => WorkOutcome::Planned { accepted: reader.list(Reader::flag)? },
        RUNNER_JOINED => WorkOutcome::RunnerJoined { incarnation: reader.option_var()? },
        ASSIGNED => WorkOutcome::Assigned { attempts: reader.list(Reader::option_var32)? },
        MESSAGES_ASSIGNED => {
            WorkOutcome::MessagesAssigned { tasks: reader.list(take_message_task)? }
        }
        REPORTED => WorkOutcome::Reported { accepted: reader.list(Reader::flag)? },
        other => return Err(reader.unknown(other)),
    })
}
