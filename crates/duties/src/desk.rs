//! The desk where runners beside a replica get their tasks and tell what became of them.
//!
//! Not here: who may be a runner.

mod held;
mod warm_plan;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use bessemer_engine::{Fault, read_egress, read_work};
use bessemer_model::limits::PACKAGE_PART_BYTES;
use bessemer_model::work::{
    Capabilities, Grant, Job, Offer, Report, Sensitive, TaskCredential, WarmPlan, WarmVersion,
};
use bessemer_model::{
    AttemptId, ClusterVersion, Failure, NotDone, Outcome, PackageId, ProjectId, RunnerId, TaskId,
    WorkCommand, WorkOutcome,
};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::Consensus;
use bessemer_seam::dispatcher::{Dispatcher, FoundPackage, HeldStream, PackageFile};
use bessemer_seam::kv::KvRead;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_seam::runtime::SharedRuntime;

use crate::PATIENCE;
use crate::events::{add_event, batch, interpret};
use crate::job_secrets::{add_login, add_secrets};
use crate::keyring::Keyring;
use crate::package_reader::PackageReader;
use crate::placer::of_no_project;
use crate::served::require_version;
use crate::spans::add_trace;
use crate::task_tokens::TaskTokens;

/// One group's desk on one node.
#[derive(Clone)]
pub struct Desk {
    group: Arc<dyn Consensus>,
    runtime: SharedRuntime,
    keyring: Keyring,
    tokens: TaskTokens,
    exports_spans: bool,
}

impl Desk {
    pub fn new(group: Arc<dyn Consensus>, runtime: SharedRuntime, keyring: Keyring) -> Desk {
        Desk {
            group,
            runtime,
            tokens: TaskTokens::new(keyring.clone()),
            keyring,
            exports_spans: false,
        }
    }

    /// Whether this node exports spans, so that workers' spans can be children of their run span.
    pub fn exporting_spans(self, exports_spans: bool) -> Desk {
        Desk { exports_spans, ..self }
    }

    /// The group's task tokens, ready to be issued and verified.
    pub async fn tokens(&self) -> Result<&TaskTokens, Failure> {
        // The group's secret is missing from `find` until the state was first committed.
        if !matches!(self.group.find(|rows| self.tokens.load_key(rows)), Ok(true)) {
            let view = self.group.view(PATIENCE).await?;
            if !matches!(self.tokens.load_key(view.as_ref()), Ok(true)) {
                return Err(Failure::NotDone(NotDone::NoLeader));
            }
        }
        Ok(&self.tokens)
    }

    /// What a runner needs to run an attempt; `None` when the task is missing.
    pub fn read_job(
        &self,
        rows: &dyn KvRead,
        attempt: AttemptId,
        tokens: &TaskTokens,
    ) -> Result<Option<Job>, Fault> {
        let Some(mut job) = read_work::job(rows, attempt.task)? else { return Ok(None) };
        // A deleted project's tasks are about to be removed.
        let Some(project) = self.tokens.project_id(rows, job.project)? else { return Ok(None) };
        add_login(&self.keyring, rows, &project, &mut job)?;
        add_event(rows, &project, &mut job)?;
        add_trace(rows, attempt, self.exports_spans, &mut job)?;
        if job.program.warm {
            self.add_batch(rows, &project, &mut job)?;
        }
        add_secrets(&self.keyring, rows, &project, &mut job)?;
        let token = tokens.issue(rows, attempt)?;
        let for_iron = !job.program.allow.is_empty();
        job.credential =
            token.map(|token| TaskCredential { project, token: Sensitive(token.into()), for_iron });
        Ok(Some(job))
    }

    /// If the task leads a batch, makes its event the list of all tasks in that batch.
    fn add_batch(
        &self,
        rows: &dyn KvRead,
        project: &ProjectId,
        job: &mut Job,
    ) -> Result<(), Fault> {
        let attempts = read_work::batch_tasks(rows, job.task)?;
        let Some((first, followers)) = attempts.split_first() else { return Ok(()) };
        let mut others = Vec::with_capacity(followers.len());
        for &attempt in followers {
            // Only the sweep of a deleted project removes one.
            let Some(mut other) = read_work::job(rows, attempt.task)? else { continue };
            add_event(rows, project, &mut other)?;
            add_trace(rows, attempt, self.exports_spans, &mut other)?;
            others.push((attempt, other));
        }
        batch::merge(job, first.number, others);
        Ok(())
    }

    /// `None` also where this node's state cannot be read: the node ends then.
    fn read<T>(&self, read: impl FnOnce(&dyn KvRead) -> Result<Option<T>, Fault>) -> Option<T> {
        self.group.find(read).ok().flatten()
    }

    async fn verified_package(&self, id: PackageId) -> Option<Box<dyn PackageFile>> {
        let package = self.read(|rows| read_work::package(rows, id))?;
        let mut reader = PackageReader::new(self.group.clone(), id, package.bytes);
        let mut hash = blake3::Hasher::new();
        for part in 0..package.bytes.div_ceil(PACKAGE_PART_BYTES) {
            hash.update(reader.part(part as u32).ok()?);
            // Else nothing else would be done here for a tenth of a second.
            let_others_go().await;
        }
        (hash.finalize() == package.digest).then(|| Box::new(reader) as _)
    }
}

/// Gives whatever waits for this thread its turn.
async fn let_others_go() {
    let mut has_waited = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

impl Dispatcher for Desk {
    fn join(&self, offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>> {
        let Offer { runner, boot, slots, pools, capabilities } = offer;
        let has_egress = capabilities.as_ref().is_some_and(|known| known.egress.is_some());
        Box::pin(async move {
            let required = ClusterVersion::OLDEST_SERVED;
            require_version(&*self.group, &self.runtime, required, PATIENCE).await?;
            let capabilities = capabilities.map(Capabilities::bounded).map(|known| Capabilities {
                threads: if known.worker.is_some() { known.threads } else { 0 },
                ..known
            });
            let seen = self.read(|rows| read_work::boot_of(rows, &runner)).unwrap_or_default();
            let id = runner.clone();
            let command =
                WorkCommand::JoinRunner { runner, boot, seen, slots, pools, capabilities };
            let lease_before = self.group.cluster().lease;
            let answer = self.group.propose(of_no_project(command), PATIENCE).await;
            // The setting may change around the join; the placer waits at least for the shorter.
            let lease = lease_before.min(self.group.cluster().lease);
            // The plan is at least as new as the join, so the lease never renews an older one.
            let egress = match has_egress && answer.is_ok() {
                true => self.group.find(|rows| read_egress::plan(rows, &id)),
                false => Ok(None),
            };
            let egress = egress.map_err(|_| Failure::Unknown)?.map(Arc::new);
            let grant = |incarnation| Grant { incarnation, lease, egress };
            if answer.is_err() && mutants::on(Mutant::LeaseOfTwoLeaders) {
                let rows = self.read(|rows| read_work::runners(rows).map(Some)).unwrap_or_default();
                let known = rows.into_iter().find(|row| row.id == id);
                return known.map(|row| grant(row.incarnation)).ok_or(Failure::Unknown);
            }
            match answer? {
                // Asked again, it has seen more.
                Outcome::Work(WorkOutcome::RunnerJoined { incarnation }) => {
                    incarnation.map(grant).ok_or(Failure::Unknown)
                }
                other => panic!("{other:?} is the outcome of another command"),
            }
        })
    }

    fn held(&self, runner: RunnerId) -> Box<dyn HeldStream> {
        self.held_lists(runner, true)
    }

    fn job(&self, task: TaskId, number: u32) -> BoxFuture<'_, Option<Job>> {
        Box::pin(async move {
            let tokens = self.tokens().await.ok()?;
            self.read(|rows| self.read_job(rows, AttemptId { task, number }, tokens))
        })
    }

    fn warm_plan(
        &self,
        runner: RunnerId,
        versions: Vec<WarmVersion>,
    ) -> BoxFuture<'_, Option<WarmPlan>> {
        Box::pin(async move {
            let cluster = self.group.cluster();
            self.read(|rows| self.read_warm_plan(rows, &cluster, &runner, &versions).map(Some))
        })
    }

    fn package(&self, package: PackageId) -> BoxFuture<'_, FoundPackage> {
        Box::pin(async move { Ok(self.verified_package(package).await) })
    }

    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>> {
        Box::pin(async move {
            let mut all = Vec::new();
            for reports in interpret(&*self.group, reports).await? {
                let command = WorkCommand::ReportAttempts { reports };
                match self.group.propose(of_no_project(command), PATIENCE).await? {
                    Outcome::Work(WorkOutcome::Reported { accepted }) => all.extend(accepted),
                    other => panic!("{other:?} is the outcome of another command"),
                }
            }
            Ok(all)
        })
    }
}
