//! Consuming much: a stream of messages that are held until they are settled, made anew when it breaks.
//!
//! Invariants: the program and this side together hold at most the window; every settlement that was
//!   asked for gets one answer; a delivery of a stream that broke is nobody's: its message comes again.

use std::collections::VecDeque;
use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use bessemer_wire_core::v1::stream_service_client::StreamServiceClient;
use bessemer_wire_core::v1::{self, ConsumeRequest, GetQueueRequest, SettleOutcome};
use bytes::Bytes;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::sleep;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::client::{Shared, pauses};
use crate::endpoints::TlsFailures;
use crate::error::{Error, Outcome};
use crate::message::{MessageId, milliseconds};
use crate::operations::unary;
use crate::queue::Queue;

/// Settlements of one frame. Source: the server's bound of an ack.
const FRAME_SETTLES_MAX: usize = 100;
/// Frames that wait to be sent.
const FRAMES_MAX: usize = 8;

/// Receives the messages of one queue over a stream. After it is dropped, existing deliveries can
/// still be acked or released.
pub struct Consumer {
    window: u32,
    inbox: Arc<Inbox>,
    settles: mpsc::UnboundedSender<Settle>,
}

/// A message that stays reserved until it is acked or released. Dropping it releases it.
pub struct Delivery {
    pub id: MessageId,
    pub body: Bytes,
    /// How many times the message has been reserved, starting at 1. A renewal by touch counts too.
    pub reserved_count: u32,
    /// Its attributes, times and dead-letter origin.
    pub metadata: v1::MessageMetadata,
    number: u64,
    /// Which stream it came by.
    stream: u64,
    /// Taken when it is settled. Bounded by the window: each delivery is settled once.
    settles: Option<mpsc::UnboundedSender<Settle>>,
}

/// The future result of an ack or a release. Dropping it does not cancel the operation.
pub struct Settled(oneshot::Receiver<Result<(), Error>>);

struct Settle {
    stream: u64,
    number: u64,
    what: What,
    /// `None`: nobody asks.
    told: Option<oneshot::Sender<Result<(), Error>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum What {
    Ack,
    Release {
        delay: Duration,
    },
    /// So many may be held from now on.
    Window(u32),
    /// The consumer is gone: nothing more is wanted.
    Leave,
}

/// Deliveries on their way from the stream to the program.
#[derive(Default)]
struct Inbox {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    deliveries: VecDeque<Delivery>,
    /// Why there will be none.
    over: Option<Error>,
}

impl Inbox {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops what nobody took. Not under the lock: each tells that it is given back.
    fn clear(&self) {
        let deliveries = std::mem::take(&mut self.lock().deliveries);
        drop(deliveries);
    }
}

impl Queue {
    /// Creates a consumer with up to `window` (1 to 1,000) unsettled deliveries. Must be called
    /// inside a tokio runtime.
    ///
    /// The server keeps the messages reserved while the connection is open.
    pub fn consumer(&self, window: u32) -> Consumer {
        let (settles, receiver) = mpsc::unbounded_channel();
        let inbox = Arc::new(Inbox::default());
        let worker = Worker {
            shared: self.shared.clone(),
            project: self.project.clone(),
            queue: self.name.clone(),
            window,
            inbox: inbox.clone(),
            back: settles.downgrade(),
            settles: receiver,
            stream: 0,
            asked: VecDeque::new(),
            fruitful: false,
            left: false,
        };
        tokio::spawn(worker.run());
        Consumer { window, inbox, settles }
    }
}

impl Consumer {
    /// Lowers the window to `window`; 0 stops new deliveries. A larger value has no effect.
    /// Existing deliveries stay valid. Takes effect before any later ack or release.
    pub fn narrow(&mut self, window: u32) {
        if window < self.window {
            self.window = window;
            self.tell(What::Window(window));
        }
    }

    fn tell(&self, what: What) {
        // Without a worker nothing more comes anyway.
        let _ = self.settles.send(Settle { stream: 0, number: 0, what, told: None });
    }

    /// Waits for the next message, oldest first. Cancel-safe.
    ///
    /// Reconnects automatically. An error is permanent: the token or the queue no longer exists, or
    /// a limit was exceeded.
    pub async fn next(&mut self) -> Result<Delivery, Error> {
        loop {
            let changed = self.inbox.changed.notified();
            {
                let mut state = self.inbox.lock();
                if let Some(delivery) = state.deliveries.pop_front() {
                    return Ok(delivery);
                }
                if let Some(error) = &state.over {
                    return Err(error.clone());
                }
            }
            changed.await;
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.tell(What::Leave);
    }
}

impl Delivery {
    /// Acknowledges the message, which deletes it. The ack is sent immediately, batched with
    /// others. Await the result to confirm it.
    pub fn ack(self) -> Settled {
        self.settle(What::Ack)
    }

    /// Returns the message to its original position, available again after `delay`.
    pub fn release(self, delay: Duration) -> Settled {
        self.settle(What::Release { delay })
    }

    fn settle(mut self, what: What) -> Settled {
        let (told, settled) = oneshot::channel();
        if let Some(settles) = self.settles.take() {
            let (stream, number) = (self.stream, self.number);
            // Without a worker the receipt says so.
            let _ = settles.send(Settle { stream, number, what, told: Some(told) });
        }
        Settled(settled)
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if let Some(settles) = self.settles.take() {
            let what = What::Release { delay: Duration::ZERO };
            let (stream, number) = (self.stream, self.number);
            let _ = settles.send(Settle { stream, number, what, told: None });
        }
    }
}

impl Future for Settled {
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let lost = |_| Err(Error::disconnected("The consumer has stopped", Outcome::Unknown));
        Pin::new(&mut self.0).poll(cx).map(|told| told.unwrap_or_else(lost))
    }
}

struct Worker {
    shared: Arc<Shared>,
    project: String,
    queue: String,
    window: u32,
    inbox: Arc<Inbox>,
    /// For deliveries. Weak, so that `settles` ends when nobody can settle anything.
    back: mpsc::WeakUnboundedSender<Settle>,
    settles: mpsc::UnboundedReceiver<Settle>,
    /// Counts the streams.
    stream: u64,
    /// Sent, or about to be, in the order of their outcomes.
    asked: VecDeque<Settle>,
    /// Whether the present stream delivered anything.
    fruitful: bool,
    /// Whether the `Consumer` is gone.
    left: bool,
}

impl Worker {
    async fn run(mut self) {
        let (mut pauses, mut tls_failures) = (pauses(), TlsFailures::default());
        loop {
            self.stream += 1;
            self.fruitful = false;
            self.settle_old();
            if self.left {
                return;
            }
            let (at, channel) = self.shared.endpoints.current();
            let checking = self.check_recovery(channel.clone());
            let ended = tokio::select! {
                ended = self.stream(StreamServiceClient::new(channel)) => ended,
                never = checking => never,
            };
            let Err(error) = ended else { return };
            let error = tls_failures.record(&self.shared.endpoints, at, error);
            self.forget(&error);
            if error.outcome == Outcome::Refused {
                self.inbox.lock().over = Some(error);
                self.inbox.changed.notify_one();
                return;
            }
            self.shared.endpoints.leave_and_report(at, &error);
            if self.fruitful {
                pauses = crate::client::pauses();
            }
            sleep(pauses.next().unwrap_or_default()).await;
        }
    }

    /// Ends an outage once a node serves a read, because a stream of an empty queue is silent either
    /// way. It never completes.
    fn check_recovery(&self, channel: Channel) -> impl Future<Output = Result<(), Error>> + use<> {
        let (shared, project, queue) =
            (self.shared.clone(), self.project.clone(), self.queue.clone());
        async move {
            if shared.endpoints.outage.is_open() {
                let request =
                    shared.request(GetQueueRequest { project, queue, ..Default::default() });
                let error = unary(channel, request).await.err().map(Error::from);
                if error.is_none_or(|error| error.outcome == Outcome::Refused && !error.is_tls()) {
                    shared.endpoints.outage.end();
                }
            }
            pending().await
        }
    }

    /// Answers for what was settled since the last stream broke: nothing of it is held any more.
    fn settle_old(&mut self) {
        let mut batch = Vec::new();
        while let Ok(settle) = self.settles.try_recv() {
            batch.push(settle);
        }
        // There is nobody to tell that the program has left.
        let _ = self.frame(&mut batch);
    }

    /// Delivers and settles until nobody is left who could settle anything.
    async fn stream(&mut self, mut client: StreamServiceClient<Channel>) -> Result<(), Error> {
        let (out, frames) = mpsc::channel(FRAMES_MAX);
        let (project, queue) = (self.project.clone(), self.queue.clone());
        let window = Some(self.window);
        let opening = ConsumeRequest { project, queue, window, ..ConsumeRequest::default() };
        out.try_send(opening).expect("there is room for the first");
        let request = self.shared.request(ReceiverStream::new(frames));
        let mut answers = self.shared.open(client.consume(request)).await?;
        let (mut batch, mut frame, mut ended) = (Vec::new(), None, false);
        while !ended || frame.is_some() || !self.asked.is_empty() {
            tokio::select! {
                answer = answers.message() => {
                    let over = || Error::disconnected("The stream ended", Outcome::Unknown);
                    let answer = answer?.ok_or_else(over)?;
                    self.note(answer.outcomes)?;
                    self.deliver(answer.deliveries);
                }
                count = self.settles.recv_many(&mut batch, FRAME_SETTLES_MAX),
                    if frame.is_none() && !ended =>
                {
                    ended = count == 0;
                    frame = self.frame(&mut batch);
                }
                room = out.reserve(), if frame.is_some() => {
                    // Without room for ever the stream is over; its last answers say why.
                    if let (Ok(room), Some(frame)) = (room, frame.take()) {
                        room.send(frame);
                    }
                }
            }
        }
        Ok(())
    }

    fn deliver(&mut self, deliveries: Vec<v1::Delivery>) {
        let Some(settles) = self.back.upgrade().filter(|_| !deliveries.is_empty()) else { return };
        let deliver = |delivery: v1::Delivery| Delivery {
            id: MessageId(delivery.id),
            body: delivery.body,
            reserved_count: delivery.reserved_count,
            metadata: delivery.metadata.unwrap_or_default(),
            number: delivery.number,
            stream: self.stream,
            settles: Some(settles.clone()),
        };
        self.fruitful = true;
        self.shared.endpoints.outage.end();
        let deliveries = deliveries.into_iter().map(deliver);
        if self.left {
            // Each is given back as it is dropped.
            return drop(deliveries.collect::<Vec<_>>());
        }
        self.inbox.lock().deliveries.extend(deliveries);
        self.inbox.changed.notify_one();
    }

    /// What the program settled, as a frame; `None` when there is nothing to send.
    fn frame(&mut self, batch: &mut Vec<Settle>) -> Option<ConsumeRequest> {
        let mut frame = ConsumeRequest::default();
        let mut releases = Vec::new();
        for settle in batch.drain(..) {
            match settle.what {
                What::Window(window) => {
                    self.window = window;
                    frame.window = Some(window);
                }
                What::Leave => {
                    self.left = true;
                    self.inbox.clear();
                    frame.window = Some(0);
                }
                What::Ack | What::Release { .. } if settle.stream != self.stream => {
                    let detail = "The stream that delivered this message was closed; the message \
                                  will be redelivered";
                    let stale = Error::new("ReservationStale", detail, Outcome::Refused);
                    settle.tell(Err(stale));
                }
                What::Ack => {
                    frame.acks.push(settle.number);
                    self.asked.push_back(settle);
                }
                What::Release { delay } => {
                    let (number, delay_ms) = (settle.number, milliseconds(delay));
                    frame.releases.push(v1::Release { number, delay_ms });
                    releases.push(settle);
                }
            }
        }
        // Outcomes of a frame come in this order.
        self.asked.extend(releases);
        (frame != ConsumeRequest::default()).then_some(frame)
    }

    fn note(&mut self, outcomes: Vec<SettleOutcome>) -> Result<(), Error> {
        for outcome in outcomes {
            let error = outcome.problem.map(Error::from);
            for _ in 0..outcome.count {
                let Some(settle) = self.asked.pop_front() else { break };
                let Some(error) = &error else {
                    settle.tell(Ok(()));
                    continue;
                };
                if error.outcome != Outcome::Refused {
                    // It is still held there, and here by nobody.
                    if settle.told.is_none() {
                        return Err(error.clone());
                    }
                    if let Some(back) = self.back.upgrade() {
                        let what = What::Release { delay: Duration::ZERO };
                        let (stream, number) = (settle.stream, settle.number);
                        let _ = back.send(Settle { stream, number, what, told: None });
                    }
                }
                settle.tell(Err(error.clone()));
            }
        }
        Ok(())
    }

    /// The stream is gone, and what it delivered is no longer held.
    fn forget(&mut self, error: &Error) {
        self.inbox.clear();
        for settle in self.asked.drain(..) {
            let detail = format!("The stream was closed before the response: {}", error.detail);
            settle.tell(Err(Error::disconnected(&detail, Outcome::Unknown)));
        }
    }
}

impl Settle {
    /// Whoever dropped the receipt does not care.
    fn tell(self, result: Result<(), Error>) {
        if let Some(told) = self.told {
            let _ = told.send(result);
        }
    }
}
