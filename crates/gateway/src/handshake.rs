//! The requests with which a sender checks a route or a webhook URL before it saves it.
//!
//! Invariants: a handshake creates nothing; a challenge is returned only to an authenticated sender.

use axum::response::Response;
use bessemer_model::work::CodeRef;
use bessemer_model::{CodeName, ScopedAction};
use bessemer_service::Freshness;
use bessemer_wire_core::operation::{Action, Admission, Spec};
use http::HeaderMap;
use serde::Deserialize;

use crate::call::{Call, Door};
use crate::reply::Reply;
use crate::respond::Refusal;
use crate::route_table::RouteTable;

/// The `verb` label of a `HEAD` request in metrics.
pub(crate) const HEAD_VERB: &str = "url_check";
/// Slack's has about 130 bytes. A larger body is an event, and is not parsed.
const VERIFICATION_BYTES_MAX: usize = 4 << 10;

#[derive(Deserialize)]
struct Verification {
    r#type: String,
    challenge: String,
}

/// The response to Slack's `url_verification`, if that is what the request is. The same body from
/// another sender is data.
pub(crate) fn slack_challenge(headers: &HeaderMap, body: &[u8]) -> Option<Reply> {
    if !headers.contains_key("x-slack-signature") || body.len() > VERIFICATION_BYTES_MAX {
        return None;
    }
    let Verification { r#type, challenge } = serde_json::from_slice(body).ok()?;
    (r#type == "url_verification").then(|| Reply::text(challenge.into_bytes()))
}

/// Adds a webhook URL: `run` gets every `POST` that is not a handshake.
pub(crate) fn add_webhook<F, Fut>(
    routes: &mut RouteTable,
    path: &str,
    door: &Door,
    spec: Spec,
    run: F,
) where
    F: Fn(Call) -> Fut + Copy + Send + Sync + 'static,
    Fut: Future<Output = Result<Reply, Refusal>> + Send + 'static,
{
    let action = spec.action;
    let head = move |call| confirm(call, action, Reply::from_response(Response::default()));
    let post = move |call: Call| async move {
        match slack_challenge(&call.headers, &call.body) {
            Some(reply) => Box::pin(confirm(call, action, reply)).await,
            None => run(call).await,
        }
    };
    let check = Spec { admission: Admission::Query, name: HEAD_VERB, ..spec };
    routes.add("POST", path, door.on(spec, post));
    routes.add("HEAD", path, door.on(check, head));
}

/// `reply`, unless the URL names a code that is missing or that its token may not start. The
/// pipeline has authorized a queue, and the first post creates it.
async fn confirm(call: Call, action: Action, reply: Reply) -> Result<Reply, Refusal> {
    if action == Action::Invoke {
        let name = call.name_if_any("code").or_else(|| call.query.get("code_name"));
        let name = name.ok_or_else(|| Refusal::Missing("code_name is required".into()))?;
        let (code, invoke) = (CodeRef::Name(CodeName::new(name)), ScopedAction::Invoke);
        call.service
            .code_for(&call.caller, invoke, &call.project, &code, Freshness::Current)
            .await?;
    }
    Ok(reply)
}
