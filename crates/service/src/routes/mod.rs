//! Routes: configuring them, and applying the requests that match one.
//!
//! Not here: HTTP (crate `gateway`).
//! Invariant: only an authenticated request gets a `RouteGrant`, and nothing else uses a route's
//! rate limit or reaches its target.

mod rates;
pub(crate) mod redact;
mod redelivery;
mod repeats;
pub(crate) mod signature;

use bessemer_duties::Owner;
use bessemer_engine::{Fault, read_routing, read_security};
use bessemer_model::route::{
    CLIENT_VARIABLE, FORMAT_VARIABLE, METHOD_VARIABLE, PARAMETERS_VARIABLE, PATH_VARIABLE,
    QUERY_VARIABLE, ROUTE_VARIABLE, Route, RouteAuth, RouteKey, RouteTarget,
};
use bessemer_model::work::Headers;
use bessemer_model::{
    Attribute, Command, Extras, KeyId, MessageId, NewMessage, Outcome, ProjectId, Request,
    RoutingCommand, ScopedAction, TraceContext, WorkCommand,
};

pub(crate) use rates::RouteRates;
pub(crate) use redact::hide_signatures;
use repeats::Sender;
pub use signature::{SignatureError, Signed};

use crate::caller::Caller;
use crate::command_access::may_create;
use crate::failure::ServiceError;
use crate::secrets::KeyMissing;
use crate::service::{Freshness, Service, mismatched};
use crate::work::{PendingInvocation, submitted};

const DEDUPE_PURPOSE: &str = "bessemer 2026-12-29 route delivery id";
/// Sets the key of the task that a request creates.
const TASK_KEY_HEADER: &str = "bessemer-task-key";
/// Holds the request's headers in a message, as a JSON object.
const HEADERS_ATTRIBUTE: &str = "http.headers";
/// The methods with which senders deliver events.
const DELIVERY_METHODS: [&str; 3] = ["POST", "PUT", "PATCH"];

/// What a project has for a method and a path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouteMatch {
    Found(Box<Route>),
    /// A `HEAD` request without a route of its own: a sender checks the URL of this route.
    UrlCheck(Box<Route>),
    /// The path has routes for these methods only, in ascending order.
    OtherMethods(Vec<Box<str>>),
    Missing,
}

/// Permission to apply one request to a route.
pub struct RouteGrant<'a> {
    project: &'a ProjectId,
    route: &'a Route,
    sender: Sender,
}

/// A request to a route, without Bessemer's credentials.
pub struct RouteRequest {
    pub method: String,
    /// Below the project, as it was sent.
    pub path: String,
    /// The decoded path parameters as a JSON object, if the route has any.
    pub parameters_json: Option<String>,
    pub query: String,
    /// Of the TCP peer.
    pub client_ip: String,
    pub headers: Headers,
    /// `headers` as a JSON object. Only a queue needs it.
    pub headers_json: String,
    pub body: Vec<u8>,
    /// The value of the route's `dedupe_header`.
    pub delivery_id: Option<Vec<u8>>,
    pub trace: Option<TraceContext>,
}

/// What a request created; for a repeated delivery, what the first one did.
pub enum RouteOutcome {
    Posted(MessageId),
    Invoked(PendingInvocation),
}

impl RouteGrant<'_> {
    /// `None` for a signed request.
    pub fn caller(&self) -> Option<&Caller> {
        match &self.sender {
            Sender::Token(caller) => Some(caller),
            Sender::Signed { .. } => None,
        }
    }
}

impl Service {
    /// Creates or replaces a route. Refuses as `RoutingCommand::PutRoute`.
    pub async fn put_route(
        &self,
        caller: &Caller,
        project: &ProjectId,
        route: Route,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let command = Command::Routing(RoutingCommand::PutRoute(Box::new(route)));
        self.propose(caller, project, command, key).await.map(drop)
    }

    /// Refuses: `RouteUnknown`.
    pub async fn delete_route(
        &self,
        caller: &Caller,
        project: &ProjectId,
        route: RouteKey,
        key: Option<&str>,
    ) -> Result<(), ServiceError> {
        let command = Command::Routing(RoutingCommand::DeleteRoute(route));
        self.propose(caller, project, command, key).await.map(drop)
    }

    /// All routes of the project, by path and method.
    pub async fn routes(
        &self,
        caller: &Caller,
        project: &ProjectId,
        freshness: Freshness,
    ) -> Result<Vec<Route>, ServiceError> {
        caller.may_read(project, freshness)?;
        let view = self.view(project, freshness).await?;
        self.project_exists(view.as_ref(), project)?;
        Ok(read_routing::routes(view.as_ref(), project)?)
    }

    /// The most specific route for a request. Linearizable, so a change of a route or of its secret
    /// applies on every node to the next request. A missing project has no routes.
    pub async fn find_route(
        &self,
        project: &ProjectId,
        method: &str,
        path: &str,
    ) -> Result<RouteMatch, ServiceError> {
        self.catch_up_for(project, Freshness::Current).await?;
        let mut routes = self.look(project, |rows| read_routing::routes(rows, project))?;
        routes.retain(|route| !route.is_paused && route.key.matches_path(path));
        let best = |method: &str| {
            let ranked = routes.iter().filter_map(|one| Some((one.key.rank(method, path)?, one)));
            ranked.max_by(|a, b| a.0.cmp(&b.0)).map(|(_, route)| Box::new(route.clone()))
        };
        if let Some(route) = best(method) {
            return Ok(RouteMatch::Found(route));
        }
        if method == "HEAD"
            && let Some(route) = DELIVERY_METHODS.into_iter().find_map(best)
        {
            return Ok(RouteMatch::UrlCheck(route));
        }
        let mut methods: Vec<_> = routes.into_iter().map(|route| route.key.method).collect();
        methods.sort();
        methods.dedup();
        Ok(if methods.is_empty() { RouteMatch::Missing } else { RouteMatch::OtherMethods(methods) })
    }

    /// Refuses: `Forbidden` unless the caller may post to or invoke the route's target;
    /// `Unauthorized` if the route requires a signature.
    pub fn grant_by_token<'a>(
        &self,
        caller: &Caller,
        project: &'a ProjectId,
        route: &'a Route,
    ) -> Result<RouteGrant<'a>, ServiceError> {
        if route.auth != RouteAuth::Token {
            return Err(ServiceError::Unauthorized);
        }
        match &route.target {
            RouteTarget::Queue(queue) => {
                caller.may_do(ScopedAction::Post, project, queue.as_str())?;
            }
            RouteTarget::Code { task, .. } => may_create(caller, project, task)?,
        }
        Ok(RouteGrant { project, route, sender: Sender::Token(caller.clone()) })
    }

    /// Checks what needs no body: that the headers of the route's signature are present, and its
    /// timestamp is recent.
    pub fn check_signature_headers(
        &self,
        route: &Route,
        request: Signed<'_>,
    ) -> Result<(), SignatureError> {
        let RouteAuth::Signature { scheme, .. } = route.auth else { return Ok(()) };
        signature::check_headers(scheme, request, self.runtime.wall_ms() / 1000)
    }

    /// Verifies a request with the current value of the route's secret. Refuses: `KeyMissing`;
    /// `Unauthorized` if the route requires a token.
    pub fn grant_by_signature<'a>(
        &self,
        project: &'a ProjectId,
        route: &'a Route,
        request: Signed<'_>,
    ) -> Result<Result<RouteGrant<'a>, SignatureError>, ServiceError> {
        let RouteAuth::Signature { scheme, secret: name } = &route.auth else {
            return Err(ServiceError::Unauthorized);
        };
        let row = self.look(project, |rows| -> Result<_, Fault> {
            let Some(number) = read_routing::project_number(rows, project)? else {
                return Ok(None);
            };
            read_security::secret(rows, number, name)
        })?;
        let Some(row) = row else { return Ok(Err(SignatureError::SecretUnusable)) };
        let missing =
            KeyId::of(&row.ciphertext).map_or(KeyMissing::NotConfigured, KeyMissing::Active);
        let secret = self.keyring.decrypt(Owner::Secret { project, name }, &row.ciphertext);
        let secret = secret.ok_or(ServiceError::KeyMissing(missing))?;
        let verified = signature::verify(*scheme, &secret, request, self.runtime.wall_ms() / 1000);
        Ok(verified.map(|digest| RouteGrant {
            project,
            route,
            sender: Sender::Signed { scheme: *scheme, digest },
        }))
    }

    /// Counts a request against its route's rate limit on this node. False if it is over the limit.
    pub fn admit_to_route(&self, grant: &RouteGrant<'_>) -> bool {
        let RouteGrant { project, route, .. } = grant;
        self.route_rates.admit(project, &route.key, route.rate_per_s, self.runtime.elapsed())
    }

    /// Posts the request to the route's queue, or submits it to its code. Refuses:
    /// `RetryKeyMismatch` if a token repeats a delivery id with another query or body.
    pub async fn apply_route(
        &self,
        grant: &RouteGrant<'_>,
        request: RouteRequest,
    ) -> Result<RouteOutcome, ServiceError> {
        let project = grant.project;
        let retry = match repeats::identify(grant, &request) {
            Some(identity) => Some(identity.key(&self.derived_key(project, DEDUPE_PURPOSE).await?)),
            None => None,
        };
        if let (Sender::Signed { .. }, Some(key)) = (&grant.sender, &retry) {
            self.retry_failed_delivery(project, key).await?;
        }
        let RouteRequest { method, path, query, headers, headers_json, body, trace, .. } = request;
        // A signed request acts for whoever added the route, who was authorized for its target.
        let caller = grant.caller().unwrap_or(Caller::admin());
        let propose = |command| {
            self.hand_in(caller, Request { project: project.clone(), retry, origin: None, command })
        };
        match grant.route.target.clone() {
            RouteTarget::Queue(queue) => {
                let mut attributes = vec![
                    Attribute::text("http.method", method),
                    Attribute::text("http.path", path),
                    Attribute::text("http.query", query),
                    Attribute::text(HEADERS_ATTRIBUTE, headers_json),
                ];
                if let Some(json) = request.parameters_json {
                    attributes.push(Attribute::text("http.path_parameters", json));
                }
                let messages = vec![NewMessage {
                    body,
                    extras: Extras { attributes, trace, ..Extras::default() },
                    ..NewMessage::default()
                }];
                match propose(Command::PostMessages { queue, messages }).await? {
                    Outcome::Posted { ids } => Ok(RouteOutcome::Posted(ids[0])),
                    _ => mismatched("PostMessages"),
                }
            }
            RouteTarget::Code { mut task, wait, event_format, .. } => {
                // No signature covers the header, so only a caller with a token chooses a key.
                let key = grant.caller().and(headers.iter().find(|it| *it.0 == *TASK_KEY_HEADER));
                if let Some((_, key)) = key.filter(|_| task.options.key.is_empty()) {
                    task.options.key = key.clone();
                }
                task.timeout = self.quota(project)?.current_timeout(task.timeout);
                (task.payload, task.trace) = (body, trace);
                let code = task.code.clone();
                let mut env = vec![
                    (CLIENT_VARIABLE, request.client_ip),
                    (QUERY_VARIABLE, query),
                    (METHOD_VARIABLE, method),
                    (PATH_VARIABLE, path),
                ];
                env.extend(request.parameters_json.map(|json| (PARAMETERS_VARIABLE, json)));
                if let Some(format) = event_format {
                    env.push((FORMAT_VARIABLE, format.name().to_owned()));
                    env.push((ROUTE_VARIABLE, grant.route.key.to_string()));
                }
                let env =
                    env.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
                let command = Command::Work(WorkCommand::SubmitWebhook { task, headers, env });
                let submit = async {
                    match propose(command).await? {
                        Outcome::Work(outcome) => Ok(submitted(outcome)?.remove(0)),
                        _ => mismatched("SubmitWebhook"),
                    }
                };
                self.start_invocation(project, &code, wait, submit).await.map(RouteOutcome::Invoked)
            }
        }
    }
}
