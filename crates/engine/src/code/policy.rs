//! A function's policy: its shared limits, its bound on unfinished tasks, and its retention.
//!
//! Invariant: a shared limit lists exactly the functions that link to it.

use bessemer_model::limits::LIMIT_FUNCTIONS_MAX;
use bessemer_model::rejection::Quotum;
use bessemer_model::work::PolicyPatch;
use bessemer_model::{Millis, Rejection};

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
    for name in patch.limit_names() {
        let functions = OpenLimit::named(state, project, name)?.row.functions;
        let is_listed = code.is_some_and(|code| functions.contains(&code.id));
        if functions.len() >= LIMIT_FUNCTIONS_MAX && !is_listed {
            let (what, limit) = (Quotum::LimitFunctions, LIMIT_FUNCTIONS_MAX as u64);
            return Err(Rejection::OverQuota { what, limit }.into());
        }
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
    code.row.policy.links.clear();
    let has_several = patch.limit_names().nth(1).is_some();
    for name in patch.limit_names() {
        let mut open = OpenLimit::find(state, project, name)?.expect("it was checked");
        open.row.functions.push(code.id);
        code.row.policy.links.push(Link {
            limit: open.number,
            name: name.into(),
            limits: open.row.limits,
            is_closed: open.row.is_closed_to(code.id),
            turn: 0,
            closed_at: if has_several { state.now() } else { Millis::ZERO },
            unused_claims: 0,
        });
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
    for link in &code.row.policy.links {
        let mut open = OpenLimit::stored(state, link.limit)?;
        open.row.functions.retain(|id| *id != code.id);
        open.end_claim_of(state, code.id);
        open.save(state);
    }
    Ok(())
}
