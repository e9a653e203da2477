//! Retries an idle group, the source, as a new sealed group with the same callback.
//!
//! Bounded steps first copy all members with their results, and then run the unsuccessful ones again.
//! In that order, a member that runs again finds the members that it had added.
//!
//! Invariants: a group has at most one retry; members keep their indexes; the source is not deleted
//! before the copy is complete, and is not needed afterwards; even a cancelled retry completes its
//! copy, so that it can be retried in turn; no callback is created before the last step.

use bessemer_model::ClusterVersion;
use bessemer_model::limits::{
    TASK_GROUP_NAME_BYTES_MAX, TASK_GROUP_PAGE_BYTES, TASK_GROUPS_BYTES_MAX, TASK_GROUPS_MAX,
    TASK_GROUPS_MEMBERS_MAX,
};
use bessemer_model::push::Destination;
use bessemer_model::rejection::Quotum;
use bessemer_model::work::task_group::{
    GroupLink, GroupOutcome, GroupRef, GroupState, MemberCounts, MemberState, TaskGroupId,
};
use bessemer_model::work::{CodeRef, End, TaskState};
use bessemer_model::{Rejection, TaskId};
use bessemer_seam::kv::Table;

use super::add::check_quota;
use super::open::OpenGroup;
use super::{MEMBERS_PER_STEP, NOT_SEALED, callback, find, members, next_step};
use crate::apply::work::OpenCode;
use crate::code::unknown;
use crate::codec::routing::decode_result;
use crate::fault::{Fault, Refusal};
use crate::pool::restriction;
use crate::state::{OpenProject, State};
use crate::step::reopen;
use crate::tables::supersede::Revoked;
use crate::tables::task::{HandedTo, TaskRow};
use crate::tables::task_group::{self as keys, GroupRow};
use crate::tables::task_group_retry::{GroupRetry, LinkedGroup, RetryProgress};
use crate::tables::{read, task};
use crate::task::family;
use crate::task::life::{Fresh, begin};
use crate::task::retry::{link_again, next_try, until_due};
use crate::task::submit::check_room;
use crate::task_group::lookup::{self, MemberQuery, MemberView, stored};

/// Followed by a number, it ends the name of a retry.
const SUFFIX: &str = "-retry-";

pub(super) fn apply(
    state: &mut State,
    project: &OpenProject,
    which: &GroupRef,
) -> Result<GroupOutcome, Refusal> {
    let source = find(state, project, which)?;
    let known = check(state, project, &source)?;
    let id = known.map_or_else(|| change(state, source), Ok)?;
    Ok(GroupOutcome { id, created: known.is_none(), tasks: Vec::new() })
}

/// Returns the retry that the source already has.
pub(super) fn check(
    state: &State,
    project: &OpenProject,
    source: &GroupRow,
) -> Result<Option<TaskGroupId>, Refusal> {
    let refuse = |why: &str| {
        let text = format!("Task group {} {why}. Submit a new group instead", source.name);
        Err(Rejection::setting(text).into())
    };
    if let Some(retry) = &source.retry.by {
        return match lookup::with_id(&state.rows, retry.id)? {
            Some(_) => Ok(Some(retry.id)),
            None => refuse("has been retried, and its retry was deleted"),
        };
    }
    let is_outdated = source.family.map_or(Ok(false), |job| family::is_superseded(state, job))?;
    if is_outdated || source.revoked == Some(Revoked::Superseded) {
        return refuse("was superseded with the job that had started it");
    }
    if source.revoked == Some(Revoked::Deleted) && state.is_at_least(ClusterVersion::V7) {
        return refuse("was erased");
    }
    if source.idle_since.is_none() {
        return Err(Rejection::TaskGroupBusy { group: source.name.clone() }.into());
    }
    // A group that ended before cluster version 4 has only the message.
    if source.retry.is_unsealed || &*source.message == NOT_SEALED {
        return refuse("was never sealed, so it may lack members");
    }
    if let Some(Destination::Code(task)) = &source.then {
        unknown::check_one(
            state,
            source.project,
            &task.code,
            source.callback_options.accepts_unknown,
        )?;
    }
    let (active, counts) = (lookup::usage_in(&state.rows, source.project)?.active, source.counts);
    check_quota(Quotum::TaskGroups, active.groups + 1, TASK_GROUPS_MAX)?;
    let members = active.members + u64::from(counts.total());
    check_quota(Quotum::TaskGroupMembers, members, TASK_GROUPS_MEMBERS_MAX)?;
    // Both groups are active during the copy, which must not make others drop their results.
    check_quota(Quotum::TaskGroupBytes, active.bytes + 2 * source.bytes, TASK_GROUPS_BYTES_MAX)?;
    check_room(state, source.project, (counts.failed + counts.cancelled).into(), 0)?;
    check_first_members(state, project, source)?;
    Ok(None)
}

/// Checks as many unsuccessful members as one step submits.
fn check_first_members(
    state: &State,
    project: &OpenProject,
    source: &GroupRow,
) -> Result<(), Refusal> {
    let mut bytes = 0;
    for index in lookup::unsuccessful(&state.rows, source.id, 0, MEMBERS_PER_STEP)? {
        let member = lookup::member(&state.rows, source.id, index)?;
        if let Some((id, row)) = lookup::latest_try(&state.rows, &member)?
            && has_failed(&row)
        {
            bytes += check_task(state, project, id, &row)?.1.payload.len();
        }
        if bytes >= TASK_GROUP_PAGE_BYTES {
            break;
        }
    }
    Ok(())
}

fn has_failed(task: &TaskRow) -> bool {
    matches!(task.state, TaskState::Ended(end) if end != End::Complete)
}

/// Returns the task's next try. Its code package may have been deleted and uploaded again.
fn check_task(
    state: &State,
    project: &OpenProject,
    id: TaskId,
    row: &TaskRow,
) -> Result<(OpenCode, Fresh), Refusal> {
    let code = state.code_meant(project, &CodeRef::Name(row.code_name.clone()))?;
    check_room(state, row.project, 1, row.payload_bytes.into())?;
    let new = next_try(state, &code, (id, row), None, &state.quota(project))?;
    restriction::check(state, row.project, &new.pool)?;
    Ok((code, Fresh { delay: until_due(state, row), ..new }))
}

pub(super) fn change(state: &mut State, source: GroupRow) -> Result<TaskGroupId, Fault> {
    let (id, total) = (TaskGroupId(state.next_number()?), source.counts.total());
    let (name, payload) = (name_for(state, &source, id)?, callback::payload(state, source.id)?);
    let mut linked = OpenGroup::of(source.clone());
    linked.row.retry.by = Some(LinkedGroup { id, name: name.clone() });
    linked.row.retry.is_being_copied = total > 0;
    // A cancellation can leave a step behind, which is in the past by now.
    linked.row.step = None;
    linked.save(state)?;
    let retry = GroupRetry {
        of: Some(LinkedGroup { id: source.id, name: source.name }),
        progress: Some(RetryProgress { total, rerun_from: 0 }),
        ..GroupRetry::default()
    };
    let group = OpenGroup::new(GroupRow {
        id,
        name,
        state: GroupState::Sealed,
        message: "".into(),
        counts: MemberCounts::default(),
        results_dropped: 0,
        bytes: payload.len() as u64,
        callback: None,
        created_at: state.now(),
        seal_by: state.now(),
        ended_at: None,
        idle_since: None,
        step: None,
        retry,
        waiter: None,
        revoked: None,
        ..source
    });
    if !payload.is_empty() {
        state.rows.insert(Table::Body, keys::payload_key(id), payload.into_bytes());
    }
    group.save(state)?;
    step(state, id, MEMBERS_PER_STEP)?;
    Ok(id)
}

/// `NAME-retry-1`, then `NAME-retry-2`; a generated name if that is taken or too long.
fn name_for(state: &State, source: &GroupRow, id: TaskGroupId) -> Result<Box<str>, Fault> {
    let parts = source.name.rsplit_once(SUFFIX).filter(|_| source.retry.of.is_some());
    let parts = parts.and_then(|(base, number)| Some((base, number.parse::<u64>().ok()?)));
    let (base, number) = parts.unwrap_or((&source.name, 0));
    let name = format!("{base}{SUFFIX}{}", number + 1);
    let is_free = name.len() <= TASK_GROUP_NAME_BYTES_MAX
        && lookup::named(&state.rows, source.project, &name)?.is_none();
    Ok(if is_free { name } else { format!("@{}", id.0) }.into())
}

/// Copies up to `count` members, and submits up to `count` if that completes the copy. Each part also
/// ends after `TASK_GROUP_PAGE_BYTES`. Returns the larger number.
pub(super) fn step(state: &mut State, id: TaskGroupId, count: usize) -> Result<usize, Fault> {
    let row = stored(&state.rows, id)?;
    let mut progress = row.retry.progress.expect("only an unfinished retry has this step");
    let copied = if row.counts.total() < progress.total { copy(state, row, count)? } else { 0 };
    let row = stored(&state.rows, id)?;
    let is_copied = row.counts.total() >= progress.total;
    let is_cancelled = row.state == GroupState::Cancelled;
    let submitted =
        if is_copied && !is_cancelled { rerun_some(state, &row, &mut progress, count)? } else { 0 };
    let is_done = is_copied && (is_cancelled || progress.rerun_from >= progress.total);
    let mut group = OpenGroup::of(stored(&state.rows, id)?);
    group.row.retry.progress = (!is_done).then_some(progress);
    // The next step of a cancelled group cancels the members that were submitted.
    group.row.step = (!is_done || is_cancelled).then(|| next_step(state, 0));
    group.save(state)?;
    Ok(copied.max(submitted))
}

/// Appends the source's next members, and releases the source after its last.
fn copy(state: &mut State, row: GroupRow, count: usize) -> Result<usize, Fault> {
    let source = stored(&state.rows, row.retry.of.as_ref().expect("it is a retry").id)?;
    let query = MemberQuery { from: row.counts.total(), count, state: None, with_results: true };
    let page = lookup::members(&state.rows, &source, &query)?;
    let (mut group, copied) = (OpenGroup::of(row), page.members.len());
    for MemberView { index, row, result, .. } in page.members {
        assert_ne!(row.state, MemberState::Pending, "the source was idle, and never reopens");
        members::append(state, &mut group.row, &row);
        group.row.results_dropped += u32::from(row.is_result_dropped);
        if let Some(result) = result {
            group.row.bytes += result.len() as u64;
            state.rows.insert(Table::Body, keys::result_key(group.row.id, index), result);
        }
    }
    group.save(state)?;
    if !page.has_more {
        let mut source = OpenGroup::of(source);
        source.row.retry.is_being_copied = false;
        source.save(state)?;
    }
    Ok(copied)
}

/// Handles the next unsuccessful members, and advances `progress`. Returns how many.
fn rerun_some(
    state: &mut State,
    group: &GroupRow,
    progress: &mut RetryProgress,
    count: usize,
) -> Result<usize, Fault> {
    let missing = || Fault::corrupt("a task group has no project", keys::key(group.id));
    let project = state.find_project(&group.project_id)?.ok_or_else(missing)?;
    let mut indexes = lookup::unsuccessful(&state.rows, group.id, progress.rerun_from, count + 1)?;
    indexes.retain(|index| *index < progress.total);
    let (mut done, mut bytes) = (0, 0);
    while done < count.min(indexes.len()) && bytes < TASK_GROUP_PAGE_BYTES {
        bytes += rerun(state, &project, group.id, indexes[done])?;
        done += 1;
    }
    progress.rerun_from = indexes.get(done).copied().unwrap_or(progress.total);
    Ok(done)
}

/// Gives an unsuccessful member a new try, unless a manual retry has succeeded or is unfinished.
/// Returns a bound on the bytes that it copied.
fn rerun(
    state: &mut State,
    project: &OpenProject,
    id: TaskGroupId,
    index: u32,
) -> Result<usize, Fault> {
    let mut group = OpenGroup::of(stored(&state.rows, id)?);
    let mut member = lookup::member(&state.rows, id, index)?;
    if let Some(task) = member.succeeded_as.take() {
        (member.task, member.message, member.manual_retry) = (task, "".into(), None);
        return members::set_state(state, group, (index, member), MemberState::Complete)
            .map(|()| 0);
    }
    let Some((mut latest, mut row)) = lookup::latest_try(&state.rows, &member)? else {
        return skip(state, group, index, "its task has left the history").map(|()| 0);
    };
    if has_failed(&row) && super::late_tries::is_lost(state, &member, &row)? {
        let why = "its retry has left the history, and may have succeeded";
        return skip(state, group, index, why).map(|()| 0);
    }
    let bytes = (row.payload_bytes + row.result_bytes.unwrap_or(0)) as usize;
    let link = Some(Box::new(GroupLink { id, name: group.row.name.clone(), member: Some(index) }));
    let (mut to, mut result) = (MemberState::Pending, None);
    if has_failed(&row) {
        let (mut code, mut new) = match check_task(state, project, latest, &row) {
            Ok(checked) => checked,
            Err(Refusal::Fault(fault)) => return Err(fault),
            Err(Refusal::Rejected(why)) => {
                return skip(state, group, index, reason(&why)).map(|()| bytes);
            }
        };
        new.flow.group = link;
        let again = begin(state, &mut code, new)?;
        state.save_code(&code)?;
        crate::reference::link::attach(state, (row.project, &row.flow.reference), again, true)?;
        reopen::mark(state, (latest, &row), again)?;
        link_again(state, latest, row, again)?;
        latest = again;
    } else if row.ended_at.is_some() {
        to = MemberState::Complete;
        result = read(&state.rows, Table::Body, &task::result_key(latest), decode_result)?;
    } else {
        row.flow.group = link;
        state.save_task(latest, row);
    }
    members::replace_try(state, &mut group.row, (index, &mut member), latest);
    if let Some(result) = result {
        members::keep_result(state, &mut group.row, (index, &mut member), &result.body)?;
    }
    members::set_state(state, group, (index, member), to)?;
    Ok(bytes)
}

/// Stored in the member's row, so it can change only with the cluster version.
fn reason(rejection: &Rejection) -> &'static str {
    match rejection {
        Rejection::CodeMissing { .. } => "its code package was deleted",
        Rejection::PoolRestricted { .. } => "its pool is restricted to another project",
        _ => "the project is over its quota",
    }
}

/// Leaves a member unsuccessful, and records why.
fn skip(state: &mut State, mut group: OpenGroup, index: u32, why: &str) -> Result<(), Fault> {
    let mut member = lookup::member(&state.rows, group.row.id, index)?;
    member.message = format!("Not run again: {why}").into();
    state.rows.put(Table::Row, keys::member_key(group.row.id, index), member.encode());
    group.row.retry.not_rerun += 1;
    group.save(state)
}

/// Marks the source's failed callback as retried by `new`, so that no bulk retry runs it with the
/// old results.
pub(super) fn supersede_callback(
    state: &mut State,
    group: &GroupRow,
    new: TaskId,
) -> Result<(), Fault> {
    if let Some(source) = &group.retry.of
        && let Some(source) = lookup::with_id(&state.rows, source.id)?
        && let Some(HandedTo::Task(old)) = source.callback
        && let Some(row) = state.find_task(old)?.filter(|it| has_failed(it) && it.again.is_none())
    {
        link_again(state, old, row, new)?;
    }
    Ok(())
}
