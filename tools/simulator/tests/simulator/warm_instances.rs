//! The real runner and dispatcher keep, replace and stop the instances of a simulated backend.

use std::time::Duration;

use bessemer_model::{NodeId, RunnerId};
use bessemer_service::Caller;
use bessemer_simulator::cluster::Cluster;
use bessemer_simulator::faults::Fault;
use bessemer_simulator::proofs::{self, Proofs};
use bessemer_simulator::run::{Plan, run};
use bessemer_simulator::runtime::{Life, SimRuntime};
use bessemer_simulator::tasks::until_known;
use bessemer_simulator::trace::TraceTo;
use bessemer_simulator::warm::{self, Instance};
use bessemer_simulator::workload::Workload;
use bessemer_simulator::world::links::Link;
use openraft_rt::AsyncRuntime;

const SEEDS_MAX: u64 = 10;

/// Waits for one instance of `revision` on each of `nodes`, and no other. None may start later.
async fn expect(workload: &Workload, revision: u32, nodes: &[NodeId]) {
    let is_expected = |idle: &[Instance]| {
        let has_one = |node| idle.iter().any(|it| (it.node, it.revision) == (node, revision));
        idle.len() == nodes.len() && nodes.iter().copied().all(has_one)
    };
    assert_eq!(warm::wait_for(workload, is_expected).await, Ok(()), "{revision} on {nodes:?}");
    let before = workload.record.warm.proofs();
    // Longer than a lease.
    workload.sim.sleep(Duration::from_secs(12)).await;
    assert_eq!(workload.record.warm.proofs(), before, "{revision} on {nodes:?}");
}

#[test]
fn none_is_left_after_replacement_drain_lease_loss_or_deletion() {
    let mut runtime = SimRuntime::with_seed(1, TraceTo::Hash);
    let sim = runtime.sim();
    runtime.block_on(async move {
        let mut settings = Plan::of(1).with_task_clients(1).settings;
        (settings.nodes, settings.groups) = (3, 1);
        let (cluster, rng) = (Cluster::new(&sim, settings), &mut sim.fork_rng());
        sim.spawn(Life::HARNESS, cluster.clone().supervise());
        let workload = Workload::new(&cluster, u64::MAX);
        workload.set_up(rng).await;
        let all = cluster.nodes();
        let (first, others) = (all[0], &all[1..]);

        let (_, revision) = warm::deploy(&workload, 0, 1, rng).await.unwrap();
        expect(&workload, revision, &all).await;
        let (_, revision) = warm::deploy(&workload, 0, 1, rng).await.unwrap();
        expect(&workload, revision, &all).await;

        for (drained, nodes) in [(true, others), (false, &all[..])] {
            let changed = until_known(&workload, rng, move |service| {
                Box::pin(async move {
                    service.drain_runner(Caller::admin(), &RunnerId::of_node(first), drained).await
                })
            });
            changed.await.unwrap();
            expect(&workload, revision, nodes).await;
        }

        let links = others.iter().flat_map(|other| [(first, *other), (*other, first)]);
        let partition = cluster.net.trouble("cut", links.collect(), Link::cut());
        expect(&workload, revision, others).await;
        drop(partition);
        expect(&workload, revision, &all).await;

        let left = warm::wait_for(&workload, <[_]>::is_empty).await;
        assert_eq!(left.unwrap_err().len(), 3, "the check reports instances that remain");
        warm::delete(&workload, 0, rng).await;
        expect(&workload, revision, &[]).await;
        assert!(sim.panics().is_empty());
    });
}

#[test]
fn tasks_run_on_instances_under_faults() {
    let mut all = Proofs::new();
    for seed in 0..SEEDS_MAX {
        let (kinds, plan) = (vec![Fault::KillOne], Plan::of(seed).with_task_clients(3));
        let plan = Plan { warm: true, remote: true, upgrade: false, clients: 1, kinds, ..plan };
        let report = run(&plan, TraceTo::Hash);
        assert_eq!(report.complaints(), [""; 0], "seed {seed}");
        proofs::add(&mut all, &report.proofs);
        if proofs::OF_INSTANCES.iter().all(|name| all.get(name).is_some_and(|times| *times > 0)) {
            return;
        }
    }
    panic!("one of {:?} never happened: {all:#?}", proofs::OF_INSTANCES);
}
