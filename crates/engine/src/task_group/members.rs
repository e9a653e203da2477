//! Follows the tasks of a group through their ends and retries.
//!
//! Every retry inherits its task's link to the group, but only the try that the member's row names
//! counts. Results are copied, so that the task history cannot evict them.

use bessemer_model::limits::{TASK_GROUP_BYTES_MAX, TASK_GROUPS_BYTES_MAX};
use bessemer_model::work::task_group::{GroupLink, MemberState, NewMember, TaskGroupId};
use bessemer_model::work::{End, TaskResult, TaskState};
use bessemer_model::{ClusterVersion, TaskId};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use super::open::OpenGroup;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::task::{HandedTo, TaskRow};
use crate::tables::task_group::{self as keys, GroupRow, Identity, MemberRow};
use crate::task::children::Starter;
use crate::task::create::{self, Begun, Origin};
use crate::task_group::lookup::{member, usage_in, with_id};

/// Creates a checked member and its task. The caller saves the group, and then finishes the task.
pub(super) fn add(
    state: &mut State,
    group: &mut GroupRow,
    new: NewMember,
    identity: Option<Identity>,
    starter: Starter,
) -> Result<Begun, Fault> {
    let (index, code, options) = (group.counts.total(), new.task.code.clone(), &new.task.options);
    if state.is_at_least(ClusterVersion::V7) && group.then.is_some() {
        let keys = [&options.key, &options.inherited_key, &starter.key];
        let key = keys.into_iter().find(|key| !key.is_empty());
        let shared = key.filter(|key| index == 0 || **key == group.members_key);
        group.members_key = shared.cloned().unwrap_or_default();
    }
    let link = GroupLink { id: group.id, name: group.name.clone(), member: Some(index) };
    let origin = Origin { starter, group: Some(link), ..Origin::default() };
    let task = create::begin(state, group.project, new.task, origin)?;
    if !group.codes.contains(&code) {
        group.codes.push(code.clone());
    }
    let row = MemberRow {
        name: new.name,
        code,
        task: task.id,
        state: MemberState::Pending,
        message: "".into(),
        result_bytes: None,
        is_result_dropped: false,
        identity,
        manual_retry: None,
        succeeded_as: None,
    };
    append(state, group, &row);
    Ok(task)
}

/// Stores a member under the next index, without its result. The caller saves the group.
pub(super) fn append(state: &mut State, group: &mut GroupRow, row: &MemberRow) {
    let (id, index) = (group.id, group.counts.total());
    *group.counts.of(row.state) += 1;
    state.rows.insert(Table::Row, keys::member_key(id, index), row.encode());
    state.rows.insert(Table::Index, keys::member_state_key(id, row.state, index), Vec::new());
    if let Some(identity) = row.identity {
        let index = u64::from(index).to_be_bytes().to_vec();
        state.rows.insert(Table::Row, keys::identity_key(id, identity), index);
    }
}

/// The task's group unless it was deleted, and the task's index unless it is the callback.
fn group_of(state: &State, task: &TaskRow) -> Result<Option<(OpenGroup, Option<u32>)>, Fault> {
    let Some(link) = &task.flow.group else { return Ok(None) };
    Ok(with_id(&state.rows, link.id)?.map(|row| (OpenGroup::of(row), link.member)))
}

/// Called for every task that has ended, after its automatic retry was created.
pub(crate) fn ended(
    state: &mut State,
    id: TaskId,
    task: &TaskRow,
    result: Option<&TaskResult>,
) -> Result<(), Fault> {
    let Some((mut group, index)) = group_of(state, task)? else { return Ok(()) };
    let Some(index) = index else {
        if group.row.callback == Some(HandedTo::Task(id)) {
            group.row.callback = Some(HandedTo::Task(task.again.unwrap_or(id)));
            group.row.is_callback_pending = task.again.is_some();
        }
        return group.save(state);
    };
    let mut row = member(&state.rows, group.row.id, index)?;
    if row.task != id {
        return super::late_tries::ended(state, (id, task), index, result);
    }
    assert_eq!(row.state, MemberState::Pending, "a task ends once");
    if let Some(again) = task.again.filter(|_| !mutants::on(Mutant::CallbackBeforeRetry)) {
        row.task = again;
        state.rows.put(Table::Row, keys::member_key(group.row.id, index), row.encode());
        return Ok(());
    }
    let end = match task.state {
        TaskState::Ended(End::Complete) => MemberState::Complete,
        TaskState::Ended(End::Cancelled) => MemberState::Cancelled,
        _ => MemberState::Failed,
    };
    if end != MemberState::Complete {
        row.message = task.message.clone();
    }
    if let Some(result) = result {
        keep_result(state, &mut group.row, (index, &mut row), &result.body)?;
    }
    super::erase::member_ends(state, &mut group, task)?;
    set_state(state, group, (index, row), end)
}

pub(super) fn keep_result(
    state: &mut State,
    group: &mut GroupRow,
    (index, row): (u32, &mut MemberRow),
    body: &[u8],
) -> Result<(), Fault> {
    let bytes = body.len() as u64;
    row.is_result_dropped = group.bytes + bytes > TASK_GROUP_BYTES_MAX
        || usage_in(&state.rows, group.project)?.active.bytes + bytes > TASK_GROUPS_BYTES_MAX;
    if row.is_result_dropped {
        group.results_dropped += 1;
    } else {
        group.bytes += bytes;
        row.result_bytes = Some(body.len() as u32);
        state.rows.insert(Table::Body, keys::result_key(group.id, index), body.to_vec());
    }
    Ok(())
}

/// The latest try of the member or callback that `task` is a try of, unless it has ended.
pub(crate) fn pending_try(state: &State, task: &TaskRow) -> Result<Option<TaskId>, Fault> {
    let Some((group, index)) = group_of(state, task)? else { return Ok(None) };
    Ok(match (index, &group.row.callback) {
        (Some(index), _) => {
            let row = member(&state.rows, group.row.id, index)?;
            (row.state == MemberState::Pending).then_some(row.task)
        }
        (None, Some(HandedTo::Task(id))) if group.row.is_callback_pending => Some(*id),
        (None, _) => None,
    })
}

/// Called for a manual retry. It takes the place of a callback that has ended, or of a member that
/// has ended in a group that has not.
pub(crate) fn retried(state: &mut State, task: &TaskRow, again: TaskId) -> Result<(), Fault> {
    let Some((mut group, index)) = group_of(state, task)? else { return Ok(()) };
    let Some(index) = index else {
        (group.row.callback, group.row.is_callback_pending) = (Some(HandedTo::Task(again)), true);
        return group.save(state);
    };
    let mut row = member(&state.rows, group.row.id, index)?;
    assert_ne!(row.state, MemberState::Pending, "a pending member gets no second task");
    if group.row.state.has_ended() {
        if state.is_at_least(ClusterVersion::V4) {
            row.manual_retry = Some(again);
            state.rows.put(Table::Row, keys::member_key(group.row.id, index), row.encode());
        }
        return Ok(());
    }
    replace_try(state, &mut group.row, (index, &mut row), again);
    set_state(state, group, (index, row), MemberState::Pending)
}

/// Makes `task` the try that counts, and drops the outcome of the earlier one.
pub(super) fn replace_try(
    state: &mut State,
    group: &mut GroupRow,
    (index, row): (u32, &mut MemberRow),
    task: TaskId,
) {
    drop_result(state, group, (index, row));
    (row.task, row.message, row.manual_retry, row.succeeded_as) = (task, "".into(), None, None);
}

pub(super) fn drop_result(
    state: &mut State,
    group: &mut GroupRow,
    (index, row): (u32, &mut MemberRow),
) {
    if let Some(bytes) = row.result_bytes.take() {
        group.bytes -= u64::from(bytes);
        state.rows.delete(Table::Body, keys::result_key(group.id, index));
    }
    group.results_dropped -= u32::from(std::mem::take(&mut row.is_result_dropped));
}

/// Saves the member and the group.
pub(super) fn set_state(
    state: &mut State,
    mut group: OpenGroup,
    (index, mut row): (u32, MemberRow),
    to: MemberState,
) -> Result<(), Fault> {
    let (id, from) = (group.row.id, std::mem::replace(&mut row.state, to));
    *group.row.counts.of(from) -= 1;
    *group.row.counts.of(to) += 1;
    state.rows.delete(Table::Index, keys::member_state_key(id, from, index));
    state.rows.insert(Table::Index, keys::member_state_key(id, to, index), Vec::new());
    state.rows.put(Table::Row, keys::member_key(id, index), row.encode());
    group.save(state)
}

/// The most rows that `delete` deletes.
pub(super) const MEMBER_ROWS_MAX: usize = 5;

pub(super) fn delete(state: &mut State, group: TaskGroupId, index: u32) -> Result<(), Fault> {
    let row = member(&state.rows, group, index)?;
    state.rows.delete(Table::Row, keys::member_key(group, index));
    state.rows.delete(Table::Index, keys::member_state_key(group, row.state, index));
    if row.result_bytes.is_some() {
        state.rows.delete(Table::Body, keys::result_key(group, index));
    }
    if let Some(identity) = row.identity {
        state.rows.delete(Table::Row, keys::identity_key(group, identity));
        if row.name.is_empty() && identity.occurrence == 0 {
            state.rows.delete(Table::Row, keys::occurrences_key(group, &identity.digest));
        }
    }
    Ok(())
}
