//! The `Outbound` of a real node, on hyper's pooled client.
//!
//! A request first tries the pool. If the pool is full, or a pooled connection turns out to be
//! closed, it is sent on a connection of its own. So at most `pooled_max` sockets are open beyond
//! those of the requests in flight.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_model::egress::{EgressRules, Ipv4Net};
use bessemer_model::push::AttemptResult;
use bessemer_seam::BoxFuture;
use bessemer_seam::outbound::{Outbound, OutboundRequest};
use bessemer_tls::web::WebTls;
use bytes::Bytes;
use http_body_util::Full;
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::address::AddressPolicy;
use crate::connector::{ASKER, Asker, ConnectError, Connector, causes};
use crate::destinations::Destinations;
use crate::request::Prepared;
use crate::resolver::{Resolver, system_lookup};
use crate::response::{self, one_line};
use crate::socket::SocketHandle;

/// Limits a response's status line and headers.
const HEAD_BYTES_MAX: usize = 32 << 10;
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// A request that is returned unsent takes this long, or its timeout, since it is repeated at once.
const UNSENT_PAUSE: Duration = Duration::from_secs(1);
/// Beyond this many combinations of source and rules, the oldest loses its pooled connections.
const POOLS_MAX: usize = 512;

#[derive(Clone, Debug)]
pub struct OutboundOptions {
    pub policy: AddressPolicy,
    /// Reachable only for projects with a rule that allows them.
    pub private_networks: Vec<Ipv4Net>,
    /// PEM file with CAs to trust besides the system's.
    pub ca_file: Option<PathBuf>,
    /// Connections that may be kept for reuse. One host keeps at most a quarter of them idle.
    pub pooled_max: usize,
}

pub struct HttpOutbound {
    /// Without a source address.
    connector: Connector,
    idle_per_host_max: usize,
    /// A connection is reused only under the source and rules that it was opened with.
    clients: Mutex<Vec<(Exit, Arc<Clients>)>>,
}

type Exit = (Option<IpAddr>, Option<Arc<EgressRules>>);

struct Clients {
    pooled: Client<Connector, Full<Bytes>>,
    unpooled: Client<Connector, Full<Bytes>>,
}

/// Closes a request's connection when the request ends, unless that is fit for the next one.
struct CloseOnDrop {
    connection: CaptureConnection,
    is_reusable: bool,
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        if !self.is_reusable
            && let Some(socket) =
                self.connection.connection_metadata().as_ref().and_then(SocketHandle::of)
        {
            socket.close();
        }
    }
}

impl HttpOutbound {
    /// Fails if the CA file cannot be used.
    pub fn new(options: OutboundOptions) -> Result<HttpOutbound, String> {
        HttpOutbound::with_lookup(options, system_lookup)
    }

    /// As `new`, with a blocking function in place of the system's resolver.
    pub fn with_lookup(
        options: OutboundOptions,
        look_up: impl Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync + 'static,
    ) -> Result<HttpOutbound, String> {
        let connector = Connector {
            resolver: Resolver::new(options.policy, Arc::new(look_up)),
            tls: Arc::new(WebTls::new("push_ca_file", options.ca_file.as_deref())?),
            source: None,
            destinations: Destinations { rules: None, private: options.private_networks.into() },
            pool_slots: Some(Arc::new(Semaphore::new(options.pooled_max))),
        };
        let idle_per_host_max = options.pooled_max.div_ceil(4);
        Ok(HttpOutbound { connector, idle_per_host_max, clients: Mutex::default() })
    }

    /// A client for URLs that the operator configures, which may reach any address. `ca_key` names
    /// the setting of `ca_file` in errors. Fails if that file cannot be used.
    pub fn unrestricted(
        ca_key: &'static str,
        ca_file: Option<&Path>,
    ) -> Result<HttpOutbound, String> {
        let policy = AddressPolicy::allowing(&["0.0.0.0/0".to_owned(), "::/0".to_owned()])?;
        let connector = Connector {
            resolver: Resolver::new(policy, Arc::new(system_lookup)),
            tls: Arc::new(WebTls::new(ca_key, ca_file)?),
            source: None,
            destinations: Destinations::default(),
            pool_slots: Some(Arc::new(Semaphore::new(1))),
        };
        Ok(HttpOutbound { connector, idle_per_host_max: 1, clients: Mutex::default() })
    }

    fn clients(&self, exit: Exit) -> Arc<Clients> {
        let create = |(source, rules): Exit| {
            let mut builder = Client::builder(TokioExecutor::new());
            builder.http1_title_case_headers(true).http1_max_buf_size(HEAD_BYTES_MAX);
            builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
            let destinations = Destinations { rules, ..self.connector.destinations.clone() };
            let pooled = Connector { source, destinations, ..self.connector.clone() };
            let unpooled = Connector { pool_slots: None, ..pooled.clone() };
            Arc::new(Clients {
                pooled: builder.pool_max_idle_per_host(self.idle_per_host_max).build(pooled),
                unpooled: builder.pool_max_idle_per_host(0).build(unpooled),
            })
        };
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, known)) = clients.iter().find(|(known, _)| *known == exit) {
            return known.clone();
        }
        if clients.len() == POOLS_MAX {
            clients.remove(0);
        }
        let new = create(exit.clone());
        clients.push((exit, new.clone()));
        new
    }

    async fn send(&self, request: OutboundRequest) -> Result<AttemptResult, String> {
        let clients = self.clients((request.source, request.rules.clone()));
        let timeout = request.timeout;
        let (request, started) = (Prepared::new(request)?, Instant::now());
        let mut result = clients.exchange(true, &request, started + timeout).await;
        if result.as_ref().is_err_and(|error| is_fault_of_pool(error, started)) {
            result = clients.exchange(false, &request, started + timeout).await;
        }
        if result
            .as_ref()
            .is_err_and(|error| matches!(find(error), Some(ConnectError::LookupsBusy)))
        {
            sleep_until(started + timeout.min(UNSENT_PAUSE)).await;
            return Ok(AttemptResult::NotSent);
        }
        let result = result.map_err(|error| describe(&error))?;
        result.ok_or_else(|| format!("No response within {} ms", timeout.as_millis()))
    }
}

impl Outbound for HttpOutbound {
    fn post(&self, request: OutboundRequest) -> BoxFuture<'_, AttemptResult> {
        Box::pin(async move {
            let asker = Asker { project: request.project.clone(), timeout: request.timeout };
            let result = ASKER.scope(asker, self.send(request)).await;
            result.unwrap_or_else(|why| AttemptResult::NoResponse { detail: one_line(&why) })
        })
    }
}

impl Clients {
    /// `None` if the response's head has not arrived by `deadline`.
    async fn exchange(
        &self,
        is_pooled: bool,
        prepared: &Prepared,
        deadline: Instant,
    ) -> Result<Option<AttemptResult>, Error> {
        let (client, mut request) =
            (if is_pooled { &self.pooled } else { &self.unpooled }, prepared.to_request());
        let connection = capture_connection(&mut request);
        let mut guard = CloseOnDrop { connection, is_reusable: false };
        let Ok(response) = timeout_at(deadline, client.request(request)).await else {
            return Ok(None);
        };
        let (result, is_whole) = response::read(response?, deadline).await;
        guard.is_reusable = is_pooled && is_whole && prepared.is_written();
        Ok(Some(result))
    }
}

fn find<E: std::error::Error + 'static>(error: &Error) -> Option<&E> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

/// The pool was full, or a connection older than the request ended without a response. A receiver
/// may close an idle connection at any time, which must not cost the message a retry.
fn is_fault_of_pool(error: &Error, started: Instant) -> bool {
    let socket = error.connect_info().and_then(SocketHandle::of);
    let is_reused = socket.is_some_and(|socket| socket.opened_at < started.into_std());
    matches!(find(error), Some(ConnectError::PoolFull))
        || (is_reused && !find(error).is_some_and(hyper::Error::is_parse))
}

/// A sentence for the user.
fn describe(error: &Error) -> String {
    if let Some(error) = find::<ConnectError>(error) {
        return error.to_string();
    }
    let cause = causes(error).last().unwrap_or(error);
    match find::<hyper::Error>(error) {
        Some(error) if error.is_parse() => format!("The response is not valid HTTP: {cause}"),
        _ => format!("The connection ended without a response: {cause}"),
    }
}
