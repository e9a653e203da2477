//! Routes: put, list, delete. `routed` serves them.

use super::new_task::{shown_options, trigger, with_short_fields};
use bessemer_model::limits::{INVOKE_WAIT_DEFAULT, ROUTE_RATE_DEFAULT};
use bessemer_model::route::{
    EventFormat, FixedReply, Route, RouteAuth, RouteKey, RouteTarget, SignatureScheme,
};
use bessemer_model::work::WayIn;
use bessemer_model::{Millis, QueueName, Quota, Rejection};
use bessemer_wire_core::v1::{
    self, DeleteRouteRequest, DeleteRouteResponse, HttpRoute, ListRoutesRequest,
    ListRoutesResponse, PutRouteRequest, RouteSettings,
};
use http::HeaderName;

use super::{Handled, Handler, listed};
use crate::names::escaped;
use crate::pipeline::Context;
use crate::respond::Refusal;
use crate::routed::PREFIX;

const SCHEMES: [(v1::RouteAuth, SignatureScheme); 4] = [
    (v1::RouteAuth::Github, SignatureScheme::GitHub),
    (v1::RouteAuth::Slack, SignatureScheme::Slack),
    (v1::RouteAuth::Stripe, SignatureScheme::Stripe),
    (v1::RouteAuth::StandardWebhooks, SignatureScheme::StandardWebhooks),
];

const FORMATS: [(v1::EventFormat, EventFormat); 2] = [
    (v1::EventFormat::HttpApi, EventFormat::HttpApi),
    (v1::EventFormat::FunctionUrl, EventFormat::FunctionUrl),
];

fn invalid<T>(why: &str) -> Result<T, Refusal> {
    Err(Rejection::setting(why).into())
}

fn key(method: &str, path: &str) -> RouteKey {
    RouteKey { path: path.into(), method: method.to_ascii_uppercase().into() }
}

fn target(given: &RouteSettings, quota: &Quota) -> Result<RouteTarget, Refusal> {
    let task = with_short_fields(given.task.clone(), &given.code, &given.pool, given.timeout_ms);
    let is_for_code = task != v1::NewTask::default() || given.wait_ms.is_some();
    let content_type = given.reply_content_type.as_str();
    let reply = match given.reply.as_deref() {
        Some(body) => Some(FixedReply { body: body.into(), content_type: content_type.into() }),
        None if content_type.is_empty() => None,
        None => return invalid("reply_content_type is only for a fixed reply. Set reply"),
    };
    let named = listed::<v1::EventFormat>("event_format", given.event_format)?;
    let event_format = FORMATS.iter().find(|(name, _)| Some(*name) == named).map(|(_, it)| *it);
    match (task.code.as_str(), given.queue.as_str()) {
        ("", "") => invalid("A route needs a target. Set code or queue"),
        (_, "") => Ok(RouteTarget::Code {
            task: trigger(task, WayIn::Trigger, quota)?,
            wait: given.wait_ms.map_or(INVOKE_WAIT_DEFAULT, Millis),
            reply,
            event_format,
        }),
        ("", _) if is_for_code => {
            invalid("A route to a queue has no pool, timeout_ms, wait_ms or task")
        }
        ("", _) if reply.is_some() => invalid("A route to a queue has no reply"),
        ("", _) if event_format.is_some() => invalid("A route to a queue has no event_format"),
        ("", queue) => Ok(RouteTarget::Queue(QueueName::new(queue))),
        _ => invalid("A route has one target. Set either code or queue"),
    }
}

fn route(given: RouteSettings, quota: &Quota) -> Result<Route, Refusal> {
    let named = listed::<v1::RouteAuth>("auth", given.auth)?;
    let scheme = SCHEMES.iter().find(|(name, _)| Some(*name) == named).map(|(_, scheme)| *scheme);
    let auth = match (scheme, given.secret.as_str()) {
        (None, "") => RouteAuth::Token,
        (None, _) => return invalid("A secret is only for signatures. Set auth to its scheme"),
        (Some(_), "") => return invalid("A signature needs a key. Set secret to a secret's name"),
        (Some(scheme), secret) => RouteAuth::Signature { scheme, secret: secret.into() },
    };
    let dedupe_header = match (given.dedupe_header.as_deref(), scheme) {
        (None, Some(SignatureScheme::GitHub)) => Some("x-hub-signature-256".into()),
        (None, Some(SignatureScheme::StandardWebhooks)) => Some("webhook-id".into()),
        (None | Some(""), _) => None,
        (Some(name), _) => match HeaderName::try_from(name) {
            Ok(name) => Some(name.as_str().into()),
            Err(_) => return invalid("dedupe_header is not a header name, such as X-Delivery-Id"),
        },
    };
    Ok(Route {
        key: key(&given.method, &given.path),
        target: target(&given, quota)?,
        auth,
        rate_per_s: given.rate_per_s.unwrap_or(ROUTE_RATE_DEFAULT),
        dedupe_header,
        is_paused: given.paused,
    })
}

fn shown(cx: &Context, route: Route) -> HttpRoute {
    let url_path = format!("{PREFIX}{}{}", escaped(cx.project.as_str()), route.key.path);
    let mut settings = RouteSettings {
        method: route.key.method.into(),
        path: route.key.path.into(),
        auth: v1::RouteAuth::Token.into(),
        rate_per_s: Some(route.rate_per_s),
        // Also when it is empty, so that putting what was listed changes nothing.
        dedupe_header: Some(route.dedupe_header.unwrap_or_default().into()),
        paused: route.is_paused,
        ..RouteSettings::default()
    };
    match route.target {
        RouteTarget::Queue(queue) => settings.queue = queue.to_string(),
        RouteTarget::Code { mut task, wait, reply, event_format } => {
            let named = FORMATS.iter().find(|(_, known)| Some(*known) == event_format);
            settings.event_format = named.map_or(0, |(name, _)| (*name).into());
            cx.show_trigger(&task.code, &mut task.pool, Some(&mut task.timeout));
            (settings.code, settings.pool) = (task.code.to_string(), task.pool.to_string());
            (settings.timeout_ms, settings.wait_ms) =
                (task.timeout.unless_inherited(), Some(wait.0));
            settings.task = shown_options(*task);
            if let Some(FixedReply { body, content_type }) = reply {
                settings.reply = Some(body.into());
                settings.reply_content_type = content_type.into();
            }
        }
    }
    if let RouteAuth::Signature { scheme, secret } = route.auth {
        let named = SCHEMES.iter().find(|(_, known)| *known == scheme);
        settings.auth = named.expect("every scheme is listed").0.into();
        settings.secret = secret.into();
    }
    HttpRoute { settings: Some(settings), url_path }
}

impl Handler for PutRouteRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let route = route(self.settings.unwrap_or_default(), &cx.service.quota(&cx.project)?)?;
        cx.service.put_route(&cx.caller, &cx.project, route.clone(), cx.key()).await?;
        Ok(shown(cx, route))
    }
}

impl Handler for ListRoutesRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let found = cx.service.routes(&cx.caller, &cx.project, cx.freshness).await?;
        let routes = found.into_iter().map(|route| shown(cx, route)).collect();
        Ok(ListRoutesResponse { routes })
    }
}

impl Handler for DeleteRouteRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let route = key(&self.method, &self.path);
        cx.service.delete_route(&cx.caller, &cx.project, route, cx.key()).await?;
        Ok(DeleteRouteResponse {})
    }
}
