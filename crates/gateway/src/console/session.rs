//! `/ui/session`: signing in and out, and the cookie.
//!
//! Invariants: no response or log line contains the token; a sign-in uses none of the API's memory
//! for bodies. Cookies ignore ports, so a cookie's name ends with the id of its cluster's key.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bessemer_model::Millis;
use bessemer_service::{SESSION_LIFE, ServiceError, SessionView, Sessions};
use bessemer_wire::operation::Operation;
use bessemer_wire::v1::GetProjectRequest;
use http::header::{COOKIE, SET_COOKIE};
use http::request::Parts;
use http::{HeaderValue, Method, Request};
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;

use super::origin;
use crate::client_address::ClientAddress;
use crate::pipeline::Pipeline;
use crate::reply::Reply;
use crate::respond::Refusal;

const COOKIE_PREFIX: &str = "bessemer_session_";
/// Of a sign-in. It keeps the cookie below the 4,096 bytes that browsers store.
const BODY_BYTES_MAX: usize = 2_048;

pub(super) struct SignIn {
    pipeline: Arc<Pipeline>,
    sessions: Sessions,
}

#[derive(Deserialize)]
struct Credentials {
    token: String,
}

impl SignIn {
    pub fn new(pipeline: Arc<Pipeline>, cluster_id: &str) -> SignIn {
        SignIn { sessions: Sessions::new(pipeline.service.clone(), cluster_id), pipeline }
    }

    /// The `verb` label in metrics, and the response.
    pub async fn serve(&self, request: Request<Body>) -> (&'static str, Result<Response, Refusal>) {
        let (head, body) = request.into_parts();
        if let Err(error) = origin::check(&head.headers) {
            return ("none", Err(error.into()));
        }
        match head.method {
            Method::POST => ("sign_in", self.sign_in(&head, body).await),
            Method::GET => ("session", self.current(&head).await),
            Method::DELETE => ("sign_out", Ok(self.sign_out(&head))),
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

    async fn sign_in(&self, head: &Parts, body: Body) -> Result<Response, Refusal> {
        let limit = self.pipeline.bodies.options().head_timeout;
        let read = timeout(limit, to_bytes(body, BODY_BYTES_MAX)).await;
        let read = read.map_err(|_| Refusal::TooSlow)?;
        // The parser's own message could quote the token.
        let given = read.ok().and_then(|bytes| serde_json::from_slice::<Credentials>(&bytes).ok());
        let given = given.ok_or_else(|| {
            let shape = r#"{"token": "TOKEN"}"#;
            Refusal::Bad(format!("The body must be {shape}, of at most {BODY_BYTES_MAX} bytes"))
        })?;
        let token = given.token.trim();
        let view = self.identify("sign_in", head, token).await?;
        let sealed = self.sessions.seal(token);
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

    fn sign_out(&self, head: &Parts) -> Response {
        let mut response = Reply::ok(&json!({})).into_response();
        for key_id in self.held_key_ids(head) {
            response.headers_mut().append(SET_COOKIE, cookie(head, &key_id, None));
        }
        response
    }

    fn shown(&self, view: SessionView, expires_at: Millis) -> Response {
        let project = view.project.map(|one| json!({"id": one.id.as_str(), "name": one.name}));
        let node = self.pipeline.service.statuses().next().map(|status| status.me.0);
        let body = json!({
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
        Reply::ok(&body).into_response()
    }
}

/// The session in the request's cookie for this key.
fn sealed_in(head: &Parts, key_id: &str) -> Option<Vec<u8>> {
    let start = format!("{COOKIE_PREFIX}{key_id}=");
    // Another program's cookie on the same host need not be ASCII.
    let headers = head.headers.get_all(COOKIE).into_iter();
    let mut cookies = headers.flat_map(|all| all.as_bytes().split(|byte| *byte == b';'));
    let value = cookies.find_map(|one| one.trim_ascii().strip_prefix(start.as_bytes()))?;
    URL_SAFE_NO_PAD.decode(value).ok()
}

fn address(head: &Parts) -> ClientAddress {
    head.extensions.get().cloned().unwrap_or_default()
}

/// A `Set-Cookie` value. Without `sealed`, it deletes the cookie.
fn cookie(head: &Parts, key_id: &str, sealed: Option<&[u8]>) -> HeaderValue {
    let value = URL_SAFE_NO_PAD.encode(sealed.unwrap_or_default());
    let age_s = sealed.map_or(0, |_| SESSION_LIFE.as_secs());
    let secure = if origin::is_secure(head) { "; Secure" } else { "" };
    let attributes = format!("Path=/ui; Max-Age={age_s}; HttpOnly; SameSite=Strict{secure}");
    let text = format!("{COOKIE_PREFIX}{key_id}={value}; {attributes}");
    HeaderValue::from_str(&text).expect("hex and base64 are ASCII")
}
