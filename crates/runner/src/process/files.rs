//! What a runner keeps on disk: a directory for each attempt, for as long as it lasts, and the number of its
//! start.
//!
//! Not here: the files that a guard reads and writes, too (`shim::files`).
//! Invariants: one process at a time is the runner of a directory; what has no owner here is nobody's.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_model::TaskId;
use bessemer_model::limits::LOG_BYTES_MAX;
use bessemer_model::work::Job;
use bessemer_shim::Spec;
use bessemer_shim::files::{LOG, write_spec};
use rustix::fs::{FlockOperation, flock};
use rustix::process::geteuid;
use tokio::task::spawn_blocking;

use super::ground::Ground;
use super::leftovers;
use crate::backend::{Log, LogPart};

/// Locked by every shim while anything of it lives.
const ALIVE: &str = "alive";
/// Locked by the runner's process.
const LOCK: &str = "lock";
const ATTEMPTS: &str = "attempts";
/// Where attempts are on their way out: what is there is nobody's, whatever it holds.
const REMOVED: &str = "removed";
/// The number of the runner's start, and the machine's.
const BOOT: &str = "boot";

pub(crate) struct Files {
    dir: PathBuf,
    /// Names of attempts that somebody here has.
    owned: Mutex<BTreeSet<String>>,
    /// A process may have outlived its attempt since the last search for such processes.
    pub may_have_strays: AtomicBool,
    /// Held until the last of those has let go.
    _lock: fs::File,
}

/// The directory of an attempt: `mnt`, which its worker sees, and what runner and guard share.
pub(crate) struct Home {
    dir: PathBuf,
    files: Arc<Files>,
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Another one each time the machine starts: then nothing of before runs, and clocks begin anew.
fn machine() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

/// Locks a file of `dir`, which `who` may hold for a while.
fn lock(dir: &Path, name: &str, who: &str) -> io::Result<fs::File> {
    let file = fs::File::options().create(true).append(true).open(dir.join(name))?;
    if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        tracing::info!(dir = %dir.display(), "waiting for {who}");
        flock(&file, FlockOperation::LockExclusive)?;
    }
    Ok(file)
}

/// Whether `dir` was a runner's, and neither that nor anything that it has begun is there any more.
pub fn is_abandoned(dir: &Path) -> bool {
    [LOCK, ALIVE].iter().all(|name| {
        let file = fs::File::open(dir.join(name));
        file.is_ok_and(|file| flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok())
    })
}

/// What was written from byte `from` on, or from where it is kept, `bytes_max` bytes at most; with the length
/// of the whole log.
fn read_log(path: &Path, from: u64, bytes_max: usize) -> io::Result<(LogPart, u64)> {
    let mut file = fs::File::open(path)?;
    let length = file.metadata()?.len();
    let from = from.max(length.saturating_sub(LOG_BYTES_MAX as u64));
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    // It may grow meanwhile.
    file.take(length.saturating_sub(from).min(bytes_max as u64)).read_to_end(&mut bytes)?;
    Ok((LogPart { from, bytes }, length))
}

/// Writes a file that the worker can read, whoever it is. Nobody else gets there, and no link is followed.
pub(crate) fn write_for_all(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = fs::File::create_new(path)?;
    file.write_all(bytes)?;
    file.set_permissions(fs::Permissions::from_mode(0o644))
}

/// Makes what a worker sees: where it runs, and what it leaves on the way.
pub(crate) fn make_mounted(mounted: &Path) -> io::Result<()> {
    ["", "task", "tmp"].iter().try_for_each(|inner| create_dir_for_all(&mounted.join(inner)))
}

/// Creates a directory with mode 0755, whatever the umask is.
pub(crate) fn create_dir_for_all(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o755))
}

/// Gives `dir`, with all that is in it, to `user`, where this process may.
pub(crate) fn give_to(dir: &Path, user: u32) -> io::Result<()> {
    if geteuid().is_root() { change_owner(dir, user, None) } else { Ok(()) }
}

fn change_owner(path: &Path, user: u32, group: Option<u32>) -> io::Result<()> {
    lchown(path, Some(user), group)?;
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            change_owner(&entry?.path(), user, group)?;
        }
    }
    Ok(())
}

impl Files {
    /// Waits until no other process is the runner of `dir`.
    pub async fn open(dir: &Path) -> io::Result<Arc<Files>> {
        let dir = std::path::absolute(dir)?;
        blocking(move || {
            fs::create_dir_all(&dir)?;
            let _lock = lock(&dir, LOCK, "another runner to exit")?;
            fs::File::options().create(true).append(true).open(dir.join(ALIVE))?;
            for inner in [ATTEMPTS, REMOVED] {
                fs::create_dir_all(dir.join(inner))?;
                fs::set_permissions(dir.join(inner), fs::Permissions::from_mode(0o700))?;
            }
            Ok(Arc::new(Files {
                dir,
                owned: Mutex::default(),
                may_have_strays: true.into(),
                _lock,
            }))
        })
        .await
    }

    /// Until no shim lives.
    pub async fn wait_until_quiet(&self) -> io::Result<()> {
        let dir = self.dir.clone();
        blocking(move || lock(&dir, ALIVE, "tasks to exit").map(drop)).await
    }

    pub fn alive(&self) -> PathBuf {
        self.dir.join(ALIVE)
    }

    pub fn attempts(&self) -> PathBuf {
        self.dir.join(ATTEMPTS)
    }

    pub fn removed(&self) -> PathBuf {
        self.dir.join(REMOVED)
    }

    fn owned(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.owned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether an attempt of this name is somebody's.
    pub fn has(&self, name: &str) -> bool {
        self.owned().contains(name)
    }

    /// It is nobody's from now on: what there is of it is left over.
    fn let_go(&self, name: &str) {
        self.owned().remove(name);
        self.may_have_strays.store(true, Ordering::Relaxed);
    }

    /// The number of the last start that wrote it down, if the machine has not started since.
    pub fn read_boot(&self) -> Option<u64> {
        let text = fs::read_to_string(self.dir.join(BOOT)).ok()?;
        let (boot, machine) = text.split_once(' ')?;
        (machine == self::machine().ok()?).then(|| boot.parse().ok())?
    }

    pub fn write_boot(&self, boot: u64) -> io::Result<()> {
        let new = self.dir.join("boot.new");
        fs::write(&new, format!("{boot} {}", machine()?))?;
        fs::rename(new, self.dir.join(BOOT))
    }

    /// Whether there is any attempt's directory.
    pub fn has_any(&self) -> bool {
        fs::read_dir(self.attempts()).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// The directories of attempts that there are, with what their names say.
    pub fn homes(self: &Arc<Files>) -> io::Result<Vec<(TaskId, u32, Home)>> {
        let mut homes = Vec::new();
        for entry in fs::read_dir(self.attempts())? {
            let name = entry?.file_name().into_string().unwrap_or_default();
            if let Some((task, attempt)) = name.rsplit_once('-')
                && let (Ok(task), Ok(attempt)) = (task.parse(), attempt.parse())
            {
                homes.push((task, attempt, self.at(name)));
            }
        }
        Ok(homes)
    }

    fn at(self: &Arc<Files>, name: String) -> Home {
        let dir = self.attempts().join(&name);
        self.owned().insert(name);
        Home { dir, files: self.clone() }
    }

    /// Makes the attempt's directory, with `ready` as what its worker sees, if that is there already. Refuses one
    /// that there was.
    pub async fn home(
        self: &Arc<Files>,
        task: TaskId,
        attempt: u32,
        ready: Option<PathBuf>,
    ) -> io::Result<Home> {
        let home = self.at(format!("{task}-{attempt}"));
        let (dir, mounted) = (home.dir.clone(), home.mounted());
        let made = blocking(move || {
            fs::create_dir(&dir)?;
            match ready {
                Some(ready) => fs::rename(ready, mounted),
                None => make_mounted(&mounted),
            }
        });
        match made.await {
            Ok(()) => Ok(home),
            Err(error) => {
                home.let_go();
                Err(error)
            }
        }
    }

    /// Removes the directory of an attempt of which nothing runs any more.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        let (from, to) = (self.attempts().join(name), self.removed().join(name));
        // At once: a guard that is late must not find a part of it.
        fs::rename(from, &to)?;
        leftovers::remove_all(&to)
    }
}

impl Home {
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// What its worker sees as its own.
    pub fn mounted(&self) -> PathBuf {
        self.dir.join("mnt")
    }

    /// Where its package is unpacked, and where it runs.
    pub fn task(&self) -> PathBuf {
        self.mounted().join("task")
    }

    pub fn log_path(&self) -> PathBuf {
        self.dir.join(LOG)
    }

    /// Takes over `ready`, the `/mnt` of a waiting container, and moves the unpacked package there.
    pub async fn move_into(&self, ready: PathBuf) -> io::Result<()> {
        let (task, mounted) = (self.task(), self.mounted());
        blocking(move || {
            // Each rename replaces an empty directory.
            fs::rename(task, ready.join("task"))?;
            fs::remove_dir(mounted.join("tmp"))?;
            fs::rename(ready, mounted)
        })
        .await
    }

    /// Writes what the task was given, what is to be run, and an empty log.
    pub async fn fill(
        &self,
        job: &Job,
        spec: &Spec,
        extra_files: Vec<(&'static str, Vec<u8>)>,
    ) -> io::Result<()> {
        let (dir, mounted, log) = (self.dir.clone(), self.mounted(), self.log_path());
        let (payload, config) = (job.payload.clone(), job.settings.config.clone());
        let headers: BTreeMap<_, _> = job.headers.iter().cloned().collect();
        let spec = spec.clone();
        blocking(move || {
            write_for_all(&mounted.join("payload"), &payload)?;
            if !config.is_empty() {
                write_for_all(&mounted.join("config"), config.as_bytes())?;
            }
            if !headers.is_empty() {
                write_for_all(&mounted.join("headers"), &serde_json::to_vec(&headers)?)?;
            }
            for (name, content) in extra_files {
                write_for_all(&mounted.join(name), &content)?;
            }
            if let Some(isolation) = &spec.isolation {
                change_owner(&mounted, isolation.uid, Some(isolation.gid))?;
            }
            fs::write(log, "")?;
            write_spec(&dir, &spec)
        })
        .await
    }

    /// The end of what the worker wrote. One that cannot be read is empty.
    pub async fn log(&self) -> Log {
        let (part, bytes) = self.read_log(0, LOG_BYTES_MAX).await;
        Log { tail: part.bytes, bytes }
    }

    /// As `Place::log_from`.
    pub async fn log_from(&self, from: u64, bytes_max: usize) -> LogPart {
        // Asked for often, and mostly for nothing. A file that is written to is known to the kernel, which
        // answers without a disk.
        match fs::metadata(self.log_path()) {
            Ok(log) if log.len() > from => self.read_log(from, bytes_max).await.0,
            Ok(_) | Err(_) => LogPart::default(),
        }
    }

    async fn read_log(&self, from: u64, bytes_max: usize) -> (LogPart, u64) {
        let path = self.log_path();
        let read = blocking(move || read_log(&path, from, bytes_max));
        read.await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read a task log");
            (LogPart::default(), 0)
        })
    }

    /// One of its own: of task and attempt.
    pub fn name(&self) -> String {
        self.dir.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Leaves it to whoever tidies up. Nothing of it runs any more.
    pub fn let_go(self) {
        self.files.let_go(&self.name());
    }

    /// Removes all of it but what its worker saw: that goes `to` another place.
    pub async fn remove_but(self, to: PathBuf) -> io::Result<()> {
        let from = self.mounted();
        let moved = blocking(move || fs::rename(from, to)).await;
        self.remove(None).await;
        moved
    }

    /// Removes all that is left of an attempt that has ended.
    pub async fn remove(self, ground: Option<Ground>) {
        let dir = self.dir.clone();
        let removed = blocking(move || {
            ground.into_iter().for_each(Ground::remove);
            let removed = self.files.remove(&self.name());
            self.let_go();
            removed
        });
        if let Err(error) = removed.await {
            let dir = dir.display();
            tracing::warn!(%error, %dir, "cannot remove an attempt's files yet");
        }
    }
}
