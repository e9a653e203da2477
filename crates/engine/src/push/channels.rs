//! A subscriber's channel: how many deliveries it may lease now, by its concurrency and rate limits,
//! `Retry-After`, and its recent failures.
//!
//! Invariants: a channel that time holds back is paused and has a timer, so `room` needs no clock; a
//! removed subscriber's channel is deleted with its last open delivery.

use std::collections::BTreeMap;

use bessemer_model::limits::{
    PUSH_FAILURES_TO_THROTTLE, THROTTLED_ATTEMPTS, THROTTLED_CONCURRENCY,
};
use bessemer_model::push::Subscriber;
use bessemer_model::{Millis, StoreId, SubscriberId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::state::{OpenQueue, State};
use crate::tables::push::{ChannelRow, channel_key, channel_prefix};
use crate::tables::timer::Timer;
use crate::tables::{number_at, read};

/// The lane of a unicast delivery, and the channel from which any subscriber may take one.
pub(crate) const SHARED: SubscriberId = SubscriberId(0);

/// The shortest pause for a rate limit. Each pause costs a log entry.
const PAUSE_MIN: Millis = Millis(20);
const THROTTLED_PAUSE_MIN: Millis = Millis(200);
/// How late a node may come after a pause without losing some of the rate.
const LATENESS_MAX: Millis = Millis(30);

pub(crate) fn find(
    rows: &dyn KvRead,
    store: StoreId,
    id: SubscriberId,
) -> Result<Option<ChannelRow>, Fault> {
    read(rows, Table::Row, &channel_key(store, id), ChannelRow::decode)
}

pub(crate) fn read_channels(
    rows: &dyn KvRead,
    store: StoreId,
) -> Result<BTreeMap<SubscriberId, ChannelRow>, Fault> {
    let mut found = Vec::new();
    each(rows, Table::Row, &channel_prefix(store), &Page::first(usize::MAX), &mut |key, value| {
        found.push((number_at(key, 9), ChannelRow::decode(value)));
    })?;
    found.into_iter().map(|(id, row)| Ok((SubscriberId(id?), row?))).collect()
}

/// The channel, which is created if it is missing. The caller saves it before it is read again.
pub(crate) fn open(
    state: &mut State,
    store: StoreId,
    id: SubscriberId,
) -> Result<ChannelRow, Fault> {
    Ok(find(&state.rows, store, id)?.unwrap_or_else(|| {
        state.core.next_store += 1;
        ChannelRow { index: StoreId(state.core.next_store - 1), ..ChannelRow::default() }
    }))
}

pub(crate) fn save(
    state: &mut State,
    queue: &OpenQueue,
    id: SubscriberId,
    mut channel: ChannelRow,
) {
    assert!(channel.ready + u64::from(channel.leased) <= channel.open, "open counts them all");
    let store = queue.row.store;
    let is_subscribed = || queue.row.settings.push.iter().any(|push| push.subscriber(id).is_some());
    if channel.open > 0 || id == SHARED || is_subscribed() {
        return state.rows.put(Table::Row, channel_key(store, id), channel.encode());
    }
    unpause(state, store, id, &mut channel);
    state.forget_store(channel.index);
    state.rows.delete(Table::Row, channel_key(store, id));
}

pub(crate) fn is_throttled(channel: &ChannelRow) -> bool {
    channel.failures_in_a_row >= PUSH_FAILURES_TO_THROTTLE
}

/// How many more deliveries may be in flight.
pub(crate) fn room(channel: Option<&ChannelRow>, subscriber: &Subscriber) -> u32 {
    match channel {
        None => subscriber.concurrency,
        Some(channel) if channel.paused_until.is_some() => 0,
        Some(channel) if is_throttled(channel) => {
            subscriber.concurrency.min(THROTTLED_CONCURRENCY).saturating_sub(channel.leased)
        }
        Some(channel) => subscriber.concurrency.saturating_sub(channel.leased),
    }
}

/// Counts one attempt against the rate limit, and pauses the channel when that is used up.
pub(crate) fn charge(
    state: &mut State,
    store: StoreId,
    (id, subscriber): (SubscriberId, &Subscriber),
    channel: &mut ChannelRow,
) {
    let (rate, pause_min) = match (subscriber.rate_per_s, is_throttled(channel)) {
        (0, false) => return,
        (rate, false) => (rate, PAUSE_MIN),
        (0, true) => (THROTTLED_ATTEMPTS, THROTTLED_PAUSE_MIN),
        (rate, true) => (rate.min(THROTTLED_ATTEMPTS), THROTTLED_PAUSE_MIN),
    };
    let now = state.now();
    let earliest_us = now.0.saturating_sub(pause_min.0 + LATENESS_MAX.0).saturating_mul(1_000);
    let interval_us = 1_000_000_u64.div_ceil(rate.into());
    // It is not paused, so only a clock rewind can have left `used_until_us` in the future.
    let from_us = channel.used_until_us.clamp(earliest_us, now.0.saturating_mul(1_000));
    channel.used_until_us = from_us.saturating_add(interval_us);
    let used_until = Millis(channel.used_until_us.div_ceil(1_000));
    if used_until > now {
        pause(state, store, id, channel, used_until.max(now.after(pause_min)));
    }
}

/// Never shortens a pause.
pub(crate) fn pause(
    state: &mut State,
    store: StoreId,
    subscriber: SubscriberId,
    channel: &mut ChannelRow,
    due: Millis,
) {
    if due > state.now() && channel.paused_until < Some(due) {
        unpause(state, store, subscriber, channel);
        state.insert_timer(&Timer::Resume { due, store, subscriber }, Vec::new());
        channel.paused_until = Some(due);
    }
}

pub(crate) fn unpause(
    state: &mut State,
    store: StoreId,
    subscriber: SubscriberId,
    channel: &mut ChannelRow,
) {
    if let Some(due) = channel.paused_until.take() {
        state.remove_timer(&Timer::Resume { due, store, subscriber });
    }
}

/// A pause is over.
pub(crate) fn resume(
    state: &mut State,
    timer: &Timer,
    store: StoreId,
    id: SubscriberId,
) -> Result<(), Fault> {
    state.remove_timer(timer);
    let Some(place) = state.place_of(store)? else { return Ok(()) };
    let channel = find(&state.rows, store, id)?.filter(|it| it.paused_until == Some(timer.due()));
    let channel =
        channel.ok_or_else(|| Fault::corrupt("a pause ends that is none", timer.key()))?;
    save(state, &place.queue, id, ChannelRow { paused_until: None, ..channel });
    state.tell_ready(&place.project.id, &place.queue);
    Ok(())
}
