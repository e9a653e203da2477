//! What a project has of work, and may have: `w` project number → counts. Invariant: they are what its live
//! rows add up to.
//! `n` → the newest number that a code, a task, a schedule or a package was given.

use bessemer_model::capacity::{Capacity, CapacityLimits};
use bessemer_model::limits::ONCE_VALUES_MIN;
use bessemer_model::work::Share;
use bessemer_seam::mutants::{self, Mutant};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::{put_share, take_share};
use crate::fault::DecodeError;
use crate::tables::closed::Closed;
use crate::tables::function_history::Totals;
use crate::tables::history::Retention;
use crate::tables::job::{JobTotals, Size};
use crate::tables::prefixes::row;
use crate::tables::short_key;
use crate::tables::stats::{Embedded, TaskCounters};

const VERSION: u8 = 1;
/// Tag of a field that format 2 added.
const COUNTERS: u8 = 1;
/// Tags of the fields that format 3 added.
const RETENTION: u8 = 2;
const RETRIED: u8 = 3;
const DEDUPLICATED: u8 = 4;
/// Added by format 4.
const SHARED_TASKS: u8 = 33;
const SHARED_SLOTS: u8 = 34;
const RETRIED_FAILURES: u8 = 100;
const SUSPENDED: u8 = 110;
const STEP_BYTES: u8 = 111;
/// Added by format 5.
const IS_VERSION_5: u8 = 150;
const CAPACITY: u8 = 151;
const BY_FUNCTION: u8 = 152;
const KEY_SETTINGS: u8 = 153;
/// Added by format 6.
const JOBS: u8 = 160;
const STREAM_BYTES: u8 = 244;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WorkUsage {
    pub codes: u64,
    /// Tasks without an end, those of them that a runner has, and tasks with one.
    pub tasks: u64,
    pub running: u64,
    /// Of those without an end.
    pub payload_bytes: u64,
    pub ended: u64,
    /// Of what the latter were given and wrote, as far as that is kept.
    pub ended_bytes: u64,
    /// Schedules with a next slot.
    pub schedules: u64,
    /// Of packages, with those that are to go.
    pub package_bytes: u64,
    pub share: Share,
    /// While as many tasks run as may.
    pub closed: Closed,
    pub counters: TaskCounters,
    pub retention: Retention,
    /// Automatic retries since cluster version 3.
    pub retried: u64,
    /// Submits that found an unfinished task of their unique value.
    pub deduplicated: u64,
    /// Those of `running` that are in shared slots, and the number of these slots.
    pub shared_tasks: u64,
    pub shared_slots: u64,
    /// As `TaskTotals::retried`.
    pub retried_failures: u64,
    /// Delayed tasks that are in a wait.
    pub suspended: u64,
    /// Of the journals of unfinished runs.
    pub step_bytes: u64,
    /// It was saved at cluster version 5 or later, so that readers need not know the version.
    pub is_version_5: bool,
    /// A copy of the project's quotas, as in `Retention`.
    pub capacity: Capacity,
    /// The part of `ended` and `ended_bytes` that is in the lists of `function_history.rs`.
    pub by_function: Totals,
    /// Keys with settings of their own.
    pub key_settings: u64,
    pub jobs: JobTotals,
    /// Of the streams whose writers are unfinished.
    pub stream_bytes: u64,
}

pub(crate) fn key(project: u64) -> [u8; 9] {
    short_key(row::WORK_USAGE, project)
}

impl WorkUsage {
    pub fn limits(&self) -> CapacityLimits {
        self.capacity.limits(self.is_version_5)
    }

    /// The finished tasks that the project may keep.
    pub fn history_tasks_max(&self) -> u64 {
        let Retention { tasks_max, bytes_max, .. } = self.retention;
        if self.is_version_5 {
            self.capacity.history_tasks(tasks_max, bytes_max)
        } else {
            tasks_max
        }
    }

    /// Both history quotas.
    pub fn history_max(&self) -> Size {
        Size { tasks: self.history_tasks_max(), bytes: self.retention.bytes_max }
    }

    /// The tries of finished jobs other than unresolved failures.
    pub fn successes(&self) -> Size {
        let mut size = Size { tasks: self.ended, bytes: self.ended_bytes };
        size -= self.jobs.held;
        size -= self.jobs.failures;
        size
    }

    /// The `once` values that may outlive their jobs. A low history quota does not lower it.
    pub fn once_values_max(&self) -> u64 {
        self.history_tasks_max().max(ONCE_VALUES_MIN)
    }

    /// Slots that its tasks use.
    pub fn slots(&self) -> u64 {
        self.running - self.shared_tasks + self.shared_slots
    }

    /// Whether it has shared slots, and may keep them.
    pub fn may_share(&self) -> bool {
        self.shared_slots > 0 && self.share.running_max.is_none_or(|max| self.slots() <= max.into())
    }

    /// Whether a task may start, if only in a shared slot.
    pub fn may_start(&self) -> bool {
        self.has_room() || self.may_share()
    }

    /// Further slots that it may use; `None` for any number.
    pub fn room(&self) -> Option<u64> {
        let more = u64::from(mutants::on(Mutant::ProjectLimitOffByOne));
        Some((u64::from(self.share.running_max?) + more).saturating_sub(self.slots()))
    }

    /// Tasks that wait for a runner.
    pub fn waiting(&self) -> u64 {
        self.tasks.saturating_sub(self.running + self.counters.delayed)
    }

    pub fn has_room(&self) -> bool {
        self.room() != Some(0)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(96);
        writer.u8(VERSION);
        let WorkUsage { codes, tasks, running, ended, ended_bytes, schedules, .. } = *self;
        for count in [codes, tasks, running, ended, ended_bytes, schedules, self.package_bytes] {
            writer.var(count);
        }
        put_share(&mut writer, &self.share);
        self.closed.put(&mut writer);
        writer.var(self.payload_bytes);
        self.counters.put_field(&mut writer, COUNTERS);
        self.retention.put_field(&mut writer, RETENTION);
        writer.number_field(RETRIED, self.retried, 0);
        writer.number_field(DEDUPLICATED, self.deduplicated, 0);
        writer.number_field(SHARED_TASKS, self.shared_tasks, 0);
        writer.number_field(SHARED_SLOTS, self.shared_slots, 0);
        writer.number_field(RETRIED_FAILURES, self.retried_failures, 0);
        writer.number_field(SUSPENDED, self.suspended, 0);
        writer.number_field(STEP_BYTES, self.step_bytes, 0);
        writer.flag_field(IS_VERSION_5, self.is_version_5);
        self.capacity.put_field(&mut writer, CAPACITY);
        self.by_function.put_field(&mut writer, BY_FUNCTION);
        writer.number_field(KEY_SETTINGS, self.key_settings, 0);
        self.jobs.put_field(&mut writer, JOBS);
        writer.number_field(STREAM_BYTES, self.stream_bytes, 0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<WorkUsage, DecodeError> {
        let mut reader = Reader::new("usage of work", bytes);
        reader.version(VERSION)?;
        let usage = WorkUsage {
            codes: reader.var()?,
            tasks: reader.var()?,
            running: reader.var()?,
            ended: reader.var()?,
            ended_bytes: reader.var()?,
            schedules: reader.var()?,
            package_bytes: reader.var()?,
            share: take_share(&mut reader)?,
            closed: Closed::take(&mut reader)?,
            payload_bytes: reader.var()?,
            counters: TaskCounters::take_field(&mut reader, COUNTERS)?,
            retention: Retention::take_field(&mut reader, RETENTION)?,
            retried: reader.number_field(RETRIED, 0)?,
            deduplicated: reader.number_field(DEDUPLICATED, 0)?,
            shared_tasks: reader.number_field(SHARED_TASKS, 0)?,
            shared_slots: reader.number_field(SHARED_SLOTS, 0)?,
            retried_failures: reader.number_field(RETRIED_FAILURES, 0)?,
            suspended: reader.number_field(SUSPENDED, 0)?,
            step_bytes: reader.number_field(STEP_BYTES, 0)?,
            is_version_5: reader.flag_field(IS_VERSION_5)?,
            capacity: Capacity::take_field(&mut reader, CAPACITY)?,
            by_function: Totals::take_field(&mut reader, BY_FUNCTION)?,
            key_settings: reader.number_field(KEY_SETTINGS, 0)?,
            jobs: JobTotals::take_field(&mut reader, JOBS)?,
            stream_bytes: reader.number_field(STREAM_BYTES, 0)?,
        };
        reader.end()?;
        Ok(usage)
    }
}
