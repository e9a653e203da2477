//! Submits the successor that a task has left in its report, in the entry that ends the task.
//!
//! The submit has every rule of one that the attempt sends itself. If it is rejected, for example
//! by `max_unfinished`, the task's `on_abort` gets the successor, to repeat or report that.
//! Invariant: a task is complete only if its successor was submitted or given to its `on_abort`.

use bessemer_model::work::{End, Event, NewTask, Report};
use bessemer_model::{AttemptId, TaskId};

use crate::fault::{Fault, Refusal};
use crate::json;
use crate::reference::link;
use crate::state::State;
use crate::tables::task::TaskRow;
use crate::task::{abort, chain, submit};

/// Takes the successor out of an accepted report of the task `row`, and returns the task's new row.
/// If the successor cannot be handed over, the report becomes an error that says why.
pub(crate) fn hand_over(
    state: &mut State,
    report: &mut Report,
    mut row: TaskRow,
) -> Result<TaskRow, Fault> {
    let (id, number) = (report.task, report.attempt);
    let Event::Ended(ran) = &mut report.event else { return Ok(row) };
    let successor = ran.result.as_mut().and_then(|result| result.successor.take());
    let is_complete = ran.end == End::Complete
        && row.flow.steps.wait.is_none()
        && row.flow.supersession.revoked.is_none();
    let Some(task) = successor.filter(|_| is_complete) else { return Ok(row) };
    let code = state.code_of(&row)?;
    if let Some(revision) = abort::revision(state, &code, &row)?
        && let Some((project, name)) = abort::handler(state, &revision, &row)?
    {
        let sender = state.attempt.replace(AttemptId { task: id, number });
        let submitted = submit::apply(state, &project.id, vec![(*task).clone()]);
        state.attempt = sender;
        match submitted {
            Ok(_) => return Ok(state.find_task(id)?.expect("a submit deletes no running task")),
            Err(Refusal::Fault(fault)) => return Err(fault),
            Err(Refusal::Rejected(_)) => {}
        }
        if state.named_code(row.project, &name)?.is_some() {
            let (payload, reference) = (payload(id, &task), reference(state, row.project, &task)?);
            abort::create(state, &project, name, (id, &mut row), payload, reference)?;
            return Ok(row);
        }
    }
    chain::note(&mut ran.message, "The successor", "It needs a function in on_abort");
    ran.end = End::Error;
    Ok(row)
}

/// The task of `on_abort` stands for the successor, so that those who wait for the successor's
/// reference see that task fail or get cancelled. Empty if the reference cannot be used.
fn reference<'a>(state: &State, project: u64, task: &'a NewTask) -> Result<&'a str, Fault> {
    let name = &*task.options.reference;
    match link::check(state, project, name) {
        Ok(()) if !link::is_cancelled(state, project, name)? => Ok(name),
        Ok(()) | Err(Refusal::Rejected(_)) => Ok(""),
        Err(Refusal::Fault(fault)) => Err(fault),
    }
}

/// It has no field `task`, so that a handler that does not know this reason fails, instead of
/// taking the predecessor for aborted and dropping the successor.
fn payload(predecessor: TaskId, task: &NewTask) -> String {
    json::object([
        ("reason", json::string("successor")),
        ("predecessor", json::string(&predecessor.to_string())),
        ("pool", json::string(task.pool.as_str())),
        ("once", json::string(&task.options.once)),
        ("payload", json::string(&String::from_utf8_lossy(&task.payload))),
    ])
}
