//! One cluster's scheduled backups in a directory or prefix: the newest one, and retention.
//!
//! Invariant: a backup is deleted only if its manifest says that this cluster's schedule took it,
//! it still has its generated name, and the `keep` newer ones are such backups too.

use crate::catalog::{Entry, Folder, Listed};
use crate::error::Error;
use crate::files;
use crate::location::Location;
use crate::manifest::{Manifest, scheduled_suffix};
use crate::save::Saved;
use crate::snapshot::Scheduled;

/// The target of a schedule, which other clusters and manual backups may share.
pub struct ScheduleTarget {
    folder: Folder,
    cluster_fingerprint: String,
    /// The last result of `newest`, which saves reading it again.
    known: Option<Scheduled>,
}

impl ScheduleTarget {
    /// `location` is taken as a directory or prefix. Sends no request.
    pub async fn open(
        location: &Location,
        cluster_fingerprint: &str,
    ) -> Result<ScheduleTarget, Error> {
        let folder = Folder::open(&location.join("")).await?;
        Ok(ScheduleTarget { folder, cluster_fingerprint: cluster_fingerprint.into(), known: None })
    }

    /// What to pass to `save`.
    pub fn location(&self) -> &Location {
        &self.folder.location
    }

    /// The newest complete backup that began no later than `until_ms`. The bound keeps one from a
    /// node with a wrong clock from suspending the schedule.
    pub async fn newest(&mut self, until_ms: u64) -> Result<Option<Scheduled>, Error> {
        let mut names = self.names().await?;
        // Generated names of one cluster sort by time.
        names.sort_by(|a, b| b.name.cmp(&a.name));
        for listed in names {
            let (location, bytes) =
                (self.folder.location.join(&listed.name).to_string(), listed.bytes);
            let is_known =
                |known: &&Scheduled| (&known.location, known.bytes) == (&location, bytes);
            let created_at_ms = match self.known.as_ref().filter(is_known) {
                Some(known) => known.created_at_ms,
                None => {
                    let entry = self.folder.entry(listed).await;
                    if let Err(error @ Error::Storage(_)) = entry.manifest {
                        return Err(error);
                    }
                    self.own(&entry).map_or(u64::MAX, |manifest| manifest.created_at_ms)
                }
            };
            if created_at_ms <= until_ms {
                self.known = Some(Scheduled { location, created_at_ms, bytes });
                return Ok(self.known.clone());
            }
        }
        Ok(None)
    }

    /// Removes the partial files that killed nodes of this cluster left in a directory. Returns
    /// whether a node is writing one now; always false for S3.
    pub async fn clear_partial_files(&self) -> Result<bool, Error> {
        let Location::Path(directory) = &self.folder.location else { return Ok(false) };
        files::clear_partial(directory.clone(), scheduled_suffix(&self.cluster_fingerprint)).await
    }

    /// Deletes backups older than `newest` until `keep` are left, counting `newest`; 0 keeps all.
    /// Returns what it deleted.
    pub async fn prune(&self, newest: &Saved, keep: usize) -> Result<Vec<Location>, Error> {
        let Some(older_kept) = keep.checked_sub(1) else { return Ok(Vec::new()) };
        let entries = self.folder.entries(self.names().await?).await;
        let is_older = |entry: &&Entry| {
            self.own(entry).is_some_and(|own| own.created_at_ms < newest.manifest.created_at_ms)
        };
        let expired = entries.iter().rev().filter(is_older).skip(older_kept);
        let expired: Vec<Location> = expired.map(|entry| entry.location.clone()).collect();
        for location in &expired {
            match location {
                Location::Path(path) => files::delete(path.clone()).await?,
                Location::S3 { key, .. } => self.folder.client().delete(key).await?,
            }
        }
        Ok(expired)
    }

    async fn names(&self) -> Result<Vec<Listed>, Error> {
        match self.folder.names(&scheduled_suffix(&self.cluster_fingerprint)).await {
            // The first backup creates the directory.
            Err(Error::Missing(_)) => Ok(Vec::new()),
            names => names,
        }
    }

    fn own<'a>(&self, entry: &'a Entry) -> Option<&'a Manifest> {
        entry.manifest.as_ref().ok().filter(|manifest| {
            manifest.scheduled
                && manifest.cluster_fingerprint == self.cluster_fingerprint
                && manifest.file_name() == entry.name
        })
    }
}
