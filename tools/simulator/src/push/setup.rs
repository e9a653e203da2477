//! Creates the projects, codes and queues of the push workload, with settings drawn from the seed.

use bessemer_model::alert::{AlertDirection, AlertKind, AlertRule, AlertsPatch};
use bessemer_model::push::{PushKind, PushPatch, Subscriber, SubscribersPatch};
use bessemer_model::{DeadLetterPatch, Millis, QueuePatch, Quota};
use bessemer_service::{Caller, PackageChange};

use super::clients::change;
use super::history::{Alert, Sink, Source, Subscription};
use super::{ALERT_TRIGGER, ALERTS, Address, RETRIES, chain, errors_address, receiver};
use super::{jobs_project, push_project};
use crate::seed::Rng;
use crate::workload::Workload;

/// Deliveries of a job before it is a dead letter.
const MAX_RESERVATIONS: u32 = 2;
/// The HTTP subscribers of each queue that are never removed.
pub(super) const STEADY: [(Source, &str); 4] = [
    (Source::Multicast, "a"),
    (Source::Multicast, "b"),
    (Source::Unicast, "c"),
    (Source::Unicast, "d"),
];

/// The chain needs runners.
pub async fn set_up(workload: &Workload, has_chain: bool, rng: &mut Rng) {
    {
        let history = &mut workload.record.push.lock().history;
        (history.attempts_max, history.trigger) = (RETRIES as usize + 1, ALERT_TRIGGER);
        history.has_chain = has_chain;
        history.subscriptions.extend(STEADY.map(|(source, name)| subscription(source, name, 0)));
    }
    let keeps_failed = rng.chance(500_000);
    workload.record.push.lock().keeps_failed = keeps_failed;
    for project in [push_project(), jobs_project()] {
        let create = change(workload, rng, |service, key| {
            let (id, quota) = (Some(project.clone()), Quota::default());
            async move { service.create_project(Caller::admin(), id, "push", quota, Some(&key)).await }
        });
        create.await;
    }
    for (name, settings) in chain::settings().into_iter().filter(|_| has_chain) {
        let put = change(workload, rng, |service, key| {
            let (name, settings, package) = (name.clone(), settings.clone(), PackageChange::Remove);
            async move {
                let project = push_project();
                service
                    .put_code(Caller::admin(), &project, name, settings, package, Some(&key))
                    .await
            }
        });
        put.await;
    }
    let alerts = Some(AlertsPatch::Add(ALERTS.map(rule).into()));
    let queue = Some(Sink::Dead.address().1);
    let dead_letter =
        Some(DeadLetterPatch::Set { queue, max_reservations: Some(MAX_RESERVATIONS) });
    for (address, patch) in [
        (Sink::Copies.address(), QueuePatch { alerts, ..QueuePatch::default() }),
        (Source::Jobs.address(), QueuePatch { dead_letter, ..QueuePatch::default() }),
        (Source::Multicast.address(), push_queue(Source::Multicast, has_chain, keeps_failed, rng)),
        (Source::Unicast.address(), push_queue(Source::Unicast, has_chain, keeps_failed, rng)),
        (errors_address(), QueuePatch::default()),
    ] {
        put_queue(workload, address, patch, rng).await;
    }
}

pub(super) fn subscription(source: Source, name: &str, added_ns: u64) -> Subscription {
    Subscription { name: name.into(), source, added_ns, removed_ns: None, delivered: 0 }
}

pub(super) fn http_subscriber(name: &str, rng: &mut Rng) -> Subscriber {
    Subscriber {
        delivered_on_202: Some(name == receiver::ANSWERS_202),
        concurrency: *rng.pick(&[2, 32]),
        rate_per_s: *rng.pick(&[0, 0, 5]),
        ..Subscriber::new(name, &receiver::url(name))
    }
}

pub(super) async fn put_queue(workload: &Workload, at: Address, patch: QueuePatch, rng: &mut Rng) {
    let put = change(workload, rng, |service, key| {
        let ((project, queue), patch) = (at.clone(), patch.clone());
        async move { service.put_queue(Caller::admin(), &project, queue, patch, Some(&key)).await }
    });
    put.await;
}

fn push_queue(source: Source, has_chain: bool, keeps_failed: bool, rng: &mut Rng) -> QueuePatch {
    let steady = STEADY.iter().filter(|(of, _)| *of == source);
    let mut subscribers: Vec<_> = steady.map(|(_, name)| http_subscriber(name, rng)).collect();
    // The default must count a 202 as a success.
    subscribers.iter_mut().for_each(|one| {
        one.delivered_on_202.take_if(|is_delivered| *is_delivered && keeps_failed);
    });
    let local = |sink: Sink| Subscriber::new("queue", &format!("ironmq:///{}", sink.address().1));
    let kind = if source == Source::Multicast {
        subscribers.push(local(Sink::Copies));
        let url = format!("ironworker:///{}", chain::CODES[0]);
        subscribers.extend(has_chain.then(|| Subscriber::new("code", &url)));
        PushKind::Multicast
    } else {
        // With a subscriber that never fails, no unicast message reaches the error queue.
        subscribers.extend(rng.chance(300_000).then(|| local(Sink::Shares)));
        PushKind::Unicast
    };
    let push = PushPatch {
        kind: Some(kind),
        subscribers: Some(SubscribersPatch::Add(subscribers)),
        retries: Some(RETRIES),
        retries_delay: Some(Millis(*rng.pick(&[100, 500]))),
        retries_delay_max: Some(Millis(*rng.pick(&[0, 1_000]))),
        honor_retry_after: Some(rng.chance(700_000)),
        timeout: Some(Millis(*rng.pick(&[300, 1_000]))),
        error_queue: (!keeps_failed).then(|| errors_address().1),
        keep_failed: None,
    };
    QueuePatch { push: Some(Box::new(push)), ..QueuePatch::default() }
}

fn rule(alert: Alert) -> AlertRule {
    let (kind, direction) = match alert {
        Alert::FixedAscending => (AlertKind::Fixed, AlertDirection::Ascending),
        Alert::FixedDescending => (AlertKind::Fixed, AlertDirection::Descending),
        Alert::ProgressiveAscending => (AlertKind::Progressive, AlertDirection::Ascending),
    };
    let (trigger, queue) = (ALERT_TRIGGER as u64, alert.address().1);
    AlertRule { kind, direction, trigger, queue, snooze: Millis::ZERO }
}
