//! `/r/{project}/{path}`: serves the routes that projects define. Errors are problem documents.
//!
//! A route decides how its requests are authenticated, so the stages differ from `pipeline.rs`:
//! match, authenticate, rate limit, admit, apply, wait.
//! Invariants: an unauthenticated request uses neither the rate limit nor the API's memory; a
//! request that waits for its task holds no body.

mod browser;
mod request;
pub(crate) mod unverified;

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::response::Response;
use bessemer_model::ProjectId;
use bessemer_model::route::{METHODS, Route, RouteAuth, RouteTarget, SignatureScheme};
use bessemer_service::{Denial, RouteGrant, RouteMatch, RouteOutcome, ServiceError, Signed};
use bessemer_wire_core::operation::Operation;
use bessemer_wire_core::v1::InvokeCodeRequest;
use http::header::ALLOW;
use http::request::Parts;
use http::{HeaderValue, Request, StatusCode};
use serde_json::json;

use crate::client_address::ClientAddress;
use crate::drain::overdue;
use crate::handshake::{HEAD_VERB, slack_challenge};
use crate::limits::{DISCARD_BYTES_MAX, discard_unread};
use crate::names::bearer;
use crate::pipeline::Pipeline;
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal, refuse};
use crate::results;
use crate::webhook::{BodyLimit, decode};
use unverified::Unverified;

pub(crate) const PREFIX: &str = "/r/";
/// The `door` label in metrics.
const DOOR: &str = "route";

pub(crate) struct Routed {
    pipeline: Arc<Pipeline>,
    unverified: Unverified,
}

/// A request on its way through the stages.
struct Exchange {
    head: Parts,
    /// What has not been read.
    body: Body,
    /// The `verb` label in metrics.
    verb: &'static str,
    /// The status that the worker set. Metrics count such a response as 200.
    own_status: Option<StatusCode>,
}

/// What became of an authenticated request.
enum Accepted<'a> {
    Applied(Box<(RouteGrant<'a>, RouteOutcome)>),
    Handshake(Reply),
}

impl Routed {
    pub fn new(pipeline: Arc<Pipeline>) -> Routed {
        Routed { pipeline, unverified: Unverified::default() }
    }

    pub async fn serve(&self, request: Request<Body>) -> Response {
        let (started, (head, body)) = (Instant::now(), request.into_parts());
        let mut exchange = Exchange { head, body, verb: "none", own_status: None };
        let result = self.pipeline.drain.in_time(pin!(self.respond(&mut exchange))).await;
        let result = result.unwrap_or_else(|| Err(overdue(true).into()));
        let mut response = result.unwrap_or_else(|refusal| {
            if refusal.is_forbidden() {
                self.pipeline.auth().denied();
            }
            refuse(DoorKind::Native, exchange.verb, &refusal)
        });
        let Exchange { head, mut body, verb, own_status } = exchange;
        if response.status() != StatusCode::REQUEST_TIMEOUT {
            // Otherwise the connection could not be used again.
            let discard = pin!(discard_unread(&head.headers, &mut body, DISCARD_BYTES_MAX));
            self.pipeline.drain.in_time(discard).await;
        }
        self.pipeline.record(DOOR, verb, response.status().as_u16(), started.elapsed());
        if let Some(status) = own_status {
            *response.status_mut() = status;
            if matches!(status.as_u16(), 204 | 205 | 304) {
                *response.body_mut() = Body::empty();
            }
        }
        response
    }

    async fn respond(&self, exchange: &mut Exchange) -> Result<Response, Refusal> {
        let (service, uri) = (&self.pipeline.service, exchange.head.uri.clone());
        let (project, path) = request::split(uri.path())?;
        let method = exchange.head.method.as_str();
        if method == "ANY" || !METHODS.contains(&method) {
            return Err(Refusal::WrongVerb);
        }
        self.pipeline.require_version(&InvokeCodeRequest::SPEC, Some(&project)).await?;
        if let Some(wanted) = browser::preflight_method(&exchange.head)
            && let RouteMatch::Found(route) = service.find_route(&project, wanted, path).await?
            && route.auth == RouteAuth::Token
            && matches!(route.target, RouteTarget::Code { .. })
        {
            exchange.verb = "preflight";
            return Ok(browser::allow(&exchange.head));
        }
        let route = match service.find_route(&project, method, path).await? {
            RouteMatch::Found(route) => route,
            RouteMatch::UrlCheck(route) => {
                exchange.verb = HEAD_VERB;
                // No sender signs this request, and a 405 would also show that the route exists.
                if route.auth == RouteAuth::Token {
                    self.grant_by_token(&exchange.head, HEAD_VERB, &project, &route).await?;
                }
                return Ok(Response::default());
            }
            RouteMatch::OtherMethods(methods) => {
                let mut response = refuse(DoorKind::Native, exchange.verb, &Refusal::WrongVerb);
                let allow = HeaderValue::from_str(&methods.join(", ")).expect("methods are ASCII");
                response.headers_mut().insert(ALLOW, allow);
                return Ok(response);
            }
            RouteMatch::Missing => return Err(Refusal::NoRoute),
        };
        let is_post = matches!(route.target, RouteTarget::Queue(_));
        exchange.verb = if is_post { "route_queue" } else { "route_code" };
        let limit = BodyLimit::of(&self.pipeline, &project, is_post)?;
        let applied = self.apply(exchange, &project, path, &route, limit.bytes_max).await;
        let (grant, outcome) = match applied.map_err(|refusal| limit.explain(refusal))? {
            Accepted::Applied(applied) => *applied,
            Accepted::Handshake(reply) => return Ok(reply.into_response()),
        };
        match outcome {
            RouteOutcome::Posted(id) => {
                Ok(Reply::created(&json!({"id": id.to_string()})).into_response())
            }
            RouteOutcome::Invoked(pending) => {
                let invocation = service.await_invocation(grant.caller(), pending).await?;
                let status = invocation.result.as_ref().map(|result| result.status);
                let status = status.filter(|status| (200..=599).contains(status));
                exchange.own_status = status.and_then(|status| StatusCode::from_u16(status).ok());
                let mut response = results::for_route(&project, invocation, route.reply());
                browser::relocate(&mut response, &exchange.head, &route.key);
                Ok(response)
            }
        }
    }

    async fn grant_by_token<'a>(
        &self,
        head: &Parts,
        verb: &'static str,
        project: &'a ProjectId,
        route: &'a Route,
    ) -> Result<RouteGrant<'a>, Refusal> {
        let address: ClientAddress = head.extensions.get().cloned().unwrap_or_default();
        let tokens = bearer(&head.headers).into_iter().chain(request::tokens_in_url(head));
        let (tokens, spec) = (Vec::from_iter(tokens), InvokeCodeRequest::SPEC.named(verb));
        let identity = self.pipeline.authenticate(&spec, tokens, &address).await?;
        if identity.caller().is_broad()
            && request::tokens_in_url(head).any(|token| token == identity.token())
        {
            self.pipeline.auth().broad_webhook(identity.caller());
            return Err(ServiceError::Forbidden(Denial::BroadTokenInUrl).into());
        }
        Ok(self.pipeline.service.grant_by_token(identity.caller(), project, route)?)
    }

    /// Everything from authentication until the request is in the log.
    async fn apply<'a>(
        &self,
        exchange: &mut Exchange,
        project: &'a ProjectId,
        path: &str,
        route: &'a Route,
        bytes_max: usize,
    ) -> Result<Accepted<'a>, Refusal> {
        let Pipeline { service, bodies, .. } = &*self.pipeline;
        let Exchange { head, body, verb, .. } = exchange;
        let (grant, buffered) = if route.auth == RouteAuth::Token {
            (self.grant_by_token(head, verb, project, route).await?, None)
        } else {
            let address: ClientAddress = head.extensions.get().cloned().unwrap_or_default();
            let refuse = |error| {
                self.pipeline.auth().bad_signature(verb, error, &address);
                Refusal::Signature(error)
            };
            let headers = &head.headers;
            {
                let header = |name: &str| request::header(route, headers, name)?.to_str().ok();
                let request = Signed { header: &header, body: &[] };
                service.check_signature_headers(route, request).map_err(refuse)?;
            }
            let mut held = self.unverified.account(project, &address, bytes_max);
            let bytes = held.read(headers, body).await?;
            let header = |name: &str| request::header(route, headers, name)?.to_str().ok();
            let request = Signed { header: &header, body: &bytes };
            let grant = service.grant_by_signature(project, route, request)?.map_err(refuse)?;
            *body = bytes.into();
            (grant, Some(held))
        };
        if !service.admit_to_route(&grant) {
            return Err(Refusal::RouteRateLimited { rate_per_s: route.rate_per_s });
        }
        let body = std::mem::take(body);
        let is_post = matches!(route.target, RouteTarget::Queue(_));
        let held = if is_post && buffered.is_none() {
            bodies.read_post(service, project, &head.headers, body, bytes_max).await?
        } else {
            let read = bodies.read(&head.headers, body, bytes_max).await?;
            // The API's budget now counts the body, also while it waits for admission.
            drop(buffered);
            if is_post { bodies.admit_post(service, project, read).await? } else { read }
        };
        let held = decode(bodies, &mut head.headers, held, bytes_max).await?;
        if matches!(
            route.auth,
            RouteAuth::Token | RouteAuth::Signature { scheme: SignatureScheme::Slack, .. }
        ) && let Some(reply) = slack_challenge(&head.headers, &held)
        {
            return Ok(Accepted::Handshake(reply));
        }
        let request = request::for_target(head, path, route, held.to_vec());
        let outcome = service.apply_route(&grant, request).await?;
        Ok(Accepted::Applied(Box::new((grant, outcome))))
    }
}
