//! `bessemer bench`: the benchmarks that run storage or whole clusters on this machine.
//!
//! Not here: those that load a running cluster (crate `cli`).

mod limit;
mod peers;

use std::path::Path;

use bessemer_cli::commands::bench as remote;
use bessemer_connection::access::Access;

use crate::cli::examples;

#[derive(Clone, Debug, clap::Subcommand)]
pub enum BenchCommand {
    #[command(flatten)]
    Remote(remote::BenchCommand),
    /// Measure the throughput of the storage alone, without consensus or network.
    #[command(after_help = examples(&["bench limit --dir /var/tmp"]))]
    Limit(limit::LimitArgs),
    /// Compare Bessemer, NATS, RabbitMQ and Redis, which it starts under --dir.
    Peers(peers::PeersArgs),
}

pub async fn run(command: &BenchCommand, access: &Access) -> anyhow::Result<()> {
    if cfg!(unoptimized) {
        eprintln!(
            "warning: this binary is not optimized, so its results are far too slow. \
             Measure with a release build."
        );
    }
    match command {
        BenchCommand::Remote(command) => remote::run(command, access).await,
        BenchCommand::Peers(args) => {
            peers::run(args, access.dir.as_deref().unwrap_or(Path::new(".")), access.json)
        }
        BenchCommand::Limit(args) => {
            let (args, json) = (args.clone(), access.json);
            tokio::task::spawn_blocking(move || limit::run(&args, json)).await?
        }
    }
}
