//! Clusters of `/2`, which are the pools of runners, and stacks. Source: ironworker-v2.md section 6.
//!
//! Not here: starting and stopping machines, which their operator does. What is called a runner there is a slot.

use std::collections::BTreeMap;

use bessemer_model::work::{PoolSettings, TaskLimits};
use bessemer_model::{PoolName, RunnerId};
use bessemer_service::{Freshness, PoolView, Slots};
use serde::{Deserialize, Serialize};

use super::needed;
use crate::call::Call;
use crate::iron::errors::Msg;
use crate::iron::loose::{Number, Text};
use crate::iron::shapes::parse;
use crate::names::DEFAULT_POOL;
use crate::reply::Reply;
use crate::respond::Refusal;

/// Listed while no runner is configured with stacks: the runtimes that need no configuration.
const STACKS: [&str; 10] =
    ["sh", "bash", "binary", "python", "node", "ruby", "php", "perl", "java", "mono"];
/// All containers have the weight that an engine gives them by itself.
const CPU_SHARE: u32 = 1024;
/// Whose all clusters are.
const OWNER: &str = "operator";

#[derive(Serialize)]
struct Shown {
    /// As tasks call it, which have the one or the other.
    id: String,
    name: String,
    user_id: &'static str,
    /// Of each task, in bytes; missing where that is left to its machines.
    #[serde(skip_serializing_if = "Option::is_none")]
    memory: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_space: Option<u64>,
    cpu_share: u32,
    /// Nobody: every project may use every cluster.
    shared_to: [(); 0],
    #[serde(flatten)]
    runners: Runners,
    queued: u64,
    /// The same twice: as a cluster has them, and as its numbers do.
    machines: Vec<Machine>,
    instances: Vec<Machine>,
}

#[derive(Serialize, Clone)]
struct Machine {
    instance_id: String,
    /// Those that are lost are not shown.
    r#type: &'static str,
    #[serde(flatten)]
    runners: Runners,
}

#[derive(Serialize, Clone)]
struct Runners {
    runners_total: u32,
    runners_available: u32,
}

impl From<Slots> for Runners {
    fn from(Slots { all, used }: Slots) -> Runners {
        Runners { runners_total: all, runners_available: all.saturating_sub(used) }
    }
}

#[derive(Serialize)]
struct Listed {
    clusters: Vec<Shown>,
}

#[derive(Serialize)]
struct One {
    cluster: Shown,
}

#[derive(Serialize)]
struct Created {
    msg: &'static str,
    id: String,
}

#[derive(Serialize)]
struct Credentials {
    token: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Body {
    name: Text,
    /// In bytes.
    memory: Number,
    disk: Number,
    /// The same, as the Go client has it.
    disk_space: Number,
}

impl Body {
    /// `known` with the limits that are given, in whole MiB.
    fn over(&self, known: PoolSettings) -> PoolSettings {
        let mib = |bytes: u64| u32::try_from(bytes.div_ceil(1 << 20)).unwrap_or(u32::MAX);
        let memory_mib = self.memory.positive().map(mib);
        let disk_mib = self.disk.positive().or(self.disk_space.positive()).map(mib);
        let limits = TaskLimits { memory_mib, disk_mib }.or(known.limits);
        PoolSettings { limits, project_only: None, ..known }
    }
}

pub(super) async fn stacks(call: Call) -> Result<Reply, Refusal> {
    Ok(call.service.stacks().await?.map_or_else(|| Reply::ok(&STACKS), |stacks| Reply::ok(&stacks)))
}

async fn clusters(call: &Call) -> Result<BTreeMap<PoolName, PoolView>, Refusal> {
    let mut pools = call.service.pools(&call.caller, Freshness::Current).await?;
    pools.retain(|_, pool| pool.is_declared);
    pools.entry(PoolName::new(DEFAULT_POOL)).or_default();
    Ok(pools)
}

fn show((name, pool): (PoolName, PoolView)) -> Shown {
    let machine = |(runner, slots): (&RunnerId, &Slots)| Machine {
        instance_id: runner.to_string(),
        r#type: "LIVE",
        runners: Runners::from(*slots),
    };
    let machines: Vec<Machine> = pool.runners.iter().map(machine).collect();
    Shown {
        id: name.to_string(),
        name: name.to_string(),
        user_id: OWNER,
        memory: pool.settings.limits.memory_bytes(),
        disk_space: pool.settings.limits.disk_bytes(),
        cpu_share: CPU_SHARE,
        shared_to: [],
        runners: pool.slots().into(),
        queued: pool.demand.waiting,
        instances: machines.clone(),
        machines,
    }
}

/// That which the request is about.
async fn asked(call: &Call) -> Result<(PoolName, PoolView), Refusal> {
    let asked = PoolName::new(call.name("cluster"));
    clusters(call).await?.remove_entry(&asked).ok_or(Refusal::NoRoute)
}

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    if call.query.is("shared") {
        return shared(call).await;
    }
    Ok(Reply::ok(&Listed { clusters: clusters(&call).await?.into_iter().map(show).collect() }))
}

/// None: every project may use every cluster.
pub(super) async fn shared(_call: Call) -> Result<Reply, Refusal> {
    Ok(Reply::ok(&Listed { clusters: Vec::new() }))
}

/// Its numbers, too.
pub(super) async fn get(call: Call) -> Result<Reply, Refusal> {
    Ok(Reply::ok(&One { cluster: show(asked(&call).await?) }))
}

pub(super) async fn create(call: Call) -> Result<Reply, Refusal> {
    let body: Body = parse(&call.body)?;
    let name = PoolName::new(needed("name", body.name.clone().given())?);
    // One that is there keeps what is set.
    let known = clusters(&call).await?.remove(&name).unwrap_or_default().settings;
    call.service.put_pool(&call.caller, &name, body.over(known)).await?;
    Ok(Reply::ok(&Created { msg: "Cluster updated", id: name.as_str().to_owned() }))
}

pub(super) async fn update(call: Call) -> Result<Reply, Refusal> {
    call.caller.may_operate()?;
    let body: Body = parse(&call.body)?;
    let (name, pool) = asked(&call).await?;
    let settings = body.over(pool.settings);
    if body.name.given().is_some_and(|given| given != name.as_str()) {
        return Err(Refusal::Bad(
            "A cluster cannot be renamed, because tasks and runners refer to it by name".to_owned(),
        ));
    }
    call.service.put_pool(&call.caller, &name, settings).await?;
    Ok(Reply::ok(&Msg { msg: "Cluster updated" }))
}

pub(super) async fn remove(call: Call) -> Result<Reply, Refusal> {
    call.service.delete_pool(&call.caller, &PoolName::new(call.name("cluster"))).await?;
    Ok(Reply::ok(&Msg { msg: "Cluster deleted" }))
}

/// With it a machine takes tasks of this cluster.
pub(super) async fn credentials(call: Call) -> Result<Reply, Refusal> {
    let pool = PoolName::new(call.name("cluster"));
    let token = call.service.pool_token(&call.caller, &pool).await?;
    Ok(Reply::ok(&Credentials { token }))
}
