//! A project's workers, and the demand for them.

use bessemer_model::PoolName;
use bessemer_service::Workers;
use bessemer_wire_core::v1::{
    GetWorkerDemandRequest, ListWorkersRequest, ListWorkersResponse, PoolDemand, WorkerPool,
};

use super::fleet::info;
use super::{Handled, Handler};
use crate::pipeline::Context;

impl Handler for ListWorkersRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let Workers { workers, pools } =
            cx.service.workers(&cx.caller, &cx.project, cx.freshness).await?;
        let workers = workers.into_iter().map(|(name, worker)| info(&name, worker)).collect();
        let pools = pools.into_iter().map(|(name, pool)| WorkerPool {
            name: name.to_string(),
            slots: pool.slots,
            waiting: pool.demand.waiting,
            demand_slots: pool.demand.slots(1),
        });
        Ok(ListWorkersResponse { workers, pools: pools.collect() })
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
