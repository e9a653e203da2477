//! Assign: tasks get slots. What was seen when they were placed may have changed: each is checked again.
//!
//! Not here: which task goes where (`placement`).
//! Invariants: a code or a project never has more tasks running than it may, a runner never more than its slots; and
//!   what a project has reserved of a pool is left to it.

use core::net::Ipv4Addr;

use bessemer_model::limits::PLACES_COUNT_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::work::{Assignment, ImageFit, TaskState};
use bessemer_model::{Rejection, WorkOutcome};

use crate::apply::work::OpenCode;
use crate::fault::{Fault, Refusal};
use crate::pool::standing::Pools;
use crate::read_pools::admits;
use crate::runner::{egress, image, memory};
use crate::state::State;
use crate::tables::runner::RunnerRow;
use crate::tables::task::{Holder, TaskRow};
use crate::task::keys;
use crate::task::life::hand_out;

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
    let (mut attempts, mut pools) = (Vec::with_capacity(assignments.len()), Pools::default());
    for one in assignments {
        attempts.push(match possible(state, &mut pools, one)? {
            Some(Open { mut code, mut row, mut runner, address }) => {
                let holder = Holder { runner: one.runner.clone(), incarnation: runner.incarnation };
                hand_out(state, &mut code, one.task, &mut row, holder, address)?;
                pools.take(&runner, row.project);
                runner.take(&row);
                state.save_runner(&one.runner, &runner);
                state.save_code(&code)?;
                Some(row.attempt())
            }
            None => None,
        });
    }
    Ok(attempts)
}

struct Open {
    code: OpenCode,
    row: TaskRow,
    runner: RunnerRow,
    /// The attempt's egress address.
    address: Option<Ipv4Addr>,
}

/// What the assignment is of, if it can be done now.
fn possible(state: &State, pools: &mut Pools, one: &Assignment) -> Result<Option<Open>, Fault> {
    let (Some(mut row), Some(runner)) =
        (state.find_task(one.task)?, state.find_runner(&one.runner)?)
    else {
        return Ok(None);
    };
    let fits = runner.incarnation == one.incarnation
        && runner.has_room()
        && memory::admit(state, &runner, &row.pool, row.memory_mib)?
        && runner.pools.contains(&row.pool)
        && admits(&state.rows, &row.pool, row.project)?;
    let is_open = state.work_usage(row.project)?.has_room() && !state.has_ended(row.project)?;
    if row.state != TaskState::Waiting || !fits || !is_open || state.core.cluster.tasks_paused {
        return Ok(None);
    }
    let Some(fit) = image::admit(state, &runner, row.code, row.revision)? else { return Ok(None) };
    let Ok(address) = egress::admit(state, &one.runner, &runner, row.project)? else {
        return Ok(None);
    };
    row.without_image = fit == ImageFit::OnHost;
    let code = state.code_of(&row)?;
    let may_begin = code.row.may_begin()
        && keys::may_start(state, &code, &row)?
        && pools.admit(state, &runner, row.project)?;
    Ok(may_begin.then_some(Open { code, row, runner, address }))
}

fn tell(attempts: Vec<Option<u32>>) -> WorkOutcome {
    WorkOutcome::Assigned { attempts }
}
