//! Delete task: erases a finished job, which is a task with its other tries.
//!
//! Invariant: nothing that is unfinished loses a result or a step that it can still read.

use std::collections::BTreeSet;

use bessemer_model::limits::TASK_RETRIES_MAX;
use bessemer_model::{Effect, Outcome, ProjectId, Rejection, TaskId};
use bessemer_seam::kv::Table;

use crate::fault::{Fault, Refusal};
use crate::paging::{Page, each};
use crate::reference::link;
use crate::state::State;
use crate::tables::{function_history, journal, number_at};
use crate::task::history;
use crate::task_group::erase;

/// The finished retries that one command looks up. Only manual retries can exceed it.
const TRIES_MAX: usize = 500;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    task: TaskId,
) -> Result<Outcome, Refusal> {
    let tries = check(state, project, task)?;
    change(state, tries)?;
    Ok(Outcome::Done)
}

/// Returns the task's tries. Their index has those that ended from cluster version 5, and following
/// each try to its retry finds older and unfinished ones.
fn check(state: &State, project: &ProjectId, task: TaskId) -> Result<BTreeSet<TaskId>, Refusal> {
    let row = state.task(&state.project(project)?, task)?;
    let (first, mut tries) = (row.original.unwrap_or(task), BTreeSet::new());
    let (prefix, mut indexed) = (function_history::retries(first), Vec::new());
    each(&state.rows, Table::Index, &prefix, &Page::first(TRIES_MAX), &mut |key, _| {
        indexed.push(number_at(key, prefix.len()).map(TaskId));
    })?;
    for start in [Ok(task), Ok(first)].into_iter().chain(indexed) {
        let mut next = Some(start?);
        for _ in 0..=TASK_RETRIES_MAX {
            let Some(id) = next.filter(|id| !tries.contains(id)) else { break };
            // The successor of a unique task is another job.
            let found = state.find_task(id)?.filter(|it| it.original.unwrap_or(id) == first);
            let Some(row) = found else { break };
            let current = journal::find(&state.rows, row.run(id))?.and_then(|it| it.current);
            if let Some(task) = row.ended_at.is_none().then_some(id).or(current) {
                return Err(Rejection::RunBusy { task }.into());
            }
            erase::check(state, &row)?;
            tries.insert(id);
            next = row.again;
        }
    }
    Ok(tries)
}

fn change(state: &mut State, tries: BTreeSet<TaskId>) -> Result<(), Fault> {
    for task in tries {
        let row = state.find_task(task)?.expect("it was just read");
        erase::change(state, task, &row)?;
        link::erase(state, task, &row)?;
        history::erase(state, task, row)?;
        state.effects.add(Effect::TaskChanged { task });
    }
    Ok(())
}
