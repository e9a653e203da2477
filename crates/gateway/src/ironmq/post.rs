//! Posting to `/3`, by messages or as a webhook. Source: ironmq-v3.md 4.1 and 4.9.

use bessemer_model::limits::POST_COUNT_MAX;
use bessemer_model::rejection::Counted;
use bessemer_model::{Extras, MessageId, Millis, NewMessage, TraceContext};
use serde::{Deserialize, Serialize};

use super::push_headers::{self, PushHeaders};
use crate::call::Call;
use crate::iron::shapes::{Object, Whole, parse};
use crate::json::Capped;
use crate::reply::Reply;
use crate::respond::Refusal;

#[derive(Deserialize, Default)]
#[serde(default)]
struct PostBody {
    messages: Option<Capped<Object<PostMessage>, POST_COUNT_MAX>>,
}

/// `timeout`, `expires_in`, `id` and the like are from older versions and ignored.
#[derive(Deserialize, Default)]
#[serde(default)]
struct PostMessage {
    body: Option<String>,
    delay: Whole,
    push_headers: Object<PushHeaders>,
    traceparent: Option<String>,
    tracestate: Option<String>,
}

#[derive(Serialize)]
struct Posted {
    ids: Vec<String>,
    msg: &'static str,
}

#[derive(Serialize)]
struct Hooked {
    id: String,
    ids: Vec<String>,
    msg: &'static str,
}

pub(super) async fn post(call: Call) -> Result<Reply, Refusal> {
    let body: PostBody = parse(&call.body)?;
    let asked = body.messages.ok_or_else(|| Refusal::Bad("messages is required".into()))?;
    let asked = asked.some(Counted::Messages)?;
    let mut messages = Vec::with_capacity(asked.len());
    for (number, Object(message)) in asked.into_iter().enumerate() {
        let wrong = |why: &str| Refusal::Bad(format!("messages[{number}]: {why}"));
        let body = message.body.ok_or_else(|| wrong("body is required"))?;
        let push_headers = message.push_headers.0.checked().map_err(wrong)?;
        let delay = message.delay.seconds().unwrap_or(Millis::ZERO);
        let [parent, state] =
            [message.traceparent, message.tracestate].map(Option::unwrap_or_default);
        let trace = TraceContext::from_fields(&parent, &state)
            .map_err(|error| wrong(&error.to_string()))?;
        messages.push(new_message(
            body.into_bytes(),
            delay,
            Extras { push_headers, trace, ..Extras::default() },
        ));
    }
    let ids = append(&call, messages).await?;
    let ids = ids.iter().map(MessageId::to_string).collect();
    Ok(Reply::created(&Posted { ids, msg: "Messages put on queue." }))
}

/// The raw body is the message, whatever its type says, as long as it is text: a body is a JSON
/// string wherever this API shows it (decision 0010).
pub(super) async fn webhook(call: Call) -> Result<Reply, Refusal> {
    if std::str::from_utf8(&call.body).is_err() {
        let why = "The request body is not UTF-8, which this API requires. Encode it, or post it \
                   to /v1 as body_base64";
        return Err(Refusal::Bad(why.into()));
    }
    let push_headers = push_headers::of_webhook(&call.headers);
    let message =
        new_message(call.body.to_vec(), Millis::ZERO, Extras { push_headers, ..Extras::default() });
    let ids = append(&call, vec![message]).await?;
    let ids: Vec<String> = ids.iter().map(MessageId::to_string).collect();
    let id = ids.first().cloned().unwrap_or_default();
    Ok(Reply::ok(&Hooked { id, ids, msg: "Message put on queue." }))
}

fn new_message(body: Vec<u8>, delay: Millis, extras: Extras) -> NewMessage {
    NewMessage { body, delay, extras, ..NewMessage::default() }
}

async fn append(call: &Call, messages: Vec<NewMessage>) -> Result<Vec<MessageId>, Refusal> {
    let (project, queue) = (call.project(), call.queue());
    Ok(call.service.post(&call.caller, &project, queue, messages, call.key()).await?)
}
