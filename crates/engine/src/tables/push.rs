//! Rows of push queues.
//!
//! Table `Row`: `d` store, position, lane → delivery · `h` store, subscriber → channel · `y` store,
//! slot → status of a finished message. Table `Index`: `j` project number, name → a push queue.
//!
//! A delivery's *lane* is its subscriber, or `SHARED` on a unicast queue. A channel reuses the
//! indexes of messages (`R`, `H`, `K`) under a store number of its own.
//! Invariant: a channel's counts are those of the deliveries that name it.

use bessemer_model::limits::PUSH_STATUSES_KEPT;
use bessemer_model::{MessageId, Millis, Position, QueueName, StoreId, SubscriberId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::prefixes::{index, row};
use crate::tables::stats::{Embedded, OldParked};
use crate::tables::{bytes_key, number_key};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LastAttempt {
    pub at: Millis,
    /// 0 without an HTTP response.
    pub status: u16,
    /// Empty after a success. May quote the subscriber's response.
    pub detail: Box<str>,
}

const VERSION: u8 = 1;
/// Tag of a channel's optional field.
const OLD_PARKED: u8 = 1;
/// Added by format 4.
const DELIVERED_AT: u8 = 95;
/// Tag of a delivery's optional field, added by format 5.
const IS_MINIMAL: u8 = 1;

pub(crate) fn listed_key(project: u64, queue: &QueueName) -> Vec<u8> {
    bytes_key(index::PUSH_QUEUE, project, queue.as_str().as_bytes())
}

pub(crate) fn delivery_key(store: StoreId, position: Position, lane: SubscriberId) -> Vec<u8> {
    bytes_key(
        row::PUSH_DELIVERY,
        store.0,
        [position.0.to_be_bytes(), lane.0.to_be_bytes()].as_flattened(),
    )
}

pub(crate) fn channel_prefix(store: StoreId) -> Vec<u8> {
    number_key(row::PUSH_CHANNEL, store.0)
}

pub(crate) fn channel_key(store: StoreId, subscriber: SubscriberId) -> Vec<u8> {
    bytes_key(row::PUSH_CHANNEL, store.0, &subscriber.0.to_be_bytes())
}

pub(crate) fn finished_prefix(store: StoreId) -> Vec<u8> {
    number_key(row::PUSH_STATUS, store.0)
}

/// The slot of the status with this `Finished::number`.
pub(crate) fn finished_key(store: StoreId, number: u64) -> Vec<u8> {
    bytes_key(row::PUSH_STATUS, store.0, &(number % PUSH_STATUSES_KEPT).to_be_bytes())
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum DeliveryState {
    /// Behind an older delivery with the same lane and ordering key.
    #[default]
    Parked,
    /// In its channel's ready index.
    Ready,
    /// A node may be sending it.
    Leased {
        until: Millis,
        generation: u64,
    },
    /// The subscriber answered 202, and has not acknowledged yet.
    Accepted {
        until: Millis,
        generation: u64,
    },
    /// For its retry.
    Waiting {
        until: Millis,
    },
    Delivered,
    Failed,
    /// Its subscriber was removed.
    Dropped,
}

impl DeliveryState {
    pub fn is_open(self) -> bool {
        !matches!(self, DeliveryState::Delivered | DeliveryState::Failed | DeliveryState::Dropped)
    }

    /// When its timer is due, if it has one.
    pub fn until(self) -> Option<Millis> {
        match self {
            DeliveryState::Leased { until, .. }
            | DeliveryState::Accepted { until, .. }
            | DeliveryState::Waiting { until } => Some(until),
            _ => None,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct DeliveryRow {
    pub state: DeliveryState,
    /// Who is to get it next, or got it last. Differs from the lane only on a unicast queue.
    pub channel: SubscriberId,
    /// Retries that were scheduled.
    pub round: u32,
    /// One per subscriber that was tried.
    pub tries: Vec<Try>,
    /// The receiver has refused this notification, and gets its minimal form. `Finished` omits it.
    pub is_minimal: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Try {
    pub subscriber: SubscriberId,
    pub count: u32,
    /// The delivery's `round` at `last`.
    pub round: u32,
    pub last: LastAttempt,
}

/// The deliveries that one subscriber, or any subscriber of a unicast queue, is to get.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ChannelRow {
    /// The store number of its ready index and its ordering keys.
    pub index: StoreId,
    /// No ready delivery is before this position.
    pub ready_from: Position,
    /// `ready + leased <= open`, the number of its unfinished deliveries.
    pub open: u64,
    pub ready: u64,
    pub leased: u32,
    pub delivered: u64,
    pub failures: u64,
    pub failures_in_a_row: u32,
    /// The log time, in microseconds, up to which its rate limit is used up.
    pub used_until_us: u64,
    /// Set exactly while it has a `Timer::Resume`.
    pub paused_until: Option<Millis>,
    pub last_failure: Option<LastAttempt>,
    pub old_parked: OldParked,
    /// The time of the last success. Kept only for notifications.
    pub delivered_at: Option<Millis>,
}

/// The status of a message that has left its queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Finished {
    pub message: MessageId,
    /// How many messages of the store finished before it.
    pub number: u64,
    pub deliveries: Vec<(SubscriberId, DeliveryRow)>,
}

fn put_last(writer: &mut Writer, last: &LastAttempt) {
    writer.var(last.at.0);
    writer.var(last.status.into());
    writer.text(&last.detail);
}

fn take_last(reader: &mut Reader<'_>) -> Result<LastAttempt, DecodeError> {
    let (at, status) = (Millis(reader.var()?), reader.var16()?);
    Ok(LastAttempt { at, status, detail: reader.text()?.into() })
}

impl DeliveryRow {
    fn put(&self, writer: &mut Writer) {
        writer.u8(match self.state {
            DeliveryState::Parked => 1,
            DeliveryState::Ready => 2,
            DeliveryState::Leased { .. } => 3,
            DeliveryState::Accepted { .. } => 4,
            DeliveryState::Waiting { .. } => 5,
            DeliveryState::Delivered => 6,
            DeliveryState::Failed => 7,
            DeliveryState::Dropped => 8,
        });
        self.state.until().into_iter().for_each(|until| writer.var(until.0));
        if let DeliveryState::Leased { generation, .. }
        | DeliveryState::Accepted { generation, .. } = self.state
        {
            writer.var(generation);
        }
        writer.var(self.channel.0);
        writer.var(self.round.into());
        writer.list(&self.tries, |writer, tried| {
            writer.var(tried.subscriber.0);
            writer.var(tried.count.into());
            writer.var(tried.round.into());
            put_last(writer, &tried.last);
        });
    }

    fn take(reader: &mut Reader<'_>) -> Result<DeliveryRow, DecodeError> {
        Ok(DeliveryRow {
            state: match reader.u8()? {
                1 => DeliveryState::Parked,
                2 => DeliveryState::Ready,
                3 => DeliveryState::Leased {
                    until: Millis(reader.var()?),
                    generation: reader.var()?,
                },
                4 => DeliveryState::Accepted {
                    until: Millis(reader.var()?),
                    generation: reader.var()?,
                },
                5 => DeliveryState::Waiting { until: Millis(reader.var()?) },
                6 => DeliveryState::Delivered,
                7 => DeliveryState::Failed,
                8 => DeliveryState::Dropped,
                other => return Err(reader.unknown(other)),
            },
            channel: SubscriberId(reader.var()?),
            round: reader.var32()?,
            tries: reader.list(|reader| {
                Ok(Try {
                    subscriber: SubscriberId(reader.var()?),
                    count: reader.var32()?,
                    round: reader.var32()?,
                    last: take_last(reader)?,
                })
            })?,
            is_minimal: false,
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(48);
        writer.u8(VERSION);
        self.put(&mut writer);
        writer.flag_field(IS_MINIMAL, self.is_minimal);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<DeliveryRow, DecodeError> {
        let mut reader = Reader::new("delivery row", bytes);
        reader.version(VERSION)?;
        let mut row = DeliveryRow::take(&mut reader)?;
        row.is_minimal = reader.flag_field(IS_MINIMAL)?;
        reader.end()?;
        Ok(row)
    }
}

impl ChannelRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(VERSION);
        for number in [
            self.index.0,
            self.ready_from.0,
            self.open,
            self.ready,
            self.leased.into(),
            self.delivered,
            self.failures,
            self.failures_in_a_row.into(),
            self.used_until_us,
        ] {
            writer.var(number);
        }
        writer.option_var(self.paused_until.map(|until| until.0));
        writer.option(self.last_failure.as_ref(), put_last);
        self.old_parked.put_field(&mut writer, OLD_PARKED);
        writer.field(DELIVERED_AT, self.delivered_at.map(|at| at.0), Writer::var);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<ChannelRow, DecodeError> {
        let mut reader = Reader::new("channel row", bytes);
        reader.version(VERSION)?;
        let row = ChannelRow {
            index: StoreId(reader.var()?),
            ready_from: Position(reader.var()?),
            open: reader.var()?,
            ready: reader.var()?,
            leased: reader.var32()?,
            delivered: reader.var()?,
            failures: reader.var()?,
            failures_in_a_row: reader.var32()?,
            used_until_us: reader.var()?,
            paused_until: reader.option_var()?.map(Millis),
            last_failure: reader.option(take_last)?,
            old_parked: OldParked::take_field(&mut reader, OLD_PARKED)?,
            delivered_at: reader.field(DELIVERED_AT, |reader| reader.var())?.map(Millis),
        };
        reader.end()?;
        Ok(row)
    }
}

impl Finished {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(VERSION);
        writer.fixed(self.message.0);
        writer.var(self.number);
        writer.list(&self.deliveries, |writer, (lane, delivery)| {
            writer.var(lane.0);
            delivery.put(writer);
        });
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Finished, DecodeError> {
        let mut reader = Reader::new("push status row", bytes);
        reader.version(VERSION)?;
        let row = Finished {
            message: MessageId(reader.fixed()?),
            number: reader.var()?,
            deliveries: reader
                .list(|reader| Ok((SubscriberId(reader.var()?), DeliveryRow::take(reader)?)))?,
        };
        reader.end()?;
        Ok(row)
    }
}
