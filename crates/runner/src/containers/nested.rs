//! Checks a runner that is itself in a container, beside those of its tasks.
//!
//! The engine resolves bind mounts and reports process ids on the host. So the runner must have the
//! host's PID namespace, and its directory at the host's path.
//! Invariant: only a definite mismatch is an error. An engine that does not respond proves nothing.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::models::MountPoint;
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::engine::Engine;

/// Short, because a restarting runner has a lease to renew.
const TIMEOUT: Duration = Duration::from_secs(2);
/// In hexadecimal digits.
const ID_LENGTH: usize = 64;

/// Fails with a message that names each missing setting. `dir` need not exist.
pub(super) async fn check(socket: &str, dir: &Path) -> Result<(), String> {
    let mut problems = Vec::new();
    if is_engine_hidden(socket).await {
        problems.push(
            "It does not share the engine's PID namespace, so it cannot supervise tasks: set \
             `pid: host` (docker run --pid host)."
                .to_owned(),
        );
    }
    if let (Some(mounts), Ok(dir)) = (own_mounts(socket).await, std::path::absolute(dir)) {
        problems.extend(path_problem(&mounts, &dir));
    }
    if problems.is_empty() {
        return Ok(());
    }
    Err(format!("container_engine cannot be used from this container. {}", problems.join(" ")))
}

/// The kernel reports process 0 for a peer outside the caller's PID namespace.
async fn is_engine_hidden(socket: &str) -> bool {
    let path = socket.strip_prefix("unix://").unwrap_or(socket);
    let Ok(Ok(stream)) = timeout(TIMEOUT, UnixStream::connect(path)).await else { return false };
    stream.peer_cred().is_ok_and(|peer| peer.pid() == Some(0))
}

/// The mounts of this process's container; `None` unless that is one of this engine's.
async fn own_mounts(socket: &str) -> Option<Vec<MountPoint>> {
    let mountinfo = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let id = container_id(&mountinfo)?;
    // This only reads. Whether tasks may use the engine is checked separately.
    timeout(TIMEOUT, Engine::new(socket, TIMEOUT, true).mounts(id)).await.ok()?.ok()
}

/// Docker mounts `/etc/hostname` and its siblings from a directory named by the container's id.
pub(super) fn container_id(mountinfo: &str) -> Option<&str> {
    mountinfo.lines().find_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let (source, target) = (fields.next()?, fields.next()?);
        let id = source.rsplit('/').nth(1)?;
        let is_id = id.len() == ID_LENGTH && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        (is_id && target == "/etc/hostname").then_some(id)
    })
}

/// Where `dir` of a container with these mounts is on the host.
fn host_path(mounts: &[MountPoint], dir: &Path) -> Option<PathBuf> {
    let above = mounts.iter().filter_map(|mount| {
        Some((mount.source.as_deref(), dir.strip_prefix(mount.destination.as_ref()?).ok()?))
    });
    let (source, rest) = above.min_by_key(|(_, rest)| rest.components().count())?;
    let source = source.filter(|source| !source.is_empty())?;
    Some(Path::new(source).components().chain(rest.components()).collect())
}

fn path_problem(mounts: &[MountPoint], dir: &Path) -> Option<String> {
    let fact = match host_path(mounts, dir) {
        Some(path) if path == dir => return None,
        Some(path) => format!("is {} on the host", path.display()),
        None => "is not mounted from the host".to_owned(),
    };
    Some(format!(
        "{} {fact}, so the engine cannot find the files of tasks: under `volumes`, mount data_dir \
         at the same path as on the host (docker run --volume DIR:DIR).",
        dir.display()
    ))
}
