//! The frames that the client of a stream sends, until it ends or must.
//!
//! Invariant: after the end no frame is read.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bessemer_seam::BoxFuture;
use tonic::codegen::tokio_stream::Stream;
use tonic::{Status, Streaming};

use super::ending::ending;
use super::entered::Entered;
use super::gate::Gate;
use super::status::{explained, status};
use crate::respond::{Refusal, log};

pub(super) struct Inbound<T> {
    verb: &'static str,
    frames: Streaming<T>,
    frames_gate: Gate,
    ending: BoxFuture<'static, Refusal>,
    ending_gate: Gate,
    is_over: bool,
    /// Says why, unless the client ended.
    status: Option<Status>,
}

impl<T> Inbound<T> {
    pub fn new(entered: Arc<Entered>, frames: Streaming<T>) -> Inbound<T> {
        Inbound {
            verb: entered.rpc.verb,
            frames,
            frames_gate: Gate::new(),
            ending: ending(entered),
            ending_gate: Gate::new(),
            is_over: false,
            status: None,
        }
    }

    pub fn is_over(&self) -> bool {
        self.is_over
    }

    pub fn end(&mut self, refusal: &Refusal) {
        log(self.verb, refusal);
        (self.is_over, self.status) = (true, Some(status(refusal)));
    }

    /// Ends it if it must end, though its client would go on.
    pub fn watch(&mut self, cx: &Context<'_>) {
        if !self.is_over
            && let Poll::Ready(refusal) =
                self.ending_gate.poll(cx, |cx| self.ending.as_mut().poll(cx))
        {
            self.end(&refusal);
        }
    }

    /// The next frame, if one is there now.
    pub fn next(&mut self, cx: &Context<'_>) -> Option<T> {
        if self.is_over {
            return None;
        }
        match self.frames_gate.poll(cx, |cx| Pin::new(&mut self.frames).poll_next(cx)) {
            Poll::Pending => None,
            Poll::Ready(Some(Ok(frame))) => Some(frame),
            Poll::Ready(last) => {
                (self.is_over, self.status) = (true, last.and_then(Result::err).map(explained));
                None
            }
        }
    }

    /// What the answers end with once it is over: the error, if there is one, and then nothing.
    pub fn last<A>(&mut self) -> Option<Result<A, Status>> {
        self.status.take().map(Err)
    }
}
