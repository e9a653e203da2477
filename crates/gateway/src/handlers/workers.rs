//! A project's workers, their versions, and the demand for them.

use bessemer_model::work::worker_version::VersionId;
use bessemer_model::{PoolName, RunnerId};
use bessemer_service::{VersionSummary, WorkerSummary, Workers};
use bessemer_wire_core::v1::{
    EndWorkerGracesRequest, EndedGraces, GetWorkerDemandRequest, ListWorkersRequest,
    ListWorkersResponse, PauseWorkerVersionRequest, PoolDemand, ResumeWorkerVersionRequest,
    RunnerInfo, WorkerPool, WorkerVersion,
};

use super::fleet::info;
use super::{Handled, Handler};
use crate::pipeline::Context;

fn shown_worker((name, worker): (RunnerId, WorkerSummary)) -> RunnerInfo {
    RunnerInfo {
        application: worker.version.as_ref().map(|id| id.application().into()).unwrap_or_default(),
        version: worker.version.map(|id| id.name().into()).unwrap_or_default(),
        registration: worker.registration.into(),
        threads: worker.threads,
        function_count: worker.function_count as u32,
        functions: worker.functions.iter().map(ToString::to_string).collect(),
        ..info(&name, worker.runner)
    }
}

fn shown_version(version: VersionSummary) -> WorkerVersion {
    let VersionSummary { id, row, workers, exclusive_count, exclusive } = version;
    WorkerVersion {
        application: id.application().into(),
        version: id.name().into(),
        git_commit: row.git_commit.into(),
        started_at_ms: row.started_at.0,
        paused: row.paused,
        workers: workers as u32,
        tasks_completed: row.tasks.completed,
        tasks_failed: row.tasks.failed,
        last_failure_at_ms: row.last_failure_at.map(|at| at.0),
        exclusive_function_count: exclusive_count as u32,
        exclusive_functions: exclusive.iter().map(ToString::to_string).collect(),
    }
}

impl Handler for PauseWorkerVersionRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = VersionId::new(&self.application, &self.version)?;
        Ok(shown_version(cx.service.pause_version(&cx.caller, &cx.project, id, true).await?))
    }
}

impl Handler for ResumeWorkerVersionRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let id = VersionId::new(&self.application, &self.version)?;
        Ok(shown_version(cx.service.pause_version(&cx.caller, &cx.project, id, false).await?))
    }
}

impl Handler for EndWorkerGracesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let given = RunnerId::new(self.worker);
        let name = given.as_worker().map_or(given.as_str(), |(_, name)| name);
        Ok(EndedGraces {
            tasks: cx.service.end_worker_graces(&cx.caller, &cx.project, name).await?,
        })
    }
}

impl Handler for ListWorkersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let only = Some(self.worker).filter(|name| !name.is_empty()).map(RunnerId::new);
        let Workers { workers, pools, versions } =
            cx.service.workers(&cx.caller, &cx.project, only.as_ref(), cx.freshness).await?;
        let workers = workers.into_iter().map(shown_worker).collect();
        let versions = versions.into_iter().map(shown_version).collect();
        let pools = pools.into_iter().map(|(name, pool)| WorkerPool {
            name: name.to_string(),
            slots: pool.slots,
            waiting: pool.demand.waiting,
            demand_slots: pool.demand.slots(1),
        });
        Ok(ListWorkersResponse { workers, pools: pools.collect(), versions })
    }
}

impl Handler for GetWorkerDemandRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let pool = PoolName::new(self.pool);
        let demand = cx.service.worker_demand(&cx.caller, &cx.project, &pool, cx.freshness).await?;
        Ok(PoolDemand {
            demand_slots: demand.slots(1),
            running: demand.running,
            startable: demand.startable,
        })
    }
}
