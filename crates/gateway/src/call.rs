//! One request on its way through a door: who asks, what the path and query say, the body.
//!
//! Order: names of the path, token, body. So a stranger's body is never read.

use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::extract::RawPathParams;
use axum::extract::rejection::RawPathParamsRejection;
use axum::response::Response;
use bessemer_model::limits::{PER_PAGE_DEFAULT, PER_PAGE_MAX};
use bessemer_model::{MessageId, Millis, NotDone, ProjectId, QueueName, Role};
use bessemer_service::{Caller, Freshness, Service, ServiceError, Undo};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request};

use crate::form::Upload;
use crate::limits::{BodyReader, HeldBody, pause_of_overload};
use crate::metrics::DoorMetrics;
use crate::names::{message_id, without_zero_fraction};
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal, refuse};
use crate::webhook;
use crate::wire::Slot;

const JSON: &[u8] = b"application/json";

/// What all verbs of a door share.
#[derive(Clone)]
pub(crate) struct Door {
    pub kind: DoorKind,
    /// Of one request. Over it: 413.
    pub body_bytes_max: usize,
    /// Its requests post messages: they pass their project's turnstile.
    pub posts: bool,
    pub service: Arc<Service>,
    pub metrics: Arc<DoorMetrics>,
    pub bodies: Arc<BodyReader>,
    /// Finds the token of a request.
    pub bearer: fn(&HeaderMap, &Query) -> Option<String>,
    /// Set on webhook routes: the query parameter with the token. A third party may also send an
    /// `Authorization` header of its own, and may compress the body.
    pub webhook_token: Option<&'static str>,
}

/// A checked request.
pub(crate) struct Call {
    pub service: Arc<Service>,
    pub caller: Caller,
    pub token: String,
    pub query: Query,
    pub headers: HeaderMap,
    pub body: HeldBody,
    /// The `Idempotency-Key`, if any.
    pub key: Option<String>,
    names: Vec<(String, String)>,
    slot: Option<Slot>,
}

impl Door {
    /// A handler that runs `run` under the name `verb` (a fixed word: it labels metrics).
    pub fn on<F, Fut>(&self, verb: &'static str, run: F) -> impl Handler + use<F, Fut>
    where
        F: Fn(Call) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Refusal>> + Send + 'static,
    {
        // The router clones a handler for each request.
        let door = Arc::new(self.clone());
        move |names: Result<RawPathParams, RawPathParamsRejection>, request: Request<Body>| {
            let (door, run) = (door.clone(), run.clone());
            Box::pin(async move {
                let started = Instant::now();
                let result = match door.call(names, request).await {
                    Ok(call) => {
                        let body_bytes = call.body.len();
                        let result = run(call).await;
                        // The body is held no more.
                        if let Err(Refusal::Service(ServiceError::NotDone(NotDone::Overloaded))) =
                            result
                        {
                            tokio::time::sleep(pause_of_overload(body_bytes)).await;
                        }
                        result
                    }
                    Err(refusal) => Err(refusal),
                };
                door.answer(verb, started, result)
            }) as Answer
        }
    }

    /// As `on`, for a request whose body `run` reads itself.
    pub fn on_upload<F, Fut>(&self, verb: &'static str, run: F) -> impl Handler + use<F, Fut>
    where
        F: Fn(Call, Upload) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Refusal>> + Send + 'static,
    {
        let door = Arc::new(self.clone());
        move |names: Result<RawPathParams, RawPathParamsRejection>, request: Request<Body>| {
            let (door, run) = (door.clone(), run.clone());
            Box::pin(async move {
                let (started, (mut head, body)) = (Instant::now(), request.into_parts());
                let upload = Upload::new(body, &mut head.headers, door.bodies.clone());
                let result = match door.call(names, Request::from_parts(head, Body::empty())).await
                {
                    Ok(call) => run(call, upload).await,
                    Err(refusal) => Err(refusal),
                };
                door.answer(verb, started, result)
            }) as Answer
        }
    }

    /// The response to `result`, counted.
    fn answer(
        &self,
        verb: &'static str,
        started: Instant,
        result: Result<Reply, Refusal>,
    ) -> Response {
        let response = match result {
            Ok(reply) => reply.into_response(),
            Err(refusal) => refuse(self.kind, verb, &refusal),
        };
        self.metrics.answered(
            self.kind.name(),
            verb,
            response.status().as_u16(),
            started.elapsed(),
        );
        response
    }

    /// The answer where there is no route, or no such verb.
    pub fn refusing(&self, verb: &'static str, refusal: fn() -> Refusal) -> impl Handler0 + use<> {
        let door = self.clone();
        move || std::future::ready(door.answer(verb, Instant::now(), Err(refusal())))
    }

    /// The request's token and whose it is. On a webhook route, the token in the URL counts if the
    /// header holds none of Bessemer's.
    async fn authenticate(
        &self,
        headers: &HeaderMap,
        query: &Query,
    ) -> Result<(String, Caller), ServiceError> {
        let in_url = self.webhook_token.and_then(|name| query.get(name));
        if let Some(token) = (self.bearer)(headers, query) {
            match self.service.authenticate(Some(&token)).await {
                Err(ServiceError::Unauthorized) if in_url.is_some_and(|other| other != token) => {}
                caller => return Ok((token, caller?)),
            }
        }
        let token = in_url.ok_or(ServiceError::Unauthorized)?;
        Ok((token.to_owned(), self.service.authenticate(Some(token)).await?))
    }

    async fn call(
        &self,
        names: Result<RawPathParams, RawPathParamsRejection>,
        request: Request<Body>,
    ) -> Result<Call, Refusal> {
        let names = match &names {
            Ok(names) => {
                names.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
            }
            Err(_) => return Err(Refusal::Bad("The path is not UTF-8".into())),
        };
        let (parts, body) = request.into_parts();
        let query = Query::parse(parts.uri.query().unwrap_or(""))?;
        let (token, caller) = self.authenticate(&parts.headers, &query).await?;
        caller.may_enter(false)?;
        let key = idempotency_key(&parts.headers)?;
        let slot = parts.extensions.get::<Slot>().cloned();
        let (service, headers, empty) = (self.service.clone(), parts.headers, HeldBody::default());
        let mut call =
            Call { service, caller, token, query, headers, body: empty, key, names, slot };
        if self.webhook_token.is_some() {
            call.body = webhook::read_body(self, &mut call, body).await?;
            return Ok(call);
        }
        // Who may not post takes no room of those who may.
        let project = self.posts.then(|| call.project());
        call.body = match project.filter(|project| call.caller.may(project, Role::Member).is_ok()) {
            Some(own) => self.bodies.read_post(&self.service, &own, &call.headers, body).await?,
            None => self.bodies.read(&call.headers, body, self.body_bytes_max).await?,
        };
        Ok(call)
    }
}

/// A boxed response to come.
pub(crate) type Answer = std::pin::Pin<Box<dyn Future<Output = Response> + Send>>;

/// What `Door::on` gives: an axum handler.
pub(crate) trait Handler:
    Fn(Result<RawPathParams, RawPathParamsRejection>, Request<Body>) -> Answer
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl<T> Handler for T where
    T: Fn(Result<RawPathParams, RawPathParamsRejection>, Request<Body>) -> Answer
        + Clone
        + Send
        + Sync
        + 'static
{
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
        let found = self.names.iter().find(|(known, _)| known == name);
        &found.expect("the route has this name").1
    }

    /// The same, as a field of a request of the protocol.
    pub fn text(&self, name: &str) -> String {
        self.name(name).to_owned()
    }

    /// What the query says, or nothing, as such a field.
    pub fn asked(&self, name: &str) -> String {
        self.query.get(name).unwrap_or_default().to_owned()
    }

    /// The key, or nothing, as such a field.
    pub fn given_key(&self) -> String {
        self.key.clone().unwrap_or_default()
    }

    pub fn per_page(&self) -> Result<u32, Refusal> {
        self.query.number("per_page", PER_PAGE_DEFAULT, PER_PAGE_MAX)
    }

    pub fn project(&self) -> ProjectId {
        ProjectId::new(self.name("project"))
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

    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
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

    /// `Stale` when the query says `stale=true`.
    pub fn freshness(&self) -> Freshness {
        if self.query.is("stale") { Freshness::Stale } else { Freshness::Current }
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

    /// Seconds, as a time or a moment; 0 is not given.
    pub fn seconds(&self, name: &str) -> Result<Option<Millis>, Refusal> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let wrong = |_| Refusal::Bad(format!("{name} is {text:.32}; it must be whole seconds"));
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
            Ok(_) | Err(_) => {
                Err(Refusal::Bad(format!("{name} is {text:.32}; it must be 1 to {max}")))
            }
        }
    }
}
