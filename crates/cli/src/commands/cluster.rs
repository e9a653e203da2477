//! `bessemer cluster`: status, membership changes, upgrade and settings.
//!
//! Not here: how a change is made safe (crate `replica`). A change is asked of the leader.

mod clients;
mod drill;
mod pause;

use std::time::{Duration, Instant};

use bessemer_connection::access::{Access, Target};
use bessemer_connection::exit::{Exit, code_of, ended, has_code};
use bessemer_connection::session::{NO_QUORUM, RETRY_WINDOW, Session, TLS_FAILED};
use bessemer_wire_core::operation::Routed;
use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{
    ChangeResponse, ClusterStatus, GetSettingsRequest, GetStatusRequest, Health, JoinRequest,
    LeaveRequest, Member, ReplaceRequest, RewindClockRequest, SetAddressRequest, TransferRequest,
    UpdateSettingsRequest, UpgradeRequest, UpgradeResponse,
};

use self::clients::Removal;
use super::output::{dash_if_empty, or_dash, row, show, table};
use super::stats::duration;
use crate::cli::examples;

const LEADER_PAUSE: Duration = Duration::from_millis(100);
/// How long a node works on a change before it answers that the outcome is open.
const MEMBERSHIP_WAIT: Duration = Duration::from_secs(60);
/// How long `status` waits for an election to end before it reports a failure.
const ELECTION_WAIT: Duration = Duration::from_millis(1_500);

/// Commands for a running cluster.
#[derive(Debug, clap::Subcommand)]
pub enum RemoteCommand {
    /// Show the leader and each member's health, last contact, lag, version and free disk space.
    ///
    /// Exits with 7 if the responding node has no quorum or receives no replication.
    Status,
    /// Add a node, which must be running. It becomes a voter once it has caught up.
    #[command(after_help = examples(&["cluster join 4 --peer node4:7080 --http node4:8080"]))]
    Join {
        /// Id of the new node. It must never have been used in this cluster.
        node: u64,
        #[command(flatten)]
        addresses: Addresses,
    },
    /// Remove a node from the cluster.
    ///
    /// Lists the workers and runners that are configured with no remaining node.
    #[command(after_help = examples(&["cluster leave 3"]))]
    Leave {
        /// Node id.
        node: u64,
    },
    /// Add one node and remove another in a single change, for example after a lost disk.
    ///
    /// Lists the workers and runners that are configured with no remaining node.
    #[command(after_help = examples(&[
        "cluster replace 3 --by 4 --peer node4:7080 --http node4:8080",
    ]))]
    Replace {
        /// Id of the node to remove.
        node: u64,
        /// Id of the new node. It must never have been used in this cluster.
        #[arg(long, value_name = "NODE")]
        by: u64,
        #[command(flatten)]
        addresses: Addresses,
    },
    /// Change the addresses of a member. Restart it at the new ones first, with its data.
    #[command(after_help = examples(&["cluster set-address 2 --peer node5:7080 --http node5:8080"]))]
    #[command(group = clap::ArgGroup::new("address").required(true).multiple(true))]
    SetAddress {
        /// Node id.
        node: u64,
        /// New address at which other nodes reach it.
        #[arg(long, value_name = "HOST:PORT", group = "address")]
        peer: Option<String>,
        /// New address of its HTTP and gRPC APIs.
        #[arg(long, value_name = "HOST:PORT", group = "address")]
        http: Option<String>,
    },
    /// Transfer leadership to a node.
    #[command(after_help = examples(&["cluster transfer 2"]))]
    Transfer {
        /// Node id.
        node: u64,
    },
    /// Raise the cluster version once all nodes run the new release. Prevents a rollback.
    Upgrade,
    /// Show the cluster settings, after changing those that are given.
    #[command(after_help = examples(&["cluster settings --lease-ms 30000"]))]
    Settings {
        /// Milliseconds for which runners keep tasks running without contact with a quorum.
        #[arg(long, value_name = "MS")]
        lease_ms: Option<u64>,
        /// Only false is accepted, which is how every cluster behaves.
        #[arg(long, hide = true, value_name = "BOOL")]
        image_fallback: Option<bool>,
    },
    /// Set log time back to the wall clock, after the cluster ran with clocks that were ahead.
    RewindClock,
    /// Stop starting tasks, delivering pushes, or both, in all projects, until `cluster resume`.
    ///
    /// What has started continues. New tasks and messages are accepted and wait, and use up no
    /// retries. Messages still expire.
    #[command(after_help = examples(&["cluster pause", "cluster pause --pushes"]))]
    Pause(pause::Selection),
    /// Start tasks and deliver pushes again, after `cluster pause` or a paused restore.
    #[command(after_help = examples(&["cluster resume", "cluster resume --tasks"]))]
    Resume(pause::Selection),
    /// Run checked traffic while you cause faults, and report whether the guarantees held.
    ///
    /// The drill sends messages and tasks in a temporary project, which it removes afterwards. It
    /// causes no fault itself, unless you give --transfer-leader. Requires an operator token.
    ///
    /// Exits with 0 for the verdict `valid`, with 9 for `violation`, and with 4 for `unknown`.
    #[command(after_help = examples(&[
        "cluster drill --minutes 10 --report drill.html",
        "cluster drill --minutes 2 --transfer-leader",
    ]))]
    Drill(drill::DrillArgs),
}

#[derive(Debug, clap::Args)]
pub struct Addresses {
    /// Address at which other nodes reach the new node.
    #[arg(long, value_name = "HOST:PORT")]
    peer: String,
    /// Address of the new node's HTTP and gRPC APIs.
    #[arg(long, value_name = "HOST:PORT")]
    http: String,
}

pub async fn run_remote(command: RemoteCommand, access: &Access) -> anyhow::Result<()> {
    let target = access.target()?;
    let (mut session, json) = (target.admin_session()?, access.json);
    match command {
        RemoteCommand::Status => status(&mut session, json).await?,
        RemoteCommand::Join { node, addresses: Addresses { peer, http } } => {
            let request = JoinRequest { node, peer_address: peer, http_address: http };
            change(&target, request, json).await?;
        }
        RemoteCommand::Leave { node } => {
            target.confirm(&format!("Remove node {node} from the cluster"))?;
            remove(&target, (node, None), LeaveRequest { node }, json).await?;
        }
        RemoteCommand::Replace { node: old, by: new, addresses: Addresses { peer, http } } => {
            target.confirm(&format!("Replace node {old} by node {new} in the cluster"))?;
            let request =
                ReplaceRequest { old, new, peer_address: peer, http_address: http.clone() };
            remove(&target, (old, Some(&http)), request, json).await?;
        }
        RemoteCommand::SetAddress { node, peer, http } => {
            let request = SetAddressRequest { node, peer_address: peer, http_address: http };
            change(&target, request, json).await?;
        }
        RemoteCommand::Transfer { node } => change(&target, TransferRequest { node }, json).await?,
        RemoteCommand::Upgrade => {
            target.confirm("Irreversibly raise the version of the cluster")?;
            let done = session.call(UpgradeRequest {}).await?;
            let text = match (done.previous_cluster_version, done.cluster_version) {
                (from, to) if from == to => format!("the cluster is already at version {to}"),
                (from, to) => format!("raised the cluster version from {from} to {to}"),
            };
            show(json, &done, text + &expiring_queues(&done));
        }
        RemoteCommand::Settings { lease_ms, image_fallback } => {
            let now = match (lease_ms, image_fallback) {
                (None, None) => session.call(GetSettingsRequest {}).await?,
                _ => session.call(UpdateSettingsRequest { lease_ms, image_fallback }).await?,
            };
            show(json, &now, format!("lease_ms {}", now.lease_ms));
        }
        RemoteCommand::Pause(what) => pause::set(&mut session, what, true, json).await?,
        RemoteCommand::Resume(what) => pause::set(&mut session, what, false, json).await?,
        RemoteCommand::Drill(args) => drill::run(args, &target, json).await?,
        RemoteCommand::RewindClock => {
            target.confirm("Set log time back to the wall clock")?;
            let done = session.call(RewindClockRequest {}).await?;
            let text = match done.rewound_ms {
                0 => "log time is not ahead; nothing was changed".to_owned(),
                ms => format!("set log time back by {ms} ms"),
            };
            show(json, &done, text);
        }
    }
    Ok(())
}

/// Sends a change that removes `node`, and reports what that means for clients. `new` is the API
/// address of its replacement.
async fn remove(
    target: &Target,
    (node, new): (u64, Option<&str>),
    request: impl Routed<Response = ChangeResponse>,
    json: bool,
) -> anyhow::Result<()> {
    let (_, status) = find_leader(target, Instant::now() + RETRY_WINDOW).await?;
    let removal = Removal::survey(target, &status.members, node, new).await?;
    change(target, request, json).await?;
    removal.iter().for_each(Removal::report);
    Ok(())
}

/// Sends a membership change to the leader.
async fn change(
    target: &Target,
    request: impl Routed<Response = ChangeResponse>,
    json: bool,
) -> anyhow::Result<()> {
    let end = Instant::now() + RETRY_WINDOW;
    let done = loop {
        let (mut leader, _) = find_leader(target, end).await?;
        leader.wait_longer(MEMBERSHIP_WAIT);
        match leader.call(request.clone()).await {
            // It was no longer the leader, so nothing was applied.
            Err(e) if code_of(&e) == Exit::NotDone && Instant::now() < end => {}
            done => break done?,
        }
        tokio::time::sleep(LEADER_PAUSE).await;
    };
    show(json, &done, "done");
    Ok(())
}

/// A session with the node that takes itself for the leader: only it changes the membership.
/// Looks at the given nodes and at those they name; waits while an election runs, until `end`.
async fn find_leader(target: &Target, end: Instant) -> anyhow::Result<(Session, ClusterStatus)> {
    let (mut known, token) = (target.addresses.clone(), target.admin_token()?);
    loop {
        let (mut responded, mut failure, mut tls_failures) = (false, None, 0);
        let mut next = 0;
        while let Some(address) = known.get(next).cloned() {
            next += 1;
            let mut session =
                Session::new(&[address], &token).trusting(&target.trust).without_retries();
            match session.call(GetStatusRequest {}).await {
                Ok(status) if leads(&status) => return Ok((session, status)),
                Ok(status) => {
                    responded = true;
                    let named =
                        status.members.iter().map(|m| target.member_address(&m.http_address));
                    let new: Vec<String> = named.filter(|n| !known.contains(n)).collect();
                    known.extend(new);
                }
                Err(e) if code_of(&e) == Exit::Unauthorized => return Err(e),
                Err(e) => {
                    tls_failures +=
                        usize::from(has_code(&e, TLS_FAILED) || has_code(&e, "TlsRequired"));
                    failure = Some(e);
                }
            }
        }
        if Instant::now() >= end || tls_failures == known.len() {
            let failure = failure.filter(|e| !responded || has_code(e, TLS_FAILED));
            return Err(failure.unwrap_or_else(|| ended(Exit::NotDone, NO_QUORUM)));
        }
        tokio::time::sleep(LEADER_PAUSE).await;
    }
}

/// Whether the node leads group 0 and has not lost its quorum there.
fn leads(status: &ClusterStatus) -> bool {
    let has_quorum = status.groups.first().is_none_or(|group| group.health() != Health::NoQuorum);
    status.leader == Some(status.me) && has_quorum
}

async fn status(session: &mut Session, json: bool) -> anyhow::Result<()> {
    let end = Instant::now() + ELECTION_WAIT;
    let mut status = session.call(GetStatusRequest {}).await?;
    while !is_healthy(&status) && Instant::now() < end {
        tokio::time::sleep(LEADER_PAUSE).await;
        status = session.call(GetStatusRequest {}).await?;
    }
    show(json, &status, status_text(&status));
    let ClusterStatus { me, warnings, .. } = &status;
    if !is_healthy(&status) {
        let reason = if warnings.is_empty() { "no leader".to_owned() } else { warnings.join("; ") };
        return Err(ended(Exit::NotDone, format!("node {me} is not ready: {reason}")));
    }
    for warning in warnings {
        eprintln!("warning: {warning}");
    }
    Ok(())
}

fn is_healthy(status: &ClusterStatus) -> bool {
    status.health() == Health::Healthy
}

fn status_text(status: &ClusterStatus) -> String {
    let lines = [
        row!["me", status.me],
        row!["leader", or_dash(status.leader)],
        row!["term", status.term],
        row!["committed", status.committed],
        row!["applied", status.applied],
        row!["chain", status.chain],
        row!["log_time_ms", status.log_time_ms],
        row!["disk_low", status.disk_low],
        row!["health", status.health().word()],
        row!["cluster_version", status.cluster_version],
        row!["log_time_offset_ms", status.log_time_offset_ms],
        row!["tasks_paused", status.tasks_paused],
        row!["pushes_paused", status.pushes_paused],
    ];
    let mut text = lines.map(|[name, value]| format!("{name:18} {value}\n")).concat();
    if let Some(origin) = &status.origin {
        text += &format!("{:18} {}\n", "origin", origin.escape_debug());
    }
    if status.groups.len() <= 1 {
        return format!("{text}\n{}", members_text(&status.members));
    }
    for group in &status.groups {
        text += &format!(
            "\ngroup {}, leader {}, term {}, committed {}, cluster_version {}\n{}\n",
            group.group,
            or_dash(group.leader),
            group.term,
            group.committed,
            group.cluster_version,
            members_text(&group.members),
        );
    }
    text.trim_end().to_owned()
}

fn members_text(members: &[Member]) -> String {
    let rows = members.iter().map(|member| {
        let Member { node, voter, peer_address: peer, http_address: http, .. } = member;
        let supports = match (member.cluster_version_min, member.cluster_version_max) {
            (Some(min), Some(max)) if min != max => format!("{min}-{max}"),
            (_, max) => or_dash(max),
        };
        let [matched, contact, lag] =
            [member.matched, member.last_contact_ms, member.lag].map(or_dash);
        let health = dash_if_empty(member.health().word());
        let program = or_dash(member.program_version.as_ref());
        row![
            node,
            voter,
            matched,
            peer,
            http,
            health,
            contact,
            lag,
            program,
            supports,
            disk_text(member)
        ]
    });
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
        "disk_free",
    ];
    table(columns, rows)
}

/// One word, such as `12.5GiB(31%)`, so that the row still splits at spaces.
fn disk_text(member: &Member) -> String {
    or_dash(member.disk_free_bytes.zip(member.disk_total_bytes).map(|(free, total)| {
        let gib = free as f64 / f64::from(1u32 << 30);
        let percent = 100.0 * free as f64 / total.max(1) as f64;
        format!("{gib:.1}GiB({percent:.0}%{})", if member.disk_low() { ",low" } else { "" })
    }))
}

/// The queues that delete unconsumed messages, and how to change that. Empty if there are none.
fn expiring_queues(done: &UpgradeResponse) -> String {
    if done.expiring_queues.is_empty() && !done.expiring_queues_partial {
        return String::new();
    }
    let rows = done.expiring_queues.iter().map(|it| {
        let expiration = or_dash(it.message_expiration_ms.map(duration));
        row![it.project, it.queue, expiration, if it.deletes_failed { "deleted" } else { "-" }]
    });
    format!(
        "\n\nThese queues keep their settings, so they delete messages that nobody has consumed:\n\
         {}\n{}\nTo keep a queue's new messages, run `bessemer queue create QUEUE --never-expire`. \
         To keep its failed pushes, add --keep-failed.",
        table(["project", "queue", "expiration", "failed_pushes"], rows),
        if done.expiring_queues_partial { "There may be more.\n" } else { "" },
    )
}
