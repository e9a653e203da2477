//! How long the statuses of finished messages are kept: a count per queue and, from cluster
//! version 3, an age and a size per project.
//!
//! Invariants: a store loses its statuses oldest first; a new status is always stored; the work to
//! make room for it is proportional to its size.

use bessemer_model::limits::{
    PUSH_STATUS_AGE, PUSH_STATUS_BYTES_MAX, PUSH_STATUS_BYTES_MIN, PUSH_STATUSES_KEPT,
};
use bessemer_model::{ClusterVersion, Millis, StoreId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::{Place, State};
use crate::tables::push::{Finished, finished_key, finished_prefix};
use crate::tables::push_retention::{StatusRange, StatusUsage, listed_key, range_key, usage_key};
use crate::tables::timer::Timer;
use crate::tables::{number_at, read};

/// What a status costs besides its value.
const ROW_OVERHEAD_BYTES: u64 = 64;
/// Expiry is rounded up to this, so that statuses share timers.
const EXPIRY_STEP: Millis = Millis::from_secs(60);
/// Between two steps of work that does not fit into one entry.
const PAUSE: Millis = Millis(20);
/// Reading this much of a status costs as much as one timer.
const BYTES_PER_TIMER: u64 = 4 << 10;
/// Rows that `release` writes: the range, its timer, its index entry and the project's size.
pub(super) const RELEASE_ROWS: usize = 4;

/// Stores the next status of a queue.
pub(super) fn keep(state: &mut State, place: &Place, status: &Finished) -> Result<(), Fault> {
    let (store, value) = (place.queue.row.store, status.encode());
    if state.is_at_least(ClusterVersion::V3) {
        let mut range = open(state, place, expiry(status))?;
        let mut usage = usage(state, range.project)?;
        if range.next - range.first == PUSH_STATUSES_KEPT {
            drop_oldest(state, &mut range, &mut usage)?;
        }
        // A project that is above a lowered quota shrinks gradually.
        let excess = (usage.bytes + cost(&value)).saturating_sub(limit(place));
        let mut owed = excess.min(2 * cost(&value)).min(usage.bytes);
        while owed > 0 {
            owed = owed.saturating_sub(evict(state, &mut range, &mut usage)?);
        }
        range.next += 1;
        range.bytes += cost(&value);
        usage.bytes += cost(&value);
        save(state, &range, usage);
    }
    state.rows.put(Table::Row, finished_key(store, status.number), value);
    Ok(())
}

fn limit(place: &Place) -> u64 {
    place.project.row.quota.bytes_max.clamp(PUSH_STATUS_BYTES_MIN, PUSH_STATUS_BYTES_MAX)
}

fn cost(value: &[u8]) -> u64 {
    ROW_OVERHEAD_BYTES + value.len() as u64
}

fn expiry(status: &Finished) -> Millis {
    let tries = status.deliveries.iter().flat_map(|(_, delivery)| &delivery.tries);
    let end = tries.map(|tried| tried.last.at).max().unwrap_or_default().after(PUSH_STATUS_AGE);
    Millis(end.0.div_ceil(EXPIRY_STEP.0).saturating_mul(EXPIRY_STEP.0))
}

fn timer(range: &StatusRange) -> Timer {
    Timer::Statuses { due: range.due, store: range.store }
}

pub(super) fn find(state: &State, store: StoreId) -> Result<Option<StatusRange>, Fault> {
    read(&state.rows, Table::Row, &range_key(store), StatusRange::decode)
}

fn usage(state: &State, project: u64) -> Result<StatusUsage, Fault> {
    Ok(read(&state.rows, Table::Row, &usage_key(project), StatusUsage::decode)?.unwrap_or_default())
}

fn value(state: &State, store: StoreId, number: u64) -> Result<Vec<u8>, Fault> {
    let key = finished_key(store, number);
    state.rows.get(Table::Row, &key)?.ok_or_else(|| Fault::corrupt("a push status is missing", key))
}

/// The queue's range, which the caller saves. A new one covers the statuses of cluster version 2,
/// or else has its timer at `due`.
fn open(state: &mut State, place: &Place, due: Millis) -> Result<StatusRange, Fault> {
    let (store, next) = (place.queue.row.store, place.queue.row.push.finished);
    if let Some(range) = find(state, store)? {
        return Ok(range);
    }
    let has_old = next > 0 && state.rows.get(Table::Row, &finished_key(store, next - 1))?.is_some();
    let (project, soon) = (place.project.row.number, state.now().after(PAUSE));
    let (first, due) = match has_old {
        true => (next.saturating_sub(PUSH_STATUSES_KEPT), soon),
        false => (next, due.max(soon)),
    };
    let range = StatusRange { project, store, first, counted_from: next, next, bytes: 0, due };
    state.insert_timer(&timer(&range), Vec::new());
    state.rows.insert(Table::Index, listed_key(project, store), Vec::new());
    Ok(range)
}

fn save(state: &mut State, range: &StatusRange, usage: StatusUsage) {
    if range.first < range.next {
        state.rows.put(Table::Row, range_key(range.store), range.encode());
    } else {
        state.rows.delete(Table::Row, range_key(range.store));
        state.rows.delete(Table::Index, listed_key(range.project, range.store));
        state.remove_timer(&timer(range));
    }
    match usage.bytes {
        0 => state.rows.delete(Table::Row, usage_key(range.project)),
        _ => state.rows.put(Table::Row, usage_key(range.project), usage.encode()),
    }
}

/// Returns the size of the status, whether or not it was counted.
fn drop_oldest(
    state: &mut State,
    range: &mut StatusRange,
    usage: &mut StatusUsage,
) -> Result<u64, Fault> {
    let bytes = cost(&value(state, range.store, range.first)?);
    if range.first == range.counted_from {
        range.counted_from += 1;
        range.bytes -= bytes;
        usage.bytes -= bytes;
    }
    state.rows.delete(Table::Row, finished_key(range.store, range.first));
    range.first += 1;
    Ok(bytes)
}

/// Drops a status of a large store, so that a busy queue does not displace the few statuses of a
/// quiet one: the largest of `own`, the previous choice and the project's next store in turn.
/// Returns the size of the status.
fn evict(state: &mut State, own: &mut StatusRange, usage: &mut StatusUsage) -> Result<u64, Fault> {
    let from = listed_key(own.project, usage.cursor);
    let next = state.rows.list(Table::Index, &from, &listed_key(own.project + 1, StoreId(0)), 1)?;
    let next = next.first().map(|(key, _)| number_at(key, 9).map(StoreId)).transpose()?;
    usage.cursor = StoreId(next.map_or(0, |store| store.0 + 1));
    let mut largest = *own;
    for store in next.into_iter().chain([usage.largest]).filter(|store| *store != own.store) {
        largest = find(state, store)?.filter(|it| it.bytes >= largest.bytes).unwrap_or(largest);
    }
    usage.largest = largest.store;
    if largest.store == own.store {
        // If it is empty, another store has the bytes, and the cursor reaches one within two calls.
        return if own.first < own.next { drop_oldest(state, own, usage) } else { Ok(0) };
    }
    let bytes = drop_oldest(state, &mut largest, usage)?;
    save(state, &largest, *usage);
    Ok(bytes)
}

/// A store's timer is due: drops expired statuses, and counts those of cluster version 2 as far as
/// they fit, newest first. Returns what it used of `budget`.
pub(crate) fn come_due(state: &mut State, store: StoreId, budget: usize) -> Result<usize, Fault> {
    let missing = || Fault::corrupt("a range of push statuses is missing", range_key(store));
    let mut range = find(state, store)?.ok_or_else(missing)?;
    let mut usage = usage(state, range.project)?;
    let bytes_max = state.place_of(store)?.map_or(0, |place| limit(&place));
    let (mut spent, mut due) = (0, state.now().after(PAUSE));
    while spent < budget && range.first < range.next {
        let is_counted = range.first == range.counted_from;
        let number = if is_counted { range.first } else { range.counted_from - 1 };
        let value = value(state, store, number)?;
        spent += 1 + (cost(&value) / BYTES_PER_TIMER) as usize;
        if is_counted {
            let expires_at = expiry(&Finished::decode(&value)?);
            if expires_at > state.now() && usage.bytes <= bytes_max {
                due = expires_at;
                break;
            }
        } else if usage.bytes + cost(&value) <= bytes_max {
            range.counted_from = number;
            range.bytes += cost(&value);
            usage.bytes += cost(&value);
            continue;
        }
        drop_oldest(state, &mut range, &mut usage)?;
    }
    state.remove_timer(&timer(&range));
    range.due = due;
    state.insert_timer(&timer(&range), Vec::new());
    save(state, &range, usage);
    Ok(spent.clamp(1, budget))
}

/// Schedules `adopt` for the first store from `from` on that has statuses. The upgrade to cluster
/// version 3 starts this walk over all stores.
pub(crate) fn adopt_from(state: &mut State, from: StoreId) -> Result<(), Fault> {
    let (from, end) = (finished_prefix(from), finished_prefix(StoreId(u64::MAX)));
    if let Some((key, _)) = state.rows.list(Table::Row, &from, &end, 1)?.first() {
        let (due, store) = (state.now().after(PAUSE), StoreId(number_at(key, 1)?));
        state.insert_timer(&Timer::AdoptStatuses { due, store }, Vec::new());
    }
    Ok(())
}

/// Gives a store with statuses of cluster version 2 its range. An ended one is left to the sweep.
pub(crate) fn adopt(state: &mut State, timer: &Timer, store: StoreId) -> Result<(), Fault> {
    state.remove_timer(timer);
    if let Some(place) = state.place_of(store)? {
        let range = open(state, &place, Millis::ZERO)?;
        save(state, &range, usage(state, range.project)?);
    }
    adopt_from(state, StoreId(store.0 + 1))
}

/// Stops accounting for an ended store, whose statuses the caller deletes.
pub(super) fn release(state: &mut State, range: StatusRange) -> Result<(), Fault> {
    let mut usage = usage(state, range.project)?;
    usage.bytes -= range.bytes;
    save(state, &StatusRange { first: range.next, ..range }, usage);
    Ok(())
}
