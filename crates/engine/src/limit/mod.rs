//! The commands of shared limits: create, change, delete, the settings of a key, and backoff.
//!
//! Invariant: a limit exists while a function uses it or a task holds one of its permits.

pub(crate) mod charges;
mod claims;
pub(crate) mod key_settings;
pub(crate) mod open;
pub(crate) mod permits;
pub(crate) mod shared_keys;

use bessemer_model::limits::SHARED_LIMITS_MAX;
use bessemer_model::rejection::Quotum;
use bessemer_model::work::shared_limit::check_name;
use bessemer_model::work::{LimitCommand, LimitsPatch};
use bessemer_model::{Millis, Outcome, ProjectId, Rejection, TaskId};
use bessemer_seam::kv::Table;

use self::open::OpenLimit;
use crate::code::limits::{start_review, throttle};
use crate::fault::{Fault, Refusal};
use crate::group::sweep::sweep_prefix;
use crate::paging::{Page, each};
use crate::state::{OpenProject, State};
use crate::tables::limit::{self, Backoff, LimitRow};
use crate::tables::task::TaskRow;
use crate::tables::{end_of, number_at};
use crate::task::keys;

/// Itself, its name, its timer, and the timer for its keys' settings.
const LIMIT_ROWS: usize = 4;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    command: LimitCommand,
) -> Result<Outcome, Refusal> {
    let project = state.project(project)?;
    let number = project.row.number;
    match command {
        LimitCommand::Put { name, patch, paused } => {
            let known = check_put(state, number, &name, &patch)?;
            let open = known.map_or_else(|| create(state, number, name), Ok)?;
            put(state, open, &patch, paused)?;
        }
        LimitCommand::Delete { name } => {
            let open = check_delete(state, number, &name)?;
            delete(state, open);
        }
        LimitCommand::SetKey { scope, key, patch } => {
            let (target, settings) = key_settings::check(state, &project, &scope, &key, &patch)?;
            key_settings::change(state, target, &key, settings, patch.paused == Some(false))?;
        }
        LimitCommand::BackOff { task, only_key, duration } => {
            let task = check_back_off(state, &project, task, only_key)?;
            back_off(state, &task, only_key, duration)?;
        }
    }
    Ok(Outcome::Done)
}

fn check_put(
    state: &State,
    project: u64,
    name: &str,
    patch: &LimitsPatch,
) -> Result<Option<OpenLimit>, Refusal> {
    check_name(name).and_then(|()| patch.check()).map_err(Rejection::setting)?;
    let (known, mut count) = (OpenLimit::find(state, project, name)?, 0);
    if known.is_none() {
        let all = Page::first(SHARED_LIMITS_MAX);
        each(&state.rows, Table::Row, &limit::names(project), &all, &mut |_, _| count += 1)?;
    }
    if count == SHARED_LIMITS_MAX {
        return Err(Rejection::OverQuota { what: Quotum::SharedLimits, limit: count as u64 }.into());
    }
    Ok(known)
}

fn create(state: &mut State, project: u64, name: Box<str>) -> Result<OpenLimit, Fault> {
    let number = state.next_number()?;
    state.rows.put(Table::Row, limit::name_key(project, &name), number.to_be_bytes().to_vec());
    Ok(OpenLimit { number, row: LimitRow { project, name, ..LimitRow::default() } })
}

fn put(
    state: &mut State,
    mut open: OpenLimit,
    patch: &LimitsPatch,
    paused: Option<bool>,
) -> Result<(), Fault> {
    let (before, row) = (open.row.limits, &mut open.row);
    row.concurrency_max = patch.concurrency_max.unwrap_or(row.concurrency_max);
    row.limits = patch.apply_to(before);
    row.paused = paused.unwrap_or(row.paused);
    if paused == Some(false) {
        row.backoff = Backoff::default();
    }
    for id in row.functions.iter().filter(|_| row.limits != before) {
        let missing = || Fault::corrupt("a limit's function is missing", limit::key(open.number));
        let mut code = state.find_code(*id)?.ok_or_else(missing)?;
        let link = code.row.policy.links.iter_mut().find(|link| link.limit == open.number);
        link.ok_or_else(missing)?.limits = row.limits;
        start_review(state, &mut code);
        state.save_code(&code)?;
    }
    open.save(state);
    Ok(())
}

fn check_delete(state: &State, project: u64, name: &str) -> Result<OpenLimit, Refusal> {
    let open = OpenLimit::named(state, project, name)?;
    let first = open.row.functions.first().map(|id| state.find_code(*id)).transpose()?.flatten();
    let why = match first {
        Some(code) => format!(
            "The function {} uses the shared limit {name}. Remove it there first",
            code.row.name
        ),
        None if open.row.running > 0 => {
            format!("Tasks still run under the shared limit {name}. Wait until they have ended")
        }
        None => return Ok(open),
    };
    Err(Rejection::setting(why).into())
}

/// The timers of its idle keys delete them.
fn delete(state: &mut State, mut open: OpenLimit) {
    open.wake_at(state, None);
    state.rows.delete(Table::Row, limit::name_key(open.row.project, &open.row.name));
    state.rows.delete(Table::Row, limit::key(open.number));
    key_settings::delete_later(state, (open.row.project, open.number));
}

fn check_back_off(
    state: &State,
    project: &OpenProject,
    id: TaskId,
    only_key: bool,
) -> Result<TaskRow, Refusal> {
    let task = state.task(project, id)?;
    if task.ended_at.is_some() {
        return Err(Rejection::TaskEnded { task: id }.into());
    }
    if only_key && task.flow.key.is_empty() {
        return Err(
            Rejection::setting("This task has no key. Pause its whole limit instead").into()
        );
    }
    Ok(task)
}

fn back_off(
    state: &mut State,
    task: &TaskRow,
    only_key: bool,
    duration: Millis,
) -> Result<(), Fault> {
    let (now, key) = (state.now(), &*task.flow.key_name());
    let extend = |backoff: &mut Backoff| backoff.extend(now, duration);
    for &number in &task.flow.permits {
        let mut open = OpenLimit::stored(state, number)?;
        if only_key {
            shared_keys::update(state, &open, key, |row| extend(&mut row.permits.backoff))?;
        } else {
            extend(&mut open.row.backoff);
            open.save(state);
        }
    }
    if !task.flow.permits.is_empty() {
        return Ok(());
    }
    let mut code = state.code_of(task)?;
    if only_key {
        keys::update(state, &mut code, key, |row| extend(&mut row.backoff))?;
    } else {
        extend(&mut code.row.policy.backoff);
        throttle(state, &mut code);
    }
    state.save_code(&code)
}

/// Deletes the limits of a deleted project that has no functions left, within `left` rows. Returns
/// whether none is left.
pub(crate) fn sweep(state: &mut State, project: u64, left: &mut usize) -> Result<bool, Fault> {
    let (prefix, count_max) = (limit::names(project), *left / LIMIT_ROWS);
    let listed = state.rows.list(Table::Row, &prefix, &end_of(&prefix), count_max + 1)?;
    for (_, number) in listed.iter().take(count_max) {
        delete(state, OpenLimit::stored(state, number_at(number, 0)?)?);
        *left -= LIMIT_ROWS;
    }
    Ok(listed.len() <= count_max
        && sweep_prefix(state, &limit::settings_of_project(project), left)?)
}
