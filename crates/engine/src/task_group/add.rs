//! Creates a group, adds members and seals it. Each command is all or nothing.

use std::collections::BTreeSet;

use bessemer_model::limits::{
    DELAY_MAX, TASK_GROUP_CODES_MAX, TASK_GROUP_MEMBERS_MAX, TASK_GROUP_NAME_BYTES_MAX,
    TASK_GROUP_SEAL_MIN, TASK_GROUPS_BYTES_MAX, TASK_GROUPS_MAX, TASK_GROUPS_MEMBERS_MAX,
    TASKS_COUNT_MAX, WEBHOOK_BYTES_CEILING,
};
use bessemer_model::push::Destination;
use bessemer_model::rejection::{Counted, Named, Quotum, Timed};
use bessemer_model::work::task_group::{
    GroupOutcome, GroupRef, GroupState, MemberCounts, NewGroup, NewMember, TaskGroupId,
};
use bessemer_model::work::{Bounds, CodeRef, WayIn};
use bessemer_model::{Rejection, TaskId};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use super::identity::{Identities, Parent, Scope, identify};
use super::open::OpenGroup;
use super::{callback, closed, find, members};
use crate::apply::work::{bounds, check_text};
use crate::code::unknown;
use crate::fault::{Fault, Refusal};
use crate::json;
use crate::pool::restriction;
use crate::push::settings::check_destination;
use crate::queue::check_time;
use crate::reference::link;
use crate::state::{OpenProject, State};
use crate::tables::lineage::Child;
use crate::tables::number_at;
use crate::tables::task_group::{self as keys, GroupRow, Identity};
use crate::task::children::Starter;
use crate::task::submit::{check_room, check_task, check_way_in};
use crate::task::{children, early_id, family};
use crate::task_group::lookup::{member, named, usage_in};

pub(super) fn create(
    state: &mut State,
    project: &OpenProject,
    mut new: NewGroup,
    members: Vec<NewMember>,
    seal: bool,
) -> Result<GroupOutcome, Refusal> {
    check_settings(state, project, &new, seal)?;
    check_members(state, project, &members)?;
    let parent = Parent::of_request(state)?;
    let identities = identify(state, Scope::Creation, &members)?;
    if let Some(parent) = parent.as_ref().filter(|_| new.name.is_empty()) {
        new.name = parent.name_for(&new, &identities.each);
    }
    let known = named(&state.rows, project.row.number, &new.name)?;
    match &known {
        Some(row) => check_same(state, row, &new)?,
        None => check_new(state, project, &new)?,
    }
    check_additions(state, project, known.as_ref(), parent.as_ref(), &members, &identities)?;
    let created = known.is_none();
    let group = match known {
        Some(row) => OpenGroup::of(row),
        None => begin(state, project, new)?,
    };
    match created {
        true => children::created(state, [Child::Group(group.row.id)])?,
        false => children::reused(state, &group.row)?,
    }
    Ok(GroupOutcome { created, ..change(state, group, members, identities, seal)? })
}

pub(super) fn add(
    state: &mut State,
    project: &OpenProject,
    which: &GroupRef,
    members: Vec<NewMember>,
    seal: bool,
) -> Result<GroupOutcome, Refusal> {
    let row = find(state, project, which)?;
    check_members(state, project, &members)?;
    let parent = Parent::of_request(state)?;
    let scope = parent.as_ref().map_or(Scope::Client, |parent| Scope::Attempt(parent, row.id));
    let identities = identify(state, scope, &members)?;
    check_additions(state, project, Some(&row), parent.as_ref(), &members, &identities)?;
    Ok(change(state, OpenGroup::of(row), members, identities, seal)?)
}

fn check_settings(
    state: &State,
    project: &OpenProject,
    new: &NewGroup,
    seal: bool,
) -> Result<(), Rejection> {
    check_text(Named::TaskGroupName, new.name.len(), TASK_GROUP_NAME_BYTES_MAX)?;
    // Escaped, the payload must fit a message, or a gRPC response with the task.
    let is_message = matches!(new.then, Some(Destination::Queue(_)));
    let bounds = if is_message { Bounds::V3 } else { bounds(state) };
    bounds.check_payload(new.payload.as_bytes())?;
    check_time(Timed::SealWithin, new.seal_within, TASK_GROUP_SEAL_MIN, DELAY_MAX)?;
    new.then.iter().try_for_each(|to| check_destination(state, project, to, WayIn::Callback))?;
    crate::task::keys::check(&new.callback_options.inherited_key)?;
    // The name is used in URL paths and in an environment variable.
    Err(Rejection::setting(match &*new.name {
        "" if !seal => {
            "A task group needs a name, unless the request that creates it also seals it"
        }
        "." | ".." => "A task group cannot be named . or ..",
        name if name.starts_with('@') => "The name of a task group must not start with @",
        name if name.contains(char::is_control) => {
            "The name of a task group must not contain control characters"
        }
        _ if new.then.is_none() && !new.payload.is_empty() => {
            "then_payload needs a callback. Set then"
        }
        _ if new.then.is_none() && new.callback_on_success => {
            "callback_on_success needs a callback. Set then"
        }
        _ if json::string(&new.payload).len() as u64 > WEBHOOK_BYTES_CEILING => {
            "then_payload exceeds 3 MiB as a JSON string. Encode its control characters"
        }
        _ => return Ok(()),
    }))
}

fn check_members(
    state: &State,
    project: &OpenProject,
    members: &[NewMember],
) -> Result<(), Refusal> {
    check_at_most(Counted::Tasks, members.len() as u64, TASKS_COUNT_MAX as u64)?;
    let quota = state.quota(project);
    for NewMember { name, task } in members {
        check_text(Named::MemberName, name.len(), TASK_GROUP_NAME_BYTES_MAX)?;
        check_way_in(state, task, WayIn::Member)?;
        check_task(state, task, &quota)?;
    }
    restriction::check_tasks(state, project.row.number, members.iter().map(|member| &member.task))
}

/// The caller was authorized for the request's callback, so the group must have no other.
fn check_same(state: &State, row: &GroupRow, new: &NewGroup) -> Result<(), Refusal> {
    if row.then != new.then
        || row.callback_on_success != new.callback_on_success
        || callback::payload(state, row.id)? != *new.payload
    {
        return Err(Rejection::TaskGroupExists { group: row.name.clone() }.into());
    }
    Ok(())
}

fn check_new(state: &State, project: &OpenProject, new: &NewGroup) -> Result<(), Refusal> {
    if let Some(Destination::Code(task)) = &new.then {
        unknown::check_one(
            state,
            project.row.number,
            &task.code,
            new.callback_options.accepts_unknown,
        )?;
    }
    let active = usage_in(&state.rows, project.row.number)?.active;
    check_quota(Quotum::TaskGroups, active.groups + 1, TASK_GROUPS_MAX)?;
    let bytes = active.bytes + new.payload.len() as u64;
    Ok(check_quota(Quotum::TaskGroupBytes, bytes, TASK_GROUPS_BYTES_MAX)?)
}

/// Checks the members that the group lacks. `group` is `None` if the command creates it.
fn check_additions(
    state: &State,
    project: &OpenProject,
    group: Option<&GroupRow>,
    parent: Option<&Parent>,
    members: &[NewMember],
    identities: &Identities,
) -> Result<(), Refusal> {
    let (mut seen, mut codes, mut count, mut bytes) = (BTreeSet::new(), BTreeSet::new(), 0, 0);
    let (number, mut without_code) = (project.row.number, Vec::new());
    let mut new = Vec::new();
    for (NewMember { task, .. }, identity) in members.iter().zip(&identities.each) {
        let known = group.map(|row| existing(state, row.id, *identity)).transpose()?.flatten();
        if known.is_none() && identity.is_none_or(|identity| seen.insert(identity)) {
            if task.options.accepts_unknown && state.named_code(number, &task.code)?.is_none() {
                unknown::check_accepted(task)?;
                without_code.push(&task.code);
            } else {
                codes.insert(&task.code);
            }
            link::check(state, number, &task.options.reference)?;
            new.push(&task.code);
            count += 1;
            bytes += task.payload.len() as u64;
        }
    }
    if let Some(row) = group {
        check_accepts(state, row, parent, count)?;
    }
    if count == 0 {
        return Ok(());
    }
    for code in &codes {
        state.code_meant(project, &CodeRef::Name((*code).clone()))?;
    }
    codes.extend(&without_code);
    unknown::check_names(state, number, without_code)?;
    codes.extend(group.iter().flat_map(|row| &row.codes));
    check_at_most(Counted::GroupCodes, codes.len() as u64, TASK_GROUP_CODES_MAX)?;
    let total = count + group.map_or(0, |row| u64::from(row.counts.total()));
    check_at_most(Counted::GroupMembers, total, TASK_GROUP_MEMBERS_MAX)?;
    let active = usage_in(&state.rows, project.row.number)?.active;
    check_quota(Quotum::TaskGroupMembers, active.members + count, TASK_GROUPS_MEMBERS_MAX)?;
    crate::task::submit::check_function_room(state, number, new)?;
    check_room(state, project.row.number, count, bytes)
}

fn check_accepts(
    state: &State,
    row: &GroupRow,
    parent: Option<&Parent>,
    additions: u64,
) -> Result<(), Refusal> {
    let accepts = match (row.state, parent) {
        (GroupState::Open, _) => true,
        (GroupState::Sealed | GroupState::Complete, _) if additions == 0 => true,
        (GroupState::Sealed, Some(parent)) => {
            let link = parent.row.flow.group.as_ref().filter(|link| link.id == row.id);
            match link.and_then(|link| link.member) {
                Some(index) => member(&state.rows, row.id, index)?.task == parent.attempt.task,
                None => false,
            }
        }
        _ => false,
    };
    if accepts { Ok(()) } else { Err(closed(row)) }
}

fn check_at_most(what: Counted, count: u64, count_max: u64) -> Result<(), Rejection> {
    (count <= count_max).then_some(()).ok_or(Rejection::CountOutOfRange { what, count, count_max })
}

pub(super) fn check_quota(what: Quotum, used: u64, limit: u64) -> Result<(), Rejection> {
    (used <= limit).then_some(()).ok_or(Rejection::OverQuota { what, limit })
}

/// The latest try of the member with this identity.
fn existing(
    state: &State,
    group: TaskGroupId,
    identity: Option<Identity>,
) -> Result<Option<TaskId>, Fault> {
    let Some(identity) = identity else { return Ok(None) };
    let index = state.rows.get(Table::Row, &keys::identity_key(group, identity))?;
    index
        .map(|index| Ok(member(&state.rows, group, number_at(&index, 0)? as u32)?.task))
        .transpose()
}

fn begin(state: &mut State, project: &OpenProject, mut new: NewGroup) -> Result<OpenGroup, Fault> {
    let inherited_key = &mut new.callback_options.inherited_key;
    if inherited_key.is_empty() && matches!(new.then, Some(Destination::Code(_))) {
        *inherited_key = Starter::of_request(state)?.key;
    }
    let id = TaskGroupId(state.next_number()?);
    if !new.payload.is_empty() {
        state.rows.insert(Table::Body, keys::payload_key(id), new.payload.as_bytes().to_vec());
    }
    Ok(OpenGroup::new(GroupRow {
        id,
        project: project.row.number,
        project_id: project.id.clone(),
        name: if new.name.is_empty() { format!("@{}", id.0).into() } else { new.name },
        state: GroupState::Open,
        message: "".into(),
        counts: MemberCounts::default(),
        results_dropped: 0,
        bytes: new.payload.len() as u64,
        codes: Vec::new(),
        then: new.then,
        callback_on_success: new.callback_on_success,
        trace: new.trace,
        callback: None,
        is_callback_pending: false,
        created_at: state.now(),
        seal_by: state.now().after(new.seal_within),
        ended_at: None,
        idle_since: None,
        step: None,
        is_deleted: false,
        retry: Default::default(),
        started_by: children::parent(state),
        waiter: None,
        callback_options: new.callback_options,
        family: family::of_starter(state, children::parent(state))?,
        revoked: None,
        members_key: "".into(),
    }))
}

fn change(
    state: &mut State,
    mut group: OpenGroup,
    given: Vec<NewMember>,
    identities: Identities,
    seal: bool,
) -> Result<GroupOutcome, Fault> {
    let (id, mut tasks) = (group.row.id, Vec::with_capacity(given.len()));
    let (starter, mut begun) = (Starter::of_request(state)?, Vec::new());
    for (new, identity) in given.into_iter().zip(identities.each) {
        tasks.push(match existing(state, id, identity)? {
            Some(task) => {
                early_id::attach(state, new.task.options.early_id, task)?;
                task
            }
            None => {
                begun.push(members::add(state, &mut group.row, new, identity, starter.clone())?);
                begun.last().expect("it was just added").id
            }
        });
    }
    for (digest, occurrences) in identities.occurrences {
        state.rows.put(Table::Row, keys::occurrences_key(id, &digest), occurrences.encode());
    }
    if seal && (group.row.state == GroupState::Open || mutants::on(Mutant::SealRepeatsCallback)) {
        group.row.state = GroupState::Sealed;
    }
    group.save(state)?;
    begun.into_iter().try_for_each(|task| task.finish(state).map(drop))?;
    Ok(GroupOutcome { id, created: false, tasks })
}
