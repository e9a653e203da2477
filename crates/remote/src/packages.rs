//! Packages that this machine has had before: what a task needs again does not cross the network again.
//!
//! Invariant: what is given has the hash that was asked for, whatever became of its file.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use data_encoding::HEXLOWER;
use tempfile::NamedTempFile;
use tokio::task::spawn_blocking;

/// Kept at once; those that were not needed for the longest time go first.
const BYTES_MAX: u64 = 2 << 30;
/// Begins the name of a file that is still being downloaded.
const PARTIAL: &str = "partial-";

/// Files named by their BLAKE3 hash, in a folder that nobody else writes to.
#[derive(Clone, Debug)]
pub struct Packages(Arc<PathBuf>);

/// A package that is being downloaded. Dropping it removes the file.
pub(crate) struct Download {
    file: NamedTempFile,
    hash: Box<blake3::Hasher>,
}

impl Download {
    pub async fn append(mut self, part: Vec<u8>) -> io::Result<Download> {
        blocking(move || self.write(&part).map(|()| self)).await
    }

    fn write(&mut self, part: &[u8]) -> io::Result<()> {
        self.hash.update(part);
        self.file.write_all(part)
    }
}

impl Packages {
    /// `folder` need not be there. Removes the downloads that a crash interrupted.
    pub fn new(folder: PathBuf) -> Packages {
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(PARTIAL) {
                // If it stays, it is evicted like any old file.
                let _ = fs::remove_file(entry.path());
            }
        }
        Packages(Arc::new(folder))
    }

    /// `None` if it is not cached, or damaged.
    pub(crate) async fn open(&self, digest: &[u8]) -> io::Result<Option<File>> {
        let (path, digest) = (self.path(digest), digest.to_vec());
        blocking(move || open(&path, &digest)).await
    }

    /// Starts a download with its first part.
    pub(crate) async fn download(&self, first: Vec<u8>) -> io::Result<Download> {
        let folder = self.0.clone();
        blocking(move || {
            fs::create_dir_all(&*folder)?;
            let file = NamedTempFile::with_prefix_in(PARTIAL, &*folder)?;
            let mut download = Download { file, hash: Box::default() };
            download.write(&first).map(|()| download)
        })
        .await
    }

    /// Caches a complete download, and opens it. `None` if it has another hash.
    pub(crate) async fn keep(&self, digest: &[u8], download: Download) -> io::Result<Option<File>> {
        if *download.hash.finalize().as_bytes() != *digest {
            return Ok(None);
        }
        let (path, folder) = (self.path(digest), self.0.clone());
        blocking(move || {
            let (mut file, partial) = download.file.into_parts();
            // The open file serves this task either way.
            let kept = partial.persist(path).map_err(io::Error::from);
            if let Err(error) = kept.and_then(|()| trim(&folder, BYTES_MAX)) {
                tracing::warn!(%error, "cannot update the package cache");
            }
            file.rewind().map(|()| Some(file))
        })
        .await
    }

    fn path(&self, digest: &[u8]) -> PathBuf {
        let name = HEXLOWER.encode(digest);
        self.0.join(name)
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

fn open(path: &Path, digest: &[u8]) -> io::Result<Option<File>> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let (mut hash, mut buffer) = (blake3::Hasher::new(), vec![0; 64 << 10]);
    while let Ok(read @ 1..) = io::Read::read(&mut file, &mut buffer) {
        hash.update(&buffer[..read]);
    }
    // A damaged or unreadable file is replaced by the next download.
    if *hash.finalize().as_bytes() != *digest {
        return Ok(None);
    }
    file.set_modified(SystemTime::now())?;
    file.rewind().map(|()| Some(file))
}

fn trim(folder: &Path, bytes_max: u64) -> io::Result<()> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let about = entry.metadata()?;
        files.push((about.modified()?, about.len(), entry.path()));
    }
    // The newest first.
    files.sort_unstable_by(|one, other| other.cmp(one));
    let mut bytes = 0;
    for (_, length, path) in files {
        bytes += length;
        if bytes > bytes_max {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn what_was_kept_is_there_until_it_is_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let packages = Packages::new(dir.path().join("packages"));
        let digest = blake3::hash(b"code").as_bytes().to_vec();
        let text = |file: Option<File>| file.map(|file| io::read_to_string(file).unwrap());
        let download = async |rest: &str| {
            let begun = packages.download(b"co".to_vec()).await.unwrap();
            packages.keep(&digest, begun.append(rest.into()).await.unwrap()).await.unwrap()
        };
        assert_eq!(text(download("rrupt").await), None);
        assert_eq!(text(packages.open(&digest).await.unwrap()), None);
        assert_eq!(text(download("de").await).as_deref(), Some("code"));
        assert_eq!(text(packages.open(&digest).await.unwrap()).as_deref(), Some("code"));
        fs::write(packages.path(&digest), "cod").unwrap();
        assert_eq!(text(packages.open(&digest).await.unwrap()), None);
    }

    #[tokio::test]
    async fn an_interrupted_download_is_removed_at_the_next_start() {
        let dir = tempfile::tempdir().unwrap();
        let download = Packages::new(dir.path().into()).download(vec![1]).await.unwrap();
        download.file.keep().unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        Packages::new(dir.path().into());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn what_was_not_needed_for_long_goes_first() {
        let dir = tempfile::tempdir().unwrap();
        for (name, age_s) in [("old", 30), ("older", 40), ("new", 10)] {
            let path = dir.path().join(name);
            fs::write(&path, b"12345").unwrap();
            let time = SystemTime::now() - Duration::from_secs(age_s);
            File::options().write(true).open(&path).unwrap().set_modified(time).unwrap();
        }
        trim(dir.path(), 10).unwrap();
        let left = |name: &str| dir.path().join(name).exists();
        assert_eq!([left("new"), left("old"), left("older")], [true, true, false]);
    }
}
