//! A state store whose writes stall. All nodes of a test share one runtime thread, so a write that
//! blocked it would stop everything, the test included.

use bessemer_engine::read;
use bessemer_model::{NodeId, Outcome, ProjectId, QueueName};
use bessemer_replica::ReplicaOptions;
use bessemer_seam::consensus::Consensus;

use crate::nodes::{Cluster, PATIENCE, eventually, insist, post};
use crate::state::Moment;

/// Flushes, and so writes, the state all the time.
fn writes_often(options: &mut ReplicaOptions) {
    options.flush_every_ms = 10;
}

/// Starts three nodes that have all met, and returns their leader.
async fn start(options: fn(&mut ReplicaOptions)) -> (Cluster, u64) {
    let cluster = Cluster::start_with(3, options, 4 << 20).await;
    cluster.project(cluster.leader().await).await;
    // The first handshake of two nodes needs a state write. Each link is used as its leader's.
    for node in 1..=3 {
        let leader = cluster.leader().await;
        let to = bessemer_seam::consensus::MembershipChange::Transfer { to: NodeId(node) };
        cluster.replica(leader).change_membership(to, PATIENCE).await.expect("a transfer");
        insist(cluster.replica(node), post("warm-up", "x")).await.expect("posted");
        cluster.converge().await;
    }
    let leader = cluster.leader().await;
    (cluster, leader)
}

async fn stall(cluster: &Cluster, nodes: &[u64]) {
    let states = || nodes.iter().map(|node| &cluster.disks[node].state);
    states().for_each(|state| state.hold_at(Some(Moment::BeforeWrite)));
    insist(cluster.replica(nodes[0]), post("q", "first")).await.expect("posted");
    eventually("stalled writes", || states().all(|state| state.is_held()).then_some(())).await;
}

/// Messages in queue `q`, as the node sees them without a write.
fn size(cluster: &Cluster, node: u64) -> u64 {
    let mut size = 0;
    cluster.replica(node).look(&mut |rows| {
        let info = read::queue_info(rows, &ProjectId::new("p"), &QueueName::new("q"));
        size = info.unwrap().unwrap().size;
    });
    size
}

#[tokio::test]
async fn heartbeats_elections_status_and_posts_go_on_while_all_state_writes_stall() {
    let (cluster, first) = start(writes_often).await;
    stall(&cluster, &[1, 2, 3]).await;
    cluster.hub.isolate(NodeId(first), true);
    let others: Vec<u64> = (1..=3).filter(|node| *node != first).collect();
    let serves = |node: &u64| cluster.replica(*node).metrics().serving;
    let second = eventually("a new leader", || others.iter().copied().find(serves)).await;
    for node in &others {
        let posted = insist(cluster.replica(*node), post("q", "meanwhile")).await;
        assert!(matches!(posted, Ok(Outcome::Posted { .. })), "{posted:?}");
        // Confirmed by a round of heartbeats.
        cluster.replica(*node).barrier(PATIENCE).await.expect("a quorum responds");
    }
    assert!(cluster.status(second).has_majority);
    assert_eq!(size(&cluster, others[1]), 3, "rows of the stalled write are readable");
    for node in 1..=3 {
        let state = &cluster.disks[&node].state;
        assert!(state.is_held(), "the stall lasted through all of this");
        state.hold_at(None);
    }
    let view = cluster.replica(others[1]).view(PATIENCE).await.expect("writes go on");
    let info = read::queue_info(&*view, &ProjectId::new("p"), &QueueName::new("q"));
    assert_eq!(info.unwrap().unwrap().size, 3);
}

#[tokio::test]
async fn a_follower_that_cannot_apply_keeps_replicating() {
    let (cluster, leader) = start(writes_often).await;
    let [stalled, other] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let state = &cluster.disks[&stalled].state;
    stall(&cluster, &[stalled]).await;
    // Every commit needs the stalled node from here on.
    cluster.hub.isolate(NodeId(other), true);
    // More rows than it keeps in memory, then more commits than openraft's default queue holds.
    let sizes = std::iter::repeat_n(900_000, 20).chain(std::iter::repeat_n(1, 1_200));
    for bytes in sizes {
        insist(cluster.replica(leader), post("q", vec![b'x'; bytes])).await.expect("posted");
    }
    assert!(state.is_held());
    assert!(size(&cluster, stalled) <= 21, "its memory is bounded");
    state.hold_at(None);
    eventually("it to catch up", || (size(&cluster, stalled) == 1_221).then_some(())).await;
}

#[tokio::test]
async fn a_leader_whose_stall_lasts_hands_over() {
    let (cluster, leader) = start(|options| {
        writes_often(options);
        options.state_stall_ms_max = 1_000;
    })
    .await;
    stall(&cluster, &[leader]).await;
    let moved = || cluster.status(leader).leader.filter(|new| *new != NodeId(leader));
    let new = eventually("another leader", moved).await;
    assert!(cluster.disks[&leader].state.is_held());
    cluster.leader().await;
    insist(cluster.replica(new.0), post("q", "after")).await.expect("posted");
    cluster.disks[&leader].state.hold_at(None);
}
