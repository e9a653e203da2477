//! How the home directory of an image's non-root `USER` becomes writable.
//!
//! Invariant: it keeps its path and the image's files, and no task sees the writes of another.

use std::io;
use std::path::Path;

use super::engine::{Engine, Image, Trouble};

/// The largest home that is copied for each task, as a tar archive.
const COPY_BYTES_MAX: usize = 1 << 20;
/// The copy, relative to the container's `/mnt`.
pub(super) const COPY_DIR: &str = "volumes/home";
/// Mounted in every container, by the runner or the engine.
const MOUNTS: [&str; 6] = ["/tmp", "/mnt", "/dev", "/proc", "/sys", "/etc/hosts"];

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum WritableHome {
    /// There is no home directory, or it is on a mount.
    #[default]
    NotNeeded,
    /// A directory with the files of this tar archive is mounted over it.
    Copy(Vec<u8>),
    /// It is large, or contains a mount or a special file. Only the container's own layer can take
    /// its writes.
    Layer,
}

impl WritableHome {
    /// Examines `home` in the container `probe` of `image`.
    pub async fn read(engine: &Engine, probe: &str, image: &Image, home: &Path) -> WritableHome {
        let mounts = || image.config.volumes.iter().flatten().map(String::as_str).chain(MOUNTS);
        if mounts().any(|mount| home.starts_with(mount)) {
            return WritableHome::NotNeeded;
        }
        if mounts().any(|mount| Path::new(mount).starts_with(home)) {
            return WritableHome::Layer;
        }
        match engine.download(probe, &format!("{}/.", home.display()), COPY_BYTES_MAX).await {
            Err(Trouble::Missing(_)) => WritableHome::NotNeeded,
            Ok(Some(archive)) if is_plain(&archive).unwrap_or(false) => WritableHome::Copy(archive),
            _ => WritableHome::Layer,
        }
    }

    /// Fills the empty copy, if the container whose `/mnt` is `mnt` has one. No worker may be
    /// running in it. Unpacking stays inside that directory, and drops setuid bits.
    pub fn fill(&self, mnt: &Path) -> io::Result<()> {
        let dir = mnt.join(COPY_DIR);
        match self {
            WritableHome::Copy(tar) if dir.is_dir() => tar::Archive::new(&tar[..]).unpack(dir),
            _ => Ok(()),
        }
    }
}

/// Whether `archive` has only files, directories and symbolic links, all named relative to `.`.
fn is_plain(archive: &[u8]) -> io::Result<bool> {
    for entry in tar::Archive::new(archive).entries()? {
        let entry = entry?;
        let kind = entry.header().entry_type();
        let is_ordinary = kind.is_file() || kind.is_dir() || kind.is_symlink();
        if !is_ordinary || !entry.path()?.starts_with(".") {
            return Ok(false);
        }
    }
    Ok(true)
}
