//! Watches over the disk that a worker takes: its files, and the beginning of a long log.

use std::ffi::{CStr, CString};
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::rc::Rc;
use std::thread;

use rustix::fs::{AtFlags, CWD, Dir, FallocateFlags, FileType, Mode, OFlags};
use rustix::fs::{fallocate, openat, statat};
use rustix::io::{Errno, Result};

use crate::guard::LOOK_PERIOD;

/// The end of a log that is kept on disk, about; what is before it is given back.
pub(crate) const LOG_BYTES_KEPT: u64 = 4 << 20;

/// Returns once the files below `home` take more than `bytes_max`, or are hidden from this process; which may be never.
pub(crate) fn wait_until_full(home: &Path, bytes_max: u64) {
    while used_bytes(home, bytes_max).is_ok_and(|bytes| bytes <= bytes_max) {
        thread::sleep(LOOK_PERIOD);
    }
}

/// What the files below `home` take on disk, or more than `bytes_max`. They may lie deeper than a path can say.
fn used_bytes(home: &Path, bytes_max: u64) -> Result<u64> {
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
        *bytes += about.st_blocks as u64 * 512;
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
