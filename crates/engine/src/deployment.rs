//! Writes an application's history. From cluster version 4.
//!
//! Invariants: one lock writes at most one entry, and a baseline before it. The revisions and limits
//! of an entry come from the state, never from the client. `ApplicationRow::rollback_to` is 0 or
//! names a complete entry, which is never evicted. A worker's join writes an entry only while the
//! application is not locked, so an entry that is still being reported stays the last one.

pub(crate) mod lookup;

use std::collections::BTreeSet;

use bessemer_model::work::application::ApplicationUpdate;
use bessemer_model::work::deployment::{DEPLOYMENTS_KEPT, DeploymentKind, DeploymentReport};
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::{ClusterVersion, CodeId, Millis, RunnerId};
use bessemer_seam::kv::Table;

use crate::application::{self, lookup as application_lookup};
use crate::apply::work::OpenCode;
use crate::code::lookup::function_id;
use crate::deployment::lookup::{entries, owned_codes, owner, task_counts};
use crate::fault::Fault;
use crate::runner::lookup::has_function;
use crate::state::State;
use crate::tables::application::ApplicationRow;
use crate::tables::deployment::{self, DeployedCode, DeploymentRow, TaskCounts};
use crate::tables::read;

/// Applies the update's report, if it has one. The caller saves `app`, which must still have the
/// environment from before the update.
pub(crate) fn record(
    state: &mut State,
    project: u64,
    app: &mut ApplicationRow,
    update: &ApplicationUpdate,
) -> Result<(), Fault> {
    let Some(report) = &update.deployment else { return Ok(()) };
    let key = |entry: &DeploymentRow| deployment::key(project, &update.name, entry.number);
    let mut all = entries(&state.rows, project, &app.name)?;
    let open = all.pop_if(|last| last.lock_id == update.lock_id && !last.report.complete);
    let unchanged = all.len();
    if !report.is_empty() {
        let mut entry = DeploymentRow {
            number: open.as_ref().map_or(all.last().map_or(1, |it| it.number + 1), |it| it.number),
            started_at: open.as_ref().map_or(state.now(), |open| open.started_at),
            lock_id: update.lock_id.clone(),
            holder: app.holder.clone(),
            environment: update.environment.as_ref().unwrap_or(&app.environment).clone(),
            report: report.clone(),
            codes: snapshot(state, project, &app.name, open.as_ref())?,
        };
        if open.is_none() && needs_baseline(all.last(), &entry) {
            all.push(baseline(app, &entry));
            entry.number += 1;
        }
        all.push(entry);
    } else if let Some(open) = &open {
        state.rows.delete(Table::Row, key(open));
    }
    store(state, project, app, &all, unchanged);
    Ok(())
}

/// Gives a version that changed no setting, and so reported nothing, an entry of its own. Returns
/// false if this must be repeated at the worker's next join.
pub(crate) fn record_version(
    state: &mut State,
    project: u64,
    worker: &RunnerId,
    (id, git_commit): (&VersionId, &str),
) -> Result<bool, Fault> {
    let app = application::find(state, project, id.application())?;
    let Some(mut app) = app.filter(|app| app.locked_until <= state.now()) else { return Ok(false) };
    let mut all = entries(&state.rows, project, &app.name)?;
    if all.iter().any(|entry| *entry.report.version == *id.name()) {
        return Ok(true);
    }
    let mut codes = snapshot(state, project, &app.name, None)?;
    // A token that only works for another application must not push entries out of this history.
    let mut runs_any = false;
    for code in &codes {
        runs_any = runs_any || has_function(&state.rows, worker, &function_id(&code.name))?;
    }
    if !runs_any {
        return Ok(true);
    }
    // The version has deployed nothing, so what was changed by hand must still be shown as that.
    let last = all.last().filter(|last| last.report.complete);
    for code in &mut codes {
        if let Some(deployed) = last.and_then(|last| last.code(code.id)) {
            *code = DeployedCode { tasks: code.tasks, ..deployed.clone() };
        }
    }
    let unchanged = all.len();
    all.push(DeploymentRow {
        number: all.last().map_or(1, |last| last.number + 1),
        started_at: state.now(),
        lock_id: Box::default(),
        holder: worker.as_worker().map_or("", |(_, name)| name).into(),
        environment: app.environment.clone(),
        report: DeploymentReport {
            kind: DeploymentKind::Worker,
            git_commit: git_commit.into(),
            complete: true,
            version: id.name().into(),
            ..Default::default()
        },
        codes,
    });
    store(state, project, &mut app, &all, unchanged);
    state.rows.put(Table::Row, crate::tables::application::key(project, &app.name), app.encode());
    Ok(true)
}

/// Writes the entries after the first `unchanged`, and evicts the oldest. The caller saves `app`.
fn store(
    state: &mut State,
    project: u64,
    app: &mut ApplicationRow,
    all: &[DeploymentRow],
    unchanged: usize,
) {
    let key = |entry: &DeploymentRow| deployment::key(project, &app.name, entry.number);
    for entry in &all[unchanged..] {
        state.rows.put(Table::Row, key(entry), entry.encode());
    }
    app.rollback_to = rollback_target(all).unwrap_or(0);
    let evictable = all.iter().filter(|entry| entry.number != app.rollback_to);
    for entry in evictable.take(all.len().saturating_sub(DEPLOYMENTS_KEPT)) {
        state.rows.delete(Table::Row, key(entry));
    }
}

fn snapshot(
    state: &State,
    project: u64,
    name: &str,
    open: Option<&DeploymentRow>,
) -> Result<Vec<DeployedCode>, Fault> {
    let started_at = open.map_or(Millis(u64::MAX), |open| open.started_at);
    let mut codes = Vec::new();
    for name in owned_codes(&state.rows, project, name)? {
        let Some(OpenCode { id, row }) = state.named_code(project, &name)? else { continue };
        let tasks = match open.and_then(|open| open.code(id)) {
            Some(known) => known.tasks,
            None if row.created_at >= started_at => TaskCounts::default(),
            None => task_counts(&state.rows, project, id)?,
        };
        let (revision, concurrency_max) = (row.revision, row.concurrency_max);
        let limits = row.flow.limits;
        codes.push(DeployedCode { id, name, revision, concurrency_max, limits, tasks });
    }
    codes.sort_by_key(|code| code.id);
    Ok(codes)
}

/// Whether a deploy starts from a state that no entry has: one from before the upgrade, or with
/// changes by hand. Undoing the deploy must return to that state.
fn needs_baseline(last: Option<&DeploymentRow>, new: &DeploymentRow) -> bool {
    let version = |code: &DeployedCode| (code.revision, code.concurrency_max, code.limits);
    let known = |code: &DeployedCode| last.and_then(|last| last.code(code.id)).map(version);
    new.report.kind == DeploymentKind::Deploy
        && !new.report.complete
        && last.is_none_or(|last| last.report.complete)
        && new.codes.iter().any(|code| known(code) != Some(version(code)))
}

fn baseline(app: &ApplicationRow, new: &DeploymentRow) -> DeploymentRow {
    let kind = DeploymentKind::Baseline;
    DeploymentRow {
        lock_id: Box::default(),
        holder: Box::default(),
        environment: app.environment.clone(),
        report: DeploymentReport { kind, complete: true, ..Default::default() },
        codes: new.codes.clone(),
        ..*new
    }
}

/// The state before the latest deploy. After a rollback it is that rollback's target, so repeating
/// a rollback neither undoes it nor goes further back.
fn rollback_target(all: &[DeploymentRow]) -> Option<u64> {
    use DeploymentKind::{Deploy, Rollback};
    let latest = all.iter().rposition(|entry| matches!(entry.report.kind, Deploy | Rollback));
    let latest = latest.or(all.len().checked_sub(1))?;
    let number = all[..=latest].iter().enumerate().rev().find_map(|(at, entry)| {
        let is_state = at < latest && entry.report.complete;
        let restored = (entry.report.kind == Rollback).then_some(entry.report.restored);
        is_state.then_some(entry.number).or(restored)
    })?;
    all.iter().any(|entry| entry.number == number && entry.report.complete).then_some(number)
}

pub(crate) fn delete_all(state: &mut State, project: u64, name: &str) -> Result<(), Fault> {
    for entry in entries(&state.rows, project, name)? {
        state.rows.delete(Table::Row, deployment::key(project, name, entry.number));
    }
    Ok(())
}

fn target(state: &State, project: u64, app: &ApplicationRow) -> Result<Vec<DeployedCode>, Fault> {
    let key = deployment::key(project, &app.name, app.rollback_to);
    let entry = read(&state.rows, Table::Row, &key, DeploymentRow::decode)?;
    Ok(entry.map(|entry| entry.codes).unwrap_or_default())
}

/// The revision of `code` that a rollback of its application would restore.
pub(crate) fn rollback_revision(state: &State, code: &OpenCode) -> Result<Option<u32>, Fault> {
    if !state.is_at_least(ClusterVersion::V4) || code.row.on_workers {
        return Ok(None);
    }
    let project = code.row.project;
    let Some(name) = owner(&state.rows, project, &code.row.name)? else { return Ok(None) };
    let Some(app) = application::find(state, project, &name)? else { return Ok(None) };
    Ok(target(state, project, &app)?.iter().find(|it| it.id == code.id).map(|it| it.revision))
}

/// The revisions that rollbacks of the project's applications would restore.
pub(crate) fn rollback_revisions(
    state: &State,
    project: u64,
) -> Result<BTreeSet<(CodeId, u32)>, Fault> {
    let mut all = BTreeSet::new();
    for app in application_lookup::rows(&state.rows, project)? {
        all.extend(target(state, project, &app)?.iter().map(|code| (code.id, code.revision)));
    }
    Ok(all)
}
