//! Put code: makes a code, or a new revision of it. Source: ironworker-v2.md 3.1.
//!
//! Not here: the package's bytes (`package/`).
//! Invariant: a revision never changes, except by `replaces_newest`; one that a task without an end
//! is of stays.

use std::sync::Arc;

use bessemer_model::limits::{
    CODE_NAME_BYTES_MAX, CODES_MAX, REVISIONS_KEPT, REVISIONS_MAX, STACK_NAME_BYTES_MAX,
    WORK_TEXT_BYTES_MAX,
};
use bessemer_model::rejection::{Counted, Named, Quotum};
use bessemer_model::work::application::check_identifier;
use bessemer_model::work::grace::check_grace;
use bessemer_model::work::{CodeSettings, Program, Upload};
use bessemer_model::{
    ClusterVersion, CodeId, CodeName, PackageId, ProjectId, Quota, Rejection, WorkOutcome,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::apply::work::{OpenCode, check_text};
use crate::code::defaults;
use crate::code::delete::forget_revision;
use crate::code::lookup::{is_needed, pins, revisions_kept};
use crate::code::policy;
use crate::code::{aliases, limits, move_waiting, unknown, window};
use crate::deployment::rollback_revision;
use crate::fault::{Fault, Refusal};
use crate::package;
use crate::queue::check_length;
use crate::security::{check_no_work, check_permissions, secrets};
use crate::state::State;
use crate::tables::closed::Closed;
use crate::tables::code::{self, CodeRow, Registration, RevisionRow};
use crate::tables::read;
use crate::task::{backoff, chain, owed_hooks};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    name: CodeName,
    mut settings: CodeSettings,
    upload: &Upload,
) -> Result<WorkOutcome, Refusal> {
    let quota = state.quota(&state.project(project)?);
    let id = (settings.scheduling.hands_over() || settings.scheduling.defaults.timeout.is_some())
        .then(|| project.clone());
    let (project, known) = check(state, project, &name, &settings, upload)?;
    if upload.keeps_package
        && !settings.program.on_workers
        && let Some(code) = &known
    {
        settings.program.package =
            settings.program.package.or(newest(state, code)?.settings.program.package);
    }
    let revision = RevisionRow { created_at: state.now(), settings, project: id };
    let code = change(state, project, &quota, known, name, revision, upload)?;
    Ok(tell(&code))
}

/// Gives the project's number, and the code if there is one.
fn check(
    state: &State,
    project: &ProjectId,
    name: &CodeName,
    settings: &CodeSettings,
    upload: &Upload,
) -> Result<(u64, Option<OpenCode>), Refusal> {
    defaults::check_resources(&settings.program, project)?;
    let project = state.project(project)?;
    let number = project.row.number;
    check_length(Named::CodeName, name.as_str(), CODE_NAME_BYTES_MAX)?;
    check_settings(settings)?;
    upload.limits.check().map_err(Rejection::setting)?;
    backoff::check(state, settings)?;
    settings.check_warm_limits().map_err(Rejection::setting)?;
    settings.check_batch().map_err(Rejection::setting)?;
    defaults::check(settings, &state.quota(&project))?;
    check_permissions(&settings.program.allow)?;
    check_no_work(&settings.program.allow)?;
    settings.program.check_on_workers()?;
    settings.scheduling.disconnect_grace.map_or(Ok(()), check_grace)?;
    secrets::check_used(state, number, &settings.program.secrets)?;
    chain::check(state, &project, name, settings)?;
    aliases::check(name, &settings.scheduling.aliases)?;
    let known = state.named_code(number, name)?;
    policy::check(state, number, known.as_ref(), &upload.policy)?;
    if let Some(package) = settings.program.package
        && !is_reused(state, known.as_ref(), package)?
    {
        package::life::check_free(state, number, package)?;
    }
    let (what, limit, is_full) = match &known {
        None => (Quotum::Codes, CODES_MAX, state.work_usage(number)?.codes >= CODES_MAX),
        Some(code) => {
            (Quotum::Revisions, u64::from(REVISIONS_MAX), is_full(state, code, settings, upload)?)
        }
    };
    if is_full {
        return Err(Rejection::OverQuota { what, limit }.into());
    }
    Ok((number, known))
}

/// Whether the code has `REVISIONS_MAX` revisions, and the upload could delete none of them.
fn is_full(
    state: &State,
    code: &OpenCode,
    settings: &CodeSettings,
    upload: &Upload,
) -> Result<bool, Fault> {
    let kept = revisions_kept(&state.rows, code.id)?;
    if kept.len() < REVISIONS_MAX as usize || replaces_newest(state, code, settings)? {
        return Ok(false);
    }
    if moves_waiting(state, code, settings, upload)? {
        let pins = pins(&state.rows, code.id, &code.row)?;
        return Ok(pins.values().filter(|pins| pins.running > 0).count() == kept.len());
    }
    let spared = if state.is_at_least(ClusterVersion::V4) { 0 } else { REVISIONS_KEPT };
    Ok(old(state, code, &kept, spared)?.is_empty())
}

/// An upload that ends `runs_latest` moves too, since it may be the rollback of a bad one.
fn moves_waiting(
    state: &State,
    code: &OpenCode,
    settings: &CodeSettings,
    upload: &Upload,
) -> Result<bool, Fault> {
    // Workers run only their own code, so a waiting task needs the settings that go with it.
    let is_release = settings.program.on_workers
        && code.row.revision > 0
        && state.is_at_least(ClusterVersion::V7);
    Ok(upload.moves_waiting
        || is_release
        || settings.scheduling.runs_latest()
        || (code.row.moved.is_some() && newest(state, code)?.settings.scheduling.runs_latest()))
}

/// Whether a registration overwrites the newest revision, because unfinished tasks keep too many.
/// They start with the newest settings in any case. One place stays free for a deploy.
fn replaces_newest(state: &State, code: &OpenCode, settings: &CodeSettings) -> Result<bool, Fault> {
    if !(code.row.on_workers && settings.program.on_workers) {
        return Ok(false);
    }
    let kept = revisions_kept(&state.rows, code.id)?;
    Ok(kept.len() + 1 >= REVISIONS_MAX as usize
        && old(state, code, &kept, REVISIONS_KEPT)?.is_empty())
}

/// Whether a kept revision of the code has `package`. From cluster version 2 on, a new revision
/// may share it: that is a rollback.
fn is_reused(state: &State, code: Option<&OpenCode>, package: PackageId) -> Result<bool, Fault> {
    let Some(code) = code.filter(|_| state.is_at_least(ClusterVersion::V2)) else {
        return Ok(false);
    };
    if state.find_package(package)?.is_none_or(|row| row.revisions == 0) {
        return Ok(false);
    }
    for revision in revisions_kept(&state.rows, code.id)? {
        let key = code::revision_key(code.id, revision);
        let row = read(&state.rows, Table::Row, &key, RevisionRow::decode)?;
        if row.is_some_and(|row| row.settings.program.package == Some(package)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Of the revisions `kept` of a code, those before the newest `count` that no task without an end is of.
fn old(state: &State, code: &OpenCode, kept: &[u32], count: u32) -> Result<Vec<u32>, Fault> {
    let before = &kept[..kept.len().saturating_sub(count as usize)];
    let mut free = Vec::new();
    for revision in before {
        if !is_needed(&state.rows, (code.id, &code.row), *revision)? {
            free.push(*revision);
        }
    }
    Ok(free)
}

fn check_settings(settings: &CodeSettings) -> Result<(), Rejection> {
    let env: usize =
        settings.program.env.iter().map(|(name, value)| name.len() + value.len() + 2).sum();
    let Program { image, command, runtime, file_name, config, .. } = &settings.program;
    check_text(Named::Config, config.len(), WORK_TEXT_BYTES_MAX)?;
    let texts = [image, command, runtime, file_name].map(|text| text.len());
    check_text(Named::Command, texts.iter().sum(), WORK_TEXT_BYTES_MAX)?;
    check_text(Named::Environment, env, WORK_TEXT_BYTES_MAX)?;
    check_text(Named::Stack, settings.program.stack.len(), STACK_NAME_BYTES_MAX)?;
    if let Some(name) = &settings.scheduling.on_abort {
        check_length(Named::CodeName, name.as_str(), CODE_NAME_BYTES_MAX)?;
    }
    if !settings.git_commit.is_empty() {
        check_identifier("git commit", &settings.git_commit)?;
    }
    if settings.scheduling.concurrency_max == Some(0) {
        let (what, count_max) = (Counted::Concurrency, u64::from(u32::MAX));
        return Err(Rejection::CountOutOfRange { what, count: 0, count_max });
    }
    Ok(())
}

/// What the code says now.
pub(crate) fn newest(state: &State, code: &OpenCode) -> Result<Arc<RevisionRow>, Fault> {
    let row = state.find_revision(code.id, code.row.revision)?;
    row.ok_or_else(|| Fault::corrupt("a code has no newest revision", code::key(code.id)))
}

pub fn change(
    state: &mut State,
    project: u64,
    quota: &Quota,
    known: Option<OpenCode>,
    name: CodeName,
    revision: RevisionRow,
    upload: &Upload,
) -> Result<OpenCode, Fault> {
    let (now, settings) = (state.now(), &revision.settings);
    let mut code = match known {
        Some(code) => code,
        None => make(state, project, name)?,
    };
    let was_unknown = code.row.revision == 0 && code.row.registration == Registration::Adopting;
    let is_replaced = replaces_newest(state, &code, settings)?;
    let moves = moves_waiting(state, &code, settings, upload)?;
    code.row.revision += u32::from(!is_replaced);
    code.row.on_workers = settings.program.on_workers;
    code.row.changed_at = now;
    if settings.scheduling.concurrency_max.is_some() || !code.row.flow.keeps_concurrency {
        code.row.concurrency_max = settings.scheduling.concurrency_max;
        code.row.flow.keeps_concurrency = false;
    }
    limits::change(state, &mut code, &upload.limits);
    policy::change(state, &mut code, &upload.policy)?;
    aliases::link(state, &mut code, &settings.scheduling.aliases)?;
    window::configure(state, &mut code, settings.scheduling.batching());
    index_standby(
        state,
        code.id,
        settings.scheduling.warm_min > 0 && !settings.program.on_workers,
    )?;
    if let Some(package) = settings.program.package {
        package::life::take(state, package)?;
    }
    let key = code::revision_key(code.id, code.row.revision);
    if is_replaced || was_unknown {
        state.rows.put(Table::Row, key, revision.encode());
    } else {
        state.rows.insert(Table::Row, key, revision.encode());
    }
    if moves {
        move_waiting::change(state, &mut code, quota)?;
    }
    if was_unknown {
        unknown::adopt_waiting(state, &mut code, None, usize::MAX)?;
    }
    forget_old(state, &mut code, quota)?;
    state.save_code(&code)?;
    Ok(code)
}

/// Adds the code to the index of those with a `warm_min`, or removes it.
pub(crate) fn index_standby(state: &mut State, id: CodeId, is_wanted: bool) -> Result<(), Fault> {
    if !state.is_at_least(ClusterVersion::V3) {
        return Ok(());
    }
    let key = code::standby_key(id);
    match (state.rows.show(Table::Index, &key, &mut |_| ())?, is_wanted) {
        (false, true) => state.rows.insert(Table::Index, key, Vec::new()),
        (true, false) => state.rows.delete(Table::Index, key),
        (true, true) | (false, false) => {}
    }
    Ok(())
}

/// A code without a revision. It has the tasks that were waiting for its name.
fn make(state: &mut State, project: u64, name: CodeName) -> Result<OpenCode, Fault> {
    let key = code::name_key(project, &name);
    let code = match unknown::find(state, project, &name)? {
        Some(mut code) => {
            unknown::take_over(state, &mut code);
            code
        }
        None => new_code(state, project, name)?,
    };
    let mut usage = state.work_usage(project)?;
    usage.codes += 1;
    state.save_work_usage(project, usage);
    state.rows.insert(Table::Row, key, code.id.0.to_be_bytes().to_vec());
    owed_hooks::start(state, &code)?;
    Ok(code)
}

/// A row that is not stored, and has neither a revision nor a name.
pub(super) fn new_code(state: &mut State, project: u64, name: CodeName) -> Result<OpenCode, Fault> {
    let (id, now) = (CodeId(state.next_number()?), state.now());
    let row = CodeRow {
        project,
        name,
        revision: 0,
        oldest: 1,
        created_at: now,
        changed_at: now,
        paused: false,
        deleted: false,
        concurrency_max: None,
        delayed: 0,
        waiting: 0,
        running: 0,
        closed: Closed::default(),
        flow: Default::default(),
        recent: Default::default(),
        on_workers: false,
        moved: None,
        registration: Registration::Done,
        policy: Default::default(),
        window: None,
        followers: 0,
        run_time: Default::default(),
    };
    Ok(OpenCode { id, row })
}

/// Removes up to two revisions that are old and that no task needs, never the newest: so what has gathered goes.
fn forget_old(state: &mut State, code: &mut OpenCode, quota: &Quota) -> Result<(), Fault> {
    let is_crowded =
        state.work_usage(code.row.project)?.package_bytes > quota.packages_bytes_max() / 2;
    let kept = revisions_kept(&state.rows, code.id)?;
    let mut gone = old(state, code, &kept, if is_crowded { 1 } else { REVISIONS_KEPT })?;
    if !gone.is_empty()
        && let Some(wanted) = rollback_revision(state, code)?
    {
        gone.retain(|revision| *revision != wanted);
    }
    gone.truncate(2);
    // Before cluster version 4, `check` refuses this case.
    if gone.is_empty() && kept.len() > REVISIONS_MAX as usize {
        let wanted = rollback_revision(state, code)?;
        gone.extend(old(state, code, &kept, 1)?.into_iter().min_by_key(|it| Some(*it) == wanted));
    }
    for revision in &gone {
        forget_revision(state, code.id, *revision)?;
    }
    let oldest = kept.into_iter().find(|revision| !gone.contains(revision));
    code.row.oldest = oldest.unwrap_or(code.row.revision);
    Ok(())
}

fn tell(code: &OpenCode) -> WorkOutcome {
    WorkOutcome::CodePut { id: code.id, revision: code.row.revision }
}
