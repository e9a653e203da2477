//! The program of `crates/shim`, in this one: there is one file to install, and both are of one version.

use std::fs::File;
use std::io::Write;
use std::mem::ManuallyDrop;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;
use bessemer_runner::process::probe_metadata_block;
use bessemer_shim::Isolation;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::Errno;

use crate::exit::{Exit, ended};

const PROGRAM: &[u8] = include_bytes!(env!("BESSEMER_SHIM"));

/// A path that starts the shim, for as long as this process lives.
///
/// If the system forbids executing a memory file, this program takes the shim's place, with a
/// warning. It is linked dynamically, so `for_containers` that is refused with `Exit::Usage`.
pub fn program(for_containers: bool) -> anyhow::Result<PathBuf> {
    let tried = in_memory().and_then(|path| Command::new(&path).output().map(|_| path));
    let problem = match tried {
        Ok(program) => return Ok(program),
        Err(error) => format!("cannot execute the static task shim from memory: {error}"),
    };
    let remedy = "Allow executable memory files (sysctl vm.memfd_noexec=1 or 0)";
    if for_containers {
        return Err(ended(Exit::Usage, format!("{problem}. Container tasks need it. {remedy}")));
    }
    tracing::warn!("{problem}. Tasks use this executable instead, and start slower. {remedy}");
    std::env::current_exe().context("cannot find the path of this executable")
}

/// Refuses, with `Exit::Usage`, if this process cannot run tasks with `isolation`. `cgroup` is
/// `task_cgroup`.
pub fn check_isolation(isolation: Option<&Isolation>, cgroup: &str) -> anyhow::Result<()> {
    let Some(Isolation { uid, gid, blocks_metadata, .. }) = isolation else { return Ok(()) };
    if !rustix::process::geteuid().is_root() {
        return Err(not_isolated("this process is not root"));
    }
    let mut probe = Command::new(program(false)?);
    let probed = probe.args(["shim", "probe", &uid.to_string(), &gid.to_string()]).output()?;
    if !probed.status.success() {
        return Err(not_isolated(String::from_utf8_lossy(&probed.stderr).trim()));
    }
    if *blocks_metadata && let Err(error) = probe_metadata_block(cgroup) {
        let message = format!(
            "tasks could get this machine's cloud credentials, because the metadata services cannot \
             be blocked: {error}. Allow this process to create v2 cgroups and to attach BPF \
             programs, or set container_engine. To accept the risk, set insecure_task_metadata = true"
        );
        return Err(ended(Exit::Usage, message));
    }
    Ok(())
}

/// The error of a node or runner whose tasks could read its keys.
pub fn not_isolated(why: &str) -> anyhow::Error {
    let message = format!(
        "tasks cannot be isolated from Bessemer's tokens, keys and data: {why}. Run as root with \
         permission to create namespaces, mount and change users (bessemer.service needs the drop-in \
         root.conf), or set container_engine. A node with runner_slots = 0 needs neither. To accept \
         the risk, set insecure_tasks = true and no task_user"
    );
    ended(Exit::Usage, message)
}

fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

fn in_memory() -> std::io::Result<PathBuf> {
    let create = |flags: MemfdFlags| memfd_create("bessemer-shim", flags | MemfdFlags::CLOEXEC);
    // `vm.memfd_noexec=1` requires the flag, and Linux before 6.3 rejects it.
    let created = match create(MemfdFlags::EXEC) {
        Err(Errno::INVAL) => create(MemfdFlags::empty()),
        other => other,
    };
    let mut file = File::from(created?);
    file.write_all(PROGRAM)?;
    // What can be written cannot be started. It stays open until the end.
    let program = File::open(path_of(&file))?;
    Ok(path_of(&ManuallyDrop::new(program)))
}
