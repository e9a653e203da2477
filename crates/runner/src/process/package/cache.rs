//! The unpacked packages of a machine, least recently used first, and their removal.
//!
//! The index is only in memory: after a restart, all directories are garbage, so none needs an
//! fsync and none that a crash damaged is used.
//! Invariants: a directory's name is never reused; it stays while an attempt of this process refers
//!   to it, or any guard has it locked.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::UNIX_EPOCH;

use bessemer_package::Layout;
use bessemer_shim::layers::{TASK_DIR, disk_bytes};
use rustix::fs::{FlockOperation, flock};

use super::bytecode::Builds;
use crate::process::files::{Owner, change_owner, create_dir_for_all};
use crate::process::leftovers::{names, remove_all};

/// The default of `package_cache_bytes_max`.
pub const PACKAGE_CACHE_BYTES_MAX: u64 = 2 << 30;
const ENTRIES_MAX: usize = 1024;
/// Of the layouts of all entries.
const MEMORY_BYTES_MAX: usize = 64 << 20;

/// Shared by the runners of a machine.
pub struct PackageCache {
    pub(super) bytes_max: u64,
    pub counts: PackageCounts,
    entries: Mutex<Vec<Arc<Entry>>>,
    /// Held while a package is unpacked, so that concurrent attempts unpack it once.
    turns: Mutex<BTreeMap<Key, Weak<tokio::sync::Mutex<()>>>>,
    garbage: Arc<Mutex<Vec<PathBuf>>>,
    /// Starts the names of directories.
    created_at_ns: u128,
    layers_created: AtomicU64,
}

/// Since this process started.
#[derive(Debug, Default)]
pub struct PackageCounts {
    pub hits: AtomicU64,
    pub misses: AtomicU64,
    pub evictions: AtomicU64,
    /// Finished compilations of Python sources.
    pub compilations: AtomicU64,
}

/// Not the package's id: a restored cluster assigns ids again.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The runner's part of the cache. Each group numbers its own projects.
    pub dir: Arc<Path>,
    pub project: u64,
    pub digest: [u8; 32],
}

/// A package, unpacked for one user.
pub(crate) struct Entry {
    /// `None` if it is not cached, and belongs to one attempt.
    pub(super) key: Option<Key>,
    pub(super) owner: Option<Owner>,
    pub(super) layout: Arc<Layout>,
    pub(super) files: Layer,
    pub(super) builds: Builds,
}

/// A directory of the cache. Dropped, it becomes garbage.
pub(crate) struct Layer {
    pub dir: PathBuf,
    pub bytes: u64,
    garbage: Arc<Mutex<Vec<PathBuf>>>,
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Layer {
    pub fn task(&self) -> PathBuf {
        self.dir.join(TASK_DIR)
    }

    /// Sets the owner and the size, once all files are written. Blocks.
    pub(super) fn finish(mut self, owner: Option<Owner>) -> io::Result<Layer> {
        change_owner(&self.task(), owner)?;
        self.bytes = disk_bytes(&self.task())?;
        Ok(self)
    }
}

impl Drop for Layer {
    fn drop(&mut self) {
        locked(&self.garbage).push(std::mem::take(&mut self.dir));
    }
}

impl Entry {
    /// Where the package's files are.
    pub fn task(&self) -> PathBuf {
        self.files.task()
    }

    fn bytes(&self) -> u64 {
        self.files.bytes + self.builds.bytes()
    }
}

impl Default for PackageCache {
    fn default() -> PackageCache {
        PackageCache::new(PACKAGE_CACHE_BYTES_MAX)
    }
}

impl fmt::Debug for PackageCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PackageCache").field("bytes_max", &self.bytes_max).finish_non_exhaustive()
    }
}

impl PackageCache {
    /// Only packages in use can exceed `bytes_max`. With 0, each attempt unpacks its own.
    pub fn new(bytes_max: u64) -> PackageCache {
        PackageCache {
            bytes_max,
            counts: PackageCounts::default(),
            entries: Mutex::default(),
            turns: Mutex::default(),
            garbage: Arc::default(),
            created_at_ns: UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos(),
            layers_created: AtomicU64::new(0),
        }
    }

    /// The disk use of the cached packages and their bytecode.
    pub fn bytes(&self) -> u64 {
        locked(&self.entries).iter().map(|entry| entry.bytes()).sum()
    }

    /// Discards what an earlier runner left in `dir`. Blocks.
    pub(super) fn discard_all_in(&self, dir: &Path) {
        locked(&self.entries).retain(|entry| !entry.files.dir.starts_with(dir));
        let left = names(dir);
        locked(&self.garbage).extend(left.iter().map(|name| dir.join(name)));
    }

    /// Creates an empty one in `dir`. Blocks.
    pub(super) fn layer(&self, dir: &Path) -> io::Result<Layer> {
        let number = self.layers_created.fetch_add(1, Ordering::Relaxed);
        let dir = dir.join(format!("{:x}-{number}", self.created_at_ns));
        let layer = Layer { dir, bytes: 0, garbage: self.garbage.clone() };
        create_dir_for_all(&layer.task())?;
        Ok(layer)
    }

    pub(super) fn turn(&self, key: &Key) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = locked(&self.turns);
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(key).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(key.clone(), Arc::downgrade(&turn));
        turn
    }

    /// Makes the entry that it returns the most recently used one.
    pub(super) fn find(&self, key: &Key, fits: impl Fn(&Entry) -> bool) -> Option<Arc<Entry>> {
        let mut entries = locked(&self.entries);
        let found = entries.iter().rposition(|one| one.key.as_ref() == Some(key) && fits(one))?;
        // An operator may have deleted it to free the disk.
        let entry = Some(entries.remove(found)).filter(|entry| entry.task().exists())?;
        entries.push(entry.clone());
        Some(entry)
    }

    pub(super) fn insert(&self, entry: Arc<Entry>) {
        locked(&self.entries).push(entry);
    }

    /// Evicts unused entries down to `bytes_max`, and removes the garbage that no guard uses. Blocks.
    pub(super) fn shrink_to(&self, bytes_max: u64) {
        self.evict(bytes_max);
        let mut garbage = std::mem::take(&mut *locked(&self.garbage));
        garbage.retain(|dir| match remove_unless_locked(dir) {
            Ok(()) => false,
            Err(error) if error.kind() == ErrorKind::WouldBlock => true,
            Err(_) if !fs::exists(dir).unwrap_or(true) => false,
            Err(error) => {
                tracing::warn!(%error, dir = %dir.display(), "cannot remove a cached package yet");
                true
            }
        });
        locked(&self.garbage).append(&mut garbage);
    }

    fn evict(&self, bytes_max: u64) {
        let mut entries = locked(&self.entries);
        let is_full = |entries: &[Arc<Entry>]| {
            let memory_bytes: usize = entries.iter().map(|entry| entry.layout.memory_bytes).sum();
            entries.len() > ENTRIES_MAX
                || memory_bytes > MEMORY_BYTES_MAX
                || entries.iter().map(|entry| entry.bytes()).sum::<u64>() > bytes_max
        };
        while is_full(&entries)
            && let Some(unused) = entries.iter().position(|entry| Arc::strong_count(entry) == 1)
        {
            entries.remove(unused);
            self.counts.evictions.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn remove_unless_locked(dir: &Path) -> io::Result<()> {
    let lock = File::open(dir)?;
    match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
        Err(rustix::io::Errno::WOULDBLOCK) => Err(ErrorKind::WouldBlock.into()),
        // NFS cannot lock a directory, and has no overlays either.
        Ok(()) | Err(_) => remove_all(dir),
    }
}
