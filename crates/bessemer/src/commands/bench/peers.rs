//! `bessemer bench peers`: finds other queues, and the program that compares them with Bessemer.
//!
//! Not here: the comparison (`tests/bench/peers/`). It is a program of its own, so that no node carries the clients of others.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use crate::exit::{Exit, ended};

const HELPER: &str = "bessemer-peers";
/// Where Debian's package has a folder for each version.
const RABBITMQ_VERSIONS: &str = "/usr/lib/rabbitmq/lib";

#[derive(Clone, Debug, clap::Args)]
pub struct PeersArgs {
    /// NATS server binary, 2.10 or later. Default: `nats-server` in PATH.
    #[arg(long, value_name = "PATH")]
    nats: Option<PathBuf>,
    /// RabbitMQ's `sbin` directory. Default: that of Debian's `rabbitmq-server` package.
    #[arg(long, value_name = "PATH")]
    rabbitmq: Option<PathBuf>,
    /// Redis server binary, which runs unreplicated. Default: `redis-server` in PATH.
    #[arg(long, value_name = "PATH")]
    redis: Option<PathBuf>,
    /// Duration of each workload in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    secs: u64,
    /// Number of rounds per system. The median is reported.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    rounds: u64,
}

/// Becomes the helper, whose clusters lie below `dir`; returns only when that fails.
pub fn run(args: &PeersArgs, dir: &Path, json: bool) -> anyhow::Result<()> {
    let own = std::env::current_exe()?;
    let beside = Some(own.with_file_name(HELPER)).filter(|path| path.is_file());
    let Some(helper) = beside.or_else(|| in_path(HELPER)) else {
        let what = "`cargo install --locked --path tests/bench/peers` in the source installs it";
        return Err(ended(Exit::Usage, format!("{HELPER} is not in the PATH: {what}")));
    };
    let given = |path: &Option<PathBuf>| path.as_deref().map(existing).transpose();
    let nats = given(&args.nats)?.or_else(|| in_path("nats-server"));
    let rabbitmq = given(&args.rabbitmq)?.or_else(debians_rabbitmq);
    let redis = given(&args.redis)?.or_else(|| in_path("redis-server"));
    for (name, flag, found) in [
        ("NATS", "--nats", &nats),
        ("RabbitMQ", "--rabbitmq", &rabbitmq),
        ("Redis", "--redis", &redis),
    ] {
        if found.is_none() {
            eprintln!("{name} is skipped: install it, or give its path with {flag}");
        }
    }
    let (dir, secs, rounds) = (existing(dir)?, args.secs, args.rounds);
    let asked = serde_json::json!({
        "bessemer": own, "nats": nats, "rabbitmq": rabbitmq, "redis": redis,
        "dir": dir, "secs": secs, "rounds": rounds, "json": json,
    });
    let error = Command::new(&helper).arg(asked.to_string()).exec();
    Err(error).with_context(|| format!("cannot start {}", helper.display()))
}

fn existing(path: &Path) -> anyhow::Result<PathBuf> {
    path.canonicalize().map_err(|error| ended(Exit::Usage, format!("{}: {error}", path.display())))
}

fn in_path(program: &str) -> Option<PathBuf> {
    let folders = std::env::var_os("PATH")?;
    std::env::split_paths(&folders).find_map(|folder| folder.join(program).canonicalize().ok())
}

fn debians_rabbitmq() -> Option<PathBuf> {
    let versions = std::fs::read_dir(RABBITMQ_VERSIONS).ok()?.flatten();
    versions.map(|version| version.path().join("sbin")).filter(|scripts| scripts.is_dir()).max()
}
