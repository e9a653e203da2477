//! A code package whose tasks share instances, and its checker.
//!
//! A runner has the memory for one instance of it, so its tasks on one runner are in one slot.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_engine::{Fault, read_work};
use bessemer_model::work::{CodeSettings, LostReason, Program, Scheduling};
use bessemer_model::{CodeName, TaskId, WorkCommand};
use bessemer_seam::kv::KvRead;
use serde_json::json;

use super::check::Findings;
use super::history::{Event, History};
use super::{
    Client, RETRIES, RETRY_DELAY, RETRY_DELAY_MAX, RUNNER_MEMORY_MIB, memory_mib, new_task, pool,
    project,
};

pub const SHARED: &str = "shared";
const CONCURRENCY: u32 = 3;
const MEMORY_MIB: u32 = 320;

impl Client {
    /// Submits bursts of tasks until virtual time `until`.
    pub(super) async fn share_instances(mut self, until: Duration) {
        let mut exists = false;
        while self.workload.sim.now() < until {
            self.sleep(3_000).await;
            if !std::mem::replace(&mut exists, true) {
                self.put_shared().await;
            } else if self.rng.below(4) == 0 {
                self.change_limits(SHARED).await;
            }
            let tasks = (0..self.rng.between(2, 10)).map(|_| {
                let key = *self.rng.pick(&["", "", "a"]);
                new_task(SHARED, &json!({"id": self.workload.uid().to_string(), "key": key}))
            });
            let tasks = tasks.collect();
            self.work(WorkCommand::SubmitTasks { tasks }).await;
        }
    }

    async fn put_shared(&mut self) {
        let mut settings = Box::new(CodeSettings {
            program: Program {
                warm: true,
                instance_concurrency: Some(CONCURRENCY),
                ..Program::default()
            },
            scheduling: Scheduling {
                retries: Some(RETRIES),
                retry_delay: RETRY_DELAY,
                retry_delay_max: RETRY_DELAY_MAX,
                ..Scheduling::default()
            },
            ..CodeSettings::default()
        });
        (settings.scheduling.defaults.pool, settings.program.memory_mib) =
            (Some(pool()), Some(MEMORY_MIB));
        let name = CodeName::new(SHARED);
        self.work(WorkCommand::PutCode { name, settings, upload: Box::default() }).await;
    }
}

/// The tasks whose shared instance died, with the number of the first attempt that it happened to.
pub(super) fn deaths(
    history: &History,
    rows: &dyn KvRead,
) -> Result<BTreeMap<TaskId, usize>, Fault> {
    let mut found = BTreeMap::new();
    for (id, _) in history.tasks.iter().filter(|(_, task)| task.code == SHARED) {
        let attempts = read_work::task(rows, &project(), *id)?.map(|task| task.attempts);
        let reason = LostReason::InstanceLost.explanation();
        let index = attempts.iter().flatten().position(|it| it.lost_reason == reason);
        found.extend(index.map(|index| (*id, index + 1)));
    }
    Ok(found)
}

/// An instance keeps its concurrency and reserves its memory, and a task runs alone after a death.
pub fn check(history: &History, deaths: &BTreeMap<TaskId, usize>, findings: &mut Findings) {
    let (mut running, mut attempts) = (BTreeMap::new(), BTreeMap::<TaskId, usize>::new());
    for (_, event) in &history.events {
        match event {
            Event::Started { task, runner } => {
                running.insert(*task, runner);
                *attempts.entry(*task).or_default() += 1;
                let held = running.iter().filter(|(_, it)| **it == runner).map(|(id, _)| *id);
                let (shared, others): (Vec<TaskId>, Vec<TaskId>) =
                    held.partition(|id| history.tasks[id].code == SHARED);
                let is_apart = |id: &TaskId| deaths.get(id).is_some_and(|at| *at < attempts[id]);
                let count = shared.len() as u32;
                findings.count("shared slots filled", count == CONCURRENCY);
                findings.require(count <= CONCURRENCY, || format!("{shared:?} overfill a slot"));
                findings.count("tasks run apart", is_apart(task));
                findings.require(count == 1 || !shared.iter().any(is_apart), || {
                    format!("{shared:?} share an instance, though one of them has lost one")
                });
                let mib: u32 =
                    others.iter().filter_map(|id| memory_mib(&history.tasks[id].code)).sum();
                findings.require(count == 0 || mib + MEMORY_MIB <= RUNNER_MEMORY_MIB, || {
                    format!("{task} exceeds {runner}'s memory beside a shared slot")
                });
            }
            Event::Stopped { task } => _ = running.remove(task),
            Event::RunnerLost { runner } => running.retain(|_, holder| *holder != runner),
            _ => {}
        }
    }
}
