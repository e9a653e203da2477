//! A function's policy: its shared limit, its bound on unfinished tasks, and its retention.
//!
//! Invariant: a shared limit lists exactly the functions that link to it.

use bessemer_model::Rejection;
use bessemer_model::limits::LIMIT_FUNCTIONS_MAX;
use bessemer_model::rejection::Quotum;
use bessemer_model::work::PolicyPatch;

use crate::apply::work::OpenCode;
use crate::code::limits::start_review;
use crate::fault::{Fault, Refusal};
use crate::limit::key_settings;
use crate::limit::open::OpenLimit;
use crate::state::State;
use crate::tables::code_policy::Link;
use crate::task::history;

/// `code` is `None` for a function that is being created.
pub(super) fn check(
    state: &State,
    project: u64,
    code: Option<&OpenCode>,
    patch: &PolicyPatch,
) -> Result<(), Refusal> {
    patch.check().map_err(Rejection::setting)?;
    let Some(Some(name)) = &patch.limit else { return Ok(()) };
    let functions = OpenLimit::named(state, project, name)?.row.functions;
    if functions.len() >= LIMIT_FUNCTIONS_MAX && !code.is_some_and(|it| functions.contains(&it.id))
    {
        let (what, limit) = (Quotum::LimitFunctions, LIMIT_FUNCTIONS_MAX as u64);
        return Err(Rejection::OverQuota { what, limit }.into());
    }
    Ok(())
}

/// The caller saves the code. Running tasks keep the permits that they have.
pub(super) fn change(
    state: &mut State,
    code: &mut OpenCode,
    patch: &PolicyPatch,
) -> Result<(), Fault> {
    let (project, before) = (code.row.project, code.row.policy.settings());
    let after = patch.apply_to(before.clone());
    code.row.policy.unfinished_max = after.unfinished_max;
    let ages = [after.keep_successes, after.keep_failures];
    if std::mem::replace(&mut code.row.policy.ages, ages) != ages {
        history::set_ages(state, (project, code.id), ages, patch.shortens_ended)?;
    }
    if after.limit == before.limit {
        return Ok(());
    }
    leave(state, code)?;
    code.row.policy.link = None;
    if let Some(name) = after.limit {
        let mut open = OpenLimit::find(state, project, &name)?.expect("it was checked");
        open.row.functions.push(code.id);
        let (limit, limits, is_closed) = (open.number, open.row.limits, open.row.is_closed);
        code.row.policy.link = Some(Link { limit, name, limits, is_closed, turn: 0 });
        open.save(state);
    }
    start_review(state, code);
    Ok(())
}

/// For a code whose row is being deleted.
pub(super) fn forget(state: &mut State, code: &OpenCode) -> Result<(), Fault> {
    if code.row.policy.has_key_settings {
        key_settings::delete_later(state, (code.row.project, code.id.0));
    }
    leave(state, code)
}

fn leave(state: &mut State, code: &OpenCode) -> Result<(), Fault> {
    let Some(link) = &code.row.policy.link else { return Ok(()) };
    let mut open = OpenLimit::stored(state, link.limit)?;
    open.row.functions.retain(|id| *id != code.id);
    open.save(state);
    Ok(())
}
