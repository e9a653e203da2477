//! A worker's temporary directory, which is the only place that it writes to.

mod predecessor;

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use bessemer_connection::exit::{Exit, ended};
use bessemer_runner::process::is_abandoned;
use rustix::fs::{FlockOperation, flock};
use rustix::process::geteuid;
use tempfile::TempDir;

const PREFIX: &str = "bessemer-worker-";

/// Removed when it is dropped.
pub struct Scratch {
    dir: TempDir,
    /// systemd-tmpfiles does not age the files of a locked directory.
    _lock: File,
}

impl Scratch {
    /// Also removes the directories of this user's killed workers.
    pub fn create() -> anyhow::Result<Scratch> {
        remove_abandoned();
        let dir = tempfile::Builder::new()
            .prefix(PREFIX)
            .permissions(Permissions::from_mode(0o700))
            .tempdir();
        let dir = dir.map_err(|error| {
            let remedy = "Mount a writable /tmp, or set TMPDIR";
            ended(Exit::Usage, format!("cannot create a temporary directory: {error}. {remedy}"))
        })?;
        let lock = File::open(dir.path())?;
        flock(&lock, FlockOperation::LockShared)?;
        Ok(Scratch { dir, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// As `predecessor::take_name`.
    pub fn take_name(&self, role: &str, fresh: String) -> std::io::Result<String> {
        // The processes of a killed worker may still have been ending when this one started.
        remove_abandoned();
        predecessor::take_name(self.path(), role, fresh)
    }

    /// Leaves the directory for the next worker, which takes the name once it is abandoned.
    pub fn keep(self) {
        let _path = self.dir.keep();
    }
}

fn remove_abandoned() {
    for entry in fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry.metadata().is_ok_and(|it| it.is_dir() && it.uid() == geteuid().as_raw())
            && is_abandoned(&entry.path())
        {
            // Another worker may be removing it, and one that has never joined has no name.
            let _ = predecessor::offer(&entry.path());
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
