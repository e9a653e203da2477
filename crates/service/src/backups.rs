//! Online backups: consistent views of all groups, and the status of the node's schedule.
//!
//! Not here: the format and the stream (crate `backup`), and when a scheduled backup is due.
//! Invariant: a backup holds everything that was committed in any group before it was requested.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_backup::{GroupPosition, Manifest, Scheduled, Snapshot};
use bessemer_engine::{Fault, read, read_security, unshared_secret};
use bessemer_model::{AuditClass, NodeId, NotDone};
use bessemer_seam::kv::KvRead;

use crate::audit::Change;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// Requested backups that a node streams at once. A scheduled one does not count, so that stalled
/// clients cannot prevent it.
const REQUESTED_MAX: u32 = 2;
const FINGERPRINT_PURPOSE: &str = "bessemer 2026 backup cluster fingerprint";

/// A node's settings that concern all of its backups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackupOptions {
    pub cluster_id: String,
    /// Per backup; 0 for no limit.
    pub bytes_per_s_max: u64,
    /// The age public keys that every backup is encrypted to; none for no encryption.
    pub recipients: Vec<String>,
}

/// A node's schedule, and what the node knows of its results.
#[derive(Clone, Debug, Default)]
pub struct BackupSchedule {
    /// Empty without a schedule.
    pub target: String,
    pub interval: Duration,
    pub keep: u32,
    /// Hourly backups that are kept besides `keep` daily ones; 0 if none are taken.
    pub keep_hourly: u32,
    pub last_success: Option<Scheduled>,
    /// Wall-clock milliseconds, and the cause.
    pub last_error: Option<(u64, String)>,
}

/// The result of `Service::backup_status`.
#[derive(Clone, Debug)]
pub struct BackupStatus {
    pub node: NodeId,
    pub schedule: BackupSchedule,
    /// Backups that this node is streaming.
    pub running: u32,
    pub recipients: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Backups {
    requested: AtomicU32,
    scheduled: AtomicU32,
    schedule: Mutex<BackupSchedule>,
}

/// The frozen state of all groups. It counts as a running backup until it is dropped.
pub struct BackupSnapshot {
    service: Arc<Service>,
    /// `None` for a scheduled backup.
    caller: Option<Caller>,
    hourly: bool,
    id: String,
    created_at_ms: u64,
    views: Vec<Arc<dyn KvRead>>,
}

impl Service {
    /// Starts a backup for an operator, and records that in the audit log. Refuses:
    /// `TooManyBackups`.
    pub async fn begin_backup(
        self: &Arc<Self>,
        caller: &Caller,
    ) -> Result<BackupSnapshot, ServiceError> {
        caller.may_operate()?;
        let one_more = |running| (running < REQUESTED_MAX).then_some(running + 1);
        let counted =
            self.backups.requested.fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_more);
        counted.map_err(|_| ServiceError::TooManyBackups { limit: REQUESTED_MAX })?;
        let snapshot = BackupSnapshot::counted(self, Some(caller.clone()));
        let change = Change::new(AuditClass::Cluster, "create_backup", &snapshot.id);
        self.audited(caller, change, snapshot.freeze()).await
    }

    /// Starts a backup for the node's own schedule. `hourly` is that of its `Manifest`.
    pub async fn begin_scheduled_backup(
        self: &Arc<Self>,
        hourly: bool,
    ) -> Result<BackupSnapshot, ServiceError> {
        self.backups.scheduled.fetch_add(1, Ordering::Relaxed);
        let mut snapshot = BackupSnapshot::counted(self, None);
        snapshot.hourly = hourly;
        snapshot.freeze().await
    }

    /// Needs no quorum.
    pub fn backup_status(&self, caller: &Caller) -> Result<BackupStatus, ServiceError> {
        caller.may_operate()?;
        let Backups { requested, scheduled, .. } = &self.backups;
        Ok(BackupStatus {
            node: self.groups.first().consensus.status().me,
            schedule: self.backup_schedule().clone(),
            running: requested.load(Ordering::Relaxed) + scheduled.load(Ordering::Relaxed),
            recipients: self.options.backups.recipients.clone(),
        })
    }

    /// What `backup_status` reports, for the schedule to update.
    pub fn backup_schedule(&self) -> MutexGuard<'_, BackupSchedule> {
        self.backups.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `Manifest::cluster_fingerprint`; `None` until this node has applied the first entry.
    pub async fn cluster_fingerprint(&self) -> Result<Option<String>, ServiceError> {
        let view = self.view_of(self.groups.first(), Freshness::Stale).await?;
        // The retention of a restored copy must not delete the backups of the original.
        Ok(self.fingerprint(unshared_secret(view.as_ref(), FINGERPRINT_PURPOSE)?))
    }

    fn fingerprint(&self, key: Option<[u8; 32]>) -> Option<String> {
        let cluster_id = self.options.backups.cluster_id.as_bytes();
        key.map(|key| blake3::keyed_hash(&key, cluster_id).to_hex()[..16].to_owned())
    }
}

impl BackupSnapshot {
    /// Call it after raising the counter that `drop` lowers.
    fn counted(service: &Arc<Service>, caller: Option<Caller>) -> BackupSnapshot {
        let runtime = &service.runtime;
        let id = format!("{:016x}{:016x}", runtime.random(), runtime.random());
        let created_at_ms = runtime.wall_ms();
        BackupSnapshot {
            service: service.clone(),
            caller,
            hourly: false,
            id,
            created_at_ms,
            views: Vec::new(),
        }
    }

    async fn freeze(mut self) -> Result<BackupSnapshot, ServiceError> {
        if self.service.shutting_down() {
            return Err(ServiceError::NotDone(NotDone::ShuttingDown));
        }
        self.service.catch_up_all().await?;
        for group in self.service.groups.all() {
            let view = self.service.view_of(group, Freshness::Stale).await?;
            if read::group(view.as_ref())?.cluster_version == 0 {
                // The group's first leader has not initialized it yet.
                return Err(ServiceError::NotDone(NotDone::NoLeader));
            }
            self.views.push(view);
        }
        Ok(self)
    }

    fn describe(&self) -> Result<Manifest, Fault> {
        let (mut groups, mut keys) = (Vec::new(), BTreeSet::new());
        for view in &self.views {
            let group = read::group(view.as_ref())?;
            groups.push(GroupPosition {
                applied: group.applied.0,
                log_time_ms: group.log_time.0,
                cluster_version: group.cluster_version,
            });
            let in_use = read_security::keys_in_use(view.as_ref())?;
            keys.extend(in_use.iter().map(ToString::to_string));
        }
        let first = self.views[0].as_ref();
        let fingerprint = self.service.fingerprint(unshared_secret(first, FINGERPRINT_PURPOSE)?);
        let original = self.service.fingerprint(read::derived_secret(first, FINGERPRINT_PURPOSE)?);
        Ok(Manifest {
            id: self.id.clone(),
            cluster_id: self.service.options.backups.cluster_id.clone(),
            original_fingerprint: original.filter(|it| Some(it) != fingerprint.as_ref()),
            cluster_fingerprint: fingerprint.expect("`freeze` saw that the group is initialized"),
            node: self.service.groups.first().consensus.status().me.0,
            created_at_ms: self.created_at_ms,
            scheduled: self.caller.is_none(),
            hourly: self.hourly,
            program_version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster_version: groups.iter().map(|group| group.cluster_version).fold(0, u32::max),
            groups,
            encryption_key_ids: keys.into_iter().collect(),
            recipients: self.service.options.backups.recipients.clone(),
        })
    }
}

impl Snapshot for BackupSnapshot {
    fn manifest(&self) -> Result<Manifest, String> {
        self.describe().map_err(|fault| ServiceError::Damaged(fault).to_string())
    }

    fn views(&self) -> &[Arc<dyn KvRead>] {
        &self.views
    }

    fn check(&self) -> Result<(), String> {
        let is_stopping = match &self.caller {
            Some(caller) => {
                let valid = self.service.check_still_valid(caller);
                valid.map_err(|error| format!("its token is no longer valid: {error}"))?;
                self.service.shutting_down()
            }
            // Early, so that there is time to abort an upload.
            None => self.service.draining(),
        };
        if is_stopping { Err("the node is shutting down".to_owned()) } else { Ok(()) }
    }

    fn bytes_per_s_max(&self) -> u64 {
        self.service.options.backups.bytes_per_s_max
    }
}

impl Drop for BackupSnapshot {
    fn drop(&mut self) {
        let Backups { requested, scheduled, .. } = &self.service.backups;
        let running = if self.caller.is_some() { requested } else { scheduled };
        running.fetch_sub(1, Ordering::Relaxed);
    }
}
