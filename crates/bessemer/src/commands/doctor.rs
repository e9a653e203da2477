//! `bessemer doctor`: examines a cluster or one machine, and prints the fix for each finding.
//!
//! Not here: the verdicts (crate `doctor`). `remote.rs` asks the nodes, `node.rs` is what responds
//! in a node, `local.rs` is `--config`, and the last two share `machine.rs`.
//! Invariants: without `--smoke`, it changes no data and ends within 30 seconds, whatever hangs.

mod local;
mod machine;
mod node;
mod probes;
mod remote;
mod report;
mod smoke;

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use self::machine::ENVIRONMENT_FILE;
pub use self::node::NodeExaminer;
use crate::cli::examples;
use bessemer_connection::access::Access;

#[derive(Debug, clap::Args)]
#[command(after_help = examples(&[
    "doctor",
    "doctor --smoke",
    "doctor --strict --json",
    "doctor --config /etc/bessemer/bessemer.toml",
]))]
pub struct DoctorArgs {
    /// Examine the node or runner with this TOML configuration file, on this machine. Needs no
    /// token. Also reads a bessemer.env beside FILE. Run it as root or as the service's user.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Also exit with 1 for a warning, and for a check that could not run.
    #[arg(long)]
    strict: bool,
    /// Also send a message through a queue and run a task on each runner, in a temporary project.
    #[arg(long, conflicts_with = "config")]
    smoke: bool,
    /// How long --smoke waits for its tasks, in seconds, including image pulls.
    #[arg(long, value_name = "SECS", default_value_t = 60, requires = "smoke")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3600))]
    smoke_timeout_secs: u64,
    #[command(flatten)]
    access: Access,
}

pub fn run(args: &DoctorArgs) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let smoke = args.smoke.then_some(Duration::from_secs(args.smoke_timeout_secs));
    let report = match &args.config {
        Some(file) => runtime.block_on(local::examine(file)),
        None => runtime.block_on(remote::examine(&args.access.target()?, smoke)),
    };
    // A probe may still wait for a disk or for a name server.
    runtime.shutdown_background();
    report?.finish(args.access.json, args.strict)
}

/// The wall clock, in milliseconds since the Unix epoch.
fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
}
