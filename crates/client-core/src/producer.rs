//! Posting much: messages on their way together, over one stream that is made anew when it breaks.
//!
//! Invariants: every receipt gets one answer; frames stay in their order while nothing fails; a frame
//!   whose outcome is unknown is sent again only under its key.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bessemer_wire_core::Message as _;
use bessemer_wire_core::v1::stream_service_client::StreamServiceClient;
use bessemer_wire_core::v1::{NewMessage, ProduceOutcome, ProduceRequest};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::client::{Shared, new_key, pauses};
use crate::endpoints::TlsFailures;
use crate::error::{Error, Outcome, TOO_LARGE};
use crate::message::{Envelope, MessageId};
use crate::queue::Queue;

/// Frames under way. Few, so that messages gather behind them: a frame costs, not a message.
const FRAMES_MAX: usize = 4;
/// Messages that wait for a frame; then `send` waits.
const WAITING_MAX: usize = 4096;
/// Messages of a frame. Source: the server's bound of a post.
const FRAME_MESSAGES_MAX: usize = 1000;
/// Bytes of a frame, unless one message has more: half of what a server takes by default.
const FRAME_BYTES_MAX: usize = 128 << 10;

/// Posts messages to one queue in pipelined batches. After it is dropped, buffered messages are
/// still sent.
#[derive(Clone)]
pub struct Producer {
    waiting: mpsc::Sender<Waiting>,
}

/// The future id of a sent message. Dropping it does not cancel the post.
pub struct Receipt(oneshot::Receiver<Result<MessageId, Error>>);

struct Waiting {
    message: NewMessage,
    told: Told,
}

type Told = oneshot::Sender<Result<MessageId, Error>>;

impl Queue {
    /// Creates a producer for this queue. Must be called inside a tokio runtime.
    ///
    /// Each batch has an idempotency key, unless [`Queue::without_keys`] was used.
    pub fn producer(&self) -> Producer {
        let (sender, waiting) = mpsc::channel(WAITING_MAX);
        let worker = Worker {
            keyed: self.has_keys(),
            shared: self.shared.clone(),
            project: self.project.clone(),
            queue: self.name.clone(),
            waiting,
            next: None,
            to_send: VecDeque::new(),
            under_way: VecDeque::new(),
            again: VecDeque::new(),
            fruitful: false,
        };
        tokio::spawn(worker.run());
        Producer { waiting: sender }
    }
}

impl Producer {
    /// Buffers a message, waiting while the buffer is full. The receipt resolves to the message id.
    ///
    /// Messages are posted in order, except for those that have to be resent.
    pub async fn send(&self, message: impl Into<Envelope>) -> Receipt {
        let (told, receipt) = oneshot::channel();
        let message = NewMessage::from(message.into());
        // Without a worker (the runtime ends) the receipt says so.
        let _ = self.waiting.send(Waiting { message, told }).await;
        Receipt(receipt)
    }
}

impl Future for Receipt {
    type Output = Result<MessageId, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map(|told| {
            let lost = |_| Err(Error::disconnected("The producer has stopped", Outcome::Unknown));
            told.unwrap_or_else(lost)
        })
    }
}

struct Frame {
    request: ProduceRequest,
    /// One per message.
    told: Vec<Told>,
    /// When its messages are given up.
    ends: Instant,
    /// Whether an attempt ended with an unknown outcome.
    in_doubt: bool,
}

impl Frame {
    /// Tells every message of it.
    fn fail(self, error: Error) {
        let error = if self.in_doubt { error.in_doubt() } else { error };
        for told in self.told {
            // Whoever dropped the receipt does not care.
            let _ = told.send(Err(error.clone()));
        }
    }
}

struct Worker {
    shared: Arc<Shared>,
    project: String,
    queue: String,
    keyed: bool,
    waiting: mpsc::Receiver<Waiting>,
    /// Did not fit into the last frame.
    next: Option<Waiting>,
    /// To be sent before anything new.
    to_send: VecDeque<Frame>,
    /// Sent, oldest first.
    under_way: VecDeque<Frame>,
    /// To be sent again, by the next stream.
    again: VecDeque<Frame>,
    /// Whether anything was posted since the last trouble.
    fruitful: bool,
}

impl Worker {
    async fn run(mut self) {
        let (mut pauses, mut tls_failures) = (pauses(), TlsFailures::default());
        loop {
            if self.to_send.is_empty() {
                let Some(first) = self.first().await else { return };
                let frame = self.gather(first);
                self.to_send.push_back(frame);
            }
            let (at, channel) = self.shared.endpoints.current();
            let Err(error) = self.stream(StreamServiceClient::new(channel)).await else { return };
            let error = tls_failures.record(&self.shared.endpoints, at, error);
            if std::mem::take(&mut self.fruitful) {
                pauses = crate::client::pauses();
            }
            // The first that has no answer is to blame, if there is one.
            let too_large = if error.code == TOO_LARGE { self.under_way.pop_front() } else { None };
            let pause = match &too_large {
                Some(_) => Duration::ZERO,
                None => pauses.next().unwrap_or_default(),
            };
            self.sort_out(&error, too_large, Instant::now() + pause);
            if error.outcome != Outcome::Refused {
                self.shared.endpoints.leave_and_report(at, &error);
            }
            if !self.to_send.is_empty() {
                sleep(pause).await;
            }
        }
    }

    /// The next message to send; `None` when there will be none. Cancel-safe.
    async fn first(&mut self) -> Option<Waiting> {
        match self.next.take() {
            Some(next) => Some(next),
            None => self.waiting.recv().await,
        }
    }

    /// `first` and what waits behind it, as far as it fits.
    fn gather(&mut self, first: Waiting) -> Frame {
        let mut bytes = first.message.encoded_len();
        let (mut messages, mut told) = (vec![first.message], vec![first.told]);
        while messages.len() < FRAME_MESSAGES_MAX {
            let Ok(next) = self.waiting.try_recv() else { break };
            bytes += next.message.encoded_len();
            if bytes > FRAME_BYTES_MAX {
                self.next = Some(next);
                break;
            }
            messages.push(next.message);
            told.push(next.told);
        }
        let ends = Instant::now() + self.shared.patience;
        self.frame(messages, told, ends)
    }

    fn frame(&self, messages: Vec<NewMessage>, told: Vec<Told>, ends: Instant) -> Frame {
        let idempotency_key =
            if self.keyed { new_key(self.shared.patience) } else { String::new() };
        let request = ProduceRequest { messages, idempotency_key, ..ProduceRequest::default() };
        Frame { request, told, ends, in_doubt: false }
    }

    /// Sends frames until there will be none, or something has to be sent again. After an error, what
    /// is under way has no outcome.
    async fn stream(&mut self, mut client: StreamServiceClient<Channel>) -> Result<(), Error> {
        // Room for all that is ever under way, so sending never waits.
        let (out, frames) = mpsc::channel(FRAMES_MAX + 1);
        let (project, queue) = (self.project.clone(), self.queue.clone());
        let opening = ProduceRequest { project, queue, ..ProduceRequest::default() };
        out.try_send(opening).expect("there is room for the first");
        let request = self.shared.request(ReceiverStream::new(frames));
        let mut answers = self.shared.open(client.produce(request)).await?;
        // Why the rest goes by another stream.
        let mut trouble: Option<Error> = None;
        let mut ended = false;
        loop {
            while trouble.is_none()
                && self.under_way.len() < FRAMES_MAX
                && let Some(frame) = self.to_send.pop_front()
            {
                if out.try_send(frame.request.clone()).is_err() {
                    // The stream is over; its last answers say why.
                    self.to_send.push_front(frame);
                    break;
                }
                self.under_way.push_back(frame);
            }
            if self.under_way.is_empty() {
                match trouble {
                    Some(error) => return Err(error),
                    None if ended && self.to_send.is_empty() => return Ok(()),
                    None => (),
                }
            }
            let hungry = !ended && trouble.is_none() && self.to_send.is_empty();
            tokio::select! {
                answer = answers.message() => {
                    let over = || Error::disconnected("The stream ended", Outcome::Unknown);
                    for outcome in answer?.ok_or_else(over)?.outcomes {
                        trouble = self.note(outcome).or(trouble);
                    }
                }
                first = self.first(), if hungry && self.under_way.len() < FRAMES_MAX => match first {
                    Some(first) => {
                        let frame = self.gather(first);
                        self.to_send.push_back(frame);
                    }
                    None => ended = true,
                },
            }
        }
    }

    /// Takes the outcome of the oldest frame. Gives the trouble that makes another stream worth it.
    fn note(&mut self, outcome: ProduceOutcome) -> Option<Error> {
        let mut frame = self.under_way.pop_front()?;
        let Some(problem) = outcome.problem else {
            self.fruitful = true;
            self.shared.endpoints.outage.end();
            for (told, id) in frame.told.into_iter().zip(outcome.ids) {
                // Whoever dropped the receipt does not care.
                let _ = told.send(Ok(MessageId(id)));
            }
            return None;
        };
        let error = Error::from(problem);
        frame.in_doubt |= error.outcome == Outcome::Unknown;
        let again = match error.outcome {
            Outcome::Refused => {
                self.refused(frame, error);
                return None;
            }
            Outcome::NotDone => true,
            Outcome::Unknown => self.keyed,
        };
        if !again {
            frame.fail(error);
            return None;
        }
        self.again.push_back(frame);
        Some(error)
    }

    /// One message that is out of bounds does not take those along that shared its frame.
    fn refused(&mut self, frame: Frame, error: Error) {
        let of_one =
            ["LengthOutOfRange", "TimeOutOfRange", TOO_LARGE].contains(&error.code.as_str());
        // Another node may have taken it: its pieces, which have new keys, would be there twice.
        if !of_one || frame.told.len() == 1 || (frame.in_doubt && error.code == TOO_LARGE) {
            return frame.fail(error);
        }
        for (message, told) in frame.request.messages.into_iter().zip(frame.told) {
            let alone = self.frame(vec![message], vec![told], frame.ends);
            self.to_send.push_back(alone);
        }
    }

    /// After a stream that ended with `error`, for one frame that was `too_large` or for all: what is sent again, in its
    /// order, and what is given up. The next attempt is at `next_at`.
    fn sort_out(&mut self, error: &Error, too_large: Option<Frame>, next_at: Instant) {
        // What the server ends in order, it answers before: the rest was never taken.
        let in_doubt = !error.is_told() && error.outcome == Outcome::Unknown;
        let is_of_one = too_large.is_some();
        let mut unsent = std::mem::take(&mut self.to_send);
        if let Some(frame) = too_large {
            self.refused(frame, error.clone());
        }
        let mut left = std::mem::take(&mut self.again);
        // Its pieces have its place.
        left.append(&mut self.to_send);
        for mut frame in std::mem::take(&mut self.under_way) {
            frame.in_doubt |= in_doubt;
            left.push_back(frame);
        }
        left.append(&mut unsent);
        for mut frame in left {
            // A rate limit is backpressure, not a failure: the frame waits for as long as it takes.
            if error.code == "RateLimited" && !frame.in_doubt {
                frame.ends = next_at + self.shared.patience;
            }
            let hopeless = error.outcome == Outcome::Refused || next_at >= frame.ends;
            if (hopeless && !is_of_one) || (frame.in_doubt && !self.keyed) {
                frame.fail(error.clone());
            } else {
                self.to_send.push_back(frame);
            }
        }
    }
}
