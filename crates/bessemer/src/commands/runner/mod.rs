//! `bessemer runner`: runs tasks on a machine that is no node, until a signal ends it.
//!
//! Not here: running them (crate `runner`), the way to the cluster (crate `remote`). No log and no state are
//! opened: what it knows is where its tasks run.
//! Invariant: SIGTERM gives its tasks to others, or keeps them for the next start, within a few seconds of
//!   its drain; the process ends when its containers are removed, within a minute.

mod machine;
mod members;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bessemer_cli::commands::runner::RunnerCommand;
use bessemer_client_core::{Client, Error, Outcome, Runner};
use bessemer_connection::http::url;
use bessemer_host::heard::{Heard, Watched};
use bessemer_host::{abort_on_panic, stderr};
use bessemer_remote::{Packages, Remote};
use bessemer_seam::dispatcher::Dispatcher;
use prometheus_client::registry::Registry;

use self::machine::machine;
use super::node::{Runners, Signals};
use crate::config::{self, RunnerConfig, RunnerFlags};
use crate::exit::{Exit, ended};
use crate::world::tokio_runtime::TokioRuntime;
use crate::{open_files, reload, systemd, telemetry};

/// How long the nodes are asked before the operator hears that none answers.
const PATIENCE: Duration = Duration::from_secs(5);
/// The longest that removing its containers may delay the runner's exit.
const STOP_TIME_MAX: Duration = Duration::from_secs(60);

const RUNNER_HELP: &str = "\
Without a subcommand, this starts a runner. It connects to the nodes, and needs no inbound
connections.

Signals:
  SIGTERM, SIGINT  Let running tasks finish for up to drain_on_stop_ms, give the others 30 seconds
                   after their SIGTERM, and exit. Each further signal ends one of those waits.
                   With tasks_on_stop = \"keep\", leave the tasks running for the next start.
  SIGHUP           Reload log_level and log_file, and reopen the log file.

Example:
  bessemer runner --nodes https://mq:8080 --ca-file ca.pem --token-file token --dir data";

#[derive(Debug, clap::Args)]
#[command(after_help = RUNNER_HELP, args_conflicts_with_subcommands = true)]
pub struct RunnerArgs {
    /// `None` starts a runner.
    #[command(subcommand)]
    pub command: Option<RunnerCommand>,
    /// TOML configuration file. Environment variables override it, and flags override both.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    flags: RunnerFlags,
}

pub fn run(args: &RunnerArgs) -> anyhow::Result<()> {
    let (file, flags) = (args.config.clone(), args.flags.clone());
    let load = move || config::load_runner(file.as_deref(), std::env::vars(), &flags);
    let loaded = load()?;
    let config = loaded.config;
    let logging = telemetry::start(config.log_format, &config.log_level, &config.log_file)?;
    let _buffered = stderr::buffer()?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    abort_on_panic();
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let mut registry = Registry::default();
        reload::start(config.clone(), load, logging, &mut registry)?;
        serve(&config, registry).await
    });
    // What still runs has been stopped or is past its time; nothing more may hold the process.
    runtime.shutdown_timeout(Duration::from_millis(500));
    result
}

async fn serve(config: &RunnerConfig, mut registry: Registry) -> anyhow::Result<()> {
    let mut signals = Signals::new()?;
    let calls = calls(config)?;
    let runtime = TokioRuntime::new();
    let heard = Heard::register(&mut registry, runtime.clone());
    let machine = machine(config, &runtime)?;
    let _members = members::follow(config, &calls, machine.settings.api.clone());
    if let Some(containers) = &machine.settings.containers {
        containers.check_nesting(&machine.dir).await.map_err(|why| ended(Exit::Usage, why))?;
    }
    machine.register(&mut registry);
    // Dropped with this function, which ends the door.
    let _ops = ops(config, registry, heard.clone())?;
    let groups = tokio::select! {
        groups = groups(&calls, config) => groups?,
        name = signals.next() => {
            tracing::info!(signal = name, "stopped before any node responded");
            return Ok(());
        }
    };
    let packages = Packages::new(config.data_dir.join("packages"));
    let desks = (0..groups).map(|group| -> Arc<dyn Dispatcher> {
        let remote = Remote::new(calls.clone(), group, machine.runner.clone(), packages.clone());
        Arc::new(Watched { desk: remote, group, heard: heard.clone() })
    });
    let runners = Runners::start(&machine, desks.collect(), &runtime)?;
    tracing::info!(name = %machine.runner, nodes = ?config.nodes.0, "runner started");
    systemd::ready(&format!("started with {} slots", machine.slots));
    let idle = async {
        runners.idle_for(Duration::from_millis(config.idle_exit_ms), &runtime).await;
        tracing::info!(idle_exit_ms = config.idle_exit_ms, "idle; stopping");
        // A task that was assigned just now runs here, however long it takes.
        runners.drain().await;
    };
    tokio::select! {
        () = idle, if config.idle_exit_ms > 0 => {}
        name = signals.next() => {
            tracing::info!(signal = name, "stopping");
            runners.end_tasks(config.drain_on_stop_ms, async {}, &mut signals).await;
        }
    }
    systemd::stopping(STOP_TIME_MAX);
    runners.stop().await;
    runtime.stop();
    tracing::info!("stopped");
    Ok(())
}

/// The way to the nodes, as the bearer of the token.
pub(super) fn calls(config: &RunnerConfig) -> anyhow::Result<Runner> {
    let shown = config.token_file.display();
    let text = crate::text::read_file(&config.token_file)
        .map_err(|e| ended(Exit::Usage, format!("cannot read token_file {shown}: {e}")))?;
    let [token] = crate::text::tokens(&text)[..] else {
        return Err(ended(
            Exit::Usage,
            format!("token_file {shown} must contain exactly one token"),
        ));
    };
    let nodes = config.nodes.0.iter().map(|node| url(node));
    let mut client = Client::builder(nodes, token).timeout(PATIENCE);
    if !config.ca_file.as_os_str().is_empty() {
        client = client.ca_file(&config.ca_file);
    }
    Ok(client.build().map_err(|error| ended(Exit::Usage, error.to_string()))?.runner())
}

/// Asks for the number of groups, until a node tells or refuses.
async fn groups(calls: &Runner, config: &RunnerConfig) -> anyhow::Result<u32> {
    loop {
        match calls.groups().await {
            Ok(groups) => return Ok(groups),
            Err(error) if error.outcome == Outcome::Refused => return Err(refused(&error, config)),
            Err(error) => {
                tracing::warn!(nodes = ?config.nodes.0, %error, "no node is reachable; retrying");
                // An outage of the cluster must not hold up this machine's boot.
                systemd::ready("no node is reachable; retrying");
            }
        }
    }
}

pub(super) fn refused(error: &Error, config: &RunnerConfig) -> anyhow::Error {
    let shown = config.token_file.display();
    match error.code.as_str() {
        "Unauthorized" => ended(
            Exit::Unauthorized,
            format!("the token in {shown} was rejected; add it to the nodes' runner_tokens_file"),
        ),
        "Forbidden" => {
            ended(Exit::Forbidden, format!("the token in {shown} is not a runner token"))
        }
        "TlsFailed" | "TlsRequired" => {
            let nodes = config.nodes.0.join(", ");
            ended(Exit::Unreachable, format!("cannot connect to {nodes}: {}", error.detail))
        }
        _ => ended(Exit::Failure, format!("the cluster rejected this runner: {error}")),
    }
}

/// Opens the door for operators, if it is wanted; it closes when what this gives is dropped.
fn ops(
    config: &RunnerConfig,
    registry: Registry,
    heard: Arc<Heard>,
) -> anyhow::Result<Option<tokio::task::JoinSet<()>>> {
    if config.ops_listen.is_empty() {
        return Ok(None);
    }
    let address = config.ops_listen.parse();
    let address = address.map_err(|_| ended(Exit::Usage, "ops_listen must be IP:PORT"))?;
    bessemer_host::ops::start((address, "ops_listen"), registry, move || heard.lately()).map(Some)
}
