//! Transcript commands for a code package's defaults and requested resources.
//!
//! ```text
//! code hello pool=gpu timeout=5s memory=64     submit hello a<-/%0: inherits timeout and pool
//! sized a 100 [60]                             joins with 100 MiB, and at most 60 per task
//! equipped a cpus=4 disk=9 gpu=1 media@p       joins with these, and a volume for a project or `*`
//! resources t1   memory   requested   used t1
//! report t1.1@a/1 error exit=3 peak=2048 cpu=70
//! ```

use bessemer_engine::read_work;
use bessemer_model::work::{
    AttemptUsage, Capabilities, Cpus, Resource, RunnerResources, VolumeGrant,
};
use bessemer_model::{Millis, ProjectId, Quota, TaskId, WorkCommand};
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
        let resources = Some(RunnerResources::memory(mib.next()?, mib.next()));
        *capabilities = Some(Capabilities { resources, ..Capabilities::default() });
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
    runners
        .iter()
        .map(|runner| format!("{} {} MiB", runner.id, runner.requested.memory_mib()))
        .collect()
}

pub fn equip(world: &World, runner: &str, words: &[&str]) -> Option<WorkCommand> {
    let (mut offered, mut grants) = (RunnerResources::memory(1_000, None), Vec::new());
    for word in words {
        if let Some((volume, project)) = word.split_once('@') {
            let project = (project != "*").then(|| ProjectId::new(project));
            grants.push(VolumeGrant { volume: volume.into(), project });
            continue;
        }
        let (name, amount) = word.split_once('=').map(|(name, it)| (name, number(it) as u32))?;
        match name {
            "cpus" => offered.total.set(&Resource::Cpu, amount * Cpus::ONE.0),
            "task-cpus" => offered.task_cpus_max = Some(Cpus(amount * Cpus::ONE.0)),
            "disk" => offered.total.set(&Resource::Disk, amount),
            "task-disk" => offered.task_max.disk_mib = Some(amount),
            kind => offered.total.set(&Resource::Device(kind.into()), amount),
        }
    }
    let mut join = work_words::command(world, &["join", runner, "8"])?;
    if let WorkCommand::JoinRunner { capabilities, .. } = &mut join {
        *capabilities = Some(Capabilities {
            resources: Some(offered),
            volumes: Some(grants),
            handlers: true,
            concurrent_instances: true,
            ..Capabilities::default()
        });
    }
    Some(join)
}

pub fn requested(world: &World) -> Vec<String> {
    let runners = read_work::runners(&world.engine.kv().view()).unwrap();
    let amounts = runners.iter().flat_map(|runner| {
        runner.requested.iter().map(|(it, amount)| format!("{} {}", runner.id, it.describe(amount)))
    });
    amounts.collect()
}

pub fn usage(words: &[&str]) -> AttemptUsage {
    let value = |name| words.iter().find_map(|word| word.strip_prefix(name)).map(number);
    AttemptUsage {
        exit_code: value("exit=").map(|code| code as u32),
        peak_memory_kib: value("peak=").map(|kib| kib as u32),
        cpu_ms: value("cpu="),
    }
}

pub fn used(world: &World, task: &str) -> Vec<String> {
    let (view, id) = (world.engine.kv().view(), TaskId(world.number_of(task)));
    let attempts = read_work::task(&view, &world.project, id).unwrap().unwrap().attempts;
    let words = |AttemptUsage { exit_code, peak_memory_kib, cpu_ms }| {
        format!("exit {exit_code:?} peak {peak_memory_kib:?} cpu {cpu_ms:?}")
    };
    attempts.iter().map(|attempt| words(attempt.took.usage)).collect()
}
