//! `bessemer node`: one node of a cluster, until a signal or a failure ends it.
//!
//! Not here: start and stop order inside the node (crate `node`), opening its files (`open.rs`).
//! Invariants: once its tasks have ended, SIGTERM ends the process within its `drain_times` and a
//! second; a failure that leaves the state in doubt ends it at once, by abort, whatever else runs.

mod backups;
mod beanstalkd;
mod durable_end;
mod egress_metrics;
mod encryption_keys;
mod handler_metrics;
mod metrics;
pub mod offline;
pub mod open;
mod otlp;
mod package_metrics;
mod push;
mod runner_tokens;
mod runners;
mod signals;
mod stop;
mod tls;
mod tunnels;

pub use runners::{MACHINE_LABEL, Machine, Runners, settings_of};
pub use signals::{Signals, signaled};

use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bessemer_gateway::{
    ConsoleOptions, DoorMetrics, DrainLimit, HttpOptions, OpsHandles, serve_beanstalkd, serve_http,
    serve_ops,
};
use bessemer_host::{abort_on_panic, fatal};
use bessemer_model::ClusterVersion;
use bessemer_node::{Node, NodeOptions};
use bessemer_replica::ReplicaOptions;
use bessemer_seam::consensus::Member;
use bessemer_service::{BackupOptions, Options as ServiceOptions, Service, ServiceError};
use bessemer_transport::listener;
use bessemer_transport::tcp_net::TcpNet;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::sync::watch;

use self::open::Opened;
use self::otlp::SpanExport;
use self::tunnels::Tunnels;
use super::doctor::NodeExaminer;
use crate::config::{self, NodeConfig, NodeFlags};
use crate::exit::{Exit, ended};
use crate::open_files::Budget;
use crate::world::log_driver::LogDriver;
use crate::world::real::RealWorld;
use crate::world::tokio_runtime::{TokioRuntime, with_threads};
use crate::{reload, systemd, telemetry};

const NODE_HELP: &str = "\
Signals:
  SIGTERM, SIGINT  Transfer leadership, let running tasks finish for up to drain_on_stop_ms, and
                   give the others 30 seconds after their SIGTERM. Then report not ready for
                   drain_delay_ms, flush and exit. Each further signal ends one wait for tasks,
                   and the delay.
  SIGHUP           Reload the configuration and reopen the log file.

Examples:
  bessemer node --config /etc/bessemer.toml
  bessemer node --config /etc/bessemer.toml --log-level debug";

#[derive(Debug, clap::Args)]
#[command(after_help = NODE_HELP)]
pub struct NodeArgs {
    /// TOML configuration file. Environment variables override it, and flags override both.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Abort when standard input is closed, so that the node does not outlive its supervisor.
    #[arg(long, hide = true)]
    end_with_input: bool,
    #[command(flatten)]
    flags: NodeFlags,
}

pub fn run(args: &NodeArgs) -> anyhow::Result<()> {
    let (file, flags) = (args.config.clone(), args.flags.clone());
    let load = move || config::load(file.as_deref(), std::env::vars(), &flags);
    let loaded = load()?;
    let config = loaded.config;
    let logging = telemetry::start(config.log_format, &config.log_level, &config.log_file)?;
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    if args.end_with_input {
        end_with_input()?;
    }
    abort_on_panic();
    let runtime = with_threads(config.threads)?;
    let result = runtime.block_on(async {
        let mut registry = Registry::default();
        let config = reload::start(config, load.clone(), logging, &mut registry)?;
        let examiner = NodeExaminer::new(config.clone(), args.config.clone(), load);
        serve(config, registry, examiner).await
    });
    // What still runs has been stopped or is past its time; nothing more may hold the process.
    runtime.shutdown_timeout(Duration::from_millis(500));
    result
}

async fn serve(
    config: watch::Receiver<NodeConfig>,
    registry: Registry,
    examiner: NodeExaminer,
) -> anyhow::Result<()> {
    let mut signals = Signals::new()?;
    let starting = Running::start(config.clone(), registry, examiner);
    let running = tokio::select! {
        running = starting => running?,
        name = signals.next() => {
            // Replay can be interrupted at any point: nothing is acknowledged yet.
            tracing::info!(signal = name, "stopped while starting");
            return Ok(());
        }
    };
    // Not the same as `/readyz`: the first node of a cluster must start without a quorum.
    systemd::ready(&format!("listening on {}", config.borrow().http_listen));
    let cause = tokio::select! {
        name = signals.next() => Ok(name),
        failure = running.failed() => Err(failure),
    };
    match cause {
        Ok(name) => {
            let config = config.borrow().clone();
            tracing::info!(signal = name, "stopping");
            stop::drain(running, &config, signals).await;
            tracing::info!("stopped");
            Ok(())
        }
        Err(failure) => fatal(&failure),
    }
}

/// Everything that runs in a node's process.
struct Running {
    node: Node<RealWorld>,
    runtime: Arc<TokioRuntime>,
    driver: LogDriver,
    end_recorder: durable_end::EndRecorder,
    /// Set once, by the log's threads.
    log_failed: watch::Receiver<Option<String>>,
    /// Set true to close the doors for clients, then the one for operators.
    http_stop: watch::Sender<bool>,
    drain_limit: DrainLimit,
    ops_stop: watch::Sender<bool>,
    http: tokio::task::JoinHandle<()>,
    beanstalkd: Option<tokio::task::JoinHandle<()>>,
    ops: tokio::task::JoinHandle<()>,
    runners: Runners,
    tunnels: Arc<Tunnels>,
    spans: SpanExport,
    /// The directory is this process's until here.
    _boot: bessemer_storage::Boot,
}

impl Running {
    async fn start(
        reloaded: watch::Receiver<NodeConfig>,
        mut registry: Registry,
        examiner: NodeExaminer,
    ) -> anyhow::Result<Running> {
        let config = &reloaded.borrow().clone();
        runners::check_container(config).await?;
        let files = Budget::of_process(config);
        let runtime = TokioRuntime::new();
        let (tls, certificates) = tls::start(&reloaded, &runtime, &mut registry)?;
        let net = TcpNet::bind(config.peer_listen, tls.peers).await;
        let net = net.map_err(|e| in_use(e, "peer_listen"))?;
        let ops_listener = listen(config.ops_listen, "ops_listen")?;
        let beanstalkd = beanstalkd::bind(config)?;
        let Opened { boot, log, end_recorder, states } = open::open(config, files).await?;
        tracing::info!(
            node = config.node_id,
            cluster = config.cluster_id,
            version = crate::cli::VERSION,
            boot = boot.count.0,
            peers = %net.local_address(),
            "starting"
        );
        let (log_failure, log_failed) = watch::channel(None);
        let driver = LogDriver::start(&log, move |error| {
            log_failure.send_replace(Some(error.to_string()));
        })
        .context("cannot start the Raft log threads")?;
        let world = RealWorld::new(runtime.clone(), net.clone());
        let options = options(config, &boot);
        let current = states.iter().map(bessemer_storage::RocksStore::current).collect();
        let node = Node::start(world, options, log.clone(), states)
            .await
            .map_err(|e| ended(Exit::Fatal, format!("cannot start: {e}")))?;
        tokio::spawn(warn_if_unserved(node.service().clone()));
        runner_tokens::follow(reloaded.clone(), node.service(), &runtime)?;
        encryption_keys::follow(reloaded, node.service(), &runtime, &mut registry)?;
        push::start(config, files, node.service(), &mut registry)?;
        let spans = SpanExport::start(config, node.service(), &mut registry)?;
        backups::start(config, node.service(), &runtime, &mut registry)?;
        certificates.publish(node.service().clone(), &runtime);
        let http_listener = listen(config.http_listen, "http_listen")?;
        let doors = DoorMetrics::register(&mut registry);
        metrics::register(
            &mut registry,
            log,
            current,
            node.replicas().to_vec(),
            node.service().clone(),
        );
        let (machine, desks) = runners::of_node(config, &node, &runtime)?;
        machine.register(&mut registry);
        let tunnels = Tunnels::start(
            (bessemer_model::NodeId(config.node_id), node.service().clone()),
            net,
            machine.egress.clone(),
            files.tunnel_files_max,
            &mut registry,
        );
        let examiner = Some(examiner.with_machine(&machine));
        let (http_stop, http_stopped) = watch::channel(false);
        let (ops_stop, ops_stopped) = watch::channel(false);
        let options = http_options(config, files)?;
        let drain_limit = options.drain_limit.clone();
        let beanstalkd = beanstalkd.map(|listener| {
            let options = beanstalkd::options(config, files, &tls.api, drain_limit.clone());
            let (service, stopped) = (node.service().clone(), until_true(http_stopped.clone()));
            tokio::spawn(serve_beanstalkd(listener, service, doors.clone(), options, stopped))
        });
        let http = tokio::spawn(serve_http(
            http_listener,
            node.service().clone(),
            doors.clone(),
            HttpOptions { tls: tls.api, examiner, tunnels: Some(tunnels.clone()), ..options },
            until_true(http_stopped),
        ));
        let handles = OpsHandles {
            service: node.service().clone(),
            metrics: doors,
            registry: Arc::new(registry),
            tls: tls.ops,
        };
        let ops = tokio::spawn(serve_ops(ops_listener, handles, until_true(ops_stopped)));
        let runners = Runners::start(&machine, desks, &runtime)?;
        tracing::info!(
            http = %config.http_listen,
            ops = %config.ops_listen,
            beanstalkd = config.beanstalkd_address().map(tracing::field::display),
            "serving"
        );
        Ok(Running {
            node,
            runtime,
            driver,
            end_recorder,
            log_failed,
            http_stop,
            drain_limit,
            ops_stop,
            http,
            beanstalkd,
            ops,
            runners,
            tunnels,
            spans,
            _boot: boot,
        })
    }

    /// Completes with the cause when the node cannot go on.
    async fn failed(&self) -> String {
        let mut log_failed = self.log_failed.clone();
        let log_failed = async move {
            match log_failed.wait_for(Option::is_some).await {
                Ok(error) => error.clone().unwrap_or_default(),
                // The threads ended without an error: they were stopped.
                Err(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            error = log_failed => error,
            error = self.node.failed() => error,
        }
    }
}

/// Logs why the node refuses clients, as soon as it knows the cluster's version.
async fn warn_if_unserved(service: Arc<Service>) {
    while !service.shutting_down() {
        match service.require_version(None, ClusterVersion::OLDEST_SERVED).await {
            Ok(()) => return,
            Err(ServiceError::Rejected(why)) => return tracing::error!("{why}"),
            Err(_) => tokio::time::sleep(Duration::from_secs(1)).await,
        }
    }
}

fn options(config: &NodeConfig, boot: &bessemer_storage::Boot) -> NodeOptions {
    let node = bessemer_model::NodeId(config.node_id);
    let mut replica = ReplicaOptions::new(node, config.cluster_name(), boot.count, boot.data)
        .with_election_timeout(config.election_ms_min, config.election_ms_max);
    let [peer, http] = config.own_addresses();
    (replica.peer_address, replica.http_address) = (Some(peer), Some(http));
    replica.heartbeat_interval_ms = config.heartbeat_ms;
    replica.policy = config.policy();
    replica.log_bytes_max = config.log_bytes_max;
    replica.project_posts_per_s_max = config.project_posts_per_s_max;
    replica.shutdown_ms_max = stop::REPLICA_STOP_MS;
    let service = ServiceOptions {
        admin_token: config.admin_tokens().next().map(str::to_owned),
        patience: Duration::from_millis(config.request_wait_ms_max),
        backups: BackupOptions {
            cluster_id: config.cluster_id.clone(),
            bytes_per_s_max: config.backup_bytes_per_s_max,
            recipients: config.backup_recipients.clone(),
        },
        exports_spans: config.exports_spans(),
        series_limits: config.series_limits(),
        sign_in: config.sign_in_policy(),
        ..ServiceOptions::default()
    };
    let members: Vec<Member> = config.members.iter().map(config::MemberConfig::voter).collect();
    NodeOptions { replica, service, members: (!members.is_empty()).then_some(members) }
}

fn http_options(config: &NodeConfig, files: Budget) -> anyhow::Result<HttpOptions> {
    let provider = config.identity_provider().map_err(|why| ended(Exit::Usage, why))?;
    let (default, given) =
        (HttpOptions::default(), Some(config.request_bytes_max).filter(|bytes| *bytes > 0));
    Ok(HttpOptions {
        request_bytes_max: given.unwrap_or(default.request_bytes_max),
        task_request_bytes_max: given.unwrap_or(default.task_request_bytes_max),
        bodies_bytes_max: config.bodies_bytes_max,
        connections_max: files.connections_max,
        drain_timeout: stop::HTTP_DRAIN,
        spool_dir: config.data_dir.clone(),
        console: config.console.then(|| ConsoleOptions {
            assets: bessemer_console::ASSETS,
            cluster_id: config.cluster_id.clone(),
            provider,
        }),
        ..default
    })
}

pub fn listen(address: std::net::SocketAddr, key: &str) -> anyhow::Result<TcpListener> {
    listener::bind(address).map_err(|e| in_use(e, &format!("{key} {address}")))
}

fn in_use(error: std::io::Error, what: &str) -> anyhow::Error {
    ended(Exit::Usage, format!("cannot listen on {what}: {error}"))
}

async fn until_true(mut stop: watch::Receiver<bool>) {
    // An error means that the sender is gone: the same as stopped.
    let _stopped = stop.wait_for(|stop| *stop).await;
}

/// Ends the process once standard input is closed, as a crash would: what is durable stays.
fn end_with_input() -> anyhow::Result<()> {
    let wait = || {
        let mut input = std::io::stdin().lock();
        let mut byte = [0u8];
        while input.read(&mut byte).is_ok_and(|count| count > 0) {}
        tracing::error!("the supervisor exited; aborting");
        std::process::abort();
    };
    std::thread::Builder::new().name("end-with-input".to_owned()).spawn(wait)?;
    Ok(())
}
