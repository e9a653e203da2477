//! Several groups of Raft on the same nodes: one membership, leaders apart, one log.
//!
//! Not here: promises to clients, which seeds check with one group and with two (`seeds.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_history::event::{Answer, Op};
use bessemer_model::{Millis, NodeId};
use bessemer_seam::consensus::{Member, MembershipChange};
use bessemer_simulator::cluster::Cluster;
use bessemer_simulator::membership;
use bessemer_simulator::node::member;
use bessemer_simulator::run::Plan;
use bessemer_simulator::runtime::{Life, SimRuntime};
use bessemer_simulator::trace::TraceTo;
use bessemer_simulator::workload::Workload;
use openraft_rt::AsyncRuntime;

const GROUPS: usize = 3;

/// Runs `test` on three nodes in three groups, with a log that is soon purged.
fn on_three_nodes<F: Future<Output = ()>>(
    test: impl FnOnce(Cluster, std::sync::Arc<Workload>) -> F,
) {
    let mut runtime = SimRuntime::with_seed(1, TraceTo::Hash);
    let sim = runtime.sim();
    runtime.block_on(async move {
        let mut settings = Plan::of(1).settings;
        settings.nodes = 3;
        settings.groups = GROUPS;
        settings.wall_off_ms_max = 50;
        settings.segment_bytes = 64 << 10;
        settings.snapshot_every_bytes = 1 << 20;
        settings.log_bytes_max = 128 << 10;
        settings.log_bytes_keep = 128 << 10;
        let cluster = Cluster::new(&sim, settings);
        sim.spawn(Life::HARNESS, cluster.clone().supervise());
        let workload = Workload::new(&cluster, u64::MAX);
        workload.set_up(&mut sim.fork_rng()).await;
        test(cluster, workload).await;
    });
}

/// The node that leads each group, as it says itself.
fn leaders(cluster: &Cluster) -> Vec<Option<NodeId>> {
    let leader = |group| {
        let statuses = cluster.doors.statuses(group).into_iter();
        let leading = statuses.map(|(_, status)| status).filter(|one| one.leader == Some(one.me));
        leading.max_by_key(|status| status.term).map(|status| status.me)
    };
    (0..GROUPS).map(leader).collect()
}

/// Waits until each group has exactly these members, by its own leader's word.
async fn members_become(cluster: &Cluster, wanted: [u64; 3]) {
    let wanted: Vec<NodeId> = wanted.map(NodeId).into();
    let is_so = |group: usize| {
        let leader = leaders(cluster)[group];
        let statuses = cluster.doors.statuses(group);
        let led = statuses.iter().find(|(_, status)| Some(status.me) == leader);
        led.is_some_and(|(_, status)| {
            status.members.iter().map(|one| one.node).eq(wanted.iter().copied())
        })
    };
    let limit = cluster.sim.now() + Duration::from_secs(60);
    while !(0..GROUPS).all(is_so) {
        assert!(cluster.sim.now() < limit, "not the members of all groups: {wanted:?}");
        cluster.sim.sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn each_node_leads_its_share() {
    on_three_nodes(|cluster, _| async move {
        for to in [1, 2] {
            // Wherever they were: all on one node, then on another.
            membership::hand_over(&cluster, NodeId(to), Duration::from_secs(2));
            cluster.sim.sleep(Duration::from_secs(60)).await;
            let apart: BTreeSet<_> = leaders(&cluster).into_iter().flatten().collect();
            assert_eq!(apart.len(), GROUPS, "{:?}", leaders(&cluster));
        }
    });
}

#[test]
fn all_groups_take_in_who_joins_and_let_go_who_leaves() {
    on_three_nodes(|cluster, _| async move {
        cluster.sim.sleep(Duration::from_secs(60)).await;
        // It leads another group, and is told nothing more by the first one.
        let led = leaders(&cluster);
        let old = led[1].expect("the group is led");
        assert_ne!(led[0], Some(old));
        let new = cluster.add();
        let reached = member(new);
        let (peer_address, http_address) = (reached.peer_address, reached.http_address);
        let change = MembershipChange::Replace { old, new, peer_address, http_address };
        membership::ask(&cluster, change, Duration::from_secs(15));
        let mut wanted = [1, 2, 3].map(|node| if node == old.0 { new.0 } else { node });
        wanted.sort_unstable();
        members_become(&cluster, wanted).await;
    });
}

/// Seed 30026: the first group had changed all its members before another looked, and nobody who led that
/// one was told anything any more.
#[test]
fn seed_30026_members_never_change_faster_than_the_groups_follow() {
    on_three_nodes(|cluster, _| async move {
        for old in [1, 2, 3].map(NodeId) {
            let new = cluster.add();
            let limit = cluster.sim.now() + Duration::from_secs(60);
            let replaced = || {
                let first = membership::leader(&cluster);
                first.is_some_and(|first| first.members.iter().all(|member| member.node != old))
            };
            while !replaced() {
                assert!(cluster.sim.now() < limit, "{old} is not replaced");
                let Member { peer_address, http_address, .. } = member(new);
                let change = MembershipChange::Replace { old, new, peer_address, http_address };
                membership::ask(&cluster, change, Duration::from_secs(2));
                cluster.sim.sleep(Duration::from_millis(20)).await;
            }
        }
        members_become(&cluster, [4, 5, 6]).await;
    });
}

/// Seed 5176: the newest member died when the first group had it, and the others had not. They waited for it,
/// and so did everybody who wanted to replace it.
#[test]
fn seed_5176_who_dies_before_all_groups_have_it_is_replaced() {
    on_three_nodes(|cluster, _| async move {
        let first = membership::leader(&cluster).expect("there is a leader").me;
        let old = NodeId(if first == NodeId(3) { 2 } else { 3 });
        let has = |node| {
            let first = membership::leader(&cluster);
            first.is_some_and(|first| first.members.iter().any(|one| one.node == node && one.voter))
        };
        let replace = |old, new| {
            let Member { peer_address, http_address, .. } = member(new);
            let change = MembershipChange::Replace { old, new, peer_address, http_address };
            membership::ask(&cluster, change, Duration::from_secs(2));
        };
        let dies = cluster.add();
        cluster.sim.sleep(Duration::from_millis(200)).await;
        replace(old, dies);
        while !has(dies) {
            cluster.sim.sleep(Duration::from_millis(1)).await;
        }
        cluster.retire(dies);
        let new = cluster.add();
        let limit = cluster.sim.now() + Duration::from_secs(60);
        while !has(new) {
            assert!(cluster.sim.now() < limit, "{dies} is not replaced");
            replace(dies, new);
            cluster.sim.sleep(Duration::from_secs(1)).await;
        }
        let mut wanted = [1, 2, 3].map(|node| if node == old.0 { new.0 } else { node });
        wanted.sort_unstable();
        members_become(&cluster, wanted).await;
    });
}

#[test]
fn a_group_without_work_does_not_keep_the_log_of_others() {
    on_three_nodes(|cluster, workload| async move {
        let purged = |group: usize| {
            let doors = cluster.doors.statuses(group);
            doors.iter().map(|(door, _)| door.node.replicas()[group].metrics().purged.0).min()
        };
        assert_eq!(purged(0), Some(0));
        // Queue 6 is of another group's project; the first group has none.
        for _ in 0..8_000 {
            let (uids, delay) = (vec![workload.uid()], Millis::ZERO);
            let op = Op::Post { queue: 6, uids, delay, key: None, keyed: false };
            let answer = workload.call(NodeId(1), op, None, None).await;
            assert!(matches!(answer, Answer::Posted(_)), "{answer:?}");
        }
        cluster.sim.sleep(Duration::from_secs(5)).await;
        assert!(purged(0) > Some(0), "its few entries hold every segment since");
    });
}
