//! What the result of an attempt does to its delivery: success, 202, a retry, or the end.
//!
//! Invariants: only the present lease counts, so a late or repeated report changes nothing. A lease
//! that lapses uses up no retry, since the request may never have been sent.
//! Callers save the place.

use bessemer_model::limits::{PUSH_DETAIL_BYTES_MAX, RETRY_AFTER_MAX};
use bessemer_model::notify::{is_outbox, is_refusal};
use bessemer_model::push::{self, AttemptResult, PushKind, PushSettings, Subscriber};
use bessemer_model::{
    ClusterVersion, MessageId, Millis, Position, ReservationId, StoreId, SubscriberId,
};

use crate::fault::Fault;
use crate::notify;
use crate::push::channels::{self, SHARED};
use crate::push::delivery::Delivery;
use crate::push::{finish, settings_of};
use crate::queue::reservation;
use crate::state::{Place, State};
use crate::stats::messages::{Event, count};
use crate::tables::push::{DeliveryState, LastAttempt, Try};
use crate::tables::timer::Timer;

pub(crate) const ACCEPTED: u16 = 202;

/// The delivery that is leased or accepted under `id`, whose touch number is the index of its lane.
pub(crate) fn find_held(
    state: &State,
    place: &Place,
    message: MessageId,
    id: ReservationId,
) -> Result<Option<Delivery>, Fault> {
    let store = place.queue.row.store;
    let Some((position, row)) = state.find_message(store, message)? else { return Ok(None) };
    let Some(lane) = row.details.lanes.get(usize::from(id.touch())) else { return Ok(None) };
    let delivery = Delivery::read(&state.rows, store, position, *lane)?;
    let (DeliveryState::Leased { generation, .. } | DeliveryState::Accepted { generation, .. }) =
        delivery.row.state
    else {
        return Ok(None);
    };
    let expected =
        reservation::mint(&state.core, &place.project.id, message, generation, id.touch());
    Ok((id == expected).then_some(delivery))
}

/// Applies a node's report to a held delivery. It may be accepted already, if the subscriber
/// extended the reservation before it answered, or if the report is sent again.
pub(crate) fn report(
    state: &mut State,
    place: &mut Place,
    mut delivery: Delivery,
    result: AttemptResult,
) -> Result<(), Fault> {
    let settings = settings_of(&place.queue);
    let is_leased = matches!(delivery.row.state, DeliveryState::Leased { .. });
    let subscriber = settings.subscriber(delivery.row.channel);
    let delivered_on_202 = subscriber.is_some_and(Subscriber::is_delivered_on_202);
    match result {
        AttemptResult::Response { status: ACCEPTED, .. } if delivered_on_202 => {
            succeed(state, place, delivery, ACCEPTED)
        }
        AttemptResult::NotSent if is_leased => requeue(state, place, delivery),
        AttemptResult::Response { status: ACCEPTED, .. } if is_leased => {
            accept(state, place, &mut delivery, settings.retries_delay)
        }
        AttemptResult::NotSent | AttemptResult::Response { status: ACCEPTED, .. } => Ok(()),
        AttemptResult::Response { status: status @ 200..300, .. } => {
            succeed(state, place, delivery, status)
        }
        AttemptResult::Response { status, detail, .. }
            if is_refusal(status)
                && is_outbox(&place.project.id)
                && state.is_at_least(ClusterVersion::V5) =>
        {
            // Later notifications wait for this one, so it gets only one more form, at once.
            if std::mem::replace(&mut delivery.row.is_minimal, true) {
                delivery.row.round = settings.retries;
            }
            fail(state, place, delivery, (status, &detail), Millis::ZERO)
        }
        AttemptResult::Response { status, detail, .. }
            if is_outbox(&place.project.id)
                && state.is_at_least(ClusterVersion::V6)
                && notify::is_gone(state, &place.queue.name, status)? =>
        {
            delivery.row.round = settings.retries;
            fail(state, place, delivery, (status, &detail), Millis::ZERO)
        }
        AttemptResult::Response { status, retry_after, detail } => {
            let asked = retry_after.filter(|_| settings.honor_retry_after).unwrap_or_default();
            let asked = asked.min(RETRY_AFTER_MAX);
            if matches!(status, 429 | 503) && asked > Millis::ZERO {
                let (store, id) = (place.queue.row.store, delivery.row.channel);
                let mut channel = channels::open(state, store, id)?;
                channels::pause(state, store, id, &mut channel, state.now().after(asked));
                channels::save(state, &place.queue, id, channel);
            }
            let delay = backoff(&settings, delivery.row.round).max(asked);
            fail(state, place, delivery, (status, &detail), delay)
        }
        AttemptResult::NoResponse { detail } => {
            let delay = backoff(&settings, delivery.row.round);
            fail(state, place, delivery, (0, &detail), delay)
        }
    }
}

/// The wait before retry `round + 1`.
fn backoff(settings: &PushSettings, round: u32) -> Millis {
    push::backoff(settings.retries_delay, settings.retries_delay_max, round)
}

/// The subscriber has `time` from now to acknowledge a held delivery.
pub(crate) fn accept(
    state: &mut State,
    place: &Place,
    delivery: &mut Delivery,
    time: Millis,
) -> Result<(), Fault> {
    let (DeliveryState::Leased { generation, .. } | DeliveryState::Accepted { generation, .. }) =
        delivery.row.state
    else {
        unreachable!("only a held delivery is accepted")
    };
    record(state, place, delivery, ACCEPTED, "");
    let to = DeliveryState::Accepted { until: state.now().after(time), generation };
    delivery.set(state, &place.project.id, &place.queue, to, delivery.row.channel)
}

pub(crate) fn succeed(
    state: &mut State,
    place: &mut Place,
    mut delivery: Delivery,
    status: u16,
) -> Result<(), Fault> {
    count(state, place, Event::PushDelivered);
    record(state, place, &mut delivery, status, "");
    let id = delivery.row.channel;
    let mut channel = channels::open(state, place.queue.row.store, id)?;
    (channel.delivered, channel.failures_in_a_row) = (channel.delivered + 1, 0);
    if is_outbox(&place.project.id) && state.is_at_least(ClusterVersion::V4) {
        channel.delivered_at = Some(state.now());
    }
    channels::save(state, &place.queue, id, channel);
    finish::delivery(state, place, delivery, DeliveryState::Delivered)
}

/// A held delivery failed with this status and detail. A retry, if one is left, is due after `delay`.
pub(crate) fn fail(
    state: &mut State,
    place: &mut Place,
    mut delivery: Delivery,
    (status, detail): (u16, &str),
    delay: Millis,
) -> Result<(), Fault> {
    count(state, place, Event::PushFailed);
    let last = record(state, place, &mut delivery, status, detail);
    let id = delivery.row.channel;
    let mut channel = channels::open(state, place.queue.row.store, id)?;
    channel.failures += 1;
    channel.failures_in_a_row = channel.failures_in_a_row.saturating_add(1);
    channel.last_failure = Some(last);
    channels::save(state, &place.queue, id, channel);
    advance(state, place, delivery, delay)
}

/// Notes the result for the delivery's present subscriber. Each lease counts as one attempt.
fn record(
    state: &State,
    place: &Place,
    delivery: &mut Delivery,
    status: u16,
    detail: &str,
) -> LastAttempt {
    let (settings, row) = (settings_of(&place.queue), &mut delivery.row);
    let end = (0..=PUSH_DETAIL_BYTES_MAX).rfind(|end| detail.is_char_boundary(*end));
    let last = LastAttempt { at: state.now(), status, detail: detail[..end.unwrap_or(0)].into() };
    let subscriber = row.channel;
    let before = row.tries.iter().find(|tried| tried.subscriber == subscriber);
    let is_new = matches!(row.state, DeliveryState::Leased { .. });
    let count = before.map_or(0, |tried| tried.count) + u32::from(is_new);
    row.tries
        .retain(|it| it.subscriber != subscriber && settings.subscriber(it.subscriber).is_some());
    row.tries.push(Try { subscriber, count, round: row.round, last: last.clone() });
    last
}

/// Its present subscriber has failed or was removed: tries the next one, retries, or gives up.
pub(crate) fn advance(
    state: &mut State,
    place: &mut Place,
    mut delivery: Delivery,
    delay: Millis,
) -> Result<(), Fault> {
    let (settings, row) = (settings_of(&place.queue), &delivery.row);
    let (project, queue) = (&place.project.id, &place.queue);
    if settings.kind == PushKind::Unicast {
        let ids = settings.subscribers.iter().filter(|(_, it)| !it.is_paused).map(|(id, _)| *id);
        let after = ids.clone().position(|id| id == row.channel).map_or(0, |index| index + 1);
        let is_untried = |id: &SubscriberId| {
            !row.tries.iter().any(|it| (it.subscriber, it.round) == (*id, row.round))
        };
        if let Some(next) = ids.clone().skip(after).chain(ids.take(after)).find(is_untried) {
            return delivery.set(state, project, queue, DeliveryState::Ready, next);
        }
    } else if settings.subscriber(delivery.lane).is_none() {
        return finish::delivery(state, place, delivery, DeliveryState::Dropped);
    }
    if row.round >= settings.retries {
        return finish::delivery(state, place, delivery, DeliveryState::Failed);
    }
    delivery.row.round += 1;
    let to = match delay {
        Millis::ZERO => DeliveryState::Ready,
        delay => DeliveryState::Waiting { until: state.now().after(delay) },
    };
    delivery.set(state, project, queue, to, delivery.lane)
}

/// Makes it ready without counting an attempt.
fn requeue(state: &mut State, place: &Place, mut delivery: Delivery) -> Result<(), Fault> {
    // A unicast delivery that no subscriber has had in this round can go to any.
    let is_fresh = delivery.row.tries.iter().all(|tried| tried.round < delivery.row.round);
    let next = if delivery.lane == SHARED && is_fresh { SHARED } else { delivery.row.channel };
    delivery.set(state, &place.project.id, &place.queue, DeliveryState::Ready, next)
}

/// A delivery's timer is due. Returns its weight in timers.
pub(crate) fn come_due(
    state: &mut State,
    timer: &Timer,
    store: StoreId,
    position: Position,
    lane: SubscriberId,
) -> Result<usize, Fault> {
    let Some(mut place) = state.place_of(store)? else {
        state.remove_timer(timer);
        return Ok(1);
    };
    let delivery = Delivery::read(&state.rows, store, position, lane)?;
    if delivery.row.state.until() != Some(timer.due()) {
        return Err(Fault::corrupt("a push delivery has another deadline", timer.key()));
    }
    if matches!(delivery.row.state, DeliveryState::Accepted { .. }) {
        let weight = finish::weight(&state.message(store, position)?);
        let detail = "The subscriber answered 202 and did not delete the message in time";
        // The time to acknowledge was the first part of the wait. Queues that do not keep failed
        // messages retry at once, as IronMQ does.
        let settings = settings_of(&place.queue);
        let rest = backoff(&settings, delivery.row.round).0 - settings.retries_delay.0;
        let delay = if settings.keep_failed { Millis(rest) } else { Millis::ZERO };
        fail(state, &mut place, delivery, (ACCEPTED, detail), delay)?;
        state.save(&mut place);
        return Ok(weight);
    }
    requeue(state, &place, delivery).map(|()| 1)
}
