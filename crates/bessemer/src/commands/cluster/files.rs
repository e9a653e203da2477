//! Writes the output directory of `cluster init`.
//!
//! Invariants: modes do not depend on the umask; a file appears only when it and all files that
//! are written with it are complete and synced; a failure removes what was created.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::Context;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use tempfile::NamedTempFile;

use super::usage;

const DIRECTORY_MODE: u32 = 0o700;

/// A file to write.
pub struct Entry {
    path: PathBuf,
    text: String,
    mode: u32,
}

impl Entry {
    pub fn secret(path: PathBuf, text: impl Into<String>) -> Entry {
        Entry { path, text: text.into(), mode: 0o600 }
    }

    pub fn public(path: PathBuf, text: impl Into<String>) -> Entry {
        Entry { path, text: text.into(), mode: 0o644 }
    }

    fn directory(&self) -> &Path {
        self.path.parent().expect("an entry is inside the output directory")
    }

    fn stage(&self) -> io::Result<NamedTempFile> {
        let mut file = NamedTempFile::new_in(self.directory())?;
        file.write_all(self.text.as_bytes())?;
        file.as_file().set_permissions(Permissions::from_mode(self.mode))?;
        file.as_file().sync_all()?;
        Ok(file)
    }
}

/// Keeps other commands out of `directory` until the result is dropped.
pub fn lock(directory: &Path) -> anyhow::Result<File> {
    let shown = directory.display();
    let file = File::open(directory).with_context(|| format!("cannot open {shown}"))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Err(Errno::WOULDBLOCK) => {
            Err(usage(format!("another command is writing to {shown}. Wait until it ends")))
        }
        locked => locked.map(|()| file).with_context(|| format!("cannot lock {shown}")),
    }
}

/// Writes `entries` into `root`, which must be new or empty.
pub fn create(root: &Path, entries: &[Entry]) -> anyhow::Result<()> {
    let shown = root.display();
    let parent = root.parent().unwrap_or(root);
    let is_new = fs::create_dir_all(parent).and_then(|()| create_directory(root));
    let is_new = is_new.with_context(|| format!("cannot create {shown}"))?;
    let _lock = lock(root)?;
    if !fs::read_dir(root).is_ok_and(|mut entries| entries.next().is_none()) {
        return Err(usage(format!(
            "{shown} exists and is not an empty directory; nothing was changed. Choose another \
             --out, or extend that cluster with `bessemer cluster add-node`"
        )));
    }
    fs::set_permissions(root, Permissions::from_mode(DIRECTORY_MODE))
        .with_context(|| format!("cannot make {shown} private"))?;
    write(entries).inspect_err(|_| {
        entries.iter().for_each(|entry| drop(fs::remove_file(&entry.path)));
        if is_new {
            drop(fs::remove_dir(root));
        }
    })
}

/// Writes or replaces `entries` in their order, and creates their directories.
pub fn write(entries: &[Entry]) -> anyhow::Result<()> {
    let mut created = Vec::new();
    stage_and_rename(entries, &mut created).inspect_err(|_| {
        created.iter().for_each(|directory| drop(fs::remove_dir_all(directory)));
    })
}

fn stage_and_rename<'a>(entries: &'a [Entry], created: &mut Vec<&'a Path>) -> anyhow::Result<()> {
    let failed = |entry: &Entry| format!("cannot write {}", entry.path.display());
    let mut staged = Vec::new();
    for entry in entries {
        if create_directory(entry.directory()).with_context(|| failed(entry))? {
            created.push(entry.directory());
        }
        staged.push(entry.stage().with_context(|| failed(entry))?);
    }
    for (entry, file) in entries.iter().zip(staged) {
        file.persist(&entry.path).map_err(|e| e.error).with_context(|| failed(entry))?;
    }
    entries.iter().try_for_each(|entry| sync(entry.directory()).with_context(|| failed(entry)))
}

/// Returns whether it is new.
fn create_directory(path: &Path) -> io::Result<bool> {
    match DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(false),
        result => result?,
    }
    fs::set_permissions(path, Permissions::from_mode(DIRECTORY_MODE))?;
    path.parent().map_or(Ok(()), sync)?;
    Ok(true)
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}
