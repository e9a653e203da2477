//! Confines a worker to its project. Unlike other runners, it is not trusted by the operator.
//!
//! Invariant: its id, project and functions come from its token, whatever its requests say.

use std::collections::BTreeSet;

use bessemer_engine::{read_egress, read_workers};
use bessemer_model::egress::EgressReport;
use bessemer_model::limits::{CODES_MAX, POOL_NAME_BYTES_MAX, RUN_TIME_CEILING};
use bessemer_model::rejection::{Named, Quotum};
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::worker_version::WorkerVersion;
use bessemer_model::work::{Capabilities, Event, Grant, Offer, Ran, Report};
use bessemer_model::{
    CodeName, NotDone, Permission, Permissions, Rejection, RunnerId, ScopedAction, TokenId,
};

use crate::caller::{Caller, Denial, Principal};
use crate::failure::ServiceError;
use crate::groups::group_of;
use crate::service::{Service, project_missing};

/// More than any attempt writes, and too little for sums of offsets to overflow.
const LOG_OFFSET_MAX: u64 = 1 << 48;

/// What a join says about a worker's functions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WorkerFunctions {
    /// Changes whenever the names do.
    pub digest: Vec<u8>,
    /// Empty to keep those that were sent with this digest.
    pub names: Vec<CodeName>,
    /// Those of `names` that take batches.
    pub batch_names: BTreeSet<CodeName>,
    /// `None` if the worker names none.
    pub version: Option<WorkerVersion>,
    /// It has not loaded any yet, and only needs a lease for its egress tunnel.
    pub is_starting: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WorkerJoin {
    /// Nothing was done. The join must be repeated with the names.
    NeedsFunctions,
    /// The token lacks `work` for the functions in `uncovered`.
    Joined { grant: Grant, uncovered: Vec<CodeName>, is_paused: bool },
}

/// The bearer of a token with the permission `work`.
pub(crate) struct Worker {
    pub project: u64,
    pub group: usize,
    token: TokenId,
    allow: Permissions,
}

impl Service {
    /// The only group that the caller may join, and whether its project has egress settings; `None`
    /// for one of the cluster's runners. Refuses: `Forbidden`.
    pub fn worker_group(&self, caller: &Caller) -> Result<Option<(usize, bool)>, ServiceError> {
        let Some(project) = caller.project() else { return Ok(None) };
        let worker = self.worker(caller)?;
        let has_egress =
            self.look(project, |rows| read_egress::project(rows, worker.project))?.is_some();
        Ok(Some((worker.group, has_egress)))
    }

    pub(crate) fn worker(&self, caller: &Caller) -> Result<Worker, ServiceError> {
        let (Principal::Token { project, id, allow, .. }, true) =
            (&caller.principal, caller.is_worker())
        else {
            return Err(ServiceError::Forbidden(Denial::RunnerRequired));
        };
        if caller.is_unconfirmed {
            return Err(ServiceError::NotDone(NotDone::NoLeader));
        }
        let number = self.look(project, |rows| read_workers::project_number(rows, project))?;
        Ok(Worker {
            project: number.ok_or_else(|| project_missing(project))?,
            group: group_of(project, self.group_count()),
            token: id.clone(),
            allow: allow.clone(),
        })
    }
}

impl Worker {
    /// Its id for a request to `group`. In another group, its project's number may be another's.
    pub fn id(&self, group: usize, name: &str) -> Result<RunnerId, ServiceError> {
        if group != self.group {
            return Err(ServiceError::Forbidden(Denial::OtherProject));
        }
        if !name.bytes().all(|byte| byte.is_ascii_graphic()) {
            let why = format!("Invalid worker name {name:?}. Use visible ASCII characters");
            return Err(Rejection::setting(why).into());
        }
        Ok(RunnerId::of_worker(self.project, name))
    }

    /// Includes the token, so that no token can reuse the functions that another one covered.
    pub fn digest(&self, functions: &WorkerFunctions) -> [u8; 16] {
        let hash =
            blake3::hash(&[self.token.as_str().as_bytes(), &[0], &functions.digest].concat());
        *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
    }

    /// Makes `offer` that of a worker. Returns the functions that the token does not cover.
    pub fn confine(
        &self,
        offer: &mut Offer,
        functions: WorkerFunctions,
    ) -> Result<Vec<CodeName>, ServiceError> {
        if functions.names.len() as u64 > CODES_MAX {
            return Err(Rejection::OverQuota { what: Quotum::Codes, limit: CODES_MAX }.into());
        }
        // The engine would reject it too, but only after it has entered the log.
        let bytes = offer.pools.iter().map(|pool| pool.as_str().len() as u64).max().unwrap_or(0);
        let bytes_max = POOL_NAME_BYTES_MAX as u64;
        if bytes > bytes_max {
            return Err(
                Rejection::LengthOutOfRange { what: Named::PoolName, bytes, bytes_max }.into()
            );
        }
        functions.version.iter().try_for_each(WorkerVersion::check)?;
        let digest = self.digest(&functions);
        let is_covered = |name: &CodeName| {
            self.allow.iter().any(|one| one.allows(ScopedAction::Work, name.as_str()))
        };
        let (covered, uncovered): (Vec<_>, Vec<_>) =
            functions.names.into_iter().partition(is_covered);
        if let ([], [first, ..]) = (&covered[..], &uncovered[..]) {
            let name = format!("{:.255}", first.as_str());
            let required = Permission::exactly(ScopedAction::Work, &name);
            let denial = Denial::Permission { required, subject: None, is_task: false };
            return Err(ServiceError::Forbidden(denial));
        }
        let mut ids: BTreeSet<_> = covered.iter().map(read_workers::function_id).collect();
        let batched = covered.iter().filter(|name| functions.batch_names.contains(name));
        ids.extend(batched.map(read_workers::batch_function_id));
        let (project, version) = (self.project, functions.version);
        let worker = match functions.is_starting {
            true => WorkerOffer::starting(project),
            false => WorkerOffer { project, digest, functions: Vec::from_iter(ids), version },
        };
        if functions.is_starting {
            offer.slots = 0;
        }
        // Every worker runs handlers. Without these two, the engine would refuse its tasks forever.
        let given = offer.capabilities.take().unwrap_or_default();
        offer.capabilities = Some(Capabilities {
            version: given.version,
            architecture: given.architecture,
            egress: given.egress.map(|report| self.bound_egress(report)),
            stopping: given.stopping,
            handlers: true,
            lambda_compat: true,
            concurrent_instances: given.concurrent_instances,
            threads: given.threads,
            graces: given.graces,
            grace_request: given.grace_request,
            mixed_concurrency: given.mixed_concurrency,
            transient: true,
            worker: Some(Box::new(worker)),
            ..Capabilities::default()
        });
        Ok(uncovered)
    }

    /// A worker has one address, and counts only for its own project.
    fn bound_egress(&self, mut report: EgressReport) -> EgressReport {
        report.addresses.truncate(1);
        report.denied =
            Vec::from_iter(report.denied.first().map(|(_, count)| (self.project, *count)));
        report
    }
}

/// Caps the numbers that the cluster adds up.
pub(super) fn bound_report(report: &mut Report) {
    match &mut report.event {
        Event::Running(took) | Event::Ended(Ran { took, .. }) => {
            for step in [&mut took.code, &mut took.create, &mut took.release, &mut took.run] {
                *step = RUN_TIME_CEILING.min(*step);
            }
        }
        Event::Logged { from, .. } => *from = LOG_OFFSET_MAX.min(*from),
        Event::Preparing
        | Event::Awaiting(_)
        | Event::Pinned(_)
        | Event::Lost
        | Event::LostBy(_)
        | Event::Unstarted(_) => {}
    }
}
