//! The Amazon SQS API (2012-11-05), in the JSON and Query protocols.
//!
//! A request is authenticated (`auth`), decoded into a tree (`tree`), validated into a `Request`
//! (`action`), and then takes the common pipeline. Each action reads its parameters and writes its
//! result once, for all protocols (`params`, `writer`).
//! Invariants: a call is at most one log entry, except for permission changes that are retried;
//!   a long poll holds none of its request's body.

mod action;
mod address;
mod auth;
mod batch;
mod change;
mod content;
mod digest;
mod error;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
mod ids;
mod moves;
mod other_services;
mod params;
mod policy;
mod protocol;
mod queues;
mod receive;
mod restrictions;
mod send;
mod settings;
mod text;
mod tree;
mod writer;

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::response::Response;
use bessemer_model::QueueName;
use bessemer_model::limits::SQS_REQUEST_BYTES_MAX;
use bessemer_service::Freshness;
use bessemer_wire_core::operation::{Admission, Target};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request, StatusCode};

use self::action::{Action, Incoming, Work};
use self::address::{Site, is_queue_path};
use self::auth::{AuthError, Authenticator};
use self::error::Error;
use self::protocol::{Protocol, TARGET};
use self::writer::Writer;
use crate::drain::overdue;
use crate::limits::{DISCARD_BYTES_MAX, discard_unread, pause_of_overload};
use crate::pipeline::{Context, Pipeline, releases_memory};
use crate::reply::json_response;
use crate::respond::Refusal;
use crate::wire::Slot;

/// The `door` label in metrics.
const PROTOCOL: &str = "sqs";
/// Keeps a consumer from polling in a tight loop while its polls fail at once.
const FAILED_POLL_PAUSE: Duration = Duration::from_millis(500);
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
/// The paths of the other APIs. The sender of a webhook may add an AWS signature of its own.
const OTHER_PREFIXES: [&str; 5] = ["/v1/", "/3/", "/2/", "/ui/", "/version"];

/// Whether it is a POST to `/`, a GET of `/` with an action, either to a queue URL, or a request of
/// an AWS client to a path that no other API has.
pub(crate) fn serves<B>(request: &Request<B>) -> bool {
    let (method, uri) = (request.method(), request.uri());
    if OTHER_PREFIXES.iter().any(|prefix| uri.path().starts_with(prefix)) {
        let target = request.headers().get(TARGET);
        return target.is_some_and(|target| Action::of_target(target.as_bytes()).is_some());
    }
    if auth::has_signature(request) {
        return true;
    }
    if uri.path() != "/" {
        return is_queue_path(uri.path()) && matches!(*method, Method::GET | Method::POST);
    }
    let has_action = |query: &str| query.split('&').any(|pair| pair.starts_with("Action="));
    method == Method::POST || method == Method::GET && uri.query().is_some_and(has_action)
}

/// The SQS API of one listener.
pub(crate) struct Sqs {
    pipeline: Arc<Pipeline>,
    authenticator: Authenticator,
}

/// A request that has passed the pipeline up to its execution.
struct Call<'a> {
    cx: &'a Context,
    site: Site<'a>,
    /// The one that was authorized; empty for ListQueues.
    queue: QueueName,
    out: Writer,
}

impl Call<'_> {
    /// For a call that ends without a command: a missing queue comes before other errors.
    async fn require_queue(&self) -> Result<(), Error> {
        let Context { service, caller, project, .. } = self.cx;
        Box::pin(service.describe_queue(caller, project, &self.queue, Freshness::Current)).await?;
        Ok(())
    }
}

/// What is known of a request whether or not it succeeds.
struct Exchange<'a> {
    head: &'a Parts,
    protocol: Protocol,
    request_id: String,
    /// `None` until it is known.
    action: Option<&'static Action>,
    /// The `verb` label in metrics if there is no `action`.
    other_verb: &'static str,
    /// The AWS service that it is for, if that is not offered.
    other_service: Option<String>,
    /// See `Receiving::fails_as_empty`.
    fails_as_empty: bool,
    /// Whether its action has begun.
    is_started: bool,
}

impl Sqs {
    pub fn new(pipeline: Arc<Pipeline>) -> Sqs {
        Sqs { pipeline, authenticator: Authenticator::default() }
    }

    pub async fn serve(&self, request: Request<Body>) -> Response {
        let started = Instant::now();
        let (head, body) = request.into_parts();
        let protocol = Protocol::of(&head.headers);
        let action =
            head.headers.get(TARGET).and_then(|target| Action::of_target(target.as_bytes()));
        let mut exchange = Exchange {
            head: &head,
            protocol,
            request_id: ids::request_id(),
            action,
            other_verb: "none",
            other_service: None,
            fails_as_empty: false,
            is_started: false,
        };
        let drain = &self.pipeline.drain;
        let result = drain.in_time(pin!(self.execute(&mut exchange, body))).await;
        let result = result.unwrap_or_else(|| Err(overdue(exchange.is_started).into()));
        // Metrics show a failure that the client does not see.
        let status = result.as_ref().map_or_else(Error::status, |_| StatusCode::OK);
        let success = |body| json_response(StatusCode::OK, protocol.content_type(), body);
        let mut response = match (result, exchange.action) {
            (Ok(body), _) => success(body),
            (Err(_), Some(action)) if exchange.fails_as_empty && status.is_server_error() => {
                drain.in_time(pin!(tokio::time::sleep(FAILED_POLL_PAUSE))).await;
                let out = Writer::result(protocol, action.name, true);
                success(out.finish_result(action.name, true, &exchange.request_id))
            }
            (Err(error), _) => {
                if error.is_access_denied() {
                    self.pipeline.auth().denied();
                }
                match &exchange.other_service {
                    Some(service) => other_services::refuse(&exchange, service, error),
                    None => error.into_response(protocol, &exchange.request_id),
                }
            }
        };
        let request_id = HeaderValue::from_str(&exchange.request_id).expect("a UUID is ASCII");
        response.headers_mut().insert(REQUEST_ID, request_id);
        let name = exchange.action.map_or(exchange.other_verb, |action| action.spec.name);
        self.pipeline.record(PROTOCOL, name, status.as_u16(), started.elapsed());
        response
    }

    async fn execute(
        &self,
        exchange: &mut Exchange<'_>,
        mut unread: Body,
    ) -> Result<Vec<u8>, Error> {
        let (pipeline, head, protocol) = (&*self.pipeline, exchange.head, exchange.protocol);
        let verified = self
            .authenticator
            .authenticate(pipeline, head, &mut unread, SQS_REQUEST_BYTES_MAX)
            .await;
        let (signed, mut body) = match verified {
            Ok(verified) => verified,
            Err(error) => {
                if !matches!(error, AuthError::Refused(Refusal::TooSlow)) {
                    Box::pin(discard_unread(&head.headers, &mut unread, DISCARD_BYTES_MAX)).await;
                }
                if let AuthError::OtherService(service) = &error {
                    exchange.other_service = Some(service.clone());
                }
                return Err(error.into());
            }
        };
        if signed.is_for_sts {
            return other_services::sts(exchange, &signed, &body);
        }
        let incoming = Incoming {
            protocol,
            uri: &head.uri,
            body: &body,
            account: signed.account,
            sender: signed.access_key_id.as_str(),
        };
        let (action, action::Request { queue, work }) = incoming.parse(&mut exchange.action)?;
        exchange.fails_as_empty =
            matches!(&work, Work::Receive(receive) if receive.fails_as_empty());
        let key = match work {
            Work::Send(_) => send::idempotency_key(&head.headers, &incoming, &queue),
            _ => None,
        };

        let spec = &action.spec;
        let target = Target { project: signed.project.as_str(), name: queue.as_str() };
        let authorized = match pipeline.authorize(&signed.identity, spec, target) {
            Ok(authorized) => authorized,
            Err(refusal) => {
                Box::pin(pipeline.audit_denial(&signed.identity, spec, target, &refusal)).await;
                return Err(refusal.into());
            }
        };
        let body_bytes = body.len();
        if spec.admission == Admission::Produce {
            body = pipeline.bodies.admit_post(&pipeline.service, &signed.project, body).await?;
        }
        let held = (!releases_memory(spec)).then_some(body);
        let mut cx = authorized.admit_counted().check_version().await?;
        cx.key = key;
        exchange.is_started = true;

        let site = Site { head, region: &signed.region, account: signed.account };
        let out = Writer::result(protocol, action.name, action.has_result);
        let mut call = Call { cx: &cx, site, queue, out };
        let result = match work {
            Work::Send(send) => send.run(&mut call).await,
            Work::Receive(receive) => receive.run(&mut call).await,
            Work::Change(change) => change.run(&mut call).await,
            // Boxed, so that the actions on messages do not carry their state.
            Work::Queue(request) => Box::pin(request.run(&mut call)).await,
            Work::Policy(change) => Box::pin(change.run(&mut call)).await,
            Work::Move(request) => Box::pin(request.run(&mut call)).await,
        };
        drop(held);
        if spec.admission == Admission::Produce && result.as_ref().is_err_and(Error::is_unavailable)
        {
            tokio::time::sleep(pause_of_overload(body_bytes)).await;
        }
        result?;
        match (cx.take_undo(), head.extensions.get::<Slot>()) {
            (Some(undo), Some(slot)) => slot.hold(undo),
            (Some(undo), None) => undo.delivered(),
            (None, _) => {}
        }
        Ok(call.out.finish_result(action.name, action.has_result, &exchange.request_id))
    }
}
