//! Holds a data directory while a restore or a recovery rewrites it.
//!
//! Not here: what is written.
//! Invariant: a marker file is durable before the first change and removed after the last, and no
//! node starts beside one. So unfinished work is never taken for a whole or an empty directory.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use bessemer_model::{DataId, NodeId};

use crate::boot::{self, LOG_DIR, NODE_FILE, STATE_DIR};
use crate::files::{self, Context, DirLock};

const RESTORE_MARKER: &str = "restore-unfinished";
const RECOVER_MARKER: &str = "recover-unfinished";
const LOCK_FILE: &str = "lock";

/// What to tell the operator, if `dir` has unfinished work.
pub(crate) fn unfinished(dir: &Path) -> Option<&'static str> {
    if dir.join(RESTORE_MARKER).exists() {
        Some("an unfinished restore; run the restore again, or empty the directory")
    } else if dir.join(RECOVER_MARKER).exists() {
        Some("an unfinished recovery; run `bessemer cluster recover` again")
    } else {
        None
    }
}

/// A directory that a backup is being restored into.
#[derive(Debug)]
pub struct Restoring {
    dir: PathBuf,
    _lock: DirLock,
}

impl Restoring {
    /// Refuses with `DirectoryNotEmpty` unless `dir` is missing, empty, or holds nothing but an
    /// unfinished restore. Changes nothing.
    pub fn check(dir: &Path) -> io::Result<()> {
        let is_unfinished = dir.join(RESTORE_MARKER).exists();
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries.context("list", dir)?,
        };
        for entry in entries {
            let name = entry.context("list", dir)?.file_name().to_string_lossy().into_owned();
            let is_allowed = match &*name {
                LOCK_FILE | RESTORE_MARKER | "lost+found" => true,
                // It may be a mount point, or a link to another disk.
                LOG_DIR => files::names(&dir.join(LOG_DIR))?.iter().all(|it| it == "lost+found"),
                name => is_unfinished && is_restored(name),
            };
            if !is_allowed {
                return Err(io::Error::new(
                    io::ErrorKind::DirectoryNotEmpty,
                    format!(
                        "data directory {} is not empty: it contains {name:?}. A restore never \
                         overwrites data; move the contents away, or choose another directory",
                        dir.display()
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Claims and marks `dir`, which must pass `check`, and removes an unfinished restore from it.
    pub fn begin(dir: &Path) -> io::Result<Restoring> {
        Restoring::check(dir)?;
        files::create_dir(dir)?;
        let restoring = Restoring { _lock: DirLock::claim(dir)?, dir: dir.to_owned() };
        // A node may have run in between.
        Restoring::check(dir)?;
        mark(dir, RESTORE_MARKER)?;
        restoring.discard()?;
        give_to_owner(dir)?;
        Ok(restoring)
    }

    /// Removes what was restored so far. The marker stays.
    pub fn discard(&self) -> io::Result<()> {
        for name in files::names(&self.dir)?.into_iter().filter(|name| is_restored(name)) {
            let path = self.dir.join(name);
            if path.is_dir() {
                files::remove_dir(&path)?;
            } else {
                fs::remove_file(&path).context("remove", &path)?;
            }
        }
        files::sync_dir(&self.dir)
    }

    /// Gives the directory its identity, and lets a node start on it. The states must be flushed
    /// and closed.
    pub fn finish(self, node: NodeId, cluster: &str, data: DataId) -> io::Result<()> {
        files::replace_file(&self.dir.join(NODE_FILE), &boot::write(node, cluster, data, 0))?;
        give_to_owner(&self.dir)?;
        unmark(&self.dir, RESTORE_MARKER)
    }
}

/// The directory of a stopped node. Open its log and states only while this lives.
#[derive(Debug)]
pub struct Stopped {
    pub data: DataId,
    dir: PathBuf,
    _lock: DirLock,
}

impl Stopped {
    /// Claims `dir`, which must belong to `node` of `cluster`. Counts no start.
    pub fn open(dir: &Path, node: NodeId, cluster: &str) -> io::Result<Stopped> {
        let path = dir.join(NODE_FILE);
        let identity = files::read_if_there(&path)?.filter(|_| !dir.join(RESTORE_MARKER).exists());
        let Some(identity) = identity else {
            let why = format!("{} holds no node's data; check data_dir", dir.display());
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        };
        let lock = DirLock::claim(dir)?;
        let checked = boot::checked_boots(dir, &identity, node, cluster);
        let (data, _) = checked.map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Stopped { data, dir: dir.to_owned(), _lock: lock })
    }

    /// Keeps a node from starting until `finish_recovery`.
    pub fn begin_recovery(&self) -> io::Result<()> {
        mark(&self.dir, RECOVER_MARKER)
    }

    pub fn finish_recovery(&self) -> io::Result<()> {
        unmark(&self.dir, RECOVER_MARKER)
    }

    /// Call it after the log and the states are closed: opening them creates files.
    pub fn close(self) -> io::Result<()> {
        give_to_owner(&self.dir)
    }
}

/// Whether a restore creates the entry `name`.
fn is_restored(name: &str) -> bool {
    let group = name.strip_prefix(STATE_DIR).and_then(|rest| rest.strip_prefix('-'));
    name == STATE_DIR
        || group.is_some_and(|group| group.parse::<u16>().is_ok())
        || name.strip_suffix(".new").unwrap_or(name) == NODE_FILE
}

fn mark(dir: &Path, marker: &str) -> io::Result<()> {
    let path = dir.join(marker);
    if !path.exists() {
        File::create_new(&path).and_then(|file| file.sync_all()).context("create", &path)?;
    }
    files::sync_dir(dir)
}

fn unmark(dir: &Path, marker: &str) -> io::Result<()> {
    let path = dir.join(marker);
    fs::remove_file(&path).context("remove", &path)?;
    files::sync_dir(dir)
}

/// Gives the files that root created to the owner of `dir`, as whom the node presumably runs.
fn give_to_owner(dir: &Path) -> io::Result<()> {
    let owner = fs::metadata(dir).context("inspect", dir)?;
    if owner.uid() == 0 {
        return Ok(());
    }
    let is_own = |name: &String| is_restored(name) || [LOG_DIR, LOCK_FILE].contains(&&**name);
    let names = files::names(dir)?.into_iter().filter(is_own);
    let mut paths: Vec<PathBuf> = names.map(|name| dir.join(name)).collect();
    while let Some(path) = paths.pop() {
        let found = fs::symlink_metadata(&path).context("inspect", &path)?;
        if found.is_dir() {
            paths.extend(files::names(&path)?.into_iter().map(|name| path.join(name)));
        }
        // Only root may do this, and only root's files need it.
        match (found.uid() == 0).then(|| lchown(&path, Some(owner.uid()), Some(owner.gid()))) {
            Some(Err(error)) if error.kind() != io::ErrorKind::PermissionDenied => {
                return Err(error).context("change the owner of", &path);
            }
            Some(_) | None => {}
        }
    }
    Ok(())
}
