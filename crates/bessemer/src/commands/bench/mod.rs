//! `bessemer bench`: how many post + reserve + delete cycles a cluster does (`queue`), how many its disks
//! alone would allow (`limit`), how many other queues do (`peers`), and how soon tasks begin (`tasks`).
//!
//! Not here: a pass mark. A closed loop, unless a rate is given: each client sends its next request when
//! the last one was answered, so the figures hold for this number of clients and no other.

mod client;
mod exchange;
mod limit;
mod pace;
mod peers;
mod report;
mod streams;
mod tasks;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use hyper::Method;

use self::client::{Client, Work};
use self::pace::Pace;
use self::report::{Report, Tally};
use self::streams::StreamClient;
use super::output;
use crate::client::access::{Access, Target};
use crate::client::session::{Session, segment};
use crate::exit::{Exit, ended};
use crate::world::tokio_runtime::random_hex;

/// Clients of one connection: each has two streams, and a node takes 250 at once.
const CLIENTS_PER_CONNECTION_MAX: usize = 100;

#[derive(Clone, Debug, clap::Subcommand)]
pub enum BenchCommand {
    /// Measures cycles of post, reserve and delete on pull queues, over all nodes.
    Queue(QueueArgs),
    /// Measures what the disk under a cluster allows: its logs and maps alone.
    Limit(limit::LimitArgs),
    /// Starts three nodes each of Bessemer, NATS and RabbitMQ below --dir, gives them the same work in turns, and prints ratios.
    Peers(peers::PeersArgs),
    /// Measures how soon tasks begin, and how many that do nothing run in a minute.
    Tasks(tasks::TasksArgs),
}

#[derive(Clone, Debug, clap::Args)]
pub struct QueueArgs {
    /// Clients at once. Over HTTP each has one connection, to the nodes in turn.
    #[arg(long, default_value_t = 64)]
    pub clients: usize,
    /// Connections that clients share with --grpc, as the parts of a program do; else one to each node, and
    /// more where there are many clients.
    #[arg(long, requires = "grpc", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub connections: Option<u32>,
    /// Posts and consumes through gRPC streams, as the Rust client does; else over HTTP.
    #[arg(long)]
    pub grpc: bool,
    /// Messages per request, or held at once through a stream, 1 to 100.
    #[arg(long, default_value_t = 1)]
    pub batch: usize,
    /// Bytes of a message's body.
    #[arg(long, default_value_t = 1024)]
    pub size: usize,
    /// Queues the clients share.
    #[arg(long, default_value_t = 1)]
    pub queues: usize,
    /// Messages a second of all clients together; else as many as they can.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub rate: Option<u64>,
    /// Seconds that are measured.
    #[arg(long, default_value_t = 10)]
    pub secs: u64,
    /// Seconds before, that are not.
    #[arg(long, default_value_t = 2)]
    pub warmup_secs: u64,
    /// Longest wait for one answer, in milliseconds.
    #[arg(long, default_value_t = 20_000)]
    pub patience_ms: u64,
    /// Leaves the queues as they are at the end.
    #[arg(long)]
    pub keep: bool,
}

pub async fn run(command: &BenchCommand, access: &Access) -> anyhow::Result<()> {
    match command {
        BenchCommand::Queue(args) => queue(args, access).await,
        BenchCommand::Tasks(args) => tasks::run(args, access).await,
        BenchCommand::Peers(args) => {
            peers::run(args, access.dir.as_deref().unwrap_or(Path::new(".")), access.json)
        }
        BenchCommand::Limit(args) => {
            let (args, json) = (args.clone(), access.json);
            tokio::task::spawn_blocking(move || limit::run(&args, json)).await?
        }
    }
}

async fn queue(args: &QueueArgs, access: &Access) -> anyhow::Result<()> {
    check(args)?;
    let target = access.target()?;
    let queues: Vec<String> = {
        let run = random_hex::<4>();
        (0..args.queues).map(|i| format!("bench-{run}-{i}")).collect()
    };
    create(&target, &queues).await?;
    let report = measure(args, &target, &queues).await?;
    if !args.keep {
        delete(&target, &queues).await?;
    }
    output::print(if access.json { report.json()? } else { report.text() });
    if report.cycles == 0 {
        return Err(ended(Exit::Failure, "not one cycle was completed"));
    }
    Ok(())
}

fn check(args: &QueueArgs) -> anyhow::Result<()> {
    for (name, value, max) in [
        ("--clients", args.clients, 10_000),
        ("--batch", args.batch, 100),
        ("--queues", args.queues, 10_000),
    ] {
        if !(1..=max).contains(&value) {
            return Err(ended(Exit::Usage, format!("{name} is {value}; it must be 1 to {max}")));
        }
    }
    if args.secs == 0 {
        return Err(ended(Exit::Usage, "--secs must be at least 1"));
    }
    Ok(())
}

async fn create(target: &Target, queues: &[String]) -> anyhow::Result<()> {
    let mut session = Session::new(&target.addresses, target.token()?);
    for queue in queues {
        let path = queue_path(target, queue)?;
        let empty = serde_json::json!({ "queue": {} });
        session.ask(Method::PUT, &path, Some(&empty)).await.context("cannot make a queue")?;
    }
    Ok(())
}

async fn delete(target: &Target, queues: &[String]) -> anyhow::Result<()> {
    let mut session = Session::new(&target.addresses, target.token()?);
    for queue in queues {
        let path = queue_path(target, queue)?;
        session.ask(Method::DELETE, &path, None).await.context("cannot delete a queue")?;
    }
    Ok(())
}

fn queue_path(target: &Target, queue: &str) -> anyhow::Result<String> {
    Ok(format!("/3/projects/{}/queues/{}", segment(target.project()?), segment(queue)))
}

async fn measure(args: &QueueArgs, target: &Target, queues: &[String]) -> anyhow::Result<Report> {
    let begun = Instant::now();
    let from = begun + Duration::from_secs(args.warmup_secs);
    let tally = Tally::new(from..from + Duration::from_secs(args.secs));
    let patience = Duration::from_millis(args.patience_ms);
    let connections = if args.grpc { connect(args, target)? } else { Vec::new() };
    let mut clients = tokio::task::JoinSet::new();
    for i in 0..args.clients {
        let (queue, tally) = (&queues[i % queues.len()], tally.clone());
        let pace = Pace::new(args, begun, i);
        if args.grpc {
            let connection = &connections[i % connections.len()];
            // As over HTTP. A project's keys would not last long here.
            let queue = connection.queue(target.project()?, queue).without_keys();
            let client = StreamClient::new(&queue, args.batch, args.size, tally);
            clients.spawn(client.run(pace, patience));
        } else {
            let work = Work {
                queue_path: queue_path(target, queue)?,
                token: target.token()?.to_owned(),
                batch: args.batch,
                body_bytes: args.size,
                patience,
            };
            clients.spawn(Client::new(&target.addresses, i, &work, tally).run(pace));
        }
    }
    // Every client ends by itself with the measured time, at the latest after one patience more.
    while let Some(result) = clients.join_next().await {
        result.context("a client of the bench broke down")?;
    }
    Ok(Report::new(args, target.addresses.len(), &tally))
}

/// Connections through streams, to the nodes in turn.
fn connect(args: &QueueArgs, target: &Target) -> anyhow::Result<Vec<bessemer_client::Client>> {
    let nodes = target.addresses.len();
    // A multiple of the nodes, so that each has as many.
    let enough = args.clients.div_ceil(nodes * CLIENTS_PER_CONNECTION_MAX) * nodes;
    let count = args.connections.map_or(enough, |count| count as usize);
    let connect = |number| {
        let addresses = target.addresses.iter().cycle().skip(number % nodes).take(nodes);
        let addresses = addresses.map(|address| format!("http://{address}"));
        let patience = Duration::from_millis(args.patience_ms);
        Ok(bessemer_client::Client::with_patience(addresses, target.token()?, patience)?)
    };
    (0..count).map(connect).collect()
}
