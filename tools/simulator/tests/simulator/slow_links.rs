//! Clusters that start, fail over and restart on slow links, with the default timeouts.

use std::time::Duration;

use bessemer_history::event::{Answer, Op};
use bessemer_model::{Millis, NodeId};
use bessemer_seam::consensus::Consensus;
use bessemer_simulator::cluster::{Cluster, Death, Settings};
use bessemer_simulator::membership;
use bessemer_simulator::run::Plan;
use bessemer_simulator::runtime::{Life, Sim, SimRuntime};
use bessemer_simulator::trace::TraceTo;
use bessemer_simulator::workload::Workload;
use bessemer_simulator::world::links::Link;
use openraft_rt::{AsyncRuntime, Oneshot as _, OneshotSender};

type Oneshot = <SimRuntime as AsyncRuntime>::Oneshot;

const SECOND: Duration = Duration::from_secs(1);

/// Starts three nodes on `link`, kills the leader, and later cuts all power. Within `settle` of
/// each event, in virtual time, all nodes serve without errors or further elections.
fn survives(link: Link, election_ms: (u64, u64), settle: Duration) {
    for seed in 0..3 {
        let mut runtime = SimRuntime::with_seed(seed, TraceTo::Hash);
        let sim = runtime.sim();
        runtime.block_on(async move {
            let context = format!("seed {seed}, {link:?}");
            let (nodes, groups, slots) = (3, 1, 0);
            let (log_bytes_max, base) = (4 << 20, Plan::of(1).settings);
            let settings =
                Settings { nodes, groups, slots, link, election_ms, log_bytes_max, ..base };
            // A leader whose clock is off would hand over.
            let cluster = Cluster::new(&sim, Settings { wall_off_ms_max: 0, ..settings });
            sim.spawn(Life::HARNESS, cluster.clone().supervise());
            sim.sleep(settle).await;
            let first = membership::leader(&cluster).unwrap_or_else(|| panic!("{context}"));
            assert!(first.term <= 3, "{} elections at the first start: {context}", first.term);
            let (workload, mut rng) = (Workload::new(&cluster, u64::MAX), sim.fork_rng());
            let set_up = SimRuntime::timeout(10 * settle, Box::pin(workload.set_up(&mut rng)));
            assert!(set_up.await.is_ok(), "{context}");
            serves(&sim, &cluster, &workload, &cluster.nodes(), &context).await;
            assert_eq!(membership::leader(&cluster).map(|now| now.term), Some(first.term));

            cluster.kill(first.me, Death::Power, 1_000 * SECOND);
            sim.sleep(settle).await;
            let rest: Vec<_> = cluster.nodes().into_iter().filter(|n| *n != first.me).collect();
            serves(&sim, &cluster, &workload, &rest, &format!("failover, {context}")).await;

            rest.iter().for_each(|node| cluster.kill(*node, Death::Power, SECOND));
            cluster.start_all_soon();
            // The old leader has to catch up, too.
            sim.sleep(2 * settle).await;
            let context = format!("restart, {context}");
            serves(&sim, &cluster, &workload, &cluster.nodes(), &context).await;
        });
    }
}

/// Every post and linearizable read through each of `nodes` succeeds, in one term.
async fn serves(sim: &Sim, cluster: &Cluster, workload: &Workload, nodes: &[NodeId], what: &str) {
    let term = || membership::leader(cluster).map(|status| status.term);
    let before = term();
    for node in nodes.iter().cycle().take(12) {
        let (uids, delay) = (vec![workload.uid()], Millis::ZERO);
        let post = Op::Post { queue: 0, uids, delay, key: None, keyed: false };
        let answer = workload.call(*node, post, None, None).await;
        assert!(matches!(answer, Answer::Posted(_)), "{answer:?} from {node}: {what}");
        let replica = cluster.doors.door(*node).expect("the node runs").node.replicas()[0].clone();
        let (done, read) = Oneshot::channel();
        let life = cluster.life(*node).expect("the node runs");
        sim.spawn(life, async move { drop(done.send(replica.barrier(10 * SECOND).await)) });
        assert_eq!(read.await.ok(), Some(Ok(())), "read from {node}: {what}");
        sim.sleep(SECOND / 4).await;
    }
    assert_eq!(term(), before, "an election without a fault: {what}");
}

#[test]
fn defaults_work_with_a_round_trip_of_up_to_60_ms() {
    for round_trip_ms in [24, 40, 60] {
        survives(Link::distant(round_trip_ms, 0), (300, 600), 4 * SECOND);
    }
}

#[test]
fn defaults_work_with_a_dns_lookup_of_500_ms() {
    for round_trip_ms in [1, 60] {
        survives(Link::distant(round_trip_ms, 500), (300, 600), 5 * SECOND);
    }
}

/// No caller waits that long, so this fails unless attempts outlive their callers.
#[test]
fn a_connection_attempt_may_take_longer_than_any_call() {
    survives(Link::distant(60, 2_000), (300, 600), 20 * SECOND);
}

#[test]
fn the_documented_settings_work_on_slower_links() {
    survives(Link::distant(150, 500), (750, 1_500), 10 * SECOND);
    survives(Link::distant(300, 500), (1_500, 3_000), 20 * SECOND);
}
