//! Versioned bytes of what is asked of codes, tasks, schedules and runners, and of the answers.
//!
//! Not here: whether it is allowed. Numbers are part of the format, as in `request.rs`.

use bessemer_model::work::{
    Assignment, CatchUp, CodeRef, CodeSettings, MessageSlot, MessageTask, NewSchedule, NewTask,
    Overlap, Plan, PoolSettings, Priority, Reserved, SealedLogin, Share, TaskLimits, Timetable,
    Took,
};
use bessemer_model::{
    CodeId, CodeName, Held, MessageId, Millis, PackageId, PoolName, ProjectId, QueueName,
    ReservationId, RunnerId, ScheduleId, TaskId, WorkCommand, WorkOutcome,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::code_limits::{put_patch, take_patch};
use crate::codec::report::{put_report, take_report};
use crate::codec::task_options::{put_options, take_options};
use crate::codec::work_fields::{put_headers, put_text_field, take_headers, take_text_field};
use crate::codec::{application, task_group};
use crate::fault::DecodeError;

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

/// By number, from 0.
const OVERLAPS: [Overlap; 4] = [Overlap::Allow, Overlap::Skip, Overlap::Replace, Overlap::Queue];
const CATCH_UPS: [CatchUp; 3] = [CatchUp::One, CatchUp::Never, CatchUp::All];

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
        WorkCommand::PutCode { name, settings, keeps_package } => {
            writer.u8(PUT_CODE);
            writer.text(name.as_str());
            put_settings(writer, settings);
            writer.u8(u8::from(*keeps_package));
        }
        WorkCommand::PauseCode { code, paused } => {
            writer.u8(PAUSE_CODE);
            put_code_ref(writer, code);
            writer.u8(u8::from(*paused));
        }
        WorkCommand::SetCodeLimits { code, patch } => {
            writer.u8(SET_CODE_LIMITS);
            put_code_ref(writer, code);
            put_patch(writer, patch);
        }
        WorkCommand::DeleteCode { code } => {
            writer.u8(DELETE_CODE);
            put_code_ref(writer, code);
        }
        WorkCommand::UpdateApplication(update) => {
            writer.u8(UPDATE_APPLICATION);
            application::put_update(writer, update);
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
        WorkCommand::RetryTask { task, delay, pool: _ } => {
            writer.u8(RETRY_TASK);
            writer.fixed(task.0);
            writer.var(delay.0);
        }
        WorkCommand::TaskGroup(command) => {
            writer.u8(TASK_GROUP);
            task_group::put_command(writer, command);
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
            WorkCommand::PutCode { name, settings, keeps_package: reader.flag()? }
        }
        PAUSE_CODE => {
            WorkCommand::PauseCode { code: take_code_ref(reader)?, paused: reader.flag()? }
        }
        SET_CODE_LIMITS => {
            WorkCommand::SetCodeLimits { code: take_code_ref(reader)?, patch: take_patch(reader)? }
        }
        DELETE_CODE => WorkCommand::DeleteCode { code: take_code_ref(reader)? },
        UPDATE_APPLICATION => {
            WorkCommand::UpdateApplication(application::take_update(reader)?.into())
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
            WorkCommand::RetryTask { task, delay, pool: None }
        }
        TASK_GROUP => WorkCommand::TaskGroup(task_group::take_command(reader)?.into()),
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
        DRAIN_RUNNER => {
            let runner = RunnerId::new(reader.text()?);
            WorkCommand::DrainRunner { runner, drained: reader.flag()? }
        }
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
                Ok(Assignment {
                    task: TaskId(reader.fixed()?),
                    runner: RunnerId::new(reader.text()?),
                    incarnation: reader.var()?,
                })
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
        WorkOutcome::TaskGroup(outcome) => {
            writer.u8(GROUP_CHANGED);
            task_group::put_outcome(writer, outcome);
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
        CODE_PAUSED => WorkOutcome::CodePaused { changed: reader.flag()? },
        SUBMITTED => {
            WorkOutcome::Submitted { ids: reader.list(|reader| reader.fixed().map(TaskId))? }
        }
        DEDUPLICATED => WorkOutcome::Deduplicated {
            ids: reader.list(|reader| reader.fixed().map(TaskId))?,
            existed: reader.list(Reader::flag)?,
        },
        GROUP_CHANGED => WorkOutcome::TaskGroup(task_group::take_outcome(reader)?),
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

fn put_code_ref(writer: &mut Writer, code: &CodeRef) {
    match code {
        CodeRef::Id(id) => {
            writer.u8(1);
            writer.fixed(id.0);
        }
        CodeRef::Name(name) => {
            writer.u8(2);
            writer.text(name.as_str());
        }
    }
}

fn take_code_ref(reader: &mut Reader<'_>) -> Result<CodeRef, DecodeError> {
    Ok(match reader.u8()? {
        1 => CodeRef::Id(CodeId(reader.fixed()?)),
        2 => CodeRef::Name(CodeName::new(reader.text()?)),
        other => return Err(reader.unknown(other)),
    })
}

pub(crate) fn put_share(writer: &mut Writer, share: &Share) {
    writer.option_var(share.running_max.map(u64::from));
    writer.var(u64::from(share.weight));
}

pub(crate) fn take_share(reader: &mut Reader<'_>) -> Result<Share, DecodeError> {
    Ok(Share { running_max: reader.option_var32()?, weight: reader.var32()? })
}

pub(crate) fn put_login(writer: &mut Writer, login: &SealedLogin) {
    let SealedLogin { registry, user, sealed } = login;
    writer.text(registry);
    writer.text(user);
    writer.slice(sealed);
}

pub(crate) fn take_login(reader: &mut Reader<'_>) -> Result<SealedLogin, DecodeError> {
    Ok(SealedLogin {
        registry: reader.text()?.into(),
        user: reader.text()?.into(),
        sealed: reader.slice()?.to_vec(),
    })
}

fn take_message_task(reader: &mut Reader<'_>) -> Result<MessageTask, DecodeError> {
    Ok(match reader.u8()? {
        1 => MessageTask::Refused,
        2 => MessageTask::Empty,
        3 => {
            let (task, message) = (TaskId(reader.fixed()?), MessageId(reader.fixed()?));
            let reservation = ReservationId(u128::from_be_bytes(reader.array()?));
            MessageTask::Began { task, held: Held { message, reservation } }
        }
        other => return Err(reader.unknown(other)),
    })
}

pub(crate) fn put_settings(writer: &mut Writer, settings: &CodeSettings) {
    let CodeSettings { image, command, runtime, file_name, config, .. } = settings;
    for text in [image, command, runtime, file_name, config] {
        writer.text(text);
    }
    writer.u8(u8::from(settings.old_flags));
    writer.option_var(settings.package.map(|package| package.0));
    writer.list(&settings.env, |writer, (name, value)| {
        writer.text(name);
        writer.text(value);
    });
    writer.option_var(settings.concurrency_max.map(u64::from));
    writer.var(u64::from(settings.retries));
    writer.var(settings.retry_delay.0);
    put_priority(writer, settings.priority);
    writer.u8(u8::from(settings.reuse));
}

pub(crate) fn take_settings(reader: &mut Reader<'_>) -> Result<CodeSettings, DecodeError> {
    Ok(CodeSettings {
        image: reader.text()?.into(),
        command: reader.text()?.into(),
        runtime: reader.text()?.into(),
        file_name: reader.text()?.into(),
        config: reader.text()?.into(),
        old_flags: reader.flag()?,
        package: reader.option_var()?.map(PackageId),
        env: reader.list(|reader| Ok((reader.text()?.into(), reader.text()?.into())))?,
        concurrency_max: reader.option_var32()?,
        retries: reader.var32()?,
        retry_delay: Millis(reader.var()?),
        priority: take_priority(reader)?,
        reuse: reader.flag()?,
        ..CodeSettings::default()
    })
}

pub(crate) fn put_priority(writer: &mut Writer, priority: Priority) {
    writer.u8(priority as u8);
}

pub(crate) fn take_priority(reader: &mut Reader<'_>) -> Result<Priority, DecodeError> {
    let number = reader.u8()?;
    Priority::ALL.get(usize::from(number)).copied().ok_or_else(|| reader.unknown(number))
}

pub(crate) fn put_task(writer: &mut Writer, task: &NewTask) {
    writer.text(task.code.as_str());
    writer.slice(&task.payload);
    put_options(writer, &task.options);
    // 0 for the code's own.
    writer.u8(task.priority.map_or(0, |priority| priority as u8 + 1));
    writer.var(task.timeout.0);
    writer.var(task.delay.0);
    writer.text(task.pool.as_str());
    writer.text(&task.label);
}

pub(crate) fn take_task(reader: &mut Reader<'_>) -> Result<NewTask, DecodeError> {
    Ok(NewTask {
        code: CodeName::new(reader.text()?),
        payload: reader.slice()?.to_vec(),
        options: take_options(reader)?,
        priority: match reader.u8()? {
            0 => None,
            number => match Priority::ALL.get(usize::from(number) - 1) {
                Some(priority) => Some(*priority),
                None => return Err(reader.unknown(number)),
            },
        },
        timeout: Millis(reader.var()?),
        delay: Millis(reader.var()?),
        pool: PoolName::new(reader.text()?),
        label: reader.text()?.into(),
        trace: None,
    })
}

/// These stand where the kind of timetable is expected, and are no such kind.
const SCHEDULE_NAME: u8 = 254;
const REQUESTED_START: u8 = 255;

pub(crate) fn put_schedule(writer: &mut Writer, schedule: &NewSchedule) {
    put_task(writer, &schedule.task);
    writer.var(schedule.start.0);
    put_text_field(writer, SCHEDULE_NAME, &schedule.name);
    writer.field(REQUESTED_START, schedule.requested_start.map(|start| start.0), Writer::var);
    match &schedule.timetable {
        Timetable::Once => writer.u8(0),
        Timetable::Every(every) => {
            writer.u8(1);
            writer.var(every.0);
        }
        Timetable::Cron { expression, time_zone } => {
            writer.u8(2);
            writer.text(expression);
            writer.text(time_zone);
        }
    }
    writer.option_var(schedule.end.map(|end| end.0));
    writer.option_var(schedule.runs_max);
    writer.u8(schedule.overlap as u8);
    writer.u8(schedule.catch_up as u8);
}

pub(crate) fn take_schedule(reader: &mut Reader<'_>) -> Result<NewSchedule, DecodeError> {
    Ok(NewSchedule {
        task: take_task(reader)?,
        start: Millis(reader.var()?),
        name: take_text_field(reader, SCHEDULE_NAME)?,
        requested_start: reader.field(REQUESTED_START, Reader::var)?.map(Millis),
        timetable: match reader.u8()? {
            0 => Timetable::Once,
            1 => Timetable::Every(Millis(reader.var()?)),
            2 => {
                let expression = reader.text()?.into();
                Timetable::Cron { expression, time_zone: reader.text()?.into() }
            }
            other => return Err(reader.unknown(other)),
        },
        end: reader.option_var()?.map(Millis),
        runs_max: reader.option_var()?,
        overlap: take_one(reader, &OVERLAPS)?,
        catch_up: take_one(reader, &CATCH_UPS)?,
    })
}

/// One of a list, by its number.
pub(crate) fn take_one<T: Copy>(reader: &mut Reader<'_>, list: &[T]) -> Result<T, DecodeError> {
    let number = reader.u8()?;
    list.get(usize::from(number)).copied().ok_or_else(|| reader.unknown(number))
}

pub(crate) fn put_slots(writer: &mut Writer, slots: &[Millis]) {
    writer.list(slots, |writer, slot| writer.var(slot.0));
}

pub(crate) fn take_slots(reader: &mut Reader<'_>) -> Result<Vec<Millis>, DecodeError> {
    reader.list(|reader| reader.var().map(Millis))
}

pub(crate) fn put_took(writer: &mut Writer, took: Took) {
    for step in [took.code, took.create, took.release, took.run] {
        writer.var(step.0);
    }
}

pub(crate) fn take_took(reader: &mut Reader<'_>) -> Result<Took, DecodeError> {
    Ok(Took {
        code: Millis(reader.var()?),
        create: Millis(reader.var()?),
        release: Millis(reader.var()?),
        run: Millis(reader.var()?),
        // Reports and rows have a field for it.
        is_cold_start: false,
    })
}
