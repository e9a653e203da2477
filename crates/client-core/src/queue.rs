//! A handle to one queue, and how its calls are retried.

use std::sync::Arc;
use std::time::Duration;

use bessemer_wire_core::operation::{Admission, Unary};
use bessemer_wire_core::v1::{self, GetQueueRequest, PutQueueRequest, QueuePatch};
use tonic::Request;

use crate::client::{Repeat, Shared, new_key};
use crate::error::Error;
use crate::operations::unary;

/// A handle to a queue. Cheap to clone. Writes carry idempotency keys, so retries are safe.
#[derive(Clone)]
pub struct Queue {
    pub(crate) shared: Arc<Shared>,
    pub(crate) project: String,
    pub(crate) name: String,
    /// `Safe` as long as changes have keys.
    pub(crate) repeat: Repeat,
}

impl Queue {
    /// Disables idempotency keys on this handle. A write with an unknown outcome then returns an
    /// error instead of being retried.
    pub fn without_keys(mut self) -> Queue {
        self.repeat = Repeat::Unsafe;
        self
    }

    /// The project and the queue's name.
    pub fn names(&self) -> (String, String) {
        (self.project.clone(), self.name.clone())
    }

    /// Sends `request`, with a new idempotency key if it accepts one and keys are enabled. Only
    /// reads and requests with a key are retried after an unknown outcome.
    pub async fn call<O: Unary>(&self, mut request: O) -> Result<O::Response, Error> {
        let repeat = match request.idempotency_key() {
            Some(key) if self.has_keys() => {
                *key = new_key(self.shared.patience);
                Repeat::Safe
            }
            _ if O::SPEC.admission == Admission::Query => Repeat::Safe,
            _ => Repeat::Unsafe,
        };
        self.shared.call(self.shared.patience, repeat, request, unary).await
    }

    /// Sends a request that is safe to repeat without a key. `build` creates it for each attempt,
    /// and `wait` is added to the client's timeout.
    pub async fn call_repeatable<O: Unary>(
        &self,
        wait: Duration,
        build: impl Fn() -> O,
    ) -> Result<O::Response, Error> {
        let send = |channel, request: Request<()>| unary(channel, request.map(|()| build()));
        self.shared.call(self.shared.patience + wait, Repeat::Safe, (), send).await
    }

    /// The queue's settings and counts.
    pub async fn info(&self) -> Result<v1::Queue, Error> {
        let (project, queue) = self.names();
        self.call(GetQueueRequest { project, queue, ..Default::default() }).await
    }

    /// Creates the queue, or changes the given settings of it.
    pub async fn put(&self, settings: QueuePatch) -> Result<v1::Queue, Error> {
        let (project, queue) = self.names();
        let settings = Some(settings);
        self.call(PutQueueRequest { project, queue, settings, ..Default::default() }).await
    }

    pub(crate) fn has_keys(&self) -> bool {
        self.repeat == Repeat::Safe
    }
}
