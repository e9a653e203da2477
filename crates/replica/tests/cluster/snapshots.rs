//! Snapshots: taken, kept, sent to nodes that are far behind, found again after a restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bessemer_engine::read;
use bessemer_model::{Failure, LogIndex, NodeId, NotDone, ProjectId, QueueName};
use bessemer_replica::ReplicaOptions;
use bessemer_seam::consensus::Consensus;
use bessemer_seam::kv::KvRead;
use bessemer_seam::net::Channel;
use bessemer_seam::state_store::StateStore;

use crate::nodes::{Cluster, PATIENCE, eventually, insist, post};
use crate::state::Moment;
use crate::workload::{Callers, check};

/// A snapshot every few entries, and hardly any log behind it.
fn eager(options: &mut ReplicaOptions) {
    options.snapshot_every_bytes = 20_000;
    options.log_bytes_max = 40_000;
    options.log_bytes_keep = 1_000;
    options.snapshot_chunk_bytes = 4_096;
}

/// What `eager` leaves when writing has stopped: its `log_bytes_max` where a node is behind, else
/// less than a snapshot's worth.
const HELD_BYTES_MAX: u64 = 41_000;

async fn fill(cluster: &Cluster, node: u64, queue: &str, messages: u64) {
    for number in 1..=messages {
        let body = format!("{number:0>1000}");
        insist(cluster.replica(node), post(queue, body)).await.expect("the post is applied");
    }
}

/// More entries than a leader proposes before the first of them is applied.
const ON_THEIR_WAY: u64 = 10;

fn purged(cluster: &Cluster, node: u64) -> LogIndex {
    cluster.replica(node).metrics().purged
}

/// Waits until `node` has cut its log after `index`, and holds no more than it should.
async fn until_purged(cluster: &Cluster, node: u64, index: u64) {
    let cut = || {
        let held = cluster.replica(node).metrics().log_bytes_held;
        (purged(cluster, node).0 > index && held < HELD_BYTES_MAX).then_some(())
    };
    eventually("the log to be cut", cut).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_bounded_and_a_restart_needs_no_more_than_is_kept() {
    let mut cluster = Cluster::start_with(3, eager, 1 << 16).await;
    let leader = cluster.leader().await;
    cluster.project(leader).await;
    fill(&cluster, leader, "q", 200).await;
    for node in 1..=3 {
        until_purged(&cluster, node, 50).await;
    }
    for node in 1..=3 {
        cluster.crash(node).await;
    }
    for node in 1..=3 {
        cluster.boot(node, None).await;
        assert!(cluster.replica(node).metrics().snapshot > LogIndex(50));
    }
    let leader = cluster.leader().await;
    let bodies = crate::nodes::drain(cluster.replica(leader), "q").await;
    assert_eq!(bodies.len(), 200);
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_answered_while_the_state_is_frozen_and_stay_out_of_the_map() {
    let cluster = Cluster::start_with(1, eager, 1 << 16).await;
    cluster.leader().await;
    cluster.project(1).await;
    let (replica, state) = (cluster.replica(1), &cluster.disks[&1].state);
    let size = |rows: &dyn KvRead, queue| {
        let info = read::queue_info(rows, &ProjectId::new("p"), &QueueName::new(queue));
        info.unwrap().map_or(0, |info| info.size)
    };
    state.hold_at(Some(Moment::BeforeFreeze));
    fill(&cluster, 1, "before", 30).await;
    eventually("a freeze", || state.is_held().then_some(())).await;
    fill(&cluster, 1, "meanwhile", 30).await;
    let impatient = replica.view(Duration::from_millis(20)).await;
    assert_eq!(impatient.err(), Some(Failure::NotDone(NotDone::Overloaded)));
    let map = state.open().unwrap();
    assert!(size(&map, "before") > 0 && size(&map, "meanwhile") == 0);
    let (view, ()) = tokio::join!(replica.view(PATIENCE), async { state.hold_at(None) });
    assert_eq!(size(&*view.unwrap(), "meanwhile"), 30);
    // What came meanwhile counts for the next snapshot.
    until_purged(&cluster, 1, 50).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_is_overtaken_by_the_leaders_gives_way_to_it() {
    for moment in [Moment::BeforeSeal, Moment::AfterSeal] {
        let cluster = Cluster::start_with(3, eager, 1 << 16).await;
        let leader = cluster.leader().await;
        cluster.project(leader).await;
        let slow = (1..=3).find(|node| *node != leader).expect("there are three");
        let state = &cluster.disks[&slow].state;
        state.hold_at(Some(moment));
        fill(&cluster, leader, "before", 30).await;
        eventually("its own snapshot", || state.is_held().then_some(())).await;
        cluster.hub.isolate(NodeId(slow), true);
        fill(&cluster, leader, "meanwhile", 100).await;
        until_purged(&cluster, leader, 80).await;
        cluster.hub.isolate(NodeId(slow), false);
        let snapshot = || cluster.replica(slow).metrics().snapshot;
        eventually("the leader's", || (snapshot() > LogIndex(80)).then_some(())).await;
        let installed = snapshot();
        state.hold_at(None);
        let next = || {
            assert!(snapshot() >= installed, "{moment:?}: the older one is current");
            (snapshot() > installed).then_some(())
        };
        tokio::join!(eventually("its next snapshot", next), fill(&cluster, leader, "after", 30));
        cluster.converge().await;
    }
}

/// Its files hold what was removed since, though little was written to the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_snapshot_is_replaced_though_the_log_hardly_grows() {
    let options = |options: &mut ReplicaOptions| {
        options.snapshot_every_bytes = 20_000;
        options.snapshot_ms_max = 500;
        options.snapshot_bytes_small = 10_000;
        options.snapshot_check_ms = 50;
    };
    let cluster = Cluster::start_with(3, options, 1 << 20).await;
    let leader = cluster.leader().await;
    cluster.project(leader).await;
    fill(&cluster, leader, "q", 30).await;
    for node in 1..=3 {
        let taken = || (cluster.replica(node).metrics().snapshot > LogIndex(0)).then_some(());
        eventually("a first snapshot", taken).await;
    }
    insist(cluster.replica(leader), post("q", "one more")).await.expect("applied");
    let last = cluster.replica(leader).status().applied;
    for node in 1..=3 {
        let taken = || (cluster.replica(node).metrics().snapshot >= last).then_some(());
        eventually("a snapshot of the last entry", taken).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_far_behind_gets_a_snapshot_while_writes_go_on() {
    let mut cluster = Cluster::start_with(3, eager, 1 << 16).await;
    let leader = cluster.leader().await;
    cluster.project(leader).await;
    let behind = (1..=3).find(|node| *node != leader).expect("there are three");
    cluster.stop(behind).await;
    fill(&cluster, leader, "before", 200).await;
    until_purged(&cluster, leader, 100).await;
    let others: Vec<u64> = (1..=3).filter(|node| *node != behind).collect();
    let callers = Callers::start(&cluster, &others, 4);
    cluster.boot(behind, None).await;
    let installs = || (cluster.disks[&behind].state.installs() > 0).then_some(());
    eventually("a snapshot to be installed", installs).await;
    callers.more(50).await;
    let known = callers.stop().await;
    cluster.converge().await;
    check(cluster.replica(behind), known).await;
    assert_eq!(crate::nodes::drain(cluster.replica(behind), "before").await.len(), 200);
    // It takes part from the snapshot on: leads, and restarts.
    cluster.crash(behind).await;
    cluster.boot(behind, None).await;
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_transfer_goes_on_where_it_was() {
    let mut cluster = Cluster::start_with(3, eager, 1 << 16).await;
    let leader = cluster.leader().await;
    cluster.project(leader).await;
    let behind = (1..=3).find(|node| *node != leader).expect("there are three");
    cluster.stop(behind).await;
    fill(&cluster, leader, "q", 400).await;
    until_purged(&cluster, leader, 100).await;
    let state = cluster.disks[&behind].state.clone();
    let cuts = Arc::new(AtomicUsize::new(0));
    let (hub, count) = (cluster.hub.clone(), cuts.clone());
    state.on_chunk(move |staged_bytes| {
        if staged_bytes > 20_000 && count.load(Ordering::SeqCst) < 3 {
            let cut = hub.cut(|_, _, channel| channel == Channel::Snapshot);
            count.fetch_add(cut, Ordering::SeqCst);
        }
    });
    cluster.boot(behind, None).await;
    eventually("a snapshot to be installed", || (state.installs() > 0).then_some(())).await;
    let cuts = cuts.load(Ordering::SeqCst);
    assert!(cuts > 0, "no transfer was cut");
    assert!(state.resumed_bytes() > 0, "the transfer began anew after {cuts} cuts");
    cluster.converge().await;
    assert_eq!(crate::nodes::drain(cluster.replica(behind), "q").await.len(), 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_of_a_node_that_is_overtaken_by_a_snapshot_have_unknown_outcomes() {
    let cluster = Cluster::start_with(3, eager, 1 << 16).await;
    let leader = cluster.leader().await;
    cluster.project(leader).await;
    let behind = (1..=3).find(|node| *node != leader).expect("there are three");
    // Its parts reach the leader, the leader's entries do not reach it. Nor does a snapshot yet: the log after that
    // would be kept for it, and not be cut.
    let callers = Callers::start(&cluster, &[behind], 2);
    callers.more(2).await;
    let keep_off = move |_: NodeId, to: NodeId, channel: Channel| {
        to == NodeId(behind) && matches!(channel, Channel::Append | Channel::Snapshot)
    };
    cluster.hub.refuse(keep_off);
    fill(&cluster, leader, "q", 200).await;
    until_purged(&cluster, leader, 100).await;
    cluster.hub.refuse(|_, _, _| false);
    let installs = || (cluster.disks[&behind].state.installs() > 0).then_some(());
    eventually("a snapshot to be installed", installs).await;
    let known = callers.stop().await;
    assert!(known.iter().any(|(_, known)| !known.unknown.is_empty()), "{known:?}");
    cluster.converge().await;
    check(cluster.replica(leader), known).await;
}

/// openraft's issues 1808 and 2116: snapshots that come in while entries are applied and purged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_fall_behind_again_and_again_under_load() {
    let cluster = Cluster::start_with(3, eager, 1 << 16).await;
    let leader = cluster.leader().await;
    cluster.project(leader).await;
    let callers = Callers::start(&cluster, &[1, 2, 3], 8);
    // A snapshot in memory copies all rows, and posts go on meanwhile: at full speed each round would take twice as long.
    callers.pause(Duration::from_millis(10));
    for round in 0..8u64 {
        let leader = cluster.leader().await;
        let behind = 1 + (leader + round % 2) % 3;
        cluster.hub.isolate(NodeId(behind), true);
        // Its log may reach further than what it has applied: by entries that were on their way.
        let held = LogIndex(cluster.status(leader).committed.0 + ON_THEIR_WAY);
        let moved = || (purged(&cluster, leader) > held).then_some(());
        eventually("the log to be purged", moved).await;
        cluster.hub.isolate(NodeId(behind), false);
        let target = cluster.status(leader).committed;
        let caught_up = || (cluster.status(behind).applied >= target).then_some(());
        eventually("the node to catch up", caught_up).await;
    }
    let known = callers.stop().await;
    let installs: usize = cluster.disks.values().map(|disks| disks.state.installs()).sum();
    assert!(installs >= 4, "only {installs} snapshots were installed");
    cluster.converge().await;
    check(cluster.replica(cluster.leader().await), known).await;
    for node in 1..=3 {
        assert_eq!(cluster.replica(node).failure(), None);
    }
}
