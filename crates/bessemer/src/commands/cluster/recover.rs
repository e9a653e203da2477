//! `bessemer cluster recover`: makes one stopped node the only member of its cluster.
//!
//! Not here: how its state changes (`reseed` in crate `replica`).
//! Invariant: nothing is changed before the operator has confirmed it.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use bessemer_connection::access::{Access, confirm};
use bessemer_connection::terminal::escaped;
use bessemer_model::{GroupId, NodeId};
use bessemer_replica::reseed::{self, Seed, Survivor};
use bessemer_seam::consensus::Member;
use bessemer_storage::Stopped;
use futures_util::future::join_all;
use serde::Serialize;

use super::usage;
use crate::commands::node::offline::{self, Pauses, Start, States};
use crate::commands::node::open::open_log;
use crate::commands::output::{moment, print, row, table};
use crate::config::{MemberConfig, NodeConfig};
use crate::random::random_bytes;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

const CONSEQUENCES: &str = "\
Recovery keeps every entry in this node's log, and cannot be undone.
- Writes that only the other nodes received are lost, even if they were acknowledged. Posted
  messages may be missing; consumed messages, revoked tokens and finished tasks may come back.
- Requests that ended with an unknown outcome may take effect.
- Running tasks lose their attempt and run again.
- The other nodes can never rejoin. One that reaches this node stops for good.
If several nodes survive, compare them with --dry-run and choose the highest term, then index.";

const NEXT_STEPS: &str = "\
Start this node, and take a backup. Delete the other nodes' directories from the output directory of
`cluster init`. Then add nodes under new ids, with empty data directories: run
`bessemer cluster add-node HOST` without --replaces, and the `bessemer cluster join` that it prints.";

#[derive(Debug, clap::Args)]
pub struct RecoverArgs {
    /// The surviving node's configuration file. Environment variables override it, as for the node.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Show what this node has and what may be lost, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Recover although something accepts connections at another member's peer address.
    #[arg(long)]
    ignore_reachable: bool,
    #[command(flatten)]
    pauses: Pauses,
}

#[derive(Serialize)]
struct Report {
    node: u64,
    groups: Vec<Position>,
    /// Members that are given up.
    removed: Vec<u64>,
    /// Absent in a dry run.
    #[serde(flatten)]
    start: Option<Start>,
}

#[derive(Serialize)]
struct Position {
    group: usize,
    term: u64,
    last_index: u64,
    log_time_ms: u64,
}

pub async fn run(args: &RecoverArgs, access: &Access) -> anyhow::Result<()> {
    let config = offline::load_config(args.config.as_deref())?;
    offline::create_private_files();
    let directory = Stopped::open(&config.data_dir, NodeId(config.node_id), &config.cluster_name())
        .map_err(|error| usage(error.to_string()))?;
    let recovered = recover(args, access, &config, &directory).await;
    directory.close()?;
    let report = recovered?;
    if access.json {
        return offline::print_json(&report);
    }
    if let Some(start) = &report.start {
        print(format!("\nrecovered node {}\n\n{}\n\n{NEXT_STEPS}", report.node, start.text()));
    }
    Ok(())
}

async fn recover(
    args: &RecoverArgs,
    access: &Access,
    config: &NodeConfig,
    directory: &Stopped,
) -> anyhow::Result<Report> {
    let (log, states) = (open_log(config, directory.data)?, States::open(config)?);
    let groups = (0..).map(GroupId).zip(&states.maps);
    let groups = groups.map(|(group, map)| reseed::inspect(map, &log.group(group), directory.data));
    let groups: Vec<Survivor> = groups.collect::<Result<_, _>>().context("cannot read the data")?;
    if let Some(group) = groups.iter().position(|group| group.log_time.0 == 0) {
        return Err(usage(format!(
            "this node has no state of group {group} on its disk. Recover another node, or restore \
             a backup"
        )));
    }
    let me = NodeId(config.node_id);
    let others: Vec<&Member> = groups[0].members.iter().filter(|one| one.node != me).collect();
    let position = |(group, found): (usize, &Survivor)| Position {
        group,
        term: found.term,
        last_index: found.last.0,
        log_time_ms: found.log_time.0,
    };
    let mut report = Report {
        node: me.0,
        groups: groups.iter().enumerate().map(position).collect(),
        removed: others.iter().map(|member| member.node.0).collect(),
        start: None,
    };
    let preview = preview(&report, &others, groups.iter().any(|group| group.was_refused));
    if access.json {
        eprintln!("{preview}");
    } else {
        print(preview);
    }
    if args.dry_run {
        return Ok(report);
    }
    if !args.ignore_reachable {
        refuse_reachable(config, &others).await?;
    }
    let can_ask = std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
    if !access.yes && !can_ask {
        return Err(usage("recovery needs confirmation; nothing was changed. Give --yes"));
    }
    confirm(access.yes, &format!("Make node {me} the only member, and accept the loss"))?;

    let seed = seed(config, &groups[0].members, args.pauses);
    directory.begin_recovery()?;
    let seeded = reseed::recover(&states.maps, &log, &seed, offline::wall_time())
        .context("the recovery failed, and the node does not start until one succeeds")?;
    directory.finish_recovery()?;
    report.start = Some(Start::new(seed.label, seeded));
    Ok(report)
}

fn preview(report: &Report, others: &[&Member], was_refused: bool) -> String {
    let rows = report
        .groups
        .iter()
        .map(|one| row![one.group, one.term, one.last_index, moment(Some(one.log_time_ms))]);
    let positions = table(["group", "term", "last_index", "last_entry_time"], rows);
    let mut text = format!("node {} has:\n\n{positions}\n\n", report.node);
    for Member { node, peer_address, .. } in others {
        text += &format!("node {node} at {} is given up\n", escaped(peer_address));
    }
    if was_refused {
        text += "Peers refused this node earlier, so its data may be far behind.\n";
    }
    format!("{text}\n{CONSEQUENCES}")
}

async fn accepts_connections(address: String) -> bool {
    let connecting = tokio::net::TcpStream::connect(address);
    matches!(tokio::time::timeout(CONNECT_TIMEOUT, connecting).await, Ok(Ok(_)))
}

/// A member that still runs may have a quorum, or newer data. This node's membership may be
/// outdated, so the addresses in `members` are tried too.
async fn refuse_reachable(config: &NodeConfig, others: &[&Member]) -> anyhow::Result<()> {
    let mut peers: BTreeSet<(u64, String)> =
        others.iter().map(|member| (member.node.0, member.peer_address.clone())).collect();
    for member in config.members.iter().filter(|member| member.id != config.node_id) {
        peers.insert((member.id, member.peer.clone()));
    }
    let attempts: Vec<_> =
        peers.iter().map(|(_, address)| accepts_connections(address.clone())).collect();
    let accepted = join_all(attempts).await;
    match peers.iter().zip(accepted).find(|(_, accepts)| *accepts) {
        None => Ok(()),
        Some(((node, peer_address), _)) => Err(usage(format!(
            "the address of node {node}, {}, accepts connections; nothing was changed. If a \
             majority is alive, start this node and use `bessemer cluster replace`. Otherwise stop \
             node {node}, or give --ignore-reachable if something else listens there",
            escaped(peer_address)
        ))),
    }
}

fn seed(config: &NodeConfig, members: &[Member], pauses: Pauses) -> Seed {
    let (id, [peer, http]) = (config.node_id, config.own_addresses());
    let known = members.iter().find(|member| member.node.0 == id);
    // The membership may have a host name where the configuration has only the listen address.
    let address = |own: bessemer_replica::OwnAddress, known: Option<&String>| {
        known.filter(|known| own.matches(known)).cloned().unwrap_or_else(|| own.address())
    };
    let peer = address(peer, known.map(|member| &member.peer_address));
    let http = address(http, known.map(|member| &member.http_address));
    let salt: [u8; 32] = random_bytes();
    Seed {
        label: format!("recovery {} of node {id}", &blake3::Hash::from(salt).to_hex()[..16]),
        salt,
        members: vec![MemberConfig { id, peer, http }.voter()],
        pause_tasks: pauses.pause_tasks,
        pause_pushes: pauses.pause_pushes,
    }
}
