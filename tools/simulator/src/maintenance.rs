//! An operator who drains runners and pauses tasks and pushes while faults happen.
//!
//! Not here: checks. The oracle shows that nothing starts meanwhile, and the checks of tasks, queues
//! and pushes that nothing is lost.

use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::read_work;
use bessemer_model::{ClusterCommand, Command, ProjectId, Request, RunnerId, WorkCommand};
use bessemer_seam::consensus::Consensus;

use crate::node::PATIENCE;
use crate::seed::Rng;
use crate::workload::Workload;

/// Starts drains and pauses of up to 2 s until virtual time `until`. Afterwards it goes on ending
/// them, because one whose outcome was unknown can be applied late.
pub async fn run(workload: Arc<Workload>, until: Duration, mut rng: Rng) {
    loop {
        workload.sim.sleep(Duration::from_millis(500 + rng.below(2_000))).await;
        if workload.sim.now() < until {
            let group = rng.below(workload.groups() as u64) as usize;
            let command = match rng.below(4) {
                0 => pause(Some(true), None),
                1 => pause(None, Some(true)),
                2 => drain(RunnerId::new("machine"), true),
                _ => drain(RunnerId::of_node(workload.doors.any(&mut rng)), true),
            };
            propose(&workload, &mut rng, group, command).await;
            workload.sim.sleep(Duration::from_millis(rng.below(2_000))).await;
        }
        for group in 0..workload.groups() {
            for command in undoing(&workload, &mut rng, group).await {
                propose(&workload, &mut rng, group, command).await;
            }
        }
    }
}

fn pause(tasks: Option<bool>, pushes: Option<bool>) -> Command {
    Command::Cluster(ClusterCommand::Pause { tasks, pushes })
}

fn drain(runner: RunnerId, drained: bool) -> Command {
    Command::Work(WorkCommand::DrainRunner { runner, drained })
}

/// The commands that end the pause and the drains that some node sees in `group`.
async fn undoing(workload: &Workload, rng: &mut Rng, group: usize) -> Vec<Command> {
    let Some(door) = workload.doors.door(workload.doors.any(rng)) else { return Vec::new() };
    let read = workload.doors.call(door, PATIENCE, move |node| {
        let replica: Arc<dyn Consensus> = node.replicas()[group].clone();
        Box::pin(async move { (replica.cluster(), replica.find(read_work::runners)) })
    });
    let Some((cluster, Ok(runners))) = read.await else { return Vec::new() };
    let is_paused = cluster.tasks_paused || cluster.pushes_paused;
    let resume = is_paused.then(|| pause(Some(false), Some(false)));
    let drained = runners.into_iter().filter(|runner| runner.drained);
    drained.map(|runner| drain(runner.id, false)).chain(resume).collect()
}

/// Proposes once, through any node, whatever comes of it.
async fn propose(workload: &Workload, rng: &mut Rng, group: usize, command: Command) {
    let request = Request { project: ProjectId::new(""), retry: None, origin: None, command };
    let Some(door) = workload.doors.door(workload.doors.any(rng)) else { return };
    let proposed = workload.doors.call(door, PATIENCE, move |node| {
        let replica = node.replicas()[group].clone();
        Box::pin(async move { replica.propose(request, PATIENCE).await })
    });
    drop(proposed.await);
}
