//! Delete task: erases a finished job, which is a task with its other tries.
//!
//! Invariant: nothing that is unfinished loses a result or a step that it can still read.

use std::collections::BTreeSet;

use bessemer_model::{ClusterVersion, Effect, Outcome, ProjectId, Rejection, TaskId};

use crate::fault::{Fault, Refusal};
use crate::reference::link;
use crate::state::State;
use crate::tables::journal;
use crate::task::history::{self, replay, upgrade};
use crate::task_group::erase;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: TaskId,
) -> Result<Outcome, Refusal> {
    let tries = check(state, project, task)?;
    change(state, tries)?;
    Ok(Outcome::Done)
}

/// Returns the task's tries.
fn check(state: &State, project: &ProjectId, task: TaskId) -> Result<BTreeSet<TaskId>, Refusal> {
    let row = state.task(&state.project(project)?, task)?;
    let has_jobs = state.is_at_least(ClusterVersion::V6) && !upgrade::is_running(state);
    let starts = if has_jobs { vec![task] } else { replay::tries(state, task, &row)? };
    let (find, mut tries) = (|id| state.find_task(id).transpose(), BTreeSet::new());
    for start in starts {
        if tries.contains(&start) {
            continue;
        }
        for id in history::tries(state, start, &find(start).expect("it was just read")?)? {
            let row = find(id).expect("a job has all its tries")?;
            let current = journal::find(&state.rows, row.run(id))?.and_then(|it| it.current);
            if let Some(task) = row.ended_at.is_none().then_some(id).or(current) {
                return Err(Rejection::RunBusy { task }.into());
            }
            erase::check(state, &row)?;
            tries.insert(id);
        }
    }
    Ok(tries)
}

fn change(state: &mut State, tries: BTreeSet<TaskId>) -> Result<(), Fault> {
    let has_jobs = state.is_at_least(ClusterVersion::V6);
    for &task in &tries {
        let row = state.find_task(task)?.expect("it was just read");
        erase::change(state, task, &row)?;
        link::erase(state, task, &row)?;
        if !has_jobs {
            replay::erase(state, task, row)?;
        }
        state.effects.add(Effect::TaskChanged { task });
    }
    // The first try takes its whole job with it. During the upgrade, there may be several jobs.
    for task in tries.into_iter().filter(|_| has_jobs) {
        if let Some(row) = state.find_task(task)? {
            history::erase(state, task, row)?;
        }
    }
    Ok(())
}
