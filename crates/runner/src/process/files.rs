//! What a runner keeps on disk: a directory for each attempt, for as long as it lasts, and the number of its
//! start.
//!
//! Not here: the files that a guard reads and writes, too (`shim::files`).
//! Invariants: one process at a time is the runner of a directory; what has no owner here is nobody's.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_model::TaskId;
use bessemer_model::limits::LOG_BYTES_MAX;
use bessemer_model::text::partial_start;
use bessemer_model::work::{Headers, Job};
use bessemer_package::Layout;
use bessemer_shim::files::{LOG, write_spec};
use bessemer_shim::{Isolation, Spec};
use rustix::fs::{FlockOperation, Mode, OFlags, flock, open};
use rustix::process::geteuid;
use tokio::task::spawn_blocking;

use super::ground::Ground;
use super::package::Entry;
use super::{leftovers, warm};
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
/// `$HEADERS_FILE`, beside the payload.
pub(crate) const HEADERS: &str = "headers";
/// A log of this size was just written, and is read from the page cache without another thread.
const SMALL_LOG_BYTES_MAX: u64 = 16 << 10;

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
    /// Keeps the package that its guard mounts in the cache.
    pub package: Option<Arc<Entry>>,
    /// Of its package, whether mounted or copied.
    pub layout: Option<Arc<Layout>>,
}

/// Whom a worker's files belong to, if not to this process's user.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Owner {
    uid: u32,
    gid: Option<u32>,
}

impl Owner {
    pub fn of_process(isolation: &Isolation) -> Owner {
        Owner { uid: isolation.uid, gid: Some(isolation.gid) }
    }

    /// `None` where this process may not change owners.
    pub fn of_container(uid: u32) -> Option<Owner> {
        geteuid().is_root().then_some(Owner { uid, gid: None })
    }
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
    let (wanted, from) = (from, from.max(length.saturating_sub(LOG_BYTES_MAX as u64)));
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    // It may grow meanwhile.
    file.take(length.saturating_sub(from).min(bytes_max as u64)).read_to_end(&mut bytes)?;
    let cut = if from > wanted { partial_start(&bytes) } else { 0 };
    bytes.drain(..cut);
    Ok((LogPart { from: from + cut as u64, bytes }, length))
}

/// As `read_log`. A log that cannot be read is empty.
pub(crate) async fn log_part(path: PathBuf, from: u64, bytes_max: usize) -> (LogPart, u64) {
    // Mostly nothing is new, which the kernel knows without a disk.
    let read = match fs::metadata(&path).map(|log| log.len()) {
        Ok(length) if length <= from => Ok((LogPart::default(), length)),
        Ok(..=SMALL_LOG_BYTES_MAX) => read_log(&path, from, bytes_max),
        Ok(_) => blocking(move || read_log(&path, from, bytes_max)).await,
        Err(_) => Ok(Default::default()),
    };
    read.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot read a task log");
        (LogPart::default(), 0)
    })
}

/// Writes a file that the worker can read, whoever it is. Nobody else gets there, and no link is followed.
pub(crate) fn write_for_all(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = fs::File::create_new(path)?;
    file.write_all(bytes)?;
    file.set_permissions(fs::Permissions::from_mode(0o644))
}

/// Opens a file in a directory that a worker controls, without blocking. `None` unless it is a
/// regular file that has no other name.
pub(crate) fn open_regular(path: &Path, access: OFlags) -> io::Result<Option<fs::File>> {
    let is_plain = |about: fs::Metadata| about.is_file() && about.nlink() == 1;
    if !is_plain(fs::symlink_metadata(path)?) {
        return Ok(None);
    }
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let file = fs::File::from(open(path, flags | access, Mode::empty())?);
    // It may have been replaced since the first check.
    Ok(is_plain(file.metadata()?).then_some(file))
}

pub(crate) fn headers_json(headers: &Headers) -> Vec<u8> {
    let headers: BTreeMap<_, _> = headers.iter().cloned().collect();
    serde_json::to_vec(&headers).expect("the keys are strings")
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
    change_owner(dir, Owner::of_container(user))
}

/// Of `path` and all that is in it. `None` changes nothing.
pub(crate) fn change_owner(path: &Path, owner: Option<Owner>) -> io::Result<()> {
    let Some(Owner { uid, gid }) = owner else { return Ok(()) };
    lchown(path, Some(uid), gid)?;
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            change_owner(&entry?.path(), owner)?;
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

    /// Gives `content` to the file `name` beside the payload of each worker that has one. It is
    /// written in place, as in `Home::replace`.
    pub fn replace_in_all(&self, name: &str, content: &[u8]) {
        let replace = |path: PathBuf| -> io::Result<()> {
            let Some(mut file) = open_regular(&path, OFlags::RDWR)? else { return Ok(()) };
            let mut found = Vec::new();
            (&file).take(content.len() as u64 + 1).read_to_end(&mut found)?;
            if found != content {
                file.rewind()?;
                file.write_all(content)?;
                file.set_len(content.len() as u64)?;
            }
            Ok(())
        };
        for entry in fs::read_dir(self.attempts()).into_iter().flatten().flatten() {
            // The worker may have ended, or removed its file.
            let _ = replace(entry.path().join("mnt").join(name));
        }
    }

    /// Whether there is any attempt's directory.
    pub fn has_any(&self) -> bool {
        fs::read_dir(self.attempts()).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// The directories of attempts and of instances.
    pub fn homes(self: &Arc<Files>) -> io::Result<Vec<Home>> {
        let mut homes = Vec::new();
        for entry in fs::read_dir(self.attempts())? {
            let name = entry?.file_name().into_string().unwrap_or_default();
            let is_attempt = name.rsplit_once('-').is_some_and(|(task, attempt)| {
                task.parse::<TaskId>().is_ok() && attempt.parse::<u32>().is_ok()
            });
            if is_attempt || name.starts_with(warm::PREFIX) {
                homes.push(self.at(name));
            }
        }
        Ok(homes)
    }

    fn at(self: &Arc<Files>, name: String) -> Home {
        let dir = self.attempts().join(&name);
        self.owned().insert(name);
        Home { dir, files: self.clone(), package: None, layout: None }
    }

    /// Makes the attempt's directory, with `ready` as what its worker sees, if that is there already. Refuses one
    /// that there was.
    pub async fn home(self: &Arc<Files>, name: &str, ready: Option<PathBuf>) -> io::Result<Home> {
        let home = self.at(name.to_owned());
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

    /// Writes what the task was given, what is to be run, and an empty log.
    pub async fn fill(
        &self,
        job: &Job,
        spec: &Spec,
        extra_files: Vec<(&'static str, Vec<u8>)>,
    ) -> io::Result<()> {
        let (dir, mounted, log) = (self.dir.clone(), self.mounted(), self.log_path());
        let (payload, config) = (job.payload.clone(), job.program.config.clone());
        let has_headers = !job.headers.is_empty() || spec.warm.is_some();
        let headers = has_headers.then(|| headers_json(&job.headers));
        let spec = spec.clone();
        blocking(move || {
            write_for_all(&mounted.join("payload"), &payload)?;
            if !config.is_empty() {
                write_for_all(&mounted.join("config"), config.as_bytes())?;
            }
            if let Some(headers) = headers {
                write_for_all(&mounted.join(HEADERS), &headers)?;
            }
            for (name, content) in extra_files {
                if let Some((folder, _)) = name.split_once('/') {
                    create_dir_for_all(&mounted.join(folder))?;
                }
                write_for_all(&mounted.join(name), &content)?;
            }
            change_owner(&mounted, spec.isolation.as_ref().map(Owner::of_process))?;
            fs::write(log, "")?;
            write_spec(&dir, &spec)
        })
        .await
    }

    /// Replaces files beside the payload of a worker that is running. No link is followed.
    pub async fn replace<const N: usize>(
        &self,
        files: [(&'static str, Vec<u8>); N],
    ) -> io::Result<()> {
        let mounted = self.mounted();
        blocking(move || {
            files.iter().try_for_each(|(name, content)| {
                // In place: an overlay would keep showing a file that was removed below it.
                let file = open_regular(&mounted.join(name), OFlags::WRONLY)?;
                let mut file = file.ok_or(io::ErrorKind::InvalidInput)?;
                file.write_all(content)?;
                file.set_len(content.len() as u64)
            })
        })
        .await
    }

    /// Empties the log of an idle instance, for its next attempt.
    pub fn clear_log(&self) -> io::Result<()> {
        match fs::metadata(self.log_path())?.len() {
            0 => Ok(()),
            _ => fs::File::options().write(true).open(self.log_path())?.set_len(0),
        }
    }

    /// The end of what the worker wrote. One that cannot be read is empty.
    pub async fn log(&self) -> Log {
        let (part, bytes) = log_part(self.log_path(), 0, LOG_BYTES_MAX).await;
        Log { tail: part.bytes, bytes }
    }

    /// As `Place::log_from`.
    pub async fn log_from(&self, from: u64, bytes_max: usize) -> LogPart {
        log_part(self.log_path(), from, bytes_max).await.0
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
