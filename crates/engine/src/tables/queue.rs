//! Queues: settings, counters, and which store holds their messages.
//!
//! Not here: messages. `Q` project number, name → row; `S` store → whose it is. In `Index`: `q` project
//! number, name: the queue has a worker.
//! Invariants: size = ready + parked + delayed + reserved + buried + failed messages of the store; bytes = their
//! bodies; `S` exists exactly for the store of a live queue.

use std::sync::Arc;

use bessemer_model::{
    DeadLetter, Millis, Position, ProjectId, QueueName, QueueOptions, QueueSettings, QueueWorker,
    StoreId,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::options::{put_queue_options, take_queue_options};
use crate::codec::push::{put_alert, put_push, take_alert, take_push};
use crate::codec::work_values::{put_trigger, take_trigger};
use crate::fault::DecodeError;
use crate::tables::flow::{Flow, Rotation};
use crate::tables::prefixes::{index, row};
use crate::tables::stats::{Embedded, OldParked, QueueCounters, QueueRings};
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;
/// Tags of the fields that format 2 added.
const ALERTED_SIZE: u8 = 1;
const TURN: u8 = 2;
const FAILED: u8 = 3;
const FINISHED: u8 = 4;
const COUNTERS: u8 = 5;
const OLD_PARKED: u8 = 6;
const FLOW: u8 = 7;
/// Added by format 3.
const ROTATION: u8 = 8;
const RINGS: u8 = 19;
const HAS_DEDUPLICATION_IDS: u8 = 20;
/// Added by format 6.
const KEPT: u8 = 21;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueRow {
    pub store: StoreId,
    pub settings: QueueSettings,
    /// Messages that ever came into the queue, by post or as dead letters. Never falls.
    pub total: u64,
    /// Messages in the queue now.
    pub size: u64,
    /// Bytes of their bodies.
    pub bytes: u64,
    pub reserved: u64,
    pub delayed: u64,
    /// No ready message with the default priority is before this position: where a cold window begins to read.
    pub ready_from: Position,
    /// The run of messages that expire together which the youngest message is of.
    pub tail: Option<ExpiryTail>,
    /// `size` when the alerts were last evaluated; 0 without alerts.
    pub alerted_size: u64,
    /// The store has ever remembered a deduplication id.
    pub has_deduplication_ids: bool,
    pub push: PushCounts,
    pub counters: QueueCounters,
    pub rings: QueueRings,
    pub old_parked: OldParked,
    pub flow: Flow,
}

/// All 0 for a pull queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PushCounts {
    /// Dispatches that fanned out or leased something.
    pub turn: u64,
    /// Messages in the state `Failed`. They are part of `size`, which users see without them.
    pub failed: u64,
    /// Those of `failed` that wait for a redrive of this queue: see `MessageRow::is_kept`.
    pub kept: u64,
    /// Messages of the store that left it after their deliveries.
    pub finished: u64,
}

/// Names the run of messages a new one joins if it expires with them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExpiryTail {
    pub due: Millis,
    /// First position of the run, which names its row.
    pub first: Position,
}

/// Whose store it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoreOwner {
    pub number: u64,
    pub project: ProjectId,
    pub queue: QueueName,
}

pub(crate) fn key(number: u64, queue: &QueueName) -> Vec<u8> {
    bytes_key(row::QUEUE, number, queue.as_str().as_bytes())
}

/// Begins every key of the project's queues; the name follows.
pub(crate) fn prefix(number: u64) -> Vec<u8> {
    number_key(row::QUEUE, number)
}

pub(crate) fn worker_key(number: u64, queue: &QueueName) -> Vec<u8> {
    bytes_key(index::TRIGGER_QUEUE, number, queue.as_str().as_bytes())
}

pub(crate) fn store_key(store: StoreId) -> Vec<u8> {
    number_key(row::STORE, store.0)
}

impl QueueRow {
    /// An empty queue over a new store.
    pub fn new(store: StoreId, settings: QueueSettings) -> QueueRow {
        QueueRow {
            store,
            settings,
            total: 0,
            size: 0,
            bytes: 0,
            reserved: 0,
            delayed: 0,
            ready_from: Position(0),
            tail: None,
            alerted_size: 0,
            has_deduplication_ids: false,
            push: PushCounts::default(),
            counters: QueueCounters::default(),
            rings: QueueRings::default(),
            old_parked: OldParked::default(),
            flow: Flow::default(),
        }
    }

    /// Messages that are ready, or wait for an older one of their ordering key.
    pub fn unsent(&self) -> u64 {
        self.size - self.reserved - self.delayed - self.flow.buried.count - self.push.failed
    }

    /// A timer removes a pause at its end.
    pub fn is_paused(&self) -> bool {
        self.settings.options.pause.is_some()
    }

    /// No more messages than these could be reserved now.
    pub fn reservable_max(&self) -> u64 {
        // The messages of a push queue belong to its subscribers.
        if self.settings.push.is_some() || self.is_paused() { 0 } else { self.unsent() }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(128);
        writer.u8(VERSION);
        writer.fixed(self.store.0);
        put_settings(&mut writer, &self.settings);
        for amount in [self.total, self.size, self.bytes, self.reserved, self.delayed] {
            writer.var(amount);
        }
        writer.var(self.ready_from.0);
        match self.tail {
            None => writer.u8(0),
            Some(tail) => {
                writer.u8(1);
                writer.var(tail.due.0);
                writer.var(tail.first.0);
            }
        }
        writer.number_field(ALERTED_SIZE, self.alerted_size, 0);
        writer.number_field(TURN, self.push.turn, 0);
        writer.number_field(FAILED, self.push.failed, 0);
        writer.number_field(FINISHED, self.push.finished, 0);
        self.counters.put_field(&mut writer, COUNTERS);
        self.old_parked.put_field(&mut writer, OLD_PARKED);
        self.flow.put_field(&mut writer, FLOW);
        self.flow.rotation.put_field(&mut writer, ROTATION);
        self.rings.put_field(&mut writer, RINGS);
        writer.flag_field(HAS_DEDUPLICATION_IDS, self.has_deduplication_ids);
        writer.number_field(KEPT, self.push.kept, 0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<QueueRow, DecodeError> {
        let mut reader = Reader::new("queue row", bytes);
        reader.version(VERSION)?;
        let mut row = QueueRow {
            store: StoreId(reader.fixed()?),
            settings: take_settings(&mut reader)?,
            total: reader.var()?,
            size: reader.var()?,
            bytes: reader.var()?,
            reserved: reader.var()?,
            delayed: reader.var()?,
            ready_from: Position(reader.var()?),
            tail: if reader.flag()? {
                Some(ExpiryTail { due: Millis(reader.var()?), first: Position(reader.var()?) })
            } else {
                None
            },
            alerted_size: reader.number_field(ALERTED_SIZE, 0)?,
            push: PushCounts {
                turn: reader.number_field(TURN, 0)?,
                failed: reader.number_field(FAILED, 0)?,
                finished: reader.number_field(FINISHED, 0)?,
                kept: 0,
            },
            counters: QueueCounters::take_field(&mut reader, COUNTERS)?,
            old_parked: OldParked::take_field(&mut reader, OLD_PARKED)?,
            flow: {
                let flow = Flow::take_field(&mut reader, FLOW)?;
                Flow { rotation: Rotation::take_field(&mut reader, ROTATION)?, ..flow }
            },
            rings: QueueRings::take_field(&mut reader, RINGS)?,
            has_deduplication_ids: reader.flag_field(HAS_DEDUPLICATION_IDS)?,
        };
        row.push.kept = reader.number_field(KEPT, 0)?;
        reader.end()?;
        Ok(row)
    }
}

/// What follows the times. A queue without a worker is written as by 0.1.0, which had none.
const HAS_DEAD_LETTER: u8 = 1;
const HAS_WORKER: u8 = 2;
const HAS_PUSH: u8 = 4;
const HAS_ALERTS: u8 = 8;
const HAS_OPTIONS: u8 = 16;
const HAS_BATCH: u8 = 32;
/// Added by format 7.
const HAS_TASK_OPTIONS: u8 = 64;

pub(crate) fn put_settings(writer: &mut Writer, settings: &QueueSettings) {
    let QueueSettings {
        message_timeout,
        message_expiration,
        dead_letter,
        worker,
        push,
        alerts,
        options,
    } = settings;
    let has_options = *options != QueueOptions::default();
    let batch = worker.as_ref().and_then(|worker| worker.batch);
    writer.var(message_timeout.0);
    writer.var(message_expiration.0);
    let has = |is: bool, bit| if is { bit } else { 0 };
    writer.u8(has(dead_letter.is_some(), HAS_DEAD_LETTER)
        | has(worker.is_some(), HAS_WORKER)
        | has(push.is_some(), HAS_PUSH)
        | has(!alerts.is_empty(), HAS_ALERTS)
        | has(batch.is_some(), HAS_BATCH)
        | has(worker.as_ref().is_some_and(|it| it.task.has_options()), HAS_TASK_OPTIONS)
        | has(has_options, HAS_OPTIONS));
    if let Some(dead_letter) = dead_letter {
        writer.text(dead_letter.queue.as_str());
        writer.var(u64::from(dead_letter.max_reservations));
    }
    if let Some(worker) = worker {
        put_trigger(writer, &worker.task);
    }
    if let Some(batch) = batch {
        writer.var(batch.into());
    }
    if let Some(push) = push {
        put_push(writer, push);
    }
    if !alerts.is_empty() {
        writer.list(alerts, put_alert);
    }
    if has_options {
        put_queue_options(writer, options);
    }
}

pub(crate) fn take_settings(reader: &mut Reader<'_>) -> Result<QueueSettings, DecodeError> {
    let (message_timeout, message_expiration) = (Millis(reader.var()?), Millis(reader.var()?));
    let has = reader.u8()?;
    if has >= 2 * HAS_TASK_OPTIONS || has & (HAS_TASK_OPTIONS | HAS_WORKER) == HAS_TASK_OPTIONS {
        return Err(reader.unknown(has));
    }
    let dead_letter = if has & HAS_DEAD_LETTER != 0 {
        let queue = QueueName::new(reader.text()?);
        Some(DeadLetter { queue, max_reservations: reader.var32()? })
    } else {
        None
    };
    let task = (has & HAS_WORKER != 0).then(|| take_trigger(reader, has & HAS_TASK_OPTIONS != 0));
    let mut worker = task.transpose()?.map(|task| QueueWorker { task, batch: None });
    if has & HAS_BATCH != 0 {
        let worker = worker.as_mut().ok_or_else(|| reader.malformed())?;
        worker.batch = Some(reader.var32()?);
    }
    let push = if has & HAS_PUSH != 0 { Some(Arc::new(take_push(reader)?)) } else { None };
    let alerts = if has & HAS_ALERTS != 0 { reader.list(take_alert)? } else { Vec::new() };
    let has_options = has & HAS_OPTIONS != 0;
    let options = if has_options { take_queue_options(reader)? } else { QueueOptions::default() };
    if alerts.is_empty() && has & HAS_ALERTS != 0
        || has_options && options == QueueOptions::default()
    {
        // Each value has one form.
        return Err(reader.malformed());
    }
    Ok(QueueSettings {
        message_timeout,
        message_expiration,
        dead_letter,
        worker,
        push,
        alerts,
        options,
    })
}

impl StoreOwner {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.fixed(self.number);
        writer.text(self.project.as_str());
        writer.text(self.queue.as_str());
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<StoreOwner, DecodeError> {
        let mut reader = Reader::new("store row", bytes);
        reader.version(VERSION)?;
        let owner = StoreOwner {
            number: reader.fixed()?,
            project: ProjectId::new(reader.text()?),
            queue: QueueName::new(reader.text()?),
        };
        reader.end()?;
        Ok(owner)
    }
}
