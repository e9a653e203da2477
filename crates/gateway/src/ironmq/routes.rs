//! Every route of `/3`, and what it runs. Source: ironmq-v3.md sections 3, 4, 6, 7, 10.
//!
//! Each route has the permissions and the admission class of its native counterpart.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use bessemer_wire_core::operation::{Action, Operation, Spec};
use bessemer_wire_core::v1::*;
use http::{Method, Request};

use super::{alerts, messages, post as posting, push, queues};
use crate::call::Door;
use crate::handshake::add_webhook;
use crate::iron::auth;
use crate::pipeline::Pipeline;
use crate::reply::Reply;
use crate::respond::DoorKind;
use crate::route_table::RouteTable;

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
    let mut routes = RouteTable::default();
    routes.add_open("/version", || std::future::ready(version()));
    routes.add(
        "GET",
        "/3/projects/{project}/queues",
        door.on(ListQueuesRequest::SPEC, queues::list),
    );
    routes.add("PUT", &at(""), door.on(PutQueueRequest::SPEC, queues::put));
    routes.add(
        "PATCH",
        &at(""),
        door.on(PutQueueRequest::SPEC.named("patch_queue"), queues::patch),
    );
    routes.add("GET", &at(""), door.on(GetQueueRequest::SPEC, queues::info));
    routes.add("DELETE", &at(""), door.on(DeleteQueueRequest::SPEC, queues::remove));
    routes.add("POST", &at("/messages"), door.on(PostMessagesRequest::SPEC, posting::post));
    routes.add("GET", &at("/messages"), door.on(PeekMessagesRequest::SPEC, messages::peek));
    routes.add("DELETE", &at("/messages"), door.on(DELETE_MESSAGES, messages::delete_many));
    let webhook = PostMessagesRequest::SPEC.named("webhook");
    add_webhook(&mut routes, &at("/webhook"), &hooks, webhook, posting::webhook);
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
    routes.add(
        "GET",
        &at("/messages/{message}/subscribers"),
        door.on(GetPushStatusRequest::SPEC, push::status),
    );
    routes.add(
        "DELETE",
        &at("/messages/{message}/subscribers/{subscriber}"),
        door.on(AckMessagesRequest::SPEC.named("delete_message"), messages::delete_for_subscriber),
    );
    let subscribers = at("/subscribers");
    routes.add("POST", &subscribers, door.on(AddSubscribersRequest::SPEC, push::add_subscribers));
    routes.add(
        "PUT",
        &subscribers,
        door.on(ReplaceSubscribersRequest::SPEC, push::replace_subscribers),
    );
    routes.add(
        "DELETE",
        &subscribers,
        door.on(RemoveSubscriberRequest::SPEC, push::remove_subscribers),
    );
    routes.add("POST", &at("/alerts"), door.on(AddAlertsRequest::SPEC, alerts::add));
    routes.add("PUT", &at("/alerts"), door.on(ReplaceAlertsRequest::SPEC, alerts::replace));
    routes.add("DELETE", &at("/alerts"), door.on(RemoveAlertRequest::SPEC, alerts::remove_many));
    routes.add(
        "DELETE",
        &at("/alerts/{alert}"),
        door.on(RemoveAlertRequest::SPEC, alerts::remove_one),
    );
    (routes, door)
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
