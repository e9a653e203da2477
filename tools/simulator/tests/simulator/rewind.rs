//! Log time that followed wrong clocks is rewound, and stays right through crashes and elections.

use std::time::Duration;

use bessemer_model::{ClusterCommand, Command, Millis, ProjectId, Request};
use bessemer_seam::consensus::Consensus;
use bessemer_simulator::cluster::{Cluster, Death};
use bessemer_simulator::membership;
use bessemer_simulator::node::PATIENCE;
use bessemer_simulator::run::Plan;
use bessemer_simulator::runtime::{ClockChange, Life, SimRuntime};
use bessemer_simulator::trace::TraceTo;
use openraft_rt::AsyncRuntime;

const AHEAD_MS: u64 = 2 * 3_600_000;
/// Longer than a restart, an election and the interval of an idle leader's ticks.
const SETTLE: Duration = Duration::from_secs(15);

async fn restart_all(cluster: &Cluster) {
    let down = Duration::from_millis(500);
    cluster.nodes().into_iter().for_each(|node| cluster.kill(node, Death::Power, down));
    cluster.sim.sleep(SETTLE).await;
}

fn jump(cluster: &Cluster, by_ms: i64) {
    for node in cluster.nodes() {
        cluster.sim.change_clock(node, ClockChange::JumpWall { by_ms });
    }
}

/// Proposes through the leader, and returns log time minus virtual time.
async fn offset_after(cluster: &Cluster, command: Command) -> u64 {
    let leader = membership::leader(cluster).expect("a leader").me;
    let request = Request { project: ProjectId::new(""), retry: None, origin: None, command };
    let door = cluster.doors.door(leader).expect("it runs");
    let log_time = cluster.doors.call(door, PATIENCE, move |node| {
        let replica = node.replicas()[0].clone();
        Box::pin(
            async move { replica.propose(request, PATIENCE).await.map(|_| replica.log_time()) },
        )
    });
    log_time.await.expect("it lives").expect("applied").0 - cluster.sim.now().as_millis() as u64
}

#[test]
fn a_rewind_outlasts_restarts_and_a_real_outage_needs_none() {
    for seed in 0..5 {
        let mut runtime = SimRuntime::with_seed(seed, TraceTo::Hash);
        let sim = runtime.sim();
        runtime.block_on(async {
            let cluster = Cluster::new(&sim, Plan::of(seed).with_task_clients(0).settings);
            sim.spawn(Life::HARNESS, cluster.clone().supervise());
            sim.sleep(SETTLE).await;
            let right = offset_after(&cluster, Command::Tick).await;
            let expect = |offset: u64, ahead_ms: u64| {
                assert!(offset.abs_diff(right + ahead_ms) < 2_000, "seed {seed}: {offset} {right}");
            };
            jump(&cluster, AHEAD_MS as i64);
            restart_all(&cluster).await;
            jump(&cluster, -(AHEAD_MS as i64));
            restart_all(&cluster).await;
            // While it is ahead, a restart does not advance it.
            let ahead_ms = offset_after(&cluster, Command::Tick).await - right;
            assert!(ahead_ms.abs_diff(AHEAD_MS) < 30_000, "seed {seed}: {ahead_ms}");

            let to = Millis(right + sim.now().as_millis() as u64);
            let rewind = Command::Cluster(ClusterCommand::RewindClock { to });
            expect(offset_after(&cluster, rewind).await, 0);
            sim.sleep(SETTLE).await;
            expect(offset_after(&cluster, Command::Tick).await, 0);
            restart_all(&cluster).await;
            expect(offset_after(&cluster, Command::Tick).await, 0);

            // An outage of 10 minutes, which is less than what was rewound.
            jump(&cluster, 600_000);
            restart_all(&cluster).await;
            expect(offset_after(&cluster, Command::Tick).await, 600_000);
            assert!(sim.panics().is_empty());
        });
    }
}
