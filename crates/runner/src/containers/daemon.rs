//! What a container engine says about itself: whether tasks can be isolated on it, and where it
//! keeps its images.
//!
//! Not here: the calls (`engine.rs`).

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bollard::models::{HostConfig, SystemInfo, SystemInfoCgroupDriverEnum, SystemVersion};
use rustix::fs::{StatVfs, statvfs};

/// A kind of engine that isolates tasks less, and needs `insecure_container_engine`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Insecure {
    Podman,
    Rootless,
    UsernsRemap,
    Selinux,
    Desktop,
}

impl Insecure {
    /// What the engine is, and the isolation that is lost on it.
    pub fn loss(self) -> &'static str {
        match self {
            Insecure::Podman => {
                "it is Podman, which ignores enable_icc, so tasks of different projects can reach \
                 each other"
            }
            Insecure::Rootless => {
                "it is rootless, so tasks must run as uid 0 of their container, which is the \
                 runner's user on the host"
            }
            Insecure::UsernsRemap => {
                "it runs with userns-remap, so tasks must run without a user namespace to use \
                 their directories"
            }
            Insecure::Selinux => {
                "it runs with selinux-enabled, so tasks must run without SELinux confinement to \
                 use their directories"
            }
            Insecure::Desktop => {
                "it is Docker Desktop, whose virtual machine hides the processes of tasks from the \
                 runner, so deleted files escape the disk limit"
            }
        }
    }

    /// Turns off what would keep a container from using its task directory.
    pub fn adapt(self, config: &mut HostConfig) {
        match self {
            Insecure::UsernsRemap => config.userns_mode = Some("host".to_owned()),
            Insecure::Selinux => {
                config.security_opt.get_or_insert_default().push("label=disable".to_owned());
            }
            Insecure::Podman | Insecure::Rootless | Insecure::Desktop => {}
        }
    }
}

/// The losses of `kinds` as one clause; `None` if there are none.
pub(super) fn losses(kinds: &[Insecure]) -> Option<String> {
    let losses: Vec<&str> = kinds.iter().map(|kind| kind.loss()).collect();
    (!losses.is_empty()).then(|| losses.join("; "))
}

/// The ways in which an engine is insecure. Refuses one that is, unless `allows_insecure`, and
/// always one without cgroups or copy-on-write storage.
pub(super) fn check(
    version: &SystemVersion,
    info: &SystemInfo,
    allows_insecure: bool,
) -> Result<Vec<Insecure>, String> {
    if info.driver.as_deref() == Some("vfs") {
        let why = "its storage driver vfs copies the whole image for each task. Use overlay2, with \
                   its data-root on ext4 or xfs";
        return Err(why.to_owned());
    }
    if info.cgroup_driver == Some(SystemInfoCgroupDriverEnum::NONE) {
        return Err("it has no cgroup support, so resource limits cannot be enforced".to_owned());
    }
    let has = |name: &str| {
        let mut parts = info.security_options.iter().flatten().flat_map(|one| one.split(','));
        parts.any(|part| part.strip_prefix("name=") == Some(name))
    };
    let is_permissive = || fs::read("/sys/fs/selinux/enforce").is_ok_and(|mode| mode == b"0");
    let is_podman = version.components.iter().flatten().any(|part| part.name.starts_with("Podman"));
    let kinds = [
        is_podman.then_some(Insecure::Podman),
        has("rootless").then_some(Insecure::Rootless),
        has("userns").then_some(Insecure::UsernsRemap),
        (has("selinux") && !is_permissive()).then_some(Insecure::Selinux),
        (info.operating_system.as_deref() == Some("Docker Desktop")).then_some(Insecure::Desktop),
    ];
    let kinds: Vec<Insecure> = kinds.into_iter().flatten().collect();
    match losses(&kinds) {
        Some(losses) if !allows_insecure => Err(format!(
            "{losses}. Use Docker Engine with its default settings, or accept this with \
             insecure_container_engine = true"
        )),
        _ => Ok(kinds),
    }
}

/// Whether images are in containerd's store, the default from Docker 29 on.
pub(super) fn has_containerd_store(info: &SystemInfo) -> bool {
    let mut values = info.driver_status.iter().flatten().flatten();
    values.any(|value| value.starts_with("io.containerd.snapshotter"))
}

/// Where images are by default. containerd's store is outside Docker's data root, unless Docker
/// started containerd itself. The API does not report it; a running container does (`upper_dir`).
pub(super) fn default_image_dir(info: &SystemInfo) -> Option<PathBuf> {
    let root = PathBuf::from(info.docker_root_dir.as_ref()?);
    let address = info.containerd.as_ref().and_then(|containerd| containerd.address.as_deref());
    let is_managed = address.is_some_and(|address| address.contains("/docker/containerd/"));
    Some(if has_containerd_store(info) && !is_managed {
        "/var/lib/containerd".into()
    } else {
        root
    })
}

/// The directory that receives writes to the root of a process, given its `mountinfo`.
pub(super) fn upper_dir(mountinfo: &str) -> Option<PathBuf> {
    let root = mountinfo.lines().find(|line| line.split(' ').nth(4) == Some("/"))?;
    let mut options = root.rsplit(' ').next()?.split(',');
    let dir = options.find_map(|option| option.strip_prefix("upperdir="))?;
    dir.starts_with('/').then(|| dir.replace("\\040", " ").into())
}

/// The file system of `dir`, or of the closest parent that this user may look at.
pub(super) fn disk_of(dir: &Path) -> Option<StatVfs> {
    let is_denied = |error: &rustix::io::Errno| error.kind() == ErrorKind::PermissionDenied;
    dir.ancestors().map(statvfs).find(|disk| !disk.as_ref().is_err_and(is_denied))?.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_looked_for_in_the_store_that_the_engine_uses() {
        let dir = |more: &str| {
            let info = format!(r#"{{"DockerRootDir": "/data/docker"{more}}}"#);
            default_image_dir(&serde_json::from_str(&info).unwrap()).unwrap()
        };
        let store = r#", "DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]]"#;
        let managed = r#", "Containerd": {"Address": "/run/docker/containerd/containerd.sock"}"#;
        assert_eq!(dir(""), Path::new("/data/docker"));
        assert_eq!(dir(store), Path::new("/var/lib/containerd"));
        assert_eq!(dir(&format!("{store}{managed}")), Path::new("/data/docker"));
    }

    #[test]
    fn the_upper_directory_is_that_of_the_root() {
        let mounts = "8 7 0:5 / /a rw - overlay overlay rw,upperdir=/other\n\
                      7 1 0:4 / / ro - overlay overlay rw,lowerdir=/l,upperdir=/my\\040disk/9/fs\n";
        assert_eq!(upper_dir(mounts), Some("/my disk/9/fs".into()));
        assert_eq!(upper_dir("7 1 0:4 / / ro - zfs tank/a rw\n"), None);
    }
}
