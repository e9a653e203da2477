//! Proposes the commands of a change in order, and waits until the runners have applied it.
//!
//! Invariant: once a command has been applied, any failure is reported as `Unknown`, unless that
//! command was undone.

use core::net::Ipv4Addr;
use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_engine::read_work;
use bessemer_model::{Command, EgressCommand, Failure, Outcome, ProjectId, RunnerId};

use super::snapshot::Snapshot;
use crate::audit::{Change, cluster};
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, keyed, mismatched};

/// How long a change waits for runners. Each needs two joins: to get its plan, and to report.
const APPLY_WAIT: Duration = Duration::from_secs(10);
/// How often a wait reads the runners' reports.
pub(super) const POLL_PERIOD: Duration = Duration::from_millis(100);

/// The result of a change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EgressChanged {
    /// After an assignment, all addresses of their owner; ascending.
    pub addresses: Vec<Ipv4Addr>,
    /// Ascending.
    pub released: Vec<Ipv4Addr>,
    /// Live runners that have not applied the change yet, or still run tasks that it excludes.
    pub pending: BTreeSet<RunnerId>,
    /// For the operator.
    pub warnings: Vec<String>,
    /// The names of the running workers that replace their processes.
    pub restarting: Vec<String>,
}

/// A command for the group with this number.
pub(super) struct Step {
    pub group: usize,
    pub project: ProjectId,
    pub command: EgressCommand,
}

impl Step {
    pub fn of_cluster(group: usize, command: &EgressCommand) -> Step {
        Step { group, project: cluster(), command: command.clone() }
    }
}

impl Service {
    /// Returns `result`, after recording it if it is a rejection.
    pub(super) async fn audit_if_rejected<T>(
        &self,
        caller: &Caller,
        project: &ProjectId,
        change: &Change,
        result: Result<T, ServiceError>,
    ) -> Result<T, ServiceError> {
        if let Err(ServiceError::Rejected(rejection)) = &result {
            self.audit_failure(caller, project, std::slice::from_ref(change), rejection.code())
                .await;
        }
        result
    }

    /// Stops at the first error. `undo` reverts the first step if the second is rejected.
    pub(super) async fn propose_steps(
        &self,
        steps: Vec<Step>,
        undo: Option<Step>,
    ) -> Result<(), ServiceError> {
        for (done, step) in steps.into_iter().enumerate() {
            let Err(failure) = self.propose_step(step).await else { continue };
            let has_no_effect = match undo {
                Some(undo) if done == 1 && matches!(failure, Failure::Rejected(_)) => {
                    self.propose_step(undo).await.is_ok()
                }
                _ => done == 0,
            };
            // If a concurrent change caused a rejection, a repeat of the request reports it.
            return Err(if has_no_effect { failure.into() } else { ServiceError::Unknown });
        }
        Ok(())
    }

    async fn propose_step(&self, Step { group, project, command }: Step) -> Result<(), Failure> {
        let request = keyed(&project, Command::Egress(command), None);
        match self.groups.all()[group].consensus.propose(request, self.options.patience).await? {
            Outcome::Done => Ok(()),
            _ => mismatched("Egress"),
        }
    }

    /// Call it after a change. Returns every group's state when the wait ended, and the live
    /// runners that had not applied the change by then.
    pub(super) async fn await_runners(
        &self,
    ) -> Result<(Vec<Snapshot>, BTreeSet<RunnerId>), ServiceError> {
        let until = self.runtime.elapsed() + APPLY_WAIT;
        // This node proposed the change, so it has applied it and needs no leader to read it.
        let read = || self.egress_snapshots(Freshness::Stale);
        let mut groups = read().await?;
        let revisions: Vec<u64> = groups.iter().map(|group| group.assignments.revision).collect();
        loop {
            let mut pending = BTreeSet::new();
            for (group, revision) in groups.iter().zip(&revisions) {
                let behind = group.reports().filter(|(_, report)| report.revision < *revision);
                pending.extend(behind.map(|(runner, _)| runner.clone()));
            }
            for (group, snapshot) in self.groups.all().iter().zip(&groups) {
                for runner in snapshot.runners.iter().filter(|runner| runner.used > 0) {
                    let held = group.consensus.find(|rows| read_work::held(rows, &runner.id))?;
                    if held.iter().any(|task| task.evicted) {
                        pending.insert(runner.id.clone());
                    }
                }
            }
            if pending.is_empty() || self.runtime.elapsed() >= until || self.shutting_down() {
                return Ok((groups, pending));
            }
            self.runtime.sleep(POLL_PERIOD).await;
            groups = read().await?;
        }
    }
}
