//! The keys of a shared limit, which count the tasks of all of its functions.
//!
//! A function's own row of a key has the waiting tasks, the turns and the timer that ends a wait.
//! Invariant: a shared key lists exactly the functions whose row of the key has its limit in
//! `listed_in`.

use bessemer_model::Millis;
use bessemer_seam::kv::Table;

use super::key_settings;
use super::open::OpenLimit;
use crate::apply::work::OpenCode;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::limit::{self, SharedKeyRow};
use crate::tables::task_key::{KeyLimit, KeyRow};
use crate::tables::timer::Timer;

/// The stored row, or a new one with the key's settings.
fn open(state: &State, scope: (u64, u64), key: &str) -> Result<SharedKeyRow, Fault> {
    if let Some(row) = limit::find_key(&state.rows, scope.1, key)? {
        return Ok(row);
    }
    let permits = KeyRow { own: key_settings::get(state, scope, key)?, ..KeyRow::new(key) };
    Ok(SharedKeyRow { permits, ..SharedKeyRow::default() })
}

fn save(state: &mut State, limit: u64, key: &str, mut row: SharedKeyRow) {
    let due = Some(row.keep_until).filter(|due| row.is_idle() && *due > state.now());
    state.move_timer(&mut row.permits.wake_at, due, |due| Timer::SharedKey {
        due,
        limit,
        key: key.into(),
    });
    if row.is_idle() && due.is_none() {
        state.rows.delete(Table::Row, limit::shared_key(limit, key));
    } else {
        state.rows.put(Table::Row, limit::shared_key(limit, key), row.encode());
    }
}

/// The first of the function's shared limits under which the key may not start a task, and why.
pub(crate) fn limit(
    state: &State,
    code: &OpenCode,
    key: &str,
) -> Result<Option<(u64, KeyLimit)>, Fault> {
    for link in &code.row.policy.links {
        let row = open(state, (code.row.project, link.limit), key)?;
        if let Some(why) = row.permits.limit(&link.limits, state.now()) {
            return Ok(Some((link.limit, why)));
        }
    }
    Ok(None)
}

/// Lists the function under the shared keys while it has waiting tasks of the key. Returns what
/// holds them back there.
pub(crate) fn follow(
    state: &mut State,
    code: &OpenCode,
    key: &str,
    own: &mut KeyRow,
) -> Result<Option<KeyLimit>, Fault> {
    let links = code.row.policy.links.iter().filter(|_| own.waiting > 0);
    let wanted = Vec::from_iter(links.map(|link| link.limit));
    let before = std::mem::replace(&mut own.listed_in, wanted);
    for number in before.iter().chain(&own.listed_in) {
        let is_wanted = own.listed_in.contains(number);
        if before.contains(number) != is_wanted {
            let mut row = open(state, (code.row.project, *number), key)?;
            row.functions.retain(|id| *id != code.id);
            row.functions.extend(is_wanted.then_some(code.id));
            save(state, *number, key, row);
        }
    }
    if own.listed_in.is_empty() {
        return Ok(None);
    }
    let Some((closing, why)) = limit(state, code, key)? else { return Ok(None) };
    own.listed_in.sort_by_key(|number| *number != closing);
    Ok(Some(why))
}

/// Changes a key, and marks its functions if that changes what they wait for.
pub(super) fn update(
    state: &mut State,
    of: &OpenLimit,
    key: &str,
    change: impl FnOnce(&mut SharedKeyRow),
) -> Result<(), Fault> {
    let (limits, now) = (&of.row.limits, state.now());
    let mut row = open(state, (of.row.project, of.number), key)?;
    let before = row.permits.limit(limits, now);
    change(&mut row);
    if row.permits.limit(limits, now) != before {
        state.stale_limits.extend(row.functions.iter().map(|id| (*id, key.into())));
    }
    let permits = &mut row.permits;
    permits.backoff = permits.backoff.at(now);
    let full_at = permits.rate(limits).and_then(|rate| permits.bucket.full_at(rate, now));
    row.keep_until = full_at.max(permits.backoff.until()).unwrap_or(Millis::ZERO);
    save(state, of.number, key, row);
    Ok(())
}

/// Settles `Timer::SharedKey`. The limit may have been deleted.
pub(crate) fn wake(state: &mut State, number: u64, key: &str) -> Result<(), Fault> {
    let missing = || Fault::corrupt("a timer has no shared key", limit::shared_key(number, key));
    let row = limit::find_key(&state.rows, number, key)?.ok_or_else(missing)?;
    save(state, number, key, row);
    Ok(())
}
