//! Serves each operation at its route: from URL and JSON to its request, and from its response back.

use std::sync::Arc;

use axum::Router;
use axum::routing::{MethodFilter, get, on, post};
use bessemer_wire::http::{has_body, read_parameters};
use bessemer_wire::json::{Json, Side};
use bessemer_wire::operation::{Operation, Resource, Routed, Spec};
use bessemer_wire::reflect::Object;
use bessemer_wire::v1::*;
use http::{Method, StatusCode};

use super::{codes, logs};
use crate::call::{self, Call, Door};
use crate::handlers::Handler;
use crate::json;
use crate::names::bearer;
use crate::pipeline::{Pipeline, releases_memory};
use crate::reply::{Reply, json_response};
use crate::respond::{DoorKind, Refusal};

/// The one route without an rpc: its callers know only a URL.
const WEBHOOK: Spec =
    Spec { resource: Resource::Code, ..SubmitTasksRequest::SPEC.named("task_webhook") };

pub(crate) fn router(pipeline: Arc<Pipeline>) -> Router {
    let bearer = |headers: &_, _: &_| bearer(headers);
    let door = Door { kind: DoorKind::Native, pipeline, bearer, webhook_token: None };
    let hooks = Door { webhook_token: Some("token"), ..door.clone() };
    macro_rules! routes {
        ([$($request:ty,)*] $other:tt) => {
            [$(route::<$request>(door.on(<$request>::SPEC, serve::<$request>))),*]
        };
    }
    let document =
        || json_response(StatusCode::OK, "application/json", bessemer_wire::OPENAPI.into());
    bessemer_wire::with_operations!(routes)
        .into_iter()
        .fold(Router::new(), Router::merge)
        .merge(route::<PutCodeRequest>(door.on_upload(PutCodeRequest::SPEC, codes::put)))
        .merge(route::<GetPackageRequest>(door.on(GetPackageRequest::SPEC, codes::package)))
        .merge(route::<FollowLogRequest>(door.on(FollowLogRequest::SPEC, logs::log)))
        .route(
            "/v1/projects/{project}/codes/{code}/webhook",
            post(hooks.on(WEBHOOK, codes::webhook)),
        )
        // It holds nobody's data, so it needs no token.
        .route("/v1/openapi.json", get(move || std::future::ready(document())))
        .method_not_allowed_fallback(door.refusing("none", || Refusal::WrongVerb))
        .fallback(door.refusing("none", || Refusal::NoRoute))
}

fn route<O: Routed>(handler: impl call::Handler) -> Router {
    let method = Method::from_bytes(O::ROUTE.method.as_bytes()).ok();
    let filter = method.and_then(|method| MethodFilter::try_from(method).ok());
    Router::new().route(O::ROUTE.path, on(filter.expect("a route has a standard method"), handler))
}

async fn serve<O: Handler + Routed<Response: Object>>(mut call: Call) -> Result<Reply, Refusal> {
    let request: O = request(&call, &call.body)?;
    if releases_memory(&O::SPEC) {
        drop(std::mem::take(&mut call.body));
    }
    let is_stale = request.is_stale();
    call.context.set_stale(is_stale);
    let response = request.handle(&call).await?;
    let reply = reply::<O>(&response).stale(is_stale);
    call.guard(call.take_undo());
    Ok(reply)
}

/// The request that the URL of `call` and the JSON in `body` stand for.
pub(super) fn request<O: Routed>(call: &Call, body: &[u8]) -> Result<O, Refusal> {
    let mut request = O::default();
    // An operation without any field, such as an upgrade, must not seem to take options.
    if has_body(&mut request) || (request.fields().is_empty() && O::ROUTE.method != "GET") {
        request = json::request(body)?;
    }
    read_parameters(&mut request, |name| Some(call.name(name)), |name| call.query.get(name))
        .map_err(Refusal::Bad)?;
    Ok(request)
}

pub(super) fn reply<O: Routed<Response: Object>>(response: &O::Response) -> Reply {
    let status = StatusCode::from_u16(O::ROUTE.status).expect("it is 200 or 201");
    Reply::new(status, &Json::new(response, Side::Response))
}
