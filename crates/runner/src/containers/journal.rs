//! The containers that were started, until nothing of them is left on this machine.
//!
//! An engine that is killed while it starts or ends one forgets its control groups and the processes that were to run
//! it, and later says that it has removed it. Those are named by the container's id, which is noted here.
//!
//! Not here: the containers themselves, which the engine lists by their label.
//! Invariant: an id is noted before its container is started, the network before it is made. Nothing is synced: what a note
//!   names ends with the machine.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;

use crate::process::cgroups;
use crate::process::files::blocking;
use crate::process::leftovers::{kill, names, numbers};

/// In hexadecimal digits.
const ID_LENGTH: usize = 64;
/// Names the bridge of the runner's network, from before that is made until it is known what came of it.
const BRIDGE: &str = "bridge";

/// A directory with an empty file for each container.
#[derive(Clone)]
pub(super) struct Journal(PathBuf);

pub(super) struct Noted {
    pub name: String,
    id: String,
}

impl Journal {
    /// Of the runner in `dir`.
    pub fn open(dir: &Path) -> io::Result<Journal> {
        let dir = dir.join("started");
        fs::create_dir_all(&dir)?;
        Ok(Journal(dir))
    }

    fn path(&self, name: &str, id: &str) -> PathBuf {
        self.0.join(format!("{name}.{id}"))
    }

    pub async fn note(&self, name: &str, id: &str) -> io::Result<()> {
        let path = self.path(name, id);
        blocking(move || File::create(path).map(drop)).await
    }

    pub async fn note_bridge(&self, name: String) -> io::Result<()> {
        let path = self.0.join(BRIDGE);
        blocking(move || fs::write(path, name)).await
    }

    pub async fn bridge(&self) -> io::Result<Option<String>> {
        let path = self.0.join(BRIDGE);
        blocking(move || path.exists().then(|| fs::read_to_string(&path)).transpose()).await
    }

    pub async fn forget_bridge(&self) -> io::Result<()> {
        let path = self.0.join(BRIDGE);
        blocking(move || fs::remove_file(path)).await
    }

    /// In no order.
    pub async fn noted(&self) -> io::Result<Vec<Noted>> {
        let of = |file: &String| {
            let (name, id) = file.rsplit_once('.').filter(|(_, id)| id.len() == ID_LENGTH)?;
            Some(Noted { name: name.to_owned(), id: id.to_owned() })
        };
        let dir = self.0.clone();
        blocking(move || Ok(names(&dir).iter().filter_map(of).collect())).await
    }

    /// Removes what is left of containers that their engine has no more, which takes root. Tells whether there was
    /// nothing. One of which there was something stays noted: what was ended may have made more meanwhile.
    pub fn sweep(&self, gone: &[Noted]) -> io::Result<bool> {
        let ids: BTreeSet<&str> = gone.iter().map(|noted| noted.id.as_str()).collect();
        let mut found = BTreeSet::new();
        for process in numbers("/proc") {
            let id = || ids.get(served_by(process)?.as_str()).copied();
            if let Some(left) = id() {
                found.insert(left);
                kill(process, || id().is_some());
            }
        }
        let mut groups = cgroups::all()?;
        groups.retain(|group| id_in(group).is_some_and(|id| ids.contains(id)));
        found.extend(groups.iter().filter_map(|group| id_in(group)));
        cgroups::remove_paused(&groups);
        let may_remove = geteuid().is_root();
        for Noted { name, id } in gone {
            if found.contains(id.as_str()) {
                if may_remove {
                    tracing::info!(
                        name,
                        id,
                        "removing the remains of a container that the engine left behind"
                    );
                    continue;
                }
                tracing::warn!(
                    name,
                    id,
                    "the container engine left processes or cgroups with this id; remove them as \
                     root"
                );
            }
            fs::remove_file(self.path(name, id))?;
        }
        Ok(found.is_empty())
    }
}

/// The id of the container for which an engine has started this process, as its parent.
fn served_by(process: i32) -> Option<String> {
    let line = fs::read_to_string(format!("/proc/{process}/cmdline")).ok()?;
    let mut words = line.split('\0');
    words.next()?.rsplit('/').next().filter(|program| program.starts_with("containerd-shim"))?;
    words.skip_while(|word| *word != "-id").nth(1).map(str::to_owned)
}

/// Where the name of a control group would have the id of a container: with the driver `systemd`, or with `cgroupfs`.
fn id_in(group: &Path) -> Option<&str> {
    let name = group.file_name()?.to_str()?;
    name.strip_prefix("docker-").map_or(Some(name), |rest| rest.strip_suffix(".scope"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_names_its_container_with_either_driver() {
        assert_eq!(id_in(Path::new("/cgroup/memory/docker/0a1b")), Some("0a1b"));
        assert_eq!(id_in(Path::new("/cgroup/system.slice/docker-0a1b.scope")), Some("0a1b"));
    }
}
