//! Statistics: the counters inside the rows of queues and projects, and the rows of their own.
//!
//! Not here: when they change (`stats/`). All rows of a project begin with `b` and its number. Then:
//! 1 to 4, slot → a `Sample` of a ring · 5, UTC day, code name → `TaskTotals` · 6, code id →
//! `CodeStatsRow`. Nothing of this is written at cluster version 1.
//! `activity.rs` has 7 and 8, and `outcomes.rs` 100.
//! From cluster version 3: `~`, id of a queue's rings, 1 or 2, slot → `Sample`.

use bessemer_model::stats::{Activity, EndCounts, Histogram, StatsRange, TaskTotals};
use bessemer_model::{CodeId, Millis, Position, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::resources::{put_usage_totals, take_usage_totals};
use crate::fault::{DecodeError, Fault};
use crate::tables::outcomes::{DayWindow, HourWindow};
use crate::tables::prefixes::row;
use crate::tables::{bytes_key, number_at, number_key};

const VERSION: u8 = 1;
const USAGE: u8 = 5;
const CODE: u8 = 6;
/// Tags of the fields that format 4 added.
const RETRIED: u8 = 100;
const LAST_HOUR: u8 = 101;
const UNRESOLVED: u8 = 102;

/// Counts events in the current and the previous period of `PERIOD_MS`, to estimate a rate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Recent<const PERIOD_MS: u64> {
    /// The period of the last event, counted from the epoch.
    period: u64,
    current: u64,
    previous: u64,
}

pub type LastMinute = Recent<60_000>;
pub(crate) type LastHour = Recent<3_600_000>;

impl<const PERIOD_MS: u64> Recent<PERIOD_MS> {
    fn at(self, now: Millis) -> Self {
        let period = now.0 / PERIOD_MS;
        match period.checked_sub(self.period) {
            Some(0) => self,
            Some(1) => Recent { period, current: 0, previous: self.current },
            // Idle for longer, or the clock was rewound.
            Some(_) | None => Recent { period, current: 0, previous: 0 },
        }
    }

    pub fn count(&mut self, now: Millis) {
        *self = self.at(now);
        self.current += 1;
    }

    /// Events in the `PERIOD_MS` before `now`, rounded up, if those of the previous period were
    /// evenly spread.
    pub fn estimate(self, now: Millis) -> u64 {
        let Recent { current, previous, .. } = self.at(now);
        current + previous.saturating_mul(PERIOD_MS - now.0 % PERIOD_MS).div_ceil(PERIOD_MS)
    }

    fn put(self, writer: &mut Writer) {
        put_all(writer, [self.period, self.current, self.previous]);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let [period, current, previous] = take_all(reader)?;
        Ok(Recent { period, current, previous })
    }
}

/// Part of a queue's row. It outlives a clear.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QueueCounters {
    pub totals: Activity,
    pub posted: LastMinute,
    pub acked: LastMinute,
}

/// Part of a queue's row, from cluster version 3. It outlives a clear.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QueueRings {
    /// The queue's store at its first sample, which no other queue ever has; 0 before.
    pub id: u64,
    /// As in `MessageCounters`.
    pub step: u64,
}

/// Part of the row of a queue or a push channel: a message that is parked behind an older one of its
/// ordering key. It is the oldest, except after the key that it belonged to has drained; then each
/// other key is considered again when it advances or grows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OldParked(pub Option<Position>);

impl OldParked {
    /// Whether the message at `position` would take its place.
    pub fn yields_to(self, position: Position) -> bool {
        self.0.is_none_or(|known| position < known)
    }

    pub fn offer(&mut self, position: Position) {
        if self.yields_to(position) {
            self.0 = Some(position);
        }
    }

    /// The message is no longer parked. Returns whether it was this one.
    pub fn withdraw(&mut self, position: Position) -> bool {
        self.0.take_if(|known| *known == position).is_some()
    }
}

/// Part of a project's row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MessageCounters {
    pub totals: Activity,
    /// The step of `StatsRange::Hour` whose sample was written last.
    pub step: u64,
}

/// Part of a project's `WorkUsage`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TaskCounters {
    pub ended: EndCounts,
    /// Scheduled runs that were too late or could not create their task.
    pub missed_runs: u64,
    /// As in `MessageCounters`.
    pub step: u64,
    /// Delayed tasks whose id is at least `delayed_from`, which is 0 before the first. Older ones
    /// were created at cluster version 1.
    pub delayed: u64,
    pub delayed_from: u64,
    /// No usage row is of an earlier day.
    pub usage_from: u64,
    /// The day on which a usage row was created last, and how many it has.
    pub usage_day: u64,
    pub usage_rows: u64,
}

/// Part of a schedule's row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MissedRuns {
    /// Runs that were too late or could not create their task, in the schedule's life.
    pub count: u64,
    /// When the last of them was noticed.
    pub last_at: Millis,
}

/// Counters that are a trailing field of another row, which is omitted while they are all 0.
pub(crate) trait Embedded: Copy + Default + PartialEq {
    fn put(self, writer: &mut Writer);
    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError>;

    fn put_field(self, writer: &mut Writer, tag: u8) {
        let value = (self != Self::default()).then_some(self);
        writer.field(tag, value, |writer, value| value.put(writer));
    }

    fn take_field(reader: &mut Reader<'_>, tag: u8) -> Result<Self, DecodeError> {
        match reader.field(tag, Self::take)? {
            // Each value has one form.
            Some(value) if value == Self::default() => Err(reader.malformed()),
            value => Ok(value.unwrap_or_default()),
        }
    }
}

impl Embedded for QueueCounters {
    fn put(self, writer: &mut Writer) {
        put_all(writer, activity_values(self.totals));
        self.posted.put(writer);
        self.acked.put(writer);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let totals = activity_of(take_all(reader)?);
        Ok(QueueCounters { totals, posted: Recent::take(reader)?, acked: Recent::take(reader)? })
    }
}

impl Embedded for QueueRings {
    fn put(self, writer: &mut Writer) {
        put_all(writer, [self.id, self.step]);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let [id, step] = take_all(reader)?;
        Ok(QueueRings { id, step })
    }
}

impl Embedded for OldParked {
    fn put(self, writer: &mut Writer) {
        writer.option_var(self.0.map(|position| position.0));
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(OldParked(reader.option_var()?.map(Position)))
    }
}

impl Embedded for MessageCounters {
    fn put(self, writer: &mut Writer) {
        put_all(writer, activity_values(self.totals));
        writer.var(self.step);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(MessageCounters { totals: activity_of(take_all(reader)?), step: reader.var()? })
    }
}

impl Embedded for TaskCounters {
    fn put(self, writer: &mut Writer) {
        put_ended(writer, self.ended);
        put_all(writer, [self.missed_runs, self.step, self.delayed, self.delayed_from]);
        put_all(writer, [self.usage_from, self.usage_day, self.usage_rows]);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(TaskCounters {
            ended: take_ended(reader)?,
            missed_runs: reader.var()?,
            step: reader.var()?,
            delayed: reader.var()?,
            delayed_from: reader.var()?,
            usage_from: reader.var()?,
            usage_day: reader.var()?,
            usage_rows: reader.var()?,
        })
    }
}

impl Embedded for MissedRuns {
    fn put(self, writer: &mut Writer) {
        put_all(writer, [self.count, self.last_at.0]);
    }

    fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(MissedRuns { count: reader.var()?, last_at: Millis(reader.var()?) })
    }
}

/// What a ring is about. Each has a ring per `StatsRange`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Series {
    /// Totals: those of `activity_values`. Level: stored messages.
    Messages,
    /// Totals: complete tasks, failed ones, and retried failures. Level: waiting tasks.
    Tasks,
    /// As `Messages`, for one queue. Its owner is a `QueueRings::id`, and not a project's number.
    Queue,
}

/// Lifetime totals and the backlog at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Reading {
    pub totals: [u64; 7],
    pub level: u64,
}

/// The reading at the start of a step in which something changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Sample {
    /// Counted from the epoch.
    pub step: u64,
    pub start: Reading,
}

impl Sample {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(32);
        writer.u8(VERSION);
        put_all(&mut writer, [self.step, self.start.level]);
        put_all(&mut writer, self.start.totals);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Sample, DecodeError> {
        let mut reader = Reader::new("statistics sample", bytes);
        reader.version(VERSION)?;
        let [step, level] = take_all(&mut reader)?;
        let start = Reading { totals: take_all(&mut reader)?, level };
        reader.end()?;
        Ok(Sample { step, start })
    }
}

/// The tasks of a code package that have ended, in its life.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct CodeStatsRow {
    pub totals: TaskTotals,
    pub completed: LastHour,
    pub failed: LastHour,
    /// Failures since the last task that completed.
    pub failures_in_a_row: u64,
    pub last_failure: Option<(Millis, TaskId)>,
    pub last_hour: HourWindow,
    pub unresolved: DayWindow,
}

impl CodeStatsRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(128);
        writer.u8(VERSION);
        put_totals(&mut writer, &self.totals);
        self.completed.put(&mut writer);
        self.failed.put(&mut writer);
        writer.var(self.failures_in_a_row);
        writer.option(self.last_failure, |writer, (at, task)| put_all(writer, [at.0, task.0]));
        writer.number_field(RETRIED, self.totals.retried, 0);
        self.last_hour.put_field(&mut writer, LAST_HOUR);
        self.unresolved.put_field(&mut writer, UNRESOLVED);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<CodeStatsRow, DecodeError> {
        let mut reader = Reader::new("code statistics row", bytes);
        reader.version(VERSION)?;
        let totals = take_totals(&mut reader)?;
        let row = CodeStatsRow {
            completed: Recent::take(&mut reader)?,
            failed: Recent::take(&mut reader)?,
            failures_in_a_row: reader.var()?,
            last_failure: reader
                .option(|reader| Ok((Millis(reader.var()?), TaskId(reader.var()?))))?,
            totals: TaskTotals { retried: reader.number_field(RETRIED, 0)?, ..totals },
            last_hour: HourWindow::take_field(&mut reader, LAST_HOUR)?,
            unresolved: DayWindow::take_field(&mut reader, UNRESOLVED)?,
        };
        reader.end()?;
        Ok(row)
    }
}

pub(crate) fn encode_usage(totals: &TaskTotals) -> Vec<u8> {
    let mut writer = Writer::with_capacity(96);
    writer.u8(VERSION);
    put_totals(&mut writer, totals);
    writer.number_field(RETRIED, totals.retried, 0);
    put_usage_totals(&mut writer, totals.used);
    writer.finish()
}

pub(crate) fn decode_usage(bytes: &[u8]) -> Result<TaskTotals, DecodeError> {
    let mut reader = Reader::new("daily usage row", bytes);
    reader.version(VERSION)?;
    let totals = take_totals(&mut reader)?;
    let (retried, used) = (reader.number_field(RETRIED, 0)?, take_usage_totals(&mut reader)?);
    reader.end()?;
    Ok(TaskTotals { retried, used, ..totals })
}

/// Begins the keys of all statistics rows of a project.
pub(crate) fn prefix(project: u64) -> Vec<u8> {
    number_key(row::STATS, project)
}

/// Begins the keys of both rings of a queue.
pub(crate) fn queue_rings_prefix(id: u64) -> Vec<u8> {
    number_key(row::QUEUE_STATS, id)
}

pub(crate) fn ring_prefix(owner: u64, series: Series, range: StatsRange) -> Vec<u8> {
    let ring = match (series, range) {
        (Series::Messages | Series::Queue, StatsRange::Hour) => 1,
        (Series::Messages | Series::Queue, StatsRange::Day) => 2,
        (Series::Tasks, StatsRange::Hour) => 3,
        (Series::Tasks, StatsRange::Day) => 4,
    };
    bytes_key(if series == Series::Queue { row::QUEUE_STATS } else { row::STATS }, owner, &[ring])
}

pub(crate) fn sample_key(owner: u64, series: Series, range: StatsRange, step: u64) -> Vec<u8> {
    let mut key = ring_prefix(owner, series, range);
    key.push((step % range.step_count()) as u8);
    key
}

pub(crate) fn usage_key(project: u64, day: u64, code: &str) -> Vec<u8> {
    bytes_key(row::STATS, project, &[&[USAGE][..], &day.to_be_bytes(), code.as_bytes()].concat())
}

/// The day and the code name of a `usage_key`.
pub(crate) fn usage_of(key: &[u8]) -> Result<(u64, &str), Fault> {
    let day = number_at(key, 10)?;
    let code = str::from_utf8(&key[18..]);
    Ok((day, code.map_err(|_| Fault::corrupt("the name of a usage row is not UTF-8", key))?))
}

pub(crate) fn code_prefix(project: u64) -> Vec<u8> {
    bytes_key(row::STATS, project, &[CODE])
}

pub(crate) fn code_key(project: u64, code: CodeId) -> Vec<u8> {
    bytes_key(row::STATS, project, &[&[CODE][..], &code.0.to_be_bytes()].concat())
}

pub(crate) fn activity_values(of: Activity) -> [u64; 7] {
    let Activity { posted, acked, redelivered, expired, dead_lettered, .. } = of;
    [posted, acked, redelivered, expired, dead_lettered, of.push_delivered, of.push_failed]
}

pub(crate) fn activity_of(values: [u64; 7]) -> Activity {
    let [posted, acked, redelivered, expired, dead_lettered, push_delivered, push_failed] = values;
    Activity { posted, acked, redelivered, expired, dead_lettered, push_delivered, push_failed }
}

pub(super) fn put_all<const N: usize>(writer: &mut Writer, values: [u64; N]) {
    for value in values {
        writer.var(value);
    }
}

pub(super) fn take_all<const N: usize>(reader: &mut Reader<'_>) -> Result<[u64; N], DecodeError> {
    let mut values = [0; N];
    for value in &mut values {
        *value = reader.var()?;
    }
    Ok(values)
}

fn put_ended(writer: &mut Writer, ended: EndCounts) {
    put_all(writer, [ended.complete, ended.error, ended.timed_out, ended.cancelled]);
}

fn take_ended(reader: &mut Reader<'_>) -> Result<EndCounts, DecodeError> {
    let [complete, error, timed_out, cancelled] = take_all(reader)?;
    Ok(EndCounts { complete, error, timed_out, cancelled })
}

fn put_totals(writer: &mut Writer, totals: &TaskTotals) {
    put_ended(writer, totals.ended);
    for histogram in [&totals.wait, &totals.run] {
        put_all(writer, [histogram.sum_ms, histogram.min_ms, histogram.max_ms]);
        put_all(writer, histogram.buckets);
    }
}

fn take_totals(reader: &mut Reader<'_>) -> Result<TaskTotals, DecodeError> {
    let ended = take_ended(reader)?;
    Ok(TaskTotals {
        ended,
        wait: take_histogram(reader)?,
        run: take_histogram(reader)?,
        ..TaskTotals::default()
    })
}

fn take_histogram(reader: &mut Reader<'_>) -> Result<Histogram, DecodeError> {
    let [sum_ms, min_ms, max_ms] = take_all(reader)?;
    Ok(Histogram { buckets: take_all(reader)?, sum_ms, min_ms, max_ms })
}
