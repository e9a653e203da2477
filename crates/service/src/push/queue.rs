//! The task of one push queue on one node: it proposes `Dispatch`, starts an attempt for each
//! lease, and ends when the queue is idle.
//!
//! Invariants: at most one `Dispatch` is in flight; a report is kept until the log has it; nothing
//! is proposed unless there is a report or the state shows work.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_engine::read_push::{self, PushWork};
use bessemer_model::limits::DISPATCH_COUNT_MAX;
use bessemer_model::push::{AttemptReport, Dispatch, Dispatched};
use bessemer_model::{Command, Failure, Outcome, ProjectId, RoutingCommand, SubscriberId};
use bessemer_seam::consensus::Consensus;

use super::attempt::Batch;
use super::budget::{DISPATCH_BYTES, Demand, Permit, Usage};
use super::turns::{self, Peers};
use super::url::{self, Target};
use super::{Pusher, QueueKey, notification};
use crate::bell::Bell;
use crate::race::race;
use crate::service::{keyed, mismatched};

/// How long work is left to the node whose turn it is.
const GRACE: Duration = Duration::from_millis(100);
const PEERS_AGE_MAX: Duration = Duration::from_millis(250);
/// Bounds of the exponential backoff after a `Dispatch` that failed or changed nothing.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// What reaches a queue's task from outside.
#[derive(Default)]
pub(super) struct Inbox {
    pub bell: Bell<()>,
    finished: Mutex<Vec<Finished>>,
}

struct Finished {
    subscriber: SubscriberId,
    usage: Usage,
    report: AttemptReport,
}

enum Step {
    Propose(Vec<Demand>),
    /// Until the inbox rings, or this long at most.
    Wait(Duration),
    /// Until the inbox rings. Without attempts in flight, the task ends.
    Idle,
}

pub(super) struct QueueTask {
    pusher: Arc<Pusher>,
    group: Arc<dyn Consensus>,
    key: QueueKey,
    /// See `notification::owner`.
    owner: ProjectId,
    inbox: Arc<Inbox>,
    /// Only subscribers that have an attempt in flight on this node.
    in_flight: BTreeMap<SubscriberId, Usage>,
    /// Oldest first. Each was a lease, and no more are taken while these do not fit one `Dispatch`.
    reports: Vec<(SubscriberId, AttemptReport)>,
    /// With the time when they were read.
    peers: Option<(Peers, Duration)>,
    /// The turn at which this node is leaving work to others, and since when.
    deferred: Option<(u64, Duration)>,
    backoff: Duration,
}

impl QueueTask {
    pub fn new(pusher: Arc<Pusher>, key: QueueKey, inbox: Arc<Inbox>) -> QueueTask {
        let owner = notification::owner(&key);
        QueueTask {
            group: pusher.service.groups.of_project(&owner).consensus.clone(),
            owner,
            pusher,
            key,
            inbox,
            in_flight: BTreeMap::new(),
            reports: Vec::new(),
            peers: None,
            deferred: None,
            backoff: BACKOFF_MIN,
        }
    }

    pub async fn run(mut self) {
        let service = self.pusher.service.clone();
        loop {
            // Cleared first: whatever rings after this is seen by the reads below, or by the wait.
            self.inbox.bell.take();
            if service.active_queues.is_closed() {
                return;
            }
            self.collect();
            match self.work().map(|work| (self.next_step(&work), work)) {
                Some((Step::Propose(demands), work)) => self.dispatch(&work, &demands).await,
                Some((Step::Wait(longest), _)) => self.wait(longest).await,
                Some((Step::Idle, _)) | None => {
                    // Only a deleted queue has any left.
                    self.reports.clear();
                    if self.idle().await {
                        return;
                    }
                }
            }
        }
    }

    /// Waits for an attempt in flight. Returns whether the task was retired instead.
    async fn idle(&self) -> bool {
        if self.in_flight.is_empty() {
            return self.pusher.service.active_queues.retire(&self.key, &self.inbox);
        }
        self.inbox.bell.rung().await;
        false
    }

    async fn wait(&self, longest: Duration) {
        let mut timer = self.pusher.service.runtime.sleep(longest);
        race(pin!(self.inbox.bell.rung()), timer.as_mut()).await;
    }

    /// `None` if the queue is gone. An unreadable state stops the node.
    fn work(&self) -> Option<PushWork> {
        let (project, queue) = &self.key;
        self.group.find(|rows| read_push::push_work(rows, project, queue)).ok().flatten()
    }

    fn collect(&mut self) {
        let mut finished = self.inbox.finished.lock().unwrap_or_else(PoisonError::into_inner);
        for Finished { subscriber, usage, report } in finished.drain(..) {
            let held = self.in_flight.get_mut(&subscriber).expect("its attempt was counted");
            *held -= usage;
            if held.requests == 0 {
                self.in_flight.remove(&subscriber);
            }
            self.reports.push((subscriber, report));
        }
    }

    fn peers(&mut self, now: Duration) -> Peers {
        match self.peers {
            Some((peers, read_at)) if now < read_at + PEERS_AGE_MAX => peers,
            _ => self.peers.insert((Peers::of(&*self.group, &self.owner), now)).0,
        }
    }

    fn next_step(&mut self, work: &PushWork) -> Step {
        let deferred = self.deferred.take();
        // During a pause, as when this node stops, attempts are reported and none is started.
        let is_draining = self.pusher.service.draining() || self.group.cluster().pushes_paused;
        let has_work = !is_draining && (work.has_chores || !work.leasable.is_empty());
        if !has_work && self.reports.is_empty() {
            return Step::Idle;
        }
        let now = self.pusher.service.runtime.elapsed();
        let peers = self.peers(now);
        if !self.reports.is_empty() {
            let takes = !is_draining && peers.is_healthy;
            let takes = takes && self.reports.len() <= DISPATCH_COUNT_MAX;
            return Step::Propose(if takes { self.demands(work, Some(peers)) } else { Vec::new() });
        }
        if !peers.is_healthy {
            return Step::Wait(PEERS_AGE_MAX);
        }
        let has_turn = peers.has_turn(work.turn.wrapping_add(turns::offset(&self.key)));
        // With chores, `leasable` may only be the room that the subscribers have.
        let exceeds_share = |(id, count): &(SubscriberId, u32)| {
            work.settings.subscriber(*id).is_some_and(|it| *count > peers.share(it))
        };
        if has_turn || (!work.has_chores && work.leasable.iter().any(exceeds_share)) {
            let demands = self.demands(work, Some(peers));
            if !demands.is_empty() || (work.has_chores && !self.is_saturated(work)) {
                return Step::Propose(demands);
            }
        }
        let since = deferred.filter(|(turn, _)| *turn == work.turn).map_or(now, |(_, since)| since);
        self.deferred = Some((work.turn, since));
        match (since + GRACE).saturating_sub(now) {
            left if left.is_zero() => Step::Propose(self.demands(work, None)),
            left => Step::Wait(left),
        }
    }

    /// Whether no subscriber could take a new message now, and a report of this node will come. The
    /// chores can then wait for that `Dispatch`.
    fn is_saturated(&self, work: &PushWork) -> bool {
        let has_local = work.settings.subscribers.iter().any(|(_, it)| it.local.is_some());
        work.leasable.is_empty() && !has_local && !self.in_flight.is_empty()
    }

    /// The leases that this node could use: within its share of `peers`, or all there are.
    fn demands(&self, work: &PushWork, peers: Option<Peers>) -> Vec<Demand> {
        // A report frees the place that its attempt had.
        let mut counts: BTreeMap<_, _> = work.leasable.iter().copied().collect();
        for (subscriber, _) in &self.reports {
            *counts.entry(*subscriber).or_default() += 1;
        }
        let may_send = self.peers.is_some_and(|(peers, _)| peers.may_send);
        let stays_in_cluster =
            |url| matches!(url::parse(&self.key.0, url), Ok(Target::Project { .. }));
        let subscribers = work.settings.subscribers.iter();
        let reachable = subscribers.filter(|(_, it)| may_send || stays_in_cluster(&it.url));
        let demands = reachable.filter_map(|(id, subscriber)| {
            let held = self.in_flight.get(id).copied().unwrap_or_default();
            let share = peers.map_or(subscriber.concurrency, |peers| peers.share(subscriber));
            let count = share.saturating_sub(held.requests as u32).min(*counts.get(id)?);
            (count > 0).then_some(Demand { subscriber: *id, count, held })
        });
        let mut demands: Vec<_> = demands.collect();
        let first = turns::rotation(work.turn, demands.len());
        demands.rotate_left(first);
        demands
    }

    async fn dispatch(&mut self, work: &PushWork, demands: &[Demand]) {
        let (service, (project, queue)) = (self.pusher.service.clone(), &self.key);
        let (wants, permit) = self.pusher.budget.reserve(&self.owner, demands).unzip();
        if permit.is_none() && self.reports.is_empty() && !work.has_chores {
            // At a random time, so that the queues that found the budget full do not meet again.
            let jitter = GRACE * (1 + (service.runtime.random() % 100) as u32) / 100;
            return self.wait(jitter).await;
        }
        let reported = self.reports.len().min(DISPATCH_COUNT_MAX);
        let dispatch = Dispatch {
            queue: queue.clone(),
            reports: self.reports[..reported].iter().map(|(_, report)| report.clone()).collect(),
            wants: wants.unwrap_or_default(),
            bytes_max: DISPATCH_BYTES,
        };
        let request = keyed(project, Command::Routing(RoutingCommand::Dispatch(dispatch)), None);
        let proposed_at = service.runtime.elapsed();
        let has_progressed = match self.group.propose(request, service.options.patience).await {
            Ok(Outcome::Dispatched(dispatched)) => {
                self.reports.drain(..reported);
                let has_leases = !dispatched.leases.is_empty();
                if let Some(permit) = permit {
                    self.start(dispatched, permit, proposed_at);
                }
                has_leases || reported > 0 || self.work().as_ref() != Some(work)
            }
            Ok(_) => mismatched("Dispatch"),
            Err(failure) => {
                drop(permit);
                // Otherwise they are sent again. Leases that were granted unseen just run out.
                if matches!(failure, Failure::Rejected(_)) {
                    self.reports.drain(..reported);
                }
                false
            }
        };
        if has_progressed {
            self.backoff = BACKOFF_MIN;
        } else {
            service.runtime.sleep(self.backoff).await;
            self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
        }
    }

    /// Spawns an attempt for each lease. It ends within the queue's timeout.
    fn start(&mut self, dispatched: Dispatched, mut permit: Permit, proposed_at: Duration) {
        let batch = Batch::new(self.pusher.clone(), self.key.clone(), &dispatched, proposed_at);
        for lease in dispatched.leases {
            let bytes = (lease.body.len() + lease.metadata.extras.bytes()) as u64;
            let (subscriber, usage) = (lease.subscriber, Usage { requests: 1, bytes });
            *self.in_flight.entry(subscriber).or_default() += usage;
            let (batch, inbox, permit) = (batch.clone(), self.inbox.clone(), permit.split(usage));
            self.pusher.service.runtime.spawn(Box::pin(async move {
                let report = batch.attempt(lease).await;
                drop(permit);
                let finished = Finished { subscriber, usage, report };
                inbox.finished.lock().unwrap_or_else(PoisonError::into_inner).push(finished);
                inbox.bell.ring(());
            }));
        }
    }
}
