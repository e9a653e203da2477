//! What the deletion of a finished task does to its group.
//!
//! A retry of a group copies its members under the same indexes, so all groups of that chain count.

use bessemer_model::work::task_group::GroupState;
use bessemer_model::{ClusterVersion, Rejection, TaskId};
use bessemer_seam::kv::Table;

use super::open::OpenGroup;
use super::{awaited, callback};
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::supersede::Revoked;
use crate::tables::task::TaskRow;
use crate::tables::task_group::{self as keys, GroupRow};
use crate::task_group::lookup::{member, with_id};

/// The groups that are followed in each direction.
const RETRIES_MAX: usize = 100;

/// The task's group with its sources and its retries, as far as they exist.
pub(super) fn groups_of(state: &State, task: &TaskRow) -> Result<Vec<GroupRow>, Fault> {
    let own = task.flow.group.as_ref().map(|link| with_id(&state.rows, link.id)).transpose()?;
    let Some(own) = own.flatten() else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    for is_forward in [false, true] {
        let next = |row: &GroupRow| {
            if is_forward { &row.retry.by } else { &row.retry.of }.as_ref().map(|it| it.id)
        };
        let mut id = next(&own);
        for _ in 0..RETRIES_MAX {
            let Some(row) = id.map(|id| with_id(&state.rows, id)).transpose()?.flatten() else {
                break;
            };
            id = next(&row);
            all.push(row);
        }
    }
    all.push(own);
    Ok(all)
}

/// Refuses while one of the groups, or a run that waits for one, can still need the task.
pub(crate) fn check(state: &State, task: &TaskRow) -> Result<(), Refusal> {
    for row in groups_of(state, task)? {
        if row.idle_since.is_none() {
            return Err(Rejection::TaskGroupBusy { group: row.name }.into());
        }
        if let Some(task) = awaited::reader(state, &row)? {
            return Err(Rejection::RunBusy { task }.into());
        }
    }
    Ok(())
}

/// Called before a member's end is counted. If an erasure ends a group that has only one key's
/// members, the callback would start for the erased customer, so the group is cancelled instead.
pub(super) fn member_ends(
    state: &mut State,
    group: &mut OpenGroup,
    task: &TaskRow,
) -> Result<(), Fault> {
    let GroupRow { members_key, counts, .. } = &group.row;
    let is_last = group.row.state == GroupState::Sealed && counts.pending == 1;
    // Only cluster version 7 sets `members_key`.
    if is_last
        && !members_key.is_empty()
        && task.flow.supersession.revoked == Some(Revoked::Deleted)
    {
        forget_callback(state, &mut group.row)?;
        group.row.message = "Its members were erased".into();
        group.end(state, GroupState::Cancelled);
    }
    Ok(())
}

/// Deletes the group's copy of its callback's arguments, which also prevents a retry of the group.
fn forget_callback(state: &mut State, group: &mut GroupRow) -> Result<(), Fault> {
    group.bytes -= callback::payload(state, group.id)?.len() as u64;
    (group.revoked, group.members_key) = (Some(Revoked::Deleted), "".into());
    state.rows.delete(Table::Body, keys::payload_key(group.id));
    Ok(())
}

/// Deletes the groups' copies of a member's result and error, or of a callback's arguments. A member
/// keeps its state.
pub(crate) fn change(state: &mut State, id: TaskId, task: &TaskRow) -> Result<(), Fault> {
    let Some(index) = task.flow.group.as_ref().and_then(|link| link.member) else {
        if state.is_at_least(ClusterVersion::V7) {
            for mut group in groups_of(state, task)?.into_iter().map(OpenGroup::of) {
                forget_callback(state, &mut group.row)?;
                group.save(state)?;
            }
        }
        return Ok(());
    };
    for row in groups_of(state, task)?.into_iter().filter(|row| index < row.counts.total()) {
        let (mut group, mut own) =
            (OpenGroup::of(row.clone()), member(&state.rows, row.id, index)?);
        if own.task != id && own.succeeded_as != Some(id) {
            continue;
        }
        if let Some(bytes) = own.result_bytes.take() {
            group.row.bytes -= u64::from(bytes);
            group.row.results_dropped += 1;
            own.is_result_dropped = true;
            state.rows.delete(Table::Body, keys::result_key(row.id, index));
        }
        own.message = "".into();
        state.rows.put(Table::Row, keys::member_key(row.id, index), own.encode());
        group.save(state)?;
    }
    Ok(())
}
