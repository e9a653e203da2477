//! Pools of `/v1`. What they do is in `work/pools.rs`.

use std::collections::BTreeMap;

use bessemer_wire::v1::{
    DeletePoolRequest, GetPoolTokenRequest, ListPoolsRequest, Pool, PutPoolRequest,
};
use serde::{Deserialize, Serialize};

use super::shapes::{Done, parse};
use crate::call::Call;
use crate::reply::Reply;
use crate::respond::Refusal;
use crate::work::pools;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PutBody {
    #[serde(default)]
    reserved: BTreeMap<String, u32>,
    start_within_ms: Option<u64>,
    memory_mib: Option<u32>,
    disk_mib: Option<u32>,
}

#[derive(Serialize)]
struct Shown {
    name: String,
    runners: u32,
    slots: u32,
    used: u32,
    reserved: BTreeMap<String, u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    start_within_ms: Option<u64>,
    punctual: u64,
    late: u64,
    waiting: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_mib: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_mib: Option<u32>,
}

#[derive(Serialize)]
struct Listed {
    pools: Vec<Shown>,
}

#[derive(Serialize)]
struct Token {
    token: String,
}

fn show(pool: Pool) -> Shown {
    let Pool {
        name,
        runners,
        slots,
        used,
        reserved,
        start_within_ms,
        punctual,
        late,
        waiting,
        memory_mib,
        disk_mib,
    } = pool;
    Shown {
        name,
        runners,
        slots,
        used,
        reserved,
        start_within_ms,
        punctual,
        late,
        waiting,
        memory_mib,
        disk_mib,
    }
}

pub(super) async fn list(call: Call) -> Result<Reply, Refusal> {
    let stale = call.query.is("stale");
    let body = ListPoolsRequest { stale, previous: call.asked("previous") };
    let found = pools::list(&call.service, &call.caller, body).await?;
    let pools = found.pools.into_iter().map(show).collect();
    Ok(Reply::ok(&Listed { pools }).stale(stale))
}

pub(super) async fn put(call: Call) -> Result<Reply, Refusal> {
    let PutBody { reserved, start_within_ms, memory_mib, disk_mib } = parse(&call.body)?;
    let body =
        PutPoolRequest { pool: call.text("pool"), reserved, start_within_ms, memory_mib, disk_mib };
    pools::put(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}

pub(super) async fn remove(call: Call) -> Result<Reply, Refusal> {
    let body = DeletePoolRequest { pool: call.text("pool") };
    pools::remove(&call.service, &call.caller, body).await?;
    Ok(Reply::ok(&Done {}))
}

pub(super) async fn token(call: Call) -> Result<Reply, Refusal> {
    let body = GetPoolTokenRequest { pool: call.text("pool") };
    let token = pools::token(&call.service, &call.caller, body).await?.token;
    Ok(Reply::ok(&Token { token }))
}
