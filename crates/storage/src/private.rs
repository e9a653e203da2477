//! Makes an existing data directory private: directories 0700, files 0600.
//!
//! Not here: new files, which get their mode from the process's umask.
//! Invariant: only the directory itself and entries that Bessemer created are changed.

use std::fs::{self, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// A runner's entries that workers use under another user. The directories above protect them.
const FOR_WORKERS: [&str; 5] = ["mnt", "task", "removed", "passwd", "shim"];
/// The longest path to a file of Bessemer's is shorter.
const DEPTH_MAX: usize = 8;
const STICKY: u32 = 0o1000;

/// Removes all access of group and others from `dir`, and from the entries that `is_own` selects by
/// name, recursively. Continues after an error, and returns the first.
///
/// A directory that other users keep files in, such as `/tmp`, keeps its mode, which is an error.
pub fn make_private(dir: &Path, is_own: impl Fn(&str) -> bool) -> io::Result<()> {
    let top = fs::metadata(dir)?;
    let (mut result, mut is_shared) = (Ok(()), top.mode() & STICKY != 0);
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let (path, name) = (entry.path(), entry.file_name());
        // Follows links: the log may be on another disk.
        let Ok(metadata) = fs::metadata(&path) else { continue };
        if is_own(&name.to_string_lossy()) {
            result = result.and(restrict_all(&path, &metadata, DEPTH_MAX));
        } else {
            is_shared |= ![0, top.uid()].contains(&metadata.uid());
        }
    }
    if is_shared && top.mode() & 0o077 != 0 {
        return Err(io::Error::other("other users have files in it"));
    }
    result.and(restrict(dir, &top))
}

fn restrict_all(path: &Path, metadata: &Metadata, depth: usize) -> io::Result<()> {
    let mut result = restrict(path, metadata);
    if metadata.is_dir() && depth > 0 {
        // Tasks that outlived the last start may remove files meanwhile.
        for entry in fs::read_dir(path).into_iter().flatten().flatten() {
            if !FOR_WORKERS.iter().any(|name| entry.file_name() == *name)
                && let Ok(metadata) = entry.metadata()
                && !metadata.is_symlink()
            {
                result = result.and(restrict_all(&entry.path(), &metadata, depth - 1));
            }
        }
    }
    result
}

fn restrict(path: &Path, metadata: &Metadata) -> io::Result<()> {
    if metadata.mode() & 0o077 == 0 {
        return Ok(());
    }
    match fs::set_permissions(path, Permissions::from_mode(metadata.mode() & 0o700)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        changed => changed
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
    }
}
