//! `bessemer bench`: the benchmarks that load a running cluster through its APIs.
//!
//! Not here: a pass mark. A closed loop, unless a rate is given: each client sends its next request when
//! the last one was answered, so the figures hold for this number of clients and no other.
//! The measured loop of `queue` has its own raw HTTP path (`exchange.rs`), because it shares the CPU
//! with the nodes. Setup and cleanup use the typed client.

mod beanstalkd;
mod client;
mod cycle;
mod exchange;
mod pace;
mod push;
mod report;
mod sqs;
mod streams;
mod tasks;

use std::time::{Duration, Instant};

use anyhow::Context;
use aws_credential_types::Credentials;
use bessemer_connection::access::{Access, Target};
use bessemer_connection::exit::{Exit, ended};
use bessemer_connection::random::random_hex;
use bessemer_wire_core::http::path_and_query;
use bessemer_wire_core::v1::{DeleteQueueRequest, GetQueueRequest, PutQueueRequest};
use tokio::task::JoinSet;

use self::beanstalkd::BeanstalkdClient;
use self::client::{Client, Work};
use self::pace::Pace;
use self::report::{Report, Tally};
use self::sqs::SqsClient;
use self::streams::StreamClient;
use super::output;
use crate::cli::examples;

/// Clients of one connection: each has two streams, and a node takes 250 at once.
const CLIENTS_PER_CONNECTION_MAX: usize = 100;

#[derive(Clone, Debug, clap::Subcommand)]
pub enum BenchCommand {
    /// Measure throughput and latency of post, reserve and delete cycles, over all nodes.
    #[command(after_help = examples(&["bench queue --clients 16 --batch 10 --secs 30"]))]
    Queue(QueueArgs),
    /// Measure the throughput of a push queue, from the post to a built-in receiver.
    #[command(after_help = examples(&["bench push --clients 64 --secs 30"]))]
    Push(push::PushArgs),
    /// Measure task start latency, and the throughput of empty tasks.
    #[command(after_help = examples(&["bench tasks --timed 100 --empty 1000"]))]
    Tasks(tasks::TasksArgs),
}

#[derive(Clone, Debug, clap::Args)]
pub struct QueueArgs {
    /// Concurrent clients, 1 to 10000. Over HTTP each has one connection.
    #[arg(long, default_value_t = 64)]
    pub clients: usize,
    /// Connections that the gRPC clients share. Default: one per node and 100 clients.
    #[arg(long, requires = "grpc", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub connections: Option<u32>,
    /// Use gRPC streams instead of HTTP.
    #[arg(long)]
    pub grpc: bool,
    /// Use the SQS API, with the key in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(long, conflicts_with_all = ["grpc", "batch"])]
    pub sqs: bool,
    /// Use the beanstalkd protocol at these addresses, which must not require a login. A cluster
    /// is not needed, and the tubes are not deleted.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["grpc", "sqs", "batch"])]
    pub beanstalkd: Vec<String>,
    /// Messages per request, or in flight per stream, 1 to 100.
    #[arg(long, default_value_t = 1)]
    pub batch: usize,
    /// Message size in bytes.
    #[arg(long, default_value_t = 1024)]
    pub size: usize,
    /// Number of queues that the clients share.
    #[arg(long, default_value_t = 1)]
    pub queues: usize,
    /// Target rate of all clients in messages per second. Default: as fast as possible.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub rate: Option<u64>,
    /// Duration of the measurement in seconds.
    #[arg(long, default_value_t = 10)]
    pub secs: u64,
    /// Warm-up before the measurement in seconds.
    #[arg(long, default_value_t = 2)]
    pub warmup_secs: u64,
    /// Request timeout in milliseconds.
    #[arg(long, default_value_t = 20_000)]
    pub patience_ms: u64,
    /// Do not delete the queues afterwards.
    #[arg(long)]
    pub keep: bool,
}

pub async fn run(command: &BenchCommand, access: &Access) -> anyhow::Result<()> {
    match command {
        BenchCommand::Queue(args) => queue(args, access).await,
        BenchCommand::Push(args) => push::run(args, access).await,
        BenchCommand::Tasks(args) => tasks::run(args, access).await,
    }
}

async fn queue(args: &QueueArgs, access: &Access) -> anyhow::Result<()> {
    check(args)?;
    let queues: Vec<String> = {
        let run = random_hex::<4>();
        (0..args.queues).map(|i| format!("bench-{run}-{i}")).collect()
    };
    let report = if args.beanstalkd.is_empty() {
        in_cluster(args, access, queues).await?
    } else {
        measure_beanstalkd(args, &queues).await?
    };
    output::print(if access.json { report.json()? } else { report.text() });
    if report.cycles == 0 {
        return Err(ended(Exit::Failure, "no cycle completed"));
    }
    Ok(())
}

/// Creates the queues, measures, and deletes them.
async fn in_cluster(
    args: &QueueArgs,
    access: &Access,
    queues: Vec<String>,
) -> anyhow::Result<Report> {
    let credentials = args.sqs.then(sqs::credentials).transpose()?;
    let target = access.target()?;
    let mut session = target.session()?;
    for queue in queues.clone() {
        let request = PutQueueRequest { queue, ..Default::default() };
        session.call(request).await.context("cannot create a queue")?;
    }
    let report = measure(args, &target, session.project(), &queues, credentials).await?;
    for queue in queues.into_iter().filter(|_| !args.keep) {
        let request = DeleteQueueRequest { queue, ..Default::default() };
        session.call(request).await.context("cannot delete a queue")?;
    }
    Ok(report)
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

/// The queue's path in the IronMQ API, which differs from `/v1` only in its prefix.
fn queue_path(project: &str, queue: &str) -> String {
    let request = GetQueueRequest { project: project.into(), queue: queue.into(), stale: false };
    path_and_query(&request).replacen("/v1", "/3", 1)
}

async fn measure(
    args: &QueueArgs,
    target: &Target,
    project: &str,
    queues: &[String],
    sqs: Option<Credentials>,
) -> anyhow::Result<Report> {
    let token = target.token()?;
    let (begun, tally) = start(args);
    let patience = Duration::from_millis(args.patience_ms);
    let connections = if args.grpc { connect(args, target)? } else { Vec::new() };
    let mut clients = JoinSet::new();
    for i in 0..args.clients {
        let (queue, tally) = (&queues[i % queues.len()], tally.clone());
        let pace = Pace::new(args, begun, i);
        if args.grpc {
            let connection = &connections[i % connections.len()];
            // As over HTTP. A project's keys would not last long here.
            let queue = connection.queue(project, queue).without_keys();
            let client = StreamClient::new(&queue, args.batch, args.size, tally);
            clients.spawn(client.run(pace, patience));
        } else {
            let work = Work {
                queue_path: queue_path(project, queue),
                token: token.clone(),
                batch: args.batch,
                body_bytes: args.size,
                patience,
                trust: target.trust.clone(),
            };
            if let Some(credentials) = sqs.clone() {
                let client = SqsClient::new(&target.addresses, i, queue, &work, credentials);
                clients.spawn(cycle::run(client, args.batch, tally, pace));
            } else {
                let client = Client::new(&target.addresses, i, &work);
                clients.spawn(cycle::run(client, args.batch, tally, pace));
            }
        }
    }
    join(clients).await?;
    Ok(Report::new(args, target.addresses.len(), &tally))
}

async fn measure_beanstalkd(args: &QueueArgs, tubes: &[String]) -> anyhow::Result<Report> {
    let (begun, tally) = start(args);
    let mut clients = JoinSet::new();
    for i in 0..args.clients {
        let client = BeanstalkdClient::new(args, i, &tubes[i % tubes.len()]);
        clients.spawn(cycle::run(client, args.batch, tally.clone(), Pace::new(args, begun, i)));
    }
    join(clients).await?;
    Ok(Report::new(args, args.beanstalkd.len(), &tally))
}

/// The start of the warm-up, and a tally for the time after it.
fn start(args: &QueueArgs) -> (Instant, Tally) {
    let begun = Instant::now();
    let from = begun + Duration::from_secs(args.warmup_secs);
    (begun, Tally::new(from..from + Duration::from_secs(args.secs)))
}

async fn join(mut clients: JoinSet<()>) -> anyhow::Result<()> {
    // Every client ends by itself with the measured time, at the latest after one patience more.
    while let Some(result) = clients.join_next().await {
        result.context("a benchmark client panicked")?;
    }
    Ok(())
}

/// Connections through streams, to the nodes in turn.
fn connect(args: &QueueArgs, target: &Target) -> anyhow::Result<Vec<bessemer_client_core::Client>> {
    let nodes = target.addresses.len();
    // A multiple of the nodes, so that each has as many.
    let enough = args.clients.div_ceil(nodes * CLIENTS_PER_CONNECTION_MAX) * nodes;
    let count = args.connections.map_or(enough, |count| count as usize);
    let connect = |number| target.grpc_client(number, Duration::from_millis(args.patience_ms));
    (0..count).map(connect).collect()
}
