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

use bessemer_model::ProjectId;
use bessemer_model::egress::{EgressRules, Ipv4Net};
use bessemer_model::push::AttemptResult;
use bessemer_seam::BoxFuture;
use bessemer_seam::outbound::{Outbound, OutboundRequest};
use bessemer_tls::web::WebTls;
use bytes::Bytes;
use http::header::{PROXY_AUTHORIZATION, USER_AGENT};
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::address::AddressPolicy;
use crate::connector::{ASKER, Asker, ConnectError, Connector, causes};
use crate::destinations::Destinations;
use crate::proxy::Proxy;
use crate::request::{Prepared, is_https};
use crate::resolver::{Resolver, system_lookup};
use crate::response::{self, HEAD_BYTES_MAX, Reply, one_line};
use crate::socket::SocketHandle;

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
    /// Not used for a request with a source address or destination rules.
    pub proxy: Option<Proxy>,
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

/// Why a request has no response.
enum Failure {
    /// The response's head has not arrived by the deadline.
    TimedOut,
    /// The pool was full, or the receiver closed a connection older than the request. It may close
    /// an idle connection at any time, which must not cost the message a retry.
    Pool,
    Client(Box<Error>),
}

struct Clients {
    proxy: Option<Arc<Proxy>>,
    pooled: Client<Connector, Full<Bytes>>,
    unpooled: Client<Connector, Full<Bytes>>,
}

/// Closes a request's connection when the request ends, unless that is fit for the next one.
struct CloseOnDrop {
    connection: CaptureConnection,
    is_answered: bool,
    is_reusable: bool,
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        if !self.is_reusable
            && let Some(socket) =
                self.connection.connection_metadata().as_ref().and_then(SocketHandle::of)
        {
            socket.close(self.is_answered);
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
            resolver: Resolver::new(Arc::new(look_up)),
            policy: Arc::new(options.policy),
            proxy: options.proxy.map(Arc::new),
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
            resolver: Resolver::new(Arc::new(system_lookup)),
            policy: Arc::new(policy),
            proxy: None,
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
            builder.http1_allow_obsolete_multiline_headers_in_responses(true);
            builder.http1_allow_spaces_after_header_name_in_responses(true);
            builder.http1_ignore_invalid_headers_in_responses(true);
            builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
            // The proxy would connect from its own address, to one that the rules have not seen.
            let proxy =
                self.connector.proxy.clone().filter(|_| source.is_none() && rules.is_none());
            let destinations = Destinations { rules, ..self.connector.destinations.clone() };
            let pooled = Connector { source, destinations, proxy, ..self.connector.clone() };
            let unpooled = Connector { pool_slots: None, ..pooled.clone() };
            Arc::new(Clients {
                proxy: pooled.proxy.clone(),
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

    /// As [`Outbound::post`], and also returns up to about 8 KiB of the response's body.
    pub async fn post_and_read(&self, request: OutboundRequest) -> (AttemptResult, Vec<u8>) {
        let asker = Asker { project: request.project.clone(), timeout: request.timeout };
        match ASKER.scope(asker, self.send(request)).await {
            Ok(Some(reply)) => (reply.result(), reply.body),
            Ok(None) => (AttemptResult::NotSent, Vec::new()),
            Err(why) => (AttemptResult::NoResponse { detail: one_line(&why) }, Vec::new()),
        }
    }

    /// Sends any request once, on its own connection, and reads the whole response.
    pub(crate) async fn fetch(
        &self,
        mut request: Request<Vec<u8>>,
        timeout: Duration,
        bytes_max: usize,
    ) -> Result<Response<Vec<u8>>, String> {
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static("bessemer"));
        let (clients, mut request) = (self.clients((None, None)), request.map(Full::from));
        let connection = capture_connection(&mut request);
        let mut guard = CloseOnDrop { connection, is_answered: false, is_reusable: false };
        let asker = Asker { project: ProjectId::new(""), timeout };
        let deadline = Instant::now() + timeout;
        let late = |_| format!("No response within {} ms", timeout.as_millis());
        let responding = ASKER.scope(asker, async { clients.unpooled.request(request).await });
        let response = timeout_at(deadline, responding).await.map_err(late)?;
        let (head, body) = response.map_err(|error| describe(&error))?.into_parts();
        guard.is_answered = true;
        let body = timeout_at(deadline, Limited::new(body, bytes_max).collect()).await;
        let body = body.map_err(late)?.map_err(|why| format!("Cannot read the response: {why}"))?;
        drop(guard);
        Ok(Response::from_parts(head, body.to_bytes().into()))
    }

    /// `None` if the request was not sent, through no fault of the receiver.
    async fn send(&self, request: OutboundRequest) -> Result<Option<Reply>, String> {
        let clients = self.clients((request.source, request.rules.clone()));
        let timeout = request.timeout;
        let (mut request, started) = (Prepared::new(request)?, Instant::now());
        // Inside a tunnel, the credentials would reach the subscriber.
        let forwards = |proxy: &&Proxy| !is_https(&request.url) && proxy.serves(&request.url);
        let forwarder = clients.proxy.as_deref().filter(forwards);
        if let Some(value) = forwarder.and_then(Proxy::authorization) {
            request.headers.insert(PROXY_AUTHORIZATION, value);
        }
        let mut result = clients.exchange(true, &request, started + timeout).await;
        if matches!(result, Err(Failure::Pool)) {
            result = clients.exchange(false, &request, started + timeout).await;
        }
        match result {
            Ok(mut reply) => {
                if let Some(proxy) = forwarder {
                    proxy.redact(&mut reply);
                }
                Ok(Some(reply))
            }
            Err(Failure::TimedOut) => Err(format!("No response within {} ms", timeout.as_millis())),
            Err(Failure::Client(error))
                if !matches!(find(&error), Some(ConnectError::LookupsBusy)) =>
            {
                Err(describe(&error))
            }
            Err(Failure::Client(_) | Failure::Pool) => {
                sleep_until(started + timeout.min(UNSENT_PAUSE)).await;
                Ok(None)
            }
        }
    }
}

impl Outbound for HttpOutbound {
    fn post(&self, request: OutboundRequest) -> BoxFuture<'_, AttemptResult> {
        Box::pin(async move { self.post_and_read(request).await.0 })
    }
}

impl Clients {
    async fn exchange(
        &self,
        is_pooled: bool,
        prepared: &Prepared,
        deadline: Instant,
    ) -> Result<Reply, Failure> {
        let (client, mut request) =
            (if is_pooled { &self.pooled } else { &self.unpooled }, prepared.to_request());
        let (connection, started) = (capture_connection(&mut request), Instant::now());
        // Dropped after the guard: hyper would close the connection in order.
        let mut responding = client.request(request);
        let mut guard = CloseOnDrop { connection, is_answered: false, is_reusable: false };
        let response = match timeout_at(deadline, &mut responding).await {
            Ok(Ok(response)) => response,
            Ok(Err(error)) => return recover(error, started),
            Err(_) => return Err(Failure::TimedOut),
        };
        guard.is_answered = true;
        if response::is_idle_timeout(&response) && is_reused(response.extensions().get(), started) {
            return Err(Failure::Pool);
        }
        let (reply, is_whole) = response::read(response, deadline).await;
        guard.is_reusable = is_pooled && is_whole && prepared.is_written();
        Ok(reply)
    }
}

fn find<E: std::error::Error + 'static>(error: &Error) -> Option<&E> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

fn is_reused(socket: Option<&SocketHandle>, started: Instant) -> bool {
    socket.is_some_and(|socket| socket.opened_at < started.into_std())
}

/// A status line counts even if the headers after it are invalid or cut off: otherwise a receiver
/// that took the message would get it again.
fn recover(error: Error, started: Instant) -> Result<Reply, Failure> {
    let socket = error.connect_info().and_then(SocketHandle::of);
    let is_invalid = find(&error).is_some_and(hyper::Error::is_parse);
    let is_cut_off = find(&error).is_some_and(hyper::Error::is_incomplete_message);
    let responded = socket.as_ref().filter(|_| is_invalid || is_cut_off);
    if let Some(reply) = responded.and_then(|socket| Reply::salvage(&socket.received.bytes())) {
        return Ok(reply);
    }
    let is_fault_of_pool = matches!(find(&error), Some(ConnectError::PoolFull))
        || (is_reused(socket.as_ref(), started) && !is_invalid);
    Err(if is_fault_of_pool { Failure::Pool } else { Failure::Client(Box::new(error)) })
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
