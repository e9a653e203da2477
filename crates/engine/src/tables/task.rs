//! Tasks.
//!
//! Not here: their logs (`log.rs`).
//! Table `Row`: `J` id → row. Table `Body`: id → payload, then headers, then context (messages have far larger ids). Table `Index`:
//! `W` code, priority, pool, id: waits, the first of a pool goes first · `O` runner, id: is there · `Y` project
//! number, id from the newest: all.
//! Invariant: a task is in `W`, in `O`, in a list of `history.rs`, has a timer that ends its delay, or follows
//! another one in a batch.

use core::net::Ipv4Addr;

use bessemer_model::work::worker_version::VersionId;
use bessemer_model::work::{End, LostReason, Priority, Resources, TaskState, Took};
use bessemer_model::{
    CodeId, CodeName, MessageId, Millis, PoolName, QueueName, RunnerId, ScheduleId, TaskId,
    TraceContext,
};
use bessemer_seam::mutants::{self, Mutant};

use crate::codec::application::{put_version_id, take_version_id};
use crate::codec::bytes::{Reader, Writer};
use crate::codec::egress::{put_address, take_address};
use crate::codec::report::{put_took, take_took};
use crate::codec::resources::{self, RESOURCES};
use crate::codec::security::{put_list_field, take_list_field};
use crate::codec::trace::{put_trace, take_trace};
use crate::codec::work::{put_priority, take_priority};
use crate::fault::DecodeError;
use crate::tables::log::LogSpan;
use crate::tables::prefixes::{index, row};
use crate::tables::source::{self, BatchRow, Source};
use crate::tables::task_flow::TaskFlow;
use crate::tables::{bytes_key, number_key, short_key};

const VERSION: u8 = 1;
/// Tags of the fields that format 2 added.
const HEADER_BYTES: u8 = 1;
const REPLACED: u8 = 2;
const WITHOUT_IMAGE: u8 = 3;
const CONTEXT_BYTES: u8 = 4;
const RESULT_BYTES: u8 = 5;
const PARENT: u8 = 6;
const HANDED_TO: u8 = 7;
const EGRESS_ADDRESSES: u8 = 8;
const TRACE: u8 = 9;
const QUEUED_AT: u8 = 10;
/// Added by format 3.
const BATCH: u8 = 20;
const COLD_STARTS: u8 = 21;
const MEMORY_MIB: u8 = 22;
const MESSAGES: u8 = 23;
/// Added by format 5. It follows the tags of `task_flow.rs`.
const WORKER_VERSIONS: u8 = 160;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskRow {
    /// Number of its project.
    pub project: u64,
    pub code: CodeId,
    pub code_name: CodeName,
    pub revision: u32,
    pub state: TaskState,
    pub priority: Priority,
    pub timeout: Millis,
    pub pool: PoolName,
    /// What its revision requests.
    pub resources: Resources,
    pub label: Box<str>,
    pub created_at: Millis,
    /// When it came in line: at once, after its delay, or after its last suspension.
    pub in_line_since: Millis,
    /// What `State::closed` was when it came in line last.
    pub closed_before: Millis,
    /// How long it waited in line for its code alone, up to then.
    pub closed: Millis,
    /// Until then somebody looks whether it runs.
    pub start_by: Option<Millis>,
    pub ended_at: Option<Millis>,
    /// The oldest first: fewer than `TASK_HOLDERS_MAX + TASK_PLANNED_STOPS_MAX`, after up to
    /// `SUSPENDED_ATTEMPTS_KEPT` from before its last suspension.
    pub attempts: Vec<AttemptRow>,
    /// It is to be stopped.
    pub cancelled: bool,
    pub percent: u8,
    pub message: Box<str>,
    pub payload_bytes: u32,
    pub log: LogSpan,
    /// How often it may yet be run again when it fails, and after how long.
    pub retries_left: u32,
    pub retry_delay: Millis,
    /// How often it has run again by now: which place it has behind `original`.
    pub retry: u32,
    /// The first task of those that ran again after each other, and the one after this.
    pub original: Option<TaskId>,
    pub again: Option<TaskId>,
    /// What made it, and the slot for which.
    pub schedule: Option<ScheduleId>,
    pub slot: Option<Millis>,
    /// The message that it was made of.
    pub source: Option<Source>,
    /// So many of `payload_bytes` are the encoded headers of its webhook request. They
    /// share the payload's row, so they are counted, copied and deleted with it.
    pub header_bytes: u32,
    /// Its schedule cancelled it in favor of the next run.
    pub replaced: bool,
    /// Its code names an image, and its newest attempt went to a runner without containers.
    pub without_image: bool,
    /// So many of `payload_bytes`, after the headers, are its own variables and attributes.
    pub context_bytes: u32,
    /// The size of its result's body, if it has a row under `result_key`.
    pub result_bytes: Option<u32>,
    /// The task whose `on_success` or `on_failure` created it.
    pub parent: Option<TaskId>,
    pub handed_to: Option<HandedTo>,
    pub trace: Option<TraceContext>,
    /// With `trace` and `source`: when the message was posted, if this is its first delivery.
    pub queued_at: Option<Millis>,
    /// With `source`, which is its first message.
    pub batch: Option<BatchRow>,
    /// The messages under which `task/by_message.rs` lists it. At most `WORKER_BATCH_MAX`.
    pub messages: Vec<MessageId>,
    pub flow: TaskFlow,
}

/// What a task's `on_success` or `on_failure` created.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HandedTo {
    Task(TaskId),
    Message(QueueName, MessageId),
}

/// What became of a task on one runner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttemptRow {
    pub holder: Holder,
    pub assigned_at: Millis,
    /// When the runner said so.
    pub preparing_at: Option<Millis>,
    pub started_at: Option<Millis>,
    /// When the task ended, or the runner was lost, or gave it back.
    pub ended_at: Option<Millis>,
    pub lost: Option<LostReason>,
    pub took: Took,
    /// Byte of the task's log at which its own begins.
    pub log_from: u64,
    /// The project's address on its runner when it was assigned.
    pub egress_address: Option<Ipv4Addr>,
    /// Of its worker's code, if the worker reported one.
    pub version: Option<VersionId>,
}

impl AttemptRow {
    /// Ends it with what its runner measured.
    pub fn end(&mut self, now: Millis, took: Took) {
        // A runner that was restarted under it does not know what was before it ran.
        self.took = Took {
            code: took.code.max(self.took.code),
            create: took.create.max(self.took.create),
            is_cold_start: took.is_cold_start || self.took.is_cold_start,
            ..took
        };
        self.ended_at = Some(now);
    }
}

/// How many of the attempts ended in a planned stop.
pub(crate) fn planned_stops(attempts: &[AttemptRow]) -> u32 {
    attempts.iter().filter(|attempt| attempt.lost == Some(LostReason::PlannedStop)).count() as u32
}

/// A runner in one of its incarnations.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    pub runner: RunnerId,
    pub incarnation: u64,
}

pub(crate) fn key(task: TaskId) -> [u8; 9] {
    short_key(row::TASK, task.0)
}

/// In `Table::Row`: the id of the newest unfinished task with this unique value.
pub(crate) fn unique_key(code: CodeId, value: &str) -> Vec<u8> {
    bytes_key(row::UNIQUE, code.0, value.as_bytes())
}

pub(crate) fn payload_key(task: TaskId) -> Vec<u8> {
    task.0.to_be_bytes().to_vec()
}

pub(crate) fn result_key(task: TaskId) -> Vec<u8> {
    [&task.0.to_be_bytes()[..], &[1]].concat()
}

/// Added to the priority of a task with a key. Monitoring counts it in `W`, but it gets its slot
/// through the turns of `task_key.rs`.
const KEYED: u8 = 0x80;

/// The name of the pool that a waiting task is for, by its key.
pub(crate) fn waits_for(key: &[u8]) -> Option<&str> {
    let (length, rest) = key.get(waiting_head(CodeId(0), Priority::Low).len()..)?.split_first()?;
    str::from_utf8(rest.get(..usize::from(*length))?).ok()
}

/// Begins the keys of all tasks of a code that wait.
pub(crate) fn waiting_of(code: CodeId) -> Vec<u8> {
    number_key(index::WAITING_TASK, code.0)
}

fn waiting_head(code: CodeId, priority: Priority) -> Vec<u8> {
    bytes_key(index::WAITING_TASK, code.0, &[priority as u8])
}

/// Begins the keys of all tasks of a code, a priority and a pool that wait, the oldest first.
pub(crate) fn waiting(code: CodeId, priority: Priority, pool: &PoolName) -> Vec<u8> {
    let mut key = waiting_head(code, priority);
    put_name(&mut key, pool.as_str());
    key
}

/// As `waiting`, for the tasks that have a key.
pub(crate) fn waiting_keyed(code: CodeId, priority: Priority, pool: &PoolName) -> Vec<u8> {
    let mut key = waiting(code, priority, pool);
    key[index::WAITING_TASK.len() + size_of::<CodeId>()] |= KEYED;
    key
}

pub(crate) fn waiting_key(code: CodeId, row: &TaskRow, task: TaskId) -> Vec<u8> {
    let prefix = if row.flow.key.is_empty() { waiting } else { waiting_keyed };
    let mut key = prefix(code, row.priority, &row.pool);
    key.extend_from_slice(&task.0.to_be_bytes());
    key
}

pub(crate) fn held(runner: &RunnerId) -> Vec<u8> {
    let mut key = index::RUNNER_TASK.to_vec();
    put_name(&mut key, runner.as_str());
    key
}

/// The length goes first, so that no name is the beginning of another.
fn put_name(key: &mut Vec<u8>, name: &str) {
    key.push(u8::try_from(name.len()).expect("it was checked to be short"));
    key.extend_from_slice(name.as_bytes());
}

pub(crate) fn held_key(runner: &RunnerId, task: TaskId) -> Vec<u8> {
    let mut key = held(runner);
    key.extend_from_slice(&task.0.to_be_bytes());
    key
}

pub(crate) fn listed_key(project: u64, task: TaskId) -> Vec<u8> {
    bytes_key(index::PROJECT_TASK, project, &(!task.0).to_be_bytes())
}

impl TaskRow {
    /// How many there were.
    pub fn attempt(&self) -> u32 {
        self.suspensions().dropped + self.attempts.len() as u32
    }

    /// Whether its next attempt may share an instance. One lost runner is no reason to run hundreds
    /// of tasks alone; after a second one, the task may be the cause.
    pub fn may_share(&self) -> bool {
        let is_failure = |it: &&AttemptRow| {
            matches!(it.lost, Some(LostReason::LeaseExpired | LostReason::RunnerRestarted))
        };
        (!self.flow.runs_alone || mutants::on(Mutant::LostTaskSharesAgain))
            && self.recent_attempts().iter().filter(is_failure).count() < 2
    }

    /// Its message, unless it has none or several.
    pub fn only_source(&self) -> Option<&Source> {
        let is_alone = self.batch.as_ref().is_none_or(|batch| batch.counts.messages == 1);
        self.source.as_ref().filter(|_| is_alone)
    }

    /// All of its messages, while it has not ended.
    pub fn sources(&self) -> &[Source] {
        self.batch.as_ref().map_or(self.source.as_slice(), |batch| &batch.held)
    }

    /// The newest attempt.
    pub fn newest(&self) -> Option<&AttemptRow> {
        self.attempts.last()
    }

    /// Who has the newest attempt, or had it.
    pub fn holder(&self) -> Option<&Holder> {
        self.newest().map(|attempt| &attempt.holder)
    }

    /// How long it has waited in line for limits alone, while it waits, when `State::closed` is so much.
    pub fn closed_at(&self, closed: Millis) -> Millis {
        self.closed.after(Millis(closed.0.saturating_sub(self.closed_before.0)))
    }

    /// What it was given, and wrote, as far as that is kept.
    pub fn kept_bytes(&self) -> u64 {
        u64::from(self.payload_bytes)
            + self.log.bytes
            + u64::from(self.result_bytes.unwrap_or(0))
            + self.flow.steps.journal_bytes
            + self.flow.stream_bytes.unwrap_or(0)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(200);
        writer.u8(VERSION);
        writer.fixed(self.project);
        writer.fixed(self.code.0);
        writer.text(self.code_name.as_str());
        writer.var(u64::from(self.revision));
        put_state(&mut writer, self.state);
        put_priority(&mut writer, self.priority);
        writer.var(self.timeout.0);
        writer.text(self.pool.as_str());
        writer.text(&self.label);
        writer.var(self.created_at.0);
        writer.var(self.in_line_since.0);
        writer.var(self.closed_before.0);
        writer.var(self.closed.0);
        writer.option_var(self.start_by.map(|at| at.0));
        writer.option_var(self.ended_at.map(|at| at.0));
        writer.list(&self.attempts, put_attempt);
        writer.u8(u8::from(self.cancelled));
        writer.u8(self.percent);
        writer.text(&self.message);
        writer.var(u64::from(self.payload_bytes));
        self.log.put(&mut writer);
        writer.var(u64::from(self.retries_left));
        writer.var(self.retry_delay.0);
        writer.var(u64::from(self.retry));
        writer.option_var(self.original.map(|task| task.0));
        writer.option_var(self.again.map(|task| task.0));
        writer.option_var(self.schedule.map(|schedule| schedule.0));
        writer.option_var(self.slot.map(|slot| slot.0));
        source::put(&mut writer, self.source.as_ref());
        writer.number_field(HEADER_BYTES, u64::from(self.header_bytes), 0);
        writer.flag_field(REPLACED, self.replaced);
        writer.flag_field(WITHOUT_IMAGE, self.without_image);
        writer.number_field(CONTEXT_BYTES, self.context_bytes.into(), 0);
        writer.field(RESULT_BYTES, self.result_bytes.map(u64::from), Writer::var);
        writer.field(PARENT, self.parent.map(|task| task.0), Writer::var);
        writer.field(HANDED_TO, self.handed_to.as_ref(), put_handed_to);
        let addresses = self.attempts.iter().map(|attempt| attempt.egress_address.as_ref());
        let addresses = addresses.clone().any(|address| address.is_some()).then_some(addresses);
        writer.field(EGRESS_ADDRESSES, addresses, |writer, addresses| {
            addresses.for_each(|address| writer.option(address, put_address));
        });
        writer.field(TRACE, self.trace.as_ref(), put_trace);
        writer.field(QUEUED_AT, self.queued_at.map(|at| at.0), Writer::var);
        writer.field(BATCH, self.batch.as_ref(), BatchRow::put);
        put_cold_starts(&mut writer, &self.attempts);
        writer.number_field(MEMORY_MIB, self.resources.memory_mib().into(), 0);
        put_list_field(&mut writer, MESSAGES, &self.messages, |writer, id| writer.fixed(id.0));
        self.flow.put_fields(&mut writer);
        put_versions(&mut writer, &self.attempts);
        resources::put_beyond_memory(&mut writer, RESOURCES, &self.resources);
        resources::put_usages(&mut writer, self.attempts.iter().map(|it| it.took.usage));
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<TaskRow, DecodeError> {
        let mut reader = Reader::new("task row", bytes);
        reader.version(VERSION)?;
        let mut row = TaskRow {
            project: reader.fixed()?,
            code: CodeId(reader.fixed()?),
            code_name: CodeName::new(reader.text()?),
            revision: reader.var32()?,
            state: take_state(&mut reader)?,
            priority: take_priority(&mut reader)?,
            timeout: Millis(reader.var()?),
            pool: PoolName::new(reader.text()?),
            label: reader.text()?.into(),
            created_at: Millis(reader.var()?),
            in_line_since: Millis(reader.var()?),
            closed_before: Millis(reader.var()?),
            closed: Millis(reader.var()?),
            start_by: reader.option_var()?.map(Millis),
            ended_at: reader.option_var()?.map(Millis),
            attempts: reader.list(take_attempt)?,
            cancelled: reader.flag()?,
            percent: reader.u8()?,
            message: reader.text()?.into(),
            payload_bytes: reader.var32()?,
            log: LogSpan::take(&mut reader)?,
            retries_left: reader.var32()?,
            retry_delay: Millis(reader.var()?),
            retry: reader.var32()?,
            original: reader.option_var()?.map(TaskId),
            again: reader.option_var()?.map(TaskId),
            schedule: reader.option_var()?.map(ScheduleId),
            slot: reader.option_var()?.map(Millis),
            source: source::take(&mut reader)?,
            header_bytes: u32::try_from(reader.number_field(HEADER_BYTES, 0)?)
                .map_err(|_| reader.malformed())?,
            replaced: reader.flag_field(REPLACED)?,
            without_image: reader.flag_field(WITHOUT_IMAGE)?,
            context_bytes: u32::try_from(reader.number_field(CONTEXT_BYTES, 0)?)
                .map_err(|_| reader.malformed())?,
            result_bytes: reader.field(RESULT_BYTES, Reader::var32)?,
            parent: reader.field(PARENT, Reader::var)?.map(TaskId),
            handed_to: reader.field(HANDED_TO, take_handed_to)?,
            trace: None,
            queued_at: None,
            batch: None,
            resources: Resources::default(),
            messages: Vec::new(),
            flow: TaskFlow::default(),
        };
        reader.field(EGRESS_ADDRESSES, |reader| take_addresses(reader, &mut row.attempts))?;
        row.trace = reader.field(TRACE, take_trace)?;
        row.queued_at = reader.field(QUEUED_AT, Reader::var)?.map(Millis);
        row.batch = reader.field(BATCH, BatchRow::take)?;
        reader.field(COLD_STARTS, |reader| take_cold_starts(reader, &mut row.attempts))?;
        let memory_mib = u32::try_from(reader.number_field(MEMORY_MIB, 0)?);
        row.resources = Resources::memory(memory_mib.map_err(|_| reader.malformed())?);
        row.messages = take_list_field(&mut reader, MESSAGES, |it| it.fixed().map(MessageId))?;
        row.flow = TaskFlow::take_fields(&mut reader)?;
        reader.field(WORKER_VERSIONS, |reader| take_versions(reader, &mut row.attempts))?;
        resources::take_beyond_memory(&mut reader, RESOURCES, &mut row.resources)?;
        resources::take_usages(&mut reader, row.attempts.iter_mut().map(|it| &mut it.took.usage))?;
        reader.end()?;
        Ok(row)
    }
}

pub(crate) fn put_handed_to(writer: &mut Writer, to: &HandedTo) {
    match to {
        HandedTo::Task(task) => {
            writer.u8(1);
            writer.var(task.0);
        }
        HandedTo::Message(queue, message) => {
            writer.u8(2);
            writer.text(queue.as_str());
            writer.fixed(message.0);
        }
    }
}

pub(crate) fn take_handed_to(reader: &mut Reader<'_>) -> Result<HandedTo, DecodeError> {
    match reader.u8()? {
        1 => Ok(HandedTo::Task(TaskId(reader.var()?))),
        2 => Ok(HandedTo::Message(QueueName::new(reader.text()?), MessageId(reader.fixed()?))),
        other => Err(reader.unknown(other)),
    }
}

/// One optional address per attempt, and at least one address.
fn take_addresses(reader: &mut Reader<'_>, attempts: &mut [AttemptRow]) -> Result<(), DecodeError> {
    for attempt in attempts.iter_mut() {
        attempt.egress_address = reader.option(take_address)?;
    }
    let has_any = attempts.iter().any(|attempt| attempt.egress_address.is_some());
    has_any.then_some(()).ok_or_else(|| reader.malformed())
}

/// One flag per attempt, if any of them is set.
fn put_cold_starts(writer: &mut Writer, attempts: &[AttemptRow]) {
    let has_any = attempts.iter().any(|attempt| attempt.took.is_cold_start);
    writer.field(COLD_STARTS, has_any.then_some(attempts), |writer, attempts| {
        attempts.iter().for_each(|attempt| writer.u8(attempt.took.is_cold_start.into()));
    });
}

fn take_cold_starts(
    reader: &mut Reader<'_>,
    attempts: &mut [AttemptRow],
) -> Result<(), DecodeError> {
    for attempt in attempts.iter_mut() {
        attempt.took.is_cold_start = reader.flag()?;
    }
    let has_any = attempts.iter().any(|attempt| attempt.took.is_cold_start);
    has_any.then_some(()).ok_or_else(|| reader.malformed())
}

/// One optional version per attempt, if any of them has one.
fn put_versions(writer: &mut Writer, attempts: &[AttemptRow]) {
    let has_any = attempts.iter().any(|attempt| attempt.version.is_some());
    writer.field(WORKER_VERSIONS, has_any.then_some(attempts), |writer, attempts| {
        attempts.iter().for_each(|attempt| writer.option(attempt.version.as_ref(), put_version_id));
    });
}

fn take_versions(reader: &mut Reader<'_>, attempts: &mut [AttemptRow]) -> Result<(), DecodeError> {
    for attempt in attempts.iter_mut() {
        attempt.version = reader.option(take_version_id)?;
    }
    let has_any = attempts.iter().any(|attempt| attempt.version.is_some());
    has_any.then_some(()).ok_or_else(|| reader.malformed())
}

fn put_attempt(writer: &mut Writer, attempt: &AttemptRow) {
    writer.text(attempt.holder.runner.as_str());
    writer.var(attempt.holder.incarnation);
    writer.var(attempt.assigned_at.0);
    for at in [attempt.preparing_at, attempt.started_at, attempt.ended_at] {
        writer.option_var(at.map(|at| at.0));
    }
    writer.u8(match attempt.lost {
        None => 0,
        Some(LostReason::Unrecorded) => 1,
        Some(LostReason::LeaseExpired) => 2,
        Some(LostReason::RunnerRestarted) => 3,
        Some(LostReason::Returned) => 4,
        Some(LostReason::Evicted) => 5,
        Some(LostReason::PlannedStop) => 6,
        Some(LostReason::InstanceLost) => 7,
        Some(LostReason::Killed) => 20,
        Some(LostReason::TunnelLost) => 21,
        Some(LostReason::BatchFailed) => 22,
    });
    put_took(writer, attempt.took);
    writer.var(attempt.log_from);
}

fn take_attempt(reader: &mut Reader<'_>) -> Result<AttemptRow, DecodeError> {
    let runner = RunnerId::new(reader.text()?);
    Ok(AttemptRow {
        holder: Holder { runner, incarnation: reader.var()? },
        assigned_at: Millis(reader.var()?),
        preparing_at: reader.option_var()?.map(Millis),
        started_at: reader.option_var()?.map(Millis),
        ended_at: reader.option_var()?.map(Millis),
        lost: match reader.u8()? {
            0 => None,
            1 => Some(LostReason::Unrecorded),
            2 => Some(LostReason::LeaseExpired),
            3 => Some(LostReason::RunnerRestarted),
            4 => Some(LostReason::Returned),
            5 => Some(LostReason::Evicted),
            6 => Some(LostReason::PlannedStop),
            7 => Some(LostReason::InstanceLost),
            20 => Some(LostReason::Killed),
            21 => Some(LostReason::TunnelLost),
            22 => Some(LostReason::BatchFailed),
            other => return Err(reader.unknown(other)),
        },
        took: take_took(reader)?,
        log_from: reader.var()?,
        egress_address: None,
        version: None,
    })
}

fn put_state(writer: &mut Writer, state: TaskState) {
    match state {
        TaskState::Delayed { until } => {
            writer.u8(1);
            writer.var(until.0);
        }
        TaskState::Waiting => writer.u8(2),
        TaskState::Assigned => writer.u8(3),
        TaskState::Preparing => writer.u8(4),
        TaskState::Running => writer.u8(5),
        TaskState::Ended(End::Complete) => writer.u8(6),
        TaskState::Ended(End::Error) => writer.u8(7),
        TaskState::Ended(End::TimedOut) => writer.u8(8),
        TaskState::Ended(End::Cancelled) => writer.u8(9),
    }
}

fn take_state(reader: &mut Reader<'_>) -> Result<TaskState, DecodeError> {
    Ok(match reader.u8()? {
        1 => TaskState::Delayed { until: Millis(reader.var()?) },
        2 => TaskState::Waiting,
        3 => TaskState::Assigned,
        4 => TaskState::Preparing,
        5 => TaskState::Running,
        6 => TaskState::Ended(End::Complete),
        7 => TaskState::Ended(End::Error),
        8 => TaskState::Ended(End::TimedOut),
        9 => TaskState::Ended(End::Cancelled),
        other => return Err(reader.unknown(other)),
    })
}
