//! The beanstalkd listener: accept, cap, start TLS, drain.
//!
//! Invariants: connections never exceed the cap; every connection's task is awaited or aborted
//! before `serve_beanstalkd` returns.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::{Arc, Once};
use std::time::Duration;

use bessemer_model::{NodeId, ProjectId, Rejection, Role};
use bessemer_seam::cpu::Step;
use bessemer_service::{Service, ServiceError};
use bessemer_tls::Stream;
use bessemer_tls::handshakes::{Ticket, starts_with_tls};
use bessemer_tls::server::Acceptor;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::connection;
use super::counters::Counters;
use crate::client_address::ClientAddress;
use crate::drain::Accepting;
use crate::limits::{BodyReader, HttpOptions};
use crate::metrics::DoorMetrics;
use crate::pipeline::Pipeline;
use crate::respond::Refusal;
use crate::tls;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Settings of a beanstalkd listener.
#[derive(Clone, Debug)]
pub struct BeanstalkdOptions {
    /// The project and role of every client. With `None`, each client must put a login job first.
    pub bound: Option<(ProjectId, Role)>,
    /// If set, every connection must use TLS.
    pub tls: Option<Arc<Acceptor>>,
    /// A larger job gets `JOB_TOO_BIG`.
    pub job_bytes_max: usize,
    /// Total size of the large jobs in flight. A job that does not fit gets `OUT_OF_MEMORY`.
    pub bodies_bytes_max: usize,
    /// A further connection gets `OUT_OF_MEMORY` and is closed.
    pub connections_max: usize,
    /// At shutdown, connections are served for the first half of this time. During the second, each
    /// closes when it is between commands.
    pub drain_timeout: Duration,
    /// May shorten `drain_timeout`.
    pub drain_limit: crate::DrainLimit,
    /// For `stats`.
    pub node: NodeId,
    /// For `stats`.
    pub hostname: String,
}

/// What the connections of a listener share.
pub(super) struct Listener {
    pub pipeline: Arc<Pipeline>,
    pub options: BeanstalkdOptions,
    pub counters: Counters,
    pub started: Instant,
    missing_project_logged: Once,
}

impl Listener {
    /// Logs once that the bound project does not exist, because clients see only `DRAINING`.
    pub fn warn_of_missing_project(&self, refusal: &Refusal) {
        let Some((project, _)) = &self.options.bound else { return };
        if let Refusal::Service(ServiceError::Rejected(Rejection::ProjectMissing { .. })) = refusal
        {
            self.missing_project_logged.call_once(|| {
                tracing::warn!(
                    project = project.as_str(),
                    "beanstalkd_project is not the id of a project, so clients get DRAINING. \
                     `bessemer project list` shows the ids"
                );
            });
        }
    }
}

/// Serves the beanstalkd protocol on `socket` until `shutdown` completes, and then drains for at
/// most `drain_timeout` and a quarter.
pub async fn serve_beanstalkd(
    socket: TcpListener,
    service: Arc<Service>,
    metrics: Arc<DoorMetrics>,
    options: BeanstalkdOptions,
    shutdown: impl Future<Output = ()> + Send,
) {
    let bodies = BodyReader::new(Arc::new(HttpOptions {
        request_bytes_max: options.job_bytes_max,
        bodies_bytes_max: options.bodies_bytes_max,
        ..HttpOptions::default()
    }))
    .admitting_at_shutdown();
    let listener = Arc::new(Listener {
        pipeline: Pipeline::new(service.clone(), metrics.clone(), Arc::new(bodies)),
        options,
        counters: Counters::default(),
        started: Instant::now(),
        missing_project_logged: Once::new(),
    });
    let options = &listener.options;
    let mut connections = JoinSet::new();
    let mut handshakes = tls::handshakes(options.connections_max.max(2));
    let mut socket = Accepting::new(socket, shutdown);
    loop {
        metrics.beanstalkd.connections.set(connections.len() as i64);
        let accepted = tokio::select! {
            biased;
            Some(_) = connections.join_next() => continue,
            accepted = socket.next() => accepted,
        };
        let Some(accepted) = accepted else { break };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a beanstalkd connection");
                sleep(Duration::from_millis(10)).await;
                continue;
            }
        };
        if connections.len() >= options.connections_max {
            metrics.beanstalkd.refused.inc();
            if options.tls.is_none() {
                // Tokio would not write before its next poll of the new socket.
                let _ = stream.into_std().and_then(|mut it| it.write_all(b"OUT_OF_MEMORY\r\n"));
            }
            continue;
        }
        // A failure costs only latency.
        let _ = stream.set_nodelay(true);
        let ticket = match options.tls {
            Some(_) => Some(handshakes.admit().await),
            None => None,
        };
        let served = Box::pin(serve(listener.clone(), stream, address, ticket));
        connections.spawn(async move { Step::Parse.during(served).await });
    }
    drop(socket);
    let timeout = options.drain_limit.apply(options.drain_timeout);
    service.drain();
    let connections = listener.pipeline.drain.run(&mut connections, timeout / 2, timeout).await;
    if connections > 0 {
        tracing::warn!(connections, "beanstalkd connections were cut at shutdown");
    }
    metrics.beanstalkd.connections.set(0);
}

async fn serve(
    listener: Arc<Listener>,
    socket: TcpStream,
    address: SocketAddr,
    ticket: Option<Ticket>,
) {
    let stream = match listener.options.tls.as_deref().zip(ticket) {
        // Boxed, so that the connection's task does not keep the handshake's memory.
        Some((tls, ticket)) => Box::pin(handshake(tls, ticket, socket, address)).await,
        None => Some(Stream::Clear(socket)),
    };
    if let Some(stream) = stream {
        connection::serve(&listener, stream, ClientAddress::new(address)).await;
    }
}

async fn handshake(
    tls: &Acceptor,
    ticket: Ticket,
    socket: TcpStream,
    address: SocketAddr,
) -> Option<Stream> {
    let accept = async {
        match starts_with_tls(&socket).await {
            Some(_) => tls.accept(socket).await.map(Some),
            // A health check.
            None => Ok(None),
        }
    };
    let accepted = ticket.run(HANDSHAKE_TIMEOUT, accept).await;
    let stream = accepted.inspect_err(|failure| tls.failures().report(address, failure)).ok()?;
    stream.filter(Stream::is_tls)
}
