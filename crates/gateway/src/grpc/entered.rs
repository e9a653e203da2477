//! A call that was let in, on its way there and back: who asks, until when, what it holds.
//!
//! Not here: its body (`arriving.rs`).
//! Invariant: messages of an answer that was not taken whole are given back.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{self, Poll, ready};

use bessemer_service::Undo;
use bessemer_wire_core::operation::{Operation, Spec, Target};
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::arriving::HeldBytes;
use super::calls::OpenCall;
use super::rpcs::{Kind, Rpc};
use super::status::status;
use crate::listen::Closing;
use crate::pipeline::{Admitted, Context, Identity, Pipeline, releases_memory};
use crate::respond::{Refusal, log};

/// What gRPC clients accept in one message by default.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// A larger request stays counted while it waits, since its decoded form is still in memory.
const RELEASED_BYTES_MAX: usize = 4 << 10;

/// What the pipeline needs to know of a decoded request.
pub(super) struct Head<'a> {
    spec: &'static Spec,
    target: Target<'a>,
    idempotency_key: Option<String>,
    pub is_stale: bool,
    /// The request's size, if its operation releases that memory before it waits.
    released_bytes: Option<usize>,
}

impl Head<'_> {
    /// Takes the idempotency key out of `request`.
    pub fn of<O: Operation>(request: &mut O) -> Head<'_> {
        let spec = const { &O::SPEC };
        let key = request.idempotency_key().map(std::mem::take);
        Head {
            spec,
            idempotency_key: key.filter(|key| !key.is_empty()),
            is_stale: request.is_stale(),
            released_bytes: releases_memory(spec).then(|| request.encoded_len()),
            target: request.target(),
        }
    }
}

/// What a handler finds beside its request.
pub(super) struct Entered {
    pub pipeline: Arc<Pipeline>,
    pub closing: Closing,
    pub identity: Identity,
    pub rpc: &'static Rpc,
    pub deadline: Option<Instant>,
    pub bytes: Arc<HeldBytes>,
    /// Pieces of the answer that the connection took.
    pub taken: Arc<AtomicU64>,
    /// Guards an answer to come.
    undo: Mutex<Option<Undo>>,
    /// Whether being cut off leaves the outcome unknown.
    changes: AtomicBool,
}

impl Entered {
    pub fn new(
        pipeline: Arc<Pipeline>,
        closing: Closing,
        identity: Identity,
        rpc: &'static Rpc,
        deadline: Option<Instant>,
    ) -> Entered {
        Entered {
            bytes: Arc::new(HeldBytes::new(pipeline.bodies.clone(), rpc.kind)),
            pipeline,
            closing,
            identity,
            rpc,
            deadline,
            taken: Arc::default(),
            undo: Mutex::default(),
            changes: AtomicBool::new(matches!(rpc.kind, Kind::Change | Kind::Upload)),
        }
    }

    /// Keeps `undo` until the answer is taken; dropped before that, it gives the messages back.
    pub fn guard(&self, undo: Option<Undo>) {
        *lock(&self.undo) = undo;
    }

    pub fn take_undo(&self) -> Option<Undo> {
        lock(&self.undo).take()
    }

    /// Cut off, this call leaves nothing behind.
    pub fn undoes_itself(&self) {
        self.changes.store(false, Ordering::Relaxed);
    }

    /// From now on, being cut off leaves the outcome unknown.
    pub fn begins_change(&self) {
        self.changes.store(true, Ordering::Relaxed);
    }

    /// Whether ending the call now leaves its outcome unknown.
    pub fn changes(&self) -> bool {
        self.changes.load(Ordering::Relaxed)
    }

    pub fn deadline_over(&self) -> Refusal {
        Refusal::DeadlineOver { unknown: self.changes() }
    }

    /// Logs `refusal`, and returns the status that reports it.
    pub fn status(&self, refusal: &Refusal) -> Status {
        log(self.rpc.verb, refusal);
        status(refusal)
    }

    /// Authorizes a request, or the first frame of a stream. Its bytes were admitted as they arrived.
    fn admit(&self, spec: &'static Spec, target: Target<'_>) -> Result<Admitted<'_>, Refusal> {
        Ok(self.pipeline.authorize(&self.identity, spec, target)?.admit_counted())
    }

    /// The pipeline for a stream of requests, whose version was checked before its first frame.
    pub fn open<O: Operation>(&self, first: &O) -> Result<(), Refusal> {
        const { assert!(O::SPEC.streams_requests) };
        let admitted = self.admit(const { &O::SPEC }, first.target());
        admitted.map(drop).inspect_err(|refusal| self.count_denial(refusal))
    }

    /// For a stream whose status is in its trailers; other denials are counted with the response.
    pub fn count_denial(&self, refusal: &Refusal) {
        if refusal.is_forbidden() {
            self.pipeline.auth().denied();
        }
    }

    /// Takes a request through the pipeline up to its execution.
    pub async fn start(&self, head: Head<'_>) -> Result<Context, Refusal> {
        let admitted = self.admit(head.spec, head.target);
        if let Err(refusal) = &admitted {
            self.pipeline.audit_denial(&self.identity, head.spec, head.target, refusal).await;
        }
        let mut cx = admitted?.check_version().await?;
        cx.key = head.idempotency_key;
        cx.set_stale(head.is_stale);
        cx.response_bytes_max = Some(RESPONSE_BYTES_MAX);
        match head.released_bytes {
            None => {}
            Some(..=RELEASED_BYTES_MAX) => self.bytes.free(usize::MAX),
            Some(_) => {
                let bytes = self.bytes.clone();
                cx.release = Some(Box::new(move || bytes.free(usize::MAX)));
            }
        }
        Ok(cx)
    }
}

/// What `work` gives; `None` when `deadline` comes first.
pub(super) async fn by<T>(deadline: Option<Instant>, work: impl Future<Output = T>) -> Option<T> {
    match deadline {
        None => Some(work.await),
        Some(deadline) => timeout_at(deadline, work).await.ok(),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An answer's body: tells what of it was taken, and keeps the call open until its end.
pub(super) struct Answer {
    body: tonic::body::Body,
    undo: Option<Undo>,
    taken: Arc<AtomicU64>,
    /// Whether a piece was given since.
    given: bool,
    _call: OpenCall,
}

impl Answer {
    pub fn new(
        body: tonic::body::Body,
        undo: Option<Undo>,
        taken: Arc<AtomicU64>,
        call: OpenCall,
    ) -> Answer {
        Answer { body, undo, taken, given: false, _call: call }
    }
}

impl Body for Answer {
    type Data = Bytes;
    type Error = Status;

    /// Asked for the next piece only when the connection took the one before.
    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if std::mem::take(&mut this.given) {
            this.taken.fetch_add(1, Ordering::Relaxed);
        }
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        this.given = true;
        let whole = match &frame {
            None => true,
            Some(frame) => frame.as_ref().is_ok_and(Frame::is_trailers),
        };
        if whole && let Some(undo) = this.undo.take() {
            undo.delivered();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
