//! A follower that gets heartbeats but no entries, and clocks that disagree.

use std::sync::atomic::Ordering;

use bessemer_model::{Failure, NodeId, NotDone};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::health::Health;
use bessemer_seam::net::Channel;

use crate::agreement::plain;
use crate::nodes::{Cluster, PATIENCE, eventually, insist, post, propose};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_gets_only_heartbeats_refuses_requests_until_entries_arrive() {
    let cluster = Cluster::start(3, plain).await;
    let leader = cluster.leader().await;
    cluster.project(leader).await;
    let (stalled, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.hub.refuse(move |_, to, channel| to == NodeId(stalled) && channel == Channel::Append);
    insist(cluster.replica(leader), post("q", "missed")).await.unwrap();

    let is_stalled = || cluster.status(stalled).health == Health::NotReplicating;
    eventually("the follower to notice", || is_stalled().then_some(())).await;
    let excluded = || {
        [leader, other].iter().any(|node| cluster.status(*node).unavailable == [NodeId(stalled)])
    };
    eventually("the leader to notice", || excluded().then_some(())).await;
    for node in 1..=3 {
        let shown = || cluster.replica(node).report().members[stalled as usize - 1].health;
        eventually("all to show it", || (shown() == Health::NotReplicating).then_some(())).await;
    }
    let no_leader = Failure::NotDone(NotDone::NoLeader);
    assert_eq!(cluster.replica(stalled).barrier(PATIENCE).await, Err(no_leader.clone()));
    assert_eq!(propose(cluster.replica(stalled), post("q", "refused")).await, Err(no_leader));

    cluster.hub.refuse(|_, _, _| false);
    eventually("recovery", || cluster.status(stalled).health.is_healthy().then_some(())).await;
    insist(cluster.replica(stalled), post("q", "accepted")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_clock_is_wrong_finds_no_peer_that_agrees() {
    let cluster = Cluster::start(3, plain).await;
    let leader = cluster.leader().await;
    cluster.project(leader).await;
    let wrong = leader % 3 + 1;
    cluster.nodes[&wrong].runtime.ahead_ms.store(7_200_000, Ordering::SeqCst);
    let checks = cluster.replica(wrong).check_members().await;
    let agreeing: Vec<NodeId> =
        checks.iter().filter(|check| check.clock_agrees).map(|check| check.node).collect();
    assert_eq!(agreeing, [NodeId(wrong)]);
    let is_behind = || cluster.status(wrong).log_time_offset.0 < -7_000_000;
    eventually("the offset to show", || is_behind().then_some(())).await;
}
