//! The limits of a machine's tasks, and the resources, volumes and devices that it offers them.

use std::path::Path;

use bessemer_model::work::{Cpus, Resource, RunnerResources, TaskLimits};
use bessemer_runner::process::{ContainerSettings, HostDevices, HostVolumes, Limits};

use super::{NodeConfig, RunnerConfig, memory};

/// The limit of a task that gets none from its code package or pool.
const DISK_BYTES_DEFAULT: u64 = 4 << 30;

fn mib(bytes: u64) -> u32 {
    u32::try_from(bytes >> 20).unwrap_or(u32::MAX)
}

/// Half of the file system that has `dir`, or will have it. The rest is left to the node's data.
fn offered_disk_bytes(dir: &Path) -> u64 {
    let dir = std::path::absolute(dir).unwrap_or_default();
    let found = dir.ancestors().find_map(|dir| rustix::fs::statvfs(dir).ok());
    found.map_or(DISK_BYTES_DEFAULT, |it| it.f_blocks.saturating_mul(it.f_frsize) / 2)
}

/// Nodes and dedicated runners have the same keys.
macro_rules! resources {
    ($config:ty) => {
        impl $config {
            /// Those of a task that requests nothing.
            pub fn task_limits(&self) -> Limits {
                let disk_bytes = Some(self.task_disk_bytes_max).filter(|bytes| *bytes > 0);
                Limits {
                    memory_bytes: memory::undeclared_bytes(self.task_memory_bytes_max),
                    processes: self.task_processes_max,
                    cpu_percent: self.task_cpu_percent_max,
                    cpu_weight: self.task_cpu_weight,
                    files: self.task_files_max,
                    disk_bytes: disk_bytes.unwrap_or(DISK_BYTES_DEFAULT),
                    cgroup: self.task_cgroup.clone(),
                }
            }

            /// For the runners of all groups together, without the devices.
            pub fn task_resources(&self) -> RunnerResources {
                let (memory_max, disk_max) = (self.task_memory_bytes_max, self.task_disk_bytes_max);
                let cores = match self.task_cpus_total {
                    0 => std::thread::available_parallelism().map_or(1, |it| it.get() as u32),
                    given => given,
                };
                let total = [
                    (
                        Resource::Memory,
                        mib(memory::offered_bytes(memory_max, self.task_memory_total_bytes)),
                    ),
                    (Resource::Cpu, cores.saturating_mul(Cpus::ONE.0)),
                    (Resource::Disk, mib(offered_disk_bytes(&self.data_dir))),
                ];
                let [memory_mib, disk_mib] =
                    [memory_max, disk_max].map(|bytes| (bytes > 0).then(|| mib(bytes)));
                let millicpus = u32::try_from(self.task_cpu_percent_max.saturating_mul(10));
                RunnerResources {
                    total: total.into_iter().collect(),
                    task_max: TaskLimits { memory_mib, disk_mib },
                    task_cpus_max: millicpus.ok().filter(|it| *it > 0).map(Cpus),
                }
            }

            /// Reads `task_volumes` and `task_devices`. The error is for the operator.
            pub fn task_equipment(&self) -> Result<(HostVolumes, HostDevices), String> {
                let (volumes, devices) = (&self.task_volumes.0, &self.task_devices.0);
                if self.container_engine.is_empty() && volumes.len() + devices.len() > 0 {
                    return Err("task_volumes and task_devices need container_engine".to_owned());
                }
                let volumes = HostVolumes::parse(volumes.iter().map(String::as_str));
                let volumes = volumes.map_err(|why| format!("task_volumes: {why}"))?;
                let data_dir = std::path::absolute(&self.data_dir).ok();
                if let Some(name) = data_dir.and_then(|dir| volumes.overlapping(&dir)) {
                    return Err(format!("task_volumes: {name} overlaps data_dir"));
                }
                let devices = HostDevices::parse(devices.iter().map(String::as_str));
                Ok((volumes, devices.map_err(|why| format!("task_devices: {why}"))?))
            }

            /// Warnings about the volumes and devices that the machine lacks now.
            pub fn absent_equipment(&self) -> Vec<String> {
                let (volumes, devices) = self.task_equipment().unwrap_or_default();
                [volumes.absences(), devices.absences()].concat()
            }

            /// `None` without `container_engine`. The error is for the operator.
            pub fn task_containers(&self) -> Result<Option<ContainerSettings>, String> {
                let (volumes, devices) = self.task_equipment()?;
                let (engine, archives) = (&self.container_engine, &self.container_images_dir);
                let Some(mut containers) = self.container_images.containers(engine, archives)?
                else {
                    return Ok(None);
                };
                containers.allows_insecure = self.insecure_container_engine;
                containers.disk_percent_max = self.container_disk_percent_max;
                containers.credential_helpers =
                    self.container_credential_helpers.credential_helpers()?;
                containers.idle_max = std::time::Duration::from_millis(self.container_idle_ms_max);
                (containers.volumes, containers.devices) = (volumes, devices);
                Ok(Some(containers))
            }
        }
    };
}

resources!(NodeConfig);
resources!(RunnerConfig);
