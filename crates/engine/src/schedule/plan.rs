//! Plan: the next slots of cron expressions, computed by whoever can read them. Source: decision 0019.
//!
//! Invariant: a plan counts once, and only where the last one ends: whoever plans twice, or late, changes
//! nothing.

use bessemer_model::limits::{PLAN_SLOTS_MAX, SCHEDULE_EVERY_V3_MIN, SCHEDULES_COUNT_MAX};
use bessemer_model::rejection::Counted;
use bessemer_model::work::Plan;
use bessemer_model::{Millis, Rejection, WorkOutcome};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::{Fault, Refusal};
use crate::schedule::next::go_on;
use crate::state::State;
use crate::tables::schedule::ScheduleRow;

pub(crate) fn apply(state: &mut State, plans: Vec<Plan>) -> Result<WorkOutcome, Refusal> {
    check(&plans)?;
    let accepted = change(state, plans)?;
    Ok(tell(accepted))
}

fn check(plans: &[Plan]) -> Result<(), Rejection> {
    let (count, count_max) = (plans.len() as u64, SCHEDULES_COUNT_MAX as u64);
    if (1..=count_max).contains(&count) {
        return Ok(());
    }
    Err(Rejection::CountOutOfRange { what: Counted::Schedules, count, count_max })
}

fn change(state: &mut State, plans: Vec<Plan>) -> Result<Vec<bool>, Fault> {
    let mut accepted = Vec::with_capacity(plans.len());
    for plan in plans {
        let row = state.find_schedule(plan.schedule)?;
        let row = row.filter(|row| is_next(row, &plan));
        accepted.push(row.is_some());
        let Some(mut row) = row else { continue };
        row.planned_to = plan.slots.last().copied().unwrap_or(plan.after);
        row.planned.extend(plan.slots);
        if mutants::on(Mutant::PlanCountsTwice) {
            row.planned.sort_unstable();
        }
        match row.next {
            Some(_) => state.save_schedule(plan.schedule, &row)?,
            None => go_on(state, plan.schedule, row, plan.after)?,
        }
    }
    Ok(accepted)
}

/// Whether the plan goes on where the last one ends.
fn is_next(row: &ScheduleRow, plan: &Plan) -> bool {
    if mutants::on(Mutant::PlanCountsTwice) {
        return !row.over;
    }
    let slots = &plan.slots;
    let apart = |pair: &[Millis]| pair[1] >= pair[0].after(SCHEDULE_EVERY_V3_MIN);
    row.lacks_plan()
        && row.planned_to == plan.after
        && (1..=PLAN_SLOTS_MAX).contains(&slots.len())
        && slots[0] > plan.after
        && slots.windows(2).all(apart)
}

fn tell(accepted: Vec<bool>) -> WorkOutcome {
    WorkOutcome::Planned { accepted }
}
