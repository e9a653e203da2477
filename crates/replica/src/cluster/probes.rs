//! Asks peers for their reports: every second in the background, and on demand.
//!
//! Not here: what a report contains (`reports.rs`).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::health::{MemberCheck, NodeProblems, PolicySetting};
use bessemer_seam::net::Channel;
use futures_util::future::{join_all, select};

use crate::cluster::reports::Report;
use crate::cluster::watch::{membership_of, peers};
use crate::event::{lock, unless, within};
use crate::net::link::{Link, dial, timed_out, unexpected};
use crate::net::wire::Message;
use crate::shared::Shared;
use crate::world::World;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Used for a leader that did not confirm its quorum: this node's readiness depends on it.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const PROBLEMS_INTERVAL: Duration = Duration::from_secs(5);
/// A check on demand takes at most this many call timeouts.
const CHECK_CALLS_MAX: u32 = 3;

/// The last response of a peer.
#[derive(Clone)]
pub(crate) struct Contact {
    pub at: Duration,
    pub report: Arc<Report>,
}

#[derive(Default)]
struct Peer {
    contact: Option<Contact>,
    /// When it last responded without reporting a fault.
    healthy_at: Option<Duration>,
    /// `None` while it is unreachable.
    policy: Option<Vec<PolicySetting>>,
    /// Kept while it is unreachable.
    problems: NodeProblems,
}

/// What the members last responded. Has an entry for each peer that is being polled.
#[derive(Default)]
pub(crate) struct Directory(Mutex<BTreeMap<NodeId, Peer>>);

impl Directory {
    pub fn contact(&self, peer: NodeId) -> Option<Contact> {
        lock(&self.0).get(&peer)?.contact.clone()
    }

    pub fn healthy_at(&self, peer: NodeId) -> Option<Duration> {
        lock(&self.0).get(&peer)?.healthy_at
    }

    /// Returns whether the peer is healthy.
    fn record(&self, peer: NodeId, contact: Contact) -> bool {
        let is_healthy = contact.report.health.is_healthy();
        if let Some(known) = lock(&self.0).get_mut(&peer) {
            known.healthy_at = is_healthy.then_some(contact.at).or(known.healthy_at);
            known.contact = Some(contact);
        }
        is_healthy
    }
}

/// See `Consensus::policies`.
pub(crate) fn policies<W: World>(shared: &Shared<W>) -> BTreeMap<NodeId, Vec<PolicySetting>> {
    let peers = lock(&shared.directory.0);
    let known = peers.iter().filter_map(|(id, peer)| Some((*id, peer.policy.clone()?)));
    known.chain([(shared.options.node, shared.options.policy.clone())]).collect()
}

/// See `Consensus::problems`.
pub(crate) fn problems<W: World>(shared: &Shared<W>) -> BTreeMap<NodeId, NodeProblems> {
    let own = lock(&shared.problems).clone().map(|own| (shared.options.node, own));
    let peers = lock(&shared.directory.0);
    peers.iter().map(|(id, peer)| (*id, peer.problems.clone())).chain(own).collect()
}

/// Keeps one polling task per peer, as long as the replica runs.
pub(crate) async fn run<W: World>(shared: Arc<Shared<W>>) {
    loop {
        let role_changed = shared.role.changed.listen();
        for (peer, _) in peers(&shared) {
            let mut polled = lock(&shared.directory.0);
            if let Entry::Vacant(entry) = polled.entry(peer) {
                entry.insert(Peer::default());
                drop(polled);
                let owned = shared.clone();
                shared.tasks.spawn(async move {
                    unless(&owned.stop, poll(&owned, peer)).await;
                    lock(&owned.directory.0).remove(&peer);
                });
            }
        }
        let pause = select(role_changed, shared.runtime.sleep(POLL_INTERVAL));
        if unless(&shared.stop, pause).await.is_none() {
            return;
        }
    }
}

/// Polls `peer` until it is no longer a member.
async fn poll<W: World>(shared: &Arc<Shared<W>>, peer: NodeId) {
    let mut open: Option<Probe<W>> = None;
    let mut problems_due = Duration::ZERO;
    loop {
        let role_changed = shared.role.changed.listen();
        let address = membership_of(shared).get_node(&peer.0).map(|at| at.peer_address.clone());
        let Some(address) = address else { return };
        let reused = match open.take() {
            Some(probe) => probe.repeat(shared).await,
            None => None,
        };
        let is_new = reused.is_none();
        open = match reused {
            Some(probe) => Some(probe),
            None => Probe::open(shared, peer, &address).await.ok(),
        };
        let is_healthy = open.as_ref().is_some_and(|probe| {
            let contact = Contact { at: shared.runtime.elapsed(), report: probe.report.clone() };
            shared.directory.record(peer, contact)
        });
        // A policy changes only with a restart, which ends the stream.
        if is_new && !shared.options.policy.is_empty() {
            refresh_policy(shared, peer, &mut open).await;
        }
        if is_healthy
            && lock(&shared.problems).is_some()
            && shared.runtime.elapsed() >= problems_due
        {
            refresh_problems(shared, peer, &mut open).await;
            problems_due = shared.runtime.elapsed() + PROBLEMS_INTERVAL;
        }
        let role = shared.role.get();
        let is_urgent = !is_healthy
            && role.leader == Some(peer)
            && crate::cluster::health::receives_heartbeats(shared, &role);
        let pause = if is_urgent { RETRY_INTERVAL } else { POLL_INTERVAL };
        select(role_changed, shared.runtime.sleep(pause)).await;
    }
}

/// Closes the stream if the request fails, so that the next poll repeats it.
async fn refresh_policy<W: World>(shared: &Shared<W>, peer: NodeId, open: &mut Option<Probe<W>>) {
    let mut policy = None;
    if let Some(probe) = open {
        match ask(shared, &mut probe.link, &Message::PolicyRequest).await {
            Ok(Message::Policy(reported)) => policy = Some(reported),
            _ => *open = None,
        }
    }
    if let Some(known) = lock(&shared.directory.0).get_mut(&peer) {
        known.policy = policy;
    }
}

/// Closes the stream if the request fails.
async fn refresh_problems<W: World>(shared: &Shared<W>, peer: NodeId, open: &mut Option<Probe<W>>) {
    let Some(probe) = open else { return };
    match ask(shared, &mut probe.link, &Message::ProblemsRequest).await {
        Ok(Message::Problems(problems)) => {
            lock(&shared.directory.0).entry(peer).and_modify(|known| known.problems = problems);
        }
        _ => *open = None,
    }
}

/// A stream to a peer, and the peer's last response on it.
struct Probe<W: World> {
    link: Link<W>,
    report: Arc<Report>,
    /// Whether the peer's wall clock agreed with this node's when the stream was opened.
    clock_agrees: bool,
}

impl<W: World> Probe<W> {
    async fn open(shared: &Arc<Shared<W>>, peer: NodeId, address: &str) -> io::Result<Probe<W>> {
        let mut link = dial(shared, peer, address, Channel::Control).await?;
        let clock_agrees = ping(shared, &mut link).await?;
        let report = fetch(shared, &mut link).await?;
        Ok(Probe { link, report, clock_agrees })
    }

    /// Asks again on the same stream. `None` if a new stream is needed.
    async fn repeat(mut self, shared: &Shared<W>) -> Option<Probe<W>> {
        self.report = fetch(shared, &mut self.link).await.ok()?;
        Some(self)
    }
}

async fn ask<W: World>(
    shared: &Shared<W>,
    link: &mut Link<W>,
    request: &Message,
) -> io::Result<Message> {
    let limit = Duration::from_millis(shared.options.call_timeout_ms);
    let response = within(&*shared.runtime, limit, link.ask(request)).await;
    response.unwrap_or_else(|| Err(timed_out("a probe")))
}

async fn fetch<W: World>(shared: &Shared<W>, link: &mut Link<W>) -> io::Result<Arc<Report>> {
    match ask(shared, link, &Message::ReportRequest).await? {
        Message::Report(report) => Ok(report),
        other => Err(unexpected(&other)),
    }
}

/// Returns whether the peer's wall clock agrees with this node's.
async fn ping<W: World>(shared: &Shared<W>, link: &mut Link<W>) -> io::Result<bool> {
    let tolerance_ms = shared.options.clock_off_ms_max;
    let earliest = shared.runtime.wall_ms().saturating_sub(tolerance_ms);
    match ask(shared, link, &Message::Ping { held: Vec::new() }).await? {
        Message::Pong { wall_ms, .. } => {
            let latest = shared.runtime.wall_ms().saturating_add(tolerance_ms);
            Ok((earliest..=latest).contains(&wall_ms))
        }
        other => Err(unexpected(&other)),
    }
}

/// Asks `node` now, on a new stream. It need not be a member.
pub(crate) async fn check<W: World>(
    shared: &Arc<Shared<W>>,
    node: NodeId,
    address: &str,
) -> MemberCheck {
    let (cluster_version_max, clock_agrees) = if node == shared.options.node {
        (Some(shared.options.cluster_version_max), true)
    } else {
        let limit = Duration::from_millis(shared.options.call_timeout_ms) * CHECK_CALLS_MAX;
        let opened = within(&*shared.runtime, limit, Probe::open(shared, node, address)).await;
        match opened.unwrap_or_else(|| Err(timed_out("a check"))) {
            Ok(Probe { report, clock_agrees, .. }) => {
                (Some(report.program.cluster_version_max), clock_agrees)
            }
            Err(error) => {
                tracing::debug!(%node, %error, "a node did not respond to a probe");
                (None, false)
            }
        }
    };
    let voter = membership_of(shared).voter_ids().any(|voter| voter == node.0);
    MemberCheck { node, voter, cluster_version_max, clock_agrees }
}

/// Asks all members now, learners included. In ascending order of id.
pub(crate) async fn check_members<W: World>(shared: &Arc<Shared<W>>) -> Vec<MemberCheck> {
    let membership = membership_of(shared);
    let checks: Vec<_> =
        membership.nodes().map(|(id, at)| check(shared, NodeId(*id), &at.peer_address)).collect();
    join_all(checks).await
}
