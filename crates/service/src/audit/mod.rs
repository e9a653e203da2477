//! The audit log: writes records, and lists them.
//!
//! A change that is one command carries its record in the same log entry, so neither exists without
//! the other. Changes that span groups, membership changes and failures are recorded afterwards.

mod describe;
mod queues;
mod tasks;

use std::cmp::Reverse;
use std::fmt::Display;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_engine::read_security;
use bessemer_model::audit::bounded;
use bessemer_model::{
    AuditClass, AuditEvent, AuditRecord, Command, Origin, ProjectId, Request, Role, SecurityCommand,
};
use bessemer_seam::BoxFuture;

pub(crate) use self::describe::{Change, changes};
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::race::race;
use crate::service::{Freshness, Service};

/// Failed requests that a node records per `FAILURES_PERIOD`; further ones are only counted.
const FAILURES_MAX: u32 = 100;
const FAILURES_PERIOD: Duration = Duration::from_secs(60);
/// How long a response waits for its separate record.
const RECORD_WAIT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct AuditLimits {
    /// Start of the current period, by the node's elapsed time, and its failures so far.
    failures: Mutex<(Duration, u32)>,
    dropped: Arc<AtomicU64>,
}

/// Where a listing continues: per group, the number below which records follow. Empty at first.
pub type AuditCursor = Vec<u64>;

/// The events of `changes`, with `result` `ok` or an error code.
pub(crate) fn events(caller: &Caller, changes: &[Change], result: &str) -> Vec<AuditEvent> {
    let event = |change: &Change| {
        let (actor, actor_name) = caller.actor();
        AuditEvent {
            class: if result == "ok" { change.class } else { AuditClass::Failures },
            actor: bounded(&actor),
            actor_name: bounded(actor_name),
            address: bounded(&caller.address),
            action: change.action.into(),
            target: bounded(&change.target),
            detail: bounded(&change.detail),
            result: bounded(result),
        }
    };
    changes.iter().map(event).collect()
}

impl Service {
    /// Records that `caller` was denied the administrative operation `action`.
    pub async fn audit_denial(
        &self,
        caller: &Caller,
        project: &ProjectId,
        action: &'static str,
        target: &str,
    ) {
        let change = Change::new(AuditClass::Failures, action, target);
        self.audit_failure(caller, project, &[change], "Forbidden").await;
    }

    /// Returns `result`, after recording it if it is a denial of the operation `action`.
    pub(crate) async fn audit_if_denied<T>(
        &self,
        caller: &Caller,
        project: &ProjectId,
        action: &'static str,
        target: impl Display,
        result: Result<T, ServiceError>,
    ) -> Result<T, ServiceError> {
        if let Err(ServiceError::Forbidden(_)) = result {
            self.audit_denial(caller, project, action, &target.to_string()).await;
        }
        result
    }

    /// Records that were not written: failures over the rate limit, and those that timed out.
    pub fn audit_records_dropped(&self) -> u64 {
        self.audit_limits.dropped.load(Ordering::Relaxed)
    }

    /// Runs a change of the whole cluster, and records its result. If the caller stops waiting,
    /// the record says that the outcome is unknown.
    pub(crate) async fn audited<T>(
        &self,
        caller: &Caller,
        change: Change,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        self.audited_in(&cluster(), caller, change, work).await
    }

    /// `audited` for a change of `project` that takes several commands.
    pub(crate) async fn audited_in<T>(
        &self,
        project: &ProjectId,
        caller: &Caller,
        change: Change,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        let mut pending = Pending { service: self, project, caller, change: Some(change) };
        let result = work.await;
        let changes = Vec::from_iter(pending.change.take());
        let code = result.as_ref().map_or_else(ServiceError::code, |_| "ok");
        // Without a leader nothing was changed, and nothing can be recorded.
        if !result.as_ref().is_err_and(ServiceError::is_transient) {
            self.write_audit(project, events(caller, &changes, code)).await;
        }
        result
    }

    /// Records the first of `changes`, so that one request cannot fill the log.
    pub(crate) async fn audit_failure(
        &self,
        caller: &Caller,
        project: &ProjectId,
        changes: &[Change],
        code: &str,
    ) {
        let Some(first) = changes.get(..1) else { return };
        // The CLI tries a project's name as an id before it looks the name up.
        let is_missing = || {
            let found = self.look(project, |rows| self.project_exists(rows, project));
            matches!(found, Err(ServiceError::Rejected(_)))
        };
        if matches!(code, "Forbidden" | "ProjectMissing") && *project != cluster() && is_missing() {
            return;
        }
        let is_allowed = {
            let now = self.runtime.elapsed();
            let failures = self.audit_limits.failures.lock();
            let (since, count) = &mut *failures.unwrap_or_else(PoisonError::into_inner);
            if now.saturating_sub(*since) >= FAILURES_PERIOD {
                (*since, *count) = (now, 0);
            }
            *count = count.saturating_add(1);
            *count <= FAILURES_MAX
        };
        if is_allowed {
            self.write_audit(project, events(caller, first, code)).await;
        } else {
            self.audit_limits.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Writes `audit` in an entry of its own. The write goes on if the caller stops waiting.
    async fn write_audit(&self, project: &ProjectId, audit: Vec<AuditEvent>) {
        let (done, finished) = futures_channel::oneshot::channel::<()>();
        let write = self.recording(project, audit);
        self.runtime.spawn(Box::pin(async move {
            write.await;
            drop(done);
        }));
        race(pin!(finished), self.runtime.sleep(RECORD_WAIT).as_mut()).await;
    }

    fn recording(&self, project: &ProjectId, audit: Vec<AuditEvent>) -> BoxFuture<'static, ()> {
        let consensus = self.groups.of_project(project).consensus.clone();
        let (dropped, patience) = (self.audit_limits.dropped.clone(), self.options.patience);
        let request = Request {
            project: ProjectId::new(bounded(project.as_str())),
            retry: None,
            origin: Some(Box::new(Origin { audit, ..Origin::default() })),
            command: Command::Security(SecurityCommand::Record),
        };
        Box::pin(async move {
            // A backup or a membership change also works on a cluster that has no audit log yet.
            if request.check_version(consensus.cluster().version).is_ok()
                && consensus.propose(request, patience).await.is_err()
            {
                dropped.fetch_add(1, Ordering::Relaxed);
            }
        })
    }

    /// Up to `count` records with the numbers of their groups, newest first, and where to continue
    /// if there may be more. Those of one project are for its owners; without a project, all
    /// records, for operators.
    pub async fn audit_records(
        &self,
        caller: &Caller,
        project: Option<&ProjectId>,
        mut cursor: AuditCursor,
        count: usize,
    ) -> Result<(Vec<(usize, AuditRecord)>, Option<AuditCursor>), ServiceError> {
        match project {
            Some(project) => caller.may(project, Role::Owner)?,
            None => caller.may_operate()?,
        }
        cursor.resize(self.groups.all().len(), u64::MAX);
        let mut lists = Vec::new();
        for (group, before) in self.groups.all().iter().zip(&cursor) {
            let mut records = Vec::new();
            if project.is_none_or(|own| std::ptr::eq(self.groups.of_project(own), group)) {
                let view = self.view_of(group, Freshness::Current).await?;
                project.map(|own| self.project_exists(view.as_ref(), own)).transpose()?;
                records = read_security::audit(view.as_ref(), project, *before, count)?;
            }
            lists.push(records.into_iter().peekable());
        }
        // Each group's records keep their order, even after its clock was set back.
        let mut merged = Vec::new();
        while merged.len() < count {
            let heads = lists.iter_mut().enumerate();
            let newest = heads.filter_map(|(group, list)| Some((Reverse(list.peek()?.at), group)));
            let Some((_, group)) = newest.min() else { return Ok((merged, None)) };
            let record = lists[group].next().expect("it was just seen");
            cursor[group] = record.number;
            merged.push((group, record));
        }
        Ok((merged, Some(cursor)))
    }
}

/// The project of a command for the cluster.
pub(crate) fn cluster() -> ProjectId {
    ProjectId::new("")
}

/// A change whose result has not been recorded yet.
struct Pending<'a> {
    service: &'a Service,
    project: &'a ProjectId,
    caller: &'a Caller,
    change: Option<Change>,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if let Some(change) = self.change.take() {
            let audit = events(self.caller, &[change], ServiceError::Unknown.code());
            self.service.runtime.spawn(self.service.recording(self.project, audit));
        }
    }
}
