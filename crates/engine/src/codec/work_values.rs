//! Encoding of the settings, tasks and schedules that work commands and rows contain.

use bessemer_model::work::{
    CatchUp, CodeRef, CodeSettings, MessageTask, NewSchedule, NewTask, Overlap, Priority, Program,
    Scheduling, SealedLogin, Share, Timetable,
};
use bessemer_model::{
    CodeId, CodeName, Held, MessageId, Millis, PackageId, PoolName, ReservationId, TaskId,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::task_options::{put_options, take_options};
use crate::codec::work_fields::{put_text_field, take_text_field};
use crate::fault::DecodeError;

/// By number, from 0.
const OVERLAPS: [Overlap; 4] = [Overlap::Allow, Overlap::Skip, Overlap::Replace, Overlap::Queue];
const CATCH_UPS: [CatchUp; 3] = [CatchUp::One, CatchUp::Never, CatchUp::All];

pub(crate) fn put_code_ref(writer: &mut Writer, code: &CodeRef) {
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

pub(crate) fn take_code_ref(reader: &mut Reader<'_>) -> Result<CodeRef, DecodeError> {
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

pub(crate) fn take_message_task(reader: &mut Reader<'_>) -> Result<MessageTask, DecodeError> {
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
    let Program { image, command, runtime, file_name, config, .. } = &settings.program;
    for text in [image, command, runtime, file_name, config] {
        writer.text(text);
    }
    writer.u8(u8::from(settings.program.old_flags));
    writer.option_var(settings.program.package.map(|package| package.0));
    writer.list(&settings.program.env, |writer, (name, value)| {
        writer.text(name);
        writer.text(value);
    });
    writer.option_var(settings.scheduling.concurrency_max.map(u64::from));
    writer.var(u64::from(settings.scheduling.retries()));
    writer.var(settings.scheduling.retry_delay.0);
    put_priority(writer, settings.scheduling.priority);
    writer.u8(u8::from(settings.program.reuse));
}

pub(crate) fn take_settings(reader: &mut Reader<'_>) -> Result<CodeSettings, DecodeError> {
    let mut program = Program {
        image: reader.text()?.into(),
        command: reader.text()?.into(),
        runtime: reader.text()?.into(),
        file_name: reader.text()?.into(),
        config: reader.text()?.into(),
        old_flags: reader.flag()?,
        package: reader.option_var()?.map(PackageId),
        env: reader.list(|reader| Ok((reader.text()?.into(), reader.text()?.into())))?,
        ..Program::default()
    };
    let scheduling = Scheduling {
        concurrency_max: reader.option_var32()?,
        retries: Some(reader.var32()?).filter(|count| *count > 0),
        retry_delay: Millis(reader.var()?),
        priority: take_priority(reader)?,
        ..Scheduling::default()
    };
    program.reuse = reader.flag()?;
    Ok(CodeSettings { program, scheduling, git_commit: Box::default() })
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

/// The task of a route or of a queue's worker. The caller records `NewTask::has_options`, without
/// which it has the shorter form of formats 1 to 6.
pub(crate) fn put_trigger(writer: &mut Writer, task: &NewTask) {
    if task.has_options() {
        return put_task(writer, task);
    }
    writer.text(task.code.as_str());
    writer.text(task.pool.as_str());
    writer.var(task.timeout.0);
}

pub(crate) fn take_trigger(
    reader: &mut Reader<'_>,
    has_options: bool,
) -> Result<Box<NewTask>, DecodeError> {
    if has_options {
        let task = Some(Box::new(take_task(reader)?)).filter(|task| task.has_options());
        return task.ok_or_else(|| reader.malformed());
    }
    let (code, pool) = (CodeName::new(reader.text()?), PoolName::new(reader.text()?));
    Ok(Box::new(NewTask { pool, timeout: Millis(reader.var()?), ..NewTask::of(code) }))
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
