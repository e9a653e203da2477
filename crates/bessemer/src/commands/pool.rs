//! `bessemer pool`: runners by name, and whose some of their slots are.

use hyper::Method;
use serde_json::{Map, Value, json};

use super::output::{field, rows, show, table};
use crate::client::access::Access;
use crate::client::session::{Session, segment};

#[derive(Debug, clap::Subcommand)]
pub enum PoolCommand {
    /// Shows pools, their slots, and whose some of them are.
    List,
    /// Says whose some slots of a pool are, how soon its tasks are to begin and what they may take; what is left out
    /// is not set any more. Needs the operator's token.
    Set {
        name: String,
        /// Slots that no other project can take, of runners that serve this pool alone; may be given again.
        #[arg(long, value_name = "PROJECT=SLOTS", value_parser = reserved)]
        reserve: Vec<(String, u32)>,
        /// Tasks that do not begin in this time are counted, and told of in the leader's log.
        #[arg(long, value_name = "MS", value_parser = crate::text::whole_number)]
        start_within_ms: Option<u64>,
        /// Memory of each task, in place of its runner's task_memory_bytes_max.
        #[arg(long, value_name = "MIB")]
        memory_mib: Option<u32>,
        /// Disk of each task, in place of its runner's task_disk_bytes_max.
        #[arg(long, value_name = "MIB")]
        disk_mib: Option<u32>,
    },
    /// Forgets what is set. Runners and tasks go on. Needs the operator's token.
    Unset { name: String },
    /// Shows a token with which `bessemer runner` serves the pool, and no other. Needs the operator's token.
    Token { name: String },
}

fn reserved(text: &str) -> Result<(String, u32), String> {
    let (project, slots) = text.rsplit_once('=').ok_or("give a project's id, `=`, and slots")?;
    let slots = slots.parse().map_err(|error| format!("{slots} are no slots: {error}"))?;
    Ok((project.to_owned(), slots))
}

pub async fn run(command: &PoolCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let token = match command {
        PoolCommand::List => target.token()?,
        PoolCommand::Set { .. } | PoolCommand::Unset { .. } | PoolCommand::Token { .. } => {
            target.admin_token()?
        }
    };
    let mut session = Session::new(&target.addresses, token);
    let at = |name: &str| format!("/v1/pools/{}", segment(name));
    match command {
        PoolCommand::List => {
            let answer = session.ask(Method::GET, "/v1/pools", None).await?;
            show(access.json, &answer, list);
        }
        PoolCommand::Set { name, reserve, start_within_ms, memory_mib, disk_mib } => {
            let reserved: Map<String, Value> =
                reserve.iter().map(|(project, slots)| (project.clone(), json!(slots))).collect();
            let body = json!({
                "reserved": reserved,
                "start_within_ms": start_within_ms,
                "memory_mib": memory_mib,
                "disk_mib": disk_mib,
            });
            let answer = session.ask(Method::PUT, &at(name), Some(&body)).await?;
            show(access.json, &answer, |_| "set".to_owned());
        }
        PoolCommand::Unset { name } => {
            let answer = session.ask(Method::DELETE, &at(name), None).await?;
            show(access.json, &answer, |_| "forgotten".to_owned());
        }
        PoolCommand::Token { name } => {
            let answer = session.ask(Method::GET, &(at(name) + "/token"), None).await?;
            show(access.json, &answer, |answer| field(answer, "token"));
        }
    }
    Ok(())
}

fn list(answer: &Value) -> String {
    let row = |pool: &Value| {
        let mut row = pool.clone();
        let reserved = pool["reserved"].as_object().into_iter().flatten();
        let reserved: Vec<String> =
            reserved.map(|(project, slots)| format!("{project}={slots}")).collect();
        row["reserved"] = json!(reserved.join(" "));
        row
    };
    let pools: Vec<Value> = rows(answer, "pools").iter().map(row).collect();
    let columns = [
        "name",
        "runners",
        "slots",
        "used",
        "waiting",
        "reserved",
        "start_within_ms",
        "punctual",
        "late",
        "memory_mib",
        "disk_mib",
    ];
    table(&columns, &pools)
}
