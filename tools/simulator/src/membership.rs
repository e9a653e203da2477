//! Changes of membership under way: joined, left, replaced, handed over; and what is left of them
//! when the faults are over.
//!
//! Not here: how a change is made (`replica`). A change whose answer was lost may yet happen: after
//! the heal the leader's own word decides who belongs.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::consensus::{ClusterStatus, Consensus, MembershipChange};

use crate::cluster::Cluster;
use crate::node::member;
use crate::runtime::Life;
use crate::seed::Rng;

/// A change waits for the new node to catch up.
const PATIENCE: Duration = Duration::from_secs(15);
/// New nodes per run, at most.
const ADDED_MAX: u64 = 3;

/// The node that thinks it leads the first group with the highest term.
pub fn leader(cluster: &Cluster) -> Option<ClusterStatus> {
    leader_of(cluster, 0)
}

fn leader_of(cluster: &Cluster, group: usize) -> Option<ClusterStatus> {
    let leading = cluster.doors.statuses(group).into_iter().map(|(_, status)| status);
    leading.filter(|status| status.leader == Some(status.me)).max_by_key(|status| status.term)
}

/// The members of a group, and whether each votes.
type Members = BTreeSet<(NodeId, bool)>;

/// What the leader of each group says of its members; `None` while one has no leader.
fn members(cluster: &Cluster) -> Option<Vec<Members>> {
    let said = (0..cluster.settings.groups).map(|group| leader_of(cluster, group));
    let members = |status: ClusterStatus| -> Members {
        status.members.iter().map(|member| (member.node, member.voter)).collect()
    };
    said.map(|status| status.map(members)).collect()
}

/// Asks the leader for `change`, and goes on.
pub fn ask(cluster: &Cluster, change: MembershipChange, patience: Duration) {
    if let Some(leader) = leader(cluster) {
        ask_of(cluster, leader.me, change, patience);
    }
}

/// Asks the leader of each group to hand over to `to`, and goes on.
pub fn hand_over(cluster: &Cluster, to: NodeId, patience: Duration) {
    for group in 0..cluster.settings.groups {
        if let Some(leader) = leader_of(cluster, group) {
            let change = MembershipChange::Transfer { to };
            ask_in(cluster, (leader.me, group), change, patience);
        }
    }
}

/// Asks `node` for `change`, and goes on.
pub fn ask_of(cluster: &Cluster, node: NodeId, change: MembershipChange, patience: Duration) {
    ask_in(cluster, (node, 0), change, patience);
}

fn ask_in(
    cluster: &Cluster,
    (node, group): (NodeId, usize),
    change: MembershipChange,
    patience: Duration,
) {
    let Some(door) = cluster.doors.door(node) else { return };
    let cluster = cluster.clone();
    let joins = matches!(change, MembershipChange::Join { .. });
    if matches!(change, MembershipChange::Leave { .. }) {
        cluster.note_leaving();
    }
    cluster.sim.clone().spawn(Life::HARNESS, async move {
        let asked = format!("{change:?}");
        let hands_over = matches!(change, MembershipChange::Transfer { to } if to != node);
        let call = cluster.doors.call(door, patience, move |node| {
            Box::pin(
                async move { node.replicas()[group].change_membership(change, patience).await },
            )
        });
        let result = call.await;
        let done = result == Some(Ok(()));
        if hands_over && done {
            cluster.witness.transferred();
        }
        if joins && done {
            cluster.note_joined();
        }
        cluster.sim.note(format_args!("membership {asked}: {result:?}"));
    });
}

/// Replaces every member whose disks were harmed, as an operator would. False when that was not
/// done before `limit` (true time).
pub async fn repair(cluster: &Cluster, limit: Duration) -> bool {
    loop {
        let groups = members(cluster).unwrap_or_default();
        let is_in = |members: &Members, node: NodeId| members.iter().any(|(one, _)| *one == node);
        let is_member =
            |node: &NodeId| groups.is_empty() || groups.iter().any(|group| is_in(group, *node));
        let damaged: Vec<NodeId> = cluster.damaged();
        let (left, gone): (Vec<NodeId>, Vec<NodeId>) = damaged.into_iter().partition(is_member);
        gone.into_iter().for_each(|node| cluster.retire(node));
        if left.is_empty() {
            return true;
        }
        if cluster.sim.now() > limit {
            return false;
        }
        // The other groups follow the first, each in its time.
        let in_first = |node: &&NodeId| groups.first().is_some_and(|first| is_in(first, **node));
        if let Some(old) = left.iter().find(in_first) {
            let node = cluster.add();
            let reached = member(node);
            let (peer_address, http_address) = (reached.peer_address, reached.http_address);
            let change =
                MembershipChange::Replace { old: *old, new: node, peer_address, http_address };
            ask(cluster, change, PATIENCE);
            cluster.sim.sleep(PATIENCE).await;
        }
        cluster.sim.sleep(Duration::from_millis(500)).await;
    }
}

/// Begins one change, drawn by chance. A new machine is added for it where one is needed.
pub async fn change(cluster: &Cluster, rng: &mut Rng) {
    let Some(status) = leader(cluster) else { return };
    let voters: Vec<NodeId> =
        status.members.iter().filter(|member| member.voter).map(|member| member.node).collect();
    let newest = cluster.nodes().last().map_or(0, |node| node.0);
    let may_add = newest < cluster.settings.nodes + ADDED_MAX;
    if voters.is_empty() || !may_add && voters.len() <= 3 {
        return;
    }
    let damaged: Vec<NodeId> =
        cluster.damaged().into_iter().filter(|node| voters.contains(node)).collect();
    if !may_add && !damaged.is_empty() {
        return;
    }
    let old = if damaged.is_empty() { *rng.pick(&voters) } else { *rng.pick(&damaged) };
    if damaged.is_empty() && (!may_add || voters.len() > 3 && rng.chance(400_000)) {
        return ask(cluster, MembershipChange::Leave { node: old }, PATIENCE);
    }
    let node = cluster.add();
    // Its process is up in most runs by then; a change that meets a dead node must cope as well.
    cluster.sim.sleep(Duration::from_millis(rng.below(300))).await;
    let reached = member(node);
    let (peer_address, http_address) = (reached.peer_address, reached.http_address);
    let change = if !damaged.is_empty() || rng.chance(600_000) {
        MembershipChange::Replace { old, new: node, peer_address, http_address }
    } else {
        MembershipChange::Join { node, peer_address, http_address }
    };
    ask(cluster, change, PATIENCE);
}

/// Waits until the members have not changed for a while, and are the same in all groups, then retires
/// every other node. False when there was no such moment before `limit` (true time).
pub async fn settle(cluster: &Cluster, limit: Duration) -> bool {
    let quiet = Duration::from_secs(20);
    let mut seen: Option<(Members, Duration)> = None;
    while cluster.sim.now() < limit {
        let now = cluster.sim.now();
        let same = members(cluster).and_then(|mut groups| {
            let first = groups.swap_remove(0);
            let voters = |of: &Members| of.iter().copied().filter(|(_, votes)| *votes).collect();
            let wanted: Members = voters(&first);
            groups.iter().all(|group| voters(group) == wanted).then_some(first)
        });
        match (same, &seen) {
            (Some(members), Some((known, since))) if members == *known => {
                if now - *since > quiet {
                    let keep: BTreeSet<NodeId> = members.iter().map(|(node, _)| *node).collect();
                    let others = cluster.nodes().into_iter().filter(|node| !keep.contains(node));
                    others.for_each(|node| cluster.retire(node));
                    return true;
                }
            }
            (Some(members), _) => seen = Some((members, now)),
            (None, _) => seen = None,
        }
        cluster.sim.sleep(Duration::from_millis(100)).await;
    }
    false
}
