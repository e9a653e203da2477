//! A slot of a schedule comes, in time or late.
//!
//! Invariants: a slot comes once, never early, in log time; of slots that come together, the newest alone may
//! be in time.

use bessemer_model::limits::{SCHEDULE_CAUGHT_UP_MAX, SCHEDULE_GRACE};
use bessemer_model::work::{CatchUp, Timetable};
use bessemer_model::{Millis, ScheduleId};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::schedule::next::go_on;
use crate::schedule::{name, overlap};
use crate::state::State;
use crate::stats::tasks::runs_missed;
use crate::tables::schedule::{self, ScheduleRow};
use crate::tables::timer::Timer;

/// `until`: the time that the entry brings.
pub(crate) fn fire(
    state: &mut State,
    timer: &Timer,
    id: ScheduleId,
    until: Millis,
) -> Result<(), Fault> {
    state.remove_timer(timer);
    // It was deleted, or swept with its project.
    let Some(mut row) = state.find_schedule(id)? else { return Ok(()) };
    if row.has_ended() {
        return forget(state, id, &row);
    }
    if state.has_ended(row.project)? {
        return Ok(());
    }
    if row.next != Some(timer.due()) {
        return Err(Fault::corrupt("a slot comes that is none", timer.key()));
    }
    if row.paused && row.asked.timetable == Timetable::Once {
        row.next = None;
        return state.save_schedule(id, &row);
    }
    // One that was planned late is older than its timer.
    let slot = if row.planned.is_empty() { timer.due() } else { row.planned.remove(0) };
    row.last = Some(slot);
    let Caught { runs, from } = catch_up(&mut row, slot, until);
    if !row.paused {
        let missed = u64::from(!runs) + passed_over(&row, slot, from);
        runs_missed(state, &mut row, missed)?;
    }
    if row.paused {
        row.message = "The schedule was paused at the time of its last run".into();
    } else if runs {
        overlap::begin(state, id, &mut row, slot)?;
    } else {
        row.message = "Its time was missed".into();
    }
    go_on(state, id, row, from)
}

/// What becomes of a slot, and after when the next one comes.
struct Caught {
    runs: bool,
    from: Millis,
}

fn catch_up(row: &mut ScheduleRow, slot: Millis, until: Millis) -> Caught {
    let grace = match row.asked.timetable {
        Timetable::Every(every) => SCHEDULE_GRACE.0.min(every.0 / 2),
        Timetable::Once | Timetable::Cron { .. } => SCHEDULE_GRACE.0,
    };
    if until.0.saturating_sub(slot.0) <= grace {
        row.caught_up = 0;
        return Caught { runs: true, from: slot };
    }
    // Whatever comes after this is in time.
    let missed_to = Millis(until.0 - grace - 1);
    match row.asked.catch_up {
        CatchUp::One => Caught { runs: true, from: until },
        CatchUp::All if row.caught_up < SCHEDULE_CAUGHT_UP_MAX => {
            row.caught_up += 1;
            Caught { runs: true, from: slot }
        }
        CatchUp::Never | CatchUp::All => Caught { runs: false, from: missed_to },
    }
}

/// The runs after `slot` that are left out by going on after `from`. Of a cron expression, only those
/// that were planned are known.
fn passed_over(row: &ScheduleRow, slot: Millis, from: Millis) -> u64 {
    let to = row.asked.end.map_or(from, |end| end.min(from));
    match row.asked.timetable {
        Timetable::Once => 0,
        Timetable::Every(every) => to.0.saturating_sub(slot.0) / every.0,
        Timetable::Cron { .. } => row.planned.iter().filter(|slot| **slot <= to).count() as u64,
    }
}

pub(super) fn forget(state: &mut State, id: ScheduleId, row: &ScheduleRow) -> Result<(), Fault> {
    name::release(state, id, row)?;
    state.rows.delete(Table::Row, schedule::listed_key(row.project, id));
    state.rows.delete(Table::Row, schedule::key(id));
    Ok(())
}
