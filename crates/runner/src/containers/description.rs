//! What the engine is told about the container of a task: its user, mounts, devices and limits.

use std::path::{Path, PathBuf};

use bessemer_model::work::Cpus;
use bessemer_seam::mutants::{self, Mutant};
use bollard::models::{
    ContainerCreateBody, DeviceMapping, DeviceRequest, HealthConfig, HostConfig, Mount,
    MountBindOptions, MountType,
};

use super::accounts::{Account, PASSWD};
use super::devices::{group_of, is_path};
use super::engine::Image;
use super::parked::Kind;
use super::user_home::{COPY_DIR, WritableHome};
use super::volumes::Bind;
use super::{Inner, image_volumes};

/// The size of `/dev/shm` without `shm_mib`, whatever the engine's own default is.
const SHM_MIB_DEFAULT: u32 = 64;

/// The `/etc/passwd` of the container whose `/mnt` is `home`, out of its worker's reach.
pub(super) fn passwd_file(home: &Path) -> PathBuf {
    home.with_file_name("passwd")
}

/// The directories of a container's `/mnt` that it also has at other paths: one for each `VOLUME`
/// of its image, and the copy of its user's home. A named volume replaces those that it covers.
pub(super) fn own_volumes(kind: &Kind, image: &Image, account: &Account) -> Vec<(PathBuf, String)> {
    let of_image = image_volumes::paths(image).enumerate();
    let of_image =
        of_image.map(|(number, path)| (format!("volumes/{number}").into(), path.clone()));
    let is_copied = !kind.writable_root && matches!(account.writable_home, WritableHome::Copy(_));
    let home = account.home.as_ref().filter(|_| is_copied);
    let is_covered =
        |path: &str| kind.attached.binds.iter().any(|it| Path::new(path).starts_with(&*it.target));
    let all = of_image.chain(home.map(|path| (COPY_DIR.into(), path.display().to_string())));
    all.filter(|(_, path)| !is_covered(path)).collect()
}

/// Not one of the engine's `binds`, in which a colon in an image's path would be read as options.
fn bind_mount(source: &Path, target: &str) -> Mount {
    Mount {
        typ: Some(MountType::BIND),
        source: Some(source.display().to_string()),
        target: Some(target.to_owned()),
        ..Mount::default()
    }
}

fn volume_mount(bind: &Bind) -> Mount {
    // Older engines would leave a file system that is mounted below a read-only one writable.
    let options = MountBindOptions { non_recursive: Some(true), ..MountBindOptions::default() };
    Mount {
        read_only: Some(bind.is_read_only),
        bind_options: bind.is_read_only.then_some(options),
        ..bind_mount(&bind.source, &bind.target)
    }
}

/// Adds devices, by their sources, and the groups that may open them.
fn with_devices(mut config: HostConfig, sources: &[String]) -> HostConfig {
    let (paths, names): (Vec<_>, Vec<_>) = sources.iter().cloned().partition(|it| is_path(it));
    let groups = paths.iter().filter_map(|path| group_of(path)).map(|gid| gid.to_string());
    config.group_add.get_or_insert_default().extend(groups);
    let mappings = paths.iter().map(|path| DeviceMapping {
        path_on_host: Some(path.clone()),
        path_in_container: Some(path.clone()),
        cgroup_permissions: Some("rw".to_owned()),
    });
    config.devices = (!paths.is_empty()).then(|| mappings.collect());
    config.device_requests = (!names.is_empty()).then(|| {
        let (driver, device_ids) = (Some("cdi".to_owned()), Some(names));
        vec![DeviceRequest { driver, device_ids, ..DeviceRequest::default() }]
    });
    config
}

/// For a container whose `/mnt` is `home`.
pub(super) fn description(
    inner: &Inner,
    kind: &Kind,
    image: &Image,
    network: String,
    home: &Path,
    account: &Account,
) -> ContainerCreateBody {
    let (limits, attached) = (&inner.limits, &kind.attached);
    let memory = i64::try_from(kind.limits.memory_bytes().unwrap_or(limits.memory_bytes))
        .unwrap_or(i64::MAX);
    // An engine refuses more than there is.
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    let millicpus = attached.cpus.map_or(limits.cpu_percent.saturating_mul(10), |it| it.0.into());
    let millicpus = millicpus.min(cores * 1_000);
    let weight = attached.cpus.map_or(1, |cpus| cpus.0.div_ceil(Cpus::ONE.0));
    let own = own_volumes(kind, image, account).into_iter();
    let mounts = own.map(|(dir, path)| bind_mount(&home.join(dir), &path));
    let mounts = mounts.chain(attached.binds.iter().map(volume_mount)).collect();
    let passwd =
        account.passwd.as_ref().map(|_| format!("{}:{PASSWD}:ro", passwd_file(home).display()));
    let uid = if mutants::on(Mutant::WorkerIsRoot) { 0 } else { account.uid };
    let home = home.display();
    // Its `/tmp` is held to the same limit, whatever the image has there.
    let mut binds = vec![inner.shim_bind(), format!("{home}:/mnt"), format!("{home}/tmp:/tmp")];
    binds.extend(passwd);
    // With NVIDIA's runtime as the engine's default, a CUDA image would ask for every GPU.
    let env = [
        "NVIDIA_VISIBLE_DEVICES=void".into(),
        format!("TASK_DEVICES={}", attached.devices.join(",")),
    ];
    let config = HostConfig {
        network_mode: Some(network),
        binds: Some(binds),
        mounts: Some(mounts),
        shm_size: Some(i64::from(attached.shm_mib.unwrap_or(SHM_MIB_DEFAULT)) << 20),
        cap_drop: (!mutants::on(Mutant::CapabilitiesKept)).then(|| vec!["ALL".to_owned()]),
        memory: Some(memory),
        memory_swap: Some(memory),
        pids_limit: i64::try_from(limits.processes)
            .ok()
            .filter(|_| !mutants::on(Mutant::ProcessesUnbounded)),
        nano_cpus: i64::try_from(millicpus * 1_000_000).ok().filter(|nanos| *nanos > 0),
        cpu_shares: i64::try_from(limits.cpu_shares() * u64::from(weight)).ok(),
        readonly_rootfs: Some(!kind.writable_root),
        group_add: Some(account.groups.iter().map(u32::to_string).collect()),
        ..inner.host_config()
    };
    ContainerCreateBody {
        image: Some(image.id.clone()),
        user: Some(format!("{uid}:{}", account.gid)),
        entrypoint: Some(inner.shim_words(&["init", "boxed"])),
        cmd: Some(Vec::new()),
        env: inner.settings.devices.is_declared().then(|| env.into()),
        // The image's own would run beside a container that waits, and could prepare it for the next task.
        healthcheck: (!mutants::on(Mutant::HealthCheckRuns)).then(|| HealthConfig {
            test: Some(vec!["NONE".to_owned()]),
            ..HealthConfig::default()
        }),
        labels: Some(inner.labels()),
        host_config: Some(with_devices(config, &attached.devices)),
        ..ContainerCreateBody::default()
    }
}
