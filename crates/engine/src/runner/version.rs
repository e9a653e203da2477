//! Records the versions that workers run, counts their tasks, and pauses them. From cluster
//! version 5.
//!
//! Invariant: the row of a worker with a version is `drained` exactly while that version is paused,
//! so the placer and the refill need no rule of their own.

use std::collections::BTreeSet;

use bessemer_model::limits::{WORKER_VERSIONS_KEPT, WORKER_VERSIONS_PAUSED_MAX};
use bessemer_model::work::End;
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::{Effect, Outcome, ProjectId, Rejection, RunnerId};
use bessemer_seam::kv::Table;

use crate::deployment;
use crate::fault::{Fault, Refusal};
use crate::runner::join::Offer;
use crate::runner::lookup::{self, versions};
use crate::state::State;
use crate::tables::runner::RunnerRow;
use crate::tables::task::TaskRow;
use crate::tables::worker_version::{VersionRow, key};

/// Records the version of a joining worker, whose functions are stored already. Returns whether
/// that version is paused, or `None` if the offer has none.
pub(super) fn record(
    state: &mut State,
    worker: &RunnerId,
    offer: &mut Offer,
) -> Result<Option<bool>, Fault> {
    let Some(offer) = offer.capabilities.as_mut().and_then(|it| it.worker.as_mut()) else {
        return Ok(None);
    };
    let (project, Some(version)) = (offer.project, &mut offer.version) else { return Ok(None) };
    // Each assignment decodes the worker's row, so the commit is stored only in the version's.
    let git_commit = std::mem::take(&mut version.git_commit);
    let known = versions::find(&state.rows, project, &version.id)?;
    let mut row = match known.clone() {
        Some(row) => row,
        None if state.has_ended(project)? || !make_space(state, project)? => {
            return Ok(Some(false));
        }
        None => VersionRow { git_commit, started_at: state.now(), ..VersionRow::default() },
    };
    if !row.is_in_history {
        let version = (&version.id, &*row.git_commit);
        row.is_in_history = deployment::record_version(state, project, worker, version)?;
    }
    if known.as_ref() != Some(&row) {
        state.rows.put(Table::Row, key(project, &version.id), row.encode());
    }
    Ok(Some(row.paused))
}

/// At the limit, deletes the oldest version that is neither paused nor running. Returns whether
/// another version fits.
fn make_space(state: &mut State, project: u64) -> Result<bool, Fault> {
    let all = versions::of_project(&state.rows, project)?;
    if all.len() < WORKER_VERSIONS_KEPT {
        return Ok(true);
    }
    let workers = lookup::with_disconnected(&state.rows, project)?;
    let running = BTreeSet::from_iter(workers.iter().filter_map(|worker| worker.version()));
    let oldest = all.iter().rfind(|(id, row)| !row.paused && !running.contains(id));
    if let Some((id, _)) = oldest {
        state.rows.delete(Table::Row, key(project, id));
    }
    Ok(oldest.is_some())
}

/// Counts a task that has just ended towards the version of its latest attempt.
pub(crate) fn count_end(state: &mut State, task: &TaskRow, end: End) -> Result<(), Fault> {
    let Some(id) = task.newest().and_then(|attempt| attempt.version.as_ref()) else {
        return Ok(());
    };
    if end == End::Cancelled {
        return Ok(());
    }
    let now = state.now();
    let count = |row: &mut VersionRow| {
        if end == End::Complete {
            row.tasks.completed += 1;
        } else {
            (row.tasks.failed, row.last_failure_at) = (row.tasks.failed + 1, Some(now));
        }
    };
    state.update_row(&key(task.project, id), VersionRow::decode, count).map(drop)
}

/// Applies `PauseVersion`.
pub(crate) fn pause(
    state: &mut State,
    project: &ProjectId,
    id: &VersionId,
    paused: bool,
) -> Result<Outcome, Refusal> {
    let (project, row) = check(state, project, id, paused)?;
    change(state, project, id, &VersionRow { paused, ..row })?;
    Ok(Outcome::Done)
}

fn check(
    state: &State,
    project: &ProjectId,
    id: &VersionId,
    paused: bool,
) -> Result<(u64, VersionRow), Refusal> {
    let project = state.project(project)?.row.number;
    let row = versions::find(&state.rows, project, id)?;
    let row = row.ok_or_else(|| Rejection::VersionMissing { version: id.clone() })?;
    if paused && !row.paused {
        let all = versions::of_project(&state.rows, project)?;
        if all.iter().filter(|(_, row)| row.paused).count() >= WORKER_VERSIONS_PAUSED_MAX {
            return Err(Rejection::setting(format!(
                "A project can have at most {WORKER_VERSIONS_PAUSED_MAX} paused versions. Resume \
                 one that no worker runs any more"
            ))
            .into());
        }
    }
    Ok((project, row))
}

fn change(state: &mut State, project: u64, id: &VersionId, row: &VersionRow) -> Result<(), Fault> {
    state.rows.put(Table::Row, key(project, id), row.encode());
    let workers = lookup::with_disconnected(&state.rows, project)?;
    for worker in workers.iter().filter(|worker| worker.version() == Some(id)) {
        let known = state.find_runner(&worker.id)?.expect("it was just listed");
        let changed = RunnerRow { drained: row.paused, ..known };
        state.save_runner(&worker.id, changed.clone());
        if changed.has_vacancy() {
            state.effects.add(Effect::TasksWaiting);
        }
    }
    Ok(())
}
