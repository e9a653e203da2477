//! Lets the job with the highest number win among those of one unique value. Needs cluster version 6.
//!
//! `once.rs` remembers the highest number, and answers the submits that repeat it.
//! Invariant: of the unfinished tasks of a value, all but the newest job's are revoked.

use bessemer_model::work::NewTask;
use bessemer_model::{ClusterVersion, Rejection, TaskId};
use bessemer_seam::mutants::{self, Mutant};

use crate::code::{aliases, unknown};
use crate::fault::Fault;
use crate::reference::link;
use crate::state::State;
use crate::tables::supersede::Revoked;
use crate::tables::task::TaskRow;
use crate::task::create::{self, Origin};
use crate::task::{cancel, family, life, once, unique};

pub(super) fn check(task: &NewTask) -> Result<(), Rejection> {
    let options = &task.options;
    let why = match &options.unique {
        _ if options.supersede.is_none() => return Ok(()),
        None => "supersede requires a unique value, which names what the jobs work on",
        Some(unique) if unique.replace => "supersede already replaces the older job. Omit replace",
        _ if !options.once.is_empty() => "supersede already runs each number once. Omit once",
        _ if options.retry_of.is_some() => "A retry has the number of its job. Omit supersede",
        Some(_) => return Ok(()),
    };
    Err(Rejection::setting(why))
}

/// The job whose number is higher than that of a submitted task.
pub(super) fn higher_than(
    state: &State,
    project: u64,
    task: &NewTask,
) -> Result<Option<TaskId>, Fault> {
    let Some((number, unique)) = task.options.supersede.zip(task.options.unique.as_ref()) else {
        return Ok(None);
    };
    let newest = once::newest_job(state, project, &task.code, &unique.value)?;
    Ok(newest.filter(|(highest, _)| *highest > number).map(|(_, id)| id))
}

/// Creates a job that has lost against `winner` already, and ends it as if it had come first. No
/// function's row may be on loan.
pub(super) fn submit_late(
    state: &mut State,
    project: u64,
    mut task: NewTask,
    origin: Origin,
    winner: TaskId,
) -> Result<TaskId, Fault> {
    let value = task.options.unique.take().expect("it was checked").value;
    // In the other order, the winner would have taken the reference over.
    if state.find_task(winner)?.is_some_and(|it| it.flow.reference == task.options.reference) {
        task.options.reference = "".into();
    }
    let (mut code, reference) =
        (unknown::open(state, project, &task.code)?, task.options.reference.clone());
    let mut new = create::fresh(state, &code, task, origin)?;
    new.flow.supersession.is_remembered = false;
    let id = life::begin(state, &mut code, new)?;
    state.save_code(&code)?;
    link::attach(state, (project, &reference), id, false)?;
    let row = state.find_task(id)?.expect("it was just created");
    cancel::revoke(state, id, row, Revoked::Superseded)?;
    // It gets its value only now, because an unfinished task would claim it.
    if let Some(mut row) = state.find_task(id)? {
        row.flow.unique = value;
        state.save_task(id, row);
    }
    Ok(id)
}

/// Cancels the older jobs of a task that has won. No function's row may be on loan.
pub(super) fn take_over(state: &mut State, project: u64, task: &NewTask) -> Result<(), Fault> {
    let value = &task.options.unique.as_ref().expect("it was checked").value;
    for name in aliases::names(state, project, &task.code)? {
        if let Some(job) = once::forget_number(state, project, &name, value)? {
            family::cancel(state, job);
        }
        // The end of a successor makes its predecessor the newest, so this runs at most twice.
        while let Some((id, row)) = unique::unfinished(state, project, &name, value)?
            && row.flow.supersession.revoked.is_none()
            && !(row.is_suspended() && mutants::on(Mutant::SuspendedJobNotSuperseded))
        {
            cancel::revoke(state, id, row, Revoked::Superseded)?;
        }
    }
    Ok(())
}

/// Cancels the tasks of a unique value that belong to a superseded job, ahead of their turn.
/// Otherwise they would stand for the new task, and then be cancelled. No function's row may be on
/// loan.
pub(super) fn make_way(state: &mut State, project: u64, task: &NewTask) -> Result<(), Fault> {
    let unique = task.options.unique.as_ref().filter(|_| task.options.retry_of.is_none());
    let Some(unique) = unique.filter(|_| state.is_at_least(ClusterVersion::V6)) else {
        return Ok(());
    };
    for name in aliases::names(state, project, &task.code)? {
        while let Some((id, row)) = unique::unfinished(state, project, &name, &unique.value)?
            && row.flow.supersession.revoked.is_none()
            && let Some(job) = row.flow.supersession.family
            && family::is_superseded(state, job)?
        {
            family::revoke(state, id, row)?;
        }
    }
    Ok(())
}

/// The job that has superseded that of `row`, or its ancestor, if there is one.
pub(super) fn winner(state: &State, row: &TaskRow) -> Result<Option<TaskId>, Fault> {
    let own = row.flow.supersession;
    let ancestor = own.family.map(|job| state.find_task(job)).transpose()?.flatten();
    let job = ancestor.as_ref().unwrap_or(row);
    let number = job.flow.supersession.number;
    if number.is_none() && own.revoked != Some(Revoked::Superseded) {
        return Ok(None);
    }
    let newest = once::newest_job(state, job.project, &job.code_name, &job.flow.unique)?;
    // Every number wins against a job without one.
    Ok(newest.filter(|(highest, _)| Some(*highest) > number).map(|(_, id)| id))
}
