//! Watches over the disk that a worker takes: its files, and the beginning of a long log.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString};
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::rc::Rc;
use std::thread;

use rustix::fs::{AtFlags, CWD, Dir, FallocateFlags, FileType, Mode, OFlags};
use rustix::fs::{fallocate, openat, statat, statfs};
use rustix::io::{Errno, Result};

use crate::guard::LOOK_PERIOD;
use crate::layers::Layers;
use crate::protocol::Spec;

/// The end of a log that is kept on disk, about; what is before it is given back.
pub(crate) const LOG_BYTES_KEPT: u64 = 4 << 20;

/// The least that a name counts for, as a file of one byte does: a disk has only so many files, however empty.
const ENTRY_BYTES_MIN: u64 = 4 << 10;
/// Of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
/// The type of a file system in memory, whose files count as memory. Source: statfs(2).
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// Returns once the worker's files, with the deleted ones that it has open, take more than its
/// limit or are hidden from this process; which may be never. A container's writable layer counts,
/// too. `merged` is its home as it sees it, if that is an overlay.
pub(crate) fn wait_until_full(spec: &Spec, merged: Option<&Path>) {
    let mut deleted = 0;
    while fits(spec, merged, deleted) == Ok(true) {
        thread::sleep(LOOK_PERIOD);
        deleted = deleted_bytes(spec, merged).unwrap_or(0);
    }
}

fn fits(spec: &Spec, merged: Option<&Path>, deleted: u64) -> Result<bool> {
    let Layers { package_bytes, bytecode_bytes, .. } = spec.layers;
    let bytes_max = spec.disk_bytes.saturating_add(bytecode_bytes);
    let used = |dir: &Path| used_bytes(dir, bytes_max);
    let elsewhere = deleted + spec.writable_layer.as_deref().map_or(Ok(0), used)?;
    let own = elsewhere + used(&spec.home)?;
    match merged {
        // Only near the limit does it matter what the worker has changed or deleted of its package.
        Some(merged) if own + package_bytes > spec.disk_bytes => {
            Ok(own <= bytes_max && elsewhere + used(merged)? <= bytes_max)
        }
        Some(_) | None => Ok(own <= bytes_max),
    }
}

/// What files without a name take on the disk of the worker's home, while it has them open:
/// temporary files mostly are such. `None` where there are no groups.
fn deleted_bytes(spec: &Spec, merged: Option<&Path>) -> Option<u64> {
    let device = |dir: &Path| fs::metadata(dir).ok().map(|about| about.dev());
    let disks = [device(&spec.home), merged.and_then(device)];
    let has_layer = spec.writable_layer.is_some();
    let processes = fs::read_to_string(spec.groups.first()?.join("cgroup.procs")).ok()?;
    // Each may end, or close a file, meanwhile.
    let open = processes.lines().filter_map(|id| fs::read_dir(format!("/proc/{id}/fd")).ok());
    let deleted = open.flatten().filter_map(|entry| {
        let path = entry.ok()?.path();
        let file = fs::metadata(&path).ok().filter(|file| file.nlink() == 0)?;
        // An overlay gives its files device numbers of its own.
        let in_layer = || has_layer && statfs(&path).is_ok_and(|fs| fs.f_type != TMPFS_MAGIC);
        (disks.contains(&Some(file.dev())) || in_layer()).then_some(file)
    });
    // One may be open many times.
    let blocks: BTreeMap<_, u64> =
        deleted.map(|file| ((file.dev(), file.ino()), file.blocks())).collect();
    Some(blocks.values().sum::<u64>() * BLOCK_BYTES)
}

/// What the files below `home` take on disk, or more than `bytes_max`. They may lie deeper than a path can say.
pub(crate) fn used_bytes(home: &Path, bytes_max: u64) -> Result<u64> {
    let home = CString::new(home.as_os_str().as_bytes()).map_err(|_| Errno::INVAL)?;
    let (mut bytes, mut left) = (0, vec![(None::<Rc<Dir>>, home)]);
    while let Some((outer, name)) = left.pop()
        && bytes <= bytes_max
    {
        match list(outer.as_deref(), &name, &mut bytes) {
            Ok((dir, inner)) => {
                left.extend(inner.into_iter().map(|name| (Some(dir.clone()), name)))
            }
            // Closed, or so many within each other that they cannot all be open.
            Err(hidden @ (Errno::ACCESS | Errno::MFILE)) => return Err(hidden),
            // What is gone takes nothing, and a disk that fails is not the worker's doing.
            Err(_) => {}
        }
    }
    Ok(bytes)
}

/// Adds what the entries of a directory take to `bytes`. Gives it, and the names of those in it.
fn list(outer: Option<&Dir>, name: &CStr, bytes: &mut u64) -> Result<(Rc<Dir>, Vec<CString>)> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut dir = Dir::new(openat(outer.map_or(Ok(CWD), Dir::fd)?, name, flags, Mode::empty())?)?;
    let mut inner = Vec::new();
    while let Some(entry) = dir.read().transpose()? {
        let name = entry.file_name();
        if [c".", c".."].contains(&name) {
            continue;
        }
        let about = match statat(dir.fd()?, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => continue,
            found => found?,
        };
        *bytes += ENTRY_BYTES_MIN.max(about.st_blocks as u64 * BLOCK_BYTES);
        if FileType::from_raw_mode(about.st_mode) == FileType::Directory {
            inner.push(name.to_owned());
        }
    }
    Ok((Rc::new(dir), inner))
}

/// Gives back the disk under the beginning of a long log. Its length stays.
pub(crate) fn shorten(log: &File) {
    let bytes = log.metadata().map_or(0, |log| log.len());
    if bytes > 2 * LOG_BYTES_KEPT {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        // A file system that cannot do it keeps the whole log until the task ends.
        let _ = fallocate(log, flags, 0, bytes - LOG_BYTES_KEPT);
    }
}
