//! The stream of a consumer: deliveries out, what became of them in.
//!
//! One state machine, polled by the connection; `Holding` keeps reserved what the consumer has, also
//! while it does not read.
//! Invariants: one reserve is under way at a time, and only when the client may hold more; what the
//!   client settled is answered in its order, and before the stream ends; then the rest is free.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use bessemer_model::limits::{RESERVE_COUNT_MAX, WAIT_MAX};
use bessemer_model::{Failure, Millis, ProjectId, QueueName};
use bessemer_seam::BoxFuture;
use bessemer_service::{Delivery, Holding, Service, ServiceError, Settle};
use bessemer_wire_core::operation::Operation;
use bessemer_wire_core::v1::{self, ConsumeRequest, ConsumeResponse, SettleOutcome};
use tokio::time::Instant;
use tonic::codegen::tokio_stream::Stream;
use tonic::{Status, Streaming};

use super::ending::ending;
use super::entered::Entered;
use super::gate::Gate;
use super::in_flight::InFlight;
use super::inbound::Inbound;
use super::status::{class_of_error, problem};
use crate::handlers::metadata::shown_metadata;
use crate::metrics::Meter;
use crate::respond::Refusal;

/// Messages a client may hold at once.
const WINDOW_MAX: u32 = 1000;

/// Results of one frame's acks and releases.
type Settled = Vec<Result<(), Failure>>;

/// A stream's operations count like the requests that do the same.
struct Meters {
    reserves: Meter,
    acks: Meter,
    releases: Meter,
}

impl Meters {
    /// A frame counts once for its acks, which come first, and once for its releases. Each time, it
    /// has the status of its worst failure.
    fn record_frame(&self, settled: &Settled, ack_count: usize, started: Instant) {
        let ((acks, releases), took) = (settled.split_at(ack_count), started.elapsed());
        for (meter, results) in [(&self.acks, acks), (&self.releases, releases)] {
            if !results.is_empty() {
                let failures = results.iter().filter_map(|result| result.as_ref().err());
                meter.record(failures.map(|it| class_of_error(&it.clone().into())).max(), took);
            }
        }
    }
}

/// The deliveries to a consumer.
pub(super) struct Consuming {
    service: Arc<Service>,
    entered: Arc<Entered>,
    frames: Inbound<ConsumeRequest>,
    /// Begun by the first frame.
    opening: Option<BoxFuture<'static, Result<Holding, ServiceError>>>,
    holding: Option<Holding>,
    window: u32,
    /// With the time of its start.
    reserving: Option<(BoxFuture<'static, Result<Delivery, ServiceError>>, Instant)>,
    reserving_gate: Gate,
    settling: InFlight<Settled>,
    /// Pieces the connection had taken when the last deliveries were given to it.
    given_at: Option<u64>,
    meters: Arc<Meters>,
}

impl Consuming {
    pub fn new(entered: Arc<Entered>, frames: Streaming<ConsumeRequest>) -> Consuming {
        let meter = |spec| entered.pipeline.meter("grpc", &spec);
        let meters = Arc::new(Meters {
            reserves: meter(v1::ReserveMessagesRequest::SPEC),
            acks: meter(v1::AckMessagesRequest::SPEC),
            releases: meter(v1::ReleaseMessageRequest::SPEC),
        });
        Consuming {
            frames: Inbound::new(entered.clone(), frames),
            service: entered.pipeline.service.clone(),
            entered,
            opening: None,
            holding: None,
            window: 0,
            reserving: None,
            reserving_gate: Gate::new(),
            settling: InFlight::new(),
            given_at: None,
            meters,
        }
    }

    /// Takes frames as long as there are some and room for what they settle.
    fn read(&mut self, cx: &mut Context<'_>) {
        self.frames.watch(cx);
        while !self.frames.is_over() && self.settling.has_room() {
            if let Some(opening) = &mut self.opening {
                let Poll::Ready(opened) = opening.as_mut().poll(cx) else { return };
                self.opening = None;
                match opened {
                    Ok(holding) => self.holding = Some(holding),
                    Err(error) => {
                        let refusal = error.into();
                        self.entered.count_denial(&refusal);
                        self.frames.end(&refusal);
                    }
                }
                continue;
            }
            let Some(frame) = self.frames.next(cx) else { return };
            self.entered.bytes.free(self.entered.bytes.of_next());
            if let Err(refusal) = self.take(frame) {
                self.frames.end(&refusal);
            }
        }
    }

    fn take(&mut self, frame: ConsumeRequest) -> Result<(), Refusal> {
        if self.holding.is_none() {
            self.entered.open(&frame)?;
        }
        if let Some(window) = frame.window {
            if window > WINDOW_MAX {
                let why = format!("window is {window}; it must be 0 to {WINDOW_MAX}");
                return Err(Refusal::Bad(why));
            }
            self.window = window;
        }
        let ack_count = frame.acks.len();
        let acks = frame.acks.into_iter().map(|number| (number, Settle::Ack));
        let releases = frame.releases.into_iter().map(|release| {
            let delay = Millis(release.delay_ms);
            (release.number, Settle::Release { delay })
        });
        let settles: Vec<(u64, Settle)> = acks.chain(releases).collect();
        let names =
            !frame.project.is_empty() || !frame.queue.is_empty() || frame.timeout_ms.is_some();
        match &self.holding {
            Some(_) if names => {
                let why = "Only the first frame may set project, queue and timeout";
                Err(Refusal::Bad(why.to_owned()))
            }
            Some(holding) => {
                if !settles.is_empty() {
                    self.service.check_still_current(self.entered.identity.caller())?;
                    let (count, pipeline) = (settles.len(), self.entered.pipeline.clone());
                    let (meters, started) = (self.meters.clone(), Instant::now());
                    let settle = holding.settle(settles);
                    self.settling.push(Box::pin(async move {
                        let settled = pipeline.drain.in_time(pin!(settle)).await;
                        let settled = settled.unwrap_or_else(|| vec![Err(Failure::Unknown); count]);
                        meters.record_frame(&settled, ack_count, started);
                        settled
                    }));
                }
                Ok(())
            }
            None if !settles.is_empty() => {
                Err(Refusal::Bad("The first frame must not contain acks or releases".to_owned()))
            }
            None => {
                let (project, queue) = (ProjectId::new(frame.project), QueueName::new(frame.queue));
                let (caller, timeout) =
                    (self.entered.identity.caller().clone(), frame.timeout_ms.map(Millis));
                let service = self.service.clone();
                // A stream whose client does not read is not polled, and would not notice its end.
                let ending = ending(self.entered.clone());
                let allowed = Box::pin(async move { drop(ending.await) });
                let opening = service.hold(caller, project, queue, timeout, allowed);
                self.opening = Some(Box::pin(opening));
                Ok(())
            }
        }
    }

    /// Reserves as much as the client may hold more, and gives what came.
    fn deliver(&mut self, cx: &Context<'_>) -> Vec<v1::Delivery> {
        loop {
            let is_wanted = !self.frames.is_over() && self.window > 0;
            let Some(holding) = self.holding.as_ref().filter(|_| is_wanted) else {
                // Dropped before its outcome is known, a reserve is taken back.
                self.reserving = None;
                self.reserving_gate.open();
                return Vec::new();
            };
            let room = || (self.window as usize).saturating_sub(holding.count());
            let (reserve, started) = match &mut self.reserving {
                Some(reserving) => reserving,
                None => {
                    let count = room().min(RESERVE_COUNT_MAX as usize) as u32;
                    if count == 0 {
                        return Vec::new();
                    }
                    self.reserving.insert((holding.reserve(count, WAIT_MAX), Instant::now()))
                }
            };
            let polled = self.reserving_gate.poll(cx, |cx| reserve.as_mut().poll(cx));
            let Poll::Ready(reserved) = polled else { return Vec::new() };
            let failure = reserved.as_ref().err().map(class_of_error);
            self.meters.reserves.record(failure, started.elapsed());
            self.reserving = None;
            match reserved {
                Ok(mut delivery) => {
                    // The window may be narrower by now. A new reserve in its place could have overtaken this one.
                    delivery.truncate(room());
                    if !delivery.messages.is_empty() {
                        self.given_at = Some(self.entered.taken.load(Ordering::Relaxed));
                        return given(holding, delivery);
                    }
                }
                Err(error) => self.frames.end(&error.into()),
            }
        }
    }

    /// What the connection took reached the client, as far as can be known.
    fn note_heard(&mut self) {
        if let Some(holding) = &self.holding
            && let Some(given_at) = self.given_at
            && self.entered.taken.load(Ordering::Relaxed) > given_at
        {
            holding.heard();
            self.given_at = None;
        }
    }
}

fn given(holding: &Holding, mut delivery: Delivery) -> Vec<v1::Delivery> {
    let first = holding.take(&mut delivery);
    let messages = (first..).zip(delivery.messages);
    let give = |(number, message): (u64, bessemer_model::ReservedMessage)| v1::Delivery {
        number,
        id: message.id.0,
        body: message.body.unwrap_or_default().into(),
        reserved_count: message.reserved_count,
        metadata: Some(shown_metadata(message.metadata)),
    };
    messages.map(give).collect()
}

/// Results of settling, the same ones in a row as one.
fn outcomes(settled: Vec<Settled>) -> Vec<SettleOutcome> {
    let mut outcomes: Vec<SettleOutcome> = Vec::new();
    for result in settled.into_iter().flatten() {
        let problem = result.err().map(|failure| problem(&ServiceError::from(failure).into()));
        match outcomes.last_mut() {
            Some(last) if last.problem == problem => last.count += 1,
            Some(_) | None => outcomes.push(SettleOutcome { count: 1, problem }),
        }
    }
    outcomes
}

impl Stream for Consuming {
    type Item = Result<ConsumeResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        this.note_heard();
        this.read(cx);
        let outcomes = outcomes(this.settling.poll_done(cx));
        let deliveries = this.deliver(cx);
        if !outcomes.is_empty() || !deliveries.is_empty() {
            return Poll::Ready(Some(Ok(ConsumeResponse { deliveries, outcomes })));
        }
        if this.frames.is_over() && this.settling.is_empty() {
            // Gives back what is left.
            this.holding = None;
            return Poll::Ready(this.frames.last());
        }
        Poll::Pending
    }
}
