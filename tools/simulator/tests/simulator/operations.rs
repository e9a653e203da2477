//! Health, status and cluster versions on a simulated cluster, in virtual time.

use std::time::Duration;

use bessemer_model::{ClusterVersion, Millis, NodeId};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::{Consensus, Member, MembershipChange, MembershipError};
use bessemer_seam::health::Health;
use bessemer_service::{Caller, ClusterView, Service, ServiceError, UpgradeBlocked, Upgraded};
use bessemer_simulator::cluster::{Cluster, Death};
use bessemer_simulator::membership;
use bessemer_simulator::node::member;
use bessemer_simulator::run::Plan;
use bessemer_simulator::runtime::{Life, SimRuntime};
use bessemer_simulator::trace::TraceTo;
use bessemer_simulator::world::links::Link;
use bessemer_simulator::world::net::Trouble;
use openraft_rt::AsyncRuntime;

const GROUPS: usize = 2;
/// A cluster at this version replicates, but serves no clients.
const UNSERVED: ClusterVersion = ClusterVersion::V1;
const RELEASED: ClusterVersion = ClusterVersion::RELEASED;
const NEWEST: ClusterVersion = ClusterVersion::NEWEST;
/// A fault must be visible after this long; gRPC health watchers look once a second.
const DETECTED: Duration = Duration::from_secs(4);
const LONG: Duration = Duration::from_secs(3_600);

/// Runs `test` for several seeds on a healthy cluster whose `old` nodes run the last release.
fn on_cluster<F: Future<Output = ()>>(nodes: u64, old: &[u64], test: impl Fn(Cluster) -> F) {
    on_mixed_cluster(nodes, old, RELEASED, test);
}

/// The same with `old` nodes that support versions up to `old_max`.
fn on_mixed_cluster<F: Future<Output = ()>>(
    nodes: u64,
    old: &[u64],
    old_max: ClusterVersion,
    test: impl Fn(Cluster) -> F,
) {
    for seed in 1..=3 {
        let mut runtime = SimRuntime::with_seed(seed, TraceTo::Hash);
        let (sim, test) = (runtime.sim(), &test);
        runtime.block_on(async move {
            let mut settings = Plan::of(1).settings;
            (settings.nodes, settings.groups, settings.wall_off_ms_max) = (nodes, GROUPS, 50);
            settings.link = Link { reset_per_million: 0, ..settings.link };
            let cluster = Cluster::new(&sim, settings);
            old.iter().for_each(|node| cluster.install(NodeId(*node), old_max));
            sim.spawn(Life::HARNESS, cluster.clone().supervise());
            settle(&cluster).await;
            test(cluster).await;
        });
    }
}

fn view(cluster: &Cluster, node: NodeId) -> ClusterView {
    let door = cluster.doors.door(node).expect("the node runs");
    door.node.service().cluster_status(Caller::admin()).expect("the operator may")
}

/// Calls the service as a task of `node`.
async fn call<T: Send + 'static>(
    cluster: &Cluster,
    node: NodeId,
    call: impl for<'a> FnOnce(&'a Service) -> BoxFuture<'a, T> + Send + 'static,
) -> T {
    let door = cluster.doors.door(node).expect("the node runs");
    let called =
        cluster.doors.call(door, LONG, |node| Box::pin(async move { call(node.service()).await }));
    called.await.expect("the node responds")
}

/// The status, read as a task of `node`: openraft's instants are of the task's own node.
async fn status(cluster: &Cluster, node: NodeId) -> ClusterView {
    let read = call(cluster, node, |service| {
        Box::pin(std::future::ready(service.cluster_status(Caller::admin())))
    });
    read.await.expect("the operator may")
}

async fn health(cluster: &Cluster, node: NodeId) -> Health {
    status(cluster, node).await.groups[0].status.health
}

/// Waits until every node is healthy, and reports have gone round.
async fn settle(cluster: &Cluster) {
    cluster.sim.sleep(Duration::from_secs(8)).await;
    for node in cluster.nodes() {
        assert_eq!(status(cluster, node).await.health(), Health::Healthy, "node {node}");
    }
}

/// The leader of group 0, and the other nodes.
fn sides(cluster: &Cluster) -> (NodeId, Vec<NodeId>) {
    let leader = membership::leader(cluster).expect("there is a leader").me;
    (leader, cluster.nodes().into_iter().filter(|node| *node != leader).collect())
}

/// Drops everything that `from` sends to `to`.
fn cut(cluster: &Cluster, from: &[NodeId], to: &[NodeId]) -> Trouble {
    let on = from.iter().flat_map(|from| to.iter().map(|to| (*from, *to)));
    cluster.net.trouble("cut", on.collect(), Link::cut())
}

async fn upgrade(cluster: &Cluster, node: NodeId) -> Result<Upgraded, ServiceError> {
    call(cluster, node, |service| Box::pin(service.upgrade_cluster(Caller::admin()))).await
}

async fn blocked(cluster: &Cluster, node: NodeId) -> (Vec<NodeId>, Vec<NodeId>) {
    match upgrade(cluster, node).await {
        Err(ServiceError::UpgradeBlocked(UpgradeBlocked { too_old, unreachable, .. })) => {
            (too_old, unreachable)
        }
        other => panic!("{other:?}"),
    }
}

async fn change(cluster: &Cluster, change: MembershipChange) -> Result<(), ServiceError> {
    let leader = sides(cluster).0;
    call(cluster, leader, |service| Box::pin(service.change_membership(Caller::admin(), change)))
        .await
}

fn join(node: NodeId) -> MembershipChange {
    let Member { peer_address, http_address, .. } = member(node);
    MembershipChange::Join { node, peer_address, http_address }
}

async fn restart_with(cluster: &Cluster, node: NodeId, version: ClusterVersion) {
    cluster.install(node, version);
    cluster.kill(node, Death::Process, Duration::ZERO);
    settle(cluster).await;
}

fn assert_version(cluster: &Cluster, version: ClusterVersion) {
    for node in cluster.nodes() {
        let door = cluster.doors.door(node).expect("the node runs");
        let versions: Vec<_> =
            door.node.replicas().iter().map(|replica| replica.cluster().version).collect();
        assert_eq!(versions, [version; GROUPS], "node {node}");
    }
}

#[test]
fn the_last_of_three_nodes_is_unhealthy_until_quorum_returns() {
    on_cluster(3, &[], |cluster| async move {
        let (leader, others) = sides(&cluster);
        cluster.kill(leader, Death::Power, LONG);
        cluster.kill(others[0], Death::Power, LONG);
        cluster.sim.sleep(DETECTED).await;
        let seen = status(&cluster, others[1]).await;
        assert!(seen.groups.iter().all(|group| !group.status.health.is_healthy()), "{seen:?}");
        assert_eq!(seen.groups[0].status.leader, None);
        for (member, report) in seen.groups[0].members() {
            let expected =
                if member.node == others[1] { Health::NoLeader } else { Health::Unreachable };
            assert_eq!(report.health, expected);
        }
        cluster.start_all_soon();
        settle(&cluster).await;
    });
}

#[test]
fn a_node_that_receives_nothing_is_unhealthy_and_unavailable_for_tasks() {
    on_cluster(3, &[], |cluster| async move {
        let (leader, others) = sides(&cluster);
        let trouble = cut(&cluster, &[leader, others[0]], &[others[1]]);
        cluster.sim.sleep(DETECTED).await;
        assert_eq!(health(&cluster, others[1]).await, Health::NoLeader);
        assert_eq!(health(&cluster, others[0]).await, Health::Healthy);
        assert_eq!(view(&cluster, leader).groups[0].status.unavailable, [others[1]]);
        drop(trouble);
        settle(&cluster).await;
        assert_eq!(view(&cluster, sides(&cluster).0).groups[0].status.unavailable, []);
    });
}

#[test]
fn a_follower_of_a_leader_in_the_minority_is_unhealthy() {
    on_cluster(5, &[], |cluster| async move {
        let (leader, others) = sides(&cluster);
        others[1..].iter().for_each(|node| cluster.kill(*node, Death::Power, LONG));
        cluster.sim.sleep(DETECTED).await;
        assert_eq!(health(&cluster, leader).await, Health::NoQuorum);
        assert_ne!(health(&cluster, others[0]).await, Health::Healthy);
    });
}

#[test]
fn a_removed_member_is_unhealthy() {
    on_cluster(3, &[], |cluster| async move {
        let node = sides(&cluster).1[0];
        change(&cluster, MembershipChange::Leave { node }).await.expect("it leaves");
        cluster.sim.sleep(DETECTED).await;
        assert_eq!(health(&cluster, node).await, Health::NoLeader);
    });
}

#[test]
fn an_election_makes_the_other_nodes_unhealthy_only_briefly() {
    on_cluster(3, &[], |cluster| async move {
        let (leader, others) = sides(&cluster);
        cluster.kill(leader, Death::Power, LONG);
        let mut unhealthy = 0;
        for _ in 0..300 {
            cluster.sim.sleep(Duration::from_millis(100)).await;
            for node in &others {
                unhealthy += u32::from(!health(&cluster, *node).await.is_healthy());
            }
        }
        assert!(unhealthy <= 20, "more than a second per node: {unhealthy} samples");
    });
}

#[test]
fn every_node_shows_the_leaders_view_of_a_dead_member() {
    on_cluster(3, &[], |cluster| async move {
        let (leader, others) = sides(&cluster);
        cluster.kill(others[0], Death::Power, LONG);
        cluster.sim.sleep(Duration::from_secs(25)).await;
        for node in [leader, others[1]] {
            for group in status(&cluster, node).await.groups {
                assert_eq!(Some(group.report.reported_by), group.status.leader);
                assert_eq!(group.members().count(), 3);
                for (member, report) in group.members() {
                    let is_dead = member.node == others[0];
                    let expected = if is_dead { Health::Unreachable } else { Health::Healthy };
                    assert_eq!(report.health, expected);
                    assert_eq!(report.last_contact > Some(Millis::from_secs(20)), is_dead);
                    assert!(!is_dead || report.matched < Some(group.report.committed));
                    assert!(is_dead || report.matched.is_some());
                }
                // The idle leader writes only every 10 s.
                assert!(group.status.log_time_offset.0.abs() < 500, "{:?}", group.status);
            }
        }
    });
}

#[test]
fn a_new_cluster_starts_at_the_newest_version() {
    on_cluster(3, &[], |cluster| async move {
        assert_version(&cluster, NEWEST);
        let again = upgrade(&cluster, NodeId(2)).await.expect("nothing to do");
        assert_eq!(again, Upgraded { from: NEWEST, to: NEWEST });
    });
}

#[test]
fn a_new_cluster_with_a_node_of_the_last_release_starts_at_its_version() {
    on_cluster(3, &[3], |cluster| async move {
        assert_version(&cluster, RELEASED);
        assert_eq!(blocked(&cluster, NodeId(1)).await, (vec![NodeId(3)], vec![]));
        restart_with(&cluster, NodeId(3), NEWEST).await;
        let raised = upgrade(&cluster, NodeId(1)).await.expect("all support it");
        assert_eq!(raised, Upgraded { from: RELEASED, to: NEWEST });
    });
}

#[test]
fn a_cluster_below_the_oldest_served_version_replaces_a_member_and_upgrades_and_then_serves() {
    for from in (1..ClusterVersion::OLDEST_SERVED.0).map(ClusterVersion) {
        on_mixed_cluster(3, &[1, 2, 3], from, |cluster| async move {
            for node in cluster.nodes() {
                restart_with(&cluster, node, NEWEST).await;
            }
            // The dead member blocks the upgrade, so membership changes must work before it.
            let dead = sides(&cluster).1[0];
            cluster.kill(dead, Death::Power, LONG);
            cluster.sim.sleep(DETECTED).await;
            assert_eq!(blocked(&cluster, sides(&cluster).0).await, (vec![], vec![dead]));
            let new = cluster.add();
            cluster.sim.sleep(Duration::from_secs(1)).await;
            let Member { peer_address, http_address, .. } = member(new);
            let replace = MembershipChange::Replace { old: dead, new, peer_address, http_address };
            change(&cluster, replace).await.expect("it is replaced");
            cluster.retire(dead);
            settle(&cluster).await;
            assert_version(&cluster, from);

            let raised = upgrade(&cluster, new).await.expect("all support it");
            assert_eq!(raised, Upgraded { from, to: NEWEST });
            let created = call(&cluster, new, |service| {
                let quota = Default::default();
                Box::pin(service.create_project(Caller::admin(), None, "served", quota, None))
            });
            created.await.expect("the cluster serves");
            settle(&cluster).await;
            assert_version(&cluster, NEWEST);
            assert_eq!(cluster.accidents(), []);
        });
    }
}

#[test]
fn seed_436_a_change_that_races_with_the_upgrade_it_needs_is_audited() {
    on_mixed_cluster(3, &[3], UNSERVED, |cluster| async move {
        restart_with(&cluster, NodeId(3), NEWEST).await;
        let create = async |number: u64| {
            for _ in 0..1_000 {
                cluster.sim.sleep(Duration::from_micros(100 * number)).await;
                let created = call(&cluster, NodeId(1 + number % 3), |service| {
                    Box::pin(service.create_operator_token(Caller::admin(), "racing", None, None))
                });
                if created.await.is_ok() {
                    return;
                }
            }
        };
        let creations = futures_util::future::join_all((1..=12).map(create));
        let (raised, _) = futures_util::future::join(upgrade(&cluster, NodeId(1)), creations).await;
        raised.expect("all support it");
        let listed = call(&cluster, NodeId(1), |service| {
            Box::pin(service.audit_records(Caller::admin(), None, Vec::new(), usize::MAX))
        });
        let events = listed.await.unwrap().0.into_iter().map(|(_, record)| record.event);
        let audited =
            events.filter(|one| (&*one.action, &*one.result) == ("create_operator_token", "ok"));
        assert_eq!(audited.count(), 12);
    });
}

#[test]
fn the_version_is_raised_only_when_every_member_confirms_it() {
    on_cluster(3, &[2, 3], |cluster| async move {
        let [one, two, three] = [1, 2, 3].map(NodeId);
        assert_version(&cluster, RELEASED);
        assert_eq!(blocked(&cluster, one).await, (vec![two, three], vec![]));

        restart_with(&cluster, two, NEWEST).await;
        restart_with(&cluster, three, NEWEST).await;
        // A rollback counts at once, whatever the node reported before.
        cluster.install(three, RELEASED);
        cluster.kill(three, Death::Process, LONG);
        cluster.sim.sleep(Duration::from_secs(3)).await;
        assert_eq!(blocked(&cluster, two).await, (vec![], vec![three]));
        cluster.start_all_soon();
        settle(&cluster).await;
        assert_eq!(blocked(&cluster, two).await, (vec![three], vec![]));
        assert_version(&cluster, RELEASED);

        restart_with(&cluster, three, NEWEST).await;
        let follower = sides(&cluster).1[0];
        let raised = upgrade(&cluster, follower).await.expect("all support it");
        assert_eq!(raised, Upgraded { from: RELEASED, to: NEWEST });
        settle(&cluster).await;
        assert_version(&cluster, NEWEST);
        assert_eq!(cluster.accidents(), []);
    });
}

#[test]
fn a_learner_that_does_not_respond_blocks_the_upgrade() {
    on_cluster(3, &[3], |cluster| async move {
        restart_with(&cluster, NodeId(3), NEWEST).await;
        let learner = NodeId(9);
        membership::ask(&cluster, join(learner), Duration::from_secs(2));
        cluster.sim.sleep(Duration::from_secs(5)).await;
        assert_eq!(blocked(&cluster, NodeId(1)).await, (vec![], vec![learner]));
    });
}

#[test]
fn a_peer_of_the_last_release_is_shown_with_its_version_and_not_dialed_again_and_again() {
    on_cluster(3, &[3], |cluster| async move {
        cluster.sim.sleep(Duration::from_secs(22)).await;
        let before = cluster.net.counters().connects;
        cluster.sim.sleep(Duration::from_secs(20)).await;
        let dialed = cluster.net.counters().connects - before;
        assert!(dialed < 10, "{dialed} connections in 20 s");
        let seen = status(&cluster, NodeId(1)).await;
        let programs = seen.groups[0].members().map(|(_, report)| {
            let program = report.program.as_ref().expect("it has responded");
            (report.health, program.version.is_some(), program.cluster_version_max)
        });
        let (new, old) = ((Health::Healthy, true, NEWEST), (Health::Healthy, true, RELEASED));
        assert_eq!(programs.collect::<Vec<_>>(), [new, new, old]);
    });
}

#[test]
fn a_node_that_is_too_old_cannot_join() {
    on_cluster(3, &[], |cluster| async move {
        let assert_refused = |result: Result<(), ServiceError>| {
            let Err(ServiceError::Membership(MembershipError::NodeTooOld { .. })) = result else {
                panic!("{result:?}");
            };
            assert_eq!(membership::leader(&cluster).expect("a leader").members.len(), 3);
        };
        let node = cluster.add();
        cluster.install(node, RELEASED);
        cluster.sim.sleep(Duration::from_secs(1)).await;
        assert_refused(change(&cluster, join(node)).await);
        let Member { peer_address, http_address, .. } = member(node);
        let old = sides(&cluster).1[0];
        let replace = MembershipChange::Replace { old, new: node, peer_address, http_address };
        assert_refused(change(&cluster, replace).await);

        // It starts only after it was added as a learner.
        let late = cluster.add();
        cluster.install(late, RELEASED);
        cluster.kill(late, Death::Power, Duration::from_secs(5));
        match change(&cluster, join(late)).await {
            // The log reached it before the check did, and it stopped at the cluster version.
            Err(ServiceError::Membership(MembershipError::Unknown)) => {
                let members = membership::leader(&cluster).expect("a leader").members;
                assert!(members.iter().any(|member| member.node == late && !member.voter));
                change(&cluster, MembershipChange::Leave { node: late }).await.expect("it leaves");
            }
            result => assert_refused(result),
        }
        cluster.retire(late);

        // The first refusal did not use up the id.
        cluster.install(node, NEWEST);
        cluster.kill(node, Death::Process, Duration::ZERO);
        cluster.sim.sleep(Duration::from_secs(5)).await;
        change(&cluster, join(node)).await.expect("it joins");
    });
}

/// The node still takes the cluster for one that serves no clients and has no audit log.
#[test]
fn a_change_through_a_node_that_has_not_applied_the_upgrade_is_audited() {
    on_mixed_cluster(3, &[1, 2, 3], UNSERVED, |cluster| async move {
        for node in cluster.nodes() {
            cluster.install(node, ClusterVersion::NEWEST);
            cluster.kill(node, Death::Process, Duration::ZERO);
        }
        cluster.sim.sleep(Duration::from_secs(10)).await;
        let (leader, others) = sides(&cluster);
        let slow = Link { delay_us: (50_000, 50_001), ..Link::default() };
        let _slow = cluster.net.trouble("slow", vec![(leader, others[0])], slow);
        upgrade(&cluster, leader).await.expect("every node is new");
        let records = call(&cluster, others[0], |service| {
            Box::pin(async move {
                let (admin, quota) = (Caller::admin(), Default::default());
                service.create_project(admin, None, "audited", quota, None).await?;
                service.audit_records(admin, None, Vec::new(), 100).await
            })
        });
        let (records, _) = records.await.expect("the cluster is healthy");
        assert!(records.iter().any(|(_, one)| &*one.event.target == "audited"), "{records:?}");
    });
}

fn set_address(node: NodeId, address: &str) -> MembershipChange {
    let (peer_address, http_address) = (Some(address.to_owned()), None);
    MembershipChange::SetAddress { node, peer_address, http_address }
}

/// Asserts that every node has `address` for `moved` in every group.
async fn assert_address(cluster: &Cluster, moved: NodeId, address: &str) {
    for node in cluster.nodes() {
        for group in status(cluster, node).await.groups {
            let member = group.status.members.iter().find(|member| member.node == moved);
            assert_eq!(member.expect("it is a member").peer_address, address, "on node {node}");
        }
    }
}

#[test]
fn every_member_can_move_to_another_address() {
    on_cluster(3, &[], |cluster| async move {
        for node in cluster.nodes() {
            let address = format!("moved-{node}:7000");
            cluster.net.move_to(node, &address);
            cluster.sim.sleep(Duration::from_secs(8)).await;
            if node != sides(&cluster).0 {
                assert_ne!(health(&cluster, node).await, Health::Healthy);
                let wrong = change(&cluster, set_address(node, "mistyped:7000")).await;
                let Err(ServiceError::Membership(MembershipError::AddressUnconfirmed { .. })) =
                    wrong
                else {
                    panic!("{wrong:?}");
                };
            }
            change(&cluster, set_address(node, &address)).await.expect("it moves");
            settle(&cluster).await;
            assert_address(&cluster, node, &address).await;
        }
        // The configurations still have the old addresses.
        for node in cluster.nodes() {
            cluster.kill(node, Death::Power, Duration::from_secs(1));
        }
        settle(&cluster).await;
        assert_address(&cluster, NodeId(1), "moved-1:7000").await;
    });
}

#[test]
fn an_address_change_survives_the_loss_of_its_leader() {
    on_cluster(5, &[], |cluster| async move {
        let (leader, others) = sides(&cluster);
        let (node, address) = (others[0], "moved:7000");
        cluster.net.move_to(node, address);
        membership::ask_of(&cluster, leader, set_address(node, address), LONG);
        let has_begun = || {
            let members = membership::leader(&cluster).expect("a leader").members;
            members.iter().any(|member| member.peer_address == address)
        };
        for _ in 0..10_000 {
            if !has_begun() {
                cluster.sim.sleep(Duration::from_millis(1)).await;
            }
        }
        assert!(has_begun());
        cluster.kill(leader, Death::Power, Duration::from_secs(2));
        cluster.sim.sleep(Duration::from_secs(8)).await;
        change(&cluster, set_address(node, address)).await.expect("it can be repeated");
        settle(&cluster).await;
        assert_address(&cluster, node, address).await;
    });
}
