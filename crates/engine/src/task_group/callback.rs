//! Completes the sealed groups that have no pending member, and creates their callbacks.
//!
//! This runs after a command and not within it: the command that ends the last member holds the row
//! of its code package, which may be the callback's too.

use bessemer_model::push::Destination;
use bessemer_model::work::NewTask;
use bessemer_model::work::task_group::{CallbackOptions, GroupLink, GroupState, TaskGroupId};
use bessemer_model::{ClusterVersion, Extras, NewMessage, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use super::open::OpenGroup;
use crate::fault::{Fault, Refusal};
use crate::json;
use crate::queue::forward::{ForTask, explain, forward, separate, to_code};
use crate::state::{OpenProject, State};
use crate::tables::task::HandedTo;
use crate::tables::task_group::{self as keys, GroupRow};
use crate::task::children::Starter;
use crate::task::create::{Made, Origin};
use crate::task::once;
use crate::task_group::lookup::with_id;

/// Empties `State::due_groups`.
pub(crate) fn create_due(state: &mut State) -> Result<(), Fault> {
    while let Some(id) = state.due_groups.pop_first() {
        let Some(row) = with_id(&state.rows, id)?.filter(GroupRow::is_due) else { continue };
        let project = state.find_project(&row.project_id)?;
        if let Some(project) = project.filter(|project| project.row.number == row.project) {
            let mut group = OpenGroup::of(row);
            let end = create(state, project, &mut group.row)?;
            group.end(state, end);
            group.save(state)?;
        }
    }
    Ok(())
}

/// Returns the state in which the group ends.
fn create(
    state: &mut State,
    mut project: OpenProject,
    group: &mut GroupRow,
) -> Result<GroupState, Fault> {
    let Some(to) = &group.then else { return Ok(GroupState::Complete) };
    let (failed, cancelled) = (group.counts.failed, group.counts.cancelled);
    if group.callback_on_success && failed + cancelled > 0 {
        group.message = format!(
            "Its callback was skipped, because not every member succeeded: {failed} failed, \
             {cancelled} cancelled"
        )
        .into();
        return Ok(GroupState::Failed);
    }
    let body = summary(group, &payload(state, group.id)?).into_bytes();
    let extras = Extras { trace: group.trace.clone(), ..Extras::default() };
    let message = NewMessage { body, extras, ..NewMessage::default() };
    let handed = match to {
        Destination::Code(task) => {
            let task = (**task).clone();
            separate(create_task(state, &project, group, task, message))?.map(HandedTo::Task)
        }
        Destination::Queue(_) => {
            let handed = forward(state, &mut project, to, message, ForTask::default())?;
            handed.inspect(|_| state.save_project(&project))
        }
    };
    match handed {
        Ok(callback) => group.callback = Some(callback),
        Err(rejection) => {
            let why = explain(&rejection);
            group.message = format!("Its callback could not be created: {why}").into();
            return Ok(GroupState::Failed);
        }
    }
    Ok(GroupState::Complete)
}

fn create_task(
    state: &mut State,
    project: &OpenProject,
    group: &mut GroupRow,
    mut task: NewTask,
    message: NewMessage,
) -> Result<TaskId, Refusal> {
    let CallbackOptions { accepts_unknown, inherited_key } = group.callback_options.clone();
    task.options.accepts_unknown = accepts_unknown;
    // The callback gets the members' results, so it must be erased with them.
    let key = if group.members_key.is_empty() { inherited_key } else { group.members_key.clone() };
    if group.retry.of.is_some() && repeats_callback(state, group.project, &task)? {
        (task.options.once, task.options.supersede) = Default::default();
    }
    // The hash chain covers each write. Versions 3 to 6 write the task first without its group,
    // then the project's row, and then the task again.
    let mut link = Some(GroupLink { id: group.id, name: group.name.clone(), member: None });
    let origin = Origin {
        starter: Starter { key, family: group.family, ..Starter::default() },
        group: link.take_if(|_| state.is_at_least(ClusterVersion::V7)),
        ..Origin::default()
    };
    let for_task = ForTask { label: group.name.clone(), origin, ..ForTask::default() };
    let (id, made) = to_code(state, project, task, message, for_task)?;
    if let Some(link) = link {
        state.save_project(project);
        let mut row = state.find_task(id)?.expect("it was just created");
        row.flow.group = Some(Box::new(link));
        state.save_task(id, row);
    }
    if made != Made::Merged && state.find_task(id)?.is_some_and(|row| row.ended_at.is_none()) {
        group.is_callback_pending = true;
        super::retry::supersede_callback(state, group, id)?;
    }
    Ok(id)
}

/// Whether its `once` or `supersede` finds a callback, which the retry of a group must run again.
fn repeats_callback(state: &State, project: u64, task: &NewTask) -> Result<bool, Fault> {
    let found = once::find(state, project, task)?.map(|id| state.find_task(id)).transpose()?;
    Ok(found.flatten().is_some_and(|row| row.flow.group.is_some() && row.ended_at.is_some()))
}

fn summary(group: &GroupRow, payload: &str) -> String {
    json::object([
        ("group", json::string(&group.name)),
        ("total", group.counts.total().to_string()),
        ("complete", group.counts.complete.to_string()),
        ("failed", group.counts.failed.to_string()),
        ("cancelled", group.counts.cancelled.to_string()),
        ("results_dropped", group.results_dropped.to_string()),
        ("payload", json::string(payload)),
    ])
}

pub(super) fn payload(state: &State, group: TaskGroupId) -> Result<String, Fault> {
    let key = keys::payload_key(group);
    let bytes = state.rows.get(Table::Body, &key)?.unwrap_or_default();
    String::from_utf8(bytes).map_err(|_| Fault::corrupt("a callback's payload is not text", key))
}
