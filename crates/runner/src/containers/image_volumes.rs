//! The files that an image has under its `VOLUME`s, of which each container gets a copy.
//!
//! The engine's own volumes would have them too, but no disk limit.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bessemer_model::limits::IMAGE_VOLUME_BYTES_MAX;

use super::engine::{Image, Trouble};
use super::{Inner, SHIM};

/// The size of a tar archive that has one empty directory.
const EMPTY_BYTES: u64 = 3 * 512;

/// The `VOLUME`s of an image, except those that every container has anyway.
pub(super) fn paths(image: &Image) -> impl Iterator<Item = &String> {
    let is_taken =
        |path: &&String| ["/tmp", "/mnt", SHIM].map(Path::new).contains(&Path::new(path));
    image.config.volumes.iter().flatten().filter(move |path| !is_taken(path))
}

/// Nameless tar archives of the volumes that have files, by path. `None` for one that is too large.
#[derive(Clone, Debug, Default)]
pub(super) struct ImageVolumes(BTreeMap<String, Option<Arc<File>>>);

/// The archives for one container, each with its directory relative to the container's `/mnt`.
#[derive(Clone, Default)]
pub(super) struct Copies(Vec<(PathBuf, Arc<File>)>);

impl ImageVolumes {
    /// Reads them from the container `probe` of `image`.
    pub async fn read(inner: &Inner, probe: &str, image: &Image) -> Result<ImageVolumes, Trouble> {
        let (mut archives, mut bytes_left) = (BTreeMap::new(), IMAGE_VOLUME_BYTES_MAX);
        for path in paths(image) {
            let (mut file, contents) = (tempfile::tempfile_in(&inner.dir)?, format!("{path}/."));
            match inner.engine.download_to(probe, &contents, bytes_left, &mut file).await {
                Err(Trouble::Missing(_)) | Ok(Some(..=EMPTY_BYTES)) => {}
                Ok(bytes) => {
                    bytes_left -= bytes.unwrap_or(0);
                    archives.insert(path.clone(), bytes.map(|_| Arc::new(file)));
                }
                Err(trouble) => return Err(trouble),
            }
        }
        Ok(ImageVolumes(archives))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// For these directories, each with the path at which it is mounted.
    pub fn copies(&self, directories: &[(PathBuf, String)]) -> Result<Copies, Trouble> {
        let copies = directories.iter().filter_map(|(dir, path)| {
            let too_large = || {
                let mib = IMAGE_VOLUME_BYTES_MAX >> 20;
                Trouble::Failed(format!(
                    "The image has more than {mib} MiB of files under VOLUME {path}, which is too \
                     much to copy for each task. Move them to another path of the image"
                ))
            };
            Some(self.0.get(path)?.clone().map(|file| (dir.clone(), file)).ok_or_else(too_large))
        });
        copies.collect::<Result<_, _>>().map(Copies)
    }
}

impl Copies {
    /// Fills the empty directories. No worker may be running in the container. Unpacking stays
    /// inside each directory, drops setuid bits, and creates no device.
    pub fn fill(&self, mnt: &Path) -> io::Result<()> {
        self.0.iter().try_for_each(|(dir, archive)| {
            // Opened again, it has a position of its own.
            let file = File::open(format!("/proc/self/fd/{}", archive.as_raw_fd()))?;
            tar::Archive::new(io::BufReader::new(file)).unpack(mnt.join(dir))
        })
    }
}
