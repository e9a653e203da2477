//! The upcoming runs of a schedule, or of a timetable that is not stored.
//!
//! Not here: runs that will be skipped because of an overlap or an outage; nobody knows those yet.

use bessemer_model::work::{Bounds, Timetable};
use bessemer_model::{Millis, ProjectId, Rejection, ScheduleId};
use bessemer_timetable::{Cron, Unreadable, first_slot, local_time};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpcomingRun {
    pub at: Millis,
    /// In the schedule's time zone, with its offset.
    pub local_time: String,
}

impl Service {
    /// Up to `count` next runs of a schedule; of a paused one, as if it were resumed now.
    pub async fn preview_schedule(
        &self,
        caller: &Caller,
        project: &ProjectId,
        id: ScheduleId,
        count: u32,
        freshness: Freshness,
    ) -> Result<Vec<UpcomingRun>, ServiceError> {
        let found = self.schedule(caller, project, id, freshness).await?;
        if found.over {
            return Ok(Vec::new());
        }
        let (asked, used) = (&found.asked, found.runs + found.errors + found.queued);
        let left = asked.runs_max.map_or(u64::MAX, |max| max.saturating_sub(used));
        let from = found.next.unwrap_or(self.now(project));
        Ok(upcoming(&asked.timetable, asked.start, from, asked.end, left.min(count.into()))?)
    }

    /// The first `count` runs, or fewer, that a schedule would have if it were created now.
    /// Refuses a timetable that `create_schedules` refuses.
    pub fn preview_timetable(
        &self,
        caller: &Caller,
        project: &ProjectId,
        timetable: &Timetable,
        (start, end): (Millis, Option<Millis>),
        count: u64,
    ) -> Result<Vec<UpcomingRun>, ServiceError> {
        caller.may_read_some(project, Freshness::Stale)?;
        Bounds::at(self.version_of(project)).check_interval(timetable)?;
        Ok(upcoming(timetable, start, start.max(self.now(project)), end, count)?)
    }
}

/// The first run is at `from`, or for a cron expression at its first match from then on.
fn upcoming(
    timetable: &Timetable,
    start: Millis,
    from: Millis,
    end: Option<Millis>,
    count: u64,
) -> Result<Vec<UpcomingRun>, Rejection> {
    let invalid = |why: Unreadable| Rejection::TimetableInvalid { why: why.to_string().into() };
    let (times, time_zone) = match timetable {
        Timetable::Once => (vec![from], "UTC"),
        Timetable::Every(every) => {
            // As in the engine: runs after a late first one keep the rhythm of `start`.
            let base = if start > Millis::ZERO { start.min(from) } else { from };
            let passed = (from.0 - base.0) / every.0;
            let later =
                (1..count).map_while(|n| every.0.checked_mul(passed + n)?.checked_add(base.0));
            ([from].into_iter().chain(later.map(Millis)).collect(), "UTC")
        }
        Timetable::Cron { expression, time_zone } => {
            let first = first_slot(expression, time_zone, from).map_err(invalid)?;
            let cron = Cron::read(expression, time_zone).map_err(invalid)?;
            (cron.slots(Millis(first.0.saturating_sub(1)), count as usize), &**time_zone)
        }
    };
    let times =
        times.into_iter().take(count as usize).filter(|at| end.is_none_or(|end| *at <= end));
    let run = |at| Some(UpcomingRun { at, local_time: local_time(at, time_zone)? });
    Ok(times.map_while(run).collect())
}
