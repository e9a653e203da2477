//! Versioned bytes of an outcome, as kept for keyed retries.
//!
//! Not here: message bodies. An outcome is stored with ids alone, and those of a post as a run, so
//! that a kept outcome stays small whatever was posted.

use bessemer_model::limits::POST_COUNT_MAX;
use bessemer_model::{
    MessageId, Millis, Outcome, ProjectId, QueueName, QueueSettings, ReservationId,
    ReservedMessage, ReservedOne, TokenId,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::fields::{put_prefix, take_prefix};
use crate::codec::queue_command::{
    CHANGED, KICK_FROM, put_move_task, put_posted, take_move_task, take_posted,
};
use crate::codec::quota::{put_quota, put_quota_fields, take_quota, take_quota_fields};
use crate::codec::security::{index_of, take_listed};
use crate::codec::{routing, work};
use crate::fault::DecodeError;
use crate::tables::queue::{put_settings, take_settings};

const DONE: u8 = 1;
const PROJECT_CREATED: u8 = 2;
const TOKEN_CREATED: u8 = 3;
const QUEUE_PUT: u8 = 4;
const QUEUE_DELETED: u8 = 5;
const POSTED: u8 = 6;
const RESERVED: u8 = 7;
const DELETED: u8 = 8;
const TOUCHED: u8 = 9;
const RELEASED: u8 = 10;
const CLEARED: u8 = 11;
const TRANSACTED: u8 = 12;
const QUOTA_UPDATED: u8 = 13;
const WORK: u8 = 14;
const EXTENDED: u8 = 15;
const REDRIVEN: u8 = 16;
/// A `Posted` whose ids are not consecutive, because of duplicates.
const POSTED_LIST: u8 = 20;
const POSTED_EACH: u8 = 21;
const RESERVED_ONE: u8 = 22;
const CHANGED_EACH: u8 = 23;
const KICKED: u8 = 24;
const MOVE: u8 = 25;

/// Appends `outcome`. An outcome of a transaction never holds another transaction's.
pub fn put_outcome(writer: &mut Writer, outcome: &Outcome) {
    match outcome {
        // A `Dispatch` has no idempotency key, and its leases must never be handed out twice.
        Outcome::Done | Outcome::Dispatched(_) => writer.u8(DONE),
        Outcome::Redriven { results } => {
            writer.u8(REDRIVEN);
            writer.list(results, |writer, one| writer.u8(index_of(&routing::REDRIVEN, one)));
        }
        Outcome::ProjectCreated { id } => {
            writer.u8(PROJECT_CREATED);
            writer.text(id.as_str());
        }
        Outcome::QuotaUpdated { quota } => {
            put_prefix(writer, |fields| put_quota_fields(fields, quota));
            writer.u8(QUOTA_UPDATED);
            put_quota(writer, quota);
        }
        Outcome::TokenCreated { id } => {
            writer.u8(TOKEN_CREATED);
            writer.text(id.as_str());
        }
        Outcome::QueuePut { settings, created } => {
            writer.u8(QUEUE_PUT);
            put_settings(writer, settings);
            writer.u8(u8::from(*created));
        }
        Outcome::QueueDeleted => writer.u8(QUEUE_DELETED),
        Outcome::Posted { ids } if is_run(ids) => {
            writer.u8(POSTED);
            put_run(writer, ids);
        }
        Outcome::Posted { ids } => {
            writer.u8(POSTED_LIST);
            writer.list(ids, |writer, id| writer.fixed(id.0));
        }
        Outcome::PostedEach { results } => {
            writer.u8(POSTED_EACH);
            writer.list(results, put_posted);
        }
        Outcome::ReservedOne(one) => {
            writer.u8(RESERVED_ONE);
            writer.text(one.queue.as_str());
            writer.var(one.time_to_run.0);
            put_reserved(writer, &one.message);
        }
        Outcome::Changed { results } => {
            writer.u8(CHANGED_EACH);
            writer.list(results, |writer, one| writer.u8(index_of(&CHANGED, one)));
        }
        Outcome::Kicked { count, from } => {
            writer.u8(KICKED);
            writer.var(u64::from(*count));
            writer.u8(index_of(&KICK_FROM, from));
        }
        Outcome::Move(task) => {
            writer.u8(MOVE);
            put_move_task(writer, task);
        }
        Outcome::Reserved { messages } => {
            writer.u8(RESERVED);
            writer.list(messages, put_reserved);
        }
        Outcome::Deleted { count } => {
            writer.u8(DELETED);
            writer.var(u64::from(*count));
        }
        Outcome::Touched { reservation } => {
            writer.u8(TOUCHED);
            writer.raw(&reservation.0.to_be_bytes());
        }
        Outcome::Extended => writer.u8(EXTENDED),
        Outcome::Released => writer.u8(RELEASED),
        Outcome::Cleared => writer.u8(CLEARED),
        Outcome::Work(outcome) => {
            writer.u8(WORK);
            work::put_outcome(writer, outcome);
        }
        Outcome::Transacted { outcomes } => {
            writer.u8(TRANSACTED);
            writer.var(outcomes.len() as u64);
            for outcome in outcomes {
                put_outcome(writer, outcome);
            }
        }
    }
}

fn is_run(ids: &[MessageId]) -> bool {
    ids.is_sorted_by(|one, next| one.0.checked_add(1) == Some(next.0))
}

/// Consecutive ids: their number and the first say all.
fn put_run(writer: &mut Writer, ids: &[MessageId]) {
    assert!(ids.len() <= POST_COUNT_MAX, "a post was checked to be no longer");
    writer.var(ids.len() as u64);
    if let Some(first) = ids.first() {
        writer.fixed(first.0);
    }
}

fn take_run(reader: &mut Reader<'_>) -> Result<Vec<MessageId>, DecodeError> {
    let count = reader.var()?;
    if count > POST_COUNT_MAX as u64 {
        return Err(reader.malformed());
    }
    if count == 0 {
        return Ok(Vec::new());
    }
    let first = reader.fixed()?;
    let end = first.checked_add(count).ok_or(reader.malformed())?;
    Ok((first..end).map(MessageId).collect())
}

/// Reads one outcome. `inner` outcomes may not be a transaction's.
pub fn take_outcome(reader: &mut Reader<'_>, inner: bool) -> Result<Outcome, DecodeError> {
    let mut fields = take_prefix(reader)?;
    let outcome = match reader.u8()? {
        DONE => Outcome::Done,
        REDRIVEN => Outcome::Redriven {
            results: reader.list(|reader| take_listed(reader, &routing::REDRIVEN))?,
        },
        PROJECT_CREATED => Outcome::ProjectCreated { id: ProjectId::new(reader.text()?) },
        QUOTA_UPDATED => {
            let mut quota = take_quota(reader)?;
            take_quota_fields(&mut fields, &mut quota)?;
            Outcome::QuotaUpdated { quota }
        }
        TOKEN_CREATED => Outcome::TokenCreated { id: TokenId::new(reader.text()?) },
        QUEUE_PUT => {
            let settings: QueueSettings = take_settings(reader)?;
            Outcome::QueuePut { settings, created: reader.flag()? }
        }
        QUEUE_DELETED => Outcome::QueueDeleted,
        POSTED => Outcome::Posted { ids: take_run(reader)? },
        POSTED_LIST => match reader.list(|reader| reader.fixed().map(MessageId))? {
            // Each value has one form.
            ids if is_run(&ids) => return Err(reader.malformed()),
            ids => Outcome::Posted { ids },
        },
        POSTED_EACH => Outcome::PostedEach { results: reader.list(take_posted)? },
        RESERVED_ONE => Outcome::ReservedOne(Box::new(ReservedOne {
            queue: QueueName::new(reader.text()?),
            time_to_run: Millis(reader.var()?),
            message: take_reserved(reader)?,
        })),
        CHANGED_EACH => {
            Outcome::Changed { results: reader.list(|reader| take_listed(reader, &CHANGED))? }
        }
        KICKED => {
            Outcome::Kicked { count: reader.var32()?, from: take_listed(reader, &KICK_FROM)? }
        }
        MOVE => Outcome::Move(Box::new(take_move_task(reader)?)),
        RESERVED => {
            let count = reader.var()?;
            let mut messages = Vec::new();
            for _ in 0..count {
                messages.push(take_reserved(reader)?);
            }
            Outcome::Reserved { messages }
        }
        DELETED => Outcome::Deleted { count: reader.var32()? },
        TOUCHED => Outcome::Touched { reservation: take_reservation(reader)? },
        EXTENDED => Outcome::Extended,
        RELEASED => Outcome::Released,
        CLEARED => Outcome::Cleared,
        WORK => Outcome::Work(work::take_outcome(reader)?),
        TRANSACTED if !inner => {
            let count = reader.var()?;
            let mut outcomes = Vec::new();
            for _ in 0..count {
                outcomes.push(take_outcome(reader, true)?);
            }
            Outcome::Transacted { outcomes }
        }
        other => return Err(reader.unknown(other)),
    };
    fields.end()?;
    Ok(outcome)
}

fn put_reserved(writer: &mut Writer, message: &ReservedMessage) {
    writer.fixed(message.id.0);
    writer.var(u64::from(message.reserved_count));
    writer.raw(&message.reservation.0.to_be_bytes());
}

fn take_reserved(reader: &mut Reader<'_>) -> Result<ReservedMessage, DecodeError> {
    Ok(ReservedMessage {
        id: MessageId(reader.fixed()?),
        body: None,
        reserved_count: reader.var32()?,
        reservation: take_reservation(reader)?,
        metadata: Default::default(),
    })
}

fn take_reservation(reader: &mut Reader<'_>) -> Result<ReservationId, DecodeError> {
    Ok(ReservationId(u128::from_be_bytes(reader.array()?)))
}
