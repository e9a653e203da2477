//! Starts a round of verification, and collects the holders' results.
//!
//! Invariant: only a verification that started after the request counts as a match.

use core::net::Ipv4Addr;
use std::time::Duration;

use bessemer_engine::read_egress::AssignedAddress;
use bessemer_model::egress::{AddressReport, AddressState, Verdict, Verification};
use bessemer_model::{AuditClass, EgressCommand, Millis, ProjectId, RunnerId};

use super::apply::{POLL_PERIOD, Step};
use super::snapshot::{Snapshot, fault, holds};
use super::workers::EgressWorker;
use crate::audit::{Change, cluster};
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

const WAIT_DEFAULT: Duration = Duration::from_secs(30);
const WAIT_MAX: Duration = Duration::from_secs(120);

/// The verification of one address on one runner or worker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EgressCheck {
    /// `None` for a worker that has no address.
    pub address: Option<Ipv4Addr>,
    /// `None` if the address has no holder.
    pub runner: Option<RunnerId>,
    /// By the runner's clock; `None` if no verification ran.
    pub at: Option<Millis>,
    pub verdict: Verdict,
}

/// The checks of one round so far.
struct Round {
    number: u64,
    checks: Vec<EgressCheck>,
    /// Some runner has yet to report.
    is_open: bool,
}

impl Service {
    /// Returns the checks of `project`'s addresses, or of all, by address, and then those of the
    /// workers that use them. A result that does not arrive within `wait` is inconclusive. For operators. Refuses: `WaitOutOfRange`,
    /// `ProjectMissing`.
    pub async fn verify_egress(
        &self,
        caller: &Caller,
        project: Option<&ProjectId>,
        wait: Option<Duration>,
    ) -> Result<Vec<EgressCheck>, ServiceError> {
        caller.may_operate()?;
        let wait = wait.unwrap_or(WAIT_DEFAULT);
        if wait > WAIT_MAX {
            return Err(ServiceError::WaitOutOfRange { max: WAIT_MAX });
        }
        let mut owner = None;
        if let Some(project) = project {
            let own = self.egress_snapshot(self.group_number(project), Freshness::Current).await?;
            self.require_project(project)?;
            owner = own.project(project).and_then(|settings| settings.source.owner(project));
        }
        let change = Change::new(AuditClass::Cluster, "verify_egress", "");
        let start = self.propose_steps(vec![Step::of_cluster(0, &EgressCommand::Verify)], None);
        self.audited_in(project.unwrap_or(&cluster()), caller, change, start).await?;

        let until = self.runtime.elapsed() + wait;
        let mut first = self.egress_snapshot(0, Freshness::Current).await?;
        let number = first.assignments.verify_round;
        loop {
            let mut round = Round { number, checks: Vec::new(), is_open: false };
            for assigned in &first.assignments.addresses {
                if project.is_none() || owner.as_ref() == Some(&assigned.owner) {
                    round.add(&first, assigned);
                }
            }
            for group in self.egress_snapshots(Freshness::Stale).await? {
                let wanted = group.projects.iter().filter(|settings| {
                    settings.need.addresses.is_some() && project.is_none_or(|id| *id == settings.id)
                });
                wanted.flat_map(|it| group.workers(it)).for_each(|worker| round.add_worker(worker));
            }
            if !round.is_open || self.runtime.elapsed() >= until || self.shutting_down() {
                return Ok(round.checks);
            }
            self.runtime.sleep(POLL_PERIOD).await;
            first = self.egress_snapshot(0, Freshness::Stale).await?;
        }
    }
}

impl Round {
    fn add(&mut self, first: &Snapshot, assigned: &AssignedAddress) {
        let (address, mut has_holder) = (assigned.address, false);
        for declared in first.declaring(address) {
            let ((runner, report), is_holder) = (declared, holds(assigned, &declared));
            has_holder |= is_holder;
            let (at, verdict) = match self.result_of(report) {
                // A mismatch moves the address to a standby, whose match must not hide it.
                Some(Verification { at, verdict: verdict @ Verdict::Mismatch { .. }, .. }) => {
                    (Some(*at), verdict.clone())
                }
                _ if !is_holder => continue,
                _ if report.state == AddressState::Failed => (None, inconclusive(fault(report))),
                Some(Verification { at, verdict, .. }) => (Some(*at), verdict.clone()),
                None => {
                    self.is_open = true;
                    (None, inconclusive("The runner did not report a result in time".into()))
                }
            };
            let (address, runner) = (Some(address), Some(runner.clone()));
            self.checks.push(EgressCheck { address, runner, at, verdict });
        }
        if !has_holder {
            let view = first.address_view(assigned);
            self.is_open |= !view.standbys.is_empty();
            let verdict = inconclusive(format!("It has no holder. {}", view.detail));
            self.checks.push(EgressCheck {
                address: Some(address),
                runner: None,
                at: None,
                verdict,
            });
        }
    }

    /// A worker reports the result that its holder has sent through the tunnel, or its own.
    fn add_worker(&mut self, worker: &EgressWorker) {
        let result = worker.verification.as_ref().filter(|it| it.round >= self.number);
        let (at, verdict) = match (result, &worker.problem) {
            (_, Some(problem)) => (None, inconclusive(problem.clone())),
            (Some(Verification { at, verdict, .. }), None) => (Some(*at), verdict.clone()),
            (None, None) => {
                self.is_open = true;
                (None, inconclusive("The worker did not report a result in time".into()))
            }
        };
        let (address, runner) = (worker.address, Some(worker.id.clone()));
        self.checks.push(EgressCheck { address, runner, at, verdict });
    }

    fn result_of<'a>(&self, report: &'a AddressReport) -> Option<&'a Verification> {
        report.verification.as_ref().filter(|verification| verification.round >= self.number)
    }
}

fn inconclusive(why: String) -> Verdict {
    Verdict::Inconclusive { why: why.into() }
}
