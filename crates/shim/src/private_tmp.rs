//! A private `/tmp` for a process worker that has no other isolation.
//!
//! Invariant: nothing is mounted before this process has a mount namespace of its own.

use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::mount::{MountPropagationFlags, mount_bind, mount_change};
use rustix::process::{getegid, geteuid};
use rustix::thread::{UnshareFlags, unshare_unsafe};

use crate::init::HOME;

/// Shows the `tmp` of `home` at `/tmp`. Returns the path that `home` has afterwards, or a message
/// for the user. The process must have one thread.
pub(crate) fn provide(home: &Path) -> Result<PathBuf, String> {
    enter_namespace().and_then(|()| mount(home)).map_err(|error| {
        format!(
            "The runner cannot provide the private /tmp that lambda_compat requires: {error}. Run \
             it as root with permission to mount, allow unprivileged user namespaces, set \
             container_engine, or remove lambda_compat"
        )
    })
}

fn enter_namespace() -> io::Result<()> {
    // SAFETY: file descriptors stay shared between threads.
    let unshare = |flags| unsafe { unshare_unsafe(flags) };
    if unshare(UnshareFlags::NEWNS).is_err() {
        let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
        unshare(UnshareFlags::NEWUSER | UnshareFlags::NEWNS)?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{uid} {uid} 1"))?;
        fs::write("/proc/self/gid_map", format!("{gid} {gid} 1"))?;
    }
    Ok(mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?)
}

fn mount(home: &Path) -> io::Result<PathBuf> {
    let (mut home, tmp) = (home.canonicalize()?, fs::canonicalize("/tmp")?);
    // The new mount would hide it.
    if home.starts_with(&tmp) {
        mount_bind(&home, HOME)?;
        home = HOME.into();
    }
    mount_bind(home.join("tmp"), tmp)?;
    Ok(home)
}
