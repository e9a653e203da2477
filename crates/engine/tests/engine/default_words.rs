//! Transcript commands for a code package's defaults and declared memory.
//!
//! ```text
//! code hello pool=gpu timeout=5s memory=64     submit hello a<-/%0: inherits timeout and pool
//! sized a 100 [60]                             joins with 100 MiB, and at most 60 per task
//! resources t1   memory
//! ```

use bessemer_engine::read_work;
use bessemer_model::work::{Capabilities, RunnerMemory};
use bessemer_model::{Millis, Quota, TaskId, WorkCommand};
use bessemer_seam::kv::Kv;

use crate::words::{millis, number};
use crate::work_words;
use crate::world::World;

pub fn timeout(word: &str) -> Millis {
    Quota::default().trigger_timeout((word != "-").then(|| millis(word)))
}

pub fn offer(world: &World, runner: &str, mib: &[&str]) -> Option<WorkCommand> {
    let mut join = work_words::command(world, &["join", runner, "9", "default", "gpu"])?;
    if let WorkCommand::JoinRunner { capabilities, .. } = &mut join {
        let mut mib = mib.iter().map(|word| number(word) as u32);
        let memory = Some(RunnerMemory { total_mib: mib.next()?, task_mib_max: mib.next() });
        *capabilities = Some(Capabilities { memory, ..Capabilities::default() });
    }
    Some(join)
}

/// The task's pool and timeout, and the memory limit that its runner is given.
pub fn resources(world: &World, task: &str) -> Vec<String> {
    let (view, id) = (world.engine.kv().view(), TaskId(world.number_of(task)));
    let task = read_work::task(&view, &world.project, id).unwrap().unwrap();
    let limit = read_work::job(&view, id).unwrap().unwrap().limits.memory_mib;
    vec![format!("{} for {} with {} MiB", task.pool, task.timeout, limit.unwrap_or(0))]
}

pub fn memory(world: &World) -> Vec<String> {
    let runners = read_work::runners(&world.engine.kv().view()).unwrap();
    runners.iter().map(|runner| format!("{} {} MiB", runner.id, runner.memory_used_mib)).collect()
}
