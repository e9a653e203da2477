//! Drain: an operator stops the assignment of tasks to a runner, or allows it again.
//!
//! Not here: whether the name is known. A runner may have joined other groups and not yet this one.
//! Invariant: the runner's tasks and lease are not affected.

use bessemer_model::limits::{RUNNER_AGE, RUNNER_ID_BYTES_MAX};
use bessemer_model::rejection::Named;
use bessemer_model::{Effect, Outcome, RunnerId};

use crate::fault::{Fault, Refusal};
use crate::queue::check_length;
use crate::runner::lose;
use crate::state::State;
use crate::tables::runner::RunnerRow;
use crate::tables::timer::Timer;

pub(crate) fn apply(
    state: &mut State,
    runner: &RunnerId,
    drained: bool,
) -> Result<Outcome, Refusal> {
    let known = check(state, runner)?;
    change(state, runner, known, drained)?;
    Ok(Outcome::Done)
}

fn check(state: &State, runner: &RunnerId) -> Result<Option<RunnerRow>, Refusal> {
    check_length(Named::RunnerId, runner.as_str(), RUNNER_ID_BYTES_MAX)?;
    Ok(state.find_runner(runner)?)
}

fn change(
    state: &mut State,
    runner: &RunnerId,
    known: Option<RunnerRow>,
    drained: bool,
) -> Result<(), Fault> {
    let known = match known {
        Some(row) => row,
        None if drained => {
            // It is recorded as lost, and is forgotten like any lost runner unless it joins.
            // One that has departed has its timer already.
            lose::take_departed(state, runner)?.unwrap_or_else(|| {
                let due = state.now().after(RUNNER_AGE);
                let timer = Timer::Runner { due, joins: 0, runner: runner.clone() };
                state.insert_timer(&timer, Vec::new());
                RunnerRow::default()
            })
        }
        None => return Ok(()),
    };
    let row = RunnerRow { drained, ..known };
    state.save_runner(runner, row.clone());
    if row.has_vacancy() {
        state.effects.add(Effect::TasksWaiting);
    }
    Ok(())
}
