//! `bessemer project quota`: shows a project's limits beside its usage, and sets them.

use hyper::Method;
use serde::Serialize;
use serde_json::{Value, json};

use super::output::{show, table};
use crate::client::session::{Session, segment};

/// The limits to change; all others stay as they are.
#[derive(Debug, Default, PartialEq, clap::Args, Serialize)]
#[command(next_help_heading = "Limits")]
pub struct Limits {
    /// Rate limit in messages posted per second, over all nodes. 0 disables the limit.
    #[arg(long, value_name = "N")]
    posts_per_s_max: Option<u64>,
    /// Messages stored in all queues.
    #[arg(long, value_name = "N")]
    messages_max: Option<u64>,
    /// Bytes of stored message bodies.
    #[arg(long, value_name = "N")]
    bytes_max: Option<u64>,
    /// Queues.
    #[arg(long, value_name = "N")]
    queues_max: Option<u64>,
    /// Idempotency keys that are kept for 24 hours.
    #[arg(long, value_name = "N")]
    retry_keys_max: Option<u64>,
    /// Tokens.
    #[arg(long, value_name = "N")]
    tokens_max: Option<u64>,
    /// Long polls that wait at once, per node.
    #[arg(long, value_name = "N")]
    waiters_max: Option<u64>,
    /// Longest timeout of a task, in milliseconds. At most 7 days.
    #[arg(long, value_name = "MS")]
    run_time_ms_max: Option<u64>,
    /// Bytes of a webhook's body, after decompression. At most 3 MiB (3145728).
    #[arg(long, value_name = "N")]
    webhook_bytes_max: Option<u64>,
    /// Bytes of one code package. At most 256 MiB (268435456).
    #[arg(long, value_name = "N")]
    package_bytes_max: Option<u64>,
    /// Schedules that have not ended. At most 10000.
    #[arg(long, value_name = "N")]
    schedules_max: Option<u64>,
}

/// The rows of the table: the limit `NAME_max` bounds the usage `NAME`.
const NAMES: [&str; 11] = [
    "posts_per_s",
    "messages",
    "bytes",
    "queues",
    "retry_keys",
    "tokens",
    "waiters",
    "run_time_ms",
    "webhook_bytes",
    "package_bytes",
    "schedules",
];

pub async fn run(
    session: &mut Session,
    id: &str,
    limits: &Limits,
    json: bool,
) -> anyhow::Result<()> {
    let path = format!("/v1/projects/{}", segment(id));
    if *limits != Limits::default() {
        let mut quota = serde_json::to_value(limits)?;
        if let Some(fields) = quota.as_object_mut() {
            // An older node refuses a field that it does not know, even a null one.
            fields.retain(|_, limit| !limit.is_null());
        }
        session.ask(Method::PATCH, &path, Some(&json!({ "quota": quota }))).await?;
    }
    let project = session.ask(Method::GET, &path, None).await?;
    show(json, &project, text);
    Ok(())
}

fn text(project: &Value) -> String {
    let row = |name: &str| {
        let limit = &project["quota"][format!("{name}_max")];
        let is_off = name == "posts_per_s" && limit.as_u64().unwrap_or(0) == 0;
        let limit = if is_off { &json!("unlimited") } else { limit };
        json!({ "quota": name, "used": project["usage"][name], "limit": limit })
    };
    table(&["quota", "used", "limit"], &NAMES.map(row))
}
