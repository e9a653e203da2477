//! Serves each operation at its route: from URL and JSON to its request, and from its response back.

use std::sync::Arc;

use axum::Router;
use bessemer_model::message::shortened;
use bessemer_wire_core::http::{has_body, read_parameters};
use bessemer_wire_core::json::{Json, Side};
use bessemer_wire_core::operation::{Operation, Resource, Routed, Spec};
use bessemer_wire_core::reflect::{Field, Object, Place};
use bessemer_wire_core::v1::*;
use http::header::{ACCEPT, CACHE_CONTROL};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::{codes, events, invocations, logs};
use crate::call::{Call, Door, Endpoint};
use crate::handlers::{Handler, backups};
use crate::handshake::add_webhook;
use crate::json;
use crate::names::bearer;
use crate::pipeline::{Pipeline, releases_memory};
use crate::reply::{Reply, json_response};
use crate::respond::{DoorKind, Refusal};
use crate::route_table::RouteTable;
use crate::webhook::TOKEN_PARAMETERS;

/// The one route without an rpc: its callers know only a URL.
const WEBHOOK: Spec =
    Spec { resource: Resource::Code, ..SubmitTasksRequest::SPEC.named("task_webhook") };

pub(crate) fn router(pipeline: Arc<Pipeline>) -> Router {
    let (routes, door) = table(pipeline);
    routes.into_router(&door)
}

pub(crate) fn table(pipeline: Arc<Pipeline>) -> (RouteTable, Door) {
    let bearer = |headers: &_, _: &_| bearer(headers);
    let door = Door { kind: DoorKind::Native, pipeline, bearer, webhook_token: None };
    let hooks = Door { webhook_token: Some("token"), ..door.clone() };
    let mut routes = RouteTable::default();
    macro_rules! routes {
        ([$($request:ty,)*] $other:tt) => {
            $(if <$request>::SPEC.rpc != ReadStreamRequest::SPEC.rpc {
                add::<$request>(&mut routes, door.on(<$request>::SPEC, serve::<$request>));
            })*
        };
    }
    bessemer_wire_core::with_operations!(routes);
    add::<ReadStreamRequest>(&mut routes, door.on(ReadStreamRequest::SPEC, events::read_stream));
    add::<PutCodeRequest>(&mut routes, door.on_upload(PutCodeRequest::SPEC, codes::put));
    add::<GetPackageRequest>(&mut routes, door.on(GetPackageRequest::SPEC, codes::package));
    add::<FollowLogRequest>(&mut routes, door.on(FollowLogRequest::SPEC, logs::log));
    let invoke = InvokeCodeRequest::ROUTE.path;
    add_webhook(&mut routes, invoke, &hooks, InvokeCodeRequest::SPEC, invocations::invoke);
    let invocation = door.on(GetInvocationRequest::SPEC, invocations::invocation);
    add::<GetInvocationRequest>(&mut routes, invocation);
    let result = door.on(GetTaskResultRequest::SPEC, invocations::result);
    add::<GetTaskResultRequest>(&mut routes, result);
    add::<CreateBackupRequest>(&mut routes, door.on(CreateBackupRequest::SPEC, backups::create));
    let webhook = "/v1/projects/{project}/codes/{code}/webhook";
    add_webhook(&mut routes, webhook, &hooks, WEBHOOK, codes::webhook);
    // It holds nobody's data, so it needs no token.
    let document =
        || json_response(StatusCode::OK, "application/json", bessemer_wire_core::OPENAPI.into());
    routes.add_open("/v1/openapi.json", move || std::future::ready(document()));
    (routes, door)
}

fn add<O: Routed>(routes: &mut RouteTable, endpoint: Endpoint) {
    routes.add(O::ROUTE.method, O::ROUTE.path, endpoint);
}

pub(super) async fn serve<O: Handler + Routed<Response: Object>>(
    mut call: Call,
) -> Result<Reply, Refusal> {
    let request: O = request(&call, &call.body)?;
    if releases_memory(&O::SPEC) {
        drop(std::mem::take(&mut call.body));
    }
    let is_stale = request.is_stale();
    call.context.set_stale(is_stale);
    let text_form = request.text_form(|| accepts_only_text(&call.headers));
    let response = request.handle(&call).await?;
    let reply = match text_form {
        Some(write) => Reply::text(write(&response).into_bytes())
            .with(CACHE_CONTROL, HeaderValue::from_static("no-store")),
        None => reply::<O>(&response),
    };
    call.guard(call.take_undo());
    Ok(reply.stale(is_stale))
}

/// Whether `Accept` names plain text and not JSON. Many JSON clients name both.
fn accepts_only_text(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let kinds: Vec<&str> =
        values.flat_map(|value| value.split(',')).filter_map(|one| one.split(';').next()).collect();
    let names = |kind: &str| kinds.iter().any(|named| named.trim().eq_ignore_ascii_case(kind));
    names("text/plain") && !names("application/json")
}

/// The request that the URL of `call` and the JSON in `body` stand for.
pub(super) fn request<O: Routed>(call: &Call, body: &[u8]) -> Result<O, Refusal> {
    let mut request = O::default();
    // An operation without any field, such as an upgrade, must not seem to take options.
    if has_body(&mut request) || (request.fields().is_empty() && O::ROUTE.method != "GET") {
        request = json::request(body)?;
    }
    check_query(call, &mut request)?;
    read_parameters(&mut request, |name| Some(call.name(name)), |name| call.query.get(name))
        .map_err(Refusal::Bad)?;
    Ok(request)
}

/// Refuses a parameter that a change would ignore, such as `?dry_run=true`.
fn check_query<O: Routed>(call: &Call, request: &mut O) -> Result<(), Refusal> {
    if O::ROUTE.method == "GET" {
        return Ok(());
    }
    let keys = |fields: &[Field], place| -> Vec<&str> {
        fields.iter().filter(|field| field.place == place).map(|field| field.key).collect()
    };
    let (known, in_body) =
        (keys(request.fields(), Place::Query), keys(request.body().fields(), Place::Body));
    let is_unknown = |name: &&str| !known.contains(name) && !TOKEN_PARAMETERS.contains(name);
    let Some(name) = call.query.names().find(is_unknown) else { return Ok(()) };
    let remedy = match known.as_slice() {
        _ if in_body.contains(&name) => "Send it in the JSON body".to_owned(),
        [] => "This operation has none".to_owned(),
        known => format!("Use one of {}", known.join(", ")),
    };
    Err(Refusal::Bad(format!("Unknown query parameter {:?}. {remedy}", shortened(name))))
}

pub(super) fn reply<O: Routed<Response: Object>>(response: &O::Response) -> Reply {
    let status = StatusCode::from_u16(O::ROUTE.status).expect("it is 200 or 201");
    Reply::new(status, &Json::new(response, Side::Response))
}
