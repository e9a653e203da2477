//! A node's scheduled backups, and their metrics.
//!
//! The target is the only record: a backup is due when the cluster's newest one there is older than
//! the interval. So restarts and leader changes neither lose nor repeat one.
//!
//! Group 0's leader takes it. For a directory, so does any other node that still finds none a few
//! seconds later, because the directory may be that node's own.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bessemer_backup::{Error, Location, Pruned, ScheduleTarget, Scheduled};
use bessemer_seam::runtime::Runtime;
use bessemer_service::{BackupSchedule, Service};
use futures_util::StreamExt;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::time::{Instant, sleep};

use crate::config::NodeConfig;
use crate::exit::{Exit, ended};
use crate::world::tokio_runtime::TokioRuntime;

const TICK: Duration = Duration::from_millis(250);
/// The target is read at least this often, for the status and the metrics.
const READ_PERIOD_MAX: Duration = Duration::from_secs(60);
/// A follower waits this long for each member up to itself, so that followers take turns.
const FOLLOWER_DELAY: Duration = Duration::from_secs(2);
/// The pause after a failure doubles from the first to the second, or to the interval.
const BACKOFF_MIN: Duration = Duration::from_secs(5);
const BACKOFF_MAX: Duration = Duration::from_secs(900);
/// A backup that is dated further ahead comes from a wrong clock, and is ignored.
const CLOCK_SKEW_MS_MAX: u64 = 60_000;
/// Added to `disk_low_water_bytes`, so that a backup fails before posts do.
const DISK_MARGIN_BYTES: u64 = 64 << 20;

/// Of the backups that retention cannot read or delete, the status and the log name this many.
const REPORTED_MAX: usize = 5;

/// Does nothing without `backup_target`.
pub fn start(
    config: &NodeConfig,
    service: &Arc<Service>,
    runtime: &Arc<TokioRuntime>,
    registry: &mut Registry,
) -> anyhow::Result<()> {
    let location = config.backup_location().map_err(|why| ended(Exit::Usage, why))?;
    let Some(location) = location else { return Ok(()) };
    let (interval, keep_hourly) = config.backup_schedule();
    *service.backup_schedule() = BackupSchedule {
        target: config.backup_target.clone(),
        interval,
        keep: config.backup_keep,
        keep_hourly,
        ..BackupSchedule::default()
    };
    let scheduler = Scheduler {
        service: service.clone(),
        runtime: runtime.clone(),
        metrics: Metrics::register(registry, interval.as_secs()),
        location,
        interval,
        keep: config.backup_keep as usize,
        has_hourly: keep_hourly > 0,
        data_dir: config.data_dir.clone(),
        free_bytes_min: config.disk_low_water_bytes.saturating_add(DISK_MARGIN_BYTES),
        target: None,
        newest: None,
        is_unreadable: false,
        errors: Errors::default(),
    };
    runtime.spawn(Box::pin(scheduler.run()));
    Ok(())
}

struct Scheduler {
    service: Arc<Service>,
    runtime: Arc<TokioRuntime>,
    metrics: Metrics,
    location: Location,
    interval: Duration,
    keep: usize,
    /// Whether only one backup a day counts toward `keep`, and the others are hourly ones.
    has_hourly: bool,
    data_dir: PathBuf,
    /// What a backup leaves free on the disk of `data_dir`.
    free_bytes_min: u64,
    /// Opened by the first read.
    target: Option<ScheduleTarget>,
    newest: Option<Scheduled>,
    /// Whether the last read failed.
    is_unreadable: bool,
    errors: Errors,
}

/// What is wrong now, each with its wall-clock time in milliseconds. The status shows the first.
#[derive(Default)]
struct Errors {
    /// Listing the target or taking a backup failed. Only this delays the schedule.
    attempt: Option<(u64, String)>,
    /// This node's last retention left backups behind.
    retention: Option<(u64, String)>,
    /// The newest backup cannot be read.
    newest: Option<(u64, String)>,
}

impl Scheduler {
    async fn run(mut self) {
        let fingerprint = loop {
            match self.service.cluster_fingerprint().await {
                Ok(Some(fingerprint)) => break fingerprint,
                Ok(None) | Err(_) => sleep(TICK).await,
            }
        };
        let (mut read_at, mut due_since, mut backoff) = (Instant::now(), None, BACKOFF_MIN);
        while !self.service.draining() {
            due_since = self.is_due().then(|| due_since.unwrap_or_else(Instant::now));
            let is_turn = due_since.is_some_and(|since| self.is_turn(since.elapsed()));
            let mut pause = TICK;
            if is_turn || Instant::now() >= read_at {
                match self.attempt(&fingerprint, is_turn).await {
                    Ok(()) => backoff = BACKOFF_MIN,
                    Err(_) if self.service.draining() => return,
                    Err(error) => {
                        tracing::error!(%error, "a scheduled backup failed");
                        self.errors.attempt = self.count_failure(error.to_string());
                        pause = backoff.min(self.interval);
                        backoff = BACKOFF_MAX.min(2 * backoff);
                    }
                }
                self.publish();
                // Often while one is due: another node is about to finish it.
                let period = if self.is_due() { BACKOFF_MIN } else { READ_PERIOD_MAX };
                read_at = Instant::now() + period.min(self.interval);
                due_since = due_since.filter(|_| !is_turn);
            }
            sleep(pause).await;
        }
    }

    fn is_due(&self) -> bool {
        self.newest.as_ref().is_none_or(|newest| {
            let age_ms = self.runtime.wall_ms().saturating_sub(newest.created_at_ms);
            Duration::from_millis(age_ms) >= self.interval
        })
    }

    /// Whether this node takes a backup that has been due for `overdue`.
    fn is_turn(&self, overdue: Duration) -> bool {
        let Some(status) = self.service.statuses().next() else { return false };
        let place = status.members.iter().position(|member| member.node == status.me);
        match (status.leader, place, &self.location) {
            (Some(leader), ..) if leader == status.me => true,
            (Some(_), Some(place), Location::Path(_)) => {
                overdue >= FOLLOWER_DELAY * (place as u32 + 1)
            }
            _ => false,
        }
    }

    /// Reads the target. Then takes a backup if it is this node's turn and one is still due.
    async fn attempt(&mut self, fingerprint: &str, is_turn: bool) -> Result<(), Error> {
        let was_unreadable = std::mem::replace(&mut self.is_unreadable, true);
        let target = match self.target.take() {
            Some(target) => target,
            None => ScheduleTarget::open(&self.location, fingerprint).await?,
        };
        let target = self.target.insert(target);
        // In this order, a backup that is finished meanwhile is seen by one of the two.
        let is_being_written = target.clear_partial_files().await?;
        let newest = target.newest(self.runtime.wall_ms() + CLOCK_SKEW_MS_MAX).await?;
        let unreadable = target.unreadable().map(ToString::to_string);
        self.is_unreadable = false;
        if was_unreadable {
            self.errors.attempt = None;
        }
        if time_of(&newest) > time_of(&self.newest) {
            // Another node took it, and reports on its own retention.
            self.errors = Errors::default();
        }
        match unreadable {
            None => self.errors.newest = None,
            Some(error) if self.errors.newest.is_none() => {
                tracing::warn!(error, "the newest scheduled backup cannot be read");
                self.errors.newest = self.count_failure(error);
            }
            Some(_) => {}
        }
        self.newest = newest;
        self.publish();
        if is_turn && self.is_due() && !is_being_written { self.back_up().await } else { Ok(()) }
    }

    async fn back_up(&mut self) -> Result<(), Error> {
        let target = self.target.as_mut().expect("the target was just read");
        let now_ms = self.runtime.wall_ms();
        let hourly =
            self.has_hourly && !target.is_daily_due(now_ms, now_ms + CLOCK_SKEW_MS_MAX).await?;
        let snapshot = self.service.begin_scheduled_backup(hourly).await;
        let snapshot = snapshot.map_err(|error| Error::Source(error.to_string()))?;
        let (folder, data_dir) = (self.location.join(""), self.data_dir.clone());
        let free_bytes_min = self.free_bytes_min;
        let shares_disk = is_on_disk_of(&folder, &data_dir).await;
        let stream = bessemer_backup::stream(snapshot).map(move |bytes| match shares_disk {
            true => check_free_space(&data_dir, free_bytes_min).and(bytes),
            false => bytes,
        });
        let saved = bessemer_backup::save(&folder, stream).await?;
        let (location, bytes) = (saved.location.to_string(), saved.summary.bytes);
        tracing::info!(location, bytes, "took a scheduled backup");
        let created_at_ms = saved.manifest.created_at_ms;
        self.newest = Some(Scheduled { location, created_at_ms, bytes });
        (self.errors.attempt, self.errors.newest) = (None, None);
        self.publish();
        let target = self.target.as_ref().expect("the target was just read");
        let Pruned { deleted, errors } = target.prune(&saved, self.keep).await?;
        for location in deleted {
            tracing::info!(%location, "deleted an old scheduled backup");
        }
        self.errors.retention = None;
        if !errors.is_empty() {
            let first: Vec<_> = errors.iter().take(REPORTED_MAX).map(Error::to_string).collect();
            let error =
                format!("retention skipped {} of the backups: {}", errors.len(), first.join("; "));
            tracing::warn!(error, "some scheduled backups cannot be read or deleted");
            self.errors.retention = self.count_failure(error);
        }
        Ok(())
    }

    /// Updates the status and the gauges.
    fn publish(&self) {
        self.metrics.last_success.set((time_of(&self.newest).unwrap_or(0) / 1000) as i64);
        self.metrics.last_bytes.set(self.newest.as_ref().map_or(0, |newest| newest.bytes as i64));
        let Errors { attempt, retention, newest } = &self.errors;
        let mut schedule = self.service.backup_schedule();
        schedule.last_success.clone_from(&self.newest);
        schedule.last_error = [attempt, retention, newest].into_iter().find_map(Clone::clone);
    }

    /// Returns the entry for `Errors`.
    fn count_failure(&self, message: String) -> Option<(u64, String)> {
        self.metrics.failures.inc();
        Some((self.runtime.wall_ms(), message))
    }
}

fn time_of(backup: &Option<Scheduled>) -> Option<u64> {
    backup.as_ref().map(|backup| backup.created_at_ms)
}

/// Whether `folder`, which may not exist yet, is in the file system of `data_dir`.
async fn is_on_disk_of(folder: &Location, data_dir: &Path) -> bool {
    let Location::Path(folder) = folder else { return false };
    let Ok(data) = tokio::fs::metadata(data_dir).await else { return false };
    for ancestor in folder.ancestors() {
        if let Ok(found) = tokio::fs::metadata(ancestor).await {
            return found.dev() == data.dev();
        }
    }
    false
}

fn check_free_space(data_dir: &Path, free_bytes_min: u64) -> Result<(), Error> {
    match rustix::fs::statvfs(data_dir) {
        Ok(disk) if disk.f_bavail.saturating_mul(disk.f_frsize) < free_bytes_min => {
            Err(Error::Storage(
                "backup_target is on the disk of data_dir, and the backup would leave less than \
                 disk_low_water_bytes free. Free some space, or choose another target."
                    .to_owned(),
            ))
        }
        _ => Ok(()),
    }
}

#[derive(Default)]
struct Metrics {
    last_success: Gauge,
    last_bytes: Gauge,
    failures: Counter,
}

impl Metrics {
    fn register(registry: &mut Registry, interval_s: u64) -> Metrics {
        let (metrics, interval): (Metrics, Gauge) = Default::default();
        interval.set(interval_s as i64);
        registry.register(
            "bessemer_backup_last_success_timestamp_seconds",
            "Unix time at which the newest scheduled backup in backup_target began; 0 if there is \
             none",
            metrics.last_success.clone(),
        );
        registry.register(
            "bessemer_backup_last_size_bytes",
            "Size of the newest scheduled backup",
            metrics.last_bytes.clone(),
        );
        registry.register(
            "bessemer_backup_interval_seconds",
            "Configured time between scheduled backups",
            interval,
        );
        registry.register(
            "bessemer_backup_failures",
            "Failed attempts of this node to read backup_target, take a scheduled backup or delete \
             an old one",
            metrics.failures.clone(),
        );
        metrics
    }
}
