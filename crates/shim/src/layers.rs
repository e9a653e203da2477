//! The directories of a runner's package cache that a worker's files come from.
//!
//! Not here: mounting them (`overlay.rs`); filling and bounding the cache (crate `runner`).
//! Invariants: a layer never changes; a guard holds a shared lock on each layer that it mounts, and
//!   a runner removes one only under an exclusive lock.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

/// The only entry of a layer, and the worker's directory in its home.
pub const TASK_DIR: &str = "task";

/// A worker's package.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Layers {
    /// For the guard to mount, the top one first. Empty if the files are in the worker's home.
    pub dirs: Vec<PathBuf>,
    /// The disk use of the package's own files, which counts towards the worker's limit.
    pub package_bytes: u64,
    /// That of the bytecode that the runner added, which does not.
    pub bytecode_bytes: u64,
}

impl Layers {
    /// Copies what an overlay would show into `home`, where no worker has run yet.
    pub fn copy_into(&self, home: &Path) -> io::Result<()> {
        let own = geteuid().as_raw();
        // A stack, so the top layer is complete before the next one starts.
        let roots = self.dirs.iter().rev().map(|dir| (dir.join(TASK_DIR), home.join(TASK_DIR)));
        let mut left: Vec<_> = roots.collect();
        while let Some((from, to)) = left.pop() {
            for entry in fs::read_dir(from)? {
                let entry = entry?;
                let (about, to) = (entry.metadata()?, to.join(entry.file_name()));
                match copy_entry(&entry.path(), &about, &to) {
                    Ok(()) if about.uid() == own => {}
                    Ok(()) => lchown(&to, Some(about.uid()), Some(about.gid()))?,
                    // A higher layer has it.
                    Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                    Err(error) => return Err(error),
                }
                if about.is_dir() && fs::symlink_metadata(&to)?.is_dir() {
                    left.push((entry.path(), to));
                }
            }
        }
        Ok(())
    }
}

/// Of a directory, only the directory itself.
fn copy_entry(from: &Path, about: &Metadata, to: &Path) -> io::Result<()> {
    if about.is_symlink() {
        return symlink(fs::read_link(from)?, to);
    }
    if about.is_dir() {
        fs::create_dir(to)?;
        return fs::set_permissions(to, about.permissions());
    }
    let mut file = File::create_new(to)?;
    // This shares the blocks where the file system can.
    io::copy(&mut File::open(from)?, &mut file)?;
    file.set_modified(about.modified()?)?;
    file.set_permissions(about.permissions())
}

/// What the files below `dir` count for in a disk limit.
pub fn disk_bytes(dir: &Path) -> io::Result<u64> {
    Ok(crate::disk::used_bytes(dir, u64::MAX)?)
}
