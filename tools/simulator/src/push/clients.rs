//! The clients of the push workload: producers, a consumer that gives up on some jobs, and operators
//! who change subscribers and redrive.
//!
//! Every change is repeated until its outcome is known, and all but redrives have an idempotency key.

use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::read::MessageView;
use bessemer_model::push::{PushPatch, SubscribersPatch};
use bessemer_model::{
    Extras, Handle, Millis, NewMessage, OrderingKey, QueuePatch, Redriven, ReservedMessage,
    TraceContext,
};
use bessemer_service::{
    Caller, Freshness, Redrive, RedriveMessages, Release, Reserve, Service, ServiceError,
};
use futures_util::future::{join, join_all};

use super::history::{Post, Sink, Source};
use super::setup::{STEADY, http_subscriber, put_queue, subscription};
use super::{Address, attribute_of, body_of, errors_address, is_trace_of, settle, uid_in};
use crate::calls::trace_of;
use crate::seed::Rng;
use crate::tasks::until_known;
use crate::workload::Workload;

const PEEK_COUNT: u32 = 100;

/// One kind of client.
#[derive(Clone, Copy)]
enum Client {
    Producer(Source),
    Consumer,
    Subscribers,
    Redrive,
}

/// Works until virtual time `until`, then empties the queues.
pub async fn run(workload: &Workload, until: Duration, mut rng: Rng) {
    let producers = [Source::Multicast, Source::Unicast, Source::Jobs].map(Client::Producer);
    let clients =
        producers.into_iter().chain([Client::Consumer, Client::Subscribers, Client::Redrive]);
    let clients = join_all(clients.map(|client| repeat(workload, client, until, rng.fork())));
    join(clients, super::notify::run(workload, until, &mut rng)).await;
    settle::settle(workload, &mut rng).await;
}

/// Acts at least once, so that the checker has a case even if the faults allow no progress.
async fn repeat(workload: &Workload, client: Client, until: Duration, mut rng: Rng) {
    let rng = &mut rng;
    loop {
        match client {
            Client::Producer(source) => post(workload, source, rng).await,
            Client::Consumer => consume(workload, rng).await,
            Client::Subscribers => change_subscribers(workload, rng).await,
            Client::Redrive => redrive(workload, rng).await,
        }
        let pause_ms_max = match client {
            Client::Consumer => 700,
            Client::Producer(_) => 1_500,
            Client::Subscribers | Client::Redrive => 4_000,
        };
        workload.sim.sleep(Duration::from_millis(rng.below(pause_ms_max))).await;
        if workload.sim.now() >= until {
            return;
        }
    }
}

fn now_ns(workload: &Workload) -> u64 {
    workload.sim.now().as_nanos() as u64
}

/// Sends a request with a new idempotency key until its outcome is known. `None` if it is rejected.
pub(super) async fn keyed<T, F>(
    workload: &Workload,
    rng: &mut Rng,
    send: impl Fn(Arc<Service>, String) -> F,
) -> Option<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ServiceError>> + Send + 'static,
{
    let key = format!("push-{}", workload.uid());
    until_known(workload, rng, |service| Box::pin(send(service, key.clone()))).await
}

/// The same for a request that must not be rejected.
pub(super) async fn change<T, F>(
    workload: &Workload,
    rng: &mut Rng,
    send: impl Fn(Arc<Service>, String) -> F,
) -> Option<T>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ServiceError>> + Send + 'static,
{
    let result = keyed(workload, rng, |service, key| {
        let sent = send(service, key);
        async move {
            match sent.await {
                Err(ServiceError::Rejected(rejection)) => Ok(Err(rejection)),
                other => other.map(Ok),
            }
        }
    });
    let blame = |rejection| workload.record.push.blame(format!("rejected: {rejection}"));
    result.await?.map_err(blame).ok()
}

/// The first messages that a consumer would get; none if the queue does not exist yet.
pub(super) async fn peek(workload: &Workload, at: &Address, rng: &mut Rng) -> Vec<MessageView> {
    let peeked = until_known(workload, rng, |service| {
        let (project, queue) = at.clone();
        Box::pin(async move {
            service.peek(Caller::admin(), &project, &queue, PEEK_COUNT, Freshness::Current).await
        })
    });
    peeked.await.unwrap_or_default()
}

/// Whether this ack removed the message.
pub(super) async fn ack(workload: &Workload, at: &Address, handle: Handle, rng: &mut Rng) -> bool {
    let acked = keyed(workload, rng, |service, key| {
        let (project, queue) = at.clone();
        async move { service.ack(Caller::admin(), &project, queue, handle, Some(&key)).await }
    });
    acked.await.is_some()
}

async fn post(workload: &Workload, source: Source, rng: &mut Rng) {
    let new = |_| (workload.uid(), rng.chance(400_000).then(|| rng.below(2)));
    let drawn: Vec<_> = (0..3).map(new).collect();
    let drawn = &drawn[..=rng.below(3) as usize];
    let messages = drawn.iter().map(|(uid, key)| NewMessage {
        body: body_of(*uid).into(),
        ordering_key: key.map(|key| OrderingKey::new(format!("key-{key}"))),
        extras: Extras {
            attributes: vec![attribute_of(*uid)],
            trace: trace_of(*uid),
            ..Extras::default()
        },
        ..NewMessage::default()
    });
    let (messages, sent_ns): (Vec<_>, _) = (messages.collect(), now_ns(workload));
    let ids = change(workload, rng, |service, key| {
        let ((project, queue), messages) = (source.address(), messages.clone());
        async move { service.post(Caller::admin(), &project, queue, messages, Some(&key)).await }
    });
    let posts = drawn.iter().zip(ids.await.unwrap_or_default());
    let posts = posts.map(|(&(uid, key), id)| Post { uid, source, id, key, sent_ns });
    workload.record.push.lock().history.posts.extend(posts);
}

/// Reserves some jobs, and acknowledges, releases or abandons each.
pub(super) async fn consume(workload: &Workload, rng: &mut Rng) {
    let reserved = change(workload, rng, |service, key| async move {
        let (project, queue) = Source::Jobs.address();
        let ask =
            Reserve { count: 4, timeout: Some(Millis(1_000)), delete: false, wait: Millis::ZERO };
        let delivery = service.reserve(Caller::admin(), &project, &queue, ask, Some(&key)).await?;
        if let Some(undo) = delivery.undo {
            undo.delivered();
        }
        Ok(delivery.messages)
    });
    for message in reserved.await.unwrap_or_default() {
        let ReservedMessage { id, body: Some(body), reservation, metadata, .. } = message else {
            continue;
        };
        let mut is_acknowledged = false;
        match rng.below(10) {
            0..4 => {
                let handle = Handle { message: id, reservation: Some(reservation) };
                is_acknowledged = ack(workload, &Source::Jobs.address(), handle, rng).await;
            }
            4..9 => {
                let released = keyed(workload, rng, |service, key| async move {
                    let (project, queue) = Source::Jobs.address();
                    let release = Release { message: id, reservation, delay: Millis::ZERO };
                    service.release(Caller::admin(), &project, queue, release, Some(&key)).await
                });
                released.await;
            }
            _ => {} // Its reservation lapses.
        }
        let uid = uid_in(&body, "", &metadata.extras.attributes);
        let traceparent = metadata.extras.trace.as_ref().map(TraceContext::traceparent);
        let uid = uid.filter(|uid| is_trace_of(*uid, traceparent.as_deref()));
        workload.record.push.lock().history.jobs.push((uid, id, is_acknowledged));
    }
}

/// Gives a steady subscriber other limits, adds a guest, or removes the one that is there.
async fn change_subscribers(workload: &Workload, rng: &mut Rng) {
    let ledger = &workload.record.push;
    let (source, steady) = *rng.pick(&STEADY);
    let guest = ledger.lock().history.subscriptions.iter().position(|known| {
        known.source == source && known.added_ns > 0 && known.removed_ns.is_none()
    });
    let put = async |patch, rng: &mut Rng| {
        let push = Some(Box::new(PushPatch { subscribers: Some(patch), ..PushPatch::default() }));
        let patch = QueuePatch { push, must_exist: true, ..QueuePatch::default() };
        put_queue(workload, source.address(), patch, rng).await;
    };
    if rng.chance(300_000) {
        put(SubscribersPatch::Add(vec![http_subscriber(steady, rng)]), rng).await;
    } else if let Some(guest) = guest {
        let name = ledger.lock().history.subscriptions[guest].name.as_str().into();
        put(SubscribersPatch::Remove(vec![name]), rng).await;
        ledger.lock().history.subscriptions[guest].removed_ns = Some(now_ns(workload));
    } else {
        let name = format!("guest-{}", workload.uid());
        put(SubscribersPatch::Add(vec![http_subscriber(&name, rng)]), rng).await;
        ledger.lock().history.subscriptions.push(subscription(source, &name, now_ns(workload)));
    }
}

/// Returns failed pushes and dead letters to their sources. Two operators do so at once.
pub(super) async fn redrive(workload: &Workload, rng: &mut Rng) {
    let pushes = match workload.record.push.lock().keeps_failed {
        true => vec![Source::Multicast.address(), Source::Unicast.address()],
        false => vec![errors_address()],
    };
    let pushes = pushes.into_iter().map(|at| (at, "failed pushes redriven"));
    for (at, proof) in pushes.chain([(Sink::Dead.address(), "dead letters redriven")]) {
        let (mut first, mut second) = (rng.fork(), rng.fork());
        let both =
            join(redrive_once(workload, &at, &mut first), redrive_once(workload, &at, &mut second));
        let (first, second) = both.await;
        let moved = first.iter().chain(&second).filter(|result| **result == Redriven::Moved);
        moved.for_each(|_| workload.record.push.count(proof));
    }
}

/// One page: of all messages, or of some that were seen in the queue.
async fn redrive_once(workload: &Workload, at: &Address, rng: &mut Rng) -> Vec<Redriven> {
    let mut messages = RedriveMessages::All(None);
    if rng.chance(500_000) {
        let seen = peek(workload, at, rng).await.into_iter().map(|message| message.id);
        messages = RedriveMessages::Ids(seen.filter(|_| rng.chance(700_000)).collect());
    }
    let page = until_known(workload, rng, |service| {
        let (project, queue) = at.clone();
        let ask = Redrive { messages: messages.clone(), source: None, to: None, dry_run: false };
        Box::pin(async move { service.redrive(Caller::admin(), &project, queue, ask).await })
    });
    page.await.into_iter().flat_map(|page| page.messages).filter_map(|entry| entry.result).collect()
}
