//! Encoding of routing commands, of routes, and of task results.
//!
//! Numbers are part of the format, as in `request.rs`.

use bessemer_model::push::{AttemptReport, AttemptResult, Dispatch};
use bessemer_model::route::{
    EventFormat, FixedReply, Route, RouteAuth, RouteKey, RouteTarget, SignatureScheme,
};
use bessemer_model::work::TaskResult;
use bessemer_model::{
    MessageId, Millis, MoveId, QueueName, Redriven, ReservationId, RoutingCommand, SubscriberId,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::notify::{put_action, take_action};
use crate::codec::queue_command::{put_move_mode, take_move_mode};
use crate::codec::report::{put_retry_hint, take_retry_hint};
use crate::codec::security::{index_of, put_list_field, take_list_field, take_listed};
use crate::codec::work_fields::{put_pair, take_pair};
use crate::codec::work_values::{put_trigger, take_trigger};
use crate::fault::DecodeError;

const DISPATCH: u8 = 1;
const REDRIVE: u8 = 2;
const PUT_ROUTE: u8 = 3;
const DELETE_ROUTE: u8 = 4;
const START_MOVE: u8 = 5;
const STEP_MOVE: u8 = 6;
const CANCEL_MOVE: u8 = 7;
const NOTIFY: u8 = 8;

const RESULT_VERSION: u8 = 1;

/// Tags that format 3 added. Each differs from every number that can follow its field: a route's
/// kind of authentication, or a report's event.
const REPLY: u8 = 100;
const RESULT_HEADERS: u8 = 101;
const FAILED_MESSAGES: u8 = 102;
const RETRY_HINTS: u8 = 103;
/// Tag that format 4 added, under the same rule.
const EVENT_FORMAT: u8 = 104;
/// Tags that format 6 added, under the same rule.
const THROTTLED_MESSAGES: u8 = 171;
const PAUSED: u8 = 172;

/// Each is encoded as its index. Only append.
pub(crate) const REDRIVEN: [Redriven; 5] = {
    use Redriven::*;
    [Moved, Missing, Reserved, TargetMissing, SubscribersMissing]
};

pub(crate) fn put_command(writer: &mut Writer, command: &RoutingCommand) {
    match command {
        RoutingCommand::Dispatch(Dispatch { queue, reports, wants, bytes_max }) => {
            writer.u8(DISPATCH);
            writer.text(queue.as_str());
            writer.list(reports, put_report);
            writer.list(wants, |writer, (subscriber, count)| {
                writer.var(subscriber.0);
                writer.var(u64::from(*count));
            });
            writer.var(*bytes_max);
        }
        RoutingCommand::Redrive { queue, moves } => {
            writer.u8(REDRIVE);
            writer.text(queue.as_str());
            writer.list(moves, |writer, (message, target)| {
                writer.fixed(message.0);
                writer.text(target.as_str());
            });
        }
        RoutingCommand::StartMove { queue, target, per_second, mode } => {
            writer.u8(START_MOVE);
            writer.text(queue.as_str());
            put_move_mode(writer, mode);
            writer.option_text(target.as_ref().map(QueueName::as_str));
            writer.option_var(per_second.map(u64::from));
        }
        RoutingCommand::StepMove { queue, id } | RoutingCommand::CancelMove { queue, id } => {
            let is_step = matches!(command, RoutingCommand::StepMove { .. });
            writer.u8(if is_step { STEP_MOVE } else { CANCEL_MOVE });
            writer.text(queue.as_str());
            writer.var(id.0);
        }
        RoutingCommand::PutRoute(route) => {
            writer.u8(PUT_ROUTE);
            put_route(writer, route);
        }
        RoutingCommand::Notify { name, action } => {
            writer.u8(NOTIFY);
            writer.text(name);
            put_action(writer, action);
        }
        RoutingCommand::DeleteRoute(key) => {
            writer.u8(DELETE_ROUTE);
            put_key(writer, key);
        }
    }
}

pub(crate) fn take_command(reader: &mut Reader<'_>) -> Result<RoutingCommand, DecodeError> {
    Ok(match reader.u8()? {
        DISPATCH => RoutingCommand::Dispatch(Dispatch {
            queue: QueueName::new(reader.text()?),
            reports: reader.list(take_report)?,
            wants: reader.list(|reader| Ok((SubscriberId(reader.var()?), reader.var32()?)))?,
            bytes_max: reader.var()?,
        }),
        REDRIVE => RoutingCommand::Redrive {
            queue: QueueName::new(reader.text()?),
            moves: reader
                .list(|reader| Ok((MessageId(reader.fixed()?), QueueName::new(reader.text()?))))?,
        },
        START_MOVE => RoutingCommand::StartMove {
            queue: QueueName::new(reader.text()?),
            mode: take_move_mode(reader)?,
            target: reader.option_text()?.map(QueueName::new),
            per_second: reader.option_var32()?,
        },
        STEP_MOVE => RoutingCommand::StepMove {
            queue: QueueName::new(reader.text()?),
            id: MoveId(reader.var()?),
        },
        CANCEL_MOVE => RoutingCommand::CancelMove {
            queue: QueueName::new(reader.text()?),
            id: MoveId(reader.var()?),
        },
        PUT_ROUTE => RoutingCommand::PutRoute(Box::new(take_route(reader)?)),
        NOTIFY => {
            RoutingCommand::Notify { name: reader.text()?.into(), action: take_action(reader)? }
        }
        DELETE_ROUTE => RoutingCommand::DeleteRoute(take_key(reader)?),
        other => return Err(reader.unknown(other)),
    })
}

fn put_report(writer: &mut Writer, report: &AttemptReport) {
    writer.fixed(report.message.0);
    writer.raw(&report.reservation.0.to_be_bytes());
    match &report.result {
        AttemptResult::Response { status, retry_after, detail } => {
            writer.u8(1);
            writer.var(u64::from(*status));
            writer.option_var(retry_after.map(|wait| wait.0));
            writer.text(detail);
        }
        AttemptResult::NoResponse { detail } => {
            writer.u8(2);
            writer.text(detail);
        }
        AttemptResult::NotSent => writer.u8(3),
    }
}

fn take_report(reader: &mut Reader<'_>) -> Result<AttemptReport, DecodeError> {
    Ok(AttemptReport {
        message: MessageId(reader.fixed()?),
        reservation: ReservationId(u128::from_be_bytes(reader.array()?)),
        result: match reader.u8()? {
            1 => AttemptResult::Response {
                status: reader.var16()?,
                retry_after: reader.option_var()?.map(Millis),
                detail: reader.text()?.into(),
            },
            2 => AttemptResult::NoResponse { detail: reader.text()?.into() },
            3 => AttemptResult::NotSent,
            other => return Err(reader.unknown(other)),
        },
    })
}

fn put_key(writer: &mut Writer, key: &RouteKey) {
    writer.text(&key.path);
    writer.text(&key.method);
}

fn take_key(reader: &mut Reader<'_>) -> Result<RouteKey, DecodeError> {
    Ok(RouteKey { path: reader.text()?.into(), method: reader.text()?.into() })
}

pub(crate) fn put_route(writer: &mut Writer, route: &Route) {
    put_key(writer, &route.key);
    writer.flag_field(PAUSED, route.is_paused);
    match &route.target {
        RouteTarget::Queue(queue) => {
            writer.u8(1);
            writer.text(queue.as_str());
        }
        RouteTarget::Code { task, wait, reply, event_format } => {
            writer.u8(if task.has_options() { 3 } else { 2 });
            put_trigger(writer, task);
            writer.var(wait.0);
            writer.field(REPLY, reply.as_ref(), |writer, reply| {
                writer.text(&reply.body);
                writer.text(&reply.content_type);
            });
            writer.field(EVENT_FORMAT, event_format.as_ref(), |writer, format| {
                writer.u8(index_of(&EventFormat::ALL, format));
            });
        }
    }
    match &route.auth {
        RouteAuth::Token => writer.u8(1),
        RouteAuth::Signature { scheme, secret } => {
            writer.u8(2);
            writer.u8(index_of(&SignatureScheme::ALL, scheme));
            writer.text(secret);
        }
    }
    writer.var(route.rate_per_s.into());
    writer.option_text(route.dedupe_header.as_deref());
}

pub(crate) fn take_route(reader: &mut Reader<'_>) -> Result<Route, DecodeError> {
    Ok(Route {
        key: take_key(reader)?,
        is_paused: reader.flag_field(PAUSED)?,
        target: match reader.u8()? {
            1 => RouteTarget::Queue(QueueName::new(reader.text()?)),
            kind @ (2 | 3) => RouteTarget::Code {
                task: take_trigger(reader, kind == 3)?,
                wait: Millis(reader.var()?),
                reply: reader.field(REPLY, |reader| {
                    let body = reader.text()?.into();
                    Ok(FixedReply { body, content_type: reader.text()?.into() })
                })?,
                event_format: reader
                    .field(EVENT_FORMAT, |reader| take_listed(reader, &EventFormat::ALL))?,
            },
            other => return Err(reader.unknown(other)),
        },
        auth: match reader.u8()? {
            1 => RouteAuth::Token,
            2 => RouteAuth::Signature {
                scheme: take_listed(reader, &SignatureScheme::ALL)?,
                secret: reader.text()?.into(),
            },
            other => return Err(reader.unknown(other)),
        },
        rate_per_s: reader.var32()?,
        dedupe_header: reader.option_text()?.map(Into::into),
    })
}

pub(crate) fn put_result(writer: &mut Writer, result: &TaskResult) {
    writer.var(result.status.into());
    writer.text(&result.content_type);
    writer.slice(&result.body);
    put_list_field(writer, RESULT_HEADERS, &result.headers, put_pair);
    put_list_field(writer, FAILED_MESSAGES, &result.failed_messages, |writer, id| {
        writer.fixed(id.0)
    });
    put_list_field(writer, RETRY_HINTS, &result.retry_hints, |writer, (id, hint)| {
        writer.fixed(id.0);
        put_retry_hint(writer, *hint);
    });
    put_list_field(writer, THROTTLED_MESSAGES, &result.throttled_messages, |writer, id| {
        writer.fixed(id.0)
    });
}

pub(crate) fn take_result(reader: &mut Reader<'_>) -> Result<TaskResult, DecodeError> {
    let (status, content_type) = (reader.var16()?, reader.text()?.into());
    Ok(TaskResult {
        items: Vec::new(),
        status,
        content_type,
        body: reader.slice()?.to_vec(),
        headers: take_list_field(reader, RESULT_HEADERS, take_pair)?,
        failed_messages: take_list_field(reader, FAILED_MESSAGES, |reader| {
            reader.fixed().map(MessageId)
        })?,
        retry_hints: take_list_field(reader, RETRY_HINTS, |reader| {
            Ok((MessageId(reader.fixed()?), take_retry_hint(reader)?))
        })?,
        throttled_messages: take_list_field(reader, THROTTLED_MESSAGES, |reader| {
            reader.fixed().map(MessageId)
        })?,
        // Only a report has one.
        successor_request: None,
        successor: None,
    })
}

pub(crate) fn encode_result(result: &TaskResult) -> Vec<u8> {
    let mut writer = Writer::with_capacity(result.body.len() + 64);
    writer.u8(RESULT_VERSION);
    put_result(&mut writer, result);
    writer.finish()
}

pub(crate) fn decode_result(bytes: &[u8]) -> Result<TaskResult, DecodeError> {
    let mut reader = Reader::new("task result", bytes);
    reader.version(RESULT_VERSION)?;
    let result = take_result(&mut reader)?;
    reader.end()?;
    Ok(result)
}
