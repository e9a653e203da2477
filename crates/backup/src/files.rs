//! Backups in a local file system. Blocking calls run on tokio's blocking threads.
//!
//! Invariants: a backup is written to `.NAME.RANDOM.partial`, mode 0600, and renamed only after a
//! sync and only if the name is free. The writer holds a lock on that file, so an unlocked one was
//! abandoned.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{FlockOperation, flock};
use tempfile::NamedTempFile;

use crate::catalog::Listed;
use crate::error::Error;

const PARTIAL: &str = ".partial";
/// Bytes written between syncs. A long final sync would delay the Raft log on the same disk.
const SYNC_BYTES: usize = 8 << 20;

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Error::Storage(format!("a file operation was aborted: {error}")))?
}

/// A backup that is being written. Dropping it removes the partial file.
pub(crate) struct NewFile {
    partial: NamedTempFile,
    path: PathBuf,
    unsynced_bytes: usize,
}

impl NewFile {
    /// Creates missing directories, with mode 0700.
    pub async fn create(path: PathBuf) -> Result<NewFile, Error> {
        blocking(move || {
            if path.symlink_metadata().is_ok() {
                return Err(Error::Exists(path.display().to_string()));
            }
            let directory = parent(&path);
            let failed = |error| Error::io("write to", directory, &error);
            fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let partial = tempfile::Builder::new()
                .prefix(&format!(".{name}."))
                .suffix(PARTIAL)
                .tempfile_in(directory)
                .map_err(failed)?;
            // A file system without locks can still hold backups.
            flock(partial.as_file(), FlockOperation::NonBlockingLockExclusive).ok();
            Ok(NewFile { partial, path, unsynced_bytes: 0 })
        })
        .await
    }

    pub async fn write(mut self, bytes: Bytes) -> Result<NewFile, Error> {
        blocking(move || {
            let failed = |error| Error::io("write", &self.path, &error);
            self.partial.as_file().write_all(&bytes).map_err(failed)?;
            self.unsynced_bytes += bytes.len();
            if self.unsynced_bytes >= SYNC_BYTES {
                self.partial.as_file().sync_data().map_err(failed)?;
                self.unsynced_bytes = 0;
            }
            Ok(self)
        })
        .await
    }

    /// Makes the file durable under its name.
    pub async fn commit(self) -> Result<(), Error> {
        let NewFile { partial, path, .. } = self;
        blocking(move || {
            let failed = |error: io::Error| match error.kind() {
                io::ErrorKind::AlreadyExists => Error::Exists(path.display().to_string()),
                _ => Error::io("write", &path, &error),
            };
            partial.as_file().sync_all().map_err(failed)?;
            partial.persist_noclobber(&path).map_err(|error| failed(error.error))?;
            File::open(parent(&path)).and_then(|directory| directory.sync_all()).map_err(failed)
        })
        .await
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// A file that is open for reading.
#[derive(Clone)]
pub(crate) struct OpenFile {
    file: Arc<File>,
    path: PathBuf,
    pub bytes: u64,
}

impl OpenFile {
    /// `None` for a directory.
    pub async fn open(path: PathBuf) -> Result<Option<OpenFile>, Error> {
        blocking(move || {
            let failed = |error| Error::io("read", &path, &error);
            let metadata = fs::metadata(&path).map_err(failed)?;
            if metadata.is_dir() {
                return Ok(None);
            }
            if !metadata.is_file() {
                return Err(Error::Invalid(format!(
                    "{} is not a regular file. Copy the backup to a file first.",
                    path.display()
                )));
            }
            let file = Arc::new(File::open(&path).map_err(failed)?);
            Ok(Some(OpenFile { file, path, bytes: metadata.len() }))
        })
        .await
    }

    pub async fn read(&self, offset: u64, length: usize) -> Result<Bytes, Error> {
        let OpenFile { file, path, .. } = self.clone();
        blocking(move || {
            let mut buffer = vec![0; length];
            let read = file.read_exact_at(&mut buffer, offset);
            read.map(|()| buffer.into()).map_err(|error| Error::io("read", &path, &error))
        })
        .await
    }
}

/// Up to `count_max` files whose names end with `suffix`, in no order.
pub(crate) async fn list(
    directory: PathBuf,
    suffix: String,
    count_max: usize,
) -> Result<Vec<Listed>, Error> {
    blocking(move || {
        let failed = |error| Error::io("list", &directory, &error);
        let mut found = Vec::new();
        for entry in fs::read_dir(&directory).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name().into_string().unwrap_or_default();
            if !name.ends_with(&suffix) {
                continue;
            }
            // Retention may have deleted it meanwhile.
            let Ok(metadata) = fs::metadata(entry.path()) else { continue };
            if metadata.is_file() {
                let modified_ms = u64::try_from(metadata.mtime()).unwrap_or(0).saturating_mul(1000);
                found.push(Listed { name, bytes: metadata.len(), modified_ms });
            }
            if found.len() == count_max {
                break;
            }
        }
        Ok(found)
    })
    .await
}

/// A file that is already gone is not an error.
pub(crate) async fn delete(path: PathBuf) -> Result<(), Error> {
    blocking(move || remove(&path)).await
}

fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::io("delete", path, &error))
        }
        _ => Ok(()),
    }
}

/// Removes the abandoned partial files of backups whose names end with `suffix`. Returns whether
/// one is being written.
pub(crate) async fn clear_partial(directory: PathBuf, suffix: String) -> Result<bool, Error> {
    let partial = match list(directory.clone(), PARTIAL.to_owned(), usize::MAX).await {
        Err(Error::Missing(_)) => return Ok(false),
        partial => partial?,
    };
    blocking(move || {
        let mut is_writing = false;
        for Listed { name, .. } in partial {
            if !name.starts_with('.') || !name.contains(&format!("{suffix}.")) {
                continue;
            }
            let path = directory.join(name);
            // NFS grants an exclusive lock only on a file that is open for writing.
            let Ok(file) = File::options().write(true).open(&path) else { continue };
            match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => {
                    if let Err(error) = remove(&path) {
                        tracing::warn!(%error, "the partial file of an abandoned backup remains");
                    }
                }
                Err(error) => is_writing |= error == rustix::io::Errno::WOULDBLOCK,
            }
        }
        Ok(is_writing)
    })
    .await
}
