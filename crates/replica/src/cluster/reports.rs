//! What a node reports of itself, and the table of members that `cluster status` shows.
//!
//! Not here: fetching reports (`probes.rs`), their bytes (`report_codec.rs`).
//! Invariant: nothing here waits for a peer, so the status is available without quorum.

use std::sync::Arc;
use std::time::Duration;

use bessemer_model::{ClusterVersion, LogIndex, Millis, NodeId};
use bessemer_seam::health::{DiskSpace, GroupReport, Health, MemberReport, Program};
use openraft::{Instant, RaftMetrics};

use crate::cluster::health::{self, timeout};
use crate::cluster::role::Role;
use crate::cluster::watch::metrics_of;
use crate::raft::codec::log_index;
use crate::raft::types::Types;
use crate::shared::Shared;
use crate::world::World;

/// One node's response to `ReportRequest`, for one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    pub program: Program,
    pub health: Health,
    pub term: u64,
    pub committed: LogIndex,
    /// Log time when the report was made, and the sum of the rewinds applied by then.
    pub log_time: Millis,
    pub rewound: Millis,
    pub disk: Option<DiskSpace>,
    /// Empty unless the node leads.
    pub members: Vec<MemberReport>,
}

fn own_program<W: World>(shared: &Shared<W>) -> Program {
    Program {
        version: Some(env!("CARGO_PKG_VERSION").to_owned()),
        cluster_version_min: ClusterVersion::V1,
        cluster_version_max: shared.options.cluster_version_max,
        encryption_keys: shared.key_source.get().map(|keys| keys()).unwrap_or_default(),
    }
}

fn own_disk<W: World>(shared: &Shared<W>) -> Option<DiskSpace> {
    let stats = shared.log.stats();
    let is_low = stats.low || stats.disk_full;
    Some(DiskSpace { free_bytes: stats.free_bytes, total_bytes: stats.total_bytes?, is_low })
}

pub(crate) fn own<W: World>(shared: &Shared<W>) -> Arc<Report> {
    let role = shared.role.get();
    let view = own_view(shared, &role);
    Arc::new(Report {
        program: own_program(shared),
        health: health::of_self(shared, &role),
        term: role.term,
        committed: view.committed,
        // Read first: a report that misses a concurrent rewind is discarded by its receiver.
        rewound: shared.progress.get().cluster.rewound,
        log_time: health::log_time_now(shared, &role),
        disk: own_disk(shared),
        members: if role.leading { view.members } else { Vec::new() },
    })
}

/// A recent report that the leader of `role` made as leader, and when it arrived.
pub(crate) fn of_leader<W: World>(
    shared: &Shared<W>,
    role: &Role,
) -> Option<(Arc<Report>, Duration)> {
    let contact = shared.directory.contact(role.leader?)?;
    let report =
        Some(contact.report).filter(|one| one.term == role.term && !one.members.is_empty())?;
    let is_recent = shared.runtime.elapsed().saturating_sub(contact.at) <= timeout(&shared.options);
    is_recent.then_some((report, contact.at))
}

/// The members that this node knows, each as the leader reported it if it did.
pub(crate) fn of_group<W: World>(shared: &Shared<W>) -> GroupReport {
    let role = shared.role.get();
    let mut view = own_view(shared, &role);
    if let Some((leader, (report, _))) = role.leader.zip(of_leader(shared, &role)) {
        view.reported_by = leader;
        view.committed = report.committed;
        for member in &mut view.members {
            if let Some(reported) = report.members.iter().find(|one| one.node == member.node) {
                member.clone_from(reported);
            }
        }
    }
    view
}

/// The members as this node sees them.
pub(crate) fn own_view<W: World>(shared: &Shared<W>, role: &Role) -> GroupReport {
    let metrics = metrics_of(shared);
    let me = shared.options.node;
    let member = |node: NodeId| {
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&node.0)?);
        let matched = matched.map(|id| log_index(id.index));
        if node != me {
            return MemberReport { matched, ..peer(shared, role, &metrics, node) };
        }
        MemberReport {
            node,
            health: health::of_self(shared, role),
            last_contact: Some(Millis::ZERO),
            matched,
            program: Some(own_program(shared)),
            disk: own_disk(shared),
        }
    };
    GroupReport {
        reported_by: me,
        committed: metrics.local_committed.map_or(LogIndex(0), |id| log_index(id.index)),
        members: metrics.membership_config.nodes().map(|(id, _)| member(NodeId(*id))).collect(),
    }
}

fn peer<W: World>(
    shared: &Shared<W>,
    role: &Role,
    metrics: &RaftMetrics<Types<W::Rt>>,
    node: NodeId,
) -> MemberReport {
    let (now, timeout) = (shared.runtime.elapsed(), timeout(&shared.options));
    let contact = shared.directory.contact(node);
    let polled_age = contact.as_ref().map(|contact| now.saturating_sub(contact.at));
    let acked = metrics.heartbeat.as_ref().and_then(|all| *all.get(&node.0)?);
    let acked_age = acked.map(|acked| Instant::elapsed(&*acked));
    let age = polled_age.into_iter().chain(acked_age).min();
    let is_recent = |age: Option<Duration>| age.is_some_and(|age| age <= timeout);
    let report = contact.as_ref().map(|contact| &*contact.report);
    let recent = report.filter(|_| is_recent(polled_age));
    // A new leader has no acknowledgements yet.
    let is_acked = is_recent(acked_age.or(Some(now.saturating_sub(role.since))));
    let is_stalled =
        role.leading && (!is_acked || shared.health.is_follower_stalled(node, timeout, now));
    let health = match recent.map(|report| report.health) {
        _ if !is_recent(age) => Health::Unreachable,
        Some(Health::CatchingUp) => Health::CatchingUp,
        _ if is_stalled => Health::NotReplicating,
        Some(health) => health,
        None => Health::Healthy,
    };
    MemberReport {
        node,
        health,
        last_contact: age.map(|age| Millis(u64::try_from(age.as_millis()).unwrap_or(u64::MAX))),
        matched: None,
        program: report.map(|report| report.program.clone()),
        disk: recent.and_then(|report| report.disk),
    }
}
