//! Messages of a store, and the indexes over them.
//!
//! Not here: bodies, but for their key. `M` store, position → row; `I` store, id → position, for
//! moved messages alone (all others stand at their id's sequence); `H` store, ordering key →
//! position of its oldest message. In `Index`: `R` store, position of what can be reserved;
//! `K` store, ordering key, position of what waits behind a head.
//! Invariants: `R` exists exactly for rows in state `Ready` with the default priority and no turn
//! (for the others see `flow.rs`); a message with an ordering key is
//! named by exactly one of `H` and `K`, and by `H` exactly if it is the oldest of its key, until it is
//! fanned out to the subscribers of a push queue.

use bessemer_model::{
    DeadLetterOrigin, Labels, MessageCounts, MessageId, Millis, OrderingKey, Position, Priority,
    QueueName, StoreId, SubscriberId, TaskId,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::message::{put_origin, take_origin};
use crate::codec::options::{put_labels, take_labels};
use crate::codec::security::{put_list_field, take_list_field};
use crate::fault::DecodeError;
use crate::tables::lineage::{Provenance, Redrive};
use crate::tables::number_key;
use crate::tables::prefixes::{Prefix, index, row};

const VERSION: u8 = 1;
/// Tags of the fields that format 2 added.
const POSTED_AT: u8 = 1;
const FIRST_DELIVERED_AT: u8 = 2;
const HAS_EXTRAS: u8 = 3;
const ORIGINAL_BYTES: u8 = 4;
const DEAD_LETTER: u8 = 5;
const ONLY: u8 = 6;
const LANES: u8 = 7;
const AVAILABLE_AT: u8 = 16;
const IS_RETURNED: u8 = 17;
const PRIORITY: u8 = 18;
const TIME_TO_RUN: u8 = 19;
const DELAY: u8 = 20;
const TIMEOUTS: u8 = 21;
const RELEASES: u8 = 22;
const BURIES: u8 = 23;
const KICKS: u8 = 24;
const LAST_GENERATION: u8 = 25;
const RECEIVED_AT: u8 = 26;
const ATTEMPT: u8 = 27;
const NEVER_EXPIRES: u8 = 28;
const LABELS: u8 = 29;
/// Added by format 3.
const TURN: u8 = 30;
const PUSH_NONCE: u8 = 40;
/// Added by format 4.
const STARTED_BY: u8 = 105;
const REDRIVE: u8 = 106;
/// Added by format 6.
const FAILING_SINCE: u8 = 107;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageRow {
    pub id: MessageId,
    /// All that counts towards the quota: its body, its extras, and `Details::original_bytes`.
    pub body_bytes: u64,
    pub state: MessageState,
    pub reserved_count: u32,
    /// A multiple of `EXPIRY_BUCKET`, or `Millis::NEVER`: then it is in no run.
    pub expires_at: Millis,
    /// First position of the run of messages it expires with.
    pub run: Position,
    pub ordering_key: Option<OrderingKey>,
    /// Where it stood in the queue it was a dead letter of.
    pub moved_from: Option<Position>,
    pub details: Details,
}

/// The fields that format 2 added. Each is optional and has a tag, so that others can follow.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Details {
    pub posted_at: Option<Millis>,
    pub first_delivered_at: Option<Millis>,
    /// It has a row under `extras_key`.
    pub has_extras: bool,
    /// It reports a failed push, whose body of this size is under `original_key` for a redrive.
    pub original_bytes: Option<u64>,
    pub dead_letter: Option<Box<DeadLetterOrigin>>,
    /// If there are any, only subscribers with these names get it. While it is `Failed`: those that
    /// it failed for, unless an error queue has its report.
    pub only: Vec<Box<str>>,
    /// Those of its deliveries, once it is fanned out.
    pub lanes: Vec<SubscriberId>,
    /// Where its age starts, if not at `posted_at`: the end of its first delay, or its move.
    pub available_at: Option<Millis>,
    /// Its last reservation in this queue was released or timed out, so the next is a redelivery.
    pub is_returned: bool,
    pub priority: Priority,
    /// Replaces the queue's reservation timeout.
    pub time_to_run: Option<Millis>,
    /// The delay of its post or of its last release.
    pub delay: Millis,
    pub counts: MessageCounts,
    /// The last reservation in this queue that has ended. An undone one never counts.
    pub last_generation: Option<u64>,
    /// When a receive last took it. `None` if another kind of reserve did.
    pub received_at: Option<Millis>,
    /// While it is reserved: the receive attempt whose first message it is.
    pub attempt: Option<Box<str>>,
    /// It was posted without an expiration, and gets none in another queue either.
    pub never_expires: bool,
    pub labels: Option<Box<Labels>>,
    /// Set only while it is ready, if it was rotated.
    pub turn: Option<Turn>,
    /// An input of its `webhook-id`; see `push/unique_id.rs`.
    pub push_nonce: u32,
    pub provenance: Provenance,
    /// When its queue's trigger first failed for it, since it arrived or was last buried.
    pub failing_since: Option<Millis>,
}

/// Locates the index entries of a rotated message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Turn {
    pub number: u64,
    /// `Details::waits_since` when it was rotated.
    pub waits_since: Millis,
}

impl Details {
    /// Since when it has been available in its queue. Unknown if that was at cluster version 1.
    pub fn waits_since(&self) -> Option<Millis> {
        self.available_at.or(self.posted_at)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageState {
    /// Can be reserved.
    Ready,
    /// Waits behind an older message of its ordering key.
    Parked,
    /// Waits for its time; the head of its key may be delayed, too.
    Delayed { until: Millis },
    /// Held under `generation`; every touch number up to `touch` is valid. A task holds it for as long as
    /// it has no end: `until` is `None` then.
    Reserved { until: Option<Millis>, generation: u64, touch: u16 },
    /// Set aside until it is kicked. It never expires, and it blocks its ordering key. `number` is
    /// its place in the burial order.
    Buried { number: u64 },
    /// Fanned out, with `open` unfinished deliveries. Its queue counts it as reserved.
    Pushing { open: u32 },
    /// Its deliveries have ended, and one has failed. It is kept for a redrive or, if an error queue
    /// has its report, only to be read by its id.
    Failed,
}

pub(crate) fn key(store: StoreId, position: Position) -> Vec<u8> {
    place_key(row::MESSAGE, store, position.0)
}

pub(crate) fn moved_key(store: StoreId, id: MessageId) -> Vec<u8> {
    place_key(row::MOVED_MESSAGE, store, id.0)
}

pub(crate) fn ready_key(store: StoreId, position: Position) -> Vec<u8> {
    place_key(index::READY_MESSAGE, store, position.0)
}

pub(crate) fn body_key(id: MessageId) -> Vec<u8> {
    id.0.to_be_bytes().to_vec()
}

pub(crate) fn extras_key(id: MessageId) -> Vec<u8> {
    [&id.0.to_be_bytes()[..], &[1]].concat()
}

pub(crate) fn original_key(id: MessageId) -> Vec<u8> {
    [&id.0.to_be_bytes()[..], &[2]].concat()
}

pub(crate) fn head_key(store: StoreId, ordering_key: &OrderingKey) -> Vec<u8> {
    let mut key = number_key(row::ORDERING_HEAD, store.0);
    key.extend_from_slice(ordering_key.as_str().as_bytes());
    key
}

/// The length goes before the ordering key, so that no key is the beginning of another.
pub fn parked_key(store: StoreId, ordering_key: &OrderingKey, position: Position) -> Vec<u8> {
    let text = ordering_key.as_str().as_bytes();
    let mut key = number_key(index::ORDERING_WAITER, store.0);
    key.push(u8::try_from(text.len()).expect("an ordering key was checked to be short"));
    key.extend_from_slice(text);
    key.extend_from_slice(&position.0.to_be_bytes());
    key
}

/// Where the number at the end of a parked key begins.
pub(crate) fn parked_position_at(key: &[u8]) -> usize {
    key.len().saturating_sub(8)
}

/// The key before which every `tag` key of `store` ends.
pub(crate) fn store_end(tag: Prefix, store: StoreId) -> Vec<u8> {
    number_key(tag, store.0 + 1)
}

fn place_key(tag: Prefix, store: StoreId, number: u64) -> Vec<u8> {
    let mut key = number_key(tag, store.0);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

impl MessageRow {
    pub fn is_fanned_out(&self) -> bool {
        matches!(self.state, MessageState::Pushing { .. } | MessageState::Failed)
    }

    /// Whether its push failed and no error queue has a copy, so that it waits for a redrive.
    pub fn is_kept(&self) -> bool {
        self.state == MessageState::Failed && !self.details.only.is_empty()
    }

    /// The queue whose dead letter it is.
    pub fn origin(&self) -> Option<&QueueName> {
        self.details.dead_letter.as_ref().map(|origin| &origin.queue)
    }

    /// The size of what a consumer gets.
    pub fn delivered_bytes(&self) -> u64 {
        self.body_bytes - self.details.original_bytes.unwrap_or(0)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(VERSION);
        writer.fixed(self.id.0);
        writer.var(self.body_bytes);
        match self.state {
            MessageState::Ready => writer.u8(1),
            MessageState::Parked => writer.u8(2),
            MessageState::Pushing { open } => {
                writer.u8(6);
                writer.var(open.into());
            }
            MessageState::Failed => writer.u8(7),
            MessageState::Buried { number } => {
                writer.u8(8);
                writer.var(number);
            }
            MessageState::Delayed { until } => {
                writer.u8(3);
                writer.var(until.0);
            }
            MessageState::Reserved { until, generation, touch } => {
                writer.u8(if until.is_some() { 4 } else { 5 });
                if let Some(until) = until {
                    writer.var(until.0);
                }
                writer.var(generation);
                writer.var(u64::from(touch));
            }
        }
        writer.var(u64::from(self.reserved_count));
        writer.var(self.expires_at.0);
        writer.var(self.run.0);
        writer.option_text(self.ordering_key.as_ref().map(OrderingKey::as_str));
        writer.option_var(self.moved_from.map(|position| position.0));
        let details = &self.details;
        writer.field(POSTED_AT, details.posted_at.map(|at| at.0), Writer::var);
        writer.field(FIRST_DELIVERED_AT, details.first_delivered_at.map(|at| at.0), Writer::var);
        writer.flag_field(HAS_EXTRAS, details.has_extras);
        writer.field(ORIGINAL_BYTES, details.original_bytes, Writer::var);
        writer.field(DEAD_LETTER, details.dead_letter.as_deref(), put_origin);
        put_list_field(&mut writer, ONLY, &details.only, |writer, name| writer.text(name));
        put_list_field(&mut writer, LANES, &details.lanes, |writer, lane| writer.var(lane.0));
        writer.field(AVAILABLE_AT, details.available_at.map(|at| at.0), Writer::var);
        writer.flag_field(IS_RETURNED, details.is_returned);
        writer.number_field(PRIORITY, details.priority.0.into(), Priority::DEFAULT.0.into());
        writer.field(TIME_TO_RUN, details.time_to_run.map(|time| time.0), Writer::var);
        writer.number_field(DELAY, details.delay.0, 0);
        writer.number_field(TIMEOUTS, details.counts.timeouts.into(), 0);
        writer.number_field(RELEASES, details.counts.releases.into(), 0);
        writer.number_field(BURIES, details.counts.buries.into(), 0);
        writer.number_field(KICKS, details.counts.kicks.into(), 0);
        writer.field(LAST_GENERATION, details.last_generation, Writer::var);
        writer.field(RECEIVED_AT, details.received_at.map(|at| at.0), Writer::var);
        writer.field(ATTEMPT, details.attempt.as_deref(), Writer::text);
        writer.flag_field(NEVER_EXPIRES, details.never_expires);
        writer.field(LABELS, details.labels.as_deref(), put_labels);
        writer.field(TURN, details.turn, |writer, turn| {
            writer.var(turn.number);
            writer.var(turn.waits_since.0);
        });
        writer.number_field(PUSH_NONCE, details.push_nonce.into(), 0);
        writer.field(STARTED_BY, details.provenance.started_by.map(|task| task.0), Writer::var);
        writer.field(REDRIVE, details.provenance.redrive.as_deref(), Redrive::put);
        writer.field(FAILING_SINCE, details.failing_since.map(|at| at.0), Writer::var);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<MessageRow, DecodeError> {
        let mut reader = Reader::new("message row", bytes);
        reader.version(VERSION)?;
        let row = MessageRow {
            id: MessageId(reader.fixed()?),
            body_bytes: reader.var()?,
            state: take_state(&mut reader)?,
            reserved_count: reader.var32()?,
            expires_at: Millis(reader.var()?),
            run: Position(reader.var()?),
            ordering_key: reader.option_text()?.map(OrderingKey::new),
            moved_from: reader.option_var()?.map(Position),
            details: take_details(&mut reader)?,
        };
        reader.end()?;
        Ok(row)
    }
}

#[inline]
fn take_details(reader: &mut Reader<'_>) -> Result<Details, DecodeError> {
    let posted_at = reader.field(POSTED_AT, Reader::var)?.map(Millis);
    let first_delivered_at = reader.field(FIRST_DELIVERED_AT, Reader::var)?.map(Millis);
    // Most messages have no other field.
    if reader.left() == 0 {
        return Ok(Details { posted_at, first_delivered_at, ..Details::default() });
    }
    Ok(Details {
        posted_at,
        first_delivered_at,
        has_extras: reader.flag_field(HAS_EXTRAS)?,
        original_bytes: reader.field(ORIGINAL_BYTES, Reader::var)?,
        dead_letter: reader.field(DEAD_LETTER, take_origin)?,
        only: take_list_field(reader, ONLY, |reader| reader.text().map(Into::into))?,
        lanes: take_list_field(reader, LANES, |reader| reader.var().map(SubscriberId))?,
        available_at: reader.field(AVAILABLE_AT, Reader::var)?.map(Millis),
        is_returned: reader.flag_field(IS_RETURNED)?,
        priority: Priority(take_small(reader, PRIORITY, Priority::DEFAULT.0)?),
        time_to_run: reader.field(TIME_TO_RUN, Reader::var)?.map(Millis),
        delay: Millis(reader.number_field(DELAY, 0)?),
        counts: MessageCounts {
            timeouts: take_small(reader, TIMEOUTS, 0)?,
            releases: take_small(reader, RELEASES, 0)?,
            buries: take_small(reader, BURIES, 0)?,
            kicks: take_small(reader, KICKS, 0)?,
        },
        last_generation: reader.field(LAST_GENERATION, Reader::var)?,
        received_at: reader.field(RECEIVED_AT, Reader::var)?.map(Millis),
        attempt: reader.field(ATTEMPT, Reader::text)?.map(Into::into),
        never_expires: reader.flag_field(NEVER_EXPIRES)?,
        labels: reader.field(LABELS, take_labels)?,
        turn: reader.field(TURN, |reader| {
            Ok(Turn { number: reader.var()?, waits_since: Millis(reader.var()?) })
        })?,
        push_nonce: take_small(reader, PUSH_NONCE, 0)?,
        provenance: Provenance {
            started_by: reader.field(STARTED_BY, Reader::var)?.map(TaskId),
            redrive: reader.field(REDRIVE, Redrive::take)?,
        },
        failing_since: reader.field(FAILING_SINCE, Reader::var)?.map(Millis),
    })
}

/// A `number_field` of 32 bits.
fn take_small(reader: &mut Reader<'_>, tag: u8, default: u32) -> Result<u32, DecodeError> {
    u32::try_from(reader.number_field(tag, default.into())?).map_err(|_| reader.malformed())
}

fn take_state(reader: &mut Reader<'_>) -> Result<MessageState, DecodeError> {
    Ok(match reader.u8()? {
        1 => MessageState::Ready,
        2 => MessageState::Parked,
        6 => MessageState::Pushing { open: reader.var32()? },
        7 => MessageState::Failed,
        8 => MessageState::Buried { number: reader.var()? },
        3 => MessageState::Delayed { until: Millis(reader.var()?) },
        number @ (4 | 5) => MessageState::Reserved {
            until: if number == 4 { Some(Millis(reader.var()?)) } else { None },
            generation: reader.var()?,
            touch: u16::try_from(reader.var()?).map_err(|_| reader.malformed())?,
        },
        other => return Err(reader.unknown(other)),
    })
}
