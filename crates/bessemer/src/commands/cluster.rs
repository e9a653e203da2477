//! `bessemer cluster`: status, membership changes, upgrade and settings.
//!
//! Not here: how a change is made safe (crate `replica`). A change is asked of the leader.

use std::time::{Duration, Instant};

use hyper::Method;
use serde_json::{Value, json};

use super::output::{field, rows, show, table};
use super::task::given;
use crate::client::access::Access;
use crate::client::session::{NO_QUORUM, RETRY_WINDOW, Session};
use crate::exit::{Exit, code_of, ended};

const STATUS: &str = "/v1/cluster";
const LEADER_PAUSE: Duration = Duration::from_millis(100);
/// How long a node works on a change before it answers that the outcome is open.
const MEMBERSHIP_WAIT: Duration = Duration::from_secs(60);
/// How long `status` waits for an election to end before it reports a failure.
const ELECTION_WAIT: Duration = Duration::from_millis(1_500);

#[derive(Debug, clap::Subcommand)]
pub enum ClusterCommand {
    /// Shows the leader and each member's health, last contact, lag and version, for every group.
    ///
    /// Exits with 7 if the responding node has no quorum or receives no replication.
    Status,
    /// Adds a node: it is fed until it has caught up, then it votes. Start it first.
    Join {
        /// Its number, which no node of the cluster ever had.
        node: u64,
        #[command(flatten)]
        addresses: Addresses,
    },
    /// Takes a node out.
    Leave { node: u64 },
    /// Adds a node and takes another out, in one change: for a machine that lost its disk.
    Replace {
        /// The node that leaves.
        node: u64,
        /// The number of the node that comes, which no node of the cluster ever had.
        #[arg(long, value_name = "NODE")]
        by: u64,
        #[command(flatten)]
        addresses: Addresses,
    },
    /// Hands leadership to a node.
    Transfer { node: u64 },
    /// Raises the cluster version once all nodes run the new program. Ends the option to roll back.
    Upgrade,
    /// Shows the cluster settings, after changing those that are given.
    Settings {
        /// How long runners keep their tasks running without contact with a quorum, in milliseconds.
        #[arg(long, value_name = "MS")]
        lease_ms: Option<u64>,
        /// Whether a task with an image runs on the host when its pool has no container runner. If
        /// false, it waits for one.
        #[arg(long, value_name = "BOOL")]
        image_fallback: Option<bool>,
    },
    /// Sets log time back to the wall clock, after the cluster ran with clocks that were ahead.
    RewindClock,
}

#[derive(Debug, clap::Args)]
pub struct Addresses {
    /// `host:port` of its door for the other nodes.
    #[arg(long)]
    peer: String,
    /// `host:port` of its door for clients.
    #[arg(long)]
    http: String,
}

pub async fn run(command: &ClusterCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let token = target.admin_token()?;
    let mut session = Session::new(&target.addresses, token);
    let (verb, body) = match command {
        ClusterCommand::Status => return status(&mut session, access.json).await,
        ClusterCommand::Upgrade => return upgrade(&mut session, access.json).await,
        ClusterCommand::Settings { lease_ms, image_fallback } => {
            let change = given(json!({ "lease_ms": lease_ms, "image_fallback": image_fallback }));
            return settings(&mut session, change, access.json).await;
        }
        ClusterCommand::RewindClock => return rewind_clock(&mut session, access.json).await,
        ClusterCommand::Join { node, addresses } => (
            "join",
            json!({ "node": node, "peer_address": addresses.peer, "http_address": addresses.http }),
        ),
        ClusterCommand::Leave { node } => ("leave", json!({ "node": node })),
        ClusterCommand::Replace { node, by, addresses } => (
            "replace",
            json!({
                "old": node,
                "new": by,
                "peer_address": addresses.peer,
                "http_address": addresses.http,
            }),
        ),
        ClusterCommand::Transfer { node } => ("transfer", json!({ "node": node })),
    };
    let end = Instant::now() + RETRY_WINDOW;
    let answer = loop {
        let mut leader = find_leader(&target.addresses, token, end).await?;
        leader.wait_longer(MEMBERSHIP_WAIT);
        match leader.ask(Method::POST, &format!("{STATUS}/{verb}"), Some(&body)).await {
            // It led no more when it was asked: surely nothing was done.
            Err(e) if code_of(&e) == Exit::NotDone && Instant::now() < end => {}
            answer => break answer?,
        }
        tokio::time::sleep(LEADER_PAUSE).await;
    };
    show(access.json, &answer, |_| "done".to_owned());
    Ok(())
}

/// A session with the node that takes itself for the leader: only it changes the membership.
/// Looks at the given nodes and at those they name; waits while an election runs, until `end`.
async fn find_leader(addresses: &[String], token: &str, end: Instant) -> anyhow::Result<Session> {
    let mut known = addresses.to_vec();
    loop {
        let (mut responded, mut failure) = (false, None);
        let mut next = 0;
        while let Some(address) = known.get(next).cloned() {
            next += 1;
            let mut session = Session::new(&[address], token).without_retries();
            match session.ask(Method::GET, STATUS, None).await {
                Ok(status) if leads(&status) => return Ok(session),
                Ok(status) => {
                    responded = true;
                    let named = rows(&status, "members").iter().map(|m| field(m, "http_address"));
                    let new: Vec<String> = named.filter(|n| !known.contains(n)).collect();
                    known.extend(new);
                }
                Err(e) if code_of(&e) == Exit::Unauthorized => return Err(e),
                Err(e) => failure = Some(e),
            }
        }
        if Instant::now() >= end {
            let failure = failure.filter(|_| !responded);
            return Err(failure.unwrap_or_else(|| ended(Exit::NotDone, NO_QUORUM)));
        }
        tokio::time::sleep(LEADER_PAUSE).await;
    }
}

/// Whether the node leads group 0 and has not lost its quorum there.
fn leads(status: &Value) -> bool {
    status.get("leader") == status.get("me") && status["groups"][0]["health"] != "no_quorum"
}

async fn status(session: &mut Session, json: bool) -> anyhow::Result<()> {
    let end = Instant::now() + ELECTION_WAIT;
    let mut status = session.ask(Method::GET, STATUS, None).await?;
    while !is_healthy(&status) && Instant::now() < end {
        tokio::time::sleep(LEADER_PAUSE).await;
        status = session.ask(Method::GET, STATUS, None).await?;
    }
    show(json, &status, status_text);
    let warnings: Vec<&str> = rows(&status, "warnings").iter().filter_map(Value::as_str).collect();
    if !is_healthy(&status) {
        let reason = if warnings.is_empty() { "no leader".to_owned() } else { warnings.join("; ") };
        let node = field(&status, "me");
        return Err(ended(Exit::NotDone, format!("node {node} is not ready: {reason}")));
    }
    for warning in warnings {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

/// Older nodes do not report their health.
fn is_healthy(status: &Value) -> bool {
    status.get("health").map_or(status.get("leader").is_some(), |health| health == "healthy")
}

/// Sends a request that older nodes have no route for.
async fn ask_new(
    session: &mut Session,
    method: Method,
    route: &str,
    body: Option<&Value>,
) -> anyhow::Result<Value> {
    match session.ask(method, &format!("{STATUS}/{route}"), body).await {
        Err(error) if code_of(&error) == Exit::NotFound => Err(ended(
            Exit::Failure,
            "the node that responded is too old for this command; install the new program on \
             every node and restart it",
        )),
        response => response,
    }
}

async fn upgrade(session: &mut Session, json: bool) -> anyhow::Result<()> {
    let response = ask_new(session, Method::POST, "upgrade", Some(&json!({}))).await?;
    let (from, to) =
        (field(&response, "previous_cluster_version"), field(&response, "cluster_version"));
    show(json, &response, |_| match from == to {
        true => format!("the cluster is already at version {to}"),
        false => format!("raised the cluster version from {from} to {to}"),
    });
    Ok(())
}

async fn settings(session: &mut Session, change: Value, json: bool) -> anyhow::Result<()> {
    let change = Some(change).filter(|change| *change != json!({}));
    let method = if change.is_some() { Method::PATCH } else { Method::GET };
    let response = ask_new(session, method, "settings", change.as_ref()).await?;
    show(json, &response, |settings| {
        ["lease_ms", "image_fallback"]
            .map(|name| format!("{name} {}", field(settings, name)))
            .join("\n")
    });
    Ok(())
}

async fn rewind_clock(session: &mut Session, json: bool) -> anyhow::Result<()> {
    let response = ask_new(session, Method::POST, "rewind-clock", Some(&json!({}))).await?;
    show(json, &response, |response| match response["rewound_ms"].as_u64() {
        Some(0) | None => "log time is not ahead; nothing was changed".to_owned(),
        Some(ms) => format!("set log time back by {ms} ms"),
    });
    Ok(())
}

fn status_text(status: &Value) -> String {
    let names = [
        "me",
        "leader",
        "term",
        "committed",
        "applied",
        "chain",
        "log_time_ms",
        "disk_low",
        "health",
        "cluster_version",
        "log_time_offset_ms",
    ];
    let mut text: String =
        names.iter().map(|name| format!("{name:18} {}\n", field(status, name))).collect();
    let groups = rows(status, "groups");
    if groups.len() <= 1 {
        return format!("{text}\n{}", members_text(status));
    }
    for group in groups {
        let heading = ["group", "leader", "term", "committed", "cluster_version"]
            .map(|name| format!("{name} {}", field(group, name)));
        text += &format!("\n{}\n{}\n", heading.join(", "), members_text(group));
    }
    text.trim_end().to_owned()
}

fn members_text(group: &Value) -> String {
    let mut members = rows(group, "members").to_vec();
    for member in members.iter_mut().filter(|member| member.get("cluster_version_max").is_some()) {
        let (min, max) =
            (field(member, "cluster_version_min"), field(member, "cluster_version_max"));
        member["supports"] = if min == max { max } else { format!("{min}-{max}") }.into();
    }
    let columns = [
        "node",
        "voter",
        "matched",
        "peer_address",
        "http_address",
        "health",
        "last_contact_ms",
        "lag",
        "program_version",
        "supports",
    ];
    table(&columns, &members)
}
