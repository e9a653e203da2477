//! Pools: look, set, forget, and the token of their runners.

use bessemer_model::work::{PoolSettings, Reserved, TaskLimits};
use bessemer_model::{Millis, PoolName, ProjectId};
use bessemer_service::{Caller, PoolView, Service};
use bessemer_wire::v1::{
    DeletePoolRequest, DeletePoolResponse, GetPoolTokenRequest, ListPoolsRequest,
    ListPoolsResponse, Pool, PoolToken, PutPoolRequest, PutPoolResponse,
};

use super::freshness;
use crate::respond::Refusal;

fn pool((name, view): (PoolName, PoolView)) -> Pool {
    let slots = view.slots();
    let PoolView { runners, waiting, settings, punctual, late } = view;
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
        waiting,
        memory_mib: settings.limits.memory_mib,
        disk_mib: settings.limits.disk_mib,
    }
}

pub(crate) async fn list(
    service: &Service,
    caller: &Caller,
    body: ListPoolsRequest,
) -> Result<ListPoolsResponse, Refusal> {
    let pools = service.pools(caller, freshness(body.stale)).await?;
    let after = pools.into_iter().filter(|(name, _)| name.as_str() > body.previous.as_str());
    Ok(ListPoolsResponse { pools: after.map(pool).collect(), next: None })
}

pub(crate) async fn put(
    service: &Service,
    caller: &Caller,
    body: PutPoolRequest,
) -> Result<PutPoolResponse, Refusal> {
    let reserved = |(project, slots)| Reserved { project: ProjectId::new(project), slots };
    let settings = PoolSettings {
        reserved: body.reserved.into_iter().map(reserved).collect(),
        start_within: body.start_within_ms.map(Millis),
        limits: TaskLimits { memory_mib: body.memory_mib, disk_mib: body.disk_mib },
    };
    service.put_pool(caller, &PoolName::new(body.pool), settings).await?;
    Ok(PutPoolResponse {})
}

pub(crate) async fn remove(
    service: &Service,
    caller: &Caller,
    body: DeletePoolRequest,
) -> Result<DeletePoolResponse, Refusal> {
    service.delete_pool(caller, &PoolName::new(body.pool)).await?;
    Ok(DeletePoolResponse {})
}

pub(crate) async fn token(
    service: &Service,
    caller: &Caller,
    body: GetPoolTokenRequest,
) -> Result<PoolToken, Refusal> {
    Ok(PoolToken { token: service.pool_token(caller, &PoolName::new(body.pool))? })
}
