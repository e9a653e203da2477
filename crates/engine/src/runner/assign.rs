//! Assign: tasks get slots. What was seen when they were placed may have changed: each is checked again.
//!
//! Not here: which task goes where (`placement`).
//! Invariants: a code or a project never has more tasks running than it may, a runner never more than its slots,
//!   besides those assigned ahead; and what a project has reserved of a pool is left to it.

use core::net::Ipv4Addr;
use std::sync::Arc;

use bessemer_model::limits::PLACES_COUNT_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::work::{Assignment, ImageFit, Sharing, TaskState};
use bessemer_model::{Rejection, WorkOutcome};

use crate::apply::work::OpenCode;
use crate::code::lookup::revision_to_run;
use crate::fault::{Fault, Refusal};
use crate::limit::charges::Charges;
use crate::pool::lookup::admits;
use crate::pool::standing::Pools;
use crate::runner::slots::{self, Slot, Wanted};
use crate::runner::{ahead, egress, grace, image, worker};
use crate::state::State;
use crate::tables::code::RevisionRow;
use crate::tables::runner::RunnerRow;
use crate::tables::task::{Holder, TaskRow};
use crate::task::life::hand_out;
use crate::task::{batch, keys};

pub(crate) fn apply(state: &mut State, assignments: &[Assignment]) -> Result<WorkOutcome, Refusal> {
    check(assignments)?;
    let attempts = change(state, assignments)?;
    Ok(tell(attempts))
}

fn check(assignments: &[Assignment]) -> Result<(), Rejection> {
    let (count, count_max) = (assignments.len() as u64, PLACES_COUNT_MAX as u64);
    if (1..=count_max).contains(&count) {
        return Ok(());
    }
    Err(Rejection::CountOutOfRange { what: Counted::Places, count, count_max })
}

fn change(state: &mut State, assignments: &[Assignment]) -> Result<Vec<Option<u32>>, Fault> {
    let (mut pools, mut attempts, mut followers) = (Pools::default(), Vec::new(), 0);
    for assignment in assignments {
        let made = match followers < batch::FOLLOWERS_PER_COMMAND_MAX {
            true => one(state, &mut pools, assignment)?,
            false => None,
        };
        followers += made.map_or(0, |made| made.followers);
        attempts.push(made.map(|made| made.attempt));
    }
    Ok(attempts)
}

#[derive(Clone, Copy)]
pub(crate) struct Assigned {
    pub attempt: u32,
    /// The other tasks in its batch.
    pub followers: usize,
}

/// Makes the assignment if it is possible.
pub(crate) fn one(
    state: &mut State,
    pools: &mut Pools,
    one: &Assignment,
) -> Result<Option<Assigned>, Fault> {
    make(state, pools, one, false)
}

/// The same for a worker that has no free place for the task.
pub(super) fn ahead(
    state: &mut State,
    pools: &mut Pools,
    one: &Assignment,
) -> Result<Option<Assigned>, Fault> {
    make(state, pools, one, true)
}

fn make(
    state: &mut State,
    pools: &mut Pools,
    one: &Assignment,
    is_ahead: bool,
) -> Result<Option<Assigned>, Fault> {
    let Some(open) = possible(state, pools, one, is_ahead)? else { return Ok(None) };
    let Open { mut code, mut row, mut runner, slot, address, revision } = open;
    let holder = Holder { runner: one.runner.clone(), incarnation: runner.incarnation };
    slots::take(state, pools, &mut runner, &mut row, slot)?;
    grace::set_terms(&mut runner, &mut row, &revision.settings);
    let holder = (holder, runner.version().cloned());
    let others = match revision.settings.scheduling.batch {
        Some(size) if worker::takes_batches(state, &one.runner, &runner, &code.row)? => {
            batch::gather(state, &mut code, (one.task, &mut row), size)?
        }
        Some(_) | None => Vec::new(),
    };
    let followers = others.len();
    let tasks = others.iter().map(|(_, follower)| follower).chain([&row]);
    let charges = Charges::of(&code.row, tasks.map(|task| &task.flow.cost));
    for (id, follower) in others {
        hand_out(state, &mut code, id, follower, holder.clone(), address, charges)?;
    }
    let attempt = hand_out(state, &mut code, one.task, row, holder, address, charges)?;
    state.save_runner(&one.runner, runner);
    state.save_code(&code)?;
    crate::limit::permits::propagate(state)?;
    Ok(Some(Assigned { attempt, followers }))
}

struct Open {
    code: OpenCode,
    row: TaskRow,
    runner: RunnerRow,
    slot: Slot,
    /// The attempt's egress address.
    address: Option<Ipv4Addr>,
    /// The one that the attempt runs.
    revision: Arc<RevisionRow>,
}

/// What the assignment is of, if it can be done now.
fn possible(
    state: &State,
    pools: &mut Pools,
    one: &Assignment,
    is_ahead: bool,
) -> Result<Option<Open>, Fault> {
    let (Some(mut row), Some(runner)) =
        (state.find_task(one.task)?, state.find_runner(&one.runner)?)
    else {
        return Ok(None);
    };
    let version = state.core.cluster.version;
    let fits = runner.incarnation == one.incarnation
        && if is_ahead { runner.may_take_ahead(version) } else { runner.has_vacancy() }
        && runner.pools.contains(&row.pool)
        && admits(&state.rows, &row.pool, row.project)?;
    let usage = state.work_usage(row.project)?;
    let is_open = usage.may_start() && !state.has_ended(row.project)?;
    if row.state != TaskState::Waiting || !fits || !is_open || state.core.cluster.tasks_paused {
        return Ok(None);
    }
    let code = state.code_of(&row)?;
    code.row.apply_move(&mut row);
    if !worker::admit(state, &one.runner, &runner, &code.row)? {
        return Ok(None);
    }
    let number = revision_to_run(&state.rows, code.id, &code.row, row.revision)?;
    let revision = state.find_revision(code.id, number)?.unwrap_or_default();
    let Some(fit) = image::admit(state, &runner, &revision.settings) else { return Ok(None) };
    let Ok(address) = egress::admit(state, &one.runner, &runner, row.project)? else {
        return Ok(None);
    };
    // A function that has left its workers runs another revision than the task's own.
    if revision.settings.program.has_newer_resources() {
        row.resources = revision.settings.program.resources();
    }
    row.without_image = fit == ImageFit::OnHost;
    if !code.row.may_begin() || !keys::may_start(state, &code, &row)? {
        return Ok(None);
    }
    let (project, pool, resources) = (row.project, &row.pool, &row.resources);
    let sharing = Sharing::of(project, (code.id, number), &revision.settings, pool)
        .filter(|_| row.may_share());
    let slot = if is_ahead {
        ahead::choose((&code.row, &revision.settings, &usage), &runner, &row, sharing.as_ref())
    } else {
        let wanted = Wanted { project, usage: &usage, pool, resources, sharing, only: one.slot };
        slots::choose(state, pools, &runner, wanted)?
    };
    Ok(slot.map(|slot| Open { code, row, runner, slot, address, revision }))
}

fn tell(attempts: Vec<Option<u32>>) -> WorkOutcome {
    WorkOutcome::Assigned { attempts }
}
