//! `/ui/session`: signing in and out, and the cookie.
//!
//! Invariants: no response or log line contains the token; a sign-in uses none of the API's memory
//! for bodies. Cookies ignore ports, so a cookie's name ends with the id of its cluster's key.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::response::Response;
use bessemer_model::Millis;
use bessemer_seam::identity::IdentityProvider;
use bessemer_service::{SESSION_LIFE, ServiceError, SessionView, Sessions};
use bessemer_wire_core::operation::Operation;
use bessemer_wire_core::v1::GetProjectRequest;
use http::header::SET_COOKIE;
use http::request::Parts;
use http::{HeaderValue, Method, Request};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::time::timeout;

use super::{ConsoleOptions, SSO, cookies, origin};
use crate::client_address::ClientAddress;
use crate::pipeline::Pipeline;
use crate::reply::Reply;
use crate::respond::Refusal;

const COOKIE_PREFIX: &str = "bessemer_session_";
/// Of a sign-in. It keeps the cookie below the 4,096 bytes that browsers store.
const BODY_BYTES_MAX: usize = 2_048;
/// How long ending a person's sign-in waits for a quorum.
const SIGN_OUT_WAIT: Duration = Duration::from_secs(5);

pub(super) struct SignIn {
    pub pipeline: Arc<Pipeline>,
    pub sessions: Sessions,
    pub provider: Option<Arc<dyn IdentityProvider>>,
}

#[derive(Deserialize)]
struct Credentials {
    token: String,
}

impl SignIn {
    pub fn new(pipeline: Arc<Pipeline>, options: &ConsoleOptions) -> SignIn {
        let sessions = Sessions::new(pipeline.service.clone(), &options.cluster_id);
        SignIn { pipeline, sessions, provider: options.provider.clone() }
    }

    /// The `verb` label in metrics, and the response.
    pub async fn serve(&self, request: Request<Body>) -> (&'static str, Result<Response, Refusal>) {
        let (head, body) = request.into_parts();
        if let Err(error) = origin::check(&head.headers) {
            return ("none", Err(error.into()));
        }
        if head.uri.path() == SSO {
            return Box::pin(self.serve_sso(&head, body)).await;
        }
        match head.method {
            Method::POST => ("sign_in", self.sign_in(&head, body).await),
            Method::GET => ("session", self.current(&head).await),
            Method::DELETE => ("sign_out", Ok(self.sign_out(&head).await)),
            _ => ("none", Err(Refusal::WrongVerb)),
        }
    }

    /// The `Authorization` header that the request's session stands for. Refuses: `Unauthorized`.
    pub fn bearer(&self, head: &Parts) -> Result<HeaderValue, ServiceError> {
        let header = self.open(head).map(|(token, _)| format!("Bearer {token}"));
        let Some(mut header) = header.and_then(|text| HeaderValue::from_str(&text).ok()) else {
            self.pipeline.auth().failed("console", false, &address(head));
            return Err(ServiceError::Unauthorized);
        };
        header.set_sensitive(true);
        Ok(header)
    }

    fn open(&self, head: &Parts) -> Option<(String, Millis)> {
        self.sessions.open(|key_id| sealed_in(head, key_id))
    }

    fn held_key_ids(&self, head: &Parts) -> Vec<String> {
        self.sessions.held_key_ids(|key_id| sealed_in(head, key_id))
    }

    async fn identify(
        &self,
        verb: &'static str,
        head: &Parts,
        token: &str,
    ) -> Result<SessionView, ServiceError> {
        let (spec, address) = (GetProjectRequest::SPEC.named(verb), address(head));
        let identity = self.pipeline.authenticate(&spec, [token.to_owned()], &address).await?;
        self.sessions.describe(identity.caller())
    }

    /// Reads a JSON body. `shape` describes it in the error.
    pub async fn read<T: DeserializeOwned>(
        &self,
        body: Body,
        shape: &str,
        bytes_max: usize,
    ) -> Result<T, Refusal> {
        let limit = self.pipeline.bodies.options().head_timeout;
        let read = timeout(limit, to_bytes(body, bytes_max)).await.map_err(|_| Refusal::TooSlow)?;
        // The parser's own message could quote a credential.
        read.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).ok_or_else(|| {
            Refusal::Bad(format!("The body must be {shape}, of at most {bytes_max} bytes"))
        })
    }

    async fn sign_in(&self, head: &Parts, body: Body) -> Result<Response, Refusal> {
        let given: Credentials = self.read(body, r#"{"token": "TOKEN"}"#, BODY_BYTES_MAX).await?;
        self.start_session(head, given.token.trim(), None).await
    }

    /// Authenticates `token`, and replaces the browser's session with one for it.
    pub async fn start_session(
        &self,
        head: &Parts,
        token: &str,
        until: Option<Millis>,
    ) -> Result<Response, Refusal> {
        let view = self.identify("sign_in", head, token).await?;
        // Its owner can no longer sign it out. A failure must not lock out the admin token.
        self.end_sign_in(head).await;
        let sealed = self.sessions.seal(token, until);
        let mut response = self.shown(view, sealed.expires_at);
        // A cookie under another of this cluster's keys must not outlive the new one.
        for key_id in self.held_key_ids(head).iter().filter(|id| **id != sealed.key_id) {
            response.headers_mut().append(SET_COOKIE, cookie(head, key_id, None));
        }
        let cookie = cookie(head, &sealed.key_id, Some(&sealed.bytes));
        response.headers_mut().append(SET_COOKIE, cookie);
        Ok(response)
    }

    async fn current(&self, head: &Parts) -> Result<Response, Refusal> {
        // Every first visit asks, so a missing session does not count as a failure.
        let (token, expires_at) = self.open(head).ok_or(ServiceError::Unauthorized)?;
        Ok(self.shown(self.identify("session", head, &token).await?, expires_at))
    }

    /// Ends the sign-in of a person whose cookie the request has. False if it may still be valid.
    async fn end_sign_in(&self, head: &Parts) -> bool {
        let Some((token, _)) = self.open(head) else { return true };
        let ending = self.pipeline.service.sign_out(&token, address(head).0);
        matches!(timeout(SIGN_OUT_WAIT, ending).await, Ok(Ok(())))
    }

    /// Deletes the cookie even without a quorum, because the browser may be shared.
    async fn sign_out(&self, head: &Parts) -> Response {
        let is_ended = self.end_sign_in(head).await;
        let body = if is_ended { json!({}) } else { json!({"unconfirmed": true}) };
        let mut response = Reply::ok(&body).into_response();
        for key_id in self.held_key_ids(head) {
            response.headers_mut().append(SET_COOKIE, cookie(head, &key_id, None));
        }
        response
    }

    fn shown(&self, view: SessionView, expires_at: Millis) -> Response {
        let project = view.project.map(|one| json!({"id": one.id.as_str(), "name": one.name}));
        let node = self.pipeline.service.statuses().next().map(|status| status.me.0);
        let mut body = json!({
            "kind": view.kind,
            "token_id": view.token_id.map(|id| id.to_string()),
            "name": view.name,
            "role": view.role,
            "project": project,
            "scoped": !view.permissions.is_empty(),
            "permissions": view.permissions,
            "node": node,
            "version": env!("CARGO_PKG_VERSION"),
            "expires_at_ms": expires_at.0,
        });
        if view.kind == "person" {
            body["operator"] = view.is_operator.into();
            body["projects"] = (view.projects.iter())
                .map(|(one, role)| json!({"id": one.id.as_str(), "name": one.name, "role": role}))
                .collect();
        }
        Reply::ok(&body).into_response()
    }
}

/// The session in the request's cookie for this key.
fn sealed_in(head: &Parts, key_id: &str) -> Option<Vec<u8>> {
    cookies::get(head, &format!("{COOKIE_PREFIX}{key_id}"))
}

pub(super) fn address(head: &Parts) -> ClientAddress {
    head.extensions.get().cloned().unwrap_or_default()
}

/// A `Set-Cookie` value. Without `sealed`, it deletes the cookie.
fn cookie(head: &Parts, key_id: &str, sealed: Option<&[u8]>) -> HeaderValue {
    let name = format!("{COOKIE_PREFIX}{key_id}");
    match sealed {
        Some(sealed) => cookies::set(head, &name, sealed, SESSION_LIFE.as_secs()),
        None => cookies::delete(head, &name),
    }
}
