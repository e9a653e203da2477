//! The stream of a producer: frames of messages in, one outcome for each out.
//!
//! One state machine, polled by the connection: no task, channel or lock per frame.
//! Invariants: frames are proposed in their order, and answered in it; at most `FRAMES_MAX` are
//!   under way, then the client is not read; what was begun is answered before the stream ends.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bessemer_model::{MessageId, NotDone, ProjectId, QueueName};
use bessemer_service::{Service, ServiceError};
use bessemer_wire_core::operation::Operation;
use bessemer_wire_core::v1::{
    PostMessagesRequest, ProduceOutcome, ProduceRequest, ProduceResponse,
};
use tokio::time::Instant;
use tonic::codegen::tokio_stream::Stream;
use tonic::{Status, Streaming};

use super::entered::Entered;
use super::in_flight::InFlight;
use super::inbound::Inbound;
use super::status::{class_of_error, problem};
use crate::handlers::shapes::all_messages;
use crate::metrics::Meter;
use crate::names::key;
use crate::respond::{Refusal, log};

/// The answers to a producer.
pub(super) struct Producing {
    service: Arc<Service>,
    entered: Arc<Entered>,
    frames: Inbound<ProduceRequest>,
    /// Named by the first frame.
    queue: Option<(ProjectId, QueueName)>,
    in_flight: InFlight<ProduceOutcome>,
    /// The rate limit refused a frame. Later frames would overtake it, so the stream ends.
    rate_limited: Arc<AtomicBool>,
    posts: Arc<Meter>,
}

impl Producing {
    pub fn new(entered: Arc<Entered>, frames: Streaming<ProduceRequest>) -> Producing {
        let (service, frames) =
            (entered.pipeline.service.clone(), Inbound::new(entered.clone(), frames));
        let (in_flight, rate_limited) = (InFlight::new(), Arc::default());
        let posts = Arc::new(entered.pipeline.meter("grpc", &PostMessagesRequest::SPEC));
        Producing { service, entered, frames, queue: None, in_flight, rate_limited, posts }
    }

    /// Takes frames as long as there are some and room for them.
    fn read(&mut self, cx: &Context<'_>) {
        self.frames.watch(cx);
        if self.rate_limited.load(Ordering::Relaxed) && !self.frames.is_over() {
            self.frames.end(&ServiceError::NotDone(NotDone::RateLimited).into());
        }
        while self.in_flight.has_room()
            && let Some(frame) = self.frames.next(cx)
        {
            if let Err(refusal) = self.begin(frame) {
                self.frames.end(&refusal);
            }
        }
    }

    fn begin(&mut self, frame: ProduceRequest) -> Result<(), Refusal> {
        let bytes = self.entered.bytes.of_next();
        let names = !frame.project.is_empty() || !frame.queue.is_empty();
        let (project, queue) = match &self.queue {
            Some(_) if names => {
                let why = "Only the first frame may set project and queue";
                return Err(Refusal::Bad(why.to_owned()));
            }
            Some(known) => known.clone(),
            None => {
                self.entered.open(&frame)?;
                let named = (ProjectId::new(frame.project), QueueName::new(frame.queue));
                self.queue.insert(named).clone()
            }
        };
        if frame.messages.is_empty() {
            self.entered.bytes.free(bytes);
            return Ok(());
        }
        let (posts, started) = (self.posts.clone(), Instant::now());
        let messages = all_messages(frame.messages);
        let (service, entered) = (self.service.clone(), self.entered.clone());
        let rate_limited = self.rate_limited.clone();
        self.in_flight.push(Box::pin(async move {
            let key = key(&frame.idempotency_key);
            let messages = match messages {
                Ok(messages) => messages,
                Err(refusal) => {
                    entered.bytes.free(bytes);
                    posts.record(Some(400), started.elapsed());
                    return refused(&refusal);
                }
            };
            let posted = match rate_limited.load(Ordering::Relaxed) {
                true => Err(ServiceError::NotDone(NotDone::RateLimited)),
                false => {
                    let caller = entered.identity.caller();
                    let post = pin!(service.post(caller, &project, queue, messages, key));
                    entered.pipeline.drain.in_time(post).await.unwrap_or(Err(ServiceError::Unknown))
                }
            };
            if matches!(posted, Err(ServiceError::NotDone(NotDone::RateLimited))) {
                rate_limited.store(true, Ordering::Relaxed);
            }
            entered.bytes.free(bytes);
            posts.record(posted.as_ref().err().map(class_of_error), started.elapsed());
            outcome(posted)
        }));
        Ok(())
    }
}

fn outcome(posted: Result<Vec<MessageId>, ServiceError>) -> ProduceOutcome {
    match posted {
        Ok(ids) => ProduceOutcome { ids: ids.into_iter().map(|id| id.0).collect(), problem: None },
        Err(error) => refused(&error.into()),
    }
}

fn refused(refusal: &Refusal) -> ProduceOutcome {
    log("produce", refusal);
    ProduceOutcome { ids: Vec::new(), problem: Some(problem(refusal)) }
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
        if this.frames.is_over() && this.in_flight.is_empty() {
            return Poll::Ready(this.frames.last());
        }
        Poll::Pending
    }
}
