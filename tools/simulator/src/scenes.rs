//! Scenes: faults in an order that chance alone hardly ever finds, each after an incident.
//!
//! Not here: when one begins (`faults.rs`). A scene runs from its first step to its last; plans by
//! chance seldom draw one.
//! Invariant: a cluster that keeps its promises keeps them through every scene.

use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::consensus::{Consensus, MembershipChange};

use crate::cluster::{Cluster, Death, Harm};
use crate::faults::links::{part, part_between};
use crate::membership::{self, ask_of};
use crate::node::member;
use crate::seed::Rng;
use crate::world::net::Trouble;

/// How often a scene looks whether its next step may come.
const LOOK: Duration = Duration::from_millis(5);
/// How long a leader may take for a change.
const CHANGE_WITHIN: Duration = Duration::from_secs(5);
/// What messages that met a scene's cut are counted as.
const STALLED: &str = "messages stalled by a scene";
/// A step that does not come within this ends the scene.
const STEP_WITHIN: Duration = Duration::from_secs(10);

/// One node is left behind; then the one with everything is cut off, and another, harmed or only
/// started anew, is a majority together with the one that was left behind.
/// Source: Jepsen's NATS suite, `part-kill`: heal to the *other* majority.
pub async fn other_majority(cluster: &Cluster, rng: &mut Rng) {
    let Some((leader, others)) = sides(cluster).await else { return };
    let [behind, harmed, ..] = others[..] else { return };
    let left_behind = isolate(cluster, behind);
    cluster.sim.sleep(Duration::from_millis(rng.between(500, 3_000))).await;
    let down = Duration::from_millis(rng.between(50, 400));
    match rng.below(5) {
        0 => cluster.kill(harmed, Death::Power, down),
        1 => cluster.harm(harmed, Harm::Wipe, down),
        2 => cluster.harm(harmed, Harm::FlipOld, down),
        3 => cluster.harm(harmed, Harm::Truncate, down),
        _ => {}
    }
    drop(left_behind);
    let _cut_off = isolate(cluster, leader);
    cluster.sim.sleep(Duration::from_millis(rng.between(2_000, 6_000))).await;
}

/// A voter's disk is slow; the one it votes for leads at once, and the voter loses power. It meets
/// the old leader first, and then the new one.
/// Source: Ongaro's thesis, 3.8: a vote that is not persisted may be cast twice in a term.
pub async fn forgotten_vote(cluster: &Cluster, rng: &mut Rng) {
    let Some((old, others)) = sides(cluster).await else { return };
    for node in &others {
        let Some(life) = cluster.life(*node) else { return };
        cluster.sim.set_blocking_ns(life, (150_000_000, 250_000_000));
    }
    let away = isolate(cluster, old);
    let led = wait(cluster, || {
        membership::leader(cluster).map(|status| status.me).filter(|leader| *leader != old)
    });
    let Some(new) = led.await else { return };
    for voter in others.into_iter().filter(|node| *node != new) {
        cluster.kill(voter, Death::Power, Duration::from_millis(rng.between(20, 100)));
    }
    drop(away);
    for one in [new, old] {
        let _away = isolate(cluster, one);
        cluster.sim.sleep(Duration::from_millis(rng.between(2_000, 4_000))).await;
    }
}

/// A leader that is cut off begins a change of the membership behind a tail of its own. The others
/// make another change at a lower index, go on, and give it a snapshot that covers both. Then it
/// and the node that was replaced stand alone: a majority only by the change that never was.
/// Source: openraft issue 1808.
pub async fn stale_member(cluster: &Cluster) {
    let Some((cut, others)) = sides(cluster).await else { return };
    if others.len() != 2 {
        return;
    }
    // A learner that has everything, so that the others' change is short.
    let fed = a_learner(cluster).await;
    if membership::leader(cluster).map(|status| status.me) != Some(cut) {
        return;
    }
    cluster.doors.set_nodes(vec![cut]);
    cluster.sim.sleep(Duration::from_secs(2)).await;
    let away = isolate(cluster, cut);
    cluster.sim.sleep(Duration::from_millis(150)).await;
    ask_of(cluster, cut, join(cluster.add()), CHANGE_WITHIN);
    let led = wait(cluster, || others.iter().copied().find(|node| leads(cluster, *node)));
    let led = led.await;
    cluster.doors.set_nodes(cluster.nodes());
    let Some(leader) = led else { return };
    let replaced = others.into_iter().find(|node| *node != leader).expect("there are two others");
    ask_of(cluster, leader, replace(replaced, fed), CHANGE_WITHIN);
    cluster.sim.sleep(Duration::from_secs(6)).await;
    // The snapshot comes in.
    drop(away);
    cluster.sim.sleep(Duration::from_secs(3)).await;
    let _apart = part(cluster, STALLED, &[cut, replaced]);
    cluster.sim.sleep(Duration::from_secs(6)).await;
}

/// The leader is left alone with a learner that has everything, while the voters are a majority.
pub async fn learner_majority(cluster: &Cluster) {
    let Some((leader, others)) = sides(cluster).await else { return };
    let learner = a_learner(cluster).await;
    let _apart = part_between(cluster, STALLED, &others, &[leader, learner]);
    cluster.sim.sleep(Duration::from_secs(5)).await;
}

/// Makes a node a learner that stays one: the change that wants more gives up before it caught up.
async fn a_learner(cluster: &Cluster) -> NodeId {
    let learner = cluster.add();
    let away = isolate(cluster, learner);
    membership::ask(cluster, join(learner), Duration::from_secs(2));
    cluster.sim.sleep(Duration::from_secs(3)).await;
    drop(away);
    cluster.sim.sleep(Duration::from_secs(2)).await;
    learner
}

fn join(node: NodeId) -> MembershipChange {
    let reached = member(node);
    let (peer_address, http_address) = (reached.peer_address, reached.http_address);
    MembershipChange::Join { node, peer_address, http_address }
}

fn replace(old: NodeId, new: NodeId) -> MembershipChange {
    let reached = member(new);
    let (peer_address, http_address) = (reached.peer_address, reached.http_address);
    MembershipChange::Replace { old, new, peer_address, http_address }
}

fn leads(cluster: &Cluster, node: NodeId) -> bool {
    let status = cluster.doors.door(node).map(|door| door.node.replicas()[0].status());
    status.is_some_and(|status| status.leader == Some(node))
}

/// The leader, and the other nodes, once there is one.
async fn sides(cluster: &Cluster) -> Option<(NodeId, Vec<NodeId>)> {
    let led = wait(cluster, || membership::leader(cluster).map(|status| status.me));
    let leader = led.await?;
    let others = cluster.nodes().into_iter().filter(|node| *node != leader).collect();
    Some((leader, others))
}

/// Waits until `look` finds something.
async fn wait<T>(cluster: &Cluster, look: impl Fn() -> Option<T>) -> Option<T> {
    let limit = cluster.sim.now() + STEP_WITHIN;
    while cluster.sim.now() < limit {
        if let Some(found) = look() {
            return Some(found);
        }
        cluster.sim.sleep(LOOK).await;
    }
    None
}

/// Nobody reaches `node`, for as long as this is held.
fn isolate(cluster: &Cluster, node: NodeId) -> Trouble {
    part(cluster, STALLED, &[node])
}
