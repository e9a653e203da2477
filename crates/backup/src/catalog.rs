//! The backups of a directory or prefix.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::{StreamExt, stream};

use crate::decode::Decoder;
use crate::error::Error;
use crate::files::{self, OpenFile};
use crate::frame::{self, HEADER_BYTES, MANIFEST_BYTES_MAX, PREAMBLE_BYTES, TRAILER_FRAME_BYTES};
use crate::location::Location;
use crate::manifest::{EXTENSION, Manifest};
use crate::read::Source;
use crate::s3::Bucket;

/// Backups in one directory or prefix.
const ENTRIES_MAX: usize = 10_000;
const CONCURRENT_READS_MAX: usize = 8;
/// How far ahead of this machine's clock a backup may be dated, and still count as the newest.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);

/// A file or an object, as its directory shows it.
pub(crate) struct Listed {
    pub name: String,
    pub bytes: u64,
    pub modified_ms: u64,
}

/// A file or an object that is named like a backup.
#[derive(Debug)]
pub struct Entry {
    pub location: Location,
    pub name: String,
    pub bytes: u64,
    /// When the file was last written, in milliseconds since the Unix epoch.
    pub modified_ms: u64,
    /// An error if the manifest or the trailer cannot be read. Nothing between them is checked.
    pub manifest: Result<Manifest, Error>,
}

impl Entry {
    /// When it was taken, or else last written.
    pub fn time_ms(&self) -> u64 {
        self.manifest.as_ref().map_or(self.modified_ms, |manifest| manifest.created_at_ms)
    }
}

/// A directory or prefix, with its client.
pub(crate) struct Folder {
    pub location: Location,
    /// Set exactly for S3.
    pub bucket: Option<Bucket>,
}

impl Folder {
    pub async fn open(location: &Location) -> Result<Folder, Error> {
        let bucket = match location {
            Location::Path(_) => None,
            Location::S3 { bucket, .. } => Some(Bucket::connect(bucket).await?),
        };
        Ok(Folder { location: location.clone(), bucket })
    }

    /// What has a name that ends with `suffix`, in no order.
    pub async fn names(&self, suffix: &str) -> Result<Vec<Listed>, Error> {
        let listed = match &self.location {
            Location::Path(path) => files::list(path.clone(), suffix.into(), ENTRIES_MAX + 1).await,
            Location::S3 { key, .. } => self.client().list(key, suffix, ENTRIES_MAX + 1).await,
        }?;
        if listed.is_empty() {
            self.location.check_key()?;
        }
        if listed.len() > ENTRIES_MAX {
            return Err(Error::Invalid(format!(
                "{} holds more than {ENTRIES_MAX} backups. Move or delete old ones, or name one \
                 backup.",
                self.location
            )));
        }
        Ok(listed)
    }

    /// Reads the ends of each backup. Returns them oldest first.
    pub async fn entries(&self, listed: Vec<Listed>) -> Vec<Entry> {
        let reads: Vec<_> = listed.into_iter().map(|listed| self.entry(listed)).collect();
        let mut entries: Vec<Entry> =
            stream::iter(reads).buffer_unordered(CONCURRENT_READS_MAX).collect().await;
        // Retention may have deleted some meanwhile.
        entries.retain(|entry| !matches!(entry.manifest, Err(Error::Missing(_))));
        entries.sort_by(|a, b| (a.time_ms(), &a.name).cmp(&(b.time_ms(), &b.name)));
        entries
    }

    pub async fn entry(&self, listed: Listed) -> Entry {
        let Listed { name, bytes, modified_ms } = listed;
        let location = self.location.join(&name);
        let manifest = match self.source(&location).await {
            Ok(Some(source)) => read_ends(&source).await,
            Ok(None) => Err(Error::Missing(format!("{location} was deleted meanwhile"))),
            Err(error) => Err(error),
        };
        Entry { location, name, bytes, modified_ms, manifest }
    }

    /// Opens `location`, which is this folder's or in it. `None` for a directory or a missing key.
    pub async fn source(&self, location: &Location) -> Result<Option<Source>, Error> {
        Ok(match location {
            Location::Path(path) => OpenFile::open(path.clone()).await?.map(Source::File),
            Location::S3 { .. } if location.is_prefix() => None,
            Location::S3 { key, .. } => self.client().open(key).await?.map(Source::Object),
        })
    }

    pub fn client(&self) -> &Bucket {
        self.bucket.as_ref().expect("an S3 folder is opened with a client")
    }

    /// Refuses to guess between clusters or clocks, or to fall back silently to an older backup.
    pub async fn newest(&self) -> Result<Location, Error> {
        let folder = &self.location;
        let mut entries = self.entries(self.names(EXTENSION).await?).await;
        let Some(newest) = entries.pop() else {
            return Err(Error::Missing(format!(
                "there is no backup at {folder}. Check the location, or name the backup in full."
            )));
        };
        let manifest = newest.manifest.map_err(|error| {
            Error::Invalid(format!("the newest backup, {}, is unusable: {error}", newest.location))
        })?;
        if !succeeds(&manifest, &entries) {
            return Err(Error::Invalid(format!(
                "{folder} holds backups of several clusters. Name one backup; `bessemer backup \
                 list` shows them."
            )));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let is_ahead = Duration::from_millis(manifest.created_at_ms) > now + CLOCK_SKEW_MAX;
        if is_ahead && !entries.is_empty() {
            return Err(Error::Invalid(format!(
                "{} is dated in the future, so it may not be the newest backup. Check this \
                 machine's clock, or name one backup; `bessemer backup list` shows them.",
                newest.location
            )));
        }
        Ok(newest.location)
    }
}

/// Whether the cluster of `newest` took over from all other clusters in `older`, which is sorted
/// oldest first: it has their data, and none of them took a backup after its first one.
fn succeeds(newest: &Manifest, older: &[Entry]) -> bool {
    let is_own = |other: &&Manifest| other.cluster_fingerprint == newest.cluster_fingerprint;
    let manifests = older.iter().rev().filter_map(|entry| entry.manifest.as_ref().ok());
    let mut earlier = manifests.skip_while(is_own);
    earlier.all(|other| !is_own(&other) && other.lineage() == newest.lineage())
}

async fn read_ends(source: &Source) -> Result<Manifest, Error> {
    let bytes = source.bytes();
    let mut decoder = Decoder::default();
    decoder.push(&source.read(0, PREAMBLE_BYTES + HEADER_BYTES + MANIFEST_BYTES_MAX).await?);
    let manifest = decoder.manifest()?.ok_or(Error::Truncated { bytes })?.clone();
    let end = bytes.saturating_sub(TRAILER_FRAME_BYTES as u64);
    match frame::parse(&source.read(end, TRAILER_FRAME_BYTES).await?) {
        Ok(Some((frame::TRAILER, _))) => Ok(manifest),
        _ => Err(Error::Truncated { bytes }),
    }
}

/// The files named `*.backup` directly in a directory or prefix, oldest first; 10,000 at most.
pub async fn list(folder: &Location) -> Result<Vec<Entry>, Error> {
    let folder = Folder::open(folder).await?;
    Ok(folder.entries(folder.names(EXTENSION).await?).await)
}
