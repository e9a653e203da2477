//! `bessemer worker`: a runner for one application, in that application's own environment.
//!
//! It uses deploy's plan to register (crate `cli`), and a runner's pool for its processes.
//! Invariants: it joins only when its processes are ready; none of them outlives it; an unavailable
//! cluster never ends it.

mod application;
pub mod attach;
mod celery;
mod cluster;
mod describe;
mod egress;
mod generation;
mod health;
mod hello;
mod init;
mod offer;
mod output;
mod parent;
mod scratch;
mod signals;
mod start;
mod watch;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bessemer_connection::access::Access;
use bessemer_host::telemetry::LogFormat;
use bessemer_host::tokio_runtime::TokioRuntime;
use bessemer_host::{abort_on_panic, stderr, systemd, telemetry};
use bessemer_model::limits::{INSTANCE_CONCURRENCY_MAX, RUNNER_SLOTS_MAX};
use bessemer_model::work::grace::GRACE_MAX;

use self::celery::CeleryArgs;
use self::cluster::Cluster;
use self::egress::Egress;
use self::generation::{Failure, Generation};
use self::health::Health;
use self::output::{Printer, status};
use self::signals::Signals;
use self::watch::Watcher;
use crate::application::ApplicationArgs;

/// How long running tasks may delay a reload.
const RELOAD_DRAIN_MAX: Duration = Duration::from_secs(5);
/// After a drain, for the exit of the processes and for handing back the unfinished tasks.
const EXIT_TIME_MAX: Duration = Duration::from_secs(20);

const HELP: &str = "\
Tasks are not isolated from the worker: they have its user, files, variables and token.

Signals:
  SIGTERM, SIGINT  Take no more tasks, and exit when the running ones have ended. A second signal
                   stops them, and they run again on another worker unless they are at_most_once.

Examples:
  bessemer worker shop.tasks --processes 4 --threads 8
  bessemer worker tasks.mjs --reload
  bessemer worker -- node dist/main.js
  bessemer worker --celery shop.celery:app -Q celery,mail -c 4 --beat";

/// Run an application's jobs, in this directory and with its own environment.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct WorkerArgs {
    #[command(flatten)]
    application: ApplicationArgs,
    /// Processes of the application. Default: one per CPU, up to 8.
    #[arg(short = 'c', long, visible_alias = "concurrency", value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(RUNNER_SLOTS_MAX)))]
    processes: Option<u32>,
    /// Tasks that each process runs at once, on threads or on its event loop. A function's own
    /// instance_concurrency takes precedence. Default: 1, or what a command announces.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(INSTANCE_CONCURRENCY_MAX)))]
    threads: Option<u32>,
    /// Import a Python application once, in a lasting parent process, and fork the processes from
    /// it. Celery's prefork pool always does so.
    #[arg(long)]
    preload: bool,
    /// Replace a process after this many tasks. 0 disables the limit.
    #[arg(long, value_name = "COUNT")]
    max_tasks_per_child: Option<u64>,
    /// Replace a process whose resident memory exceeds this after a task. 0 disables the limit.
    #[arg(long, value_name = "KIB")]
    max_memory_per_child: Option<u64>,
    /// Pools to take tasks from. Default: "default", and all that the application names.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pools: Vec<String>,
    /// Restart when a source file or the manifest changes. Implies --apply.
    #[arg(long)]
    reload: bool,
    /// Seconds that running tasks get after SIGTERM. Default: until they end.
    #[arg(long, value_name = "SECS")]
    drain_secs: Option<u32>,
    /// Seconds that tasks keep running after the worker has lost its lease, unless their function
    /// has a disconnect_grace. Tasks of a dead worker rerun that much later. Default: the time that
    /// the task has run, from 60 to 600, and 600 with at_most_once.
    #[arg(long, value_name = "SECS", value_parser = clap::value_parser!(u64).range(..=GRACE_MAX.0 / 1000))]
    disconnect_grace_secs: Option<u64>,
    /// Seconds that a process may take to import the modules, or a command to call `serve`.
    #[arg(long, value_name = "SECS", default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    start_timeout_secs: u32,
    /// Listen address for /livez, /readyz and /metrics.
    #[arg(long, env = "BESSEMER_OPS_LISTEN", value_name = "IP:PORT")]
    ops_listen: Option<SocketAddr>,
    /// Start no worker. Exit with 0 if the one at --ops-listen is ready, and otherwise with 1.
    #[arg(long, requires = "ops_listen")]
    check: bool,
    /// For tests: how long a release or a function must lack workers before it loses what it owns.
    #[arg(long, hide = true, value_name = "SECS", default_value_t = 600, value_parser = clap::value_parser!(u64).range(1..))]
    rollback_after_secs: u64,
    /// Be the command that stands in for an attached process, which is behind this socket.
    #[arg(long, hide = true, value_name = "PATH")]
    relay: Option<PathBuf>,
    /// Be the child process with which a worker tests the capture of connections.
    #[arg(long, hide = true)]
    probe_capture: bool,
    #[command(flatten)]
    celery_options: CeleryArgs,
    #[command(flatten)]
    access: Access,
}

/// What outlasts a reload.
struct Worker<'a> {
    args: &'a WorkerArgs,
    cluster: Cluster,
    runtime: Arc<TokioRuntime>,
    health: Health,
    printer: Printer,
    egress: Arc<Egress>,
    shim: PathBuf,
}

/// Returns the path of a program that acts as the shim when its first argument is `shim`.
pub type FindShim = fn() -> anyhow::Result<PathBuf>;

pub fn run(args: &WorkerArgs, shim: FindShim) -> anyhow::Result<()> {
    if let Some(socket) = &args.relay {
        return attach::relay(socket);
    }
    if args.probe_capture {
        return egress::answer_probe();
    }
    let format = if args.access.json { LogFormat::Json } else { LogFormat::Text };
    let _logging = telemetry::start(format, "warn,bessemer_remote=info", Path::new(""))?;
    // Process 1 only supervises a worker, which buffers its own output.
    let _buffered = if std::process::id() == 1 { None } else { stderr::buffer()? };
    abort_on_panic();
    // It only passes messages on, and shares its CPUs with the application.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = match args.ops_listen.filter(|_| args.check) {
        Some(address) => runtime.block_on(health::check(address)),
        None if std::process::id() == 1 => runtime.block_on(init::supervise()),
        None => runtime.block_on(serve(args, shim)),
    };
    runtime.shutdown_timeout(Duration::from_millis(500));
    result
}

async fn serve(args: &WorkerArgs, shim: FindShim) -> anyhow::Result<()> {
    let (mut signals, runtime) = (Signals::new()?, TokioRuntime::new());
    let health = Health::start(args.ops_listen, runtime.clone())?;
    let cluster = tokio::select! {
        cluster = Cluster::connect(&args.access) => cluster?,
        () = signals.next() => return Ok(()),
    };
    let (printer, shim) = (Printer::start(args.access.json)?, shim()?);
    let (egress, _tasks) = Egress::start(&cluster, runtime.clone(), health.egress.clone())?;
    let worker = Worker { args, cluster, runtime, health, printer, egress, shim };
    let result = worker.work(&mut signals).await;
    worker.runtime.stop();
    worker.printer.flush().await;
    result
}

fn announce_stop(drain_secs: Option<u32>) {
    status("waiting for running tasks; a second signal stops them");
    // Without --drain-secs, the unit's `TimeoutStopSec` is the only limit.
    let stop_max = drain_secs.map(|secs| Duration::from_secs(secs.into()) + EXIT_TIME_MAX);
    systemd::stopping(stop_max.unwrap_or_default());
}

impl Worker<'_> {
    async fn work(&self, signals: &mut Signals) -> anyhow::Result<()> {
        let WorkerArgs { application, reload, drain_secs, .. } = self.args;
        let drain_max = drain_secs.map_or(Duration::MAX, |secs| Duration::from_secs(secs.into()));
        loop {
            let watcher = Watcher::new(reload.then(|| application.manifest_path()));
            let started = tokio::select! {
                started = Generation::start(self) => started,
                () = watcher.changed() => continue,
                () = signals.next() => return Ok(()),
            };
            let mut generation = match started {
                Ok(generation) => generation,
                Err(error) if *reload => {
                    status(&format!("error: {error:#}\nwaiting for a file to change"));
                    tokio::select! {
                        () = watcher.changed() => continue,
                        () = signals.next() => return Ok(()),
                    }
                }
                Err(error) => return Err(error),
            };
            let (wait, mut end) = tokio::select! {
                failure = generation.serve(&self.health) => match failure {
                    Failure::Cluster(error) => (Duration::ZERO, Some(Err(error))),
                    Failure::Application(error) => {
                        status(&format!("{error}; waiting for running tasks"));
                        (drain_max, Some(Err(error)))
                    }
                },
                () = watcher.changed() => {
                    status("a file has changed; reloading");
                    (drain_max.min(RELOAD_DRAIN_MAX), None)
                }
                () = self.egress.outdated() => {
                    status(
                        "the project's egress settings have changed; replacing the processes when \
                         the running tasks have finished",
                    );
                    (Duration::MAX, None)
                }
                () = signals.next() => {
                    announce_stop(*drain_secs);
                    (drain_max, Some(Ok(())))
                }
            };
            self.health.set_serving(false);
            let signal = signals.name();
            tokio::select! {
                () = generation.drain(wait, signal) => {}
                () = signals.next() => {
                    // The first signal during a restart lets the tasks finish, as at any other time.
                    if end.is_none() && wait == Duration::MAX {
                        announce_stop(*drain_secs);
                        tokio::select! {
                            () = generation.drain(drain_max, signals.name()) => {}
                            () = signals.next() => {}
                        }
                    }
                    end = end.or(Some(Ok(())));
                }
            }
            generation.stop().await;
            if let Some(end) = end {
                return end;
            }
        }
    }
}
