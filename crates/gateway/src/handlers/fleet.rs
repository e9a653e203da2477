//! Runners and the cluster-wide pause, for operators.

use bessemer_model::RunnerId;
use bessemer_model::work::{Resource, Resources};
use bessemer_service::{Pause, RunnerSummary};
use bessemer_wire_core::v1::{
    ClusterPause, DrainRunnerRequest, EndRunnerGracesRequest, EndedGraces, GetRunnerRequest,
    ListRunnerAddressesRequest, ListRunnerAddressesResponse, ListRunnersRequest,
    ListRunnersResponse, PauseClusterRequest, ResumeClusterRequest, RunnerAddresses, RunnerInfo,
    RunnerState, UndrainRunnerRequest,
};

use super::pages::cut;
use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

fn state(runner: &RunnerSummary) -> RunnerState {
    match runner {
        RunnerSummary { lost: true, slots: 0, .. } => RunnerState::Stopped,
        RunnerSummary { lost: true, .. } => RunnerState::Lost,
        RunnerSummary { drained: true, used: 0, .. } => RunnerState::Drained,
        RunnerSummary { drained: true, .. } => RunnerState::Draining,
        RunnerSummary { departing: true, slots: 0, used: 0, .. } => RunnerState::Stopped,
        RunnerSummary { departing: true, slots: 0, .. } => RunnerState::Draining,
        RunnerSummary { slots: 0, .. } => RunnerState::Unavailable,
        RunnerSummary { .. } => RunnerState::Active,
    }
}

pub(super) fn info(name: &RunnerId, runner: RunnerSummary) -> RunnerInfo {
    let cores = |of: &Resources| bessemer_wire_core::cores(of.get(&Resource::Cpu));
    let devices = |of: &Resources| of.devices().map(|(kind, n)| (kind.to_owned(), n)).collect();
    RunnerInfo {
        name: name.to_string(),
        state: state(&runner).into(),
        pools: runner.pools.iter().map(ToString::to_string).collect(),
        slots: runner.slots,
        used: runner.used,
        extra_tasks: runner.extra_tasks,
        memory_mib: runner.offered.memory_mib().into(),
        memory_used_mib: runner.requested.memory_mib().into(),
        cpus: cores(&runner.offered),
        cpus_used: cores(&runner.requested),
        devices: devices(&runner.offered),
        devices_used: devices(&runner.requested),
        volumes: runner.volumes.iter().map(ToString::to_string).collect(),
        drained: runner.drained,
        program_version: runner.version.map(String::from),
        architecture: runner.architecture.map(|it| it.to_string()).unwrap_or_default(),
        last_contact_ms: runner.last_contact.map(|age| age.0),
        ..Default::default()
    }
}

impl Handler for ListRunnerAddressesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let all = cx.service.list_runner_addresses(&cx.caller)?.into_iter();
        let runners = all.map(|(id, age, addresses)| RunnerAddresses {
            name: id.as_worker().map_or(id.as_str(), |(_, name)| name).to_owned(),
            project: addresses.project.map(|id| id.to_string()).unwrap_or_default(),
            configured: addresses.configured,
            used: addresses.used,
            last_contact_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
        });
        Ok(ListRunnerAddressesResponse { runners: runners.collect() })
    }
}

impl Handler for ListRunnersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let all = cx.service.list_runners(&cx.caller, cx.freshness).await?;
        let after = all.into_iter().filter(|(name, _)| name.as_str() > self.previous.as_str());
        let mut runners = after.map(|(name, runner)| info(&name, runner)).collect();
        let next = cut(cx.response_bytes_max, &mut runners).map(|last| last.name.clone());
        Ok(ListRunnersResponse { runners, next })
    }
}

impl Handler for GetRunnerRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = RunnerId::new(self.runner);
        Ok(info(&name, cx.service.get_runner(&cx.caller, &name, cx.freshness).await?))
    }
}

impl Handler for DrainRunnerRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = RunnerId::new(self.runner);
        Ok(info(&name, cx.service.drain_runner(&cx.caller, &name, true).await?))
    }
}

impl Handler for UndrainRunnerRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = RunnerId::new(self.runner);
        Ok(info(&name, cx.service.drain_runner(&cx.caller, &name, false).await?))
    }
}

impl Handler for EndRunnerGracesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let name = RunnerId::new(self.runner);
        Ok(EndedGraces { tasks: cx.service.end_runner_graces(&cx.caller, &name).await? })
    }
}

impl Handler for PauseClusterRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        pause(cx, Pause { tasks: self.tasks, pushes: self.pushes }, true).await
    }
}

impl Handler for ResumeClusterRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        pause(cx, Pause { tasks: self.tasks, pushes: self.pushes }, false).await
    }
}

async fn pause(cx: &Context, which: Pause, paused: bool) -> Result<ClusterPause, Refusal> {
    if which == Pause::default() {
        return Err(Refusal::Bad("Nothing is selected. Set tasks, pushes or both to true".into()));
    }
    let now = cx.service.pause_cluster(&cx.caller, which, paused).await?;
    Ok(ClusterPause { tasks_paused: now.tasks, pushes_paused: now.pushes })
}
