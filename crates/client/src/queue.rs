//! Calls on one queue. Each change has an idempotency key of its own, so it is safely tried again.

use std::time::Duration;

use bessemer_client_core::milliseconds;
use bessemer_wire_core::v1::PostMessagesRequest;
use tokio::time::Instant;

use crate::latest::{
    self, AckMessagesRequest, ClearQueueRequest, DeleteQueueRequest, ExtendMessageRequest,
    GetQueueRequest, PeekMessagesRequest, PutQueueRequest, QueuePatch, ReleaseMessageRequest,
    ReserveMessagesRequest, TouchMessageRequest,
};
use crate::message::message_id;
use crate::{Consumer, Envelope, Error, MessageId, Producer, Reserved};

/// Source: the server's bound of a wait.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A handle to a queue. Cheap to clone. Writes carry idempotency keys, so retries are safe.
#[derive(Clone)]
pub struct Queue(pub(crate) bessemer_client_core::Queue);

impl Queue {
    /// Disables idempotency keys on this handle. A write with an unknown outcome then returns an
    /// error instead of being retried.
    ///
    /// This saves the server one row per call. It is not needed to stay within a quota: generated
    /// keys are retained for 5 minutes and do not count towards it. The exception is a client that
    /// retries for more than 2 minutes, whose keys are retained for 24 hours.
    pub fn without_keys(self) -> Queue {
        Queue(self.0.without_keys())
    }

    /// Appends messages atomically, and creates the queue if it does not exist. Returns their ids
    /// in order. Each is a body, a [`Message`](crate::Message) or an [`Envelope`].
    pub async fn post<M: Into<Envelope>>(
        &self,
        messages: impl IntoIterator<Item = M>,
    ) -> Result<Vec<MessageId>, Error> {
        let messages = messages.into_iter().map(|message| message.into().into()).collect();
        let (project, queue) = self.0.names();
        // The wire type, because an envelope holds one and so needs no conversion.
        let body = PostMessagesRequest { project, queue, messages, ..Default::default() };
        let posted = self.0.call(body).await?;
        posted.ids.iter().map(|id| message_id(id)).collect()
    }

    /// Reserves up to `count` (1 to 100) messages, by priority and then oldest first, waiting up
    /// to `wait` (at most 30 s) for the first. Uses no idempotency key: the server undoes a reserve
    /// whose response is lost.
    pub async fn reserve(&self, count: u32, wait: Duration) -> Result<Vec<Reserved>, Error> {
        let began = Instant::now();
        let build = || {
            let (project, queue) = self.0.names();
            // An attempt before this one may have waited, too.
            let wait_ms = milliseconds(wait.saturating_sub(began.elapsed()));
            let count = Some(count);
            ReserveMessagesRequest { project, queue, count, wait_ms, ..Default::default() }
        };
        // Longer waits are refused.
        let got = self.0.call_repeatable(wait.min(WAIT_MAX), build).await?;
        got.messages.into_iter().map(Reserved::read).collect()
    }

    /// Deletes up to 100 reserved messages atomically. Returns how many of them still existed.
    pub async fn ack(&self, messages: &[Reserved]) -> Result<u32, Error> {
        let handle = |message: &Reserved| latest::Handle {
            id: message.id.to_string(),
            reservation_id: Some(message.reservation_id.clone()),
        };
        let messages = messages.iter().map(handle).collect();
        let (project, queue) = self.0.names();
        let body = AckMessagesRequest { project, queue, messages, ..Default::default() };
        Ok(self.0.call(body).await?.deleted)
    }

    /// Renews a reservation for the queue's timeout, and replaces its reservation id.
    pub async fn touch(&self, message: &mut Reserved) -> Result<(), Error> {
        let (project, queue) = self.0.names();
        let body = TouchMessageRequest {
            project,
            queue,
            message: message.id.to_string(),
            reservation_id: message.reservation_id.clone(),
            timeout_ms: None,
            ..Default::default()
        };
        message.reservation_id = self.0.call(body).await?.reservation_id;
        Ok(())
    }

    /// Moves the deadline of a reservation to `timeout` (1 s to 24 h) from now. Unlike `touch`, it
    /// does not count as a delivery.
    pub async fn extend(&self, message: &Reserved, timeout: Duration) -> Result<(), Error> {
        let (project, queue) = self.0.names();
        let body = ExtendMessageRequest {
            project,
            queue,
            message: message.id.to_string(),
            reservation_id: message.reservation_id.clone(),
            timeout_ms: Some(milliseconds(timeout)),
            // Repeating it is harmless.
            idempotency_key: String::new(),
        };
        self.0.call_repeatable(Duration::ZERO, || body.clone()).await.map(|_| ())
    }

    /// Returns a reserved message to its original position, available again after `delay`.
    pub async fn release(&self, message: &Reserved, delay: Duration) -> Result<(), Error> {
        let (project, queue) = self.0.names();
        let body = ReleaseMessageRequest {
            project,
            queue,
            message: message.id.to_string(),
            reservation_id: message.reservation_id.clone(),
            delay_ms: milliseconds(delay),
            ..Default::default()
        };
        self.0.call(body).await.map(|_| ())
    }

    /// Sets a reserved message aside, with a new priority if one is given. Until it is kicked, it
    /// is not delivered and does not expire.
    pub async fn bury(&self, message: &Reserved, priority: Option<u32>) -> Result<(), Error> {
        let (project, queue) = self.0.names();
        let body = latest::BuryMessageRequest {
            project,
            queue,
            message: message.id.to_string(),
            reservation_id: message.reservation_id.clone(),
            priority,
            ..Default::default()
        };
        self.0.call(body).await.map(|_| ())
    }

    /// Returns the first `count` (1 to 100) buried messages, in the order of their burial.
    pub async fn peek_buried(&self, count: u32) -> Result<Vec<Reserved>, Error> {
        let (project, queue) = self.0.names();
        let body =
            latest::ListBuriedRequest { project, queue, per_page: count, ..Default::default() };
        let seen = self.0.call(body).await?;
        seen.messages.into_iter().map(Reserved::read).collect()
    }

    /// Makes up to `count` (1 to 1,000) buried messages ready, in the order of their burial.
    /// Returns how many there were.
    pub async fn kick(&self, count: u32) -> Result<u32, Error> {
        let (project, queue) = self.0.names();
        let (count, delayed) = (Some(count), false);
        let body =
            latest::KickMessagesRequest { project, queue, count, delayed, ..Default::default() };
        Ok(self.0.call(body).await?.kicked)
    }

    /// Makes a buried or delayed message ready. Refused with `MessageUnavailable` for any other.
    pub async fn kick_message(&self, id: MessageId) -> Result<(), Error> {
        let (project, queue) = self.0.names();
        let message = id.to_string();
        let body = latest::KickMessageRequest { project, queue, message, ..Default::default() };
        self.0.call(body).await.map(|_| ())
    }

    /// Gives failed messages another try, and returns how many were moved.
    ///
    /// A push queue sends its failed messages again. A dead-letter queue or an error queue returns
    /// its messages to their sources. With `to`, they go to that queue instead. A message that
    /// cannot be moved stays where it is. After an error, some may have moved; call it again.
    pub async fn redrive(&self, to: Option<&str>) -> Result<u64, Error> {
        let (project, queue) = self.0.names();
        let to = to.map(str::to_owned);
        let mut body = latest::RedriveRequest { project, queue, to, ..Default::default() };
        let mut moved = 0;
        loop {
            let page = self.0.call(body.clone()).await?;
            let results = page.messages.iter().map(|message| message.result());
            moved += results.filter(|it| *it == latest::RedriveResult::Moved).count() as u64;
            let Some(next) = page.next else { return Ok(moved) };
            body.cursor = next;
        }
    }

    /// Stops deliveries for `duration`, or with `None` until [`resume`](Queue::resume). Posts and
    /// acks continue.
    pub async fn pause(&self, duration: Option<Duration>) -> Result<(), Error> {
        let (project, queue) = self.0.names();
        let duration_ms = duration.map(milliseconds);
        let body = latest::PauseQueueRequest { project, queue, duration_ms, ..Default::default() };
        self.0.call(body).await.map(|_| ())
    }

    /// Ends the queue's pause, if it has one.
    pub async fn resume(&self) -> Result<(), Error> {
        let (project, queue) = self.0.names();
        let body = latest::ResumeQueueRequest { project, queue, ..Default::default() };
        self.0.call(body).await.map(|_| ())
    }

    /// Returns the next `count` (1 to 100) available messages without reserving them.
    pub async fn peek(&self, count: u32) -> Result<Vec<Reserved>, Error> {
        let (project, queue) = self.0.names();
        let body = PeekMessagesRequest { project, queue, count, stale: false };
        let seen = self.0.call(body).await?;
        seen.messages.into_iter().map(Reserved::read).collect()
    }

    /// The queue's settings and counts.
    pub async fn info(&self) -> Result<latest::Queue, Error> {
        let (project, queue) = self.0.names();
        self.0.call(GetQueueRequest { project, queue, stale: false }).await
    }

    /// Creates the queue, or changes the given settings of it.
    pub async fn put(&self, settings: QueuePatch) -> Result<latest::Queue, Error> {
        let (project, queue) = self.0.names();
        let settings = Some(settings);
        let body = PutQueueRequest { project, queue, settings, ..Default::default() };
        self.0.call(body).await
    }

    /// Deletes every message, including reserved, delayed and buried ones.
    pub async fn clear(&self) -> Result<(), Error> {
        let (project, queue) = self.0.names();
        let body = ClearQueueRequest { project, queue, ..Default::default() };
        self.0.call(body).await.map(|_| ())
    }

    /// Deletes the queue and all of its messages. Requires the owner role.
    pub async fn delete(&self) -> Result<(), Error> {
        let (project, queue) = self.0.names();
        let body = DeleteQueueRequest { project, queue, ..Default::default() };
        self.0.call(body).await.map(|_| ())
    }

    /// Creates a producer for this queue. Must be called inside a tokio runtime.
    ///
    /// Each batch has an idempotency key, unless [`Queue::without_keys`] was used.
    pub fn producer(&self) -> Producer {
        self.0.producer()
    }

    /// Creates a consumer with up to `window` (1 to 1,000) unsettled deliveries. Must be called
    /// inside a tokio runtime.
    ///
    /// The server keeps the messages reserved while the connection is open.
    pub fn consumer(&self, window: u32) -> Consumer {
        Consumer(self.0.consumer(window))
    }
}
