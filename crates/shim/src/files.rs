//! The directory of an attempt, which its runner and its guard share.
//!
//! Invariants: whoever makes `started` decides: a guard, whose worker begins then, or a runner that has given
//!   the attempt up, and then it never begins. `exit` is there as a whole or not at all.
//! Nothing here is synced: what a machine ran ends with it, so these files need to outlast processes alone.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::time::{ClockId, clock_getres};

use crate::limits::Limit;
use crate::protocol::{How, Spec};
use crate::warm::protocol::{Assigned, Record};

/// What the worker writes.
pub const LOG: &str = "log";
/// What is to be run, as its runner has written it down.
const SPEC: &str = "spec";
/// Made once, before the worker begins.
const STARTED: &str = "started";
/// How it ended.
const EXIT: &str = "exit";
/// The last attempt of an instance, written once it takes no further one.
const ASSIGNED: &str = "assigned";
/// The shared attempts of an instance, if it has any. Written before `ASSIGNED`, and at its end.
const SHARED: &str = "shared";
/// The limit that it met, in a container.
const LIMIT: &str = "limit";
/// Where a runner finds the guard of a worker that outlived another one.
const SOCKET: &str = "guard";

pub fn write_spec(dir: &Path, spec: &Spec) -> io::Result<()> {
    fs::write(dir.join(SPEC), serde_json::to_vec(spec)?)
}

pub fn read_spec(dir: &Path) -> io::Result<Spec> {
    Ok(serde_json::from_slice(&fs::read(dir.join(SPEC))?)?)
}

/// Makes `started`; false when somebody has.
pub fn claim(dir: &Path) -> io::Result<bool> {
    match File::create_new(dir.join(STARTED)) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

pub fn is_claimed(dir: &Path) -> bool {
    dir.join(STARTED).exists()
}

pub(crate) fn write_exit(dir: &Path, how: &How) -> io::Result<()> {
    let new = dir.join("exit.new");
    fs::write(&new, serde_json::to_vec(how)?)?;
    fs::rename(new, dir.join(EXIT))
}

/// How the worker ended; `None` while its guard lives, and when that was ended itself.
pub fn read_exit(dir: &Path) -> Option<How> {
    serde_json::from_slice(&fs::read(dir.join(EXIT)).ok()?).ok()
}

/// Also dates `started` to the attempt's start, for `ran`.
pub(crate) fn write_assigned(dir: &Path, last: Option<&(Assigned, SystemTime)>) -> io::Result<()> {
    let (assigned, since) = last.cloned().unzip();
    since.map_or(Ok(()), |since| File::open(dir.join(STARTED))?.set_modified(since))?;
    let new = dir.join("assigned.new");
    fs::write(&new, serde_json::to_vec(&assigned)?)?;
    fs::rename(new, dir.join(ASSIGNED))
}

/// The last attempt of an instance, if it had one. `NotFound` until its guard has ended or has
/// noticed that its runner is gone.
pub fn read_assigned(dir: &Path) -> io::Result<Option<Assigned>> {
    Ok(serde_json::from_slice(&fs::read(dir.join(ASSIGNED))?)?)
}

pub(crate) fn write_shared(dir: &Path, records: &[Record]) -> io::Result<()> {
    let new = dir.join("shared.new");
    fs::write(&new, serde_json::to_vec(records)?)?;
    fs::rename(new, dir.join(SHARED))
}

/// The shared attempts of an instance, once `read_assigned` succeeds. Their logs are in files.
pub fn read_shared(dir: &Path) -> io::Result<Vec<Record>> {
    match fs::read(dir.join(SHARED)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        read => Ok(serde_json::from_slice(&read?)?),
    }
}

/// The log of the shared attempt with this request id, after `Progress::Spilled`.
pub fn shared_log(dir: &Path, id: &str) -> PathBuf {
    dir.join(format!("{LOG}.{id}"))
}

pub(crate) fn write_limit(dir: &Path, limit: Limit) -> io::Result<()> {
    fs::write(dir.join(LIMIT), serde_json::to_vec(&limit)?)
}

/// The limit to which the groups of its container held the worker.
pub fn read_limit(dir: &Path) -> Option<Limit> {
    serde_json::from_slice(&fs::read(dir.join(LIMIT)).ok()?).ok()
}

/// How long the worker ran, until its end or until now.
pub fn ran(dir: &Path) -> Duration {
    let written = |name| fs::metadata(dir.join(name)).and_then(|about| about.modified());
    // A file's time is that of the kernel's last tick.
    let tick = Duration::from_nanos(clock_getres(ClockId::RealtimeCoarse).tv_nsec as u64);
    let ended = written(EXIT).map(|at| at + tick).unwrap_or_else(|_| SystemTime::now());
    let ran = written(STARTED).ok().and_then(|began| ended.duration_since(began).ok());
    ran.unwrap_or_default()
}

pub(crate) fn listen(dir: &Path) -> io::Result<UnixListener> {
    at_socket(dir, SOCKET, UnixListener::bind)
}

/// Reaches the guard. `ConnectionRefused` and `NotFound` mean that it has ended.
pub fn connect(dir: &Path) -> io::Result<UnixStream> {
    at_socket(dir, SOCKET, UnixStream::connect)
}

/// Paths of sockets have 107 bytes at most, however long those of directories are.
pub(crate) fn at_socket<T>(
    dir: &Path,
    name: &str,
    with: impl FnOnce(PathBuf) -> io::Result<T>,
) -> io::Result<T> {
    let dir = File::open(dir)?;
    with(PathBuf::from(format!("/proc/self/fd/{}/{name}", dir.as_raw_fd())))
}
