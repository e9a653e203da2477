//! Asks peers for their reports: every second in the background, and on demand.
//!
//! Not here: what a report contains (`reports.rs`).
//! Invariants: probes have their own streams, because a program that supports only cluster version
//! 1 closes the stream on `ReportRequest`; such a peer is only pinged until its stream breaks, as
//! it does when the peer is upgraded, or `RECHECK_INTERVAL` has passed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::{ClusterVersion, NodeId};
use bessemer_seam::health::{MemberCheck, NodeProblems, PolicySetting, Program};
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
/// How long a peer that sent no report is not asked for one.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// A peer has no reports if it closed this many streams in a row on the request. One may be chance.
const CLOSED_STREAMS_MIN: usize = 2;
/// A check on demand takes at most this many call timeouts.
const CHECK_CALLS_MAX: u32 = 3;

/// The last response of a peer.
#[derive(Clone)]
pub(crate) struct Contact {
    pub at: Duration,
    /// `None` from a program that supports only cluster version 1.
    pub report: Option<Arc<Report>>,
}

/// The program behind a response.
pub(crate) fn program_of(report: Option<&Report>) -> Program {
    let unreported = Program {
        version: None,
        cluster_version_min: ClusterVersion::V1,
        cluster_version_max: ClusterVersion::V1,
        encryption_keys: Vec::new(),
    };
    report.map_or(unreported, |report| report.program.clone())
}

#[derive(Default)]
struct Peer {
    contact: Option<Contact>,
    /// When it last responded without reporting a fault.
    healthy_at: Option<Duration>,
    /// `None` while it is unreachable, or if its program reports none.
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
        let is_healthy = contact.report.as_ref().is_none_or(|report| report.health.is_healthy());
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
    if let Some(probe) = open
        && program_of(probe.report.as_deref()).cluster_version_max >= ClusterVersion::V3
    {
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
    if program_of(probe.report.as_deref()).cluster_version_max < ClusterVersion::V4 {
        return;
    }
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
    opened_at: Duration,
    report: Option<Arc<Report>>,
    /// Whether the peer's wall clock agreed with this node's when the stream was opened.
    clock_agrees: bool,
}

impl<W: World> Probe<W> {
    async fn open(shared: &Arc<Shared<W>>, peer: NodeId, address: &str) -> io::Result<Probe<W>> {
        let mut closed = 0;
        loop {
            let mut link = dial(shared, peer, address, Channel::Control).await?;
            let clock_agrees = ping(shared, &mut link).await?;
            // Rechecking an old peer takes several dials, which on a slow link would look like silence.
            if shared.directory.contact(peer).is_some_and(|contact| contact.report.is_none()) {
                shared
                    .directory
                    .record(peer, Contact { at: shared.runtime.elapsed(), report: None });
            }
            let report = if closed < CLOSED_STREAMS_MIN {
                match fetch(shared, &mut link).await {
                    Ok(report) => Some(report),
                    Err(error) if is_closed(&error) => {
                        closed += 1;
                        continue;
                    }
                    Err(error) => return Err(error),
                }
            } else {
                None
            };
            return Ok(Probe { link, opened_at: shared.runtime.elapsed(), report, clock_agrees });
        }
    }

    /// Asks again on the same stream. `None` if a new stream is needed.
    async fn repeat(mut self, shared: &Shared<W>) -> Option<Probe<W>> {
        if self.report.is_some() {
            self.report = Some(fetch(shared, &mut self.link).await.ok()?);
        } else if shared.runtime.elapsed().saturating_sub(self.opened_at) < RECHECK_INTERVAL {
            ping(shared, &mut self.link).await.ok()?;
        } else {
            return None;
        }
        Some(self)
    }
}

fn is_closed(error: &io::Error) -> bool {
    !matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::InvalidData)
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
                (Some(program_of(report.as_deref()).cluster_version_max), clock_agrees)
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
