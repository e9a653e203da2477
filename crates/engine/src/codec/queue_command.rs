//! Encoding of `QueueCommand`, of its results, and of move tasks.
//!
//! Numbers are part of the format, as in `request.rs`.

use bessemer_model::{
    Action, Changed, KickFrom, MessageId, Millis, MoveFailure, MoveId, MoveLeft, MoveMode,
    MoveStatus, MoveTask, Posted, Priority, QueueCommand, QueueName, Unblock,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::message::{put_post_fields, take_post_fields};
use crate::codec::options::{RULES, put_time, take_text, take_time};
use crate::codec::request::{put_message, take_message, take_queue, take_reservation};
use crate::codec::security::{index_of, take_listed};
use crate::fault::DecodeError;

const POST: u8 = 1;
const RECEIVE: u8 = 2;
const RESERVE_ANY: u8 = 3;
const RESERVE_BY_ID: u8 = 4;
const CHANGE: u8 = 5;
const KICK: u8 = 6;
const PAUSE: u8 = 7;
const DELETE_EMPTY: u8 = 8;
const UNBLOCK: u8 = 9;

/// Numbers of the actions.
const DELETE: u8 = 1;
const SET_VISIBILITY: u8 = 2;
const REMOVE: u8 = 3;
const RENEW: u8 = 4;
const RELEASE: u8 = 5;
const ABANDON: u8 = 6;
const BURY: u8 = 7;
const KICK_ONE: u8 = 8;

/// Added by format 3. It precedes an option, whose first byte is 0 or 1.
const MOVE_MODE: u8 = 100;

/// In these tables, each value is encoded as its index. Only append.
pub(crate) const CHANGED: [Changed; 7] = {
    use Changed::*;
    [Done, Missing, Stale, Lapsed, Invalid, TooLong, WrongState]
};
pub(crate) const KICK_FROM: [KickFrom; 2] = [KickFrom::Buried, KickFrom::Delayed];
const MOVE_STATUSES: [MoveStatus; 6] = [
    MoveStatus::Running,
    MoveStatus::Completed,
    MoveStatus::Cancelled,
    MoveStatus::Failed(MoveFailure::OriginUnknown),
    MoveStatus::Failed(MoveFailure::TargetMissing),
    MoveStatus::Failed(MoveFailure::SubscribersMissing),
];

/// The fields that go into the command's prefix.
pub(crate) fn put_fields(fields: &mut Writer, command: &QueueCommand) {
    if let QueueCommand::Post { messages, .. } = command {
        put_post_fields(fields, messages);
    }
}

pub(crate) fn put_command(writer: &mut Writer, command: &QueueCommand) {
    let mut begin = |number, queue: &QueueName| {
        writer.u8(number);
        writer.text(queue.as_str());
    };
    match command {
        QueueCommand::Post { queue, messages, rules } => {
            begin(POST, queue);
            writer.list(messages, put_message);
            writer.u8(index_of(&RULES, rules));
        }
        QueueCommand::Receive { queue, count, timeout, attempt } => {
            begin(RECEIVE, queue);
            writer.var(u64::from(*count));
            put_time(writer, *timeout);
            writer.option_text(attempt.as_deref());
        }
        QueueCommand::ReserveAny { queues } => {
            writer.u8(RESERVE_ANY);
            writer.list(queues, |writer, queue| writer.text(queue.as_str()));
        }
        QueueCommand::ReserveById { queue, message } => {
            begin(RESERVE_BY_ID, queue);
            writer.fixed(message.0);
        }
        QueueCommand::Change { queue, changes } => {
            begin(CHANGE, queue);
            writer.list(changes, |writer, (message, action)| {
                writer.fixed(message.0);
                put_action(writer, *action);
            });
        }
        QueueCommand::Kick { queue, count, from } => {
            begin(KICK, queue);
            writer.var(u64::from(*count));
            writer.option(from.map(|from| index_of(&KICK_FROM, &from)), Writer::u8);
        }
        QueueCommand::DeleteEmpty { queue } => begin(DELETE_EMPTY, queue),
        QueueCommand::Unblock { queue, message, how } => {
            begin(UNBLOCK, queue);
            writer.fixed(message.0);
            writer.u8(index_of(&Unblock::ALL, how));
        }
        QueueCommand::Pause { queue, length, must_exist } => {
            begin(PAUSE, queue);
            writer.var(length.0);
            writer.u8(u8::from(*must_exist));
        }
    }
}

pub(crate) fn take_command(
    reader: &mut Reader<'_>,
    fields: &mut Reader<'_>,
) -> Result<QueueCommand, DecodeError> {
    Ok(match reader.u8()? {
        POST => {
            let (queue, mut messages) = (take_queue(reader)?, reader.list(take_message)?);
            take_post_fields(fields, &mut messages)?;
            QueueCommand::Post { queue, messages, rules: take_listed(reader, &RULES)? }
        }
        RECEIVE => QueueCommand::Receive {
            queue: take_queue(reader)?,
            count: reader.var32()?,
            timeout: take_time(reader)?,
            attempt: take_text(reader)?,
        },
        RESERVE_ANY => QueueCommand::ReserveAny { queues: reader.list(take_queue)? },
        RESERVE_BY_ID => QueueCommand::ReserveById {
            queue: take_queue(reader)?,
            message: MessageId(reader.fixed()?),
        },
        CHANGE => QueueCommand::Change {
            queue: take_queue(reader)?,
            changes: reader
                .list(|reader| Ok((MessageId(reader.fixed()?), take_action(reader)?)))?,
        },
        KICK => QueueCommand::Kick {
            queue: take_queue(reader)?,
            count: reader.var32()?,
            from: reader.option(|reader| take_listed(reader, &KICK_FROM))?,
        },
        DELETE_EMPTY => QueueCommand::DeleteEmpty { queue: take_queue(reader)? },
        UNBLOCK => QueueCommand::Unblock {
            queue: take_queue(reader)?,
            message: MessageId(reader.fixed()?),
            how: take_listed(reader, &Unblock::ALL)?,
        },
        PAUSE => QueueCommand::Pause {
            queue: take_queue(reader)?,
            length: Millis(reader.var()?),
            must_exist: reader.flag()?,
        },
        other => return Err(reader.unknown(other)),
    })
}

fn put_action(writer: &mut Writer, action: Action) {
    let mut begin = |number, reservation: bessemer_model::ReservationId| {
        writer.u8(number);
        writer.raw(&reservation.0.to_be_bytes());
    };
    match action {
        Action::Delete { reservation } => begin(DELETE, reservation),
        Action::SetVisibility { reservation, timeout } => {
            begin(SET_VISIBILITY, reservation);
            writer.var(timeout.0);
        }
        Action::Remove { reservation } => {
            writer.u8(REMOVE);
            writer.option(reservation, |writer, id| writer.raw(&id.0.to_be_bytes()));
        }
        Action::Renew { reservation } => begin(RENEW, reservation),
        Action::Release { reservation, priority, delay } => {
            begin(RELEASE, reservation);
            writer.option_var(priority.map(|priority| priority.0.into()));
            writer.var(delay.0);
        }
        Action::Abandon { reservation } => begin(ABANDON, reservation),
        Action::Bury { reservation, priority } => {
            begin(BURY, reservation);
            writer.option_var(priority.map(|priority| priority.0.into()));
        }
        Action::Kick => writer.u8(KICK_ONE),
    }
}

fn take_action(reader: &mut Reader<'_>) -> Result<Action, DecodeError> {
    Ok(match reader.u8()? {
        DELETE => Action::Delete { reservation: take_reservation(reader)? },
        SET_VISIBILITY => Action::SetVisibility {
            reservation: take_reservation(reader)?,
            timeout: Millis(reader.var()?),
        },
        REMOVE => Action::Remove { reservation: reader.option(take_reservation)? },
        RENEW => Action::Renew { reservation: take_reservation(reader)? },
        RELEASE => Action::Release {
            reservation: take_reservation(reader)?,
            priority: reader.option_var32()?.map(Priority),
            delay: Millis(reader.var()?),
        },
        ABANDON => Action::Abandon { reservation: take_reservation(reader)? },
        BURY => Action::Bury {
            reservation: take_reservation(reader)?,
            priority: reader.option_var32()?.map(Priority),
        },
        KICK_ONE => Action::Kick,
        other => return Err(reader.unknown(other)),
    })
}

pub(crate) fn put_posted(writer: &mut Writer, posted: &Posted) {
    match *posted {
        Posted::Stored(id) | Posted::Duplicate(id) => {
            writer.u8(if matches!(posted, Posted::Stored(_)) { 1 } else { 2 });
            writer.fixed(id.0);
        }
        Posted::TooLarge { bytes_max } => {
            writer.u8(3);
            writer.var(bytes_max.into());
        }
        Posted::DelayRefused => writer.u8(4),
    }
}

pub(crate) fn take_posted(reader: &mut Reader<'_>) -> Result<Posted, DecodeError> {
    Ok(match reader.u8()? {
        1 => Posted::Stored(MessageId(reader.fixed()?)),
        2 => Posted::Duplicate(MessageId(reader.fixed()?)),
        3 => Posted::TooLarge { bytes_max: reader.var32()? },
        4 => Posted::DelayRefused,
        other => return Err(reader.unknown(other)),
    })
}

pub(crate) fn put_move_mode(writer: &mut Writer, mode: &MoveMode) {
    let origin = (*mode != MoveMode::Strict).then(|| mode.origin().map(QueueName::as_str));
    writer.field(MOVE_MODE, origin, Writer::option_text);
}

pub(crate) fn take_move_mode(reader: &mut Reader<'_>) -> Result<MoveMode, DecodeError> {
    let origin = reader.field(MOVE_MODE, |reader| reader.option(take_queue))?;
    Ok(origin.map_or(MoveMode::Strict, |origin| origin.map_or(MoveMode::All, MoveMode::Origin)))
}

pub(crate) fn put_move_task(writer: &mut Writer, task: &MoveTask) {
    writer.var(task.id.0);
    writer.text(task.source.as_str());
    put_move_mode(writer, &task.mode);
    writer.option_text(task.target.as_ref().map(QueueName::as_str));
    writer.option_var(task.per_second.map(u64::from));
    writer.u8(index_of(&MOVE_STATUSES, &task.status));
    for number in [task.started_at.0, task.total, task.moved, task.next_step_at.0] {
        writer.var(number);
    }
    if task.mode != MoveMode::Strict {
        writer.var(task.left.other_origin);
        writer.var(task.left.reserved);
        writer.var(task.left.origin_unknown);
        writer.var(task.left.target_missing);
        writer.var(task.left.subscribers_missing);
    }
}

pub(crate) fn take_move_task(reader: &mut Reader<'_>) -> Result<MoveTask, DecodeError> {
    let mut task = MoveTask {
        id: MoveId(reader.var()?),
        source: take_queue(reader)?,
        mode: take_move_mode(reader)?,
        target: reader.option(take_queue)?,
        per_second: reader.option_var32()?,
        status: take_listed(reader, &MOVE_STATUSES)?,
        started_at: Millis(reader.var()?),
        total: reader.var()?,
        moved: reader.var()?,
        next_step_at: Millis(reader.var()?),
        left: MoveLeft::default(),
    };
    if task.mode != MoveMode::Strict {
        task.left = MoveLeft {
            other_origin: reader.var()?,
            reserved: reader.var()?,
            origin_unknown: reader.var()?,
            target_missing: reader.var()?,
            subscribers_missing: reader.var()?,
        };
    }
    Ok(task)
}
