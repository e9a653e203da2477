//! Groups that a durable step waits for.
//!
//! Every attempt of the run reads the group's results again. So the group does not expire while the
//! journal exists, and is neither deleted nor evicted while the run is unfinished.

use bessemer_model::TaskId;
use bessemer_model::limits::{TASK_GROUPS_BYTES_MAX, TASK_GROUPS_MAX, TASK_GROUPS_MEMBERS_MAX};
use bessemer_model::rejection::Quotum;
use bessemer_model::work::task_group::{GroupRef, GroupState};

use super::add::check_quota;
use super::open::OpenGroup;
use super::retry;
use crate::fault::{Fault, Refusal};
use crate::state::{OpenProject, State};
use crate::step::{invalid, wait};
use crate::tables::journal::{self, JournalRow, Waiter};
use crate::tables::task::TaskRow;
use crate::tables::task_group::GroupRow;
use crate::task_group::lookup::{named, stored, usage_in, with_id};

/// Idle groups that cannot be evicted may exceed their limits by this factor.
const IDLE_FACTOR: u64 = 2;

/// Returns the group, if a new wait of `run` may be for it.
pub(crate) fn check(
    state: &State,
    project: u64,
    run: TaskId,
    name: &str,
) -> Result<GroupRow, Refusal> {
    // A wait needs no permission, but keeps its group and may cancel it.
    if !name.contains(&run.to_string()) {
        return Err(invalid(format!("The name of an awaited group must contain its run, {run}")));
    }
    let row = named(&state.rows, project, name)?.ok_or_else(|| GroupRef::named(name).missing())?;
    if journal_of(state, &row)?.is_some() {
        return Err(invalid(format!("Another step waits for task group {name}. Use a new group")));
    }
    let idle = usage_in(&state.rows, project)?.idle;
    check_quota(Quotum::TaskGroups, idle.groups, IDLE_FACTOR * TASK_GROUPS_MAX)?;
    check_quota(Quotum::TaskGroupMembers, idle.members, IDLE_FACTOR * TASK_GROUPS_MEMBERS_MAX)?;
    check_quota(Quotum::TaskGroupBytes, idle.bytes, IDLE_FACTOR * TASK_GROUPS_BYTES_MAX)?;
    Ok(row)
}

pub(crate) fn link(state: &mut State, row: GroupRow, waiter: Waiter) -> Result<(), Fault> {
    OpenGroup::of(GroupRow { waiter: Some(waiter), ..row }).save(state)
}

/// Whether the group has ended without a result of each member.
pub(crate) fn has_failed(row: &GroupRow) -> bool {
    row.state.has_ended()
        && (row.counts.failed + row.counts.cancelled > 0 || row.state != GroupState::Complete)
}

/// Moves a reopened wait to the newest retry of its group, after creating one if that has failed
/// too. Returns the group that the wait is for now. Rejects as the retry of a group does.
pub(crate) fn renew(
    state: &mut State,
    project: &OpenProject,
    row: GroupRow,
    waiter: Waiter,
) -> Result<GroupRow, Refusal> {
    let (first, mut latest) = (row.id, row);
    // Each retry is a group of the project, so the quota on groups bounds this.
    while let Some(retry) = &latest.retry.by
        && let Some(retry) = with_id(&state.rows, retry.id)?
    {
        latest = retry;
    }
    let mut id = latest.id;
    if has_failed(&latest) && latest.retry.by.is_none() && !latest.retry.is_unsealed {
        retry::check(state, project, &latest)?;
        id = retry::change(state, latest)?;
    }
    if let Some(old) = with_id(&state.rows, first)?.filter(|_| first != id) {
        OpenGroup::of(GroupRow { waiter: None, ..old }).save(state)?;
    }
    let row = stored(&state.rows, id)?;
    link(state, row.clone(), waiter)?;
    Ok(row)
}

pub(super) fn journal_of(state: &State, row: &GroupRow) -> Result<Option<JournalRow>, Fault> {
    let Some(waiter) = row.waiter else { return Ok(None) };
    Ok(journal::find(&state.rows, waiter.run)?.filter(|it| it.number == waiter.number))
}

/// The unfinished task that needs the group.
pub(super) fn reader(state: &State, row: &GroupRow) -> Result<Option<TaskId>, Fault> {
    Ok(journal_of(state, row)?.and_then(|journal| journal.current))
}

/// Starts the retention of an idle group again.
pub(super) fn keep(state: &mut State, mut group: OpenGroup) -> Result<(), Fault> {
    group.row.idle_since = Some(state.target.max(state.now()));
    group.save(state)
}

/// Called once for every group that ends.
pub(super) fn ended(state: &mut State, row: &GroupRow) -> Result<(), Fault> {
    let Some((journal, waiter)) = journal_of(state, row)?.zip(row.waiter) else { return Ok(()) };
    wait::group_ended(state, &journal, waiter.index)
}

/// Cancels the group of a cancelled task's open wait.
pub(crate) fn cancel(state: &mut State, task: &TaskRow, name: &str) -> Result<(), Fault> {
    let revoked = task.flow.supersession.revoked;
    match named(&state.rows, task.project, name)? {
        Some(row) if !row.state.has_ended() => {
            super::cancel::change(state, OpenGroup::of(GroupRow { revoked, ..row }))
        }
        Some(_) | None => Ok(()),
    }
}
