//! Pools: look, set, forget, and the token of their runners.

use bessemer_model::work::{PoolSettings, Reserved, TaskLimits};
use bessemer_model::{Millis, PoolName, ProjectId};
use bessemer_service::PoolView;
use bessemer_wire_core::v1::{
    DeletePoolRequest, DeletePoolResponse, GetPoolDemandRequest, GetPoolTokenRequest,
    ListPoolsRequest, ListPoolsResponse, Pool, PoolDemand, PoolToken, PutPoolRequest,
    PutPoolResponse,
};

use super::pages::cut;
use super::{Handled, Handler};
use crate::pipeline::Context;

fn pool((name, view): (PoolName, PoolView), groups: usize) -> Pool {
    let slots = view.slots();
    let PoolView { runners, demand, settings, punctual, late, .. } = view;
    let reserved = settings.reserved.into_iter();
    Pool {
        name: name.as_str().to_owned(),
        runners: u32::try_from(runners.len()).unwrap_or(u32::MAX),
        slots: slots.all,
        used: slots.used,
        reserved: reserved.map(|one| (one.project.as_str().to_owned(), one.slots)).collect(),
        start_within_ms: settings.start_within.map(|within| within.0),
        punctual,
        late,
        waiting: demand.waiting,
        demand_slots: demand.slots(groups),
        project_only: settings.project_only.map(|project| project.as_str().to_owned()),
        memory_mib: settings.limits.memory_mib,
        disk_mib: settings.limits.disk_mib,
    }
}

impl Handler for ListPoolsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let pools = cx.service.pools(&cx.caller, cx.freshness).await?;
        let after = pools.into_iter().filter(|(name, _)| name.as_str() > self.previous.as_str());
        let mut pools = after.map(|one| pool(one, cx.service.group_count())).collect();
        let next = cut(cx.response_bytes_max, &mut pools).map(|last| last.name.clone());
        Ok(ListPoolsResponse { pools, next })
    }
}

impl Handler for GetPoolDemandRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let pool = PoolName::new(self.pool);
        let demand = cx.service.pool_demand(&cx.caller, &pool, cx.freshness).await?;
        let demand_slots = demand.slots(cx.service.group_count());
        Ok(PoolDemand { demand_slots, running: demand.running, startable: demand.startable })
    }
}

impl Handler for PutPoolRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let reserved = |(project, slots)| Reserved { project: ProjectId::new(project), slots };
        let settings = PoolSettings {
            reserved: self.reserved.into_iter().map(reserved).collect(),
            start_within: self.start_within_ms.map(Millis),
            limits: TaskLimits { memory_mib: self.memory_mib, disk_mib: self.disk_mib },
            project_only: self.project_only.map(ProjectId::new),
        };
        cx.service.put_pool(&cx.caller, &PoolName::new(self.pool), settings).await?;
        Ok(PutPoolResponse {})
    }
}

impl Handler for DeletePoolRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        cx.service.delete_pool(&cx.caller, &PoolName::new(self.pool)).await?;
        Ok(DeletePoolResponse {})
    }
}

impl Handler for GetPoolTokenRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        Ok(PoolToken { token: cx.service.pool_token(&cx.caller, &PoolName::new(self.pool)).await? })
    }
}
