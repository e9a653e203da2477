//! Notifications under faults and key rotation: a client that pauses queues, the receiver,
//! and the checker. The client finishes only when the receiver knows the true state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_model::push::AttemptResult;
use bessemer_model::{Millis, QueueName};
use bessemer_seam::outbound::OutboundRequest;
use bessemer_service::{Caller, Freshness, NotifyOptions, SubscriptionChange};
use serde_json::Value;

use super::clients::change;
use super::receiver::{Receivers, response};
use super::{Ledger, push_project};
use crate::seed::Rng;
use crate::tasks::until_known;
use crate::workload::Workload;

const NAME: &str = "on-call";
const EVENTS_URL: &str = "http://notify.test/events";
const HEARTBEAT_URL: &str = "http://notify.test/heartbeat";
const QUEUES: [&str; 3] = ["paused-a", "paused-b", "paused-c"];

/// A request at the receiver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notice {
    pub id: String,
    pub appeared: Vec<String>,
    pub cleared: Vec<String>,
    pub is_accepted: bool,
}

/// Replays requests in their order of arrival, dropping repeated ids. Returns the open subjects, or
/// the first violation.
pub fn check(notices: &[Notice]) -> Result<BTreeSet<&str>, String> {
    let (mut open, mut known) = (BTreeSet::new(), BTreeMap::new());
    let mut awaited = None;
    for Notice { id, appeared, cleared, is_accepted } in notices {
        match known.insert(id, (appeared, cleared)) {
            Some(first) if first == (appeared, cleared) => {}
            Some(_) => return Err(format!("notification {id} changed in a retry")),
            None => {
                if let Some(earlier) = awaited.replace(id) {
                    return Err(format!("notification {id} overtook {earlier}"));
                }
                if !appeared.iter().all(|subject| open.insert(subject.as_str())) {
                    return Err(format!("notification {id} repeats one of {appeared:?}"));
                }
                if !cleared.iter().all(|subject| open.remove(subject.as_str())) {
                    return Err(format!("notification {id} clears what is not open: {cleared:?}"));
                }
            }
        }
        if *is_accepted && awaited == Some(id) {
            awaited = None;
        }
    }
    Ok(open)
}

impl Ledger {
    /// Needs an encryption key. Call it before the nodes start.
    pub fn enable_notifications(&self) {
        self.lock().notifies = true;
    }

    /// `None` in a run without notifications.
    pub fn notify_options(&self) -> Option<NotifyOptions> {
        let (interval, clear_after) = (Duration::from_millis(200), Duration::from_millis(500));
        self.lock().notifies.then_some(NotifyOptions { interval, clear_after, observer: None })
    }
}

/// `None` unless it is a notification or a heartbeat. Some first attempts fail.
pub(super) async fn receive(at: &Receivers, request: &OutboundRequest) -> Option<AttemptResult> {
    if *request.url == *HEARTBEAT_URL {
        at.ledger.count("notification heartbeats");
        return Some(response(200, None));
    }
    let id = request.header("webhook-id").filter(|_| *request.url == *EVENTS_URL)?;
    let body: Value = serde_json::from_slice(&request.body).ok()?;
    let subjects = |list: &str| -> Vec<String> {
        let items = body[list].as_array().into_iter().flatten();
        items.map(|item| item["subject"].as_str().unwrap_or_default().to_owned()).collect()
    };
    let mut rng = Rng::new(crc32c::crc32c(id.as_bytes()).into());
    let is_repeat = at.ledger.lock().notices.iter().any(|notice| notice.id == id);
    let is_accepted = is_repeat || rng.below(4) > 0;
    let (appeared, cleared) = (subjects("appeared"), subjects("cleared"));
    let notice = Notice { id: id.to_owned(), appeared, cleared, is_accepted };
    at.sim.note(format_args!("{notice:?}"));
    at.ledger.lock().notices.push(notice);
    at.ledger.count(if is_repeat { "notifications repeated" } else { "notifications" });
    // The sender may die before it has the response.
    at.sim.sleep_of(at.life, Duration::from_millis(rng.below(300))).await;
    Some(response(if is_accepted { 200 } else { 500 }, None))
}

/// The subscription is deleted with its project.
pub(super) async fn run(workload: &Workload, until: Duration, rng: &mut Rng) {
    if workload.record.push.notify_options().is_none() {
        return;
    }
    subscribe(workload, rng).await;
    let mut paused = BTreeSet::new();
    loop {
        let queue = *rng.pick(&QUEUES);
        let pauses = !paused.remove(queue) && paused.insert(queue);
        pause(workload, queue, pauses, rng).await;
        if rng.below(8) == 0 {
            mute(workload, Millis(1_500), rng).await;
        }
        workload.sim.sleep(Duration::from_millis(rng.below(1_500))).await;
        if workload.sim.now() >= until {
            break;
        }
    }
    mute(workload, Millis::ZERO, rng).await;
    settle(workload, &paused, rng).await;
    while let Some(queue) = paused.pop_first() {
        pause(workload, queue, false, rng).await;
    }
    settle(workload, &paused, rng).await;
}

/// Without an idempotency key, since a key rotation changes the request or rejects it.
async fn subscribe(workload: &Workload, rng: &mut Rng) {
    loop {
        let put = until_known(workload, rng, |service| {
            let new = SubscriptionChange {
                url: Some(EVENTS_URL.into()),
                heartbeat_url: Some(HEARTBEAT_URL.into()),
                kinds: Some(vec!["queue_paused".into()]),
                ..SubscriptionChange::default()
            };
            Box::pin(async move {
                let project = push_project();
                service.put_subscription(Caller::admin(), Some(&project), NAME, new, None).await
            })
        });
        if put.await.is_some() {
            return;
        }
        workload.sim.sleep(Duration::from_millis(100)).await;
    }
}

async fn pause(workload: &Workload, queue: &'static str, pauses: bool, rng: &mut Rng) {
    let length = if pauses { Millis::NEVER } else { Millis::ZERO };
    let paused = change(workload, rng, |service, key| async move {
        let (project, queue) = (push_project(), QueueName::new(queue));
        service.pause_queue(Caller::admin(), &project, queue, length, false, Some(&key)).await
    });
    paused.await;
}

async fn mute(workload: &Workload, time: Millis, rng: &mut Rng) {
    let muted = change(workload, rng, |service, key| async move {
        let mute = SubscriptionChange { mute_for: Some(time), ..SubscriptionChange::default() };
        let project = push_project();
        service.put_subscription(Caller::admin(), Some(&project), NAME, mute, Some(&key)).await
    });
    muted.await;
}

/// Waits until all is delivered and the receiver knows what is paused. The run has the deadline.
async fn settle(workload: &Workload, paused: &BTreeSet<&str>, rng: &mut Rng) {
    let ledger = &workload.record.push;
    loop {
        let view = until_known(workload, rng, |service| {
            Box::pin(async move {
                let (project, current) = (push_project(), Freshness::Current);
                service.subscription(Caller::admin(), Some(&project), NAME, current).await
            })
        });
        let Some(view) = view.await else { return ledger.blame("the subscription is lost".into()) };
        let notices = ledger.lock().notices.clone();
        match check(&notices) {
            Err(violation) => return ledger.blame(violation),
            Ok(open) if open == *paused && view.delivery.pending == 0 => return,
            Ok(_) => workload.sim.sleep(Duration::from_millis(500)).await,
        }
    }
}
