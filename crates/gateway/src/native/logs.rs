//! Logs of tasks in `/v1`: what is there now, or all until the task's end, as text or as events.
//!
//! Not here: reading them (`handlers/following.rs`).
//! Invariant: an answer that follows a log ends whole when the task has ended, and breaks off else.

use std::time::Duration;

use axum::body::Body;
use bessemer_model::limits::{LOG_BYTES_MAX, WAIT_MAX};
use bessemer_service::ServiceError;
use bessemer_wire_core::reflect::Word;
use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::stream::{self, Stream};
use http::header::ACCEPT;
use http::{HeaderName, HeaderValue};

use crate::call::Call;
use crate::handlers::following::Following;
use crate::reply::Reply;
use crate::respond::Refusal;

/// Where to read on, for who asks again and again; and that it need not, because all was told.
const NEXT: HeaderName = HeaderName::from_static("bessemer-log-next");
const ENDED: HeaderName = HeaderName::from_static("bessemer-log-ended");
/// The offset of the response's first byte, and the attempt that wrote it.
const FROM: HeaderName = HeaderName::from_static("bessemer-log-from");
const ATTEMPT: HeaderName = HeaderName::from_static("bessemer-log-attempt");
/// What a browser adds when it asks for events again. Source: HTML, "Server-sent events".
pub(super) const LAST_EVENT: HeaderName = HeaderName::from_static("last-event-id");
pub(super) const EVENTS: &str = "text/event-stream";
/// Of 5 s, in a log that is followed as text: no word shows whether anybody is still there. Together the longest
/// time that a task runs.
const SILENCES_MAX: u32 = 720;

pub(super) async fn log(mut call: Call) -> Result<Reply, Refusal> {
    // It may wait, and needs none.
    drop(std::mem::take(&mut call.body));
    call.context.set_stale(call.query.is("stale"));
    let header = |name: HeaderName| call.headers.get(name)?.to_str().ok();
    let events = header(ACCEPT).is_some_and(|kinds| kinds.contains(EVENTS));
    let last = header(LAST_EVENT).and_then(|id| id.parse().ok());
    let from = call.query.whole("from")?.unwrap_or(0);
    let from = if events { last.unwrap_or(from) } else { from };
    let (project, task) = (call.project(), call.task_id(call.name("task")).await?);
    if !events && !call.query.is("follow") {
        return now(&call, from).await;
    }
    // Who may not, or asks for nothing, is told with a status.
    call.service.log_from(&call.caller, &project, task, from, call.freshness).await?;
    let (service, token) = (call.context.service, call.identity.token().to_owned());
    let following = Following { service, token, project, task, from, ended: false };
    Ok(if events {
        Reply::stream(EVENTS, body(of_events(following)))
    } else {
        Reply::stream("text/plain; charset=utf-8", body(of_text(following)))
    })
}

fn body(pieces: impl Stream<Item = Result<Bytes, Refusal>> + Send + 'static) -> Body {
    Body::from_stream(pieces.map_err(|refusal| refusal.to_string()))
}

/// What there is from byte `from` on; waits for something if that is asked. With `contiguous`, the
/// response stops at a gap and at the end of an attempt, so that a client can show where those are.
async fn now(call: &Call, from: u64) -> Result<Reply, Refusal> {
    let wait = call.query.whole("wait_ms")?.unwrap_or(0);
    if wait > WAIT_MAX.0 {
        let max = Duration::from_millis(WAIT_MAX.0);
        return Err(ServiceError::WaitOutOfRange { max }.into());
    }
    let (project, task, freshness) =
        (call.project(), call.task_id(call.name("task")).await?, call.freshness);
    let (service, caller) = (&call.service, &call.caller);
    let wait = Duration::from_millis(wait);
    let first = service.log_after(caller, &project, task, from, freshness, wait).await?;
    let (start, attempt, contiguous) = (first.from, first.attempt, call.query.is("contiguous"));
    let (mut log, mut next, mut ended) = (first.bytes, first.next, first.ended);
    while !ended && log.len() < LOG_BYTES_MAX {
        let more = service.log_from(caller, &project, task, next, freshness).await?;
        if more.bytes.is_empty() || contiguous && (more.from, more.attempt) != (next, attempt) {
            break;
        }
        log.extend(more.bytes);
        (next, ended) = (more.next, more.ended);
    }
    let reply = Reply::text(log).with(NEXT, next.into());
    let reply = reply.with(FROM, start.into()).with(ATTEMPT, attempt.into());
    Ok(if ended { reply.with(ENDED, HeaderValue::from_static("true")) } else { reply })
}

fn of_text(following: Following) -> impl Stream<Item = Result<Bytes, Refusal>> + Send {
    stream::try_unfold(following, async |mut following| {
        for _ in 0..SILENCES_MAX {
            match following.next().await? {
                None => return Ok(None),
                Some(piece) if piece.bytes.is_empty() => {}
                Some(piece) => return Ok(Some((piece.bytes.into(), following))),
            }
        }
        Err(Refusal::TooSlow)
    })
}

/// A log on its way into events.
struct Telling {
    following: Following,
    /// The beginning of a character whose end has not come yet.
    held: Vec<u8>,
    /// The last event was given.
    over: bool,
}

fn of_events(following: Following) -> impl Stream<Item = Result<Bytes, Refusal>> + Send {
    let telling = Telling { following, held: Vec::new(), over: false };
    stream::try_unfold(telling, async |mut telling| {
        let event = telling.next().await?;
        Ok(event.map(|event| (event.into(), telling)))
    })
}

impl Telling {
    async fn next(&mut self) -> Result<Option<String>, Refusal> {
        match self.following.next().await? {
            Some(piece) if piece.bytes.is_empty() && !piece.ended => Ok(Some(SILENCE.to_owned())),
            Some(piece) => {
                let text = text(&mut self.held, &piece.bytes, piece.ended);
                Ok(Some(event(piece.next - self.held.len() as u64, &text)))
            }
            None if self.over => Ok(None),
            None => {
                self.over = true;
                let state = self.following.state().await?.word();
                Ok(Some(format!("event: end\ndata: {state}\n\n")))
            }
        }
    }
}

/// A comment: keeps the connection alive.
pub(super) const SILENCE: &str = ":\n\n";

/// `held` and `bytes` as text. What may be the beginning of a character is held, unless this is the end.
fn text(held: &mut Vec<u8>, bytes: &[u8], ended: bool) -> String {
    held.extend(bytes);
    let rest = held.utf8_chunks().last().map_or(0, |chunk| match str::from_utf8(chunk.invalid()) {
        Err(error) if error.error_len().is_none() && !ended => chunk.invalid().len(),
        Ok(_) | Err(_) => 0,
    });
    let rest = held.split_off(held.len() - rest);
    String::from_utf8_lossy(&std::mem::replace(held, rest)).into_owned()
}

/// An event whose data is `text`, after which one may go on at byte `next`. All ends of lines are alike.
fn event(next: u64, text: &str) -> String {
    let mut event = format!("id: {next}\n");
    for line in text.replace("\r\n", "\n").split(['\n', '\r']) {
        event.extend(["data: ", line, "\n"]);
    }
    event.push('\n');
    event
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_has_a_field_for_each_line() {
        assert_eq!(event(7, "a\r\nb\rc\n"), "id: 7\ndata: a\ndata: b\ndata: c\ndata: \n\n");
    }

    #[test]
    fn a_character_comes_whole_or_as_what_it_is() {
        let (mut held, euro) = (Vec::new(), "€".as_bytes());
        assert_eq!(text(&mut held, &[b"a", &euro[..2]].concat(), false), "a");
        assert_eq!(text(&mut held, &euro[2..], false), "€");
        assert_eq!(text(&mut held, b"\xff\xe2", false), "\u{fffd}");
        assert_eq!(text(&mut held, b"", true), "\u{fffd}");
        assert!(held.is_empty());
    }
}
