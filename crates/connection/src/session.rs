//! Sends typed operations to a cluster, with failover and retries through an election.
//!
//! Not here: what a failure means (`attempts.rs`). Routes and JSON come from `bessemer_wire_core`.
//! Invariants: all attempts of a request that changes something carry the same idempotency key;
//! a change that may have been applied is not sent again after `RESEND_AGE_MAX`.

use std::fs::File;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context;
use bessemer_client_core::Outage;
use bessemer_model::TraceContext;
use bessemer_model::limits::{GENERATED_KEY_PREFIX, PACKAGE_BYTES_CEILING};
use bessemer_tls::client::Trust;
use bessemer_wire_core::json::{self, Side};
use bessemer_wire_core::operation::{Admission, Routed};
use bessemer_wire_core::reflect::{Object, Slot};
use bessemer_wire_core::v1::{
    CreateBackupRequest, GetPackageRequest, PutCodeRequest, PutCodeResponse,
};
use bytes::Bytes;
use hyper::Request;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::attempts::{Attempts, Repeat};
pub use super::attempts::{NO_QUORUM, TLS_FAILED};
use super::errors::{refusal, with_typed_id};
use super::http::{Http, Reply};
use super::transfer::Transfer;
use crate::exit::{Exit, ended};
use crate::random::random_hex;

/// Longer than a node's `request_wait_ms_max` plus the delay of a throttled post, so that the node
/// responds first.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Added for each 64 MiB of a package: about as long as a node lets a slow transfer take.
const PACKAGE_TIMEOUT: Duration = Duration::from_secs(150);
/// Separates the parts of an upload. It is long, so that no file contains it by chance.
const BOUNDARY: &str = "bessemer-3f1c59b02a6de84790e5c1d2a4b88f63";

/// How long a request is retried after its first failure: several elections on a slow network.
pub const RETRY_WINDOW: Duration = Duration::from_secs(15);
/// Well below the five minutes for which the server keeps a generated key, and above the longest
/// wait for one response.
const RESEND_AGE_MAX: Duration = Duration::from_secs(200);
/// Pause between two rounds over the nodes; it doubles from the first to the second.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// A sequence of requests with one token.
#[derive(Clone)]
pub struct Session {
    http: Http,
    addresses: Vec<String>,
    /// Index of the node that responded last.
    current: usize,
    /// The URL of a further node, which is tried first while there is one.
    fallback: Option<watch::Receiver<Option<String>>>,
    outage: Arc<Outage>,
    token: String,
    /// An id, or a name until a request has shown that it is not an id.
    project: String,
    may_be_name: bool,
    timeout: Duration,
    retries: bool,
    /// Whether an attempt of the latest request had an unknown outcome.
    was_in_doubt: bool,
    /// The error response that ended the latest request, also if its outcome stayed unknown.
    refused: Option<Reply>,
    trace: Option<TraceContext>,
}

impl Session {
    /// `addresses` are `https://host:port`, or `host:port` for clear text; at least one.
    pub fn new(addresses: &[String], token: &str) -> Session {
        assert!(!addresses.is_empty(), "a target has at least one node");
        Session {
            http: Http::new(),
            addresses: addresses.to_vec(),
            current: 0,
            fallback: None,
            outage: Arc::default(),
            token: token.to_owned(),
            project: String::new(),
            may_be_name: true,
            timeout: TIMEOUT,
            retries: true,
            was_in_doubt: false,
            refused: None,
            trace: None,
        }
    }

    /// Verifies `https://` nodes with `trust` instead of the system's CAs.
    pub fn trusting(self, trust: &Trust) -> Session {
        Session { http: Http::trusting(trust), ..self }
    }

    /// Follows a worker to the node that it uses while the configured ones fail.
    pub fn with_fallback(self, fallback: watch::Receiver<Option<String>>) -> Session {
        Session { fallback: Some(fallback), ..self }
    }

    /// Sets the `project` field of all requests. `project` is an id or a name.
    pub fn in_project(self, project: &str) -> Session {
        Session { project: project.to_owned(), ..self }
    }

    /// As `in_project`, without the lookup of a name.
    pub fn in_project_with_id(self, id: &str) -> Session {
        Session { may_be_name: false, ..self.in_project(id) }
    }

    /// Whether an attempt of the latest request had an unknown outcome.
    pub fn was_in_doubt(&self) -> bool {
        self.was_in_doubt
    }

    /// The project's id, once a request has succeeded.
    pub fn project(&self) -> &str {
        &self.project
    }

    /// The node that responded last, or else the first.
    pub fn address(&self) -> &str {
        &self.addresses[self.current]
    }

    /// Tries each node only once per request, for a caller with a retry loop of its own.
    pub fn without_retries(self) -> Session {
        Session { retries: false, ..self }
    }

    /// Sends `trace` with all further requests.
    pub fn set_trace(&mut self, trace: Option<TraceContext>) {
        self.trace = trace;
    }

    /// Adds `extra` to the timeout of an attempt, for requests that wait on the node.
    pub fn wait_longer(&mut self, extra: Duration) {
        self.timeout = TIMEOUT.saturating_add(extra);
    }

    /// Sends `request` with the session's project and a generated idempotency key.
    pub async fn call<O: Routed<Response: Object>>(
        &mut self,
        request: O,
    ) -> anyhow::Result<O::Response> {
        parse::<O>(&self.send(request, "", Transfer::None).await?)
    }

    /// Reaches any running node. It needs neither a permission nor a quorum.
    pub async fn ping(&mut self) -> anyhow::Result<()> {
        self.retry("GET", "/livez", Vec::new(), Repeat::Read, &Transfer::None).await.map(drop)
    }

    /// Creates a revision with `package`, which is streamed as a multipart form.
    pub async fn upload(
        &mut self,
        request: PutCodeRequest,
        package: Option<File>,
    ) -> anyhow::Result<PutCodeResponse> {
        let Some(file) = package else { return self.call(request).await };
        let bytes = file.metadata()?.len();
        self.wait_longer(package_timeout(bytes));
        let (file, end) = (Arc::new(file), format!("\r\n--{BOUNDARY}--\r\n").into());
        let reply = self.send(request, "", Transfer::Upload { file, bytes, end }).await?;
        parse::<PutCodeRequest>(&reply)
    }

    /// Downloads to a temporary file, so that a retry does not repeat output.
    pub async fn download(&mut self, request: GetPackageRequest) -> anyhow::Result<Arc<File>> {
        self.wait_longer(package_timeout(PACKAGE_BYTES_CEILING));
        let file = Arc::new(tempfile::tempfile().context("cannot create a temporary file")?);
        self.send(request, "", Transfer::Download(file.clone())).await?;
        Ok(file)
    }

    /// Starts a backup, and returns its bytes as they arrive. Only the start is retried.
    pub async fn backup(mut self) -> anyhow::Result<Incoming> {
        let (route, unread) = (CreateBackupRequest::ROUTE, Arc::new(Mutex::new(None)));
        let transfer = Transfer::Stream(unread.clone());
        let reply =
            self.retry(route.method, route.path, Vec::new(), Repeat::Read, &transfer).await?;
        let body = unread.lock().unwrap_or_else(PoisonError::into_inner).take();
        body.ok_or_else(|| refusal(&reply).into())
    }

    /// The successful response as it came. `query` holds parameters that only HTTP has.
    pub(super) async fn send<O: Routed>(
        &mut self,
        mut request: O,
        query: &str,
        transfer: Transfer,
    ) -> anyhow::Result<Reply> {
        let repeat = match request.idempotency_key() {
            Some(_) => Repeat::Keyed,
            None if O::ROUTE.method == "GET" || O::SPEC.admission == Admission::Query => {
                Repeat::Read
            }
            None => Repeat::Unkeyed,
        };
        let mut may_be_name = self.may_be_name;
        loop {
            may_be_name &= set_project(&mut request, &self.project);
            let mut path = bessemer_wire_core::http::path_and_query(&request);
            if !query.is_empty() {
                path = format!("{path}{}{query}", if path.contains('?') { '&' } else { '?' });
            }
            let body = bessemer_wire_core::http::body(&mut request).unwrap_or_default();
            let unknown = match self.retry(O::ROUTE.method, &path, body, repeat, &transfer).await {
                Ok(reply) if reply.status().is_success() => return Ok(reply),
                result => result.err(),
            };
            let Some(reply) = self.refused.take() else {
                return Err(unknown.expect("a request without a response has failed"));
            };
            let error = with_typed_id(refusal(&reply), &request);
            if !may_be_name || !matches!(&*error.code, "ProjectMissing" | "Forbidden") {
                return Err(unknown.unwrap_or_else(|| error.into()));
            }
            // If it is a name, no attempt can have been applied, not even one that was lost.
            let typed = self.project.clone();
            let id = self.id_for_name(&typed, error).await;
            self.project = id.map_err(|error| unknown.unwrap_or(error))?;
            may_be_name = false;
        }
    }

    /// Tries the nodes in turn until one decides the request, or the retry window ends.
    pub(super) async fn retry(
        &mut self,
        method: &str,
        path: &str,
        json: Vec<u8>,
        repeat: Repeat,
        transfer: &Transfer,
    ) -> anyhow::Result<Reply> {
        self.refused = None;
        let (content_type, body) = match transfer {
            Transfer::Upload { .. } => {
                (format!("multipart/form-data; boundary={BOUNDARY}"), form_start(&json))
            }
            Transfer::Raw(bytes) => {
                let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(bytes).is_ok();
                let kind = if is_json { "application/json" } else { "text/plain; charset=utf-8" };
                (kind.to_owned(), bytes.to_vec())
            }
            Transfer::None | Transfer::Download(_) | Transfer::Stream(_) => {
                ("application/json".to_owned(), json)
            }
        };
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(AUTHORIZATION, format!("Bearer {}", self.token))
            .header(CONTENT_TYPE, content_type);
        if repeat == Repeat::Keyed {
            // A short-lived key could expire during one attempt of a large upload.
            let prefix = if self.timeout < RESEND_AGE_MAX { GENERATED_KEY_PREFIX } else { "" };
            request = request.header("Idempotency-Key", format!("{prefix}{}", random_hex::<16>()));
        }
        if let Some(trace) = &self.trace {
            request = request.header("traceparent", trace.traceparent());
            if let Some(state) = trace.tracestate() {
                request = request.header("tracestate", state);
            }
        }
        let request = request.body(Bytes::from(body));
        let request = request.map_err(|e| ended(Exit::Usage, format!("invalid request: {e}")))?;
        let (started, mut attempts) = (Instant::now(), Attempts::new(repeat));
        let (mut failing_since, mut backoff) = (None, BACKOFF_MIN);
        loop {
            attempts.start_round();
            for (index, address) in self.next_round() {
                if attempts.is_in_doubt() && started.elapsed() > RESEND_AGE_MAX {
                    return Err(attempts.error(true));
                }
                let sent = self.http.send(&address, request.clone(), transfer, self.timeout).await;
                let refused = sent.as_ref().ok().filter(|it| !it.status().is_success()).cloned();
                if let Some(result) = attempts.record(sent) {
                    self.refused = refused;
                    (self.current, self.was_in_doubt) = (index, attempts.is_in_doubt());
                    self.outage.end();
                    return result;
                }
                self.http.leave(&address);
            }
            if self.retries {
                self.outage.record_failure(&attempts.state());
            }
            let waited = failing_since.get_or_insert_with(Instant::now).elapsed() >= RETRY_WINDOW;
            if waited || !self.retries || !attempts.is_transient() {
                return Err(attempts.error(waited));
            }
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(2 * backoff);
        }
    }

    /// The addresses to try in turn, each with the value of `current` if it responds.
    fn next_round(&self) -> Vec<(usize, String)> {
        let fallback = self.fallback.as_ref().and_then(|url| url.borrow().clone());
        let all = self.addresses.iter().cloned().enumerate();
        let configured = all.cycle().skip(self.current).take(self.addresses.len());
        fallback.map(|url| (self.current, url)).into_iter().chain(configured).collect()
    }
}

/// Returns whether `request` has a project.
fn set_project(request: &mut dyn Object, project: &str) -> bool {
    let index = request.fields().iter().position(|field| field.name == "project");
    let Some(Slot::Text(field)) = index.map(|index| request.get_mut(index).slot()) else {
        return false;
    };
    project.clone_into(field);
    true
}

pub(super) fn parse<O: Routed<Response: Object>>(reply: &Reply) -> anyhow::Result<O::Response> {
    let mut response = O::Response::default();
    let text = String::from_utf8_lossy(reply.body());
    json::read(&text, &mut response, Side::Response).map_err(|error| {
        let exit = if O::ROUTE.method == "GET" { Exit::Failure } else { Exit::Unknown };
        ended(exit, format!("invalid response ({error}); check that the URL is a Bessemer node"))
    })?;
    Ok(response)
}

fn package_timeout(bytes: u64) -> Duration {
    PACKAGE_TIMEOUT * bytes.clamp(1, PACKAGE_BYTES_CEILING).div_ceil(64 << 20) as u32
}

/// The multipart form up to the first byte of the package.
fn form_start(settings: &[u8]) -> Vec<u8> {
    let part = format!("--{BOUNDARY}\r\nContent-Disposition: form-data; name=");
    let before = format!("{part}\"settings\"\r\n\r\n");
    let after = format!("\r\n{part}\"package\"; filename=\"code.zip\"\r\n\r\n");
    [before.as_bytes(), settings, after.as_bytes()].concat()
}
