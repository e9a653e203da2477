//! openraft's issue 2116: 16,000 entries of 1 KiB a second, with snapshots and purges, ended two nodes of three within 2.5
//! minutes. A node packs its requests, and never has so many; here each is an entry of its own.
//!
//! Not here: disks and sockets, which leave two cores no time for as many. `short_log` of `tests/bench/strain.py` has those.
//!
//! With `BESSEMER_TESTS=full` as many entries as there; `--nocapture` tells how fast they came.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bessemer_model::{LogIndex, NodeId, Outcome};
use bessemer_replica::{Replica, ReplicaOptions};

use crate::nodes::{Cluster, eventually, post, propose, reserve};
use crate::world::TestWorld;

const CALLERS: usize = 256;
const POSTS_A_RESERVE: u32 = 20;

fn unpacked(options: &mut ReplicaOptions) {
    options.entry_bytes_max = 1;
    options.entries_in_flight_max = CALLERS;
    options.lane_parts_max = CALLERS;
    options.snapshot_every_bytes = 16 << 20;
    options.log_bytes_max = 32 << 20;
    options.log_bytes_keep = 1 << 20;
}

/// Posts, and takes out again what it has posted, until it is to stop. Gives how many came back.
async fn call(replica: Replica<TestWorld>, queue: String, stop: Arc<AtomicBool>) -> usize {
    let (mut bodies, mut back) = ((0..).map(|number| format!("{number:0>1024}").into_bytes()), 0);
    while !stop.load(Ordering::Relaxed) {
        let mut posted = Vec::new();
        for body in bodies.by_ref().take(POSTS_A_RESERVE as usize) {
            let outcome = propose(&replica, post(&queue, body.clone())).await;
            posted.extend(outcome.is_ok().then_some(body));
        }
        // In an election nobody knows what became of a request.
        if let Ok(Outcome::Reserved { messages }) = propose(&replica, reserve(&queue, 100)).await {
            let got: Vec<Vec<u8>> = messages.into_iter().filter_map(|one| one.body).collect();
            let is_whole = got.len() == 100 || posted.iter().all(|body| got.contains(body));
            assert!(is_whole && got.is_sorted_by(|a, b| a < b), "{queue}: lost or doubled");
            back += got.len();
        }
    }
    back
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_ends_under_many_entries_with_snapshots_and_purges() {
    let is_full = std::env::var("BESSEMER_TESTS").is_ok_and(|form| form == "full");
    let entries = if is_full { 2_400_000 } else { 50_000 };
    let cluster = Cluster::start_with(3, unpacked, 4 << 20).await;
    let first = cluster.leader().await;
    cluster.project(first).await;
    let (behind, stop, began) = (1 + first % 3, Arc::new(AtomicBool::new(false)), Instant::now());
    let caller = |number| call(cluster.replica(first).clone(), format!("q-{number}"), stop.clone());
    let callers: Vec<_> = (0..CALLERS).map(|number| tokio::spawn(caller(number))).collect();
    let applied = |node| {
        assert_eq!(cluster.replica(node).failure(), None);
        cluster.status(node).applied
    };
    while applied(first).0 < entries {
        cluster.hub.isolate(NodeId(behind), true);
        let held = LogIndex(applied(first).0 + CALLERS as u64);
        let is_purged = || (cluster.replica(first).metrics().purged > held).then_some(());
        eventually("what a follower needs to be purged", is_purged).await;
        cluster.hub.isolate(NodeId(behind), false);
        let target = LogIndex(applied(first).0 + 50_000);
        while applied(first) < target {
            let before = applied(first);
            eventually("more entries", || (applied(first) > before).then_some(())).await;
        }
        eventually("it to catch up", || (applied(behind) >= target).then_some(())).await;
    }
    let (entries, took) = (applied(first).0, began.elapsed());
    stop.store(true, Ordering::Relaxed);
    let mut back = 0;
    for caller in callers {
        back += caller.await.expect("nothing is lost");
    }
    cluster.converge().await;
    let installs = cluster.disks[&behind].state.installs();
    let per_s = entries * 1000 / took.as_millis() as u64;
    println!(r#"{{"entries": {entries}, "entries_per_s": {per_s}, "installed": {installs}}}"#);
    assert!(installs > 0 && back as u64 > entries / 2, "{back} messages came back");
}
