//! Reads facts about files, disks and processes. Everything here blocks.
//!
//! Invariant: the only write is to a file without a name, which no crash can leave behind.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bessemer_doctor::machine::{Disk, PrivatePath};

use crate::commands::cluster::quoted;
use crate::random::random_bytes;

const FSYNC_SAMPLES_MAX: usize = 15;
/// No further write starts after this.
const FSYNC_TIME_MAX: Duration = Duration::from_secs(1);
const TMPFS_MAGIC: u32 = 0x0102_1994;

/// `path`, or the closest directory above it that exists.
pub fn nearest(path: &Path) -> io::Result<PathBuf> {
    for dir in std::path::absolute(path)?.ancestors() {
        if dir.try_exists()? {
            return Ok(dir.to_owned());
        }
    }
    Err(ErrorKind::NotFound.into())
}

pub fn private_path(key: &str, path: &Path) -> PrivatePath {
    let about = fs::metadata(path);
    let is_open = |dir: &Path| fs::metadata(dir).is_ok_and(|about| about.mode() & 0o001 != 0);
    PrivatePath {
        key: key.to_owned(),
        path: quoted(path.display()),
        is_dir: about.as_ref().is_ok_and(fs::Metadata::is_dir),
        mode: about.map(|about| about.mode()).map_err(|error| error.to_string()),
        is_reachable: path.canonicalize().is_ok_and(|path| path.ancestors().skip(1).all(is_open)),
    }
}

/// The file system of each of `dirs`, once.
pub fn disks(dirs: &[PathBuf], low_water_bytes: Option<u64>) -> io::Result<Vec<Disk>> {
    let (mut devices, mut disks) = (Vec::new(), Vec::new());
    for dir in dirs {
        let existing = nearest(dir)?;
        let device = fs::metadata(&existing)?.dev();
        if devices.contains(&device) {
            continue;
        }
        devices.push(device);
        let stat = rustix::fs::statvfs(&existing)?;
        disks.push(Disk {
            path: dir.display().to_string(),
            free_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            free_inodes: (stat.f_files > 0).then_some(stat.f_favail),
            is_in_memory: u32::try_from(rustix::fs::statfs(&existing)?.f_type) == Ok(TMPFS_MAGIC),
            low_water_bytes,
        });
    }
    Ok(disks)
}

/// Times synced writes to allocated blocks in `dir`, as the Raft log makes them.
pub fn fsync_times(dir: &Path) -> io::Result<Vec<Duration>> {
    let file = tempfile::tempfile_in(nearest(dir)?)?;
    let write = || {
        let started = Instant::now();
        file.write_all_at(&random_bytes::<64>().repeat(64), 0)?;
        file.sync_data().map(|()| started.elapsed())
    };
    // The first one allocates the block.
    write()?;
    let (started, mut samples) = (Instant::now(), Vec::new());
    while samples.len() < FSYNC_SAMPLES_MAX && started.elapsed() < FSYNC_TIME_MAX {
        samples.push(write()?);
    }
    Ok(samples)
}

/// The hard limit on open files of a process, which it raises its soft limit to, and the number
/// that it has open. `process` is its name in `/proc`.
pub fn open_files(process: &str) -> io::Result<(u64, u64)> {
    let limits = fs::read_to_string(format!("/proc/{process}/limits"))?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    let limit = line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok());
    let limit = limit.ok_or_else(|| io::Error::other("/proc shows no limit on open files"))?;
    Ok((limit, fs::read_dir(format!("/proc/{process}/fd"))?.count() as u64))
}

/// The id of the process that has locked `file`. Trying the lock would make a start fail.
pub fn lock_holder(file: &Path) -> io::Result<Option<u32>> {
    let locked = match fs::metadata(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        about => about?,
    };
    let inode = format!(":{}", locked.ino());
    for line in fs::read_to_string("/proc/locks")?.lines() {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, "FLOCK", _, _, id, place, ..] = fields[..] else { continue };
        if !place.ends_with(&inode) {
            continue;
        }
        // The device there is not that of `stat` on btrfs and overlayfs.
        let is_it = |entry: fs::DirEntry| {
            let about = fs::metadata(entry.path());
            about.is_ok_and(|about| (about.dev(), about.ino()) == (locked.dev(), locked.ino()))
        };
        match fs::read_dir(format!("/proc/{id}/fd")).map(|open| open.flatten().any(is_it)) {
            Ok(true) => return Ok(id.parse().ok()),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(false) | Err(_) => {}
        }
    }
    Ok(None)
}
