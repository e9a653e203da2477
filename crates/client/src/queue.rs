//! Calls on one queue. Each change has an idempotency key of its own, so it is safely tried again.

use std::sync::Arc;
use std::time::Duration;

use bessemer_wire::v1::queue_service_client::QueueServiceClient;
use bessemer_wire::v1::{
    self, AckMessagesRequest, ClearQueueRequest, DeleteQueueRequest, ExtendMessageRequest,
    GetQueueRequest, PeekMessagesRequest, PostMessagesRequest, PutQueueRequest, QueuePatch,
    ReleaseMessageRequest, ReserveMessagesRequest, TouchMessageRequest,
};
use tokio::time::Instant;
use tonic::Request;

use crate::client::{Repeat, Shared, new_key};
use crate::error::Error;
use crate::message::{Envelope, MessageId, Reserved, milliseconds};

/// Source: the server's bound of a wait.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A handle to a queue. Cheap to clone. Writes carry idempotency keys, so retries are safe.
#[derive(Clone)]
pub struct Queue {
    pub(crate) shared: Arc<Shared>,
    pub(crate) project: String,
    pub(crate) name: String,
    /// `Safe` as long as changes have keys.
    pub(crate) repeat: Repeat,
}

/// A call by its name: the generated client's method.
macro_rules! call {
    ($queue:expr, $repeat:expr, $method:ident, $body:expr) => {
        $queue
            .shared
            .call($queue.shared.patience, $repeat, $body, |channel, request| async move {
                QueueServiceClient::new(channel).$method(request).await
            })
            .await
    };
}

impl Queue {
    /// Disables idempotency keys on this handle. A write with an unknown outcome then returns an
    /// error instead of being retried.
    ///
    /// This saves the server one row per call. It is not needed to stay within a quota: generated
    /// keys are retained for 5 minutes and do not count towards it. The exceptions are a cluster at
    /// version 1 and a client that retries for more than 2 minutes, whose keys are retained for 24
    /// hours.
    pub fn without_keys(mut self) -> Queue {
        self.repeat = Repeat::Unsafe;
        self
    }

    /// Appends messages atomically, and creates the queue if it does not exist. Returns their ids
    /// in order. Each is a body, a [`Message`](crate::Message) or an [`Envelope`].
    pub async fn post<M: Into<Envelope>>(
        &self,
        messages: impl IntoIterator<Item = M>,
    ) -> Result<Vec<MessageId>, Error> {
        let messages = messages.into_iter().map(|message| message.into().into()).collect();
        let (project, queue, idempotency_key) = self.names_and_key();
        let body = PostMessagesRequest { project, queue, messages, idempotency_key };
        let posted = call!(self, self.repeat, post_messages, body)?;
        posted.ids.iter().map(|id| MessageId::read(id)).collect()
    }

    /// Reserves up to `count` (1 to 100) messages, by priority and then oldest first, waiting up
    /// to `wait` (at most 30 s) for the first. Uses no idempotency key: the server undoes a reserve
    /// whose response is lost.
    pub async fn reserve(&self, count: u32, wait: Duration) -> Result<Vec<Reserved>, Error> {
        self.reserve_with_metadata(count, wait).await.map(without_metadata)
    }

    /// As [`reserve`](Queue::reserve), with each message's attributes, times and dead-letter origin.
    pub async fn reserve_with_metadata(
        &self,
        count: u32,
        wait: Duration,
    ) -> Result<Vec<(Reserved, v1::MessageMetadata)>, Error> {
        let began = Instant::now();
        let body = ReserveMessagesRequest {
            project: self.project.clone(),
            queue: self.name.clone(),
            count: Some(count),
            ..ReserveMessagesRequest::default()
        };
        let reserve = |channel, mut request: Request<ReserveMessagesRequest>| {
            // An attempt before this one may have waited, too.
            request.get_mut().wait_ms = milliseconds(wait.saturating_sub(began.elapsed()));
            async move { QueueServiceClient::new(channel).reserve_messages(request).await }
        };
        // Longer waits are refused.
        let patience = self.shared.patience + wait.min(WAIT_MAX);
        let got = self.shared.call(patience, Repeat::Safe, body, reserve).await?;
        got.messages.into_iter().map(Reserved::read).collect()
    }

    /// Deletes up to 100 reserved messages atomically. Returns how many of them still existed.
    pub async fn ack(&self, messages: &[Reserved]) -> Result<u32, Error> {
        let handle = |message: &Reserved| v1::Handle {
            id: message.id.to_string(),
            reservation_id: Some(message.reservation_id.clone()),
        };
        let messages = messages.iter().map(handle).collect();
        let (project, queue, idempotency_key) = self.names_and_key();
        let body = AckMessagesRequest { project, queue, messages, idempotency_key };
        Ok(call!(self, self.repeat, ack_messages, body)?.deleted)
    }

    /// Renews a reservation for the queue's timeout, and replaces its reservation id.
    pub async fn touch(&self, message: &mut Reserved) -> Result<(), Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let body = TouchMessageRequest {
            project,
            queue,
            message: message.id.to_string(),
            reservation_id: message.reservation_id.clone(),
            timeout_ms: None,
            idempotency_key,
        };
        message.reservation_id = call!(self, self.repeat, touch_message, body)?.reservation_id;
        Ok(())
    }

    /// Moves the deadline of a reservation to `timeout` (1 s to 24 h) from now. Unlike `touch`, it
    /// does not count as a delivery. Refused with `UpgradeRequired` at cluster version 1.
    pub async fn extend(&self, message: &Reserved, timeout: Duration) -> Result<(), Error> {
        let body = ExtendMessageRequest {
            project: self.project.clone(),
            queue: self.name.clone(),
            message: message.id.to_string(),
            reservation_id: message.reservation_id.clone(),
            timeout_ms: Some(milliseconds(timeout)),
            // Repeating it is harmless.
            idempotency_key: String::new(),
        };
        call!(self, Repeat::Safe, extend_message, body).map(|_| ())
    }

    /// Returns a reserved message to its original position, available again after `delay`.
    pub async fn release(&self, message: &Reserved, delay: Duration) -> Result<(), Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let body = ReleaseMessageRequest {
            project,
            queue,
            message: message.id.to_string(),
            reservation_id: message.reservation_id.clone(),
            delay_ms: milliseconds(delay),
            idempotency_key,
        };
        call!(self, self.repeat, release_message, body).map(|_| ())
    }

    /// Sets a reserved message aside, with a new priority if one is given. Until it is kicked, it
    /// is not delivered and does not expire. Needs cluster version 2, as do kicks and pauses.
    pub async fn bury(&self, message: &Reserved, priority: Option<u32>) -> Result<(), Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let body = v1::BuryMessageRequest {
            project,
            queue,
            message: message.id.to_string(),
            reservation_id: message.reservation_id.clone(),
            priority,
            idempotency_key,
        };
        call!(self, self.repeat, bury_message, body).map(|_| ())
    }

    /// Returns the first `count` (1 to 100) buried messages, in the order of their burial.
    pub async fn peek_buried(
        &self,
        count: u32,
    ) -> Result<Vec<(Reserved, v1::MessageMetadata)>, Error> {
        let (project, queue) = (self.project.clone(), self.name.clone());
        let body = v1::ListBuriedRequest { project, queue, per_page: count, ..Default::default() };
        let seen = call!(self, Repeat::Safe, list_buried, body)?;
        seen.messages.into_iter().map(Reserved::read).collect()
    }

    /// Makes up to `count` (1 to 1,000) buried messages ready, in the order of their burial.
    /// Returns how many there were.
    pub async fn kick(&self, count: u32) -> Result<u32, Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let (count, delayed) = (Some(count), false);
        let body = v1::KickMessagesRequest { project, queue, count, delayed, idempotency_key };
        Ok(call!(self, self.repeat, kick_messages, body)?.kicked)
    }

    /// Makes a buried or delayed message ready. Refused with `MessageUnavailable` for any other.
    pub async fn kick_message(&self, id: MessageId) -> Result<(), Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let message = id.to_string();
        let body = v1::KickMessageRequest { project, queue, message, idempotency_key };
        call!(self, self.repeat, kick_message, body).map(|_| ())
    }

    /// Stops deliveries for `duration`, or with `None` until [`resume`](Queue::resume). Posts and
    /// acks continue.
    pub async fn pause(&self, duration: Option<Duration>) -> Result<(), Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let duration_ms = duration.map(milliseconds);
        let body = v1::PauseQueueRequest { project, queue, duration_ms, idempotency_key };
        call!(self, self.repeat, pause_queue, body).map(|_| ())
    }

    /// Ends the queue's pause, if it has one.
    pub async fn resume(&self) -> Result<(), Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let body = v1::ResumeQueueRequest { project, queue, idempotency_key };
        call!(self, self.repeat, resume_queue, body).map(|_| ())
    }

    /// Returns the next `count` (1 to 100) available messages without reserving them.
    pub async fn peek(&self, count: u32) -> Result<Vec<Reserved>, Error> {
        self.peek_with_metadata(count).await.map(without_metadata)
    }

    /// As [`peek`](Queue::peek), with each message's attributes, times and dead-letter origin.
    pub async fn peek_with_metadata(
        &self,
        count: u32,
    ) -> Result<Vec<(Reserved, v1::MessageMetadata)>, Error> {
        let (project, queue) = (self.project.clone(), self.name.clone());
        let body = PeekMessagesRequest { project, queue, count, stale: false };
        let seen = call!(self, Repeat::Safe, peek_messages, body)?;
        seen.messages.into_iter().map(Reserved::read).collect()
    }

    /// The queue's settings and counts.
    pub async fn info(&self) -> Result<v1::Queue, Error> {
        let (project, queue) = (self.project.clone(), self.name.clone());
        call!(self, Repeat::Safe, get_queue, GetQueueRequest { project, queue, stale: false })
    }

    /// Creates the queue, or changes the given settings of it.
    pub async fn put(&self, settings: QueuePatch) -> Result<v1::Queue, Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let settings = Some(settings);
        let body = PutQueueRequest { project, queue, settings, idempotency_key };
        call!(self, self.repeat, put_queue, body)
    }

    /// Deletes every message, including reserved, delayed and buried ones.
    pub async fn clear(&self) -> Result<(), Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let body = ClearQueueRequest { project, queue, idempotency_key };
        call!(self, self.repeat, clear_queue, body).map(|_| ())
    }

    /// Deletes the queue and all of its messages. Requires the owner role.
    pub async fn delete(&self) -> Result<(), Error> {
        let (project, queue, idempotency_key) = self.names_and_key();
        let body = DeleteQueueRequest { project, queue, idempotency_key };
        call!(self, self.repeat, delete_queue, body).map(|_| ())
    }

    pub(crate) fn has_keys(&self) -> bool {
        self.repeat == Repeat::Safe
    }

    fn names_and_key(&self) -> (String, String, String) {
        let key = if self.has_keys() { new_key(self.shared.patience) } else { String::new() };
        (self.project.clone(), self.name.clone(), key)
    }
}

fn without_metadata(messages: Vec<(Reserved, v1::MessageMetadata)>) -> Vec<Reserved> {
    messages.into_iter().map(|(message, _)| message).collect()
}
