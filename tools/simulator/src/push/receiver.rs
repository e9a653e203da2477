//! The HTTP subscribers, as one node's `Outbound`.
//!
//! The seed decides how many requests for a message each subscriber fails before it accepts one, and
//! how: with an error status, with `Retry-After`, by a reset, by hanging, or with a 202 that it never
//! acknowledges. Subscribers are outside the cluster, so an ack follows a 202 even if the node dies.

use std::time::Duration;

use bessemer_model::push::AttemptResult;
use bessemer_model::{Handle, Millis, QueueName};
use bessemer_seam::BoxFuture;
use bessemer_seam::outbound::{Outbound, OutboundRequest};
use bessemer_service::Caller;

use super::history::Request;
use super::{Ledger, is_trace_of, notify, push_project, uid_in_body};
use crate::doors::Doors;
use crate::node::PATIENCE;
use crate::runtime::{Life, Sim};
use crate::seed::Rng;

/// Failures before a success. From 3 on they need a redrive, and the last is never enough.
const FAILURES: [usize; 12] = [0, 0, 0, 0, 0, 0, 1, 1, 2, 3, 4, usize::MAX];

/// This subscriber has `delivered_on_202`, and never acknowledges.
pub(super) const ANSWERS_202: &str = "b";

pub(super) fn url(subscriber: &str) -> String {
    format!("http://{subscriber}.test/push")
}

#[derive(Clone)]
pub struct Receivers {
    pub sim: Sim,
    /// Of the node that sends.
    pub life: Life,
    pub doors: Doors,
    pub ledger: Ledger,
}

/// A request that was recorded.
struct Arrival {
    place: usize,
    fails: bool,
    delivered_on_202: bool,
    queue: QueueName,
    handle: Handle,
    rng: Rng,
}

impl Outbound for Receivers {
    fn post(&self, request: OutboundRequest) -> BoxFuture<'_, AttemptResult> {
        Box::pin(async move {
            if let Some(result) = notify::receive(self, &request).await {
                return result;
            }
            let Some(mut arrival) = self.arrive(&request) else {
                self.ledger.blame(format!("{} got the headers {:?}", request.url, request.headers));
                return response(400, None);
            };
            let latency = Duration::from_millis(arrival.rng.below(40));
            self.sim.sleep_of(self.life, latency).await;
            match (arrival.fails, arrival.rng.below(6)) {
                (true, 0) => {
                    self.ledger.count("pushes that hung");
                    self.sim.sleep_of(self.life, request.timeout.saturating_sub(latency)).await;
                    AttemptResult::NoResponse { detail: "timeout".into() }
                }
                (true, 1) => AttemptResult::NoResponse { detail: "connection reset".into() },
                (true, 2) => {
                    self.ledger.count("pushes answered with Retry-After");
                    response(*arrival.rng.pick(&[429, 500, 503]), Some(Millis(1_000)))
                }
                (true, 3) if !arrival.delivered_on_202 => response(202, None),
                (true, _) => response(*arrival.rng.pick(&[302, 404, 500]), None),
                (false, _) if arrival.delivered_on_202 => {
                    self.ledger.count("pushes delivered by a 202");
                    self.accept(arrival.place);
                    response(202, None)
                }
                (false, 0) => {
                    self.sim.spawn(Life::HARNESS, self.clone().acknowledge(arrival));
                    response(202, None)
                }
                (false, _) => {
                    self.accept(arrival.place);
                    response(*arrival.rng.pick(&[200, 204]), None)
                }
            }
        })
    }
}

pub(super) fn response(status: u16, retry_after: Option<Millis>) -> AttemptResult {
    AttemptResult::Response { status, retry_after, detail: "".into() }
}

impl Receivers {
    fn now_ns(&self) -> u64 {
        self.sim.now().as_nanos() as u64
    }

    /// `None` if a header is missing or does not fit the URL.
    fn arrive(&self, request: &OutboundRequest) -> Option<Arrival> {
        let name =
            request.header("Iron-Subscriber-Name").filter(|name| url(name) == *request.url)?;
        let id = request.header("Iron-Message-Id")?.parse().ok()?;
        let reservation = request.header("Iron-Reservation-Id")?.parse().ok()?;
        let queue = QueueName::new(request.header("Bessemer-Queue")?);
        let attribute = request.header("Bessemer-Attribute-uid").and_then(|uid| uid.parse().ok());
        let uid = uid_in_body(&request.body, "").filter(|uid| attribute == Some(*uid));
        let uid = uid.filter(|uid| is_trace_of(*uid, request.header("traceparent")));
        self.sim.note(format_args!("push of {uid:?} to {name} under {reservation}"));

        let entries = &mut *self.ledger.lock();
        let delivered_on_202 = name == ANSWERS_202;
        let webhook_id = request.header("webhook-id").map(str::to_owned);
        let (seed, requests) = (entries.seed?, &mut entries.history.requests);
        let delivery = u64::from(crc32c::crc32c(name.as_bytes())) << 32 ^ uid.unwrap_or_default();
        let failures = *Rng::new(seed ^ delivery).pick(&FAILURES);
        let earlier =
            requests.iter().filter(|one| one.uid == uid && one.subscriber == name).count();
        let (place, arrived_ns) = (requests.len(), self.now_ns());
        requests.push(Request {
            subscriber: name.into(),
            uid,
            id,
            webhook_id,
            arrived_ns,
            accepted_ns: None,
        });
        let handle = Handle { message: id, reservation: Some(reservation) };
        let rng = Rng::new(seed ^ arrived_ns ^ (place as u64) << 48);
        Some(Arrival { place, fails: earlier < failures, delivered_on_202, queue, handle, rng })
    }

    fn accept(&self, place: usize) {
        self.ledger.lock().history.requests[place].accepted_ns = Some(self.now_ns());
    }

    /// Sends one ack: before the node has reported the 202, in time, or too late.
    async fn acknowledge(self, Arrival { place, queue, handle, mut rng, .. }: Arrival) {
        let ms_max = *rng.pick(&[1, 80, 80, 1_500]);
        self.sim.sleep(Duration::from_millis(rng.below(ms_max))).await;
        let Some(door) = self.doors.door(self.doors.any(&mut rng)) else { return };
        self.accept(place);
        let acked = self.doors.call(door, PATIENCE, |node| {
            Box::pin(async move {
                node.service().ack(Caller::admin(), &push_project(), queue, handle, None).await
            })
        });
        if let Some(Ok(())) = acked.await {
            self.ledger.count("pushes acknowledged after a 202");
        }
    }
}
