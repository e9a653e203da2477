//! Schedules. Table `Row`: `U` id → row; `u` project number, id → nothing. Table `Index`: `E` id → nothing:
//! a cron expression of which too few slots are planned. Table `Row`: `F` project number, name → id.
//!
//! Invariants: a schedule with a next slot has a timer at `next`; `over` ends `next` and the plan; once it
//! is over and nothing is queued, it has ended, and a timer forgets it.

use bessemer_model::limits::PLANNED_MIN;
use bessemer_model::work::{NewSchedule, Timetable};
use bessemer_model::{Millis, ScheduleId, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::work::{put_schedule, put_slots, take_schedule, take_slots};
use crate::fault::DecodeError;
use crate::tables::outcomes::RecentRuns;
use crate::tables::prefixes::{index, row};
use crate::tables::stats::{Embedded, MissedRuns};
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;
/// Tags of the fields that format 2 added.
const PAUSED: u8 = 1;
const MISSED: u8 = 2;
/// Added by format 4.
const RECENT: u8 = 100;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScheduleRow {
    /// Number of its project.
    pub project: u64,
    pub asked: NewSchedule,
    pub created_at: Millis,
    /// When the next slot comes. `None` when none comes any more, or none is planned.
    pub next: Option<Millis>,
    /// Of a cron expression: the slots that are known, ascending; that which comes at `next` is the first.
    pub planned: Vec<Millis>,
    /// How far it is planned: no further slot comes up to here.
    pub planned_to: Millis,
    pub last: Option<Millis>,
    /// Slots that made a task, that could not, and that were left out for the task before.
    pub runs: u64,
    pub errors: u64,
    pub skipped: u64,
    /// Missed slots in a row that were made up for one by one.
    pub caught_up: u32,
    /// The task whose end is waited for, where tasks may not overlap.
    pub running: Option<TaskId>,
    /// Slots that wait for it, ascending.
    pub queued: Vec<Millis>,
    /// No slot comes any more.
    pub over: bool,
    pub cancelled: bool,
    /// Why the newest slot made no task; empty when it did.
    pub message: Box<str>,
    /// Runs that come due are skipped. A one-time run is held: `next` is `None`, and not `over`.
    pub paused: bool,
    pub missed: MissedRuns,
    pub recent: RecentRuns,
}

pub(crate) fn key(schedule: ScheduleId) -> Vec<u8> {
    number_key(row::SCHEDULE, schedule.0)
}

pub(crate) fn listed_key(project: u64, schedule: ScheduleId) -> Vec<u8> {
    bytes_key(row::PROJECT_SCHEDULE, project, &schedule.0.to_be_bytes())
}

/// With an empty name, the prefix of the project's names.
pub(crate) fn name_key(project: u64, name: &str) -> Vec<u8> {
    bytes_key(row::SCHEDULE_NAME, project, name.as_bytes())
}

pub(crate) fn unplanned_key(schedule: ScheduleId) -> Vec<u8> {
    number_key(index::UNPLANNED_SCHEDULE, schedule.0)
}

impl ScheduleRow {
    pub fn is_cron(&self) -> bool {
        matches!(self.asked.timetable, Timetable::Cron { .. })
    }

    pub fn has_ended(&self) -> bool {
        self.over && self.queued.is_empty()
    }

    /// Whether no more than so many further slots may make a task.
    pub fn allows_only(&self, slots: usize) -> bool {
        let count = self.runs + self.errors + (self.queued.len() + slots) as u64;
        self.asked.runs_max.is_some_and(|max| count >= max)
    }

    /// Whether further slots of its cron expression are wanted soon.
    pub fn lacks_plan(&self) -> bool {
        self.is_cron()
            && !self.over
            && self.planned.len() < PLANNED_MIN
            && !self.allows_only(self.planned.len())
            && self.asked.end.is_none_or(|end| self.planned_to < end)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(160);
        writer.u8(VERSION);
        writer.fixed(self.project);
        put_schedule(&mut writer, &self.asked);
        writer.var(self.created_at.0);
        writer.option_var(self.next.map(|at| at.0));
        put_slots(&mut writer, &self.planned);
        writer.var(self.planned_to.0);
        writer.option_var(self.last.map(|at| at.0));
        writer.var(self.runs);
        writer.var(self.errors);
        writer.var(self.skipped);
        writer.var(u64::from(self.caught_up));
        writer.option_var(self.running.map(|task| task.0));
        put_slots(&mut writer, &self.queued);
        writer.u8(u8::from(self.over));
        writer.u8(u8::from(self.cancelled));
        writer.text(&self.message);
        writer.flag_field(PAUSED, self.paused);
        self.missed.put_field(&mut writer, MISSED);
        self.recent.put_field(&mut writer, RECENT);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<ScheduleRow, DecodeError> {
        let mut reader = Reader::new("schedule row", bytes);
        reader.version(VERSION)?;
        let row = ScheduleRow {
            project: reader.fixed()?,
            asked: take_schedule(&mut reader)?,
            created_at: Millis(reader.var()?),
            next: reader.option_var()?.map(Millis),
            planned: take_slots(&mut reader)?,
            planned_to: Millis(reader.var()?),
            last: reader.option_var()?.map(Millis),
            runs: reader.var()?,
            errors: reader.var()?,
            skipped: reader.var()?,
            caught_up: reader.var32()?,
            running: reader.option_var()?.map(TaskId),
            queued: take_slots(&mut reader)?,
            over: reader.flag()?,
            cancelled: reader.flag()?,
            message: reader.text()?.into(),
            paused: reader.flag_field(PAUSED)?,
            missed: MissedRuns::take_field(&mut reader, MISSED)?,
            recent: RecentRuns::take_field(&mut reader, RECENT)?,
        };
        reader.end()?;
        Ok(row)
    }
}
