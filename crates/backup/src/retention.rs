//! One cluster's scheduled backups in a directory or prefix: the newest one, and retention.
//!
//! The default schedule takes a regular backup a day, and hourly ones between them.
//!
//! Invariants: a backup is deleted only if its manifest says that this cluster's schedule took it,
//! and it still has its generated name; a regular one only if `keep` newer regular ones are such
//! backups too.

use std::time::Duration;

use chrono::NaiveDateTime;

use crate::catalog::{Entry, Folder, Listed};
use crate::error::Error;
use crate::files;
use crate::location::Location;
use crate::manifest::{Manifest, NAME_TIME_FORMAT, REGULAR, scheduled_suffix};
use crate::save::Saved;
use crate::snapshot::Scheduled;

/// Time between the regular backups of the default schedule.
pub const DAY: Duration = Duration::from_secs(86_400);
/// Time between any two backups of the default schedule.
pub const HOUR: Duration = Duration::from_secs(3600);
/// Hourly backups that are kept besides the regular ones.
pub const HOURLY_KEPT: u32 = 24;

/// The target of a schedule, which other clusters and manual backups may share.
pub struct ScheduleTarget {
    folder: Folder,
    cluster_fingerprint: String,
    /// The last result of `newest`, which saves reading it again.
    known: Option<Scheduled>,
    unreadable: Option<Error>,
}

/// The result of retention.
#[derive(Debug, Default)]
pub struct Pruned {
    pub deleted: Vec<Location>,
    /// One for each backup that could not be deleted or read, in that order. Each names its backup.
    pub errors: Vec<Error>,
}

impl ScheduleTarget {
    /// `location` is taken as a directory or prefix. Sends no request.
    pub async fn open(
        location: &Location,
        cluster_fingerprint: &str,
    ) -> Result<ScheduleTarget, Error> {
        let folder = Folder::open(&location.join("")).await?;
        Ok(ScheduleTarget {
            folder,
            cluster_fingerprint: cluster_fingerprint.into(),
            known: None,
            unreadable: None,
        })
    }

    /// What to pass to `save`.
    pub fn location(&self) -> &Location {
        &self.folder.location
    }

    /// The newest complete backup that began no later than `until_ms`. The bound keeps one from a
    /// node with a wrong clock from suspending the schedule.
    ///
    /// One that the store refuses to return is dated by its name. Ignoring it would cause one
    /// backup after another in a bucket that archives them at once.
    pub async fn newest(&mut self, until_ms: u64) -> Result<Option<Scheduled>, Error> {
        let names = self.names().await?;
        Ok(self.newest_of(names, until_ms).await)
    }

    /// Whether the default schedule's backup at `now_ms` is a daily one. `until_ms` is as for
    /// `newest`.
    pub async fn is_daily_due(&mut self, now_ms: u64, until_ms: u64) -> Result<bool, Error> {
        let suffix = format!("{REGULAR}{}", scheduled_suffix(&self.cluster_fingerprint));
        let mut names = self.names().await?;
        names.retain(|listed| listed.name.ends_with(&suffix));
        let age =
            |daily: Scheduled| Duration::from_millis(now_ms.saturating_sub(daily.created_at_ms));
        Ok(self.newest_of(names, until_ms).await.is_none_or(|daily| age(daily) >= DAY))
    }

    async fn newest_of(&mut self, mut names: Vec<Listed>, until_ms: u64) -> Option<Scheduled> {
        self.unreadable = None;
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
                        let named_ms = time_in_name(&entry.name).filter(|ms| *ms <= until_ms);
                        let Some(created_at_ms) = named_ms else { continue };
                        self.unreadable = Some(error);
                        return Some(Scheduled { location, created_at_ms, bytes });
                    }
                    self.own(&entry).map_or(u64::MAX, |manifest| manifest.created_at_ms)
                }
            };
            if created_at_ms <= until_ms {
                self.known = Some(Scheduled { location, created_at_ms, bytes });
                return self.known.clone();
            }
        }
        None
    }

    /// Why the last result of `newest` could not be read, if so.
    pub fn unreadable(&self) -> Option<&Error> {
        self.unreadable.as_ref()
    }

    /// Removes the partial files that killed nodes of this cluster left in a directory. Returns
    /// whether a node is writing one now; always false for S3.
    pub async fn clear_partial_files(&self) -> Result<bool, Error> {
        let Location::Path(directory) = &self.folder.location else { return Ok(false) };
        files::clear_partial(directory.clone(), scheduled_suffix(&self.cluster_fingerprint)).await
    }

    /// Deletes backups older than `newest` until `keep` regular and `HOURLY_KEPT` hourly ones are
    /// left, counting `newest`; a `keep` of 0 keeps all. Hourly ones that are older than a deleted
    /// regular one go too, so none remains for good after a change of the schedule.
    ///
    /// A backup that cannot be read is neither counted nor deleted. Fails only if the listing does.
    pub async fn prune(&self, newest: &Saved, keep: usize) -> Result<Pruned, Error> {
        let mut pruned = Pruned::default();
        if keep == 0 {
            return Ok(pruned);
        }
        let entries = self.folder.entries(self.names().await?).await;
        let counts = |entry: &&Entry| {
            self.own(entry).is_some_and(|own| {
                own.created_at_ms < newest.manifest.created_at_ms || *own == newest.manifest
            })
        };
        let is_hourly = |entry: &&Entry| self.own(entry).is_some_and(|own| own.hourly);
        let (hourly, regular): (Vec<&Entry>, Vec<&Entry>) =
            entries.iter().rev().filter(counts).partition(is_hourly);
        let cutoff_ms = regular.get(keep).map(|entry| entry.time_ms());
        let recent = hourly.partition_point(|entry| Some(entry.time_ms()) > cutoff_ms);
        let old_hourly = hourly.into_iter().skip(recent.min(HOURLY_KEPT as usize));
        for Entry { location, .. } in regular.into_iter().skip(keep).chain(old_hourly) {
            let deleted = match location {
                Location::Path(path) => files::delete(path.clone()).await,
                Location::S3 { key, .. } => self.folder.client().delete(key).await,
            };
            match deleted {
                Ok(()) => pruned.deleted.push(location.clone()),
                Err(error) => pruned.errors.push(error),
            }
        }
        for Entry { location, manifest, .. } in entries {
            pruned.errors.extend(manifest.err().map(|error| match error {
                Error::Storage(_) => error,
                _ => Error::Storage(format!("cannot read {location}: {error}")),
            }));
        }
        Ok(pruned)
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

/// The time in `CLUSTER-TIME-ID.KIND-FINGERPRINT.backup`, in Unix milliseconds.
fn time_in_name(name: &str) -> Option<u64> {
    let time = NaiveDateTime::parse_from_str(name.rsplit('-').nth(2)?, NAME_TIME_FORMAT).ok()?;
    time.and_utc().timestamp_millis().try_into().ok()
}
