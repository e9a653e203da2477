//! The stream of a producer: frames of messages in, one outcome for each out.
//!
//! One state machine, polled by the connection: no task, channel or lock per frame.
//! Invariants: frames are proposed in their order, and answered in it; at most `FRAMES_MAX` are
//!   under way, then the client is not read; what was begun is answered before the stream ends.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bessemer_model::{MessageId, ProjectId, QueueName, Role};
use bessemer_seam::BoxFuture;
use bessemer_service::{Service, ServiceError};
use bessemer_wire::v1::{ProduceOutcome, ProduceRequest, ProduceResponse};
use tonic::codegen::tokio_stream::Stream;
use tonic::{Status, Streaming};

use super::ending::ending;
use super::entered::Entered;
use super::in_flight::InFlight;
use super::shapes::{key, new_message};
use super::status::{explained, problem, status};
use crate::listen::Closing;
use crate::respond::{Refusal, log};

/// The answers to a producer.
pub(super) struct Producing {
    service: Arc<Service>,
    entered: Arc<Entered>,
    frames: Streaming<ProduceRequest>,
    /// Named by the first frame.
    queue: Option<(ProjectId, QueueName)>,
    in_flight: InFlight<ProduceOutcome>,
    ending: BoxFuture<'static, Refusal>,
    /// Set when no more is read; with the status that says why, unless the client ended.
    over: Option<Option<Status>>,
}

impl Producing {
    pub fn new(
        service: Arc<Service>,
        closing: Closing,
        entered: Arc<Entered>,
        frames: Streaming<ProduceRequest>,
    ) -> Producing {
        let ending = ending(service.clone(), closing, entered.clone());
        let in_flight = InFlight::new();
        Producing { service, entered, frames, queue: None, in_flight, ending, over: None }
    }

    fn end(&mut self, refusal: &Refusal) {
        log(self.entered.rpc.verb, refusal);
        self.over = Some(Some(status(refusal)));
    }

    /// Takes frames as long as there are some and room for them.
    fn read(&mut self, cx: &mut Context<'_>) {
        if self.over.is_none()
            && let Poll::Ready(refusal) = self.ending.as_mut().poll(cx)
        {
            self.end(&refusal);
        }
        while self.over.is_none() && self.in_flight.has_room() {
            match Pin::new(&mut self.frames).poll_next(cx) {
                Poll::Pending => return,
                Poll::Ready(None) => self.over = Some(None),
                Poll::Ready(Some(Err(error))) => self.over = Some(Some(explained(error))),
                Poll::Ready(Some(Ok(frame))) => {
                    if let Err(refusal) = self.begin(frame) {
                        self.end(&refusal);
                    }
                }
            }
        }
    }

    fn begin(&mut self, frame: ProduceRequest) -> Result<(), Refusal> {
        let bytes = self.entered.bytes.of_next();
        let names = !frame.project.is_empty() || !frame.queue.is_empty();
        let (project, queue) = match &self.queue {
            Some(_) if names => {
                let why = "Only the first frame names project and queue";
                return Err(Refusal::Bad(why.to_owned()));
            }
            Some(known) => known.clone(),
            None => {
                let named = (ProjectId::new(frame.project), QueueName::new(frame.queue));
                self.entered.caller.may(&named.0, Role::Member)?;
                self.queue.insert(named).clone()
            }
        };
        if frame.messages.is_empty() {
            self.entered.bytes.free(bytes);
            return Ok(());
        }
        let messages = frame.messages.into_iter().map(new_message).collect();
        let (service, entered) = (self.service.clone(), self.entered.clone());
        self.in_flight.push(Box::pin(async move {
            let key = key(&frame.idempotency_key);
            let posted = service.post(&entered.caller, &project, queue, messages, key).await;
            entered.bytes.free(bytes);
            outcome(posted)
        }));
        Ok(())
    }
}

fn outcome(posted: Result<Vec<MessageId>, ServiceError>) -> ProduceOutcome {
    match posted {
        Ok(ids) => ProduceOutcome { ids: ids.into_iter().map(|id| id.0).collect(), problem: None },
        Err(error) => {
            let refusal = Refusal::from(error);
            log("produce", &refusal);
            ProduceOutcome { ids: Vec::new(), problem: Some(problem(&refusal)) }
        }
    }
}

impl Stream for Producing {
    type Item = Result<ProduceResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        this.read(cx);
        let outcomes = this.in_flight.poll_done(cx);
        if !outcomes.is_empty() {
            return Poll::Ready(Some(Ok(ProduceResponse { outcomes })));
        }
        match &mut this.over {
            Some(status) if this.in_flight.is_empty() => Poll::Ready(status.take().map(Err)),
            Some(_) | None => Poll::Pending,
        }
    }
}
