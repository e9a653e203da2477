//! Every route of `/3`, and what it runs. Source: ironmq-v3.md sections 3, 4, 6, 7, 10.
//!
//! Each route has the permissions and the admission class of its native counterpart.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::routing::{any, delete, get, post, put};
use bessemer_wire::operation::{Action, Operation, Spec};
use bessemer_wire::v1::*;
use http::{Method, Request};

use super::{messages, post as posting, queues};
use crate::call::{Call, Door};
use crate::iron::auth;
use crate::pipeline::Pipeline;
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal};

const PUSH: &str = "Push queues are not supported by this version; use a pull queue and reserve";
const ALERTS: &str = "Alerts are not supported by this version; monitor the queue size instead";

/// An ack or a clear, depending on its body; the command is authorized as in a transaction.
const DELETE_MESSAGES: Spec =
    Spec { action: Action::Transact, ..AckMessagesRequest::SPEC.named("delete_messages") };

/// The door `/3`.
pub(crate) fn router(pipeline: Arc<Pipeline>) -> Router {
    let door = Door { kind: DoorKind::Iron, pipeline, bearer: auth::bearer, webhook_token: None };
    let hooks = Door { webhook_token: Some("oauth"), ..door.clone() };
    let queue = "/3/projects/{project}/queues/{queue}";
    let at = |rest: &str| format!("{queue}{rest}");
    let push = || any(door.on(GetQueueRequest::SPEC.named("push"), |call| refuse(call, PUSH)));
    let alerts =
        || any(door.on(GetQueueRequest::SPEC.named("alerts"), |call| refuse(call, ALERTS)));
    Router::new()
        .route("/version", get(version))
        .route("/3/projects/{project}/queues", get(door.on(ListQueuesRequest::SPEC, queues::list)))
        .route(
            queue,
            put(door.on(PutQueueRequest::SPEC, queues::put))
                .patch(door.on(PutQueueRequest::SPEC.named("patch_queue"), queues::put))
                .get(door.on(GetQueueRequest::SPEC, queues::info))
                .delete(door.on(DeleteQueueRequest::SPEC, queues::remove)),
        )
        .route(
            &at("/messages"),
            post(door.on(PostMessagesRequest::SPEC, posting::post))
                .get(door.on(PeekMessagesRequest::SPEC, messages::peek))
                .delete(door.on(DELETE_MESSAGES, messages::delete_many)),
        )
        .route(
            &at("/webhook"),
            post(hooks.on(PostMessagesRequest::SPEC.named("webhook"), posting::webhook)),
        )
        .route(&at("/reservations"), post(door.on(ReserveMessagesRequest::SPEC, messages::reserve)))
        .route(
            &at("/messages/{message}"),
            get(door.on(GetMessageRequest::SPEC, messages::get)).delete(
                door.on(AckMessagesRequest::SPEC.named("delete_message"), messages::delete_one),
            ),
        )
        .route(
            &at("/messages/{message}/touch"),
            post(door.on(TouchMessageRequest::SPEC, messages::touch)),
        )
        .route(
            &at("/messages/{message}/release"),
            post(door.on(ReleaseMessageRequest::SPEC, messages::release)),
        )
        .route(&at("/messages/{message}/subscribers"), push())
        .route(&at("/messages/{message}/subscribers/{subscriber}"), push())
        .route(&at("/subscribers"), push())
        .route(&at("/alerts"), alerts())
        .route(
            &at("/alerts/{alert}"),
            delete(door.on(GetQueueRequest::SPEC.named("alerts"), |call| refuse(call, ALERTS))),
        )
        .method_not_allowed_fallback(door.refusing("none", || Refusal::WrongVerb))
        .fallback(door.refusing("none", || Refusal::NoRoute))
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
async fn version() -> axum::response::Response {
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
