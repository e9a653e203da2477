//! A project that floods all nodes, and a neighbor at one of them.

use bessemer_model::{ProjectId, Request};
use bessemer_seam::consensus::Consensus;
use futures_util::future::join_all;

use crate::agreement::plain;
use crate::nodes::{Cluster, PATIENCE, eventually, insist, post, request};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_is_held_also_where_it_has_no_neighbor_until_that_has_gone() {
    let cluster = Cluster::start(3, plain).await;
    cluster.project(cluster.leader().await).await;
    let flood = ProjectId::new("flood");
    let client = async |node| {
        loop {
            // There is no such project: its posts go through the log and leave nothing behind.
            let large = Request { project: flood.clone(), ..request(post("q", vec![0; 60 << 10])) };
            let _ = cluster.replica(node).propose(large, PATIENCE).await;
            tokio::task::yield_now().await;
        }
    };
    let neighbor = async {
        loop {
            insist(cluster.replica(1), post("q", "a")).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    let is_held = |node| cluster.replica(node).is_held(&flood);
    let story = async {
        tokio::select! {
            () = neighbor => {}
            () = eventually("holds", || [2, 3].into_iter().all(is_held).then_some(())) => {}
        }
        eventually("their end", || (![1, 2, 3].into_iter().any(is_held)).then_some(())).await;
    };
    tokio::select! {
        _ = join_all((0..48).map(|number| client(1 + number % 3))) => {}
        () = story => {}
    }
}
