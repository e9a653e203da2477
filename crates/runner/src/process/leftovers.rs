//! Ends and removes what attempts have left that nobody has any more: processes, control groups, mounts,
//! files.
//!
//! Invariant: nothing of others is touched, whatever its name. A process is an attempt's when its own
//!   environment says that its files are in this runner's directory; a mount and a file when they lie there; a
//!   group when it lies below one that this runner has made.

use std::ffi::{CString, OsStr, OsString};
use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use rustix::fs::{
    AtFlags, CWD, Dir, DirEntry, FileType, Mode, OFlags, openat, renameat, statat, unlinkat,
};
use rustix::mount::{UnmountFlags, unmount};
use rustix::process::{Pid, PidfdFlags, Signal, geteuid, pidfd_open, pidfd_send_signal};

use super::cgroups::{Cgroups, end_all_in};
use super::files::Files;

/// What init tells each worker of its files, and a worker all that it begins.
const TASK_DIR: &[u8] = b"TASK_DIR=";

const ENDING_MAX: Duration = Duration::from_secs(30);

/// Ends processes that outlived their guard.
pub(crate) fn end_processes(files: &Files, cgroups: &Cgroups) {
    cgroups.end_others();
    let attempts = files.attempts();
    // The search reads the environment of every process on the machine.
    let may_have_strays = files.may_have_strays.swap(false, Ordering::Relaxed);
    if !may_have_strays && names(&attempts).iter().all(|name| files.has(name)) {
        return;
    }
    for id in numbers("/proc") {
        let is_left = || attempt_of(id, &attempts).is_some_and(|name| !files.has(&name));
        if is_left() {
            // It may have forked meanwhile.
            files.may_have_strays.store(true, Ordering::Relaxed);
            kill(id, is_left);
        }
    }
}

/// Ends what outlives a guard that was killed, and waits for it. `task` is the directory of its worker, `groups` where
/// that stands.
///
/// What does not end within `ENDING_MAX` sleeps in the kernel, and does nothing more when it wakes.
pub(crate) fn end_attempt(task: &Path, groups: &[PathBuf]) {
    let (began, mut pause) = (Instant::now(), Duration::from_millis(1));
    while end_some(task, groups) && began.elapsed() < ENDING_MAX {
        thread::sleep(pause);
        pause *= 2;
    }
}

/// Whether there was anything.
fn end_some(task: &Path, groups: &[PathBuf]) -> bool {
    if !groups.is_empty() {
        return groups.iter().filter(|group| end_all_in(group)).count() > 0;
    }
    let Ok(place) = place(task) else { return false };
    let is_left = |id: i32| {
        let seen = task_dir(id).map(|dir| format!("/proc/{id}/root{}", dir.display()));
        seen.as_deref().map(Path::new).is_some_and(|seen| {
            self::place(seen).is_ok_and(|seen| seen == place)
                || tmp_beside(seen).is_some_and(|seen| Some(seen) == tmp_beside(task))
        })
    };
    let left: Vec<i32> = numbers("/proc").filter(|id| is_left(*id)).collect();
    left.iter().for_each(|id| kill(*id, || is_left(*id)));
    !left.is_empty()
}

/// Identifies a worker's `tmp` also through an overlay, which has a device number of its own.
fn tmp_beside(task: &Path) -> Option<(u64, SystemTime)> {
    let about = fs::symlink_metadata(task.with_file_name("tmp")).ok()?;
    Some((about.ino(), about.created().ok()?))
}

/// What a directory is, whatever it is called.
fn place(dir: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(dir).map(|about| (about.dev(), about.ino()))
}

/// Where a process says that its files are.
fn task_dir(id: i32) -> Option<PathBuf> {
    let environment = fs::read(format!("/proc/{id}/environ")).ok()?;
    let dir = environment.split(|byte| *byte == 0).find_map(|one| one.strip_prefix(TASK_DIR))?;
    Some(OsStr::from_bytes(dir).into())
}

/// Removes all that nobody has. What cannot be removed now is tried again.
pub(crate) fn remove(files: &Files, cgroups: &Cgroups) {
    end_processes(files, cgroups);
    cgroups.remove_others();
    for name in names(&files.removed()).into_iter().filter(|name| !files.has(name)) {
        warn(remove_all(&files.removed().join(&name)), &name);
    }
    for name in names(&files.attempts()).into_iter().filter(|name| !files.has(name)) {
        warn(files.remove(&name), &name);
    }
}

fn warn(removed: io::Result<()>, name: &str) {
    match removed {
        Ok(()) => tracing::info!(name, "removed the remains of an attempt"),
        Err(error) => tracing::warn!(%error, name, "cannot remove the remains of an attempt yet"),
    }
}

pub(crate) fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

pub(crate) fn numbers(dir: &str) -> impl Iterator<Item = i32> {
    names(Path::new(dir)).into_iter().filter_map(|name| name.parse().ok())
}

/// The attempt of this runner that a process belongs to.
fn attempt_of(id: i32, attempts: &Path) -> Option<String> {
    let dir = task_dir(id)?;
    let inside = dir.strip_prefix(attempts).ok()?;
    // A container has paths of its own.
    let seen = PathBuf::from(format!("/proc/{id}/root{}", attempts.display()));
    if place(&seen).ok()? != place(attempts).ok()? {
        return None;
    }
    Some(inside.iter().next()?.to_str()?.to_owned())
}

/// Kills a process, if that is still the one it is taken for.
pub(crate) fn kill(id: i32, is_it: impl Fn() -> bool) {
    // While this is open, no other process gets the number.
    if let Some(id) = Pid::from_raw(id)
        && let Ok(process) = pidfd_open(id, PidfdFlags::empty())
        && is_it()
    {
        // It may have ended by itself.
        let _ = pidfd_send_signal(&process, Signal::KILL);
    }
}

/// Removes a directory with all that is in it, also where a worker took its own rights away. What is mounted
/// there is let go first: its files are somebody else's.
///
/// Another worker may have a part of it open, and put links where directories were: so each is entered from the one
/// above, and no link is followed.
pub(crate) fn remove_all(dir: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(dir)?.is_dir() {
        return fs::remove_file(dir);
    }
    unmount_all(dir)?;
    let top = enter(CWD, dir)?;
    // A worker may have nested directories deeper than any stack: each comes up before it goes.
    let mut risen = 0_u64;
    loop {
        let mut is_empty = true;
        for entry in entries(&top)? {
            let (name, is_dir) = entry?;
            is_empty = false;
            if !is_dir {
                unlinkat(&top, &name, AtFlags::empty())?;
                continue;
            }
            let outer = enter(&top, &name)?;
            for entry in entries(&outer)? {
                let (inner, is_dir) = entry?;
                if !is_dir {
                    unlinkat(&outer, &inner, AtFlags::empty())?;
                    continue;
                }
                // To move it changes it, too.
                enter(&outer, &inner)?;
                while statat(&top, risen.to_string(), AtFlags::SYMLINK_NOFOLLOW).is_ok() {
                    risen += 1;
                }
                renameat(&outer, &inner, &top, risen.to_string())?;
            }
            unlinkat(&top, &name, AtFlags::REMOVEDIR)?;
        }
        if is_empty {
            return fs::remove_dir(dir);
        }
    }
}

/// Opens the directory `name` in `dir`, on which this process has all rights from now on. Fails for what is none.
fn enter(dir: impl AsFd, name: impl rustix::path::Arg) -> io::Result<OwnedFd> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let found = openat(dir, name, flags | OFlags::PATH, Mode::empty())?;
    // Without them it cannot be opened, and what is only found can be changed by its path here alone.
    let path = format!("/proc/self/fd/{}", found.as_raw_fd());
    if geteuid().is_root() {
        // Nobody adds to it any more, whoever has it open.
        chown(&path, Some(0), None)?;
    }
    fs::set_permissions(path, fs::Permissions::from_mode(0o700))?;
    Ok(openat(found, ".", flags | OFlags::RDONLY, Mode::empty())?)
}

/// Names of what is in a directory, and whether each is one itself.
fn entries(dir: &OwnedFd) -> io::Result<impl Iterator<Item = io::Result<(CString, bool)>>> {
    let (entries, dir) = (Dir::read_from(dir)?, dir.try_clone()?);
    let is_own = |entry: &rustix::io::Result<DirEntry>| {
        entry.as_ref().is_ok_and(|entry| [c".", c".."].contains(&entry.file_name()))
    };
    Ok(entries.filter(move |entry| !is_own(entry)).map(move |entry| {
        let entry = entry?;
        let name = entry.file_name().to_owned();
        let kind = match entry.file_type() {
            // Some file systems tell it only when they are asked.
            FileType::Unknown => {
                let about = statat(&dir, &name, AtFlags::SYMLINK_NOFOLLOW)?;
                FileType::from_raw_mode(about.st_mode)
            }
            known => known,
        };
        Ok((name, kind == FileType::Directory))
    }))
}

fn unmount_all(dir: &Path) -> io::Result<()> {
    for place in mounts_in(&dir.canonicalize()?)? {
        unmount(&place, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)?;
    }
    Ok(())
}

/// Where something is mounted in `dir`, a path without links. The newest first: it may lie in an older one.
pub(crate) fn mounts_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mounts = fs::read("/proc/self/mountinfo")?;
    let lines = mounts.split(|byte| *byte == b'\n').rev();
    let places = lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4).map(unescaped));
    Ok(places.filter(|place| place.starts_with(dir)).collect())
}

/// The kernel writes a space, a tab, a line's end and a backslash as `\` and three octal digits.
fn unescaped(text: &[u8]) -> PathBuf {
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text);
    while let [first, after @ ..] = rest {
        let digits = after.get(..3).filter(|_| *first == b'\\');
        let code = digits.and_then(|digits| std::str::from_utf8(digits).ok());
        match code.and_then(|code| u8::from_str_radix(code, 8).ok()) {
            Some(byte) => {
                bytes.push(byte);
                rest = &after[3..];
            }
            None => {
                bytes.push(*first);
                rest = after;
            }
        }
    }
    OsString::from_vec(bytes).into()
}

#[cfg(test)]
mod tests {
    use rustix::fs::{mkdirat, open};

    use super::*;

    #[test]
    fn what_is_nested_deeply_goes_too() {
        // In memory, where there is such a place: a disk takes a minute for it.
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let top = root.path().join("top");
        fs::create_dir(&top).unwrap();
        fs::write(top.join("0"), "in the way of what rises").unwrap();
        std::os::unix::fs::symlink("/etc", top.join("link")).unwrap();
        let flags = OFlags::RDONLY | OFlags::DIRECTORY;
        let mut inner = open(&top, flags, Mode::empty()).unwrap();
        for _ in 0..20_000 {
            mkdirat(&inner, "a", Mode::RWXU).unwrap();
            inner = openat(&inner, "a", flags, Mode::empty()).unwrap();
        }
        remove_all(&top).unwrap();
        assert!(!top.exists() && Path::new("/etc").exists());
    }

    #[test]
    fn places_of_mounts_are_read_as_the_kernel_writes_them() {
        assert_eq!(unescaped(br"/a\040b/\134c"), Path::new(r"/a b/\c"));
        assert_eq!(unescaped(br"/plain\"), Path::new(r"/plain\"));
    }
}
