//! Encoding of what format 6 added for resources, volumes and an attempt's usage.
//!
//! Memory keeps its place from format 3 in each command and row. The other resources are a field.

use bessemer_model::ProjectId;
use bessemer_model::stats::UsageTotals;
use bessemer_model::work::{
    AttemptUsage, Capabilities, Cpus, DeviceRequest, Mount, Program, Resource, Resources,
    VolumeGrant, Volumes,
};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::security::{put_list_field, take_list_field};
use crate::fault::DecodeError;

/// Tags of a code's settings.
const CPUS: u8 = 235;
const DISK_MIB: u8 = 236;
const SHM_MIB: u8 = 237;
const DEVICES: u8 = 238;
/// Also a tag of a runner's capabilities, like the following two.
const VOLUMES: u8 = 239;
const TOTAL: u8 = 235;
const TASK_MAX: u8 = 236;
/// Tags of rows: the resources besides memory, and what attempts have used.
pub(crate) const RESOURCES: u8 = 240;
pub(crate) const USAGE: u8 = 241;

fn put_amount(writer: &mut Writer, (resource, amount): &(Resource, u32)) {
    match resource {
        Resource::Memory => unreachable!("memory has a place of its own"),
        Resource::Cpu => writer.u8(1),
        Resource::Disk => writer.u8(2),
        Resource::Device(kind) => {
            writer.u8(3);
            writer.text(kind);
        }
    }
    writer.var((*amount).into());
}

fn take_amount(reader: &mut Reader<'_>) -> Result<(Resource, u32), DecodeError> {
    let resource = match reader.u8()? {
        1 => Resource::Cpu,
        2 => Resource::Disk,
        3 => Resource::Device(reader.text()?.into()),
        other => return Err(reader.unknown(other)),
    };
    Ok((resource, reader.var32()?))
}

/// Writes nothing if there is only memory.
pub(crate) fn put_beyond_memory(writer: &mut Writer, tag: u8, resources: &Resources) {
    put_list_field(writer, tag, resources.beyond_memory(), put_amount);
}

/// Adds them to `resources`, which has the memory.
pub(crate) fn take_beyond_memory(
    reader: &mut Reader<'_>,
    tag: u8,
    resources: &mut Resources,
) -> Result<(), DecodeError> {
    let amounts = take_list_field(reader, tag, take_amount)?;
    if !amounts.is_sorted_by(|a, b| a.0 < b.0) || amounts.iter().any(|(_, amount)| *amount == 0) {
        return Err(reader.malformed());
    }
    amounts.iter().for_each(|(resource, amount)| resources.set(resource, *amount));
    Ok(())
}

pub(crate) fn put_program_fields(writer: &mut Writer, program: &Program) {
    let cpus = program.cpus.map(|cpus| cpus.0);
    for (tag, value) in [(CPUS, cpus), (DISK_MIB, program.disk_mib), (SHM_MIB, program.shm_mib)] {
        writer.field(tag, value.map(u64::from), Writer::var);
    }
    put_list_field(writer, DEVICES, &program.devices, |writer, request| {
        writer.text(&request.kind);
        writer.var(request.count.into());
    });
    writer.field(VOLUMES, program.volumes.as_ref(), |writer, volumes| {
        writer.text(volumes.project.as_str());
        writer.list(&volumes.mounts, |writer, mount| {
            writer.text(&mount.volume);
            writer.text(&mount.path);
            writer.u8(mount.is_read_only.into());
        });
    });
}

pub(crate) fn take_program_fields(
    reader: &mut Reader<'_>,
    program: &mut Program,
) -> Result<(), DecodeError> {
    program.cpus = reader.field(CPUS, Reader::var32)?.map(Cpus);
    program.disk_mib = reader.field(DISK_MIB, Reader::var32)?;
    program.shm_mib = reader.field(SHM_MIB, Reader::var32)?;
    program.devices = take_list_field(reader, DEVICES, |reader| {
        Ok(DeviceRequest { kind: reader.text()?.into(), count: reader.var32()? })
    })?;
    program.volumes = reader.field(VOLUMES, |reader| {
        let project = ProjectId::new(reader.text()?);
        let mounts = reader.list(|reader| {
            let (volume, path) = (reader.text()?.into(), reader.text()?.into());
            Ok(Mount { volume, path, is_read_only: reader.flag()? })
        })?;
        Ok(Box::new(Volumes { project, mounts }))
    })?;
    Ok(())
}

pub(crate) fn put_runner_fields(writer: &mut Writer, known: &Capabilities) {
    if let Some(offered) = &known.resources {
        put_beyond_memory(writer, TOTAL, &offered.total);
        let limits = [offered.task_cpus_max.map(|cpus| cpus.0), offered.task_max.disk_mib];
        writer.field(TASK_MAX, (limits != [None; 2]).then_some(limits), |writer, limits| {
            limits.into_iter().for_each(|limit| writer.option_var(limit.map(u64::from)));
        });
    }
    writer.field(VOLUMES, known.volumes.as_ref(), |writer, grants| {
        writer.list(grants, |writer, grant| {
            writer.text(&grant.volume);
            writer.option(grant.project.as_ref(), |writer, id| writer.text(id.as_str()));
        });
    });
}

pub(crate) fn take_runner_fields(
    reader: &mut Reader<'_>,
    known: &mut Capabilities,
) -> Result<(), DecodeError> {
    if let Some(offered) = &mut known.resources {
        take_beyond_memory(reader, TOTAL, &mut offered.total)?;
        let limits = reader.field(TASK_MAX, |it| Ok([it.option_var32()?, it.option_var32()?]))?;
        if limits == Some([None; 2]) {
            return Err(reader.malformed());
        }
        let [cpus, disk_mib] = limits.unwrap_or_default();
        (offered.task_cpus_max, offered.task_max.disk_mib) = (cpus.map(Cpus), disk_mib);
    }
    known.volumes = reader.field(VOLUMES, |reader| {
        reader.list(|reader| {
            let volume = reader.text()?.into();
            Ok(VolumeGrant { volume, project: reader.option(|it| it.text().map(ProjectId::new))? })
        })
    })?;
    Ok(())
}

/// One entry per attempt, unless all of them are empty.
pub(crate) fn put_usages(writer: &mut Writer, usages: impl Iterator<Item = AttemptUsage> + Clone) {
    let has_any = usages.clone().any(|usage| !usage.is_empty());
    writer.field(USAGE, has_any.then_some(usages), |writer, usages| {
        for AttemptUsage { exit_code, peak_memory_kib, cpu_ms } in usages {
            writer.option_var(exit_code.map(u64::from));
            writer.option_var(peak_memory_kib.map(u64::from));
            writer.option_var(cpu_ms);
        }
    });
}

pub(crate) fn take_usages<'a>(
    reader: &mut Reader<'_>,
    usages: impl Iterator<Item = &'a mut AttemptUsage>,
) -> Result<(), DecodeError> {
    reader.field(USAGE, |reader| {
        let mut has_any = false;
        for usage in usages {
            let (exit_code, peak_memory_kib) = (reader.option_var32()?, reader.option_var32()?);
            *usage = AttemptUsage { exit_code, peak_memory_kib, cpu_ms: reader.option_var()? };
            has_any |= !usage.is_empty();
        }
        has_any.then_some(()).ok_or_else(|| reader.malformed())
    })?;
    Ok(())
}

pub(crate) fn put_usage_totals(writer: &mut Writer, totals: UsageTotals) {
    writer.field(USAGE, (totals.attempts > 0).then_some(totals), |writer, totals| {
        let UsageTotals { attempts, memory_kib, memory_kib_max, cpu_ms, run_ms } = totals;
        for number in [attempts, memory_kib, memory_kib_max, cpu_ms, run_ms] {
            writer.var(number);
        }
    });
}

pub(crate) fn take_usage_totals(reader: &mut Reader<'_>) -> Result<UsageTotals, DecodeError> {
    let totals = reader.field(USAGE, |reader| {
        let attempts = Some(reader.var()?).filter(|count| *count > 0);
        Ok(UsageTotals {
            attempts: attempts.ok_or_else(|| reader.malformed())?,
            memory_kib: reader.var()?,
            memory_kib_max: reader.var()?,
            cpu_ms: reader.var()?,
            run_ms: reader.var()?,
        })
    })?;
    Ok(totals.unwrap_or_default())
}
