//! What a project's workers report about their egress, and what a change means for them.

use core::net::Ipv4Addr;
use std::collections::BTreeSet;

use bessemer_engine::read_egress::ProjectEgressView;
use bessemer_engine::read_versions::Coverage;
use bessemer_engine::read_work::RunnerView;
use bessemer_engine::{Fault, read_workers};
use bessemer_model::egress::{AddressState, EgressReport, Verification};
use bessemer_model::{ProjectId, Rejection, RunnerId};

use super::listed;
use super::snapshot::Snapshot;
use crate::failure::ServiceError;
use crate::service::{Service, project_missing};

/// How a live worker's connections leave.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EgressWorker {
    pub id: RunnerId,
    pub address: Option<Ipv4Addr>,
    /// The node that its tunnel leads to.
    pub holder: Option<String>,
    /// Why it starts no tasks, unless that passes within moments.
    pub problem: Option<String>,
    /// Since it started.
    pub denied: u64,
    pub verification: Option<Verification>,
}

impl EgressWorker {
    pub(super) fn of(worker: &RunnerView) -> EgressWorker {
        let report = report_of(worker);
        let used = report.and_then(|report| report.addresses.first());
        let problem = report.map(|report| report.problem.to_string());
        let denied = report.and_then(|report| report.denied.first());
        EgressWorker {
            id: worker.id.clone(),
            address: used.map(|it| it.public),
            holder: used.map(|it| it.detail.to_string()).filter(|name| !name.is_empty()),
            problem: problem.filter(|text| !text.is_empty()),
            denied: denied.map_or(0, |(_, count)| *count),
            verification: used.and_then(|it| it.verification.clone()),
        }
    }

    /// Without its project's number.
    pub fn name(&self) -> &str {
        name_of(&self.id)
    }
}

fn name_of(worker: &RunnerId) -> &str {
    worker.as_worker().map_or(worker.as_str(), |(_, name)| name)
}

fn report_of(worker: &RunnerView) -> Option<&EgressReport> {
    worker.capabilities.as_ref()?.egress.as_ref()
}

/// Explains why the project's egress settings keep tasks from all of `workers`, if they do.
pub(crate) fn blocked_workers(
    settings: &ProjectEgressView,
    workers: &[&RunnerView],
) -> Option<String> {
    if workers.iter().any(|it| settings.admit(&it.id, it.capabilities.as_ref()).is_ok()) {
        return None;
    }
    let first = workers.first()?;
    let mut used = report_of(first).into_iter().flat_map(|report| &report.addresses);
    let is_changing = used
        .any(|it| it.state == AddressState::Claiming || settings.moves.contains_key(&it.public));
    let why = EgressWorker::of(first).problem.unwrap_or_else(|| match is_changing {
        true => "It changes its tunnel when its running tasks have finished".to_owned(),
        false => "It has not applied the newest settings yet".to_owned(),
    });
    Some(format!(
        "The project's egress settings keep tasks from worker {}. {why}",
        name_of(&first.id)
    ))
}

/// The live workers of a project whose settings are about to become stricter.
#[derive(Default)]
pub(super) struct Affected {
    /// They follow the change by themselves.
    pub restarting: Vec<String>,
    functions: BTreeSet<String>,
}

impl Affected {
    /// Rejects first addresses that would keep running workers from their tasks: `SettingInvalid`.
    pub fn check(&self, first: &Snapshot, addresses: &BTreeSet<Ipv4Addr>) -> Result<(), Rejection> {
        let mut declaring = addresses.iter().flat_map(|address| first.declaring(*address));
        let has_holder = declaring.any(|(runner, _)| runner.is_of_node());
        if has_holder || self.restarting.is_empty() {
            return Ok(());
        }
        Err(Rejection::setting(format!(
            "No live node declares {}, so these workers would get no more tasks: {}. Add an \
             address to a node's egress_addresses first. The workers run the functions {}. To \
             assign anyway, give --yes, or `force` in the API",
            listed(addresses),
            listed(&self.restarting),
            listed(&self.functions)
        )))
    }
}

impl Service {
    /// By this node's state. Rejects: `ProjectMissing`.
    pub(super) fn affected_workers(&self, project: &ProjectId) -> Result<Affected, ServiceError> {
        let number = self.look(project, |rows| read_workers::project_number(rows, project))?;
        let number = number.ok_or_else(|| project_missing(project))?;
        Ok(self.look(project, |rows| {
            let (workers, mut found) =
                (read_workers::of_project(rows, number)?, Affected::default());
            let coverage = Coverage::read(rows, number, &workers)?;
            for worker in workers.iter().filter(|worker| worker.slots > 0) {
                found.restarting.push(name_of(&worker.id).to_owned());
                found.functions.extend(coverage.functions(&worker.id).map(ToString::to_string));
            }
            Ok::<_, Fault>(found)
        })?)
    }
}
