//! The message traffic: four clients that post, reserve and ack, and record each request.
//!
//! They also send what the cluster must refuse or ignore: second acks, acks under a reservation
//! that has been replaced, and repeated posts.
//! Invariant: every reserve has an idempotency key and does not wait. The cluster never takes such
//! a reserve back, so one whose response was lost shows in `reserved_count`. The order checks
//! depend on that.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_connection::single::response_of;
use bessemer_history::event::{Answer, Got, Held, Op, Operation, QueueKind, QueueNumber, Uid};
use bessemer_model::{MessageId, Millis, NodeId, Rejection};
use bessemer_wire_core::operation::Routed;
use bessemer_wire_core::reflect::Object;
use bessemer_wire_core::v1::{
    AckMessagesRequest, GetQueueRequest, Handle, Message, NewMessage, PostMessagesRequest,
    ReleaseMessageRequest, ReserveMessagesRequest,
};

use crate::client::{Client, Refused, new_key};
use crate::state::Drill;

/// The queues by their numbers.
pub const QUEUES: [(&str, QueueKind); 2] =
    [("plain", QueueKind::Plain), ("keyed", QueueKind::Keyed)];
const CLIENTS: usize = 4;
/// A round posts 6 messages and can take 8, so a backlog shrinks at any latency.
const POSTS_PER_ROUND: usize = 3;
const MESSAGES_PER_POST: u64 = 2;
const RESERVES_PER_ROUND: usize = 2;
const MESSAGES_PER_RESERVE: u32 = 4;
const ORDERING_KEYS: u64 = 16;
const BODY_BYTES: usize = 256;
const RESERVATION: Millis = Millis::from_secs(5);

struct Shared {
    next_uid: Cell<Uid>,
    /// Clients that may still post.
    posting: Cell<usize>,
    /// Reservations that were given up, until their messages are delivered again.
    given_up: RefCell<BTreeMap<MessageId, Held>>,
}

/// Runs until the traffic has ended and both queues are empty.
pub async fn run(drill: &Drill<'_>) {
    let shared = Shared {
        next_uid: Cell::new(0),
        posting: Cell::new(CLIENTS),
        given_up: RefCell::default(),
    };
    let client = |number| {
        let client = Client::new(drill, number).finding_outages();
        Traffic { drill, shared: &shared, client, queue: number % QUEUES.len(), posts: 0 }.run()
    };
    let ((), (), (), ()) = tokio::join!(client(0), client(1), client(2), client(3));
    let mut record = drill.record.borrow_mut();
    record.drained_ns = Some(drill.now_ns());
    record.timeline.stop_finding_outages();
}

struct Traffic<'a> {
    drill: &'a Drill<'a>,
    shared: &'a Shared,
    client: Client<'a>,
    queue: QueueNumber,
    posts: u64,
}

impl Traffic<'_> {
    async fn run(mut self) {
        while self.drill.is_running() {
            for _ in 0..POSTS_PER_ROUND {
                self.post().await;
            }
            for _ in 0..RESERVES_PER_ROUND {
                self.consume().await;
            }
        }
        self.shared.posting.set(self.shared.posting.get() - 1);
        while self.consume().await > 0 || !self.is_drained().await {}
    }

    async fn is_drained(&mut self) -> bool {
        let (project, queue) = self.names();
        let request = GetQueueRequest { project, queue, stale: false };
        self.shared.posting.get() == 0
            && self.client.call(request).await.is_ok_and(|queue| queue.size == Some(0))
    }

    async fn post(&mut self) {
        let first = self.shared.next_uid.replace(self.shared.next_uid.get() + MESSAGES_PER_POST);
        let uids: Vec<Uid> = (first..first + MESSAGES_PER_POST).collect();
        self.posts += 1;
        let key = (QUEUES[self.queue].1 == QueueKind::Keyed).then_some(self.posts % ORDERING_KEYS);
        let message = |uid: &Uid| NewMessage {
            body: body(*uid).into_bytes().into(),
            ordering_key: key.map(|key| format!("key-{key}")),
            ..Default::default()
        };
        let ((project, queue), messages) = (self.names(), uids.iter().map(message).collect());
        let request = PostMessagesRequest { project, queue, messages, ..Default::default() };
        let op = Op::Post { queue: self.queue, uids, delay: Millis::ZERO, key, keyed: true };
        let idempotency_key = new_key();
        for is_repeat in [false, true] {
            if is_repeat && self.posts % 10 != 1 {
                break;
            }
            self.record(op.clone(), request.clone(), &idempotency_key, |response| {
                Some(Answer::Posted(
                    response.ids.iter().map(|id| id.parse().ok()).collect::<Option<_>>()?,
                ))
            })
            .await;
        }
        self.drill.record.borrow_mut().posted += MESSAGES_PER_POST;
    }

    /// Reserves once, and handles what it gets. Returns the number of messages.
    async fn consume(&mut self) -> usize {
        let (drill, (project, queue)) = (self.drill, self.names());
        let (count, timeout) = (MESSAGES_PER_RESERVE, RESERVATION);
        let request = ReserveMessagesRequest {
            project,
            queue,
            count: Some(count),
            timeout_ms: Some(timeout.0),
            ..Default::default()
        };
        let op = Op::Reserve { queue: self.queue, count, timeout, wait: Millis::ZERO };
        let key = new_key();
        let answer = self.record(op, request, &key, |response| {
            let gots = response.messages.iter().map(|message| delivered(drill, message));
            Some(Answer::Reserved(gots.collect::<Option<_>>()?))
        });
        let Answer::Reserved(gots) = answer.await else { return 0 };
        for got in &gots {
            self.handle(got).await;
        }
        gots.len()
    }

    async fn handle(&mut self, got: &Got) {
        let held = Held { queue: self.queue, message: got.message, reservation: got.reservation };
        let replaced = self.shared.given_up.borrow_mut().remove(&got.message);
        if let Some(replaced) = replaced {
            self.ack(replaced).await;
        }
        let has_time = self.drill.remaining() > Duration::from_millis(RESERVATION.0);
        match got.uid.filter(|_| got.reserved_count == 1) {
            Some(uid) if uid % 10 == 3 => {
                self.shared.given_up.borrow_mut().insert(got.message, held);
                self.release(held).await;
            }
            // The reservation expires, as if its consumer had died.
            Some(uid) if uid % 50 == 8 && has_time => {
                self.shared.given_up.borrow_mut().insert(got.message, held);
            }
            Some(uid) if uid % 10 == 6 => {
                self.ack(held).await;
                self.ack(held).await;
            }
            Some(_) | None => self.ack(held).await,
        }
    }

    async fn ack(&mut self, held: Held) {
        let (id, reservation_id) = (held.message.to_string(), Some(held.reservation.to_string()));
        let ((project, queue), messages) = (self.names(), vec![Handle { id, reservation_id }]);
        let request = AckMessagesRequest { project, queue, messages, ..Default::default() };
        let key = new_key();
        let answer =
            self.record(Op::Ack(held), request, &key, |it| Some(Answer::Acked(it.deleted)));
        if answer.await.is_success() {
            self.drill.record.borrow_mut().acked += 1;
        }
    }

    async fn release(&mut self, held: Held) {
        let (project, queue) = self.names();
        let request = ReleaseMessageRequest {
            project,
            queue,
            message: held.message.to_string(),
            reservation_id: held.reservation.to_string(),
            ..Default::default()
        };
        let op = Op::Release { held, delay: Millis::ZERO };
        self.record(op, request, &new_key(), |_| Some(Answer::Released)).await;
    }

    /// Sends `request` as one operation of the history, from its first attempt to its decision.
    /// `read` returns `None` for a response whose ids are malformed.
    async fn record<O: Routed<Response: Object>>(
        &mut self,
        op: Op,
        request: O,
        key: &str,
        read: impl FnOnce(O::Response) -> Option<Answer>,
    ) -> Answer {
        self.client.ready().await;
        let index = self.drill.record.borrow().operations.len();
        self.drill.record.borrow_mut().operations.push(in_flight(op.clone(), self.drill.now_ns()));
        let result = self.client.call_with(request, key, response_of::<O>).await;
        let answered_ns = self.drill.now_ns();
        let answer = match (result, op) {
            (Ok(response), _) => {
                read(response).unwrap_or_else(|| Answer::Nonsense("a malformed id".into()))
            }
            (Err(Refused::ReservationStale), Op::Ack(held) | Op::Release { held, .. }) => {
                Answer::Refused(Rejection::ReservationStale { message: held.message })
            }
            (Err(Refused::MessageMissing), Op::Ack(held) | Op::Release { held, .. }) => {
                Answer::Refused(Rejection::MessageMissing { message: held.message })
            }
            (Err(refused), _) => Answer::Nonsense(format!("{refused:?}")),
        };
        let operation = &mut self.drill.record.borrow_mut().operations[index];
        (operation.answered_ns, operation.answer) = (answered_ns, answer.clone());
        answer
    }

    fn names(&self) -> (String, String) {
        (self.drill.project.clone(), QUEUES[self.queue].0.to_owned())
    }
}

/// An operation that may be applied at any time from now on, and at any log time.
pub fn in_flight(op: Op, called_ns: u64) -> Operation {
    Operation {
        node: NodeId(0),
        token: None,
        called_ns,
        answered_ns: u64::MAX,
        log_low: Millis::ZERO,
        log_high: Millis(u64::MAX),
        op,
        answer: Answer::Unknown,
    }
}

/// Reads a delivered message, and notes when it was posted.
fn delivered(drill: &Drill<'_>, message: &Message) -> Option<Got> {
    let got = Got {
        message: message.id.parse().ok()?,
        uid: message.body.as_deref().and_then(uid_of),
        reserved_count: message.reserved_count,
        reservation: message.reservation_id.as_ref()?.parse().ok()?,
    };
    let posted_at_ms = message.metadata.as_ref().and_then(|metadata| metadata.posted_at_ms);
    if let Some((uid, at_ms)) = got.uid.zip(posted_at_ms) {
        drill.record.borrow_mut().posted_at.insert(got.message, (uid, Millis(at_ms)));
    }
    Some(got)
}

/// The uid, repeated, so that damage to any byte shows.
fn body(uid: Uid) -> String {
    format!("{uid} ").chars().cycle().take(BODY_BYTES).collect()
}

fn uid_of(bytes: &[u8]) -> Option<Uid> {
    let text = std::str::from_utf8(bytes).ok()?;
    text.split(' ').next()?.parse().ok().filter(|uid| body(*uid) == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_body_has_a_uid() {
        let intact = body(4711).into_bytes();
        assert_eq!(uid_of(&intact), Some(4711));
        assert_eq!(uid_of(&intact[..BODY_BYTES - 1]), None);
        for at in 0..BODY_BYTES {
            let mut damaged = intact.clone();
            damaged[at] ^= 1;
            assert_eq!(uid_of(&damaged), None, "byte {at}");
        }
    }
}
