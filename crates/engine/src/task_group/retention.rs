//! Deletes groups: on request, by age, beyond the project's limits, and with their project.
//!
//! Invariants: in a live project only idle groups are deleted; a deleted group has no name and
//! counts for nothing, and its timer deletes its members in bounded steps.

use bessemer_model::limits::{TASK_GROUPS_BYTES_MAX, TASK_GROUPS_MAX, TASK_GROUPS_MEMBERS_MAX};
use bessemer_model::work::task_group::{GroupRef, MemberState, TaskGroupId};
use bessemer_model::{ClusterVersion, Rejection};
use bessemer_seam::kv::{KvRead, Table};

use super::members::{self, MEMBER_ROWS_MAX};
use super::open::OpenGroup;
use super::{awaited, find, next_step};
use crate::fault::{Fault, Refusal};
use crate::state::{OpenProject, State};
use crate::tables::task::HandedTo;
use crate::tables::task_group::{self as keys, GroupRow};
use crate::task::history;
use crate::task_group::lookup::{list_in, member, numbers, stored, usage_in};

/// Rows that `discard` writes besides those of members.
const GROUP_ROWS_MAX: usize = 8;
/// The failed members whose tasks can keep their group.
const FAILED_MEMBERS_READ: usize = 20;

pub(super) fn delete(
    state: &mut State,
    project: &OpenProject,
    which: &GroupRef,
) -> Result<TaskGroupId, Refusal> {
    let row = find(state, project, which)?;
    if row.idle_since.is_none() {
        return Err(Rejection::TaskGroupBusy { group: row.name }.into());
    }
    if let Some(task) = awaited::reader(state, &row)? {
        return Err(Rejection::RunBusy { task }.into());
    }
    let id = row.id;
    discard(state, OpenGroup::of(row), 0)?;
    Ok(id)
}

/// Whether an idle group must outlast its age, because a job that reads it can still run or be
/// retried. Without the group, a retry of its creator would run the successful members again.
pub(super) fn is_needed(state: &State, row: &GroupRow) -> Result<bool, Fault> {
    let is_awaited = awaited::journal_of(state, row)?.is_some();
    if is_awaited || !state.is_at_least(ClusterVersion::V6) {
        return Ok(is_awaited);
    }
    let mut tasks = Vec::from_iter(row.started_by);
    if let Some(HandedTo::Task(callback)) = row.callback
        && row.retry.by.is_none()
    {
        tasks.push(callback);
    }
    let count = if row.retry.by.is_none() { FAILED_MEMBERS_READ } else { 0 };
    for index in numbers(&state.rows, &keys::members_in(row.id, MemberState::Failed), None, count)?
    {
        let member = member(&state.rows, row.id, index as u32)?;
        tasks.push(member.manual_retry.unwrap_or(member.task));
    }
    for task in tasks {
        if history::is_unresolved(state, task)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Starts or continues the deletion, with up to `members_max` members. Returns how many.
pub(super) fn discard(
    state: &mut State,
    mut group: OpenGroup,
    members_max: usize,
) -> Result<usize, Fault> {
    let (id, total) = (group.row.id, group.row.counts.total());
    if !std::mem::replace(&mut group.row.is_deleted, true) {
        group.row.step = None;
        state.rows.delete(Table::Body, keys::payload_key(id));
    }
    let from = group.row.step.map_or(0, |step| step.from);
    let to = total.min(from + members_max as u32);
    for index in from..to {
        members::delete(state, id, index)?;
    }
    // With `members_max` 0 even an empty group gets a step, so that an eviction continues there.
    group.row.step = (to < total || members_max == 0).then(|| next_step(state, to));
    group.save(state)?;
    Ok((to - from) as usize)
}

/// Deletes the oldest idle group if the project has too many. Its timer calls this again.
pub fn evict(state: &mut State, project: u64) -> Result<(), Fault> {
    let idle = usage_in(&state.rows, project)?.idle;
    let is_over = idle.groups > TASK_GROUPS_MAX
        || idle.members > TASK_GROUPS_MEMBERS_MAX
        || idle.bytes > TASK_GROUPS_BYTES_MAX;
    if is_over && let Some(id) = numbers(&state.rows, &keys::idle_groups(project), None, 1)?.pop() {
        let oldest = stored(&state.rows, TaskGroupId(id))?;
        if awaited::reader(state, &oldest)?.is_some() {
            return awaited::keep(state, OpenGroup::of(oldest));
        }
        discard(state, OpenGroup::of(oldest), 0)?;
    }
    Ok(())
}

/// Deletes the groups of a deleted project, within `left` rows. Returns whether none is left.
pub(crate) fn sweep(state: &mut State, project: u64, left: &mut usize) -> Result<bool, Fault> {
    let usage = keys::usage_key(project);
    if state.rows.get(Table::Row, &usage)?.is_none() {
        return Ok(true);
    }
    while *left > GROUP_ROWS_MAX + MEMBER_ROWS_MAX {
        *left -= GROUP_ROWS_MAX;
        let Some(row) = list_in(&state.rows, project, None, None, 1)?.pop() else {
            state.rows.delete(Table::Row, usage);
            return Ok(true);
        };
        *left -= MEMBER_ROWS_MAX * discard(state, OpenGroup::of(row), *left / MEMBER_ROWS_MAX)?;
    }
    Ok(false)
}
