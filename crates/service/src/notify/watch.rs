//! The leader's loop: examines each project that has subscriptions, and proposes what has changed.
//!
//! Invariants: an examination is newer than the open items that it is compared with; a report names
//! their version, so one that is late or repeated is rejected. Without subscriptions, a round is
//! one local read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_duties::once_served;
use bessemer_engine::read_notify::{self, SubscriptionRow};
use bessemer_model::notify::{NotifyAction, NotifyFormat, PENDING_MAX, Stream};
use bessemer_model::{Millis, ProjectId};
use bessemer_seam::consensus::Consensus;

use super::damping::{Damper, Transition};
use super::subscriptions::command;
use super::transition::{is_stopped, refused_at, with_repeats};
use super::{Event, Labels, OpenItem, Problems, cluster, is_cluster, project};
use crate::race::{First, race};
use crate::service::{Service, keyed};

/// The period of heartbeats, and the least time between two messages of a subscription.
const GAP_INTERVALS: u32 = 4;

/// How the leader looks for problems. Read once, at start.
#[derive(Clone)]
pub struct NotifyOptions {
    /// The pause between two rounds of examinations.
    pub interval: Duration,
    /// How long a problem must be absent before it clears.
    pub clear_after: Duration,
    pub observer: Option<Arc<dyn NotifyObserver>>,
}

impl Default for NotifyOptions {
    fn default() -> NotifyOptions {
        let (interval, clear_after) = (Duration::from_secs(15), Duration::from_secs(300));
        NotifyOptions { interval, clear_after, observer: None }
    }
}

/// Receives what the metrics count. It must not block.
pub trait NotifyObserver: Send + Sync + 'static {
    /// `is_complete` is false if the examination failed or was partial.
    fn examined(&self, is_complete: bool);
}

/// What the leader remembers of a subscription between rounds.
#[derive(Default)]
struct Memory {
    damper: Damper,
    next_message_at: Duration,
    next_heartbeat_at: Duration,
    /// When a message was last dropped because the receiver refused it.
    refused_at: Option<Millis>,
    /// Of what is present or open. An item that clears is no longer among the problems.
    labels: Labels,
}

impl Memory {
    fn update_labels(&mut self, row: &SubscriptionRow, found: &Problems) {
        let mut before = std::mem::replace(&mut self.labels, found.labels.clone());
        for item in &row.open {
            if let Some((id, label)) =
                before.remove_entry(&(item.kind.clone(), item.subject.clone()))
            {
                self.labels.entry(id).or_insert(label);
            }
        }
    }
}

type Memories = BTreeMap<(ProjectId, Box<str>), Memory>;

struct Watcher {
    service: Arc<Service>,
    group: Arc<dyn Consensus>,
    options: NotifyOptions,
}

impl Service {
    /// Watches the groups that this node leads, until it stops. Call it after `start_pushing`.
    pub fn start_notifying(self: &Arc<Self>, options: NotifyOptions) {
        for group in self.groups.all() {
            let (group, options) = (group.consensus.clone(), options.clone());
            let watch = Watcher { service: self.clone(), group: group.clone(), options }.run();
            self.runtime.spawn(Box::pin(once_served(group, self.runtime.clone(), watch)));
        }
    }
}

impl Watcher {
    async fn run(self) {
        // The stream only tells when the node stops.
        let (mut effects, mut memories) = (self.group.effects(|_| false), Memories::new());
        let mut pause = self.service.runtime.sleep(self.options.interval);
        loop {
            let woken = race(pause.as_mut(), effects.next().as_mut()).await;
            match woken {
                First::Left(()) => {
                    memories = self.round(memories).await;
                    pause = self.service.runtime.sleep(self.options.interval);
                }
                First::Right(Some(_)) => {}
                First::Right(None) => return,
            }
        }
    }

    fn leads(&self) -> bool {
        let status = self.group.status();
        status.leader == Some(status.me) && !self.service.shutting_down()
    }

    /// Returns the memories of the subscriptions that it has visited.
    async fn round(&self, mut before: Memories) -> Memories {
        let (mut after, mut previous) = (Memories::new(), None);
        // An unreadable state stops the node.
        while self.leads()
            && let Ok(Some(project)) =
                self.group.find(|rows| read_notify::next_project(rows, previous.as_ref()))
            && let Ok(rows) = self.group.find(|rows| read_notify::subscriptions(rows, &project))
        {
            let found = self.examine(&project).await;
            for row in rows {
                let key = (project.clone(), row.name.clone());
                let mut memory = before.remove(&key).unwrap_or_default();
                self.visit(&project, &row, &found, &mut memory).await;
                after.insert(key, memory);
            }
            previous = Some(project);
        }
        after
    }

    async fn examine(&self, project: &ProjectId) -> Problems {
        let found = if !is_cluster(project) {
            project::problems(&self.service, project).await
        } else if self.group.barrier(self.service.patience()).await.is_ok() {
            // Without the barrier, a partitioned leader would find all other nodes down.
            Some(cluster::problems(&self.service).await)
        } else {
            None
        };
        let found = found.unwrap_or_default();
        let is_complete = [project::KINDS, cluster::CLUSTER_KINDS].contains(&found.complete_kinds);
        self.options.observer.iter().for_each(|observer| observer.examined(is_complete));
        found
    }

    async fn visit(
        &self,
        project: &ProjectId,
        row: &SubscriptionRow,
        found: &Problems,
        memory: &mut Memory,
    ) {
        let (now, log_time) = (self.service.runtime.elapsed(), self.group.log_time());
        let next_at = now + self.options.interval * GAP_INTERVALS;
        let status =
            |stream| self.group.find(|it| read_notify::status(it, project, &row.name, stream)).ok();
        // An unreadable state stops the node.
        let [Some(events), Some(tests), Some(heartbeats)] = Stream::ALL.map(status) else { return };
        memory.update_labels(row, found);
        memory.refused_at = refused_at(row, &events).or(memory.refused_at);
        let change = memory.damper.observe(row, found, (now, log_time), self.options.clear_after);
        if let Some(change) = with_repeats(change, (row, found), memory.refused_at, log_time)
            && now >= memory.next_message_at
            && row.muted_until <= log_time
            && events.pending < PENDING_MAX
            && !is_stopped(row, &events, &tests)
            && self.propose(project, row, self.report(project, row, change, &memory.labels)).await
        {
            memory.next_message_at = next_at;
        }
        if !row.heartbeat_url.is_empty()
            && now >= memory.next_heartbeat_at
            && heartbeats.pending == 0
            && self.propose(project, row, NotifyAction::Heartbeat).await
        {
            memory.next_heartbeat_at = next_at;
        }
    }

    fn report(
        &self,
        project: &ProjectId,
        row: &SubscriptionRow,
        mut change: Transition,
        labels: &Labels,
    ) -> NotifyAction {
        if row.format == NotifyFormat::PagerDuty {
            change.clear_excluded(row);
            change.limit(row);
        }
        let Transition { appeared, cleared, kept: mut open } = change;
        let empty = self.service.empty_event(project, &row.name);
        open.extend(appeared.iter().map(|problem| OpenItem {
            kind: problem.kind.into(),
            subject: problem.subject.as_str().into(),
            // Log time may not have advanced since the receiver changed.
            since: empty.at.max(row.repeat_before),
        }));
        let is_silent = appeared.is_empty() && cleared.is_empty();
        let event = Event { appeared, cleared, open: open.len(), labels: labels.clone(), ..empty };
        let messages = if is_silent { Vec::new() } else { self.service.render(&event, row.format) };
        NotifyAction::Report { version: row.version, open, messages }
    }

    /// Returns whether it is known to be applied. If not, the next round decides again.
    async fn propose(
        &self,
        project: &ProjectId,
        row: &SubscriptionRow,
        action: NotifyAction,
    ) -> bool {
        let request = keyed(project, command(&row.name, action), None);
        self.leads() && self.group.propose(request, self.service.patience()).await.is_ok()
    }
}
