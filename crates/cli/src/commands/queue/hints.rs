//! Notes on standard error for results that would mislead without them.
//!
//! Invariant: a note never fails its command. It is left out if the token may not read its subject.

use bessemer_connection::exit::has_code;
use bessemer_connection::session::Session;
use bessemer_wire_core::v1::{GetQueueRequest, MessageState, Queue, SearchMessagesRequest};

use super::redrive::messages;

async fn get(session: &mut Session, queue: &str) -> anyhow::Result<Queue> {
    session.call(GetQueueRequest { queue: queue.into(), ..Default::default() }).await
}

/// Where the failed messages of an empty queue are.
pub(super) async fn failures(session: &mut Session, queue: &str) {
    let Ok(found) = get(session, queue).await else { return };
    if found.push.is_some() {
        let request = SearchMessagesRequest {
            queue: queue.into(),
            state: MessageState::Failed.into(),
            per_page: 1,
            ..Default::default()
        };
        if session.call(request).await.is_ok_and(|page| !page.messages.is_empty()) {
            eprintln!("it keeps messages whose push failed; see `queue messages --state failed`");
        }
    }
    let errors = found.push.and_then(|push| push.error_queue);
    for target in found.dead_letter.map(|it| it.queue).into_iter().chain(errors) {
        if let Ok(Queue { size: Some(size @ 1..), .. }) = get(session, &target).await {
            eprintln!(
                "its dead letters go to {target:?}, which holds {}; use `queue dead-letters` and \
                 `queue redrive` on that queue",
                messages(size)
            );
        }
    }
}

/// Warns of a redrive into a FIFO queue, unless `origin` is one too.
pub(super) async fn unordered(session: &mut Session, origin: &str, target: &str) {
    if get(session, target).await.is_ok_and(|it| it.fifo)
        && !get(session, origin).await.is_ok_and(|it| it.fifo)
    {
        eprintln!(
            "warning: {target:?} is a FIFO queue; messages without an ordering key get none, and \
             can be delivered all at once"
        );
    }
}

/// For a `--source` that selected nothing.
pub(super) async fn missing_source(session: &mut Session, source: &str) {
    if get(session, source).await.is_err_and(|error| has_code(&error, "QueueMissing")) {
        eprintln!("queue {source:?} does not exist; `queue dead-letters` lists the sources");
    }
}
