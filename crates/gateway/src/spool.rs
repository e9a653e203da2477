//! Spools an uploaded package to a file, so that it is never in memory as a whole.
//!
//! Not here: where the bytes come from (`form.rs`, `grpc/upload.rs`).
//! Invariants: a spool file has no name, so nothing is left after a crash; the number of files,
//!   their total size and the threads that validate them are bounded.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use bessemer_model::limits::{PACKAGE_BYTES_CEILING, PACKAGE_PART_BYTES};
use bessemer_model::{NotDone, ProjectId};
use bessemer_package::{Error, Start};
use bessemer_seam::BoxFuture;
use bessemer_service::{Freshness, PackageSource, Service, ServiceError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::pipeline::Context;
use crate::respond::Refusal;

/// Uploads in flight at a node, and of one project there. Further ones wait for a while.
const UPLOADS_MAX: usize = 32;
const PROJECT_UPLOADS_MAX: usize = 8;
/// Bytes of all spool files together. An upload that does not fit is refused as `Overloaded`.
const SPOOLED_BYTES_MAX: usize = 4 * PACKAGE_BYTES_CEILING as usize;
/// Validations at once: each keeps a CPU busy.
const CHECKS_MAX: usize = 2;
/// Bytes collected for one write.
const WRITE_BYTES: usize = PACKAGE_PART_BYTES as usize;

/// The spool files of one port.
pub(crate) struct Spools {
    dir: PathBuf,
    uploads: Arc<Semaphore>,
    /// Of the projects with an upload that is in flight or waiting.
    projects: Mutex<BTreeMap<ProjectId, Arc<Semaphore>>>,
    bytes_left: Arc<Semaphore>,
    checks: Arc<Semaphore>,
}

/// The largest package of the request's project.
pub(crate) async fn package_bytes_max(cx: &Context) -> Result<u64, Refusal> {
    // The quota may have been raised through another node a moment ago.
    cx.service.catch_up_for(&cx.project, Freshness::Current).await?;
    Ok(cx.service.quota(&cx.project)?.package_bytes_max)
}

impl Spools {
    pub fn new(dir: PathBuf) -> Spools {
        let permits = |count| Arc::new(Semaphore::new(count));
        Spools {
            dir,
            uploads: permits(UPLOADS_MAX),
            projects: Mutex::default(),
            bytes_left: permits(SPOOLED_BYTES_MAX),
            checks: permits(CHECKS_MAX),
        }
    }

    /// An empty spool for up to `bytes_max`. Refuses: `DiskFull`; `Overloaded` when no other upload
    /// ends within the service's timeout.
    pub async fn open(
        &self,
        service: &Service,
        project: &ProjectId,
        bytes_max: u64,
    ) -> Result<Spool, Refusal> {
        if service.statuses().any(|status| status.disk_low) {
            return Err(not_done(NotDone::DiskFull));
        }
        let turns = async {
            let own = self.of_project(project).acquire_owned().await.ok()?;
            Some([own, self.uploads.clone().acquire_owned().await.ok()?])
        };
        let turns = timeout(service.patience(), turns).await.ok().flatten();
        let _turns = turns.ok_or(not_done(NotDone::Overloaded))?;
        let dir = self.dir.clone();
        let file = blocking(move || tempfile::tempfile_in(dir)).await.map_err(not_done)?;
        Ok(Spool {
            file: Arc::new(file),
            hash: Box::default(),
            pending: Vec::new(),
            bytes: 0,
            bytes_max,
            room: self.room(0)?,
            checks: self.checks.clone(),
            _turns,
        })
    }

    fn of_project(&self, project: &ProjectId) -> Arc<Semaphore> {
        let mut projects = self.projects.lock().unwrap_or_else(PoisonError::into_inner);
        projects.retain(|_, turns| Arc::strong_count(turns) > 1);
        let new = || Arc::new(Semaphore::new(PROJECT_UPLOADS_MAX));
        projects.entry(project.clone()).or_insert_with(new).clone()
    }

    fn room(&self, bytes: u32) -> Result<OwnedSemaphorePermit, Refusal> {
        let room = self.bytes_left.clone().try_acquire_many_owned(bytes);
        room.map_err(|_| not_done(NotDone::Overloaded))
    }
}

/// One package on its way to a file. Dropping it frees the file and its share of every bound.
pub(crate) struct Spool {
    file: Arc<File>,
    /// Of what is in the file.
    hash: Box<blake3::Hasher>,
    /// What is not in the file yet.
    pending: Vec<u8>,
    /// Of the file and `pending`; at most `bytes_max`.
    bytes: u64,
    bytes_max: u64,
    /// A permit for each of `bytes`.
    room: OwnedSemaphorePermit,
    checks: Arc<Semaphore>,
    _turns: [OwnedSemaphorePermit; 2],
}

impl Spool {
    /// Refuses: `PackageTooLarge`, `Overloaded`, `DiskFull`.
    pub async fn write(&mut self, data: &[u8]) -> Result<(), Refusal> {
        if self.bytes + data.len() as u64 > self.bytes_max {
            return Err(Refusal::PackageTooLarge { bytes_max: self.bytes_max });
        }
        let more = self.room.semaphore().clone().try_acquire_many_owned(data.len() as u32);
        self.room.merge(more.map_err(|_| not_done(NotDone::Overloaded))?);
        self.bytes += data.len() as u64;
        for piece in data.chunks(WRITE_BYTES) {
            self.pending.extend_from_slice(piece);
            if self.pending.len() >= WRITE_BYTES {
                self.flush().await?;
            }
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Refusal> {
        let (file, data) = (self.file.clone(), std::mem::take(&mut self.pending));
        let mut hash = std::mem::take(&mut self.hash);
        let written = blocking(move || {
            hash.update(&data);
            (&*file).write_all(&data).map(|()| hash)
        });
        self.hash = written.await.map_err(not_done)?;
        Ok(())
    }

    pub fn len(&self) -> u64 {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Ends the writing. Refuses a zip that runners cannot unpack: `Bad`. Also returns warnings.
    pub async fn check(mut self, start: Start) -> Result<(Checked, Vec<String>), Refusal> {
        let warnings = self.inspect(move |zip| bessemer_package::check(zip, &start)).await?;
        Ok((Checked(self), warnings))
    }

    /// Reads the complete zip on a blocking thread. Refuses an invalid one: `Bad`.
    pub async fn inspect<T: Send + 'static>(
        &mut self,
        read: impl FnOnce(&File) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Refusal> {
        self.flush().await?;
        // The thread keeps its turn even if the request is dropped.
        let (turn, file) = (self.checks.clone().acquire_owned().await, self.file.clone());
        let checked = blocking(move || {
            let _turn = turn;
            match read(&file) {
                Ok(found) => Ok(Ok(found)),
                Err(Error::Invalid(why)) => Ok(Err(Refusal::Bad(why))),
                Err(Error::Io(error)) => Err(error),
            }
        });
        checked.await.map_err(not_done)?
    }
}

/// A complete, valid package.
pub(crate) struct Checked(Spool);

impl PackageSource for Checked {
    fn bytes(&self) -> u64 {
        self.0.bytes
    }

    fn digest(&self) -> [u8; 32] {
        self.0.hash.finalize().into()
    }

    fn read(&self, offset: u64, length: usize) -> BoxFuture<'_, Result<Vec<u8>, NotDone>> {
        let file = self.0.file.clone();
        Box::pin(blocking(move || {
            let mut data = vec![0; length];
            file.read_exact_at(&mut data, offset).map(|()| data)
        }))
    }
}

fn not_done(why: NotDone) -> Refusal {
    ServiceError::NotDone(why).into()
}

/// After a failure of this node's disk, another node may well take the upload.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, NotDone> {
    let result = spawn_blocking(work).await.map_err(io::Error::other).and_then(|result| result);
    result.map_err(|error| {
        tracing::warn!(%error, "cannot spool an upload to disk");
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => NotDone::DiskFull,
            _ => NotDone::Overloaded,
        }
    })
}

#[cfg(test)]
mod tests {
    use bessemer_harness::World;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn uploads_are_bounded_per_project_and_node_and_leave_no_files() {
        let (world, dir) = (World::start(), tempfile::tempdir().unwrap());
        let spools = Spools::new(dir.path().to_owned());
        let open = async |project: usize| {
            spools.open(&world.service, &ProjectId::new(project.to_string()), 1).await
        };
        let mut held = Vec::new();
        for project in 0..5 {
            while let Ok(spool) = open(project).await {
                held.push(spool);
            }
            assert_eq!(held.len(), UPLOADS_MAX.min((project + 1) * PROJECT_UPLOADS_MAX));
        }
        assert_eq!(open(9).await.err().map(|refusal| refusal.code()), Some("Overloaded"));
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        held.pop();
        assert!(open(9).await.is_ok());
    }

    #[tokio::test]
    async fn bytes_are_bounded_per_package_and_node() {
        let (world, spools) = (World::start(), Spools::new(std::env::temp_dir()));
        let open = async || spools.open(&world.service, &world.project, 3).await.unwrap();
        let _others = spools.room(SPOOLED_BYTES_MAX as u32 - 4).unwrap();
        let (mut one, mut two) = (open().await, open().await);
        one.write(b"123").await.unwrap();
        assert_eq!(one.write(b"4").await.unwrap_err().code(), "RequestTooLarge");
        assert_eq!(two.write(b"12").await.unwrap_err().code(), "Overloaded");
        drop(one);
        two.write(b"12").await.unwrap();
    }
}
