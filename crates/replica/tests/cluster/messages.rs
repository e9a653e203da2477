//! How many replication messages an entry takes. No heartbeat falls within a test, so a follower
//! learns of a commit only through the counted messages.

use bessemer_model::{Command, Failure, NodeId};
use bessemer_replica::ReplicaOptions;
use bessemer_seam::consensus::{Consensus, Member, MembershipChange};

use crate::nodes::{Cluster, PATIENCE, eventually, insist, member, post, reserve};

const HOUR_MS: u64 = 3_600_000;
/// Kinds of the peer protocol.
const APPEND: u8 = 4;
const APPENDED: u8 = 5;
const COMMIT: u8 = 34;

fn without_timers(options: &mut ReplicaOptions) {
    *options = options.clone().with_election_timeout(3 * HOUR_MS, 4 * HOUR_MS);
    (options.heartbeat_interval_ms, options.idle_tick_ms) = (HOUR_MS, HOUR_MS);
}

/// Node 1 leads, and the queue `q` is empty. The others join, so that no election is contested.
async fn start(options: fn(&mut ReplicaOptions)) -> Cluster {
    let mut cluster = Cluster::start(1, options).await;
    cluster.project(cluster.leader().await).await;
    for id in [2, 3] {
        cluster.boot(id, None).await;
        let Member { node, peer_address, http_address, .. } = member(id);
        let join = MembershipChange::Join { node, peer_address, http_address };
        cluster.replica(1).change_membership(join, 6 * PATIENCE).await.unwrap();
    }
    for command in [post("q", "first"), reserve("q", 1), post("other", "last")] {
        replicate(&cluster, 1, command).await;
    }
    cluster.converge().await;
    cluster.hub.take_replicated();
    cluster
}

/// Proposes through `node`, and waits until the leader has the response of each follower.
async fn replicate(cluster: &Cluster, node: u64, command: Command) {
    let result = insist(cluster.replica(node), command).await;
    assert!(matches!(result, Ok(_) | Err(Failure::Rejected(_))), "{result:?}");
    let index = Some(cluster.status(node).applied);
    let is_held = || cluster.status(1).members.iter().all(|member| member.matched >= index);
    eventually("every node to hold the entry", || is_held().then_some(())).await;
}

/// Appends, their responses and commits between the leader and nodes 2 and 3, since the last call.
fn counts(cluster: &Cluster) -> [[usize; 3]; 2] {
    let sent = cluster.hub.take_replicated();
    let count = |node, kind| sent.get(&(NodeId(node), kind)).copied().unwrap_or(0);
    [2, 3].map(|node| [APPEND, APPENDED, COMMIT].map(|kind| count(node, kind)))
}

#[tokio::test]
async fn an_entry_that_no_follower_waits_for_takes_four_messages() {
    let cluster = start(without_timers).await;
    for _ in 0..10 {
        replicate(&cluster, 1, reserve("q", 1)).await;
    }
    assert_eq!(counts(&cluster), [[10, 10, 0], [10, 10, 0]]);
    cluster.replica(3).barrier(6 * PATIENCE).await.unwrap();
    assert_eq!(cluster.status(3).applied, cluster.status(1).applied);
    assert_eq!(counts(&cluster), [[0, 0, 0], [0, 0, 1]], "a read gets the commit");
}

#[tokio::test]
async fn the_follower_that_proposed_gets_the_commit() {
    let cluster = start(without_timers).await;
    for _ in 0..10 {
        replicate(&cluster, 2, reserve("q", 1)).await;
    }
    assert_eq!(counts(&cluster), [[10, 10, 10], [10, 10, 0]]);
}

#[tokio::test]
async fn all_followers_get_the_commit_of_any_other_change_and_do_not_respond() {
    let cluster = start(without_timers).await;
    // A rejection has no effects.
    let missing = reserve("missing", 1);
    for command in [post("q", "small"), post("q", vec![0; 4096]), missing] {
        replicate(&cluster, 1, command).await;
        cluster.converge().await;
    }
    assert_eq!(counts(&cluster), [[3, 3, 3], [3, 3, 3]]);
}
