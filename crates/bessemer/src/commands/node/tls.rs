//! Applies a node's TLS settings to its listeners, follows their files, and exports their metrics.
//!
//! Invariants: invalid files change nothing and are logged once; without SIGHUP, files are applied
//! only after two equal reads, so that a write in progress is not.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bessemer_seam::runtime::Runtime;
use bessemer_service::Service;
use bessemer_tls::handshakes::Failures;
use bessemer_tls::server::Acceptor;
use bessemer_transport::greeting::PeerKeys;
use bessemer_transport::security::Security;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use crate::config::NodeConfig;
use crate::config::tls::{ClientFiles, Expiry, PeerFiles};
use crate::exit::{Exit, ended};
use crate::world::tokio_runtime::TokioRuntime;

const POLL_PERIOD: Duration = Duration::from_secs(1);

/// The TLS state of the three listeners.
#[derive(Clone)]
pub struct Listeners {
    pub api: Arc<Acceptor>,
    pub ops: Arc<Acceptor>,
    pub peers: Arc<Security>,
}

/// One set of files that is applied as a whole.
trait Files: Clone + PartialEq + Send + 'static {
    /// The metric's label.
    const LISTENER: &str;

    fn read(config: &NodeConfig) -> Self;

    /// Changes nothing if it fails. Only a reload logs warnings: at start, loading the
    /// configuration has done so.
    fn apply(&self, listeners: &Listeners, is_reload: bool) -> Result<Vec<Expiry>, String>;
}

impl Files for ClientFiles {
    const LISTENER: &str = "client";

    fn read(config: &NodeConfig) -> Self {
        ClientFiles::read(config)
    }

    fn apply(&self, listeners: &Listeners, is_reload: bool) -> Result<Vec<Expiry>, String> {
        let checked = self.check()?;
        if is_reload {
            checked.check_usage()?;
            log_warnings(&checked.warnings);
        }
        listeners.api.configure(checked.settings.as_ref(), self.allow_plaintext);
        listeners.ops.configure(checked.settings.as_ref().filter(|_| self.ops_tls), false);
        Ok(checked.expiries)
    }
}

impl Files for PeerFiles {
    const LISTENER: &str = "peer";

    fn read(config: &NodeConfig) -> Self {
        PeerFiles::read(config)
    }

    fn apply(&self, listeners: &Listeners, is_reload: bool) -> Result<Vec<Expiry>, String> {
        let checked = self.check()?;
        if is_reload {
            log_warnings(&checked.warnings);
        }
        listeners.peers.set_policy(checked.settings);
        Ok(checked.expiries)
    }
}

fn log_warnings(warnings: &[String]) {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
}

/// What the metrics show of one set of files.
struct Status {
    listener: &'static str,
    expiries: Vec<Expiry>,
    /// Why the files on disk are not in use.
    error: Option<String>,
}

/// Applies the files, and follows them until `runtime` stops. Refuses invalid files with
/// `Exit::Usage`.
pub fn start(
    config: &watch::Receiver<NodeConfig>,
    runtime: &Arc<TokioRuntime>,
    registry: &mut Registry,
) -> anyhow::Result<(Listeners, Certificates)> {
    let peers = Security::new(PeerKeys::of(config.borrow().admin_tokens()));
    let listeners = Listeners { api: Acceptor::api(), ops: Acceptor::ops(), peers };
    let statuses = [
        follow::<ClientFiles>(config.clone(), &listeners, runtime)?,
        follow::<PeerFiles>(config.clone(), &listeners, runtime)?,
    ];
    let certificates = Certificates(statuses.clone());
    registry.register_collector(Box::new(Metrics { listeners: listeners.clone(), statuses }));
    Ok((listeners, certificates))
}

/// The certificates in use.
pub struct Certificates([watch::Receiver<Status>; 2]);

impl Certificates {
    /// Keeps the node's published problems current, until `runtime` stops.
    pub fn publish(self, service: Arc<Service>, runtime: &Arc<TokioRuntime>) {
        let clock = runtime.clone();
        runtime.spawn(Box::pin(async move {
            loop {
                let mut warnings = Vec::new();
                for status in &self.0 {
                    warnings.extend(status.borrow().expiries.iter().filter_map(Expiry::warning));
                }
                service.publish_node_problems(&warnings);
                clock.sleep(POLL_PERIOD).await;
            }
        }));
    }
}

fn follow<F: Files>(
    mut config: watch::Receiver<NodeConfig>,
    listeners: &Listeners,
    runtime: &Arc<TokioRuntime>,
) -> anyhow::Result<watch::Receiver<Status>> {
    let files = F::read(&config.borrow_and_update());
    let expiries = files.apply(listeners, false).map_err(|why| ended(Exit::Usage, why))?;
    // Loading the configuration has logged these.
    let warned = expiries.iter().filter_map(Expiry::warning).collect();
    let (status, receiver) =
        watch::channel(Status { listener: F::LISTENER, expiries, error: None });
    let listeners = listeners.clone();
    let mut follower = Follower { listeners, applied: files.clone(), seen: files, status, warned };
    let clock = runtime.clone();
    runtime.spawn(Box::pin(async move {
        loop {
            let is_hangup = tokio::select! {
                () = clock.sleep(POLL_PERIOD) => false,
                Ok(()) = config.changed() => true,
            };
            let config = config.borrow().clone();
            // A stalled file system must not block the threads that serve clients.
            let Ok(files) = tokio::task::spawn_blocking(move || F::read(&config)).await else {
                return;
            };
            follower.update(files, is_hangup);
            follower.warn_of_expiry();
        }
    }));
    Ok(receiver)
}

struct Follower<F> {
    listeners: Listeners,
    applied: F,
    /// The previous read.
    seen: F,
    status: watch::Sender<Status>,
    warned: Vec<String>,
}

impl<F: Files> Follower<F> {
    fn update(&mut self, files: F, is_hangup: bool) {
        let is_stable = std::mem::replace(&mut self.seen, files) == self.seen;
        if !is_stable && !is_hangup {
            return;
        }
        let listener = F::LISTENER;
        if self.seen == self.applied {
            return self.status.send_modify(|status| status.error = None);
        }
        // Invalid files are tried again on every read: a certificate can become valid with time.
        match self.seen.apply(&self.listeners, true) {
            Ok(expiries) => {
                self.applied = self.seen.clone();
                self.status.send_replace(Status { listener, expiries, error: None });
                tracing::info!(listener, "TLS settings reloaded");
            }
            Err(why) if self.status.borrow().error.as_ref() == Some(&why) => {}
            Err(why) => {
                tracing::error!(
                    listener,
                    "TLS settings not reloaded; keeping the previous ones: {why}"
                );
                self.status.send_modify(|status| status.error = Some(why));
            }
        }
    }

    fn warn_of_expiry(&mut self) {
        let warnings = self.status.borrow().expiries.iter().filter_map(Expiry::warning).collect();
        let previous = std::mem::replace(&mut self.warned, warnings);
        for warning in self.warned.iter().filter(|warning| !previous.contains(warning)) {
            tracing::warn!("{warning}");
        }
    }
}

struct Metrics {
    listeners: Listeners,
    statuses: [watch::Receiver<Status>; 2],
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let Listeners { api, ops, peers } = &self.listeners;
        let statuses = self.statuses.each_ref().map(watch::Receiver::borrow);
        let expiries = statuses.iter().flat_map(|status| &status.expiries);
        gauges(
            &mut encoder,
            "bessemer_tls_certificate_expiry_timestamp_seconds",
            "Unix time at which a certificate in use expires: client, peer, client_ca or peer_ca",
            "certificate",
            expiries.map(|expiry| (expiry.certificate, expiry.unix_s)),
        )?;
        gauges(
            &mut encoder,
            "bessemer_tls_last_reload_successful",
            "0 while a listener's certificate files are invalid and the previous ones stay in use",
            "listener",
            statuses.iter().map(|status| (status.listener, status.error.is_none().into())),
        )?;
        gauges(
            &mut encoder,
            "bessemer_peer_connections",
            "Open connections to and from other nodes, by transport: tls or plaintext",
            "transport",
            [("tls", true), ("plaintext", false)]
                .map(|(label, is_tls)| (label, peers.connections(is_tls) as i64)),
        )?;
        failures(&mut encoder, [api.failures(), ops.failures(), peers.failures()])
    }
}

fn gauges(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    label: &str,
    values: impl IntoIterator<Item = (&'static str, i64)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    values.into_iter().try_for_each(|(which, value)| {
        family.encode_family(&[(label, which)])?.encode_gauge(&value)
    })
}

fn failures(encoder: &mut DescriptorEncoder, listeners: [&Arc<Failures>; 3]) -> fmt::Result {
    let mut family = encoder.encode_descriptor(
        "bessemer_tls_handshake_failures",
        "Failed handshakes, by listener and reason: plaintext, timeout, certificate or other",
        None,
        MetricType::Counter,
    )?;
    for failures in listeners {
        for (reason, count) in failures.counts() {
            let labels = [("listener", failures.listener()), ("reason", reason)];
            ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}
