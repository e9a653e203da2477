//! Isolation of a process worker: private temporary directories, hidden files, and an unprivileged
//! user.
//!
//! Not here: creating the namespaces (`guard.rs`); `/proc`, `/mnt` and stack roots (`init.rs`).
//! Invariant: every step either succeeds or keeps the worker from starting.

use std::ffi::{CStr, CString};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, RawFd};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use rustix::fs::{Dir, Gid, Mode, OFlags, Uid, fchown, open};
use rustix::io::Errno;
use rustix::mount::{
    MountFlags, MountPropagationFlags, mount, mount_bind, mount_change, mount_remount,
};
use rustix::process::{
    DumpableBehavior, Signal, set_dumpable_behavior, set_parent_process_death_signal,
};
use rustix::thread::{
    CapabilitySet, CapabilitySets, UnshareFlags, capabilities, clear_ambient_capability_set,
    remove_capability_from_bounding_set, set_capabilities, set_no_new_privs, set_thread_groups,
    set_thread_res_gid, set_thread_res_uid, unshare_unsafe,
};

use crate::init::HOME;
use crate::protocol::Isolation;

pub(crate) const NAMESPACES: UnshareFlags =
    UnshareFlags::NEWPID.union(UnshareFlags::NEWNS).union(UnshareFlags::NEWIPC);
/// Has the sockets of per-user service managers, which would run programs outside the namespaces.
const USER_SERVICES: &str = "/run/user";
const HARMLESS: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);

/// Adds the step that failed to an error.
fn step<T>(what: &str, result: Result<T, impl Into<io::Error>>) -> io::Result<T> {
    result.map_err(|error| io::Error::other(format!("cannot {what}: {}", error.into())))
}

/// Covers the hidden paths that are below `root`, the directory that the worker will see as `/`.
pub(crate) fn hide(isolation: &Isolation, root: &Path) -> io::Result<()> {
    let root = root.canonicalize()?;
    let mut paths = other_proc_mounts()?;
    // In a stack's root, init has just mounted the worker's own.
    paths.retain(|path| *path != root.join("proc"));
    paths.push(USER_SERVICES.into());
    for path in isolation.hidden.iter().chain(&paths) {
        let covered = path.canonicalize().and_then(|path| match path.starts_with(&root) {
            true => cover(&path),
            false => Ok(()),
        });
        match covered {
            // It may be below a directory that is already covered.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            covered => step(&format!("hide {}", path.display()), covered)?,
        }
    }
    Ok(())
}

fn cover(path: &Path) -> io::Result<()> {
    let flags = HARMLESS | MountFlags::RDONLY;
    if path.is_dir() {
        mount("tmpfs", path, "tmpfs", flags, Some(c"mode=0,size=4k"))?;
    } else if path.is_file() {
        // A device on a `nodev` mount cannot be opened.
        mount_bind("/dev/null", path)?;
        mount_remount(path, flags | MountFlags::BIND, "")?;
    }
    Ok(())
}

/// Mounts of procfs outside `/proc`, as in a chroot. They would show other tasks' processes.
fn other_proc_mounts() -> io::Result<Vec<PathBuf>> {
    let mounts = fs::read("/proc/self/mounts")?;
    let mounts = String::from_utf8_lossy(&mounts);
    let points = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?, fields.next()?);
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        let unescape = |text: String, (from, to): (&str, &str)| text.replace(from, to);
        (kind == "proc").then(|| PathBuf::from(escapes.into_iter().fold(point.into(), unescape)))
    });
    Ok(points.filter(|point| !point.starts_with("/proc")).collect())
}

/// Replaces the directories that every user may write to. The task's files must be at `HOME`.
/// Memory-backed ones hold `memory_bytes` at most, and count as the task's memory.
pub(crate) fn replace_shared_dirs(root: Option<&Path>, memory_bytes: u64) -> io::Result<()> {
    let size = CString::new(format!("size={memory_bytes}"))?;
    let fresh = |path: &str, kind: &str, options: Option<&CStr>| {
        let dir = root.unwrap_or(Path::new("/")).join(path);
        match dir.is_dir() {
            true => step(&format!("mount /{path}"), mount(kind, dir, kind, HARMLESS, options)),
            false => Ok(()),
        }
    };
    fresh("dev/shm", "tmpfs", Some(&size))?;
    fresh("dev/mqueue", "mqueue", None)?;
    // A stack's root is read-only, and already has its own `/tmp`.
    if root.is_none() {
        fresh("run/lock", "tmpfs", Some(&size))?;
        for dir in ["/tmp", "/var/tmp"].into_iter().filter(|dir| Path::new(dir).is_dir()) {
            step(&format!("mount {dir}"), mount_bind(Path::new(HOME).join("tmp"), dir))?;
        }
    }
    Ok(())
}

/// Closes what the runner inherited from its supervisor. Call it before anything is opened.
pub(crate) fn close_inherited_files() -> io::Result<()> {
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    let listing = open("/proc/self/fd", flags, Mode::empty())?;
    let own = listing.as_raw_fd();
    for entry in Dir::new(listing)? {
        let number = entry?.file_name().to_str().ok().and_then(|name| name.parse::<RawFd>().ok());
        if let Some(number) = number.filter(|number| *number > 2 && *number != own) {
            // SAFETY: nothing in this process owns an inherited descriptor.
            unsafe { rustix::io::close(number) };
        }
    }
    Ok(())
}

/// Becomes the task's user for good. The process must have one thread: these calls affect only the
/// calling one.
pub(crate) fn drop_privileges(uid: u32, gid: u32) -> io::Result<()> {
    let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
    // Otherwise the worker could not open `/dev/stdout`.
    step("change the owner of the output", fchown(io::stderr(), Some(uid), Some(gid)))?;
    for bit in 0..u64::BITS {
        match remove_capability_from_bounding_set(CapabilitySet::from_bits_retain(1 << bit)) {
            // The kernel has no more capabilities.
            Err(Errno::INVAL) if bit > 0 => break,
            removed => step("clear the capability bounding set", removed)?,
        }
    }
    step("clear the ambient capabilities", clear_ambient_capability_set())?;
    step("drop the supplementary groups", set_thread_groups(&[]))?;
    step("change the group", set_thread_res_gid(gid, gid, gid))?;
    step("change the user", set_thread_res_uid(uid, uid, uid))?;
    let none = CapabilitySet::empty();
    let sets = CapabilitySets { effective: none, permitted: none, inheritable: none };
    step("drop the capabilities", set_capabilities(None, sets))?;
    step("set no_new_privs", set_no_new_privs(true))?;
    // The worker has the same user, and must not reach this process's memory or descriptors.
    step("protect init", set_dumpable_behavior(DumpableBehavior::NotDumpable))?;
    // Changing the user cleared it.
    step("follow the guard", set_parent_process_death_signal(Some(Signal::KILL)))
}

/// Tries the privileged steps in throwaway namespaces, so that a runner can refuse to start.
pub(crate) fn probe(uid: &str, gid: &str) -> io::Result<()> {
    // The runner needs these to stop another user's processes and to remove their files.
    let needed = CapabilitySet::KILL | CapabilitySet::DAC_OVERRIDE | CapabilitySet::FOWNER;
    if !capabilities(None)?.effective.contains(needed) {
        return Err(io::Error::other("CAP_KILL, CAP_DAC_OVERRIDE or CAP_FOWNER is missing"));
    }
    // SAFETY: file descriptors stay shared between threads.
    step("create namespaces", unsafe { unshare_unsafe(NAMESPACES) })?;
    let inside =
        Command::new("/proc/self/exe").args(["shim", "probe", "inside", uid, gid]).output()?;
    match inside.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&inside.stderr).trim().to_owned())),
    }
}

pub(crate) fn probe_inside(uid: &str, gid: &str) -> io::Result<()> {
    let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
    step("make mounts private", mount_change("/", private))?;
    step("mount /proc", mount("proc", "/proc", "proc", HARMLESS, None))?;
    step("mount on /mnt", mount("tmpfs", HOME, "tmpfs", HARMLESS, None))?;
    let id = |text: &str| text.parse().map_err(io::Error::other);
    drop_privileges(id(uid)?, id(gid)?)
}

/// Prints the reason of a failed probe, which the runner quotes.
pub(crate) fn report(probed: io::Result<()>) -> ExitCode {
    probed.inspect_err(|why| eprintln!("{why}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
