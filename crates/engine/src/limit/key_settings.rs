//! The settings of single keys, under a shared limit or a function's own limits.
//!
//! A scope is a project's number with the number of the limit or the id of the code.
//! Invariant: a key's row has a copy of its stored settings.

use bessemer_model::rejection::Quotum;
use bessemer_model::work::{KeyPatch, KeySettings, LimitScope};
use bessemer_model::{ClusterVersion, Millis, Rejection};
use bessemer_seam::kv::Table;

use super::open::OpenLimit;
use super::shared_keys;
use crate::apply::work::OpenCode;
use crate::fault::{Fault, Refusal};
use crate::state::{OpenProject, State};
use crate::tables::limit::{self, Backoff};
use crate::tables::task_key::{self, KeyRow};
use crate::tables::timer::Timer;
use crate::tables::{end_of, read};
use crate::task::keys;

/// The time between the steps that delete the settings of a scope.
const PAUSE: Millis = Millis(20);

pub(super) enum Target {
    Shared(Box<OpenLimit>),
    Code(Box<OpenCode>),
}

impl Target {
    fn scope(&self) -> (u64, u64) {
        match self {
            Target::Shared(open) => (open.row.project, open.number),
            Target::Code(code) => (code.row.project, code.id.0),
        }
    }
}

/// The default if the key has none.
pub(crate) fn get(state: &State, scope: (u64, u64), key: &str) -> Result<KeySettings, Fault> {
    let key = limit::settings_key(scope, key);
    Ok(read(&state.rows, Table::Row, &key, limit::decode_settings)?.unwrap_or_default())
}

/// Also returns the key's new settings.
pub(super) fn check(
    state: &State,
    project: &OpenProject,
    scope: &LimitScope,
    key: &str,
    patch: &KeyPatch,
) -> Result<(Target, KeySettings), Refusal> {
    let target = match scope {
        LimitScope::Shared(name) => {
            Target::Shared(OpenLimit::named(state, project.row.number, name)?.into())
        }
        LimitScope::Code(code) => Target::Code(state.code_meant(project, code)?.into()),
    };
    if key.is_empty() {
        return Err(Rejection::setting("The key must not be empty").into());
    }
    keys::check(key)?;
    patch.check().map_err(Rejection::setting)?;
    let (before, usage) = (get(state, target.scope(), key)?, state.work_usage(project.row.number)?);
    let (after, limit) = (patch.apply_to(before), usage.limits().key_settings_max);
    if before == KeySettings::default() && after != before && usage.key_settings >= limit {
        return Err(Rejection::OverQuota { what: Quotum::KeySettings, limit }.into());
    }
    Ok((target, after))
}

pub(super) fn change(
    state: &mut State,
    target: Target,
    key: &str,
    settings: KeySettings,
    ends_backoff: bool,
) -> Result<(), Fault> {
    let (scope, is_stored) = (target.scope(), settings != KeySettings::default());
    let was_stored = get(state, scope, key)? != KeySettings::default();
    let mut usage = state.work_usage(scope.0)?;
    usage.key_settings = usage.key_settings + u64::from(is_stored) - u64::from(was_stored);
    state.save_work_usage(scope.0, usage);
    match is_stored {
        true => state.rows.put(
            Table::Row,
            limit::settings_key(scope, key),
            limit::encode_settings(&settings),
        ),
        false => state.rows.delete(Table::Row, limit::settings_key(scope, key)),
    }
    let copy = |row: &mut KeyRow| {
        row.own = settings;
        if ends_backoff {
            row.backoff = Backoff::default();
        }
    };
    // The tasks that have inherited the key have no settings, but they can back off.
    let resumes_inherited = ends_backoff && state.is_at_least(ClusterVersion::V6);
    let inherited = resumes_inherited.then(|| task_key::name(key, true));
    let resume = |row: &mut KeyRow| row.backoff = Backoff::default();
    match target {
        Target::Shared(open) => {
            if let Some(name) = inherited {
                shared_keys::update(state, &open, &name, |row| resume(&mut row.permits))?;
            }
            shared_keys::update(state, &open, key, |row| copy(&mut row.permits))
        }
        Target::Code(mut code) => {
            code.row.policy.has_key_settings |= is_stored;
            if let Some(name) = inherited {
                keys::update(state, &mut code, &name, resume)?;
            }
            keys::update(state, &mut code, key, copy)?;
            state.save_code(&code)
        }
    }
}

/// Starts to delete the settings of a scope that was deleted.
pub(crate) fn delete_later(state: &mut State, (project, scope): (u64, u64)) {
    // After the entry's target, so that a long deletion never holds log time back.
    let due = state.target.max(state.now()).after(PAUSE);
    state.insert_timer(&Timer::KeySettings { due, project, scope }, Vec::new());
}

/// Settles `Timer::KeySettings`. Returns what it took of `budget`.
pub(crate) fn delete_some(
    state: &mut State,
    timer: &Timer,
    scope: (u64, u64),
    budget: usize,
) -> Result<usize, Fault> {
    state.remove_timer(timer);
    let prefix = limit::settings_key(scope, "");
    let rows = state.rows.list(Table::Row, &prefix, &end_of(&prefix), budget)?;
    let count = rows.len();
    // A sweep deletes the settings of a deleted project without counting them.
    if count == 0 || state.has_ended(scope.0)? {
        return Ok(1);
    }
    rows.into_iter().for_each(|(key, _)| state.rows.delete(Table::Row, key));
    let mut usage = state.work_usage(scope.0)?;
    usage.key_settings -= count as u64;
    state.save_work_usage(scope.0, usage);
    if count == budget {
        delete_later(state, scope);
    }
    Ok(count)
}
