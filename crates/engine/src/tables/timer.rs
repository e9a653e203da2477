//! Timers: everything that happens at a time, in the order in which it is due.
//!
//! Not here: what happens (`settle.rs`). In `Index`: `T` due, kind, subject → nothing, or the run
//! of an expiry. Ordered by due, then kind, then subject: at the same millisecond reservations
//! lapse first, then delays end, then retry keys, then messages expire, then tasks begin to wait, old ones
//! are forgotten, slots of schedules come, packages and lost runners go, tasks
//! are late, push deliveries time out or are retried, and paused subscribers and queues resume.
//! Invariant: no timer is due before the log time.

use bessemer_model::work::task_group::TaskGroupId;
use bessemer_model::{
    CodeId, Millis, PackageId, Position, RunnerId, ScheduleId, StoreId, SubscriberId, TaskId,
};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::prefixes::index;
use crate::tables::{deduplication, reference, task_key};

const VERSION: u8 = 1;

/// Before `SLOT`, so that a run is not skipped for a task that expires at the same moment.
const TASK_EXPIRY: u8 = 0;
const LAPSE: u8 = 1;
const DELAY: u8 = 2;
const RETRY: u8 = 3;
const EXPIRY: u8 = 4;
const TASK: u8 = 5;
const ENDED: u8 = 6;
const SLOT: u8 = 7;
const PACKAGE: u8 = 8;
const RUNNER: u8 = 9;
const START: u8 = 10;
const PUSH: u8 = 11;
const RESUME: u8 = 12;
const UNPAUSE: u8 = 13;
const FORGET: u8 = 20;
const STATUSES: u8 = 21;
const ADOPT_STATUSES: u8 = 22;
const HISTORY: u8 = 23;
const INDEX_PACKAGES: u8 = 24;
const RATE: u8 = 30;
const KEY: u8 = 31;
const KEYS: u8 = 32;
const TASK_GROUP: u8 = 33;
const ADOPT: u8 = 34;
const REFERENCE: u8 = 40;
const REFERENCE_PARTS: u8 = 41;
const JOURNAL: u8 = 110;
const STREAM: u8 = 170;
const FUNCTION_HISTORY: u8 = 150;
const ONCE: u8 = 151;
const LIMIT: u8 = 152;
const SHARED_KEY: u8 = 153;
const KEY_SETTINGS: u8 = 154;
const ADOPT_HISTORY: u8 = 160;
const BATCH: u8 = 175;
const FAMILY: u8 = 176;
const OWED_HOOKS: u8 = 190;

/// What is to happen, and when.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Timer {
    /// A reservation ends.
    Lapse { due: Millis, store: StoreId, position: Position },
    /// A delayed message's time comes.
    Delay { due: Millis, store: StoreId, position: Position },
    /// The outcome of a keyed request is forgotten.
    Retry { due: Millis, number: u64, key: Box<str> },
    /// A run of messages expires; `first` names the run.
    Expiry { due: Millis, store: StoreId, first: Position },
    /// A delayed task's time comes.
    Task { due: Millis, task: TaskId },
    /// A task is cancelled unless it has started.
    TaskExpiry { due: Millis, task: TaskId },
    /// A task that ended before cluster version 3 expires.
    Ended { due: Millis, task: TaskId },
    /// A slot of a schedule comes; one that has ended is forgotten.
    Slot { due: Millis, schedule: ScheduleId },
    /// A package that no code has goes.
    Package { due: Millis, package: PackageId },
    /// A runner is forgotten, if it was not heard since it had joined so often.
    Runner { due: Millis, joins: u64, runner: RunnerId },
    /// A task is to run by now.
    Start { due: Millis, task: TaskId },
    /// A delivery's lease ends, its time to acknowledge ends, or its retry is due.
    Push { due: Millis, store: StoreId, position: Position, lane: SubscriberId },
    /// A deduplication id is forgotten.
    Forget { due: Millis, key: deduplication::Key },
    /// A subscriber's pause ends.
    Resume { due: Millis, store: StoreId, subscriber: SubscriberId },
    /// A queue's pause ends.
    Unpause { due: Millis, store: StoreId },
    /// A store's oldest push statuses may have expired.
    Statuses { due: Millis, store: StoreId },
    /// A store's push statuses of cluster version 2 come under the limits of version 3.
    AdoptStatuses { due: Millis, store: StoreId },
    /// A project's finished tasks may have expired, or exceed its quotas.
    History { due: Millis, project: u64 },
    /// Packages of cluster version 2 are indexed by their digest.
    IndexPackages { due: Millis, from: PackageId },
    /// A task group is not sealed in time or expires, or its cancellation or deletion continues.
    TaskGroup { due: Millis, group: TaskGroupId },
    /// A code's rate limit allows a start again.
    Rate { due: Millis, code: CodeId },
    /// A code's tasks without a key have waited long enough for their batch to fill.
    Batch { due: Millis, code: CodeId },
    /// A key's rate limit allows a start again, or an idle key is forgotten.
    Key { due: Millis, code: CodeId, key: Box<str> },
    /// A code's changed limits, or its deletion, reach more keys. The value is the first of them.
    Keys { due: Millis, code: CodeId },
    /// A new code package's settings reach more waiting tasks. The value is the first of them.
    Adopt { due: Millis, code: CodeId },
    /// A reference expires.
    Reference { due: Millis, project: u64, name: Box<str> },
    /// More parts of a deleted reference are deleted. The value is the first key.
    ReferenceParts { due: Millis, number: u64 },
    /// More steps of a deleted journal are deleted. The value is how many are left.
    Journal { due: Millis, number: u64 },
    /// More chunks of a deleted stream are deleted. The value is its parent and the first of them.
    Stream { due: Millis, number: u64 },
    /// A function's finished tasks may have expired.
    FunctionHistory { due: Millis, project: u64, code: CodeId },
    /// The `once` value of a deleted task is forgotten.
    Once { due: Millis, project: u64, digest: [u8; 16] },
    /// More tasks of older cluster versions come under the rules of version 6. The value is the last.
    AdoptHistory { due: Millis, from: TaskId },
    /// A shared limit's rate or backoff allows a start again.
    Limit { due: Millis, limit: u64 },
    /// An idle key of a shared limit is forgotten.
    SharedKey { due: Millis, limit: u64, key: Box<str> },
    /// More key settings of a deleted code or shared limit are deleted.
    KeySettings { due: Millis, project: u64, scope: u64 },
    /// More descendants of a superseded job are cancelled. The value is the key of the first.
    Family { due: Millis, family: TaskId },
    /// More tasks that were cancelled before a function's registration get its hooks. The value is
    /// the key of the first.
    OwedHooks { due: Millis, code: CodeId },
}

/// A run of messages that expire together: those between two positions that name it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ExpiryRun {
    pub last: Position,
    /// Messages of the run that are still there; never 0.
    pub live: u64,
    /// Settled up to here.
    pub cursor: Position,
}

impl Timer {
    pub fn due(&self) -> Millis {
        match self {
            Timer::Lapse { due, .. }
            | Timer::Delay { due, .. }
            | Timer::Retry { due, .. }
            | Timer::Expiry { due, .. }
            | Timer::Task { due, .. }
            | Timer::TaskExpiry { due, .. }
            | Timer::Ended { due, .. }
            | Timer::Slot { due, .. }
            | Timer::Package { due, .. }
            | Timer::Runner { due, .. }
            | Timer::Push { due, .. }
            | Timer::Forget { due, .. }
            | Timer::Resume { due, .. }
            | Timer::Unpause { due, .. }
            | Timer::Statuses { due, .. }
            | Timer::AdoptStatuses { due, .. }
            | Timer::TaskGroup { due, .. }
            | Timer::History { due, .. }
            | Timer::Rate { due, .. }
            | Timer::Batch { due, .. }
            | Timer::Key { due, .. }
            | Timer::Keys { due, .. }
            | Timer::Adopt { due, .. }
            | Timer::OwedHooks { due, .. }
            | Timer::Reference { due, .. }
            | Timer::ReferenceParts { due, .. }
            | Timer::Journal { due, .. }
            | Timer::Stream { due, .. }
            | Timer::Family { due, .. }
            | Timer::FunctionHistory { due, .. }
            | Timer::Once { due, .. }
            | Timer::AdoptHistory { due, .. }
            | Timer::Limit { due, .. }
            | Timer::SharedKey { due, .. }
            | Timer::KeySettings { due, .. }
            | Timer::IndexPackages { due, .. }
            | Timer::Start { due, .. } => *due,
        }
    }

    fn kind_and_subject(&self) -> (u8, u64) {
        match self {
            Timer::Lapse { store, .. } => (LAPSE, store.0),
            Timer::Delay { store, .. } => (DELAY, store.0),
            Timer::Retry { number, .. } => (RETRY, *number),
            Timer::Expiry { store, .. } => (EXPIRY, store.0),
            Timer::Task { task, .. } => (TASK, task.0),
            Timer::TaskExpiry { task, .. } => (TASK_EXPIRY, task.0),
            Timer::Ended { task, .. } => (ENDED, task.0),
            Timer::Slot { schedule, .. } => (SLOT, schedule.0),
            Timer::Package { package, .. } => (PACKAGE, package.0),
            Timer::Runner { joins, .. } => (RUNNER, *joins),
            Timer::Start { task, .. } => (START, task.0),
            Timer::Push { store, .. } => (PUSH, store.0),
            Timer::Forget { key, .. } => (FORGET, key.store.0),
            Timer::Resume { store, .. } => (RESUME, store.0),
            Timer::Unpause { store, .. } => (UNPAUSE, store.0),
            Timer::Statuses { store, .. } => (STATUSES, store.0),
            Timer::AdoptStatuses { store, .. } => (ADOPT_STATUSES, store.0),
            Timer::TaskGroup { group, .. } => (TASK_GROUP, group.0),
            Timer::History { project, .. } => (HISTORY, *project),
            Timer::Rate { code, .. } => (RATE, code.0),
            Timer::Batch { code, .. } => (BATCH, code.0),
            Timer::Key { code, .. } => (KEY, code.0),
            Timer::Keys { code, .. } => (KEYS, code.0),
            Timer::Adopt { code, .. } => (ADOPT, code.0),
            Timer::OwedHooks { code, .. } => (OWED_HOOKS, code.0),
            Timer::Reference { project, .. } => (REFERENCE, *project),
            Timer::ReferenceParts { number, .. } => (REFERENCE_PARTS, *number),
            Timer::Journal { number, .. } => (JOURNAL, *number),
            Timer::Stream { number, .. } => (STREAM, *number),
            Timer::Family { family, .. } => (FAMILY, family.0),
            Timer::FunctionHistory { project, .. } => (FUNCTION_HISTORY, *project),
            Timer::Once { project, .. } => (ONCE, *project),
            Timer::AdoptHistory { from, .. } => (ADOPT_HISTORY, from.0),
            Timer::Limit { limit, .. } => (LIMIT, *limit),
            Timer::SharedKey { limit, .. } => (SHARED_KEY, *limit),
            Timer::KeySettings { project, .. } => (KEY_SETTINGS, *project),
            Timer::IndexPackages { from, .. } => (INDEX_PACKAGES, from.0),
        }
    }

    pub fn key(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(32);
        writer.raw(&index::TIMER);
        writer.fixed(self.due().0);
        let (kind, subject) = self.kind_and_subject();
        writer.u8(kind);
        writer.fixed(subject);
        match self {
            Timer::Lapse { position, .. } | Timer::Delay { position, .. } => {
                writer.fixed(position.0);
            }
            Timer::Retry { key, .. } | Timer::Key { key, .. } | Timer::SharedKey { key, .. } => {
                writer.raw(key.as_bytes())
            }
            Timer::FunctionHistory { code, .. } => writer.fixed(code.0),
            Timer::Once { digest, .. } => writer.raw(digest),
            Timer::KeySettings { scope, .. } => writer.fixed(*scope),
            Timer::Expiry { first, .. } => writer.fixed(first.0),
            Timer::Runner { runner, .. } => writer.raw(runner.as_str().as_bytes()),
            Timer::Push { position, lane, .. } => {
                writer.fixed(position.0);
                writer.fixed(lane.0);
            }
            Timer::Resume { subscriber, .. } => writer.fixed(subscriber.0),
            Timer::Forget { key, .. } => writer.raw(&key.digest),
            Timer::Reference { name, .. } => writer.raw(name.as_bytes()),
            Timer::Task { .. }
            | Timer::TaskExpiry { .. }
            | Timer::Ended { .. }
            | Timer::Slot { .. }
            | Timer::Package { .. }
            | Timer::Start { .. }
            | Timer::Unpause { .. }
            | Timer::Statuses { .. }
            | Timer::AdoptStatuses { .. }
            | Timer::TaskGroup { .. }
            | Timer::History { .. }
            | Timer::AdoptHistory { .. }
            | Timer::Rate { .. }
            | Timer::Batch { .. }
            | Timer::Keys { .. }
            | Timer::Adopt { .. }
            | Timer::OwedHooks { .. }
            | Timer::ReferenceParts { .. }
            | Timer::Journal { .. }
            | Timer::Stream { .. }
            | Timer::Family { .. }
            | Timer::Limit { .. }
            | Timer::IndexPackages { .. } => {}
        }
        writer.finish()
    }

    pub fn decode(key: &[u8]) -> Result<Timer, DecodeError> {
        let mut reader = Reader::new("timer key", key);
        if [reader.u8()?] != *index::TIMER {
            return Err(reader.malformed());
        }
        let due = Millis(reader.fixed()?);
        let kind = reader.u8()?;
        let subject = reader.fixed()?;
        let store = StoreId(subject);
        let timer = match kind {
            LAPSE => Timer::Lapse { due, store, position: Position(reader.fixed()?) },
            DELAY => Timer::Delay { due, store, position: Position(reader.fixed()?) },
            RETRY => {
                let text = std::str::from_utf8(reader.rest()).map_err(|_| reader.malformed())?;
                Timer::Retry { due, number: subject, key: text.into() }
            }
            EXPIRY => Timer::Expiry { due, store, first: Position(reader.fixed()?) },
            TASK => Timer::Task { due, task: TaskId(subject) },
            TASK_EXPIRY => Timer::TaskExpiry { due, task: TaskId(subject) },
            ENDED => Timer::Ended { due, task: TaskId(subject) },
            SLOT => Timer::Slot { due, schedule: ScheduleId(subject) },
            PACKAGE => Timer::Package { due, package: PackageId(subject) },
            RUNNER => {
                let text = std::str::from_utf8(reader.rest()).map_err(|_| reader.malformed())?;
                Timer::Runner { due, joins: subject, runner: RunnerId::new(text) }
            }
            PUSH => {
                let position = Position(reader.fixed()?);
                Timer::Push { due, store, position, lane: SubscriberId(reader.fixed()?) }
            }
            RESUME => Timer::Resume { due, store, subscriber: SubscriberId(reader.fixed()?) },
            UNPAUSE => Timer::Unpause { due, store },
            STATUSES => Timer::Statuses { due, store },
            ADOPT_STATUSES => Timer::AdoptStatuses { due, store },
            TASK_GROUP => Timer::TaskGroup { due, group: TaskGroupId(subject) },
            HISTORY => Timer::History { due, project: subject },
            INDEX_PACKAGES => Timer::IndexPackages { due, from: PackageId(subject) },
            RATE => Timer::Rate { due, code: CodeId(subject) },
            BATCH => Timer::Batch { due, code: CodeId(subject) },
            KEY => {
                let key = task_key::decode_name(reader.rest())?;
                Timer::Key { due, code: CodeId(subject), key }
            }
            KEYS => Timer::Keys { due, code: CodeId(subject) },
            OWED_HOOKS => Timer::OwedHooks { due, code: CodeId(subject) },
            ADOPT => Timer::Adopt { due, code: CodeId(subject) },
            REFERENCE => {
                let name = reference::name_at(reader.rest(), 0)?.into();
                Timer::Reference { due, project: subject, name }
            }
            REFERENCE_PARTS => Timer::ReferenceParts { due, number: subject },
            JOURNAL => Timer::Journal { due, number: subject },
            STREAM => Timer::Stream { due, number: subject },
            FAMILY => Timer::Family { due, family: TaskId(subject) },
            FUNCTION_HISTORY => {
                Timer::FunctionHistory { due, project: subject, code: CodeId(reader.fixed()?) }
            }
            ONCE => Timer::Once { due, project: subject, digest: reader.array()? },
            ADOPT_HISTORY => Timer::AdoptHistory { due, from: TaskId(subject) },
            LIMIT => Timer::Limit { due, limit: subject },
            SHARED_KEY => {
                Timer::SharedKey { due, limit: subject, key: task_key::decode_name(reader.rest())? }
            }
            KEY_SETTINGS => Timer::KeySettings { due, project: subject, scope: reader.fixed()? },
            FORGET => {
                Timer::Forget { due, key: deduplication::Key { store, digest: reader.array()? } }
            }
            START => Timer::Start { due, task: TaskId(subject) },
            other => return Err(reader.unknown(other)),
        };
        reader.end()?;
        Ok(timer)
    }
}

/// The first key any timer due at `due` or later can have.
pub fn from(due: Millis) -> Vec<u8> {
    crate::tables::number_key(index::TIMER, due.0)
}

/// The key before which all timers end.
pub fn end() -> Vec<u8> {
    crate::tables::end_of(&index::TIMER)
}

impl ExpiryRun {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(24);
        writer.u8(VERSION);
        writer.var(self.last.0);
        writer.var(self.live);
        writer.var(self.cursor.0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<ExpiryRun, DecodeError> {
        let mut reader = Reader::new("expiry row", bytes);
        reader.version(VERSION)?;
        let run = ExpiryRun {
            last: Position(reader.var()?),
            live: reader.var()?,
            cursor: Position(reader.var()?),
        };
        reader.end()?;
        Ok(run)
    }
}
