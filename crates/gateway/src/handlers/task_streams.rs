//! Streams of jobs.
//!
//! Not here: server-sent events (`native/events.rs`).
//! Invariant: every stored value is JSON text, so that it can stand inside an event's JSON.

use bessemer_model::limits::STREAM_URL_TTL_DEFAULT;
use bessemer_model::message::shortened;
use bessemer_model::work::TaskState;
use bessemer_model::work::stream::{StreamChange, StreamCursor, StreamEvent, StreamItem};
use bessemer_model::{Millis, Rejection};
use bessemer_service::{Freshness, StreamSource};
use bessemer_wire_core::v1::{
    self, AppendStreamRequest, AppendStreamResponse, CreateStreamUrlRequest, ReadStreamRequest,
    ReadStreamResponse, StreamEventKind, StreamUrl,
};

use super::tasks::shown_state;
use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

/// Begins the path of a stream's URL. A grant follows it.
pub(crate) const URL_PREFIX: &str = "/streams/";

impl Handler for AppendStreamRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let task = cx.task_id(&self.task).await?;
        let items = self.items.into_iter().map(item).collect::<Result<_, _>>()?;
        let appended = cx.service.append_stream(&cx.caller, &cx.project, task, self.offset, items);
        Ok(AppendStreamResponse { closed: appended.await? })
    }
}

impl Handler for ReadStreamRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (after, task) = (cursor(&self.after)?, cx.task_id(&self.task).await?);
        let (caller, project, children) = (&cx.caller, &cx.project, self.children);
        let source = StreamSource::Task { caller, project, task, children };
        let read = cx.service.read_stream(source, after, Millis(self.wait_ms), Freshness::Current);
        let page = read.await?;
        Ok(ReadStreamResponse {
            events: page.events.into_iter().map(shown).collect(),
            next: page.next.to_string(),
            ended: page.has_ended,
        })
    }
}

impl Handler for CreateStreamUrlRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let (task, ttl) =
            (cx.task_id(&self.task).await?, self.ttl_ms.map_or(STREAM_URL_TTL_DEFAULT, Millis));
        let (grant, expires_at) =
            cx.service.grant_stream(&cx.caller, &cx.project, task, self.children, ttl).await?;
        Ok(StreamUrl { path: format!("{URL_PREFIX}{grant}"), expires_at_ms: expires_at.0 })
    }
}

fn item(v1::StreamItem { value, step }: v1::StreamItem) -> Result<StreamItem, Rejection> {
    match serde_json::from_str::<serde::de::IgnoredAny>(&value) {
        Ok(_) => Ok(StreamItem { value: value.into(), step: step.into() }),
        Err(error) => {
            let why = format!("An item is not JSON text: {error}. Encode it first");
            Err(Rejection::StreamInvalid { why: why.into() })
        }
    }
}

/// The empty text stands for the start of the stream.
pub(crate) fn cursor(text: &str) -> Result<StreamCursor, Refusal> {
    if text.is_empty() {
        return Ok(StreamCursor::default());
    }
    text.parse().map_err(|_| {
        let text = shortened(text);
        Refusal::Bad(format!("{text:?} is not a cursor. Send the cursor of an earlier event"))
    })
}

pub(crate) fn shown(event: StreamEvent) -> v1::StreamEvent {
    let mut shown = v1::StreamEvent {
        cursor: event.cursor.to_string(),
        task: event.job.to_string(),
        code: event.code.as_str().into(),
        child: event.is_child,
        at_ms: event.at.0,
        ..v1::StreamEvent::default()
    };
    let kind = match event.change {
        StreamChange::Item(StreamItem { value, step }) => {
            (shown.value, shown.step) = (Some(value.into()), step.into());
            StreamEventKind::Item
        }
        StreamChange::Progress { percent, message } => {
            (shown.percent, shown.message) = (Some(percent.into()), Some(message.into()));
            StreamEventKind::Progress
        }
        StreamChange::Restart { keep_steps } => {
            shown.keep_steps = keep_steps.into_iter().map(String::from).collect();
            StreamEventKind::Restart
        }
        StreamChange::Gap { count } => {
            shown.count = count;
            StreamEventKind::Gap
        }
        StreamChange::End(end) => {
            shown.set_state(shown_state(TaskState::Ended(end)));
            StreamEventKind::End
        }
    };
    shown.set_kind(kind);
    shown
}
