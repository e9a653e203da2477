//! Code packages that request cores, devices and a volume, and their checker.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_model::work::{
    CodeSettings, Cpus, DeviceRequest, Program, Resource, RunnerResources, Scheduling, VolumeGrant,
    Volumes,
};
use bessemer_model::{CodeName, ProjectId, RunnerId, WorkCommand};
use serde_json::json;

use super::check::Findings;
use super::history::{Event, History};
use super::runners::runner_id;
use super::{
    Client, RETRIES, RETRY_DELAY, RETRY_DELAY_MAX, RUNNER_MEMORY_MIB, new_task, pool, project,
};

const RUNNER_CORES: u32 = 3;
const RUNNER_DEVICES: u32 = 1;
const DEVICE: &str = "gpu";
const VOLUME: &str = "media";

/// What each task of a code package requests.
struct Needs {
    code: &'static str,
    cores: u32,
    devices: u32,
    has_volume: bool,
}

/// The last one needs a whole runner, so a run ends only if the others do not starve it.
const CODES: [Needs; 3] = [
    Needs { code: "accelerated", cores: 1, devices: 1, has_volume: false },
    Needs { code: "mounting", cores: 1, devices: 0, has_volume: true },
    Needs { code: "wide", cores: RUNNER_CORES, devices: 0, has_volume: false },
];

pub(super) fn offered() -> RunnerResources {
    let mut offered = RunnerResources::memory(RUNNER_MEMORY_MIB, None);
    offered.total.set(&Resource::Cpu, RUNNER_CORES * Cpus::ONE.0);
    offered.total.set(&Resource::Device(DEVICE.into()), RUNNER_DEVICES);
    offered
}

fn grants_volume(runner: &RunnerId) -> bool {
    *runner != runner_id(1, None)
}

/// Every runner has the volume, but one grants it to another project.
pub(super) fn grants(runner: &RunnerId) -> Vec<VolumeGrant> {
    let project = if grants_volume(runner) { project() } else { ProjectId::new("other") };
    vec![VolumeGrant { volume: VOLUME.into(), project: Some(project) }]
}

impl Needs {
    fn settings(&self) -> Box<CodeSettings> {
        let device = DeviceRequest { kind: DEVICE.into(), count: self.devices };
        let mount = format!("{VOLUME}:/data").parse().ok().filter(|_| self.has_volume);
        let mut settings = Box::new(CodeSettings {
            program: Program {
                command: self.code.into(),
                cpus: Some(Cpus(self.cores * Cpus::ONE.0)),
                devices: Vec::from_iter((self.devices > 0).then_some(device)),
                volumes: Volumes::new(project(), Vec::from_iter(mount)),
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
        settings.scheduling.defaults.pool = Some(pool());
        settings
    }
}

impl Client {
    /// Submits bursts of tasks until virtual time `until`.
    pub(super) async fn request_resources(mut self, until: Duration) {
        for needs in &CODES {
            let (name, settings) = (CodeName::new(needs.code), needs.settings());
            self.work(WorkCommand::PutCode { name, settings, upload: Box::default() }).await;
        }
        while self.workload.sim.now() < until {
            self.sleep(5_000).await;
            let tasks = (0..self.rng.between(3, 9)).map(|_| {
                let payload = json!({"id": self.workload.uid().to_string()});
                new_task(self.rng.pick(&CODES).code, &payload)
            });
            let tasks = tasks.collect();
            self.work(WorkCommand::SubmitTasks { tasks }).await;
        }
    }
}

/// No runner holds more than its cores and devices, or a task whose volume it does not grant.
pub(super) fn check(history: &History, findings: &mut Findings) {
    let mut running = BTreeMap::new();
    for (_, event) in &history.events {
        match event {
            Event::Started { task, runner } => {
                let code = &history.tasks[task].code;
                let Some(needs) = CODES.iter().find(|it| it.code == code) else { continue };
                running.insert(*task, (runner, needs));
                let held = running.values().filter(|(holder, _)| *holder == runner);
                let (cores, devices) =
                    held.fold((0, 0), |sum, (_, it)| (sum.0 + it.cores, sum.1 + it.devices));
                findings.count("runners' cores filled", cores == RUNNER_CORES);
                findings.count("runners' devices filled", devices == RUNNER_DEVICES);
                findings.require(cores <= RUNNER_CORES && devices <= RUNNER_DEVICES, || {
                    format!("{task} takes {runner} to {cores} cores and {devices} devices")
                });
                findings.require(!needs.has_volume || grants_volume(runner), || {
                    format!("{task} runs on {runner}, which does not grant its volume")
                });
            }
            Event::Stopped { task } => _ = running.remove(task),
            Event::RunnerLost { runner } => running.retain(|_, (holder, _)| *holder != runner),
            _ => {}
        }
    }
}
