//! Completes the sealed groups that have no pending member, and creates their callbacks.
//!
//! This runs after a command and not within it: the command that ends the last member holds the row
//! of its code package, which may be the callback's too.

use bessemer_model::work::TaskOptions;
use bessemer_model::work::task_group::{CallbackOptions, GroupLink, GroupState, TaskGroupId};
use bessemer_model::{Extras, NewMessage};
use bessemer_seam::kv::{KvRead, Table};

use super::open::OpenGroup;
use crate::fault::Fault;
use crate::json;
use crate::queue::forward::{ForTask, explain, forward};
use crate::state::{OpenProject, State};
use crate::tables::task::HandedTo;
use crate::tables::task_group::{self as keys, GroupRow};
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
    let CallbackOptions { accepts_unknown, inherited_key } = group.callback_options.clone();
    let options = TaskOptions { accepts_unknown, inherited_key, ..TaskOptions::default() };
    let family = group.family;
    let for_task = ForTask { label: group.name.clone(), options, family, ..ForTask::default() };
    let callback = match forward(state, &mut project, to, message, for_task)? {
        Ok(callback) => callback,
        Err(rejection) => {
            let why = explain(&rejection);
            group.message = format!("Its callback could not be created: {why}").into();
            return Ok(GroupState::Failed);
        }
    };
    state.save_project(&project);
    if let HandedTo::Task(id) = callback {
        let mut task = state.find_task(id)?.expect("it was just created");
        let link = GroupLink { id: group.id, name: group.name.clone(), member: None };
        task.flow.group = Some(Box::new(link));
        state.save_task(id, task);
        group.is_callback_pending = true;
        super::retry::supersede_callback(state, group, id)?;
    }
    group.callback = Some(callback);
    Ok(GroupState::Complete)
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
