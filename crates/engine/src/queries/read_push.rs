//! Reads of push queues: the work that a `Dispatch` would find, the state of each subscriber, and
//! the status of one message.
//!
//! Not here: how fresh the view is, and who may read.

use std::ops::ControlFlow;
use std::sync::Arc;

use bessemer_model::message::shortened;
use bessemer_model::push::{PushKind, PushSettings, PushState, Subscriber};
use bessemer_model::{
    MessageId, Millis, ProjectId, QueueName, Rejection, ReservationId, SubscriberId,
};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::push::channels::{SHARED, is_throttled, read_channels, room};
use crate::push::delivery::Delivery;
use crate::push::status::{deliveries, summarize};
use crate::queries::read::queue_or_rejection;
use crate::queries::read_messages::first_ready;
use crate::queue::lookup::find_queue;
use crate::queue::reservation;
use crate::state::core::{self, Core};
use crate::state::find_message;
use crate::tables::prefixes::index;
pub use crate::tables::push::LastAttempt;
use crate::tables::push::{self, DeliveryState, Finished, Try};
use crate::tables::queue::StoreOwner;
use crate::tables::{end_of, number_at, read};

pub type ListedQueue = (ProjectId, QueueName);

/// Up to `count` push queues of all projects, from the place `from`, which is empty for the first.
/// Also returns the place to go on from, which is empty after the last.
pub fn push_queues(
    view: &dyn KvRead,
    from: &[u8],
    count: usize,
) -> Result<(Vec<ListedQueue>, Vec<u8>), Fault> {
    let mut listed = Vec::new();
    view.scan(
        Table::Index,
        from.max(index::PUSH_QUEUE.bytes()),
        &end_of(index::PUSH_QUEUE.bytes()),
        &mut |key, value| {
            listed.push((key.to_vec(), StoreOwner::decode(value)));
            if listed.len() < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        },
    )?;
    let last = listed.last().filter(|_| listed.len() >= count);
    let next = last.map(|(key, _)| [key.as_slice(), &[0]].concat()).unwrap_or_default();
    let queues = listed.into_iter().map(|(_, owner)| owner.map(|it| (it.project, it.queue)));
    Ok((queues.collect::<Result<_, _>>()?, next))
}

/// What a `Dispatch` of a queue would find. It does not depend on the time: `Effect::PushReady`
/// follows every change that adds work, the end of a pause or of a retry delay included.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PushWork {
    pub settings: Arc<PushSettings>,
    /// Grows with each `Dispatch` that fans out or leases, so that nodes can take turns.
    pub turn: u64,
    /// The engine has work that needs no lease: new messages to fan out, deliveries within the
    /// project, or deliveries of a removed subscriber. Any `Dispatch` does a bounded part of it.
    pub has_chores: bool,
    /// For each subscriber that needs leases, how many it could get within its limits. New messages
    /// are not counted: while there are any, this is all the room that it has. Never 0.
    pub leasable: Vec<(SubscriberId, u32)>,
}

/// `None` unless it is a push queue.
pub fn push_work(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Option<PushWork>, Fault> {
    let Some(row) = find_queue(view, project, queue)? else { return Ok(None) };
    let Some(settings) = row.settings.push.clone() else { return Ok(None) };
    let mut work = PushWork { settings, turn: row.push.turn, has_chores: false, leasable: vec![] };
    if row.size == row.push.failed || row.is_paused() {
        return Ok(Some(work));
    }
    let has_new = first_ready(view, &row)?.is_some();
    let channels = read_channels(view, row.store)?;
    let ready = |id| channels.get(&id).map_or(0, |channel| channel.ready);
    let is_removed = |id| id != SHARED && work.settings.subscriber(id).is_none();
    work.has_chores = has_new || channels.keys().any(|id| is_removed(*id) && ready(*id) > 0);
    for (id, subscriber) in &work.settings.subscribers {
        let waiting = if has_new { u64::MAX } else { ready(*id) + ready(SHARED) };
        match waiting.min(room(channels.get(id), subscriber).into()) as u32 {
            0 => {}
            _ if subscriber.local.is_some() => work.has_chores = true,
            count => work.leasable.push((*id, count)),
        }
    }
    Ok(Some(work))
}

/// A subscriber and its deliveries. The counts restart when the queue is cleared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SubscriberView {
    pub subscriber: Subscriber,
    /// Unfinished deliveries, `in_flight` included. On a unicast queue, only those that are
    /// assigned to it now.
    pub waiting: u64,
    pub in_flight: u32,
    pub delivered: u64,
    /// Attempts that failed.
    pub failures: u64,
    /// It failed `PUSH_FAILURES_TO_THROTTLE` times in a row.
    pub is_throttled: bool,
    /// By its rate limit, by throttling or by `Retry-After`.
    pub paused_until: Option<Millis>,
    pub last_failure: Option<LastAttempt>,
}

/// In the order of the settings; none for a pull queue. Rejects: `ProjectMissing`, `QueueMissing`.
pub fn subscribers(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Result<Vec<SubscriberView>, Rejection>, Fault> {
    let row = match queue_or_rejection(view, project, queue)? {
        Ok(row) => row,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let mut channels = read_channels(view, row.store)?;
    let subscribers = row.settings.push.iter().flat_map(|push| &push.subscribers);
    let views = subscribers.map(|(id, subscriber)| {
        let channel = channels.remove(id).unwrap_or_default();
        SubscriberView {
            subscriber: subscriber.clone(),
            waiting: channel.open,
            in_flight: channel.leased,
            delivered: channel.delivered,
            failures: channel.failures,
            is_throttled: is_throttled(&channel),
            paused_until: channel.paused_until,
            last_failure: channel.last_failure,
        }
    });
    Ok(Ok(views.collect()))
}

/// Where a message stands with one subscriber.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PushStatus {
    pub subscriber: Subscriber,
    pub state: PushState,
    /// Attempts that have a result.
    pub tries: u32,
    /// The queue's `retries`, and how many of them this delivery can still use.
    pub retries_total: u32,
    pub retries_remaining: u32,
    pub last: Option<LastAttempt>,
    /// When a delivery that waits for its retry is due.
    pub next_try_at: Option<Millis>,
}

/// The status of a message for each present subscriber that it is meant for. That of a finished
/// message is kept as `push/retention.rs` says; a search reads all that its queue has.
/// Rejects: `ProjectMissing`, `QueueMissing`, `SettingInvalid` for a pull queue, `MessageMissing`.
pub fn push_status(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    message: MessageId,
) -> Result<Result<Vec<PushStatus>, Rejection>, Fault> {
    let row = match queue_or_rejection(view, project, queue)? {
        Ok(row) => row,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let Some(settings) = &row.settings.push else {
        return Ok(Err(Rejection::setting(format!("Queue {queue} is not a push queue"))));
    };
    let found = match find_message(view, row.store, message)? {
        Some((position, found)) if !found.details.lanes.is_empty() => {
            deliveries(view, row.store, position, &found)?
        }
        Some((_, found)) if !found.is_fanned_out() => vec![(SHARED, push::DeliveryRow::default())],
        Some(_) | None => match finished(view, row.store, message)? {
            Some(finished) => finished.deliveries,
            None => return Ok(Err(Rejection::MessageMissing { message })),
        },
    };
    let statuses = settings.subscribers.iter().filter_map(|(id, subscriber)| {
        let (_, delivery) = found.iter().find(|(lane, _)| lane == id || *lane == SHARED)?;
        let tried = delivery.tries.iter().find(|tried| tried.subscriber == *id);
        let is_its_own = settings.kind == PushKind::Multicast || delivery.channel == *id;
        let (state, next_try_at) = summarize(delivery, tried, is_its_own);
        Some(PushStatus {
            subscriber: subscriber.clone(),
            state,
            tries: tried.map_or(0, |tried| tried.count),
            retries_total: settings.retries,
            retries_remaining: settings.retries.saturating_sub(delivery.round),
            last: tried.map(|Try { last, .. }| last.clone()),
            next_try_at,
        })
    });
    Ok(Ok(statuses.collect()))
}

/// The reservation with which the subscriber `name` can acknowledge a message. `None` if it has
/// nothing to acknowledge: its delivery has ended, or another unicast subscriber holds it.
/// Rejects: `ProjectMissing`, `QueueMissing`, `MessageMissing` once the status is gone,
/// `SettingInvalid` for an unknown name, `ReservationRequired` while the delivery awaits an attempt.
pub fn reservation_of(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    message: MessageId,
    name: &str,
) -> Result<Result<Option<ReservationId>, Rejection>, Fault> {
    let row = match queue_or_rejection(view, project, queue)? {
        Ok(row) => row,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let mut subscribers = row.settings.push.iter().flat_map(|push| &push.subscribers);
    let Some((id, _)) = subscribers.find(|(_, one)| &*one.name == name) else {
        let why = format!("Queue {queue} has no subscriber {:?}", shortened(name));
        return Ok(Err(Rejection::setting(why)));
    };
    let Some((position, found)) = find_message(view, row.store, message)? else {
        let status = finished(view, row.store, message)?;
        return Ok(status.map(|_| None).ok_or(Rejection::MessageMissing { message }));
    };
    let unsent = Err(Rejection::ReservationRequired { message });
    let mut lanes = (0..).zip(&found.details.lanes);
    let Some((index, lane)) = lanes.find(|(_, lane)| [*id, SHARED].contains(lane)) else {
        return Ok(if found.is_fanned_out() { Ok(None) } else { unsent });
    };
    let delivery = Delivery::read(view, row.store, position, *lane)?.row;
    Ok(match delivery.state {
        DeliveryState::Leased { generation, .. } | DeliveryState::Accepted { generation, .. } => {
            let group = read(view, Table::Meta, core::KEY.as_bytes(), Core::decode)?;
            let group = group.filter(|_| delivery.channel == *id);
            Ok(group.map(|group| reservation::mint(&group, project, message, generation, index)))
        }
        state if state.is_open() => unsent,
        _ => Ok(None),
    })
}

/// The newest record of the message; a redriven one can have several.
fn finished(
    view: &dyn KvRead,
    store: bessemer_model::StoreId,
    message: MessageId,
) -> Result<Option<Finished>, Fault> {
    let (prefix, mut found) = (push::finished_prefix(store), Vec::new());
    view.scan(Table::Row, &prefix, &end_of(&prefix), &mut |_, value| {
        // The id follows the version.
        if number_at(value, 1).is_ok_and(|id| id == message.0) {
            found.push(Finished::decode(value));
        }
        ControlFlow::Continue(())
    })?;
    let found = found.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(found.into_iter().max_by_key(|finished| finished.number))
}
