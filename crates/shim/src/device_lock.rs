//! The lock that says, to every runner of a machine, that a device is in use.
//!
//! The runner and the guard of the device's worker both hold it, so it lasts while either lives.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

/// Every user can write there, and no task sees it.
const DIRECTORY: &str = "/dev/shm";

#[derive(Debug)]
pub struct DeviceLock(File);

impl DeviceLock {
    /// The same for all paths of one device.
    pub fn path(source: &str) -> PathBuf {
        let real = Some(source).filter(|it| it.starts_with('/')).map(fs::canonicalize);
        let real = real.and_then(Result::ok).unwrap_or_else(|| source.into());
        let name = real.to_string_lossy().replace('%', "%25").replace('/', "%2F");
        Path::new(DIRECTORY).join(format!("bessemer-device-{name}"))
    }

    /// Does not lock it yet. The file may belong to the runner of another user.
    pub fn open(source: &str) -> io::Result<DeviceLock> {
        let path = DeviceLock::path(source);
        match File::create_new(&path) {
            Ok(new) => new.set_permissions(Permissions::from_mode(0o644)).map(|()| new),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => File::open(path),
            Err(error) => Err(error),
        }
        .map(DeviceLock)
    }

    /// `None` if anybody holds it.
    pub fn take(source: &str) -> Option<DeviceLock> {
        let lock = DeviceLock::open(source).ok()?;
        flock(&lock.0, FlockOperation::NonBlockingLockExclusive).ok()?;
        flock(&lock.0, FlockOperation::NonBlockingLockShared).ok().map(|()| lock)
    }

    /// For a worker that already has the device.
    pub fn join(source: &str) -> io::Result<DeviceLock> {
        let lock = DeviceLock::open(source)?;
        flock(&lock.0, FlockOperation::LockShared)?;
        Ok(lock)
    }
}

impl Drop for DeviceLock {
    fn drop(&mut self) {
        // A child that has not executed its program yet would otherwise keep the lock.
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}
