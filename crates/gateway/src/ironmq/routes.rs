//! Every route of `/3`, and what it runs. Source: ironmq-v3.md sections 3, 4, 6, 7, 10.
//!
//! Each route has the permissions and the admission class of its native counterpart.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use bessemer_wire::operation::{Action, Operation, Spec};
use bessemer_wire::v1::*;
use http::{Method, Request};

use super::{messages, post as posting, queues};
use crate::call::{Call, Door};
use crate::iron::auth;
use crate::pipeline::Pipeline;
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal};
use crate::route_table::{ANY, RouteTable};

const PUSH: &str = "Push queues are not supported by this version; use a pull queue and reserve";
const ALERTS: &str = "Alerts are not supported by this version; monitor the queue size instead";

/// An ack or a clear, depending on its body; the command is authorized as in a transaction.
const DELETE_MESSAGES: Spec =
    Spec { action: Action::Transact, ..AckMessagesRequest::SPEC.named("delete_messages") };

/// The door `/3`.
pub(crate) fn router(pipeline: Arc<Pipeline>) -> Router {
    let (routes, door) = table(pipeline);
    routes.into_router(&door)
}

pub(crate) fn table(pipeline: Arc<Pipeline>) -> (RouteTable, Door) {
    let door = Door { kind: DoorKind::Iron, pipeline, bearer: auth::bearer, webhook_token: None };
    let hooks = Door { webhook_token: Some("oauth"), ..door.clone() };
    let at = |rest: &str| format!("/3/projects/{{project}}/queues/{{queue}}{rest}");
    let push = || door.on(GetQueueRequest::SPEC.named("push"), |call| refuse(call, PUSH));
    let alerts = || door.on(GetQueueRequest::SPEC.named("alerts"), |call| refuse(call, ALERTS));
    let mut routes = RouteTable::default();
    routes.add_open("/version", || std::future::ready(version()));
    routes.add(
        "GET",
        "/3/projects/{project}/queues",
        door.on(ListQueuesRequest::SPEC, queues::list),
    );
    routes.add("PUT", &at(""), door.on(PutQueueRequest::SPEC, queues::put));
    routes.add("PATCH", &at(""), door.on(PutQueueRequest::SPEC.named("patch_queue"), queues::put));
    routes.add("GET", &at(""), door.on(GetQueueRequest::SPEC, queues::info));
    routes.add("DELETE", &at(""), door.on(DeleteQueueRequest::SPEC, queues::remove));
    routes.add("POST", &at("/messages"), door.on(PostMessagesRequest::SPEC, posting::post));
    routes.add("GET", &at("/messages"), door.on(PeekMessagesRequest::SPEC, messages::peek));
    routes.add("DELETE", &at("/messages"), door.on(DELETE_MESSAGES, messages::delete_many));
    routes.add(
        "POST",
        &at("/webhook"),
        hooks.on(PostMessagesRequest::SPEC.named("webhook"), posting::webhook),
    );
    routes.add(
        "POST",
        &at("/reservations"),
        door.on(ReserveMessagesRequest::SPEC, messages::reserve),
    );
    routes.add("GET", &at("/messages/{message}"), door.on(GetMessageRequest::SPEC, messages::get));
    routes.add(
        "DELETE",
        &at("/messages/{message}"),
        door.on(AckMessagesRequest::SPEC.named("delete_message"), messages::delete_one),
    );
    routes.add(
        "POST",
        &at("/messages/{message}/touch"),
        door.on(TouchMessageRequest::SPEC, messages::touch),
    );
    routes.add(
        "POST",
        &at("/messages/{message}/release"),
        door.on(ReleaseMessageRequest::SPEC, messages::release),
    );
    routes.add(ANY, &at("/messages/{message}/subscribers"), push());
    routes.add(ANY, &at("/messages/{message}/subscribers/{subscriber}"), push());
    routes.add(ANY, &at("/subscribers"), push());
    routes.add(ANY, &at("/alerts"), alerts());
    routes.add("DELETE", &at("/alerts/{alert}"), alerts());
    (routes, door)
}

/// A known part of the API that is not built: 400, for callers with a token.
async fn refuse(_call: Call, why: &'static str) -> Result<Reply, Refusal> {
    Err(Refusal::Unsupported(why))
}

#[derive(serde::Serialize)]
struct Version {
    version: &'static str,
}

/// Needs no token: load balancers ask.
fn version() -> axum::response::Response {
    Reply::ok(&Version { version: env!("CARGO_PKG_VERSION") }).into_response()
}

/// Makes a POST with `X-HTTP-Method-Override: DELETE`, `PATCH` or `PUT` what it stands for,
/// before it is routed: the Java client sends no other verbs. Source: ironmq-v3.md 1.1, 8.
pub(crate) fn override_method(request: &mut Request<Body>) {
    if request.method() != Method::POST {
        return;
    }
    let Some(meant) = request.headers().get("x-http-method-override") else { return };
    for method in [Method::DELETE, Method::PATCH, Method::PUT] {
        if meant.as_bytes().eq_ignore_ascii_case(method.as_str().as_bytes()) {
            *request.method_mut() = method;
            return;
        }
    }
}
