//! `/2`: the IronWorker v2 API, for its existing clients, to the letter of its documentation and of what
//! those clients were seen to send.
//!
//! IronWorker's words stop here: a cluster is a pool, and seconds are milliseconds.

mod clusters;
mod codes;
mod credentials;
mod projects;
mod routes;
mod schedules;
mod tasks;

pub(crate) use routes::{router, table};

use bessemer_model::PoolName;
use bessemer_service::Page;

use crate::call::Call;
use crate::respond::Refusal;

/// Source: ironworker-v2.md section 1.
const PAGE_MAX: u32 = 100;

fn page<K>(call: &Call) -> Result<Page<K>, Refusal> {
    let number = call.query.number("page", 0, PAGE_MAX)? as usize;
    let count = call.query.clamped_per_page()? as usize;
    Ok(Page { after: None, skip: number * count, count })
}

fn pool(cluster: Option<String>) -> PoolName {
    cluster.map_or_else(PoolName::inherited, PoolName::new)
}

/// What a request must have.
fn needed<T>(what: &str, given: Option<T>) -> Result<T, Refusal> {
    given.ok_or_else(|| Refusal::Missing(format!("{what} is required")))
}
