//! `/ui`: the web console's files, its sessions, and `/v1` for a signed-in browser.
//!
//! Invariants: only `/ui/session`, `/ui/sso` and `/ui/api` read cookies, and only for requests from
//! the console's own scripts; an API request then takes the router and pipeline of `/v1`.

mod assets;
pub(crate) mod cookies;
mod gzip;
mod origin;
mod session;
mod sso;

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use bessemer_seam::health::Health;
use bessemer_seam::identity::IdentityProvider;
use http::header::{
    ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, COOKIE, LOCATION,
    REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Uri};
use tower_service::Service as _;

use crate::drain::overdue;
use crate::pipeline::Pipeline;
use crate::respond::{DoorKind, Refusal, refuse};
use crate::route_table::ANY;
use assets::Assets;
pub(crate) use origin::OverTls;
use session::SignIn;

/// For `route_table.rs`.
pub(crate) const ROUTES: [(&str, &str); 8] = [
    ("GET", "/ui/{path}"),
    ("POST", SESSION),
    ("GET", SESSION),
    ("DELETE", SESSION),
    ("GET", SSO),
    ("POST", SSO),
    ("PUT", SSO),
    (ANY, "/ui/api/v1/{operation}"),
];

const SESSION: &str = "/ui/session";
const SSO: &str = "/ui/sso";
const API: &str = "/ui/api";
/// The `door` label in metrics. Operations under `/ui/api` count as `native`.
const DOOR: &str = "console";

/// Of the console's own files.
const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src 'self'; worker-src 'none'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";
/// Of everything else, which may contain users' data.
const DATA_POLICY: &str = "sandbox; default-src 'none'; frame-ancestors 'none'";
const OPENER_POLICY: HeaderName = HeaderName::from_static("cross-origin-opener-policy");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
const HEALTH: HeaderName = HeaderName::from_static("x-bessemer-health");

/// Turns the console on.
#[derive(Clone, Debug)]
pub struct ConsoleOptions {
    /// The path and contents of each file. `index.html` is the page.
    pub assets: &'static [(&'static str, &'static [u8])],
    /// Keeps the sessions of clusters that share a secret apart.
    pub cluster_id: String,
    /// Turns single sign-on on.
    pub provider: Option<Arc<dyn IdentityProvider>>,
}

pub(crate) struct Console {
    pipeline: Arc<Pipeline>,
    native: Router,
    assets: Assets,
    sign_in: SignIn,
}

/// Whether `request` is for the console: `/ui`, what is below it, and a browser's visit to `/`.
pub(crate) fn serves<B>(request: &Request<B>) -> bool {
    match request.uri().path() {
        "/" => {
            let accept = request.headers().get(ACCEPT).and_then(|value| value.to_str().ok());
            request.method() == Method::GET && accept.is_some_and(|all| all.contains("text/html"))
        }
        path => path == "/ui" || path.starts_with("/ui/"),
    }
}

impl Console {
    pub fn new(pipeline: &Arc<Pipeline>, native: Router, options: &ConsoleOptions) -> Console {
        Console {
            pipeline: pipeline.clone(),
            native,
            assets: Assets::new(options.assets),
            sign_in: SignIn::new(pipeline.clone(), options),
        }
    }

    pub async fn serve(&self, request: Request<Body>) -> Response {
        let (started, path) = (Instant::now(), request.uri().path());
        let is_api = path.strip_prefix(API).is_some_and(|rest| rest.starts_with('/'));
        let is_data = is_api || path == SESSION || path == SSO;
        let is_code =
            path.starts_with("/ui/assets/") && (path.ends_with(".js") || path.ends_with(".css"));
        let (verb, result) = if is_api {
            match self.for_native(request) {
                Ok(request) => {
                    let compresses =
                        request.method() == Method::GET && gzip::is_accepted(request.headers());
                    let Ok(response) = self.native.clone().call(request).await;
                    let response = if compresses { gzip::json(response).await } else { response };
                    return protected(self.with_health(response), Content::Data);
                }
                Err(refusal) => ("api", Err(refusal)),
            }
        } else if is_data {
            let served = self.pipeline.drain.in_time(pin!(self.sign_in.serve(request))).await;
            served.unwrap_or_else(|| ("none", Err(overdue(true).into())))
        } else {
            ("asset", self.file(&request))
        };
        let content = match (is_data || result.is_err(), is_code) {
            (true, _) => Content::Data,
            (false, true) => Content::Code,
            (false, false) => Content::Page,
        };
        let response = result.unwrap_or_else(|refusal| {
            if refusal.is_forbidden() {
                self.pipeline.auth().denied();
            }
            refuse(DoorKind::Native, verb, &refusal)
        });
        // A redirect or a revalidation is a success.
        let status = response.status();
        let status = if status.is_redirection() { StatusCode::OK } else { status };
        self.pipeline.record(DOOR, verb, status.as_u16(), started.elapsed());
        protected(if is_code { response } else { self.with_health(response) }, content)
    }

    /// Adds this node's health in its worst group. Some requests succeed without a quorum, so the
    /// console cannot infer it from failures.
    fn with_health(&self, mut response: Response) -> Response {
        let groups = self.pipeline.service.statuses().map(|status| match status.health {
            Health::Healthy => (0, "ok"),
            Health::NotReplicating | Health::CatchingUp => (1, "behind"),
            Health::NoLeader | Health::NoQuorum | Health::Unreachable => (2, "no-quorum"),
        });
        if let Some((_, word)) = groups.max() {
            response.headers_mut().insert(HEALTH, HeaderValue::from_static(word));
        }
        response
    }

    /// The same request as `/v1` would get it, with the session's token instead of the cookie.
    fn for_native(&self, request: Request<Body>) -> Result<Request<Body>, Refusal> {
        let (mut head, body) = request.into_parts();
        origin::check(&head.headers)?;
        head.uri = native_uri(&head.uri).ok_or(Refusal::NoRoute)?;
        let bearer = self.sign_in.bearer(&head)?;
        head.headers.remove(COOKIE);
        head.headers.insert(AUTHORIZATION, bearer);
        Ok(Request::from_parts(head, body))
    }

    fn file(&self, request: &Request<Body>) -> Result<Response, Refusal> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return Err(Refusal::WrongVerb);
        }
        let Some(path) = request.uri().path().strip_prefix("/ui/") else {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::FOUND;
            // Relative, because a proxy may have removed a prefix.
            response.headers_mut().insert(LOCATION, HeaderValue::from_static("ui/"));
            return Ok(response);
        };
        self.assets.respond(path, request.headers()).ok_or(Refusal::NoRoute)
    }
}

/// `/ui/api/v1/…` as `/v1/…`. Browsers resolve the segments `.` and `..` even if they are escaped,
/// so the console writes those names as `@.` and `@..`, and the `@` of other names as `%40`.
fn native_uri(uri: &Uri) -> Option<Uri> {
    let path = uri.path().strip_prefix(API).filter(|path| path.starts_with("/v1/"))?;
    let segments = path.split('/').map(|segment| match segment {
        "@." => "%2E",
        "@.." => "%2E%2E",
        other => other,
    });
    let path = segments.collect::<Vec<_>>().join("/");
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    format!("{path}{query}").parse().ok()
}

/// The items of a comma-separated header.
fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

#[derive(Clone, Copy, PartialEq)]
enum Content {
    Page,
    /// The console's scripts and styles. A page loads dozens, so they omit the headers that apply
    /// only to documents.
    Code,
    Data,
}

fn protected(mut response: Response, content: Content) -> Response {
    let (policy, cache) = match content {
        Content::Page | Content::Code => (PAGE_POLICY, "no-cache"),
        Content::Data => (DATA_POLICY, "no-store"),
    };
    let mut set = |name: HeaderName, value: &'static str| {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    };
    set(CACHE_CONTROL, cache);
    set(X_CONTENT_TYPE_OPTIONS, "nosniff");
    if content != Content::Code {
        set(CONTENT_SECURITY_POLICY, policy);
        set(X_FRAME_OPTIONS, "DENY");
        // With `no-referrer`, browsers may send `Origin: null` to the console's own origin.
        set(REFERRER_POLICY, "same-origin");
        set(OPENER_POLICY, "same-origin");
        set(RESOURCE_POLICY, "same-origin");
    }
    response
}
