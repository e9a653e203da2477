//! An HTTP request on its way through the pipeline: its token, path, query and body.
//!
//! Invariant: the body of a request that is unauthenticated or forbidden is never held in memory.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::RawPathParams;
use axum::extract::rejection::RawPathParamsRejection;
use axum::response::Response;
use bessemer_model::limits::SECRET_BYTES_MAX;

use bessemer_model::limits::{PER_PAGE_DEFAULT, PER_PAGE_MAX};
use bessemer_model::{MessageId, Millis, NotDone, ProjectId, QueueName};
use bessemer_seam::BoxFuture;
use bessemer_service::{Denial, ServiceError, Undo};
use bessemer_wire_core::http::without_zero_fraction;
use bessemer_wire_core::operation::{Admission, Operation, Resource, Spec, Target};
use bessemer_wire_core::v1::PutSecretRequest;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Request};

use crate::auth_events::BROAD_WEBHOOK_TOKEN;
use crate::client_address::ClientAddress;
use crate::drain::overdue;
use crate::form::Upload;
use crate::limits::{HeldBody, discard_refused, pause_of_overload};
use crate::names::message_id;
use crate::pipeline::{Context, Identity, Pipeline};
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal, refuse};
use crate::webhook;
use crate::wire::Slot;

const JSON: &[u8] = b"application/json";
const WARNING: HeaderName = HeaderName::from_static("bessemer-warning");

/// What the routes of one HTTP API share.
#[derive(Clone)]
pub(crate) struct Door {
    pub kind: DoorKind,
    pub pipeline: Arc<Pipeline>,
    /// Finds the token of a request.
    pub bearer: fn(&HeaderMap, &Query) -> Option<String>,
    /// Set on webhook routes: the query parameter with the token. A third party may also send an
    /// `Authorization` header of its own, and may compress the body.
    pub webhook_token: Option<&'static str>,
}

/// A request that has passed the pipeline up to its execution.
pub(crate) struct Call {
    pub context: Context,
    pub identity: Identity,
    pub query: Query,
    pub headers: HeaderMap,
    pub body: HeldBody,
    names: Names,
    slot: Option<Slot>,
}

impl std::ops::Deref for Call {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.context
    }
}

/// The decoded parameters of the path.
struct Names(RawPathParams);

impl Names {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    fn target(&self, resource: Resource) -> Target<'_> {
        let name = match resource {
            Resource::Queue => self.get("queue"),
            Resource::Code => self.get("code"),
            Resource::Task => self.get("task"),
            Resource::Schedule => self.get("schedule"),
            Resource::Unspecified | Resource::Cluster | Resource::Project => None,
        };
        Target { project: self.get("project").unwrap_or_default(), name: name.unwrap_or_default() }
    }
}

/// One route: a function, and the rules under which it runs.
///
/// The function is boxed, so that the pipeline and axum are compiled once and not for every route.
pub(crate) struct Endpoint {
    door: Door,
    spec: Spec,
    run: Box<Run>,
}

type Run = dyn Fn(Call, Upload) -> BoxFuture<'static, Result<Reply, Refusal>> + Send + Sync;

impl Endpoint {
    /// Takes `request` through the pipeline, and runs the function if it is admitted.
    pub async fn serve(
        &self,
        names: Result<RawPathParams, RawPathParamsRejection>,
        request: Request<Body>,
    ) -> Response {
        let (Endpoint { door, spec, run }, started) = (self, Instant::now());
        let drain = &door.pipeline.drain;
        let admitted = drain.in_time(pin!(door.call(spec, names, request))).await;
        let result = match admitted.unwrap_or_else(|| Err(overdue(false).into())) {
            Ok((call, upload)) => {
                let body_bytes = call.body.len();
                let is_broad = door.has_broad_token(&call.query, &call.identity);
                if is_broad {
                    door.pipeline.auth().broad_webhook(&call.caller);
                }
                let changes = spec.admission != Admission::Query;
                let result = drain.in_time(pin!(run(call, upload))).await;
                let mut result = result.unwrap_or_else(|| Err(overdue(changes).into()));
                if is_broad {
                    let warning = HeaderValue::from_static(BROAD_WEBHOOK_TOKEN);
                    result = result.map(|reply| reply.with(WARNING, warning));
                }
                // The body is held no more.
                if let Err(Refusal::Service(ServiceError::NotDone(NotDone::Overloaded))) = result {
                    let pause = tokio::time::sleep(pause_of_overload(body_bytes));
                    drain.in_time(pin!(pause)).await;
                }
                result
            }
            Err(refusal) => Err(refusal),
        };
        door.answer(spec.name, started, result)
    }
}

impl Door {
    /// An endpoint that runs `run` under the rules of `spec`.
    pub fn on<F, Fut>(&self, spec: Spec, run: F) -> Endpoint
    where
        F: Fn(Call) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Refusal>> + Send + 'static,
    {
        self.on_upload(spec, move |call, _| run(call))
    }

    /// As `on`. If the admission class is `Upload`, the body is left for `run` to stream.
    pub fn on_upload<F, Fut>(&self, spec: Spec, run: F) -> Endpoint
    where
        F: Fn(Call, Upload) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Refusal>> + Send + 'static,
    {
        let run: Box<Run> = Box::new(move |call, upload| Box::pin(run(call, upload)));
        Endpoint { door: self.clone(), spec, run }
    }

    /// The response to `result`, counted.
    fn answer(
        &self,
        verb: &'static str,
        started: Instant,
        result: Result<Reply, Refusal>,
    ) -> Response {
        if result.as_ref().is_err_and(Refusal::is_forbidden) {
            self.pipeline.auth().denied();
        }
        let response = match result {
            Ok(reply) => reply.into_response(),
            Err(refusal) => refuse(self.kind, verb, &refusal),
        };
        self.pipeline.record(self.kind.name(), verb, response.status().as_u16(), started.elapsed());
        response
    }

    /// The answer where there is no route, or no such verb.
    pub fn refusing(&self, verb: &'static str, refusal: fn() -> Refusal) -> impl Handler0 + use<> {
        let door = self.clone();
        move || std::future::ready(door.answer(verb, Instant::now(), Err(refusal())))
    }

    /// On a webhook route, the token in the URL counts if the header holds none of Bessemer's.
    async fn authenticate(
        &self,
        spec: &Spec,
        headers: &HeaderMap,
        query: &Query,
        address: &ClientAddress,
    ) -> Result<Identity, ServiceError> {
        let in_header = (self.bearer)(headers, query);
        let in_url = self.token_in_url(query).filter(|token| Some(*token) != in_header.as_deref());
        let tokens = [in_header, in_url.map(str::to_owned)].into_iter().flatten();
        Ok(self.pipeline.authenticate(spec, tokens, address).await?.through(self.kind))
    }

    fn token_in_url<'a>(&self, query: &'a Query) -> Option<&'a str> {
        query.get(self.webhook_token?)
    }

    /// Whether this is a webhook request that a broad token in its URL has authenticated.
    fn has_broad_token(&self, query: &Query, identity: &Identity) -> bool {
        self.token_in_url(query) == Some(identity.token()) && identity.caller().is_broad()
    }

    /// The Iron APIs define no narrow token, so their requests only get a warning.
    fn refuse_broad_token(&self, query: &Query, identity: &Identity) -> Result<(), Refusal> {
        if self.kind != DoorKind::Native || !self.has_broad_token(query, identity) {
            return Ok(());
        }
        self.pipeline.auth().broad_webhook(identity.caller());
        Err(ServiceError::Forbidden(Denial::BroadTokenInUrl).into())
    }

    async fn call(
        &self,
        spec: &Spec,
        names: Result<RawPathParams, RawPathParamsRejection>,
        request: Request<Body>,
    ) -> Result<(Call, Upload), Refusal> {
        let names = names.map_err(|_| Refusal::Bad("The path is not UTF-8".into()))?;
        let names = Names(names);
        let (parts, mut unread) = request.into_parts();
        let (query, mut headers) = (Query::parse(parts.uri.query().unwrap_or(""))?, parts.headers);
        let address = parts.extensions.get().cloned().unwrap_or_default();
        let identity = self.authenticate(spec, &headers, &query, &address).await?.traced(&headers);
        let key = idempotency_key(&headers)?;
        let is_upload = spec.admission == Admission::Upload;
        let target = names.target(spec.resource);
        let authorized = self
            .refuse_broad_token(&query, &identity)
            .and_then(|()| self.pipeline.authorize(&identity, spec, target));
        let authorized = match authorized {
            Ok(authorized) => authorized,
            Err(refusal) => {
                // Rare paths are boxed: every request copies this future.
                Box::pin(self.pipeline.audit_denial(&identity, spec, target, &refusal)).await;
                Box::pin(discard_refused(&headers, &mut unread, self.pipeline.bodies.options()))
                    .await;
                return Err(refusal);
            }
        };
        let (admitted, body) = if is_upload {
            (authorized.admit_counted(), HeldBody::default())
        } else if self.webhook_token.is_some() {
            let body = std::mem::take(&mut unread);
            Box::pin(webhook::admit(&self.pipeline, spec, authorized, &mut headers, body)).await?
        } else {
            let options = self.pipeline.bodies.options();
            let bytes_max = match self.kind == DoorKind::Native {
                true => options.native_bytes_max(spec.rpc),
                false => options.request_bytes_max,
            };
            let admitted = authorized.admit(&headers, std::mem::take(&mut unread), bytes_max).await;
            admitted.map_err(|refusal| match refusal {
                Refusal::TooLarge { .. }
                    if spec.rpc == PutSecretRequest::SPEC.rpc && bytes_max >= SECRET_BYTES_MAX =>
                {
                    Refusal::SecretTooLarge
                }
                Refusal::TooLarge { bytes_max } if bytes_max == options.request_bytes_max => {
                    Refusal::OverRequestLimit { bytes_max }
                }
                other => other,
            })?
        };
        let mut context = admitted.check_version().await?;
        context.key = key;
        let slot = parts.extensions.get::<Slot>().cloned();
        Ok((Call { context, identity, query, headers, body, names, slot }, Upload::new(unread)))
    }
}

/// What `Door::refusing` gives.
pub(crate) trait Handler0:
    Fn() -> std::future::Ready<Response> + Clone + Send + Sync + 'static
{
}

impl<T> Handler0 for T where T: Fn() -> std::future::Ready<Response> + Clone + Send + Sync + 'static {}

impl Call {
    /// The value of a name in the route; the route has it.
    pub fn name(&self, name: &str) -> &str {
        self.names.get(name).expect("the route has this name")
    }

    /// As `name`, for a handler of several routes.
    pub fn name_if_any(&self, name: &str) -> Option<&str> {
        self.names.get(name)
    }

    pub fn project(&self) -> ProjectId {
        self.project.clone()
    }

    pub fn queue(&self) -> QueueName {
        QueueName::new(self.name("queue"))
    }

    /// The message the path names. What is no id is the id of no message.
    pub fn message(&self) -> MessageId {
        message_id(self.name("message"))
    }

    /// Refuses a body that does not call itself JSON.
    pub fn need_json(&self) -> Result<(), Refusal> {
        let kind = self.headers.get(CONTENT_TYPE).map_or(&[][..], |kind| kind.as_bytes());
        if kind.len() >= JSON.len() && kind[..JSON.len()].eq_ignore_ascii_case(JSON) {
            return Ok(());
        }
        Err(Refusal::Missing("The header Content-Type: application/json is required".into()))
    }

    /// Lets the client stop reading the response for up to `stall_max`.
    pub fn allow_stall(&self, stall_max: Duration) {
        self.slot.iter().for_each(|slot| slot.allow_stall(stall_max));
    }

    /// Keeps `undo` until the answer is written; dropped with the connection before that, it
    /// gives the messages back.
    pub fn guard(&self, undo: Option<Undo>) {
        match (&self.slot, undo) {
            (Some(slot), Some(undo)) => slot.hold(undo),
            // Without a connection to watch (a router called directly) the answer counts as read.
            (None, Some(undo)) => undo.delivered(),
            (_, None) => (),
        }
    }
}

/// The key that makes a request safe to send again; empty is none.
fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, Refusal> {
    let Some(value) = headers.get("idempotency-key") else { return Ok(None) };
    match value.to_str() {
        Ok("") => Ok(None),
        Ok(key) => Ok(Some(key.to_owned())),
        Err(_) => Err(Refusal::Bad("Idempotency-Key must be printable ASCII".into())),
    }
}

/// The query's pairs, decoded; unknown names are for nobody.
pub(crate) struct Query {
    pairs: Vec<(String, String)>,
}

impl Query {
    /// `+` is a space here, unlike in a path. What is not UTF-8 is refused, as in a path.
    pub fn parse(query: &str) -> Result<Query, Refusal> {
        if percent_encoding::percent_decode_str(query).decode_utf8().is_err() {
            return Err(Refusal::Bad("The query is not UTF-8".into()));
        }
        let pairs = form_urlencoded::parse(query.as_bytes());
        let pairs = pairs.map(|(name, value)| (name.into_owned(), value.into_owned())).collect();
        Ok(Query { pairs })
    }

    /// The first value of `name`; an empty one is not given.
    pub fn get(&self, name: &str) -> Option<&str> {
        let found = self.pairs.iter().find(|(known, value)| known == name && !value.is_empty());
        found.map(|(_, value)| value.as_str())
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.pairs.iter().map(|(name, _)| name.as_str())
    }

    /// Seconds, as a time or a moment; 0 is not given.
    pub fn seconds(&self, name: &str) -> Result<Option<Millis>, Refusal> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let wrong =
            |_| Refusal::Bad(format!("{name} is {text:.32}; it must be a whole number of seconds"));
        let seconds: u64 = without_zero_fraction(text).parse().map_err(wrong)?;
        Ok((seconds > 0).then(|| Millis(seconds.saturating_mul(1000))))
    }

    /// Any whole number.
    pub fn whole(&self, name: &str) -> Result<Option<u64>, Refusal> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let wrong = |_| Refusal::Bad(format!("{name} is {text:.32}; it must be a whole number"));
        without_zero_fraction(text).parse().map(Some).map_err(wrong)
    }

    /// Whether it is said that something is so.
    pub fn is(&self, name: &str) -> bool {
        matches!(self.get(name), Some("true" | "1"))
    }

    /// `per_page` of the Iron APIs, which return a full page to clients that ask for more.
    pub fn clamped_per_page(&self) -> Result<u32, Refusal> {
        match self.whole("per_page")? {
            None | Some(0) => Ok(PER_PAGE_DEFAULT),
            Some(given) => Ok(given.min(PER_PAGE_MAX.into()) as u32),
        }
    }

    /// A whole number of 1..=`max`; 0 and "not given" take `default`.
    pub fn number(&self, name: &str, default: u32, max: u32) -> Result<u32, Refusal> {
        let Some(text) = self.get(name) else { return Ok(default) };
        match without_zero_fraction(text).parse::<u32>() {
            Ok(0) => Ok(default),
            Ok(number) if number <= max => Ok(number),
            Ok(_) | Err(_) => Err(Refusal::Bad(format!(
                "{name} is {text:.32}; it must be 1 to {max}, or 0 for the default"
            ))),
        }
    }
}
