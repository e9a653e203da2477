//! Follows the manual retries of a member whose group has ended. Needs cluster version 6.
//!
//! Such a retry does not change the group's counts. But a retry of the group must not repeat a job
//! that has succeeded, so the group keeps that success and its result, whatever the history does.

use bessemer_model::work::task_group::MemberState;
use bessemer_model::work::{End, TaskResult, TaskState};
use bessemer_model::{ClusterVersion, TaskId};
use bessemer_seam::kv::Table;

use super::open::OpenGroup;
use super::{erase, members, retention};
use crate::fault::Fault;
use crate::state::State;
use crate::tables::task::TaskRow;
use crate::tables::task_group::{self as keys, MemberRow};
use crate::task_group::lookup::member;

/// Called for a try that has ended, if its member's row names another one.
pub(super) fn ended(
    state: &mut State,
    (id, task): (TaskId, &TaskRow),
    index: u32,
    result: Option<&TaskResult>,
) -> Result<(), Fault> {
    if !state.is_at_least(ClusterVersion::V6) {
        return Ok(());
    }
    let mut groups = erase::groups_of(state, task)?;
    groups.retain(|group| index < group.counts.total());
    for group in &groups {
        // The history may drop earlier tries of a long job, so the row names the newest.
        let mut row = member(&state.rows, group.id, index)?;
        if row.manual_retry == Some(id) && task.again.is_some() {
            row.manual_retry = task.again;
            state.rows.put(Table::Row, keys::member_key(group.id, index), row.encode());
        }
    }
    // Only the newest group can still be retried.
    let newest = groups.into_iter().max_by_key(|group| group.id);
    let Some(group) = newest.filter(|_| task.state == TaskState::Ended(End::Complete)) else {
        return Ok(());
    };
    let (mut row, mut group) = (member(&state.rows, group.id, index)?, OpenGroup::of(group));
    if !matches!(row.state, MemberState::Failed | MemberState::Cancelled) {
        return Ok(());
    }
    members::drop_result(state, &mut group.row, (index, &mut row));
    if let Some(result) = result {
        members::keep_result(state, &mut group.row, (index, &mut row), &result.body)?;
    }
    row.succeeded_as = Some(id);
    state.rows.put(Table::Row, keys::member_key(group.row.id, index), row.encode());
    let project = group.row.project;
    group.save(state)?;
    retention::evict(state, project)
}

/// Whether a member has a newer try than `latest`, which an older cluster version has deleted.
pub(super) fn is_lost(state: &State, member: &MemberRow, latest: &TaskRow) -> Result<bool, Fault> {
    let manual = member.manual_retry.map(|id| state.find_task(id)).transpose()?;
    let is_missing = latest.again.is_some() || matches!(manual, Some(None));
    Ok(is_missing && state.is_at_least(ClusterVersion::V6))
}
