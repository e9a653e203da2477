//! The cluster's problems: nodes that are down or diverged, disks, backups and certificates.
//!
//! Invariant: a problem has the same kind and subject on whichever node finds it.

use std::sync::Arc;

use bessemer_model::NodeId;
use bessemer_model::units::ByteSize;
use bessemer_seam::health::{DiskSpace, Health, NodeProblems, STATES_DIFFER};

use super::{Problem, Problems};
use crate::service::Service;

const NODE_DOWN: &str = "node_down";
const NODE_DIVERGED: &str = "node_diverged";
const DISK_LOW: &str = "disk_low";
pub(super) const BACKUP_FAILING: &str = "backup_failing";
const CERTIFICATE: &str = "certificate_expiring";
pub(super) const CLUSTER_KINDS: &[&str] =
    &[NODE_DOWN, NODE_DIVERGED, DISK_LOW, BACKUP_FAILING, CERTIFICATE];

/// A backup is overdue after two intervals and this, as for `bessemer doctor`.
const BACKUP_SLACK_MS: u64 = 300_000;
/// A disk is nearly full with less than a tenth free, unless that is more than this.
const FREE_BYTES_AMPLE: u64 = 10 << 30;

impl Service {
    /// Lets peers read this node's certificate warnings and backup error. Call it periodically.
    pub fn publish_node_problems(&self, certificate_warnings: &[String]) {
        let error = self.backup_schedule().last_error.clone();
        self.groups.first().consensus.publish_problems(NodeProblems {
            certificates: certificate_warnings.join("; "),
            backup: error.map(|(_, why)| why).unwrap_or_default(),
        });
    }
}

pub(super) async fn problems(service: &Arc<Service>) -> Problems {
    let first = &service.groups.first().consensus;
    let (warnings, mut published) = (first.warnings(), first.problems());
    let reports: Vec<_> = service.groups.all().iter().map(|it| it.consensus.report()).collect();
    let (mut items, mut backup_error) = (Vec::new(), None);
    for member in &reports[0].members {
        let node = member.node;
        let mut add = |kind, detail| {
            let subject = format!("node {node}");
            items.push(Problem { kind, subject, count: 1, detail, error: None });
        };
        let mut in_groups = reports.iter().flat_map(|it| &it.members).filter(|it| it.node == node);
        let outage = in_groups.find_map(|it| outage(it.health));
        if let Some(why) = outage {
            add(NODE_DOWN, format!("{why} Run `bessemer doctor` before you change anything."));
        }
        let differs = format!("node {node} {STATES_DIFFER}");
        if warnings.iter().any(|warning| warning.starts_with(&differs)) {
            let detail = "Its state differs from the leader's. Keep its data directory, and see \
                          docs/operate/recovery.md#a-diverged-node.";
            add(NODE_DIVERGED, detail.to_owned());
        }
        if let Some(detail) = member.disk.and_then(low_disk) {
            add(DISK_LOW, detail);
        }
        let NodeProblems { certificates, backup } = published.remove(&node).unwrap_or_default();
        if !certificates.is_empty() {
            add(CERTIFICATE, format!("On this node, {certificates}."));
        }
        if !backup.is_empty() && outage.is_none() {
            backup_error = Some((node, backup));
        }
    }
    items.extend(backups(service, backup_error));
    Problems { items, complete_kinds: CLUSTER_KINDS, ..Problems::default() }
}

fn outage(health: Health) -> Option<&'static str> {
    match health {
        Health::Healthy | Health::CatchingUp => None,
        Health::Unreachable => {
            Some("It does not respond: it is stopped, partitioned, or has diverged.")
        }
        Health::NoLeader | Health::NoQuorum => Some("It runs, but has no contact with a leader."),
        Health::NotReplicating => Some("It runs, but committed entries do not reach it."),
    }
}

fn low_disk(disk: DiskSpace) -> Option<String> {
    let (free, total) = (ByteSize(disk.free_bytes), ByteSize(disk.total_bytes));
    let effect = if disk.is_low { ", which is below its low-water mark" } else { "" };
    (disk.is_low || disk.free_bytes < FREE_BYTES_AMPLE.min(disk.total_bytes / 10))
        .then(|| format!("{free} of {total} free{effect}. Add space, or delete messages or tasks."))
}

fn backups(service: &Service, error: Option<(NodeId, String)>) -> Option<Problem> {
    let schedule = service.backup_schedule().clone();
    let age_ms = match &schedule.last_success {
        Some(newest) => service.runtime.wall_ms().saturating_sub(newest.created_at_ms),
        // A first backup that fails has an error.
        None => 0,
    };
    let is_overdue =
        u128::from(age_ms.saturating_sub(BACKUP_SLACK_MS)) > 2 * schedule.interval.as_millis();
    let fact = match &error {
        Some((node, _)) => format!("Node {node} reports an error."),
        None if is_overdue => format!("None has succeeded for {} minutes.", age_ms / 60_000),
        None => return None,
    };
    Some(Problem {
        kind: BACKUP_FAILING,
        subject: "scheduled backups".to_owned(),
        count: 1,
        detail: format!("{fact} Check backup_target, its free space and the nodes' credentials."),
        error: error.map(|(_, why)| why),
    })
}
