//! Gives a worker its package: fetched and unpacked once, then mounted or copied for each worker.
//!
//! Not here: the rules for zips (crate `package`); mounting (crate `shim`).
//! Invariant: nothing that a task wrote enters the cache.

mod bytecode;
mod cache;
mod compiler;

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::available_parallelism;

use bessemer_model::work::Job;
use bessemer_package::{Error, unpack};
use bessemer_seam::dispatcher::PackageFile;
use bessemer_shim::layers::Layers;
use bessemer_shim::probe_overlays;
use tokio::sync::{OnceCell, Semaphore};
use tokio::task::spawn_blocking;

use super::files::{Home, Owner, blocking, change_owner};
use super::here;
use crate::backend::{NoPlace, Package};
use cache::Key;
pub(crate) use cache::{Entry, Layer};
pub use cache::{PACKAGE_CACHE_BYTES_MAX, PackageCache, PackageCounts};
pub(super) use compiler::Compiler;

/// The cache's directory in the runner's.
const UNPACKED: &str = "unpacked";
/// Copying this much, which is at most 8 files, costs less than a mount.
const COPIED_BYTES_MAX: u64 = 32 << 10;
/// An overlay cannot move a directory with a path over 256 bytes. This leaves room for `/task/`
/// and `/__pycache__`.
const MOUNTED_PATH_BYTES_MAX: usize = 230;

/// One runner's access to the cache.
pub(super) struct Packages {
    cache: Arc<PackageCache>,
    dir: Arc<Path>,
    /// Bounds the packages that are being fetched or unpacked.
    unpacking: Semaphore,
    /// Bounds those that are being copied.
    copying: Semaphore,
    has_overlays: OnceCell<bool>,
}

/// The package of one attempt. It is fetched at most once.
pub(super) struct Source<'a> {
    key: Option<Key>,
    package: Package<'a>,
    fetched: Option<Box<dyn PackageFile>>,
    /// From `Packages::peek`.
    peeked: Option<Arc<Entry>>,
}

impl Packages {
    /// For the runner that has locked `dir`.
    pub async fn open(dir: &Path, cache: Arc<PackageCache>) -> io::Result<Packages> {
        let dir: Arc<Path> = std::path::absolute(dir)?.join(UNPACKED).into();
        blocking(move || {
            // The files below belong to the users of tasks.
            DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
            cache.discard_all_in(&dir);
            // More would only wait for the CPU.
            let at_once = available_parallelism().map_or(1, usize::from).max(2);
            let (unpacking, copying) = (Semaphore::new(at_once), Semaphore::new(2 * at_once));
            Ok(Packages { cache, dir, unpacking, copying, has_overlays: OnceCell::new() })
        })
        .await
    }

    /// Removes the packages of a runner that has stopped. Its next start would not use them.
    pub async fn clear(&self) {
        self.cache.discard_all_in(&self.dir);
        self.tidy().await;
    }

    pub fn source<'a>(&self, job: &Job, package: Package<'a>) -> Source<'a> {
        let digest = job.package_digest.filter(|_| self.cache.bytes_max > 0);
        let key = digest.map(|digest| Key { dir: self.dir.clone(), project: job.project, digest });
        Source { key, package, fetched: None, peeked: None }
    }

    /// The package's files with any owner, for reading. They get the `likely` one if they are new.
    pub async fn peek(
        &self,
        source: &mut Source<'_>,
        likely: Option<Owner>,
    ) -> Result<Arc<Entry>, NoPlace> {
        let entry = self.find_or_unpack(source, likely, |_| true).await?;
        Ok(source.peeked.insert(entry).clone())
    }

    /// The package's files for a worker of `owner`.
    pub async fn get(
        &self,
        mut source: Source<'_>,
        owner: Option<Owner>,
    ) -> Result<Arc<Entry>, NoPlace> {
        let fits = |entry: &Entry| entry.owner == owner || entry.key.is_none();
        let entry = match source.peeked.take().filter(|entry| fits(entry)) {
            Some(entry) => entry,
            None => self.find_or_unpack(&mut source, owner, fits).await?,
        };
        let PackageCounts { hits, misses, .. } = &self.cache.counts;
        let count = if source.fetched.is_some() { misses } else { hits };
        count.fetch_add(1, Ordering::Relaxed);
        Ok(entry)
    }

    async fn find_or_unpack(
        &self,
        source: &mut Source<'_>,
        owner: Option<Owner>,
        fits: impl Fn(&Entry) -> bool,
    ) -> Result<Arc<Entry>, NoPlace> {
        let Some(key) = &source.key else { return self.unpack(source, owner).await };
        let _turn = self.cache.turn(key).lock_owned().await;
        let start = &source.package.start;
        match self.cache.find(key, |entry| fits(entry) && entry.layout.fits(start)) {
            Some(entry) => Ok(entry),
            None => self.unpack(source, owner).await,
        }
    }

    async fn unpack(
        &self,
        source: &mut Source<'_>,
        owner: Option<Owner>,
    ) -> Result<Arc<Entry>, NoPlace> {
        let _turn = self.unpacking.acquire().await;
        let mut zip = match source.fetched.take() {
            Some(zip) => zip,
            None => (&mut source.package.file).await?,
        };
        let (cache, dir) = (self.cache.clone(), self.dir.clone());
        let (key, start) = (source.key.clone(), source.package.start.clone());
        let unpacked = spawn_blocking(move || {
            let files = cache.layer(&dir)?;
            let layout = Arc::new(unpack(&mut zip, &start, &files.task())?);
            let files = files.finish(owner)?;
            let key = key.filter(|_| files.bytes <= cache.bytes_max);
            Ok((Arc::new(Entry { key, owner, layout, files, builds: Default::default() }), zip))
        });
        match unpacked.await.map_err(|error| NoPlace::Machine(error.to_string()))? {
            Ok((entry, zip)) => {
                source.fetched = Some(zip);
                if entry.key.is_some() {
                    self.cache.insert(entry.clone());
                    self.tidy().await;
                }
                Ok(entry)
            }
            Err(Error::Invalid(why)) => {
                self.tidy().await;
                Err(NoPlace::Task(why))
            }
            Err(Error::Io(error)) => Err(self.failed("Cannot unpack the package", &error).await),
        }
    }

    /// Puts the files into `home`, or returns them for its guard to mount if that `may_mount`.
    pub async fn install(
        &self,
        (entry, bytecode): (Arc<Entry>, Option<Arc<Layer>>),
        home: &mut Home,
        owner: Option<Owner>,
        may_mount: bool,
    ) -> Result<Layers, NoPlace> {
        let all = bytecode.as_deref().into_iter().chain([&entry.files]);
        let layers = Layers {
            dirs: all.map(|layer| layer.dir.clone()).collect(),
            package_bytes: entry.files.bytes,
            bytecode_bytes: bytecode.as_ref().map_or(0, |layer| layer.bytes),
        };
        let is_large = entry.key.is_some() && entry.files.bytes > COPIED_BYTES_MAX;
        let is_movable = entry.layout.folder_path_bytes_max <= MOUNTED_PATH_BYTES_MAX;
        home.layout = Some(entry.layout.clone());
        if is_large && is_movable && may_mount && self.has_overlays().await {
            home.package = Some(entry);
            return Ok(layers);
        }
        let _turn = if is_large { self.copying.acquire().await.ok() } else { None };
        let (mounted, task) = (home.mounted(), home.task());
        let installed = blocking(move || {
            if entry.key.is_some() {
                layers.copy_into(&mounted)?;
            } else {
                fs::rename(entry.task(), &task)?;
                change_owner(&task, owner.filter(|_| owner != entry.owner))?;
            }
            Ok(Layers { dirs: Vec::new(), ..layers })
        });
        match installed.await {
            Ok(layers) => Ok(layers),
            Err(error) => Err(self.failed("Cannot copy the package", &error).await),
        }
    }

    async fn has_overlays(&self) -> bool {
        let probe = || async {
            let (cache, dir) = (self.cache.clone(), self.dir.clone());
            match blocking(move || probe_overlays(&cache.layer(&dir)?.task())).await {
                Ok(()) => Ok(true),
                Err(error) if is_disk_full(&error) => Err(error),
                Err(error) => {
                    tracing::info!(%error, "overlays are unavailable; tasks copy their packages");
                    Ok(false)
                }
            }
        };
        self.has_overlays.get_or_try_init(probe).await.is_ok_and(|has| *has)
    }

    /// On a full disk, frees what it can for the next attempt.
    async fn failed(&self, what: &str, error: &io::Error) -> NoPlace {
        self.shrink_to(if is_disk_full(error) { 0 } else { self.cache.bytes_max }).await;
        here(what, error)
    }

    /// Brings the cache within its bounds.
    pub async fn tidy(&self) {
        self.shrink_to(self.cache.bytes_max).await;
    }

    async fn shrink_to(&self, bytes_max: u64) {
        let cache = self.cache.clone();
        // It logs its own failures.
        let _ = spawn_blocking(move || cache.shrink_to(bytes_max)).await;
    }
}

fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}
