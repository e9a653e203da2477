//! Delivery of push queues. Every node leases deliveries from the log, makes the attempts, and
//! reports their results.
//!
//! This file finds the queues that have work, and runs one task for each (`queue.rs`).
//! Not here: retries, limits and ordering, which the engine decides for the whole cluster.
//! Invariant: a queue has at most one task on a node, and a wake-up is never lost.

mod attempt;
mod budget;
mod egress;
mod headers;
mod notification;
mod queue;
mod reason;
mod turns;
pub(crate) mod url;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_duties::once_served;
use bessemer_engine::read_push;
use bessemer_model::push::AttemptResult;
use bessemer_model::{Effect, ProjectId, QueueName};
use bessemer_seam::consensus::{Consensus, EffectStream, Effects};
use bessemer_seam::outbound::Outbound;

use self::budget::{Budget, Usage};
use self::queue::{Inbox, QueueTask};
use crate::race::{First, race};
use crate::service::Service;

/// Effects are hints, so one page of the push queues is also checked this often.
const PATROL_PERIOD: Duration = Duration::from_secs(1);
const PAGE_QUEUES: usize = 100;
/// How often a stopping node checks whether its attempts were reported.
const FINISH_POLL: Duration = Duration::from_millis(10);

/// How a node delivers pushes. Read once, at start.
#[derive(Clone)]
pub struct PushOptions {
    /// The base of `Iron-Subscriber-Message-Url`, without a trailing slash.
    pub public_url: String,
    /// Requests in flight on this node, at least 1. One subscriber gets at most a quarter.
    pub requests_max: usize,
    /// Size of their bodies, at least 4 MiB.
    pub bytes_max: u64,
    pub observer: Option<Arc<dyn PushObserver>>,
}

impl Default for PushOptions {
    fn default() -> PushOptions {
        PushOptions {
            public_url: "http://127.0.0.1:8080".to_owned(),
            requests_max: 2048,
            bytes_max: 256 << 20,
            observer: None,
        }
    }
}

/// Receives what the metrics count. No method may block.
pub trait PushObserver: Send + Sync + 'static {
    fn attempt_started(&self);

    fn attempt_ended(&self, result: &AttemptResult, took: Duration);

    /// Follows `attempt_ended` for a notification, test message or heartbeat.
    fn notification_attempted(&self, is_delivered: bool);

    /// Called on the leader only, so that the sum over all nodes counts each alert once.
    fn alert_fired(&self);
}

type QueueKey = (ProjectId, QueueName);

/// The queues that have a task on this node.
#[derive(Default)]
pub(crate) struct ActiveQueues {
    inboxes: Mutex<BTreeMap<QueueKey, Arc<Inbox>>>,
    /// Set once, when the node stops: tasks end without reporting.
    is_closed: AtomicBool,
}

impl ActiveQueues {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<QueueKey, Arc<Inbox>>> {
        self.inboxes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.lock().values().for_each(|inbox| inbox.bell.ring(()));
    }

    /// Removes an idle queue, unless it was woken since its task last read the state.
    fn retire(&self, key: &QueueKey, inbox: &Inbox) -> bool {
        let mut inboxes = self.lock();
        inbox.bell.take().is_none() && inboxes.remove(key).is_some()
    }
}

/// What the tasks of all queues share.
struct Pusher {
    service: Arc<Service>,
    outbound: Arc<dyn Outbound>,
    options: PushOptions,
    budget: Arc<Budget>,
}

impl Service {
    /// Delivers push queues from this node until it stops. Call it once, after the keyring is set.
    pub fn start_pushing(self: &Arc<Self>, outbound: Arc<dyn Outbound>, options: PushOptions) {
        self.public_url.get_or_init(|| options.public_url.clone());
        let budget =
            Budget::new(Usage { requests: options.requests_max as u64, bytes: options.bytes_max });
        let pusher = Arc::new(Pusher { service: self.clone(), outbound, options, budget });
        for group in self.groups.all() {
            let effects = group.consensus.effects(|effect| {
                matches!(effect, Effect::PushReady { .. } | Effect::AlertFired { .. })
            });
            let (group, runtime) = (group.consensus.clone(), self.runtime.clone());
            let follow = pusher.clone().follow(group.clone(), effects);
            self.runtime.spawn(Box::pin(once_served(group, runtime, follow)));
        }
    }

    /// Waits up to `timeout` for the attempts in flight to be reported, and then ends delivery. Call
    /// it after `drain`. Other nodes repeat the unreported attempts when their leases end.
    pub async fn finish_pushing(&self, timeout: Duration) {
        let (until, active) = (self.runtime.elapsed() + timeout, &self.active_queues);
        while !active.is_closed() && !active.lock().is_empty() && self.runtime.elapsed() < until {
            self.runtime.sleep(FINISH_POLL).await;
        }
        active.close();
    }
}

impl Pusher {
    /// Wakes the queues of one group. Ends with the group's effects.
    async fn follow(
        self: Arc<Self>,
        group: Arc<dyn Consensus>,
        mut effects: Box<dyn EffectStream>,
    ) {
        let runtime = &self.service.runtime;
        // At the start and after lost effects, all pages are read without a pause.
        let (mut place, mut is_behind) = (Vec::new(), true);
        let mut next_page = runtime.sleep(Duration::ZERO);
        let mut was_paused = false;
        loop {
            let event = race(next_page.as_mut(), effects.next().as_mut()).await;
            match event {
                First::Left(()) => {
                    // The end of a pause has no effect per queue.
                    let is_paused = group.cluster().pushes_paused;
                    if std::mem::replace(&mut was_paused, is_paused) && !is_paused {
                        (place, is_behind) = (Vec::new(), true);
                    }
                    // An unreadable state stops the node.
                    let page = group.find(|rows| read_push::push_queues(rows, &place, PAGE_QUEUES));
                    let (queues, next) = page.unwrap_or_default();
                    queues.into_iter().for_each(|key| self.wake(key));
                    is_behind &= !next.is_empty();
                    place = next;
                    next_page =
                        runtime.sleep(if is_behind { Duration::ZERO } else { PATROL_PERIOD });
                }
                First::Right(Some(Effects::Some(effects))) => {
                    effects.into_iter().for_each(|effect| self.handle(&*group, effect));
                }
                First::Right(Some(Effects::Lagged)) => {
                    (place, is_behind) = (Vec::new(), true);
                    next_page = runtime.sleep(Duration::ZERO);
                }
                First::Right(None) => return self.service.active_queues.close(),
            }
        }
    }

    fn handle(self: &Arc<Self>, group: &dyn Consensus, effect: Effect) {
        if let Effect::PushReady { project, queue } = effect {
            self.wake((project, queue));
        } else if let Some(observer) = &self.options.observer {
            let status = group.status();
            if status.leader == Some(status.me) {
                observer.alert_fired();
            }
        }
    }

    /// Makes the queue's task read the state again, and starts one if there is none.
    fn wake(self: &Arc<Self>, key: QueueKey) {
        let mut inboxes = self.service.active_queues.lock();
        if let Some(inbox) = inboxes.get(&key) {
            inbox.bell.ring(());
        } else if !self.service.draining() {
            let inbox = inboxes.entry(key.clone()).or_default().clone();
            drop(inboxes);
            self.service.runtime.spawn(Box::pin(QueueTask::new(self.clone(), key, inbox).run()));
        }
    }
}
