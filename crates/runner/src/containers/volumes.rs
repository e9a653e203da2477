//! The named volumes of a machine: which are present, and which of them a task may mount.
//!
//! Invariants: the runner opens nothing inside a volume, and no volume is inside another, so a link
//! that a task creates is only ever resolved in a container. A directory whose file system is not
//! mounted is never bound.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use bessemer_model::ProjectId;
use bessemer_model::limits::RUNNER_VOLUMES_MAX;
use bessemer_model::work::application::check_identifier;
use bessemer_model::work::{VolumeGrant, Volumes};
use futures_util::future::join_all;
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Marks a directory that is no mount point as the volume, and not as the empty directory that an
/// unmounted file system leaves.
const MARKER: &str = ".bessemer-volume";
/// How long a join waits for the newest state of the volumes.
const REFRESH_WAIT: Duration = Duration::from_millis(100);
/// A volume whose file system has not responded for this long is absent.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const PROJECT_BYTES_MAX: usize = 64;

/// A volume's directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct DirectoryId {
    device_and_inode: (u64, u64),
    /// The device of its mount in `mountinfo`, which differs from the above on btrfs. `None`
    /// before Linux 5.8.
    file_system: Option<String>,
}

/// The project, or `None` for all, and whether it may only read.
type Grant = (Option<ProjectId>, bool);

/// The setting `task_volumes`. Clones share what is known about the volumes.
#[derive(Clone, Debug, Default)]
pub struct HostVolumes(Vec<Volume>);

#[derive(Clone, Debug)]
struct Volume {
    name: Box<str>,
    path: PathBuf,
    grants: Vec<Grant>,
    probe: Arc<Mutex<Probe>>,
}

#[derive(Debug, Default)]
struct Probe {
    /// Set while a thread examines the directory, which can hang with its file system.
    started_at: Option<Instant>,
    /// The newest result, with the reason why the volume is absent.
    found: Option<Result<(), String>>,
}

/// A volume in a container.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Bind {
    pub source: PathBuf,
    pub target: Box<str>,
    pub is_read_only: bool,
    /// A container that was created for another one is of no use.
    id: DirectoryId,
}

impl HostVolumes {
    /// Each entry is `NAME=PATH:PROJECT`, or ends in `:ro`. The error is for the operator.
    pub fn parse<'a>(entries: impl IntoIterator<Item = &'a str>) -> Result<HostVolumes, String> {
        let mut volumes: Vec<Volume> = Vec::new();
        for (index, entry) in entries.into_iter().enumerate() {
            let (name, path, grant) = parse_entry(entry).ok_or_else(|| {
                format!(
                    "{entry:?} is not NAME=PATH:PROJECT_ID. `bessemer project list` shows the ids"
                )
            })?;
            check_identifier("volume name", name).map_err(|why| why.to_string())?;
            if index == RUNNER_VOLUMES_MAX {
                return Err(format!("there are more than {RUNNER_VOLUMES_MAX} entries"));
            }
            let overlaps = |it: &Volume| it.path.starts_with(path) || path.starts_with(&it.path);
            match volumes.iter_mut().find(|it| *it.name == *name || overlaps(it)) {
                Some(same) if *same.name == *name && same.path == path => same.grants.push(grant),
                Some(same) if *same.name == *name => return Err(format!("{name} has two paths")),
                Some(other) => return Err(format!("{name} and {} overlap", other.name)),
                None => volumes.push(Volume {
                    name: name.into(),
                    path: path.to_owned(),
                    grants: vec![grant],
                    probe: Arc::default(),
                }),
            }
        }
        Ok(HostVolumes(volumes))
    }

    /// The name of a volume that contains `dir`, or is inside it.
    pub fn overlapping(&self, dir: &Path) -> Option<&str> {
        let found = self.0.iter().find(|it| it.path.starts_with(dir) || dir.starts_with(&it.path));
        found.map(|volume| &*volume.name)
    }

    /// A sentence for each volume that is absent now.
    pub fn absences(&self) -> Vec<String> {
        let absence = |Volume { name, path, .. }: &Volume| {
            identify(path).err().map(|why| format!("the volume {name} is absent, because {why}"))
        };
        self.0.iter().filter_map(absence).collect()
    }

    /// For a task that belongs to no project.
    pub fn grant_to_all(&mut self) {
        let grants = self.0.iter_mut().flat_map(|volume| &mut volume.grants);
        grants.for_each(|(project, _)| *project = None);
    }

    /// Examines the volumes again, and waits briefly for the results.
    pub(super) async fn refresh(&self) {
        let probes = self.0.iter().filter_map(Volume::start_probe);
        let _ = timeout(REFRESH_WAIT, join_all(probes)).await;
    }

    /// Of the volumes that are present.
    pub(super) fn grants(&self) -> Vec<VolumeGrant> {
        let present = self.0.iter().filter(|volume| volume.is_present());
        let grants = present.flat_map(|Volume { name, grants, .. }| {
            grants
                .iter()
                .map(|(project, _)| VolumeGrant { volume: name.clone(), project: project.clone() })
        });
        grants.collect()
    }

    /// Fails unless all of them are granted to their project, and present now.
    pub(super) async fn binds(&self, wanted: &Volumes) -> Result<Vec<Bind>, String> {
        let mut binds = Vec::new();
        for mount in &wanted.mounts {
            let name = &mount.volume;
            let volume = self.0.iter().find(|volume| volume.name == *name);
            let granted = volume.and_then(|it| Some((it, it.grant_for(&wanted.project)?)));
            let (volume, is_read_only) =
                granted.ok_or_else(|| format!("task_volumes does not grant the volume {name}"))?;
            let id = examine(&volume.path).await;
            binds.push(Bind {
                id: id.map_err(|why| format!("The volume {name} is absent, because {why}"))?,
                source: volume.path.clone(),
                target: mount.path.clone(),
                is_read_only: is_read_only || mount.is_read_only,
            });
        }
        Ok(binds)
    }
}

fn parse_entry(entry: &str) -> Option<(&str, &Path, Grant)> {
    let (name, rest) = entry.split_once('=')?;
    let (path, grant) = rest.split_once(':')?;
    let (project, is_read_only) = match grant.rsplit_once(':').unwrap_or(("", grant)) {
        (project, "ro") => (project, true),
        (project, "rw") => (project, false),
        _ => (grant, false),
    };
    let is_valid = path.starts_with('/') && (1..=PROJECT_BYTES_MAX).contains(&project.len());
    let project = (project != "*").then(|| ProjectId::new(project));
    is_valid.then_some((name, Path::new(path), (project, is_read_only)))
}

fn lock(probe: &Mutex<Probe>) -> MutexGuard<'_, Probe> {
    probe.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Volume {
    /// Whether the project may only read. Its own grant takes precedence over that for all.
    fn grant_for(&self, project: &ProjectId) -> Option<bool> {
        let own = self.grants.iter().filter(|(of, _)| of.as_ref().is_none_or(|of| of == project));
        own.map(|(of, is_read_only)| (of.is_none(), *is_read_only)).min().map(|(_, it)| it)
    }

    fn is_present(&self) -> bool {
        let probe = lock(&self.probe);
        probe.found == Some(Ok(())) && probe.started_at.is_none_or(|at| at.elapsed() < SILENCE_MAX)
    }

    /// `None` if the previous one has not finished.
    fn start_probe(&self) -> Option<oneshot::Receiver<()>> {
        let mut probe = lock(&self.probe);
        if let Some(started_at) = probe.started_at {
            if started_at.elapsed() >= SILENCE_MAX {
                self.record(&mut probe, Err(NO_RESPONSE.to_owned()));
            }
            return None;
        }
        probe.started_at = Some(Instant::now());
        let volume = self.clone();
        let started = detached(move || {
            let found = identify(&volume.path).map(drop);
            let mut probe = lock(&volume.probe);
            probe.started_at = None;
            volume.record(&mut probe, found);
        });
        probe.started_at.take_if(|_| started.is_err());
        started.ok()
    }

    fn record(&self, probe: &mut Probe, found: Result<(), String>) {
        let (volume, path) = (&*self.name, self.path.display());
        match &found {
            _ if probe.found.as_ref() == Some(&found) => {}
            Ok(()) => tracing::info!(volume, %path, "a volume is present"),
            Err(why) => tracing::warn!(volume, %path, "a volume is absent, because {why}"),
        }
        probe.found = Some(found);
    }
}

impl Bind {
    /// Fails if the directory was unmounted or replaced since the bind was resolved, or if the
    /// container of the process `pid` has got the bare directory below its file system.
    pub async fn check(&self, pid: i64) -> Result<(), String> {
        let target = &self.target;
        if examine(&self.source).await.as_ref() != Ok(&self.id) {
            return Err(format!("The volume at {target} has changed"));
        }
        let mounts = fs::read_to_string(format!("/proc/{pid}/mountinfo")).ok();
        let is_missing = mounts.zip(self.id.file_system.as_deref()).is_some_and(|(mounts, own)| {
            !mounts.lines().any(|line| line.split(' ').nth(2) == Some(own))
        });
        (!is_missing).then_some(()).ok_or_else(|| {
            format!(
                "The container engine does not see the file system of the volume at {target}, \
                 because it has its own mount namespace. Restart the engine"
            )
        })
    }
}

const NO_RESPONSE: &str = "its file system does not respond";

/// Runs `work` on a thread for which the runtime's shutdown does not wait.
fn detached<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<oneshot::Receiver<T>> {
    let (send, receive) = oneshot::channel();
    thread::Builder::new().name("volume-probe".into()).spawn(move || send.send(work()).is_ok())?;
    Ok(receive)
}

async fn examine(path: &Path) -> Result<DirectoryId, String> {
    let path = path.to_owned();
    let found = detached(move || identify(&path)).map_err(|error| error.to_string())?;
    timeout(SILENCE_MAX, found).await.ok().and_then(Result::ok).ok_or(NO_RESPONSE)?
}

/// The error says why the volume is absent, and does not name its path.
fn identify(path: &Path) -> Result<DirectoryId, String> {
    let unreadable = |error: io::Error| format!("its directory cannot be read: {error}");
    if fs::canonicalize(path).map_err(unreadable)? != path {
        return Err("its path has a symbolic link. Declare the real path".to_owned());
    }
    // The dot requires a directory, and triggers an automount.
    let inside = path.join(".");
    let metadata = fs::metadata(&inside).map_err(unreadable)?;
    let attributes = statx(CWD, &inside, AtFlags::empty(), StatxFlags::MNT_ID).ok();
    let is_mounted =
        attributes.is_some_and(|it| it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT));
    if !is_mounted && fs::symlink_metadata(path.join(MARKER)).is_err() {
        return Err(format!(
            "no file system is mounted there. If it is a plain directory, create the file {MARKER} \
             in it"
        ));
    }
    let mount_id = attributes.filter(|it| it.stx_mask & StatxFlags::MNT_ID.bits() != 0);
    let file_system = mount_id.and_then(|it| {
        let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
        let line = mounts.lines().find(|line| line.starts_with(&format!("{} ", it.stx_mnt_id)))?;
        line.split(' ').nth(2).map(str::to_owned)
    });
    Ok(DirectoryId { device_and_inode: (metadata.dev(), metadata.ino()), file_system })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_volume_is_inside_another_or_lacks_a_grant() {
        for (entries, why) in [
            (&["a=/srv/a"][..], "is not NAME=PATH:PROJECT_ID"),
            (&["a=/srv/a:ro"], "is not NAME=PATH:PROJECT_ID"),
            (&["a=srv:p"], "is not NAME=PATH:PROJECT_ID"),
            (&["a/b=/srv:p"], "Invalid volume name"),
            (&["a=/srv/a:p", "a=/srv/b:q"], "two paths"),
            (&["a=/srv/a:p", "b=/srv/a/b:q"], "b and a overlap"),
        ] {
            let error = HostVolumes::parse(entries.iter().copied()).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[tokio::test]
    async fn a_project_gets_only_its_own_grant_of_a_volume_that_is_present() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().canonicalize().unwrap();
        let entries = ["own", "reader:ro"].map(|grant| format!("v={}:{grant}", path.display()));
        let volumes = HostVolumes::parse(entries.iter().map(String::as_str)).unwrap();
        let is_read_only = async |project: &str, mount: &str| {
            let wanted = Volumes::new(ProjectId::new(project), vec![mount.parse().unwrap()]);
            volumes.binds(&wanted.unwrap()).await.map(|binds| binds[0].is_read_only)
        };
        assert!(is_read_only("own", "v:/v").await.unwrap_err().contains(MARKER));
        fs::write(path.join(MARKER), "").unwrap();
        assert_eq!(is_read_only("own", "v:/v").await, Ok(false));
        assert_eq!(is_read_only("own", "v:/v:ro").await, Ok(true));
        assert_eq!(is_read_only("reader", "v:/v").await, Ok(true));
        assert!(is_read_only("other", "v:/v").await.unwrap_err().contains("does not grant"));
        std::os::unix::fs::symlink(".", path.join("link")).unwrap();
        assert!(identify(&path.join("link")).unwrap_err().contains("symbolic link"));
    }
}
