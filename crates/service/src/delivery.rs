//! Messages on their way to a consumer: handed over, or given back.
//!
//! A reservation whose reply reached nobody would hide its messages until it lapses, and count
//! towards their dead-letter setting. So a reply is guarded: unless it is known to be written, the
//! reserve is taken back.
//! Not guarded: replies to keyed requests (the same key fetches them again), to reserves that
//! delete (nothing is left to give back), and to transactions (whole or not at all: a part of one
//! is not taken back; its messages lapse).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bessemer_model::{
    Command, Failure, Held, Outcome, ProjectId, QueueCommand, QueueName, Request, ReservedMessage,
};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::Consensus;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_seam::runtime::SharedRuntime;

/// Takes reserves back, from wherever it is dropped.
#[derive(Clone)]
pub(crate) struct Undoer {
    pub consensus: Arc<dyn Consensus>,
    pub runtime: SharedRuntime,
    pub patience: Duration,
}

impl Undoer {
    /// Takes the reserve of `held` back. The task ends within one patience: what could not be
    /// undone lapses by itself, and counts.
    fn spawn(self, project: ProjectId, queue: QueueName, held: Vec<Held>) {
        let runtime = self.runtime.clone();
        runtime.spawn(Box::pin(self.undo(project, queue, held)));
    }

    async fn undo(self, project: ProjectId, queue: QueueName, held: Vec<Held>) {
        if held.is_empty() {
            return;
        }
        let command = Command::UndoReserve { queue, held };
        let request = Request { project, retry: None, origin: None, command };
        // Nobody waits for the outcome.
        let _ = self.consensus.propose(request, self.patience).await;
    }
}

/// Reserved messages, and the guard over their reply.
#[derive(Debug)]
pub struct Delivery {
    /// Oldest first; empty when nothing was startable in time.
    pub messages: Vec<ReservedMessage>,
    /// Kept until the reply is written, then `delivered()`. `None` when nothing can be undone.
    pub undo: Option<Undo>,
}

impl Delivery {
    /// Keeps the oldest `count` messages; the reserve of the others is taken back.
    pub fn truncate(&mut self, count: usize) {
        self.messages.truncate(count);
        if let Some(Undo { held: Some((undoer, project, queue, held)) }) = &mut self.undo
            && count < held.len()
        {
            undoer.clone().spawn(project.clone(), queue.clone(), held.split_off(count));
        }
    }
}

/// Takes the reserve of a reply back when it is dropped, unless it was delivered.
#[must_use = "dropping it gives the messages back"]
pub struct Undo {
    held: Option<(Undoer, ProjectId, QueueName, Vec<Held>)>,
}

impl Undo {
    /// The reply was written: the messages are the consumer's.
    pub fn delivered(mut self) {
        if !mutants::on(Mutant::UndoAfterDelivery) {
            self.held = None;
        }
    }
}

impl Drop for Undo {
    fn drop(&mut self) {
        if let Some((undoer, project, queue, held)) = self.held.take() {
            undoer.spawn(project, queue, held);
        }
    }
}

impl std::fmt::Debug for Undo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let count = self.held.as_ref().map_or(0, |held| held.3.len());
        write!(f, "Undo({count} messages)")
    }
}

/// A reserve in flight. Dropped before its outcome arrived, it is awaited by a task of its own,
/// and whatever it reserved is taken back.
pub(crate) struct Flight {
    outcome: Option<BoxFuture<'static, Result<Outcome, Failure>>>,
    /// `None` if the reply is not guarded.
    guard: Option<Guard>,
}

/// What it takes to undo a reserve.
struct Guard {
    undoer: Undoer,
    project: ProjectId,
    /// `None` where the outcome names the queue.
    queue: Option<QueueName>,
}

impl Guard {
    /// `None` if nothing was reserved.
    fn over(self, outcome: &Outcome) -> Option<Undo> {
        let (queue, messages) = match outcome {
            Outcome::Reserved { messages } if !messages.is_empty() => (self.queue?, &messages[..]),
            Outcome::ReservedOne(one) => (one.queue.clone(), std::slice::from_ref(&one.message)),
            _ => return None,
        };
        Some(Undo { held: Some((self.undoer, self.project, queue, held_of(messages))) })
    }
}

impl Flight {
    /// Proposes `request`, a reserve of any kind, and waits up to `patience` for its outcome.
    pub fn new(undoer: Undoer, request: Request, patience: Duration) -> Flight {
        let (can_undo, queue) = match &request.command {
            Command::ReserveMessages { queue, delete, .. } => (!delete, Some(queue)),
            Command::Queue(QueueCommand::Receive { queue, .. }) => (true, Some(queue)),
            Command::Queue(QueueCommand::ReserveAny { .. } | QueueCommand::ReserveById { .. }) => {
                (true, None)
            }
            _ => panic!("only a reserve flies"),
        };
        let consensus = undoer.consensus.clone();
        let guard = (can_undo && request.retry.is_none()).then(|| Guard {
            undoer,
            project: request.project.clone(),
            queue: queue.cloned(),
        });
        let outcome = Box::pin(async move { consensus.propose(request, patience).await });
        Flight { outcome: Some(outcome), guard }
    }
}

/// A keyed reserve that comes again has the same outcome, and some of it may be gone: another had it since,
/// and acknowledged it. That is not given out without its body.
pub(crate) fn leave_out_gone(messages: &mut Vec<ReservedMessage>) {
    messages.retain(|message| message.body.is_some());
}

fn held_of(messages: &[ReservedMessage]) -> Vec<Held> {
    let held =
        |message: &ReservedMessage| Held { message: message.id, reservation: message.reservation };
    messages.iter().map(held).collect()
}

impl Future for Flight {
    type Output = Result<(Outcome, Option<Undo>), Failure>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = self.outcome.as_mut().expect("a flight is not polled after it landed");
        let Poll::Ready(outcome) = outcome.as_mut().poll(cx) else { return Poll::Pending };
        self.outcome = None;
        Poll::Ready(outcome.map(|outcome| {
            let undo = self.guard.take().and_then(|guard| guard.over(&outcome));
            (outcome, undo)
        }))
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        let (Some(outcome), Some(guard)) = (self.outcome.take(), self.guard.take()) else { return };
        guard.undoer.runtime.clone().spawn(Box::pin(async move {
            if let Ok(outcome) = outcome.await {
                drop(guard.over(&outcome));
            }
        }));
    }
}
