//! A code's limits: changing them, its own rate limit, and the timers of both.
//!
//! Not here: the state of one key (`task/keys.rs`).
//! Invariant: a changed limit binds the next assignment. Only the keys' turns follow it in steps.

use bessemer_model::work::{CodeRef, LimitsPatch, PolicyPatch};
use bessemer_model::{CodeId, Millis, Outcome, ProjectId, Rejection};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::OpenCode;
use crate::code::policy;
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::task::TaskRow;
use crate::tables::timer::Timer;
use crate::tables::{code, end_of, task_key};
use crate::task::keys;

/// The keys that one step of a review visits, and the time before each step.
const REVIEW_KEYS_MAX: usize = 100;
const REVIEW_PAUSE: Millis = Millis(10);

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    code: &CodeRef,
    patch: &LimitsPatch,
    policy: &PolicyPatch,
) -> Result<Outcome, Refusal> {
    let mut code = check(state, project, code, patch)?;
    policy::check(state, code.row.project, Some(&code), policy)?;
    change(state, &mut code, patch);
    policy::change(state, &mut code, policy)?;
    state.save_code(&code)?;
    Ok(Outcome::Done)
}

fn check(
    state: &State,
    project: &ProjectId,
    code: &CodeRef,
    patch: &LimitsPatch,
) -> Result<OpenCode, Refusal> {
    let code = state.code_meant(&state.project(project)?, code)?;
    patch.check().map_err(Rejection::setting)?;
    Ok(code)
}

/// The caller saves the code.
pub(crate) fn change(state: &mut State, code: &mut OpenCode, patch: &LimitsPatch) {
    let row = &mut code.row;
    let (before, limits) = (row.flow.limits, &mut row.flow.limits);
    if let Some(max) = patch.concurrency_max {
        (row.concurrency_max, row.flow.keeps_concurrency) = (max, max.is_some());
    }
    *limits = patch.apply_to(before);
    if (limits.key_concurrency, limits.key_rate) != (before.key_concurrency, before.key_rate) {
        start_review(state, code);
    }
    throttle(state, code);
}

/// Counts a start towards the code's rate limit. The caller saves the code.
pub(crate) fn charge(state: &mut State, code: &mut OpenCode, task: &TaskRow, cost: u64) {
    let Some(rate) = code.row.flow.limits.rate else { return };
    if task.source.is_some() && mutants::on(Mutant::QueueWorkerSkipsRate) {
        return;
    }
    code.row.flow.bucket.charge(rate, cost, state.now());
    throttle(state, code);
}

/// Brings `throttled_until` and its timer up to date. The caller saves the code.
pub(crate) fn throttle(state: &mut State, code: &mut OpenCode) {
    code.row.policy.backoff = code.row.policy.backoff.at(state.now());
    let (flow, backoff, code) = (&mut code.row.flow, code.row.policy.backoff, code.id);
    let until = flow.limits.rate.and_then(|rate| flow.bucket.empty_until(rate, state.now()));
    let until = until.max(backoff.until());
    state.move_timer(&mut flow.throttled_until, until, |due| Timer::Rate { due, code });
}

/// Settles a `Timer::Rate`.
pub(crate) fn end_throttle(state: &mut State, id: CodeId) -> Result<(), Fault> {
    let missing = || Fault::corrupt("a throttled code is missing", code::key(id));
    let mut code = state.find_code(id)?.ok_or_else(missing)?;
    throttle(state, &mut code);
    state.save_code(&code)
}

/// Settles a `Timer::Key`.
pub(crate) fn wake_key(state: &mut State, id: CodeId, key: &str) -> Result<(), Fault> {
    let Some(mut code) = state.find_code(id)? else { return keys::forget(state, id, key) };
    keys::refresh(state, &mut code, key)?;
    state.save_code(&code)
}

/// For a code whose row is being deleted: removes its timer, and has its idle keys deleted.
pub(crate) fn forget(state: &mut State, id: CodeId) -> Result<(), Fault> {
    let Some(mut code) = state.find_code(id)? else { return Ok(()) };
    policy::forget(state, &code)?;
    (code.row.flow.limits.rate, code.row.policy.backoff) = Default::default();
    throttle(state, &mut code);
    start_review(state, &mut code);
    Ok(())
}

/// Replaces a review that is in progress.
pub(crate) fn start_review(state: &mut State, code: &mut OpenCode) {
    let (flow, code) = (&mut code.row.flow, code.id);
    if let Some(due) = flow.review_at {
        state.remove_timer(&Timer::Keys { due, code });
    }
    flow.review_at = (flow.keys > 0).then(|| schedule_review(state, code, ""));
}

/// The step is due after the present entry's time, so that an entry never takes two.
fn schedule_review(state: &mut State, code: CodeId, first: &str) -> Millis {
    let due = state.target.max(state.now()).after(REVIEW_PAUSE);
    state.insert_timer(&Timer::Keys { due, code }, first.into());
    due
}

/// Settles a `Timer::Keys`. Returns what it took of `budget`.
pub(crate) fn review_keys(
    state: &mut State,
    timer: &Timer,
    id: CodeId,
    budget: usize,
) -> Result<usize, Fault> {
    let (prefix, count) = (task_key::key(id, ""), budget.min(REVIEW_KEYS_MAX));
    let first = state.rows.get(Table::Index, &timer.key())?.unwrap_or_default();
    state.remove_timer(timer);
    let from = [prefix.as_slice(), &first].concat();
    let rows = state.rows.list(Table::Row, &from, &end_of(&prefix), count + 1)?;
    let (mut code, mut review_at) = (state.find_code(id)?, None);
    for (index, (key, _)) in rows.iter().enumerate() {
        let name = task_key::decode_name(&key[prefix.len()..])?;
        match &mut code {
            _ if index == count => review_at = Some(schedule_review(state, id, &name)),
            Some(code) => keys::refresh(state, code, &name)?,
            None => keys::forget(state, id, &name)?,
        }
    }
    if let Some(code) = &mut code {
        code.row.flow.review_at = review_at;
        state.save_code(code)?;
    }
    Ok(rows.len().clamp(1, count))
}
