//! Dispatch: records a node's attempts, fans out new messages, delivers within the project, and
//! leases deliveries to the node.
//!
//! Invariants: each step is bounded, and what is left over is announced again; a delivery within the
//! project ends in the entry that creates its message or task, so it happens exactly once; while
//! pushes or the queue are paused, only reports are recorded.

use bessemer_model::limits::{DISPATCH_COUNT_MAX, PUSH_LEASE_MARGIN};
use bessemer_model::push::{
    AttemptResult, Destination, Dispatch, Dispatched, Lease, PushKind, PushSettings, Subscriber,
};
use bessemer_model::{
    MessageOptions, Millis, NewMessage, Outcome, Position, ProjectId, Rejection, SubscriberId,
};

use crate::fault::{Fault, Refusal};
use crate::notify;
use crate::push::channels::{self, SHARED};
use crate::push::delivery::{self, Delivery};
use crate::push::{attempt, finish, settings_of, unique_id};
use crate::queue::forward::{ForTask, explain, forward};
use crate::queue::{content, ordering, placement, reservation};
use crate::state::{Place, State, body};
use crate::stats::messages::{self, Event};
use crate::tables::flow::Entry;
use crate::tables::message::{MessageRow, MessageState};
use crate::tables::push::{ChannelRow, DeliveryState};
use crate::tables::task::HandedTo;
use crate::task::by_message;

/// Deliveries that one command creates, give or take those of one message.
const FAN_OUT_MAX: usize = 512;
/// Bytes that one command copies within the project, give or take one message.
const LOCAL_BYTES_MAX: u64 = 4 << 20;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    dispatch: Dispatch,
) -> Result<Outcome, Refusal> {
    let place = check(state, project, &dispatch)?;
    Ok(Outcome::Dispatched(change(state, place, dispatch)?))
}

fn check(state: &State, project: &ProjectId, dispatch: &Dispatch) -> Result<Place, Refusal> {
    let place = state.queue(state.project(project)?, &dispatch.queue)?;
    if place.queue.row.settings.push.is_none() {
        return Err(Rejection::QueueMissing { queue: dispatch.queue.clone() }.into());
    }
    if dispatch.reports.len() > DISPATCH_COUNT_MAX {
        let why = format!("A dispatch reports at most {DISPATCH_COUNT_MAX} attempts");
        return Err(Rejection::setting(why).into());
    }
    Ok(place)
}

fn change(state: &mut State, mut place: Place, dispatch: Dispatch) -> Result<Dispatched, Fault> {
    let settings = settings_of(&place.queue);
    for report in dispatch.reports {
        if let Some(held) = attempt::find_held(state, &place, report.message, report.reservation)? {
            attempt::report(state, &mut place, held, report.result)?;
        }
    }
    if state.core.cluster.pushes_paused || place.queue.row.is_paused() {
        state.save(&mut place);
        return Ok(Dispatched { settings, leases: Vec::new() });
    }
    let has_fanned_out = fan_out(state, &mut place, &settings)?;
    drop_removed(state, &mut place, &settings)?;
    let mut round = Round {
        leases: Vec::new(),
        remote: Budget { count: DISPATCH_COUNT_MAX, bytes: dispatch.bytes_max },
        local: Budget { count: DISPATCH_COUNT_MAX, bytes: LOCAL_BYTES_MAX },
    };
    let has_served = round.serve(state, &mut place, &settings, &dispatch.wants)?;
    if has_fanned_out || has_served {
        place.queue.row.push.turn += 1;
        state.tell_ready(&place.project.id, &place.queue);
    }
    state.save(&mut place);
    Ok(Dispatched { settings, leases: round.leases })
}

/// Turns ready messages into deliveries. Returns whether there were any.
fn fan_out(state: &mut State, place: &mut Place, settings: &PushSettings) -> Result<bool, Fault> {
    let (store, mut created) = (place.queue.row.store, 0);
    while created < FAN_OUT_MAX
        && place.queue.row.unsent() > 0
        && let Some(Entry { position, .. }) = placement::next(state, &place.queue)?.best
    {
        let mut row = state.message(store, position)?;
        assert!(row.state == MessageState::Ready, "the ready index names what is ready");
        placement::detach(state, &mut place.queue.row, position, &row)?;
        if placement::prioritized(&row, position).is_none() {
            place.queue.row.ready_from = position;
        }
        place.queue.row.reserved += 1;
        // From here on each lane keeps the order by itself.
        if let Some(key) = &row.ordering_key {
            ordering::leave(state, &place.project.id, &mut place.queue, key, position)?;
        }
        let only = std::mem::take(&mut row.details.only);
        let is_meant =
            |one: &Subscriber| only.contains(&one.name) || (only.is_empty() && !one.is_paused);
        row.details.lanes = match settings.kind {
            PushKind::Unicast => vec![SHARED],
            PushKind::Multicast => {
                let meant = settings.subscribers.iter().filter(|(_, one)| is_meant(one));
                meant.map(|(id, _)| *id).collect()
            }
        };
        row.state = MessageState::Pushing { open: row.details.lanes.len() as u32 };
        for lane in &row.details.lanes {
            delivery::create(state, &place.queue, position, *lane, row.ordering_key.as_ref())?;
        }
        created += row.details.lanes.len().max(1);
        match row.details.lanes.is_empty() {
            true => finish::whole(state, place, position, row)?,
            false => state.save_message(store, position, &row),
        }
    }
    Ok(created > 0)
}

/// The oldest ready delivery of a channel.
fn first(state: &mut State, channel: Option<&ChannelRow>) -> Result<Option<Position>, Fault> {
    match channel.filter(|channel| channel.ready > 0) {
        Some(channel) => state.first_of(channel.index, channel.ready_from),
        None => Ok(None),
    }
}

fn lane(settings: &PushSettings, subscriber: SubscriberId) -> SubscriberId {
    if settings.kind == PushKind::Unicast { SHARED } else { subscriber }
}

/// Drops the ready deliveries of removed subscribers, or passes them to another unicast subscriber.
fn drop_removed(
    state: &mut State,
    place: &mut Place,
    settings: &PushSettings,
) -> Result<(), Fault> {
    let (store, mut left) = (place.queue.row.store, DISPATCH_COUNT_MAX);
    let ids = channels::read_channels(&state.rows, store)?.into_keys();
    for id in ids.filter(|id| *id != SHARED && settings.subscriber(*id).is_none()) {
        loop {
            let channel = channels::find(&state.rows, store, id)?;
            let Some(position) = first(state, channel.as_ref())? else { break };
            state.tell_ready(&place.project.id, &place.queue);
            if left == 0 {
                return Ok(());
            }
            // It may be the last of its message, which is then copied to the error queue.
            left = left.saturating_sub(finish::weight(&state.message(store, position)?));
            let delivery = Delivery::read(&state.rows, store, position, lane(settings, id))?;
            attempt::advance(state, place, delivery, settings.retries_delay)?;
        }
    }
    Ok(())
}

struct Budget {
    count: usize,
    bytes: u64,
}

/// What one command still may hand out, and its leases so far.
struct Round {
    leases: Vec<Lease>,
    remote: Budget,
    local: Budget,
}

impl Round {
    /// Gives each subscriber one delivery in turn, until none can get another. The first subscriber
    /// changes with each command, which spreads a unicast queue's messages. Returns whether any did.
    fn serve(
        &mut self,
        state: &mut State,
        place: &mut Place,
        settings: &PushSettings,
        wants: &[(SubscriberId, u32)],
    ) -> Result<bool, Fault> {
        let wanted = |id: SubscriberId, subscriber: &Subscriber| match subscriber.local {
            Some(_) => u32::MAX,
            None => wants.iter().find(|(of, _)| *of == id).map_or(0, |(_, count)| *count),
        };
        let line = settings.subscribers.iter().map(|(id, one)| (*id, one, wanted(*id, one)));
        let (mut line, mut has_served): (Vec<_>, _) = (line.collect(), false);
        let first = place.queue.row.push.turn % line.len() as u64;
        line.rotate_left(first as usize);
        while !line.is_empty() {
            for (id, subscriber, wanted) in &mut line {
                let is_served =
                    *wanted > 0 && self.one(state, place, settings, (*id, subscriber))?;
                *wanted = if is_served { *wanted - 1 } else { 0 };
                has_served |= is_served;
            }
            line.retain(|(_, _, wanted)| *wanted > 0);
        }
        Ok(has_served)
    }

    /// Returns whether the subscriber got a delivery.
    fn one(
        &mut self,
        state: &mut State,
        place: &mut Place,
        settings: &PushSettings,
        (id, subscriber): (SubscriberId, &Subscriber),
    ) -> Result<bool, Fault> {
        let store = place.queue.row.store;
        let budget = if subscriber.local.is_some() { &mut self.local } else { &mut self.remote };
        let own = channels::find(&state.rows, store, id)?;
        if budget.count == 0 || budget.bytes == 0 || channels::room(own.as_ref(), subscriber) == 0 {
            return Ok(false);
        }
        let mut position = first(state, own.as_ref())?;
        if position.is_none() && settings.kind == PushKind::Unicast && !subscriber.is_paused {
            let shared = channels::find(&state.rows, store, SHARED)?;
            position = first(state, shared.as_ref())?;
        }
        let Some(position) = position else { return Ok(false) };

        let mut row = state.message(store, position)?;
        budget.count -= 1;
        budget.bytes = budget.bytes.saturating_sub(row.delivered_bytes());
        row.details.first_delivered_at.get_or_insert(state.now());
        row.reserved_count = row.reserved_count.saturating_add(1);
        state.save_message(store, position, &row);

        let generation = state.core.next_generation;
        state.core.next_generation += 1;
        let until = state.now().after(settings.timeout).after(PUSH_LEASE_MARGIN);
        let mut delivery = Delivery::read(&state.rows, store, position, lane(settings, id))?;
        if !delivery.row.tries.is_empty() {
            messages::count(state, place, Event::Redelivered);
        }
        let leased = DeliveryState::Leased { until, generation };
        delivery.set(state, &place.project.id, &place.queue, leased, id)?;
        if subscriber.rate_per_s > 0 || own.as_ref().is_some_and(channels::is_throttled) {
            let mut channel = channels::open(state, store, id)?;
            channels::charge(state, store, (id, subscriber), &mut channel);
            channels::save(state, &place.queue, id, channel);
        }

        match &subscriber.local {
            Some(to) => {
                let result = deliver(state, place, to, &row)?;
                attempt::report(state, place, delivery, result)?;
            }
            None => self.leases.push(lease(state, place, &row, &delivery, generation)?),
        }
        Ok(true)
    }
}

fn lease(
    state: &State,
    place: &Place,
    row: &MessageRow,
    delivery: &Delivery,
    generation: u64,
) -> Result<Lease, Fault> {
    let subscriber = delivery.row.channel;
    let index = row.details.lanes.iter().position(|lane| *lane == delivery.lane);
    let index = index.expect("a message names the lanes of its deliveries") as u16;
    let tried = delivery.row.tries.iter().find(|tried| tried.subscriber == subscriber);
    let (body, metadata) = state.wanted_content(row)?;
    let settings = settings_of(&place.queue);
    let is_unique = settings.subscriber(subscriber).is_some_and(Subscriber::has_unique_ids);
    let is_minimal = delivery.row.is_minimal;
    Ok(Lease {
        // A receiver that remembers the id of a refused body must not drop its minimal form.
        unique_id: is_unique
            .then(|| unique_id::derive(state, row, subscriber) ^ u128::from(is_minimal)),
        subscriber,
        message: row.id,
        reservation: reservation::mint(&state.core, &place.project.id, row.id, generation, index),
        attempt: tried.map_or(0, |tried| tried.count) + 1,
        body: notify::form(&place.project.id, body.unwrap_or_default(), is_minimal),
        metadata,
    })
}

/// Copies the message to a queue or a code of the same project.
fn deliver(
    state: &mut State,
    place: &mut Place,
    to: &Destination,
    row: &MessageRow,
) -> Result<AttemptResult, Fault> {
    let message = NewMessage {
        body: body(&state.rows, row.id)?,
        delay: Millis::ZERO,
        expiration: None,
        ordering_key: row.ordering_key.clone(),
        extras: content::extras(&state.rows, row)?,
        options: MessageOptions { priority: row.details.priority, ..MessageOptions::default() },
    };
    let queue = place.queue.name.as_str();
    let env = vec![("MESSAGE_ID".into(), row.id.to_string().into())];
    let for_task = ForTask { label: queue.into(), env, ..ForTask::default() };
    let handed = forward(state, &mut place.project, to, message, for_task)?;
    if let Ok(HandedTo::Task(task)) = handed {
        by_message::add_pushed(state, task, row)?;
    }
    Ok(match handed {
        Ok(_) => AttemptResult::Response { status: 200, retry_after: None, detail: "".into() },
        Err(rejection) => AttemptResult::NoResponse { detail: explain(&rejection).into() },
    })
}
