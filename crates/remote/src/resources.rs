//! Converts resources and volumes to and from their messages of `proto/bessemer/v1/runners.proto`.

use bessemer_model::ProjectId;
use bessemer_model::work::{
    Cpus, DeviceRequest, Resource, Resources, RunnerResources, TaskLimits, VolumeGrant,
};
use bessemer_wire_core::v1;

/// Everything but the memory.
pub(crate) fn amounts_of(resources: &Resources) -> v1::RunnerResources {
    let amount = |resource| Some(resources.get(&resource)).filter(|amount| *amount > 0);
    v1::RunnerResources {
        millicpus: amount(Resource::Cpu),
        disk_mib: amount(Resource::Disk),
        devices: resources.devices().map(|(kind, count)| (kind.to_owned(), count)).collect(),
    }
}

pub(crate) fn task_max_of(offered: &RunnerResources) -> v1::RunnerResources {
    let millicpus = offered.task_cpus_max.map(|cpus| cpus.0);
    v1::RunnerResources { millicpus, disk_mib: offered.task_max.disk_mib, ..Default::default() }
}

/// Each pair is the memory and the other resources.
pub(crate) fn offered(
    (memory_mib, total): (u32, v1::RunnerResources),
    (task_mib_max, task_max): (Option<u32>, v1::RunnerResources),
) -> RunnerResources {
    let plain = [
        (Resource::Memory, memory_mib),
        (Resource::Cpu, total.millicpus()),
        (Resource::Disk, total.disk_mib()),
    ];
    let devices = total.devices.into_iter().map(|(kind, n)| (Resource::Device(kind.into()), n));
    RunnerResources {
        total: plain.into_iter().chain(devices).collect(),
        task_max: TaskLimits { memory_mib: task_mib_max, disk_mib: task_max.disk_mib },
        task_cpus_max: task_max.millicpus.map(Cpus),
    }
}

pub(crate) fn devices(requested: v1::RunnerResources) -> Vec<DeviceRequest> {
    let all = requested.devices.into_iter();
    all.map(|(kind, count)| DeviceRequest { kind: kind.into(), count }).collect()
}

pub(crate) fn grants_of(grants: Vec<VolumeGrant>) -> v1::RunnerVolumes {
    let grants = grants.into_iter().map(|VolumeGrant { volume, project }| v1::RunnerVolumeGrant {
        volume: volume.into(),
        project: project.map(|id| id.to_string()),
    });
    v1::RunnerVolumes { grants: grants.collect() }
}

pub(crate) fn grants(volumes: v1::RunnerVolumes) -> Vec<VolumeGrant> {
    let grants = volumes.grants.into_iter().map(|v1::RunnerVolumeGrant { volume, project }| {
        VolumeGrant { volume: volume.into(), project: project.map(ProjectId::new) }
    });
    grants.collect()
}
