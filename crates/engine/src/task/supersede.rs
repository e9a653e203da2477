//! Lets the job with the highest number win among those of one unique value. Needs cluster version 6.
//!
//! `once.rs` remembers the highest number, and answers the submits that do not exceed it.
//! Invariant: of the unfinished tasks of a value, all but the newest job's are revoked.

use bessemer_model::work::NewTask;
use bessemer_model::{ClusterVersion, Rejection, TaskId};
use bessemer_seam::mutants::{self, Mutant};

use crate::code::aliases;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::supersede::Revoked;
use crate::tables::task::TaskRow;
use crate::task::{cancel, family, once, unique};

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
    let higher = match job.flow.supersession.number {
        Some(number) => number.checked_add(1),
        // Every number wins against a job without one.
        None => (own.revoked == Some(Revoked::Superseded)).then_some(0),
    };
    let Some(higher) = higher else { return Ok(None) };
    once::find_number(state, job.project, &job.code_name, &job.flow.unique, higher)
}
