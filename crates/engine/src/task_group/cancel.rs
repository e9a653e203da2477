//! Cancels a group at once, and its pending members in bounded steps.
//!
//! One pass is enough: a cancelled group gains no member, and a cancelled task is not retried.

use bessemer_model::TaskId;
use bessemer_model::work::task_group::{GroupRef, GroupState, MemberState, TaskGroupId};

use super::open::OpenGroup;
use super::{closed, find, next_step};
use crate::fault::{Fault, Refusal};
use crate::state::{OpenProject, State};
use crate::tables::supersede::Revoked;
use crate::tables::task::key;
use crate::tables::task_group::GroupRow;
use crate::task;
use crate::task_group::lookup::{MemberQuery, members, with_id};

pub(super) fn apply(
    state: &mut State,
    project: &OpenProject,
    which: &GroupRef,
) -> Result<TaskGroupId, Refusal> {
    let group = OpenGroup::of(find(state, project, which)?);
    let id = group.row.id;
    match group.row.state {
        GroupState::Complete => return Err(closed(&group.row)),
        GroupState::Cancelled => {}
        GroupState::Open | GroupState::Sealed | GroupState::Failed => change(state, group)?,
    }
    Ok(id)
}

pub(super) fn change(state: &mut State, mut group: OpenGroup) -> Result<(), Fault> {
    group.row.step = Some(next_step(state, 0));
    group.end(state, GroupState::Cancelled);
    group.save(state)
}

/// Cancels the group of a superseded member, so that it creates no callback. A group that was not
/// started by the member's `family` goes on.
pub(crate) fn supersede(state: &mut State, id: TaskGroupId, family: TaskId) -> Result<(), Fault> {
    let Some(row) = with_id(&state.rows, id)? else { return Ok(()) };
    if row.state.has_ended() || row.family != Some(family) {
        return Ok(());
    }
    change(state, OpenGroup::of(GroupRow { revoked: Some(Revoked::Superseded), ..row }))
}

/// Cancels up to `count` pending members, starting at the index `from`. Returns how many.
pub(super) fn step(
    state: &mut State,
    mut group: OpenGroup,
    from: u32,
    count: usize,
) -> Result<usize, Fault> {
    let query = MemberQuery { from, count, state: Some(MemberState::Pending), with_results: false };
    let page = members(&state.rows, &group.row, &query)?;
    let last = page.members.last().filter(|_| page.has_more);
    group.row.step = last.map(|last| next_step(state, last.index + 1));
    let revoked = group.row.revoked;
    group.save(state)?;
    for id in page.members.iter().map(|member| member.row.task) {
        let missing = || Fault::corrupt("a pending member has no task", key(id));
        let row = state.find_task(id)?.ok_or_else(missing)?;
        match revoked {
            Some(why) => task::cancel::revoke(state, id, row, why)?,
            None => task::cancel::change(state, id, row)?,
        }
    }
    Ok(page.members.len())
}
