//! A project that floods all nodes, and a neighbor at one of them.

use bessemer_model::{ProjectId, Request};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::state_store::StateStore;
use futures_util::future::join_all;

use crate::agreement::plain;
use crate::nodes::{Cluster, PATIENCE, eventually, insist, post, request};

/// There is no such project: its posts go through the log and leave nothing behind.
const FLOOD: &str = "flood";

/// Never ends.
async fn flood(cluster: &Cluster) {
    let client = async |node| {
        loop {
            let large = request(post("q", vec![0; 60 << 10]));
            let large = Request { project: ProjectId::new(FLOOD), ..large };
            let _ = cluster.replica(node).propose(large, PATIENCE).await;
            tokio::task::yield_now().await;
        }
    };
    join_all((0..48).map(|number| client(1 + number % 3))).await;
}

/// Asks node 1; never ends.
async fn neighbor(cluster: &Cluster) {
    loop {
        insist(cluster.replica(1), post("q", "a")).await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
}

fn is_held(cluster: &Cluster, node: u64) -> bool {
    cluster.replica(node).is_held(&ProjectId::new(FLOOD))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_is_held_also_where_it_has_no_neighbor_until_that_has_gone() {
    let cluster = Cluster::start(3, plain).await;
    cluster.project(cluster.leader().await).await;
    let is_held = |node| is_held(&cluster, node);
    let story = async {
        tokio::select! {
            () = neighbor(&cluster) => {}
            () = eventually("holds", || [2, 3].into_iter().all(is_held).then_some(())) => {}
        }
        eventually("their end", || (![1, 2, 3].into_iter().any(is_held)).then_some(())).await;
    };
    tokio::select! {
        () = flood(&cluster) => {}
        () = story => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_state_is_flushed_for_its_age_also_while_a_flood_is_held() {
    let cluster = Cluster::start(3, |options| {
        options.flush_every_ms = 50;
        (options.flush_every_bytes, options.snapshot_every_bytes) = (u64::MAX, u64::MAX);
    })
    .await;
    cluster.project(cluster.leader().await).await;
    let durable_rows = || cluster.disks[&1].state.crash().open().unwrap().dump().len();
    // Of the looks in a row that have found it held: the rows at the last, and how often they had grown.
    let seen = std::cell::Cell::new((usize::MAX, 0));
    let three_flushes = || {
        let ((before, times), rows) = (seen.get(), durable_rows());
        let times = if is_held(&cluster, 1) { times + u32::from(rows > before) } else { 0 };
        seen.set((rows, times));
        (times == 3).then_some(())
    };
    tokio::select! {
        () = flood(&cluster) => {}
        () = neighbor(&cluster) => {}
        () = eventually("flushes", three_flushes) => {}
    }
}
