//! `emit`: buffers the items of a task's stream, and sends them in batches.
//!
//! Invariants: one request is in flight at a time; the buffer holds the latest items without holes,
//! so a request's offset tells the cluster how many were dropped before it.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use serde::Serialize;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::attempt::Attempt;
use super::project::PAUSE;
use super::steps::running_step;
use super::{Context, Failure, lock};
use crate::latest::{AppendStreamRequest, StreamItem};
use crate::{Error, Outcome};

const ITEM_BYTES_MAX: usize = 64 << 10;
/// This is about what a whole stream can store.
const BUFFER_BYTES_MAX: usize = 8 << 20;
const REQUEST_ITEMS_MAX: usize = 1000;
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The time between the starts of two requests, unless a flush is waiting.
const PERIOD: Duration = Duration::from_millis(100);
/// The length of one round of a request. Rounds are repeated for as long as the attempt runs.
const ROUND_TIMEOUT: Duration = Duration::from_secs(30);

/// The sending side of one attempt's stream. It allocates nothing before the first item.
#[derive(Default)]
pub(super) struct Emitter {
    buffer: Mutex<Buffer>,
    has_items: Notify,
    has_flush: Notify,
    has_sent: Notify,
}

#[derive(Default)]
struct Buffer {
    items: VecDeque<StreamItem>,
    /// The sum of `item_bytes` over `items`.
    bytes: usize,
    /// The number of items that the attempt has emitted, including dropped ones.
    emitted: u64,
    /// The number of items that the cluster has stored or marked as a gap.
    sent: u64,
    /// A flush waits until `sent` reaches this.
    flush_target: u64,
    /// Whether the cluster takes no further items of this attempt.
    is_closed: bool,
}

/// It includes the item's own size, so that tiny items are bounded too.
fn item_bytes(item: &StreamItem) -> usize {
    size_of::<StreamItem>() + item.value.len() + item.step.len()
}

impl Buffer {
    fn push(&mut self, item: StreamItem) {
        self.bytes += item_bytes(&item);
        self.emitted += 1;
        self.items.push_back(item);
        while self.bytes > BUFFER_BYTES_MAX {
            self.bytes -= self.items.pop_front().as_ref().map_or(0, item_bytes);
        }
    }

    /// Moves the oldest items into a request.
    fn take(&mut self) -> Option<AppendStreamRequest> {
        let (offset, mut bytes) = (self.emitted - self.items.len() as u64, 0);
        let fitting = self.items.iter().take(REQUEST_ITEMS_MAX).take_while(|item| {
            bytes += item_bytes(item);
            bytes <= REQUEST_BYTES_MAX
        });
        let count = fitting.count();
        let items: Vec<_> = self.items.drain(..count).collect();
        self.bytes -= items.iter().map(item_bytes).sum::<usize>();
        (count > 0).then(|| AppendStreamRequest::default().with_offset(offset).with_items(items))
    }

    fn has_sent(&self, count: u64) -> bool {
        self.is_closed || self.sent >= count
    }
}

impl Emitter {
    /// Waits until the cluster has the items that were emitted before this call.
    pub async fn flush(&self) {
        let target = lock(&self.buffer).emitted;
        loop {
            let has_sent = self.has_sent.notified();
            {
                let mut buffer = lock(&self.buffer);
                if buffer.has_sent(target) {
                    return;
                }
                buffer.flush_target = buffer.flush_target.max(target);
            }
            self.has_flush.notify_one();
            has_sent.await;
        }
    }

    /// Sends items for as long as it is polled.
    pub async fn send(&self, attempt: &Attempt) -> Infallible {
        loop {
            let Some(request) = lock(&self.buffer).take() else {
                self.has_items.notified().await;
                continue;
            };
            let next_start = Instant::now() + PERIOD;
            let sent = request.offset + request.items.len() as u64;
            // The box keeps the request's large future out of the attempts that never emit.
            let is_closed = Box::pin(append(attempt, request)).await.unwrap_or_else(|error| {
                let note = format!("Cannot emit, so the attempt's items are dropped: {error}\n");
                attempt.log(note.as_bytes());
                true
            });
            if is_closed {
                *lock(&self.buffer) = Buffer { is_closed, ..Buffer::default() };
            } else {
                lock(&self.buffer).sent = sent;
            }
            self.has_sent.notify_waiters();
            while !self.is_flushing()
                && timeout_at(next_start, self.has_flush.notified()).await.is_ok()
            {}
        }
    }

    fn is_flushing(&self) -> bool {
        let buffer = lock(&self.buffer);
        !buffer.has_sent(buffer.flush_target)
    }
}

/// Repeats the request until a node decides it, and returns whether the stream is closed.
async fn append(attempt: &Attempt, request: AppendStreamRequest) -> Result<bool, Error> {
    if let Some(job) = &attempt.eager {
        return Ok(job.append(request));
    }
    let project = attempt.project()?;
    let request = request.with_project(project.id()).with_task(attempt.task_id());
    let (client, mut is_reported) = (project.client().0.with_timeout(ROUND_TIMEOUT), false);
    loop {
        match client.call(request.clone()).await {
            Ok(response) => return Ok(response.closed),
            Err(error) if error.outcome == Outcome::Refused => return Err(error),
            Err(error) if !is_reported => {
                let note = format!("The stream's items are waiting for the cluster: {error}\n");
                attempt.log(note.as_bytes());
                is_reported = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}

impl<S> Context<S> {
    /// Appends `value` to the job's stream, which [`TaskHandle::stream`](super::TaskHandle::stream)
    /// reads. It never waits, and works from any thread until the attempt ends.
    ///
    /// The first item is sent at once, and later ones in batches, every 100 ms. All of them are
    /// stored before a step is saved, a wait begins, or the function's result or error is reported.
    /// If 8 MiB are waiting for the cluster, the oldest items are dropped. A job's stream stores
    /// about 8 MiB, and drops further items. Readers see a gap in both cases.
    /// Secrets are not masked.
    ///
    /// A new attempt replaces the job's items, except those of saved steps. An item belongs to a
    /// step if the step's own future, or one of its [`Context::blocking`] closures, emits it.
    ///
    /// It fails permanently, with the type `StreamError`, if `value` is not JSON of at most 64 KiB,
    /// or if the function runs a batch.
    pub fn emit<T: Serialize + ?Sized>(&self, value: &T) -> Result<(), Failure> {
        const KIND: &str = "StreamError";
        self.refuse_in_batch(KIND, "emit")?;
        let mut json = serde_json::to_string(value)
            .map_err(|error| Failure::fatal(KIND, format!("The item is not JSON: {error}")))?;
        if json.len() > ITEM_BYTES_MAX {
            let why = format!(
                "The item has {} bytes of JSON, and the limit is {ITEM_BYTES_MAX}. Emit it in \
                 parts",
                json.len()
            );
            return Err(Failure::fatal(KIND, why));
        }
        // The buffer's bound counts lengths, and serde reserves more.
        json.shrink_to_fit();
        let item = StreamItem::default().with_value(json);
        let item = item.with_step(running_step().unwrap_or_default());
        let emitter = &self.attempt.emitter;
        let mut buffer = lock(&emitter.buffer);
        if !buffer.is_closed {
            buffer.push(item);
            emitter.has_items.notify_one();
        }
        Ok(())
    }
}
