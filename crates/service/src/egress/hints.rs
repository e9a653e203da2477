//! Explains why a project's egress settings keep its tasks or push deliveries waiting.
//!
//! Invariant: a hint quotes no runner's text, which could name another project.

use bessemer_engine::read_egress::{self, ProjectEgressView};
use bessemer_engine::read_routing;
use bessemer_engine::read_work::{self, RunnerView};
use bessemer_model::egress::{AddressState, Unsuitable};
use bessemer_model::{PoolName, ProjectId};

use super::listed;
use super::snapshot::Snapshot;
use crate::failure::ServiceError;
use crate::service::Service;

const NO_ADDRESS: &str = "The project must use an egress address, and has none. An operator can \
                          assign one with `bessemer egress assign`, or lift the requirement with \
                          `bessemer egress release --all`";

impl Service {
    /// Why egress keeps a waiting task from the runners of `pool`, if it does. Reads this node's
    /// state.
    pub fn egress_hint(
        &self,
        project: &ProjectId,
        pool: &PoolName,
    ) -> Result<Option<String>, ServiceError> {
        let Some((settings, mut runners)) = self.settings_and_runners(project)? else {
            return Ok(None);
        };
        runners.retain(|runner| takes_tasks(&settings, runner) && runner.pools.contains(pool));
        if let Some((_, reason)) = closest_miss(&settings, &runners, &format!(" of pool {pool}")) {
            return Ok(Some(reason));
        }
        let serving = runners.len();
        runners.retain(|runner| settings.admit(&runner.id, runner.capabilities.as_ref()).is_ok());
        Ok((runners.len() < serving).then(|| {
            let names = listed(runners.iter().map(|runner| &runner.id));
            format!(
                "The project's egress settings need a free slot on one of these runners: {names}"
            )
        }))
    }

    /// Why no node can make the project's HTTP push deliveries, if none can. Reads this node's state.
    pub fn push_egress_hint(&self, project: &ProjectId) -> Result<Option<String>, ServiceError> {
        let Some((settings, runners)) = self.settings_and_runners(project)? else {
            return Ok(None);
        };
        let Some(addresses) = &settings.need.addresses else { return Ok(None) };
        if addresses.is_empty() {
            return Ok(Some(NO_ADDRESS.into()));
        }
        let nodes = runners.iter().filter(|runner| runner.id.is_of_node());
        let reports = nodes.filter_map(|node| node.capabilities.as_ref()?.egress.as_ref());
        let is_ready = reports
            .flat_map(|report| &report.addresses)
            .any(|one| one.state == AddressState::Ready && addresses.contains(&one.public));
        Ok((!is_ready).then(|| {
            format!(
                "HTTP deliveries wait, because no node holds a ready egress address of the project \
                 ({}). Only nodes deliver: add one to a node's egress_addresses, and check \
                 `bessemer egress list`",
                listed(addresses)
            )
        }))
    }

    /// The project's egress settings, if it has any, and the live runners of its group.
    fn settings_and_runners(
        &self,
        project: &ProjectId,
    ) -> Result<Option<(ProjectEgressView, Vec<RunnerView>)>, ServiceError> {
        let settings = self.look(project, |rows| {
            let number = read_routing::project_number(rows, project)?;
            number.map_or(Ok(None), |number| read_egress::project(rows, number))
        });
        let Some(settings) = settings? else { return Ok(None) };
        let mut runners = self.look(project, read_work::runners)?;
        runners.retain(|runner| !runner.lost);
        Ok(Some((settings, runners)))
    }
}

/// A warning if no runner in `group` can run the project's tasks, and waiting will not change that.
pub(super) fn blocked_reason(group: &Snapshot, project: &ProjectId) -> Option<String> {
    let settings = group.project(project)?;
    let runners: Vec<RunnerView> =
        group.runners.iter().filter(|runner| takes_tasks(settings, runner)).cloned().collect();
    let (why, reason) = closest_miss(settings, &runners, "")?;
    // Workers need no runner, unless the project has no address that a node could hold.
    let mut declaring =
        settings.need.addresses.iter().flatten().flat_map(|it| group.declaring(*it));
    let serves_workers =
        settings.need.addresses.is_none() || declaring.any(|(runner, _)| runner.is_of_node());
    // A cluster without task slots is meant for workers.
    let is_unexpected = why < Unsuitable::Claiming && !(serves_workers && runners.is_empty());
    is_unexpected.then(|| match serves_workers {
        true => format!("Only workers can run the tasks of project {project}. {reason}"),
        false => format!("Tasks of project {project} wait. {reason}"),
    })
}

/// Whether the runner has task slots, or withholds them because its firewall has a problem.
fn takes_tasks(settings: &ProjectEgressView, runner: &RunnerView) -> bool {
    let capabilities = runner.capabilities.as_ref();
    let report = capabilities.and_then(|capabilities| capabilities.egress.as_ref());
    let has_problem = report.is_some_and(|report| !report.problem.is_empty());
    runner.slots > 0
        || (has_problem && settings.need.fit(capabilities) == Err(Unsuitable::NotEnforcing))
}

/// `None` if one of `runners` fits. `scope` says which runners they are, after the word "runner".
fn closest_miss(
    settings: &ProjectEgressView,
    runners: &[RunnerView],
    scope: &str,
) -> Option<(Unsuitable, String)> {
    let mut misses = Vec::new();
    for runner in runners {
        misses.push((settings.admit(&runner.id, runner.capabilities.as_ref()).err()?, &runner.id));
    }
    let addresses = settings.need.addresses.as_deref();
    if addresses.is_some_and(<[_]>::is_empty) {
        return Some((Unsuitable::NoAddress, NO_ADDRESS.into()));
    }
    let needs = match addresses {
        Some(addresses) => format!("The project's tasks must leave from {}", listed(addresses)),
        None => "The project has destination rules".to_owned(),
    };
    let Some((why, runner)) = misses.into_iter().rev().max_by_key(|(why, _)| *why) else {
        let reason = format!("{needs}, and no runner{scope} has task slots. Start one");
        return Some((Unsuitable::NoAddress, reason));
    };
    let reason = match why {
        Unsuitable::NoAddress => format!(
            "no live runner{scope} declares such an address. Add one to a runner's egress_addresses"
        ),
        Unsuitable::NoContainers => format!(
            "that needs containers, which runner {runner} does not use. Set its container_engine"
        ),
        Unsuitable::NotEnforcing => format!(
            "runner {runner} has no firewall rules in place. Set its egress_subnet, or fix the \
             problem that `bessemer egress list` shows to an operator"
        ),
        Unsuitable::NotHolding => format!(
            "no runner{scope} holds such an address in the state ready. `bessemer egress list` shows \
             each address's holder and state"
        ),
        Unsuitable::Claiming => format!(
            "runner {runner} is still attaching or verifying its address. If this lasts, see \
             `bessemer egress list`"
        ),
        Unsuitable::Moving => format!(
            "such an address is moving from runner {runner} to a standby, once the tasks that use \
             it there have finished"
        ),
        Unsuitable::Outdated => format!(
            "runner {runner} has not applied the newest settings yet. If this lasts, see its log"
        ),
    };
    Some((why, format!("{needs}, and {reason}")))
}
