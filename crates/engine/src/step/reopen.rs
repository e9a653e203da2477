//! Reopens the wait that failed a run, when the run is retried by hand. Needs cluster version 5.
//!
//! The retry only marks the wait as open. The children are examined when the task reaches the wait
//! again, so the order in which an operator retries parents and children does not matter.
//! Invariant: a wait is reopened only if nothing was saved after it.

use bessemer_model::work::step::{Step, StepKind, StepState};
use bessemer_model::work::{Cause, End, TaskState};
use bessemer_model::{ClusterVersion, Millis, TaskId};

use super::journal::OpenJournal;
use super::wait;
use crate::fault::{Fault, Refusal};
use crate::state::{OpenProject, State};
use crate::tables::journal::{self, JournalRow, Waiter};
use crate::tables::task::TaskRow;
use crate::task_group::awaited;
use crate::task_group::lookup::named;

/// Called when `retry` has become the manual retry of the task `failed`.
pub(crate) fn mark(
    state: &mut State,
    (id, failed): (TaskId, &TaskRow),
    retry: TaskId,
) -> Result<(), Fault> {
    let has_failed = matches!(failed.state, TaskState::Ended(end) if end != End::Complete);
    if !has_failed || !state.is_at_least(ClusterVersion::V5) {
        return Ok(());
    }
    let journal = journal::find(&state.rows, failed.run(id))?;
    let Some(journal) = journal.filter(|it| it.current == Some(retry)) else { return Ok(()) };
    let Some((index, step)) = last_entry(state, &journal)? else { return Ok(()) };
    let Some(deadline) = step.deadline else { return Ok(()) };
    let is_cause = match (step.kind, step.state) {
        // A task may handle a timeout and fail later. Its retry must then not wait again.
        (_, StepState::TimedOut) => failed.cause() == Cause::WaitTimedOut,
        (StepKind::Tasks, _) => named(&state.rows, failed.project, &step.group)?
            .is_some_and(|group| awaited::has_failed(&group)),
        _ => false,
    };
    if is_cause {
        let (now, timeout) = (state.now(), Millis(deadline.0.saturating_sub(step.created_at.0)));
        let (deadline, ended_at) = (Some(now.after(timeout)), None);
        let open = Step { state: StepState::Open, created_at: now, deadline, ended_at, ..step };
        wait::store(state, &journal, index, &open);
    }
    Ok(())
}

/// The last entry that the task has written. A signal that came before its wait does not count.
fn last_entry(state: &State, journal: &JournalRow) -> Result<Option<(u32, Step)>, Fault> {
    for index in (0..journal.steps).rev() {
        let step = journal::step_at(&state.rows, journal.number, index)?;
        if step.kind != StepKind::Signal || step.deadline.is_some() {
            return Ok(Some((index, step)));
        }
    }
    Ok(None)
}

/// Called when a task reaches an open wait for tasks. If the wait was reopened, this moves it to the
/// latest tries of its children, and runs the unsuccessful ones again. Returns the wait as stored.
/// Rejects as the retry of a task group does, before any change.
pub(super) fn resume(
    state: &mut State,
    project: &OpenProject,
    journal: JournalRow,
    mut step: Step,
) -> Result<Step, Refusal> {
    let group = named(&state.rows, journal.project, &step.group)?;
    if group.as_ref().is_some_and(|group| !group.state.has_ended()) {
        return Ok(step);
    }
    let (index, _) = journal.named(&state.rows, &step.name)?.expect("the wait was just read");
    let (mut journal, bytes) = (OpenJournal::of(journal), step.bytes());
    let waiter = Waiter { run: journal.row.run, number: journal.row.number, index };
    let latest = group.map(|group| awaited::renew(state, project, group, waiter)).transpose()?;
    if latest.as_ref().is_none_or(|group| group.state.has_ended()) {
        (step.state, step.ended_at) = (StepState::Done, Some(state.now()));
    }
    step.group = latest.map_or(step.group, |group| group.name);
    journal.row.bytes = journal.row.bytes + step.bytes() - bytes;
    wait::store(state, &journal.row, index, &step);
    journal.save(state)?;
    Ok(step)
}
