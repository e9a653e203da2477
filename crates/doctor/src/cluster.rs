//! Verdicts on quorum, members and versions, from the status that each node reports.
//!
//! Invariant: a node that this machine cannot reach is down only if the cluster says so too.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::ClusterVersion;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{ClusterStatus, GroupStatus, Health, Member};

use crate::{Check, Finding, Status, counted, node_names, or_else};

const REJECTED: &str = "its disk lost data, or the cluster was recovered without it";
const DIVERGED: &str = "diverged, and may hold the only copy of acknowledged writes";
const KEEP_DATA: &str = "Keep its data directory: see docs/operate/recovery.md#a-diverged-node";
const REPLACE: &str = "Replace it under a new node id: see docs/operate/nodes.md#replacing-a-node";

/// What the nodes of a cluster responded. At least one did.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// By node id.
    pub statuses: BTreeMap<u64, ClusterStatus>,
    /// Why each of the other members gave no status.
    pub errors: BTreeMap<u64, String>,
    /// Those of them that responded, but do not know the token and reach no leader to ask.
    pub unverified: BTreeSet<u64>,
}

fn health_in(status: &ClusterStatus, group: usize) -> Health {
    status.groups.get(group).map_or(Health::NoLeader, GroupStatus::health)
}

/// In these states, a node follows a leader.
fn sees_quorum(health: Health) -> bool {
    matches!(health, Health::Healthy | Health::NotReplicating)
}

fn has_diverged(status: &ClusterStatus) -> bool {
    status.warnings.iter().any(|text| text.starts_with("this node diverged"))
}

/// Whether the node knows that its peers will never accept it again.
fn is_rejected(status: &ClusterStatus) -> bool {
    status.warnings.iter().any(|text| reports_rejection(text))
}

/// Whether a node's warning or error says so. A node that lost its data knows no operator token,
/// and responds to one with this error instead of its status.
pub fn reports_rejection(text: &str) -> bool {
    text.starts_with("a peer rejected this node")
}

impl Survey {
    /// The status that knows most: of a healthy node, and of the leader.
    pub fn reference(&self) -> Option<&ClusterStatus> {
        self.statuses.values().max_by_key(|status| {
            let is_healthy = health_in(status, 0) == Health::Healthy;
            let leads = status.leader == Some(status.me);
            (is_healthy, leads, status.term, status.committed)
        })
    }

    pub fn members(&self) -> &[Member] {
        self.reference().map_or(&[][..], |status| &status.members[..])
    }

    fn group_count(&self) -> usize {
        self.reference().map_or(0, |status| status.groups.len()).max(1)
    }

    /// Groups in which no responding node has a quorum.
    fn groups_without_quorum(&self) -> Vec<usize> {
        let is_lost =
            |group: &usize| !self.statuses.values().any(|it| sees_quorum(health_in(it, *group)));
        (0..self.group_count()).filter(is_lost).collect()
    }

    pub fn has_quorum(&self) -> bool {
        self.groups_without_quorum().is_empty()
    }

    /// The highest that a node reports, because a node that lags may not have applied an upgrade.
    fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion(self.statuses.values().map(|it| it.cluster_version).max().unwrap_or(0))
    }

    /// Whether the cluster refuses requests until it is upgraded. Without a quorum that is unknown,
    /// because the responding nodes may never have applied an entry.
    pub fn needs_upgrade(&self) -> bool {
        self.has_quorum() && !self.cluster_version().is_served()
    }

    /// The first fault that the member or the cluster reports of it, else `Healthy`, or
    /// `Unspecified` if nobody knows.
    fn health_of(&self, node: u64) -> Health {
        let own = self.statuses.get(&node);
        let mut all: Vec<Health> = Vec::new();
        all.extend(
            own.iter().flat_map(|own| (0..self.group_count()).map(move |at| health_in(own, at))),
        );
        let groups = self.reference().into_iter().flat_map(|status| &status.groups);
        let seen = groups.flat_map(|group| &group.members).filter(|member| member.node == node);
        all.extend(seen.map(Member::health));
        all.retain(|health| *health != Health::Unspecified);
        let fault = all.iter().find(|health| **health != Health::Healthy);
        fault.or(all.first()).copied().unwrap_or(Health::Unspecified)
    }

    /// Whether asking again is unlikely to change the verdicts. An election takes a moment, and the
    /// cluster needs a few seconds to notice that a node is down.
    pub fn is_settled(&self) -> bool {
        let is_settled = |member: &Member| match self.statuses.contains_key(&member.node) {
            true => self.health_of(member.node) == Health::Healthy,
            false => self.health_of(member.node) == Health::Unreachable,
        };
        self.has_quorum() && self.members().iter().all(is_settled)
    }
}

pub fn quorum(survey: &Survey) -> Vec<Finding> {
    let check = Check::QUORUM;
    let voters: Vec<u64> =
        survey.members().iter().filter(|it| it.voter).map(|it| it.node).collect();
    if voters.is_empty() {
        return vec![check.failure(
            "the responding nodes belong to no cluster",
            "Give the nodes of a new cluster the same `members`, or add this one to a cluster with \
             `bessemer cluster join`",
        )];
    }
    let (majority, lost) = (voters.len() / 2 + 1, survey.groups_without_quorum());
    let responding = voters.iter().filter(|node| survey.statuses.contains_key(node)).count();
    let of_all = counted(voters.len(), "voter");
    if !lost.is_empty() {
        let groups = match survey.group_count() {
            1 => String::new(),
            count => format!(" in {} of {count} Raft groups", lost.len()),
        };
        let fix = if responding >= majority {
            "The nodes run but do not reach each other. Open the peer port between them, and read \
             their logs for rejected peers"
        } else {
            "Start or reconnect the other nodes; no acknowledged data is lost. If they are gone for \
             good, see docs/operate/recovery.md"
        };
        let message = format!(
            "no quorum{groups}: {responding} of {of_all} responded, and it takes {majority}"
        );
        return vec![check.failure(message, fix)];
    }
    let healthy = voters.iter().filter(|node| survey.health_of(**node) == Health::Healthy).count();
    let mut found = Vec::new();
    if voters.len() > 2 && healthy <= majority && healthy < voters.len() {
        let message =
            format!("only {healthy} of {of_all} are healthy: one more failure stops the cluster");
        found.push(
            check.warning(message, "Repair the other members first, and restart no healthy one"),
        );
    }
    if voters.len() == 1 {
        found.push(check.warning(
            "there is only 1 voter: its failure stops the cluster, and its disk has the only copy",
            "Add two nodes: see docs/operate/nodes.md#membership",
        ));
    }
    if voters.len().is_multiple_of(2) {
        let message = format!("{of_all} survive no more failures than {}", voters.len() - 1);
        found.push(check.warning(message, "Add a node: see docs/operate/nodes.md#membership"));
    }
    found.extend(divergence(survey));
    let spare = counted(healthy.saturating_sub(majority), "failure");
    or_else(found, check.ok(format!("{healthy} of {of_all} healthy; the cluster survives {spare}")))
}

/// For a survey of one node, which says nothing about the other members.
pub fn own_quorum(survey: &Survey) -> Finding {
    let check = Check::QUORUM;
    let fix = "Run `bessemer doctor` without --config, which examines all nodes";
    match survey.reference().map(|status| (status, survey.health_of(status.me))) {
        Some((status, _)) if has_diverged(status) => {
            check.failure(format!("this node {DIVERGED}"), KEEP_DATA)
        }
        Some((status, _)) if is_rejected(status) => {
            check.failure(format!("a peer rejected this node: {REJECTED}"), REPLACE)
        }
        Some((_, Health::Healthy)) => check.ok("this node is healthy in a cluster with a quorum"),
        Some((_, Health::CatchingUp)) => check.warning("this node is catching up", fix),
        Some((_, health)) => {
            check.failure(format!("this node is not ready ({})", health.word()), fix)
        }
        None => check.unknown("the node did not respond", fix),
    }
}

/// Replicas must have the same hash chain at the same index.
fn divergence(survey: &Survey) -> Option<Finding> {
    let all = || survey.statuses.values().filter(|status| status.applied > 0);
    let (one, other) = all().find_map(|one| {
        let differs =
            |other: &&ClusterStatus| other.applied == one.applied && other.chain != one.chain;
        Some((one, all().find(differs)?))
    })?;
    Some(Check::QUORUM.failure(
        format!("nodes {} and {} have different states at index {}", one.me, other.me, one.applied),
        "Check that all URLs are of one cluster. If so, stop the node whose `chain` in `bessemer \
         cluster status` differs from the others, keep its data, replace it and report the bug",
    ))
}

/// The verdict on one member.
pub fn member(survey: &Survey, member: &Member) -> Finding {
    let (check, health) = (Check::MEMBERS, survey.health_of(member.node));
    let bad = |message: String, fix: &str| match member.voter {
        true => check.failure(message, fix),
        false => check.warning(format!("{message} (a learner)"), fix),
    };
    if survey.statuses.get(&member.node).is_some_and(has_diverged) {
        return check.failure(format!("it {DIVERGED}"), KEEP_DATA);
    }
    if survey.statuses.get(&member.node).is_some_and(is_rejected)
        || survey.errors.get(&member.node).is_some_and(|why| reports_rejection(why))
    {
        return bad(format!("a peer rejected it: {REJECTED}"), REPLACE);
    }
    if survey.unverified.contains(&member.node) {
        return bad(
            "it runs, but has no record of this token: it lost its data, or has had no contact \
             with the leader since the token was created"
                .to_owned(),
            "Run the command with the admin token, which tells which",
        );
    }
    let peer = &member.peer_address;
    match (health, survey.errors.get(&member.node)) {
        (Health::Healthy, None) if member.voter => check.ok("healthy"),
        (Health::Healthy, None) => check.warning(
            "healthy, but still a learner",
            "Wait for it to catch up, or repeat `bessemer cluster join`",
        ),
        (Health::Healthy, Some(why)) => check.unknown(
            format!("its peers report it healthy, but its API did not respond: {why}"),
            "Run the command where it can reach the node, or there with --config",
        ),
        (Health::Unreachable | Health::Unspecified, Some(why)) => bad(
            format!("down or unreachable: {why}"),
            "Start it; `bessemer doctor --config FILE` on its machine shows what is in the way. If \
             its disk is lost, see docs/operate/nodes.md#replacing-a-node",
        ),
        (Health::Unreachable | Health::Unspecified, None) => bad(
            format!("it runs, but the other nodes cannot reach it at {peer}"),
            "Open the peer port between the nodes, and read their logs for rejected peers",
        ),
        (Health::CatchingUp, _) => check.warning(
            "catching up with the leader",
            "Wait until it is healthy before you stop another node",
        ),
        (Health::NotReplicating, _) => bad(
            "committed entries do not reach it".to_owned(),
            "Check its disk, and the network from the leader",
        ),
        (Health::NoLeader | Health::NoQuorum, _) if !survey.has_quorum() => check.warning(
            format!("it runs, but refuses requests ({})", health.word()),
            "Leave it running, and restore the quorum",
        ),
        (Health::NoLeader | Health::NoQuorum, _) => bad(
            format!("it runs, but has no contact with the leader ({})", health.word()),
            "Open the peer port between the nodes, and read its log for rejected peers",
        ),
    }
}

/// The failure of a cluster that is below the oldest served version.
pub fn missing_upgrade(survey: &Survey) -> Option<Finding> {
    let message = format!(
        "the cluster is at version {}, where nodes of this release serve nothing until it is \
         upgraded",
        survey.cluster_version()
    );
    let fix = "Run `bessemer cluster upgrade`: see docs/operate/upgrades.md";
    survey.needs_upgrade().then(|| Check::VERSIONS.failure(message, fix))
}

pub fn versions(survey: &Survey) -> Vec<Finding> {
    let check = Check::VERSIONS;
    let mut releases: BTreeMap<(&str, u32), Vec<u64>> = BTreeMap::new();
    let (mut unknown, mut supported) = (Vec::new(), BTreeSet::new());
    for member in survey.members() {
        let own = survey.statuses.get(&member.node);
        let own_entry = own.and_then(|own| own.members.iter().find(|it| it.node == member.node));
        let entry = own_entry.unwrap_or(member);
        match entry.program_version.as_deref().zip(entry.cluster_version_max) {
            Some((release, max)) => {
                supported.insert(max);
                releases.entry((release, max)).or_default().push(member.node);
            }
            None => unknown.push(member.node),
        }
    }
    let version = survey.cluster_version().0;
    let runs = releases.iter().map(|((release, max), nodes)| {
        // A build between two releases has the version number of the earlier one.
        match releases.keys().filter(|(other, _)| other == release).count() {
            1 => format!("{release} on {}", node_names(nodes)),
            _ => format!("{release} (up to cluster version {max}) on {}", node_names(nodes)),
        }
    });
    let runs = runs.collect::<Vec<_>>().join("; ");
    let mut found = Vec::from_iter(missing_upgrade(survey));
    if releases.len() > 1 {
        let fix = "Finish the rolling upgrade, or roll it back: see docs/operate/upgrades.md";
        found.push(check.warning(format!("the nodes run different releases: {runs}"), fix));
    }
    if !unknown.is_empty() || releases.is_empty() {
        let nodes = if unknown.is_empty() { "the members".into() } else { node_names(&unknown) };
        found.push(check.unknown(format!("the release of {nodes} is unknown"), "Start the nodes"));
    } else if let Some(max) = supported.first().filter(|max| **max > version && survey.has_quorum())
        && !survey.needs_upgrade()
    {
        found.push(check.warning(
            format!("the cluster version is {version}, and all nodes support {max}"),
            "Run `bessemer cluster upgrade` once you no longer need to roll back",
        ));
    }
    or_else(found, check.ok(format!("{runs}; cluster version {version}")))
}

/// The warnings in a node's status that no other check covers, such as a pause.
pub fn warnings(status: &ClusterStatus) -> Vec<Finding> {
    let is_unhealthy = status.health() != Health::Healthy;
    let others = status.warnings.iter().skip(usize::from(is_unhealthy));
    let fix = "See `bessemer cluster status`";
    let others = others.filter(|text| !text.starts_with("log time is "));
    let mut found: Vec<_> =
        others.map(|it| Check::CLUSTER.quoting(Status::Warning, it, fix)).collect();
    if status.disk_low {
        found.push(Check::CLUSTER.failure(
            "submits and posts are refused, because disks are below their low-water mark",
            crate::machine::FULL_DISK_FIX,
        ));
    }
    found
}
