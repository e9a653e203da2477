//! Submits a code package's `on_abort` for a task that ends without a response of its handler.
//!
//! Invariants: that happens in the entry that ends the task, and never for a task that `on_abort`
//! created. The new task takes the place of the old one, so it is exempt from the quotas.

use std::sync::Arc;

use bessemer_model::work::{End, NewTask, Ran, TaskOptions};
use bessemer_model::{ClusterVersion, CodeName, TaskId};

use crate::apply::work::OpenCode;
use crate::fault::Fault;
use crate::json;
use crate::state::{OpenProject, State};
use crate::tables::code::RevisionRow;
use crate::tables::supersede::Revoked;
use crate::tables::task::{HandedTo, TaskRow};
use crate::task::create::{self, Origin};
use crate::task::{chain, expiry};

/// Why the handler of a task that is about to end has not responded; `None` if it has.
pub(super) fn reason(row: &TaskRow, ran: &Ran) -> Option<&'static str> {
    Some(match ran.end {
        End::Complete => return None,
        _ if row.flow.supersession.revoked == Some(Revoked::Deleted) => return None,
        End::Error | End::Cancelled if ran.cause().is_raised() => return None,
        End::Error if row.newest().is_some_and(|attempt| attempt.lost.is_some()) => "lost",
        End::Error => "crash",
        End::TimedOut => "timeout",
        End::Cancelled if expiry::applies(row) => "expired",
        End::Cancelled => "cancelled",
    })
}

/// The revision whose `on_abort` applies to the task.
pub(super) fn revision(
    state: &State,
    code: &OpenCode,
    row: &TaskRow,
) -> Result<Option<Arc<RevisionRow>>, Fault> {
    state
        .find_revision(code.id, if row.flow.is_unpinned { code.row.revision } else { row.revision })
}

/// For a task that has ended without a retry. The caller saves the task.
pub(super) fn submit(
    state: &mut State,
    revision: &RevisionRow,
    (id, row): (TaskId, &mut TaskRow),
    reason: &str,
) -> Result<(), Fault> {
    let Some((project, name)) = handler(state, revision, row)? else { return Ok(()) };
    if state.named_code(row.project, &name)?.is_none() {
        chain::note(&mut row.message, "on_abort", &format!("There is no code package {name}"));
        return Ok(());
    }
    let payload = payload(id, row, reason);
    create(state, &project, name, (id, row), payload, "")
}

/// The task's project, and the name in its `on_abort`.
pub(super) fn handler(
    state: &State,
    revision: &RevisionRow,
    row: &TaskRow,
) -> Result<Option<(OpenProject, CodeName)>, Fault> {
    if !state.is_at_least(ClusterVersion::V4) || row.flow.handles_abort {
        return Ok(None);
    }
    let named = revision.settings.scheduling.on_abort.as_ref().zip(revision.project.as_ref());
    let Some((name, project)) = named else { return Ok(None) };
    let project = state.find_project(project)?.filter(|it| it.row.number == row.project);
    Ok(project.map(|project| (project, name.clone())))
}

/// Creates the task of `target`, which exists and is the `on_abort` of the task `id`. The caller
/// saves that. `reference` is empty, or has passed `link::check`.
pub(super) fn create(
    state: &mut State,
    project: &OpenProject,
    target: CodeName,
    (id, row): (TaskId, &mut TaskRow),
    payload: String,
    reference: &str,
) -> Result<(), Fault> {
    assert_ne!(target, row.code_name, "an upload cannot name itself in on_abort");
    let mut options = TaskOptions { reference: reference.into(), ..TaskOptions::default() };
    if state.is_at_least(ClusterVersion::V6) {
        options.inherited_key = row.flow.key.clone();
    }
    let task = NewTask {
        payload: payload.into_bytes(),
        priority: Some(row.priority),
        timeout: state.quota(project).inherited_timeout(),
        pool: row.pool.clone(),
        label: row.label.clone(),
        trace: row.trace.clone(),
        options,
        ..NewTask::of(target)
    };
    let origin = Origin { parent: Some(id), handles_abort: true, ..Origin::default() };
    let (created, _) = create::create(state, row.project, task, origin)?;
    row.handed_to.get_or_insert(HandedTo::Task(created));
    Ok(())
}

fn payload(id: TaskId, row: &TaskRow, reason: &str) -> String {
    let started = row.attempts.iter().any(|attempt| attempt.started_at.is_some());
    json::object([
        ("task", json::string(&id.to_string())),
        ("code", json::string(row.code_name.as_str())),
        ("reference", json::string(&row.flow.reference)),
        ("reason", json::string(reason)),
        ("message", json::string(&row.message)),
        ("started", started.to_string()),
    ])
}
