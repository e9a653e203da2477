//! A power loss during the installation of a snapshot: the new state is durable, but the log still
//! has the entries of a deposed leader, because their truncation was not written yet.

use bessemer_log::{Log, LogOptions};
use bessemer_model::{GroupId, LogIndex, NodeId};
use bessemer_replica::{LogStore, ReplicaOptions, reseed};
use bessemer_seam::consensus::{Consensus, MembershipChange};
use bessemer_seam::state_store::StateStore;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::{Entry, EntryPayload, LogId, Vote};
use openraft_rt_tokio::TokioRuntime;

use crate::nodes::{Cluster, Driver, PATIENCE, drain, eventually, insist, post};

const FOLLOWER: u64 = 3;
const MESSAGES: usize = 60;

/// The term of the stale entries, compared with that of the snapshot's last entry.
#[derive(Clone, Copy)]
enum Term {
    Lower,
    Higher,
}

/// The leader keeps too little of its log for a follower that missed `MESSAGES` posts.
fn short_log(options: &mut ReplicaOptions) {
    options.snapshot_every_bytes = 20_000;
    options.log_bytes_max = 40_000;
    options.log_bytes_keep = 1_000;
}

/// Transfers the leadership between nodes 1 and 2, which raises the term. Returns the new leader.
async fn next_leader(cluster: &Cluster) -> u64 {
    let old = cluster.leader().await;
    let new = 3 - old;
    let transfer = MembershipChange::Transfer { to: NodeId(new) };
    cluster.replica(old).change_membership(transfer, 6 * PATIENCE).await.unwrap();
    assert_eq!(cluster.leader().await, new);
    cluster.converge().await;
    new
}

/// Gives the stopped follower uncommitted entries of `author` up to the index `end`, and the vote
/// for `leader`. The entries are blank, because a repair must not depend on what they hold.
async fn write_tail(
    cluster: &Cluster,
    author: LeaderId<u64, u64>,
    end: u64,
    leader: LeaderId<u64, u64>,
) {
    let options = LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() };
    let (log, _) = Log::open(cluster.disks[&FOLLOWER].log.clone(), options).unwrap();
    let _driver = Driver::start(log.clone());
    let group = log.group(GroupId(0));
    // openraft counts from 0, and the log from 1.
    let indexes = group.state().last.unwrap()..end;
    assert!(!indexes.is_empty());
    let blank = |index| Entry { log_id: LogId::new(author, index), payload: EntryPayload::Blank };
    let mut store = LogStore::<TokioRuntime, _>::new(group, 1 << 20);
    store.save_vote(&Vote { leader_id: leader, committed: true }).await.unwrap();
    store.blocking_append(indexes.map(blank)).await.unwrap();
}

/// The stale entries end `overhang` entries after the snapshot, or before it if that is negative.
async fn recovers(term: Term, overhang: i64) {
    let mut cluster = Cluster::start_stable(short_log).await;
    cluster.project(1).await;
    cluster.converge().await;
    let (lower, held) = (cluster.status(1).term, cluster.status(FOLLOWER).applied);
    cluster.stop(FOLLOWER).await;

    let leader = next_leader(&cluster).await;
    for number in 0..MESSAGES {
        insist(cluster.replica(leader), post("q", format!("{number:0>1000}"))).await.unwrap();
    }
    cluster.converge().await;
    // This node leads again at the end, and takes no further snapshot of so few entries.
    let applied = cluster.status(leader).applied;
    let metrics = || cluster.replica(leader).metrics();
    while metrics().snapshot < applied {
        cluster.replica(leader).take_snapshot().await.unwrap();
        tokio::task::yield_now().await;
    }
    eventually("a purge", || (metrics().purged.0 > held.0 + 10).then_some(())).await;
    let snapshot = metrics().snapshot;
    let higher = cluster.status(next_leader(&cluster).await).term;
    assert_eq!(next_leader(&cluster).await, leader);

    let author = match term {
        Term::Lower => LeaderId { term: lower, node_id: 1 },
        Term::Higher => LeaderId { term: higher, node_id: 1 },
    };
    let end = snapshot.0.checked_add_signed(overhang).unwrap();
    let current = LeaderId { term: cluster.status(leader).term, node_id: leader };
    write_tail(&cluster, author, end, current).await;

    cluster.boot_with_stalled_log(FOLLOWER).await;
    let state = cluster.disks[&FOLLOWER].state.clone();
    eventually("the snapshot's installation", || (state.installs() == 1).then_some(())).await;
    cluster.crash(FOLLOWER).await;

    assert_eq!(recoverable(&cluster), snapshot, "a recovery would apply stale entries");
    cluster.hub.isolate(NodeId(FOLLOWER), true);
    cluster.boot(FOLLOWER, None).await;
    let metrics = cluster.replica(FOLLOWER).metrics();
    assert_eq!((metrics.purged, metrics.log_bytes_held), (snapshot, 0), "the tail was kept");
    cluster.hub.isolate(NodeId(FOLLOWER), false);
    assert_eq!(drain(cluster.replica(FOLLOWER), "q").await.len(), MESSAGES);
    cluster.converge().await;
}

/// The last entry that `bessemer cluster recover` would apply on the stopped follower.
fn recoverable(cluster: &Cluster) -> LogIndex {
    let disks = &cluster.disks[&FOLLOWER];
    let options = LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() };
    let (log, _) = Log::open(disks.log.fork(), options).unwrap();
    let kv = disks.state.open().unwrap();
    reseed::inspect(&kv, &log.group(GroupId(0)), disks.data).unwrap().last
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_longer_tail_of_a_lower_term_does_not_prevent_the_start() {
    recovers(Term::Lower, 5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tail_that_ends_at_the_snapshot_is_dropped() {
    recovers(Term::Lower, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_longer_tail_of_a_higher_term_is_dropped() {
    recovers(Term::Higher, 5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shorter_tail_of_a_higher_term_is_dropped() {
    recovers(Term::Higher, -30).await;
}
