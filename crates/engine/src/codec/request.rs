//! Versioned bytes of a request.
//!
//! Not here: whether the request is allowed; bounds are checked where a command is applied.
//! Numbers of the commands are part of the format: never reused, never renumbered.

use bessemer_model::QueueWorker;
use bessemer_model::work::ReferenceChange;
use bessemer_model::{
    ClusterCommand, ClusterVersion, Command, DeadLetterPatch, Handle, Held, MessageId, Millis,
    NewMessage, OrderingKey, ProjectId, QueueCommand, QueueName, QueuePatch, Request,
    ReservationId, RetryKey, Role, TokenId, TokenRecord, WorkCommand, WorkerPatch,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::fields::{put_prefix, take_prefix};
use crate::codec::message::{put_post_fields, take_post_fields};
use crate::codec::push::{put_queue_fields, take_queue_fields};
use crate::codec::quota::{
    put_patch_fields, put_quota, put_quota_fields, put_quota_patch, take_patch_fields, take_quota,
    take_quota_fields, take_quota_patch,
};
use crate::codec::security::{self, TOKEN_ALLOW, put_permissions, take_permissions};
use crate::codec::work_fields::{put_command_fields, take_command_fields};
use crate::codec::work_values::{put_trigger, take_trigger};
use crate::codec::{egress, queue_command, routing, work};
use crate::fault::DecodeError;

/// Request format. 1 was the first.
const REQUEST_VERSION: u8 = 1;

const INIT_GROUP: u8 = 1;
const TICK: u8 = 2;
const SWEEP: u8 = 3;
const CREATE_PROJECT: u8 = 4;
const UPDATE_QUOTA: u8 = 5;
const DELETE_PROJECT: u8 = 6;
const CREATE_TOKEN: u8 = 7;
const REVOKE_TOKEN: u8 = 8;
const PUT_QUEUE: u8 = 9;
const DELETE_QUEUE: u8 = 10;
const POST_MESSAGES: u8 = 11;
const RESERVE_MESSAGES: u8 = 12;
const ACK_MESSAGE: u8 = 13;
const ACK_MESSAGES: u8 = 14;
const TOUCH_MESSAGE: u8 = 15;
const RELEASE_MESSAGE: u8 = 16;
const CLEAR_QUEUE: u8 = 17;
const TRANSACTION: u8 = 18;
const UNDO_RESERVE: u8 = 19;
const WORK: u8 = 20;
const UPGRADE: u8 = 21;
const CONFIGURE: u8 = 22;
const REWIND_CLOCK: u8 = 23;
const EXTEND_MESSAGE: u8 = 24;
const SECURITY: u8 = 25;
const ROUTING: u8 = 26;
const EGRESS: u8 = 27;
const PAUSE: u8 = 28;
const QUEUE: u8 = 29;

/// Bits of the byte that says which optional parts a request has.
const WITH_RETRY: u8 = 1;
const WITH_ORIGIN: u8 = 2;

/// Tag of a field in the prefix of `CONFIGURE`.
const IMAGE_FALLBACK: u8 = 1;

/// Encodes a request. A transaction inside a transaction keeps none of its commands: it is
/// refused whatever it holds, and so decoding never recurses.
pub fn encode_request(request: &Request) -> Vec<u8> {
    let mut writer = Writer::with_capacity(64 + body_bytes(&request.command));
    writer.u8(REQUEST_VERSION);
    writer.text(request.project.as_str());
    let retry = request.retry.as_ref().map_or(0, |_| WITH_RETRY);
    writer.u8(retry | request.origin.as_ref().map_or(0, |_| WITH_ORIGIN));
    if let Some(retry) = &request.retry {
        writer.text(&retry.key);
        writer.raw(&retry.request_hash);
    }
    if let Some(origin) = &request.origin {
        security::put_origin(&mut writer, origin);
    }
    put_command(&mut writer, &request.command, false);
    writer.finish()
}

/// Decodes a request. Total: any bytes give a request or an error.
pub fn decode_request(bytes: &[u8]) -> Result<Request, DecodeError> {
    let mut reader = Reader::new("request", bytes);
    reader.version(REQUEST_VERSION)?;
    let project = ProjectId::new(reader.text()?);
    let parts = reader.u8()?;
    if parts > WITH_RETRY | WITH_ORIGIN {
        return Err(reader.unknown(parts));
    }
    let retry = if parts & WITH_RETRY != 0 {
        Some(RetryKey { key: reader.text()?.into(), request_hash: reader.array()? })
    } else {
        None
    };
    let origin = (parts & WITH_ORIGIN != 0).then(|| security::take_origin(&mut reader));
    let origin = origin.transpose()?.map(Box::new);
    let command = take_command(&mut reader, false)?;
    reader.end()?;
    Ok(Request { project, retry, origin, command })
}

fn body_bytes(command: &Command) -> usize {
    match command {
        Command::PostMessages { messages, .. }
        | Command::Queue(QueueCommand::Post { messages, .. }) => {
            messages.iter().map(|message| message.body.len() + 32).sum()
        }
        Command::Transaction { commands } => commands.iter().map(body_bytes).sum(),
        Command::Work(WorkCommand::SubmitTasks { tasks }) => {
            tasks.iter().map(|task| task.payload.len() + 64).sum()
        }
        Command::Work(WorkCommand::SubmitWebhook { task, .. }) => task.payload.len() + 1024,
        Command::Work(WorkCommand::ChangeReference {
            name,
            change: ReferenceChange::Put { value, .. } | ReferenceChange::AddPart { value, .. },
        }) => name.len() + value.len() + 64,
        _ => 64,
    }
}

fn put_command(writer: &mut Writer, command: &Command, inner: bool) {
    match command {
        Command::InitGroup { cluster_version, secret } => {
            writer.u8(INIT_GROUP);
            writer.var(u64::from(*cluster_version));
            writer.raw(secret);
        }
        Command::Tick => writer.u8(TICK),
        Command::Sweep => writer.u8(SWEEP),
        Command::Cluster(ClusterCommand::Upgrade { to }) => {
            writer.u8(UPGRADE);
            writer.var(u64::from(to.0));
        }
        Command::Cluster(ClusterCommand::Configure { lease, image_fallback }) => {
            let allowed = image_fallback.map(u8::from);
            put_prefix(writer, |fields| fields.field(IMAGE_FALLBACK, allowed, Writer::u8));
            writer.u8(CONFIGURE);
            writer.option_var(lease.map(|lease| lease.0));
        }
        Command::Cluster(ClusterCommand::RewindClock { to }) => {
            writer.u8(REWIND_CLOCK);
            writer.var(to.0);
        }
        Command::Cluster(ClusterCommand::Pause { tasks, pushes }) => {
            writer.u8(PAUSE);
            writer.option(tasks.map(u8::from), Writer::u8);
            writer.option(pushes.map(u8::from), Writer::u8);
        }
        Command::CreateProject { name, quota } => {
            put_prefix(writer, |fields| put_quota_fields(fields, quota));
            writer.u8(CREATE_PROJECT);
            writer.text(name);
            put_quota(writer, quota);
        }
        Command::UpdateQuota { patch } => {
            put_prefix(writer, |fields| put_patch_fields(fields, patch));
            writer.u8(UPDATE_QUOTA);
            put_quota_patch(writer, patch);
        }
        Command::DeleteProject => writer.u8(DELETE_PROJECT),
        Command::CreateToken { token } => {
            put_prefix(writer, |fields| put_permissions(fields, TOKEN_ALLOW, &token.allow));
            writer.u8(CREATE_TOKEN);
            put_token(writer, token);
        }
        Command::RevokeToken { id } => {
            writer.u8(REVOKE_TOKEN);
            writer.text(id.as_str());
        }
        Command::Security(command) => {
            writer.u8(SECURITY);
            security::put_command(writer, command);
        }
        Command::Egress(command) => {
            writer.u8(EGRESS);
            egress::put_command(writer, command);
        }
        Command::Queue(command) => {
            put_prefix(writer, |fields| queue_command::put_fields(fields, command));
            writer.u8(QUEUE);
            queue_command::put_command(writer, command);
        }
        Command::Routing(command) => {
            writer.u8(ROUTING);
            routing::put_command(writer, command);
        }
        Command::PutQueue { queue, patch } => {
            put_prefix(writer, |fields| put_queue_fields(fields, patch));
            writer.u8(PUT_QUEUE);
            writer.text(queue.as_str());
            put_patch(writer, patch);
        }
        Command::DeleteQueue { queue } => {
            writer.u8(DELETE_QUEUE);
            writer.text(queue.as_str());
        }
        Command::PostMessages { queue, messages } => {
            put_prefix(writer, |fields| put_post_fields(fields, messages));
            writer.u8(POST_MESSAGES);
            writer.text(queue.as_str());
            writer.list(messages, put_message);
        }
        Command::ReserveMessages { queue, count, timeout, delete } => {
            writer.u8(RESERVE_MESSAGES);
            writer.text(queue.as_str());
            writer.var(u64::from(*count));
            writer.option_var(timeout.map(|timeout| timeout.0));
            writer.u8(u8::from(*delete));
        }
        Command::AckMessage { queue, handle } => {
            writer.u8(ACK_MESSAGE);
            writer.text(queue.as_str());
            put_handle(writer, handle);
        }
        Command::AckMessages { queue, handles } => {
            writer.u8(ACK_MESSAGES);
            writer.text(queue.as_str());
            writer.list(handles, put_handle);
        }
        Command::TouchMessage { queue, message, reservation, timeout }
        | Command::ExtendMessage { queue, message, reservation, timeout } => {
            let is_touch = matches!(command, Command::TouchMessage { .. });
            writer.u8(if is_touch { TOUCH_MESSAGE } else { EXTEND_MESSAGE });
            writer.text(queue.as_str());
            writer.fixed(message.0);
            writer.raw(&reservation.0.to_be_bytes());
            writer.option_var(timeout.map(|timeout| timeout.0));
        }
        Command::ReleaseMessage { queue, message, reservation, delay } => {
            writer.u8(RELEASE_MESSAGE);
            writer.text(queue.as_str());
            writer.fixed(message.0);
            writer.raw(&reservation.0.to_be_bytes());
            writer.var(delay.0);
        }
        Command::UndoReserve { queue, held } => {
            writer.u8(UNDO_RESERVE);
            writer.text(queue.as_str());
            writer.list(held, |writer, held| {
                writer.fixed(held.message.0);
                writer.raw(&held.reservation.0.to_be_bytes());
            });
        }
        Command::ClearQueue { queue } => {
            writer.u8(CLEAR_QUEUE);
            writer.text(queue.as_str());
        }
        Command::Work(command) => {
            put_prefix(writer, |fields| put_command_fields(fields, command));
            writer.u8(WORK);
            work::put_command(writer, command);
        }
        Command::Transaction { commands } => {
            writer.u8(TRANSACTION);
            let commands = if inner { &[] } else { commands.as_slice() };
            writer.list(commands, |writer, command| put_command(writer, command, true));
        }
    }
}

fn take_command(reader: &mut Reader<'_>, inner: bool) -> Result<Command, DecodeError> {
    let mut fields = take_prefix(reader)?;
    let command = match reader.u8()? {
        INIT_GROUP => {
            Command::InitGroup { cluster_version: reader.var32()?, secret: reader.array()? }
        }
        TICK => Command::Tick,
        SWEEP => Command::Sweep,
        UPGRADE => {
            Command::Cluster(ClusterCommand::Upgrade { to: ClusterVersion(reader.var32()?) })
        }
        CONFIGURE => Command::Cluster(ClusterCommand::Configure {
            lease: reader.option_var()?.map(Millis),
            image_fallback: fields.field(IMAGE_FALLBACK, Reader::flag)?,
        }),
        REWIND_CLOCK => Command::Cluster(ClusterCommand::RewindClock { to: Millis(reader.var()?) }),
        PAUSE => Command::Cluster(ClusterCommand::Pause {
            tasks: reader.option(Reader::flag)?,
            pushes: reader.option(Reader::flag)?,
        }),
        CREATE_PROJECT => {
            let (name, mut quota) = (reader.text()?.into(), take_quota(reader)?);
            take_quota_fields(&mut fields, &mut quota)?;
            Command::CreateProject { name, quota }
        }
        UPDATE_QUOTA => {
            let mut patch = take_quota_patch(reader)?;
            take_patch_fields(&mut fields, &mut patch)?;
            Command::UpdateQuota { patch }
        }
        DELETE_PROJECT => Command::DeleteProject,
        CREATE_TOKEN => {
            let allow = take_permissions(&mut fields, TOKEN_ALLOW)?;
            Command::CreateToken { token: TokenRecord { allow, ..take_token(reader)? } }
        }
        SECURITY => Command::Security(security::take_command(reader)?),
        REVOKE_TOKEN => Command::RevokeToken { id: TokenId::new(reader.text()?) },
        EGRESS => Command::Egress(egress::take_command(reader)?),
        QUEUE => Command::Queue(queue_command::take_command(reader, &mut fields)?),
        ROUTING => Command::Routing(routing::take_command(reader)?),
        PUT_QUEUE => {
            let (queue, mut patch) = (take_queue(reader)?, take_patch(reader)?);
            take_queue_fields(&mut fields, &mut patch)?;
            Command::PutQueue { queue, patch }
        }
        DELETE_QUEUE => Command::DeleteQueue { queue: take_queue(reader)? },
        POST_MESSAGES => {
            let queue = take_queue(reader)?;
            let mut messages = reader.list(take_message)?;
            take_post_fields(&mut fields, &mut messages)?;
            Command::PostMessages { queue, messages }
        }
        RESERVE_MESSAGES => Command::ReserveMessages {
            queue: take_queue(reader)?,
            count: reader.var32()?,
            timeout: reader.option_var()?.map(Millis),
            delete: reader.flag()?,
        },
        ACK_MESSAGE => {
            Command::AckMessage { queue: take_queue(reader)?, handle: take_handle(reader)? }
        }
        ACK_MESSAGES => {
            let queue = take_queue(reader)?;
            Command::AckMessages { queue, handles: reader.list(take_handle)? }
        }
        TOUCH_MESSAGE => Command::TouchMessage {
            queue: take_queue(reader)?,
            message: MessageId(reader.fixed()?),
            reservation: take_reservation(reader)?,
            timeout: reader.option_var()?.map(Millis),
        },
        EXTEND_MESSAGE => Command::ExtendMessage {
            queue: take_queue(reader)?,
            message: MessageId(reader.fixed()?),
            reservation: take_reservation(reader)?,
            timeout: reader.option_var()?.map(Millis),
        },
        RELEASE_MESSAGE => Command::ReleaseMessage {
            queue: take_queue(reader)?,
            message: MessageId(reader.fixed()?),
            reservation: take_reservation(reader)?,
            delay: Millis(reader.var()?),
        },
        UNDO_RESERVE => {
            let queue = take_queue(reader)?;
            Command::UndoReserve { queue, held: reader.list(take_held)? }
        }
        CLEAR_QUEUE => Command::ClearQueue { queue: take_queue(reader)? },
        WORK => {
            let mut command = work::take_command(reader)?;
            take_command_fields(&mut fields, &mut command)?;
            Command::Work(command)
        }
        TRANSACTION if inner => {
            if reader.var()? != 0 {
                return Err(reader.malformed());
            }
            Command::Transaction { commands: Vec::new() }
        }
        TRANSACTION => {
            Command::Transaction { commands: reader.list(|reader| take_command(reader, true))? }
        }
        other => return Err(reader.unknown(other)),
    };
    fields.end()?;
    Ok(command)
}

pub(crate) fn take_queue(reader: &mut Reader<'_>) -> Result<QueueName, DecodeError> {
    reader.text().map(QueueName::new)
}

pub(crate) fn take_reservation(reader: &mut Reader<'_>) -> Result<ReservationId, DecodeError> {
    Ok(ReservationId(u128::from_be_bytes(reader.array()?)))
}

/// Without its permissions, which are an added field.
pub(crate) fn put_token(writer: &mut Writer, token: &TokenRecord) {
    writer.text(token.id.as_str());
    writer.raw(&token.secret_hash);
    writer.u8(match token.role {
        Role::Reader => 1,
        Role::Member => 2,
        Role::Owner => 3,
    });
    writer.text(&token.name);
    writer.option_var(token.expires_at.map(|at| at.0));
}

pub(crate) fn take_token(reader: &mut Reader<'_>) -> Result<TokenRecord, DecodeError> {
    Ok(TokenRecord {
        id: TokenId::new(reader.text()?),
        secret_hash: reader.array()?,
        role: match reader.u8()? {
            1 => Role::Reader,
            2 => Role::Member,
            3 => Role::Owner,
            other => return Err(reader.unknown(other)),
        },
        name: reader.text()?.into(),
        expires_at: reader.option_var()?.map(Millis),
        allow: Default::default(),
    })
}

/// Added to the number of a dead-letter change when one of the worker follows: without, a patch is written
/// as by 0.1.0, which knew no workers.
const WITH_WORKER: u8 = 4;

fn put_patch(writer: &mut Writer, patch: &QueuePatch) {
    writer.option_var(patch.message_timeout.map(|timeout| timeout.0));
    writer.option_var(patch.message_expiration.map(|expiration| expiration.0));
    let with_worker = if patch.worker.is_some() { WITH_WORKER } else { 0 };
    match &patch.dead_letter {
        None => writer.u8(with_worker),
        Some(DeadLetterPatch::Remove) => writer.u8(1 + with_worker),
        Some(DeadLetterPatch::Set { queue, max_reservations }) => {
            writer.u8(2 + with_worker);
            writer.option_text(queue.as_ref().map(QueueName::as_str));
            writer.option_var(max_reservations.map(u64::from));
        }
    }
    match &patch.worker {
        None => {}
        Some(WorkerPatch::Remove) => writer.u8(0),
        Some(WorkerPatch::Set(worker)) => {
            writer.u8(if worker.task.has_options() { 2 } else { 1 });
            put_trigger(writer, &worker.task);
        }
    }
}

fn take_patch(reader: &mut Reader<'_>) -> Result<QueuePatch, DecodeError> {
    let (message_timeout, message_expiration) = (reader.option_var()?, reader.option_var()?);
    let number = reader.u8()?;
    let dead_letter = match number % WITH_WORKER {
        _ if number >= 2 * WITH_WORKER => return Err(reader.unknown(number)),
        0 => None,
        1 => Some(DeadLetterPatch::Remove),
        2 => {
            let queue = reader.option_text()?.map(QueueName::new);
            let max_reservations = if reader.flag()? { Some(reader.var32()?) } else { None };
            Some(DeadLetterPatch::Set { queue, max_reservations })
        }
        _ => return Err(reader.unknown(number)),
    };
    let worker = match (number >= WITH_WORKER).then(|| reader.u8()).transpose()? {
        None => None,
        Some(0) => Some(WorkerPatch::Remove),
        Some(kind @ (1 | 2)) => {
            let task = take_trigger(reader, kind == 2)?;
            Some(WorkerPatch::Set(QueueWorker { task, batch: None }))
        }
        Some(other) => return Err(reader.unknown(other)),
    };
    Ok(QueuePatch {
        message_timeout: message_timeout.map(Millis),
        message_expiration: message_expiration.map(Millis),
        dead_letter,
        worker,
        ..QueuePatch::default()
    })
}

pub(crate) fn put_message(writer: &mut Writer, message: &NewMessage) {
    writer.slice(&message.body);
    writer.var(message.delay.0);
    writer.option_var(message.expiration.map(|expiration| expiration.0));
    writer.option_text(message.ordering_key.as_ref().map(OrderingKey::as_str));
}

pub(crate) fn take_message(reader: &mut Reader<'_>) -> Result<NewMessage, DecodeError> {
    Ok(NewMessage {
        body: reader.slice()?.to_vec(),
        delay: Millis(reader.var()?),
        expiration: reader.option_var()?.map(Millis),
        ordering_key: reader.option_text()?.map(OrderingKey::new),
        ..NewMessage::default()
    })
}

fn put_handle(writer: &mut Writer, handle: &Handle) {
    writer.fixed(handle.message.0);
    match handle.reservation {
        None => writer.u8(0),
        Some(reservation) => {
            writer.u8(1);
            writer.raw(&reservation.0.to_be_bytes());
        }
    }
}

fn take_held(reader: &mut Reader<'_>) -> Result<Held, DecodeError> {
    Ok(Held { message: MessageId(reader.fixed()?), reservation: take_reservation(reader)? })
}

fn take_handle(reader: &mut Reader<'_>) -> Result<Handle, DecodeError> {
    let message = MessageId(reader.fixed()?);
    let reservation = if reader.flag()? { Some(take_reservation(reader)?) } else { None };
    Ok(Handle { message, reservation })
}
