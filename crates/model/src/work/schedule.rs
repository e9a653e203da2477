//! Schedules: tasks that are made at given times. Source: ironworker-v2.md section 5; decision 0019.

use crate::ids::ScheduleId;
use crate::rejection::Rejection;
use crate::units::Millis;
use crate::work::application::check_identifier;
use crate::work::{NewTask, WayIn};

/// A schedule to be kept.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewSchedule {
    /// Empty for none; an update then keeps the name. Needs cluster version 3.
    pub name: Box<str>,
    /// What is made at each slot; its delay is that of each task.
    pub task: NewTask,
    /// The first slot, in log time. What is past begins now. Who asks for a cron expression says from when
    /// on it counts; `service` puts the first slot here.
    pub start: Millis,
    /// Cron only, from cluster version 2: the start that was requested, before `start` became the
    /// first run. An update without a start keeps this one.
    pub requested_start: Option<Millis>,
    pub timetable: Timetable,
    /// No slot after this.
    pub end: Option<Millis>,
    /// Slots that make a task, or fail to, at most; `None` for no bound.
    pub runs_max: Option<u64>,
    pub overlap: Overlap,
    pub catch_up: CatchUp,
}

/// Refuses a name that cannot stand in a URL in place of a schedule's id: `SettingInvalid`.
pub fn check_name(name: &str) -> Result<(), Rejection> {
    check_identifier("schedule name", name)?;
    if name == "preview" || name.parse::<ScheduleId>().is_ok() {
        let why = format!("The schedule name {name} is reserved. Choose another");
        return Err(Rejection::setting(why));
    }
    Ok(())
}

/// Changes to a schedule, apart from its task. `None` keeps a field; `Some(None)` clears an optional one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SchedulePatch {
    /// Empty keeps the name.
    pub name: Box<str>,
    pub start: Option<Millis>,
    pub timetable: Option<Timetable>,
    pub end: Option<Option<Millis>>,
    pub runs_max: Option<Option<u64>>,
    pub overlap: Option<Overlap>,
    pub catch_up: Option<CatchUp>,
}

impl SchedulePatch {
    /// `old` with the given fields changed. A one-time schedule that starts to repeat loses its
    /// run limit, which would otherwise end it after one run.
    pub fn apply_to(self, old: NewSchedule) -> NewSchedule {
        let starts_to_repeat = old.timetable == Timetable::Once
            && self.timetable.as_ref().is_some_and(|new| *new != Timetable::Once);
        NewSchedule {
            name: self.name,
            task: old.task,
            start: self.start.or(old.requested_start).unwrap_or(old.start),
            requested_start: None,
            timetable: self.timetable.unwrap_or(old.timetable),
            end: self.end.unwrap_or(old.end),
            runs_max: self.runs_max.unwrap_or(old.runs_max.filter(|_| !starts_to_repeat)),
            overlap: self.overlap.unwrap_or(old.overlap),
            catch_up: self.catch_up.unwrap_or(old.catch_up),
        }
    }
}

impl Timetable {
    pub fn way_in(&self) -> WayIn {
        if *self == Timetable::Once { WayIn::OneTimeSchedule } else { WayIn::Schedule }
    }
}

/// When slots come.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Timetable {
    /// At `start`, and never again.
    #[default]
    Once,
    /// At `start`, and so long after each: at least `SCHEDULE_EVERY_MIN`.
    Every(Millis),
    /// When a cron expression comes true (`crates/timetable` says how it is read).
    Cron {
        /// Minute, hour, day of the month, month, day of the week: 1..=`CRON_BYTES_MAX` bytes.
        expression: Box<str>,
        /// As `Europe/Berlin` or `UTC`: 1..=`TIME_ZONE_BYTES_MAX` bytes.
        time_zone: Box<str>,
    },
}

/// What becomes of a slot that comes before the task of an earlier one has ended. A task that is run again
/// by itself has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Overlap {
    /// Its task runs beside the other.
    #[default]
    Allow,
    /// It is left out.
    Skip,
    /// The other is cancelled; when it has ended, this one's task begins.
    Replace,
    /// It waits for the end, with `SCHEDULE_QUEUED_MAX` at most; more are left out.
    Queue,
}

/// What becomes of slots that were missed: that come more than `SCHEDULE_GRACE` late, because nothing could
/// run at their time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CatchUp {
    /// One task is made for all of them.
    #[default]
    One,
    /// They are left out.
    Never,
    /// Each makes its task, `SCHEDULE_CAUGHT_UP_MAX` in a row at most; more are left out.
    All,
}

/// The next slots of a cron expression, by whoever can read it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    pub schedule: ScheduleId,
    /// How far it was planned when this was made. Another plan since, and this one is void.
    pub after: Millis,
    /// 1..=`PLAN_SLOTS_MAX`, ascending, later than `after`, at least a minute apart.
    pub slots: Vec<Millis>,
}
