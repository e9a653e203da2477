//! Deletes references: by age, beyond the project's limits, and with their project.
//!
//! Invariants: a reference with an unfinished task neither expires nor is evicted; the parts of a
//! deleted reference count for nothing, and a timer deletes them in bounded steps.

use bessemer_model::Millis;
use bessemer_model::work::reference::{BYTES_MAX, ROWS_MAX};
use bessemer_seam::kv::{KvRead, Table};

use super::open::OpenReference;
use crate::fault::Fault;
use crate::reference::lookup::usage;
use crate::state::State;
use crate::tables::end_of;
use crate::tables::reference as keys;
use crate::tables::timer::Timer;

/// The most rows that the deletion of one reference writes.
const REFERENCE_ROWS_MAX: usize = 5;
/// Parts that one timer deletes, the bytes that it reads for that, and the time until the next.
const PARTS_PER_STEP: usize = 100;
const BYTES_PER_STEP: usize = 4 << 20;
const PAUSE: Millis = Millis(20);

/// Settles `Timer::Reference`.
pub(crate) fn expire(state: &mut State, project: u64, name: &str) -> Result<(), Fault> {
    let open = OpenReference::open(state, project, name)?;
    if open.row.expires_at().is_none() {
        return Err(Fault::corrupt("a timer has no reference", keys::key(project, name)));
    }
    open.delete(state)
}

/// Makes room for a finished reference of `bytes`. Over `BYTES_MAX`, the mean size is at least
/// `BYTES_MAX / ROWS_MAX`, so these steps keep up with any writer.
pub(super) fn evict(state: &mut State, project: u64, bytes: u64) -> Result<(), Fault> {
    let prefix = keys::prefix(project);
    for _ in 0..2 + bytes / (BYTES_MAX / ROWS_MAX) {
        let mut used = usage(&state.rows, project)?;
        if used.finished.rows <= ROWS_MAX && used.finished.bytes <= BYTES_MAX {
            break;
        }
        let oldest = state.rows.list(Table::Index, &prefix, &end_of(&prefix), 1)?.pop();
        let (key, _) = oldest.ok_or_else(|| Fault::corrupt("no reference is finished", &prefix))?;
        used.evicted += 1;
        state.rows.put(Table::Row, keys::usage_key(project), used.encode());
        let name = keys::name_at(&key, prefix.len() + size_of::<Millis>())?;
        OpenReference::open(state, project, name)?.delete(state)?;
    }
    Ok(())
}

/// `from` is the first key that may be left.
pub(super) fn delete_parts_later(state: &mut State, number: u64, from: Vec<u8>) {
    // After the entry's target, so that a long deletion never holds log time back.
    let due = state.target.max(state.now()).after(PAUSE);
    state.insert_timer(&Timer::ReferenceParts { due, number }, from);
}

/// Settles `Timer::ReferenceParts`. Returns what it took of `budget`.
pub(crate) fn delete_parts(
    state: &mut State,
    timer: &Timer,
    number: u64,
    budget: usize,
) -> Result<usize, Fault> {
    let prefix = keys::part_key(number, "");
    let end = end_of(&prefix);
    let mut from = state.rows.get(Table::Index, &timer.key())?.unwrap_or(prefix);
    state.remove_timer(timer);
    let (count_max, mut bytes) = (budget.min(PARTS_PER_STEP), 0);
    for count in 1..=count_max {
        let Some((key, value)) = state.rows.list(Table::Body, &from, &end, 1)?.pop() else {
            return Ok(count);
        };
        from = [&key[..], &[0]].concat();
        state.rows.delete(Table::Body, key);
        bytes += value.len();
        if bytes >= BYTES_PER_STEP {
            break;
        }
    }
    delete_parts_later(state, number, from);
    Ok(count_max)
}

/// Deletes the references of a deleted project, within `left` rows. Returns whether none is left.
pub(crate) fn sweep(state: &mut State, project: u64, left: &mut usize) -> Result<bool, Fault> {
    let (prefix, usage) = (keys::prefix(project), keys::usage_key(project));
    let count_max = *left / REFERENCE_ROWS_MAX;
    let listed = state.rows.list(Table::Row, &prefix, &end_of(&prefix), count_max + 1)?;
    for (key, _) in listed.iter().take(count_max) {
        OpenReference::open(state, project, keys::name_at(key, prefix.len())?)?.delete(state)?;
        *left -= REFERENCE_ROWS_MAX;
    }
    let is_done = listed.len() <= count_max;
    if is_done && state.rows.get(Table::Row, &usage)?.is_some() {
        state.rows.delete(Table::Row, usage);
    }
    Ok(is_done)
}
