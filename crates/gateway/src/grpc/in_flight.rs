//! What a stream has under way: begun in order, answered in order.

use std::collections::VecDeque;
use std::task::{Context, Poll};

use bessemer_seam::BoxFuture;

use super::gate::Gate;

/// Frames under way in one stream; the next waits in the connection.
const FRAMES_MAX: usize = 32;

/// At most `FRAMES_MAX` futures. Each is first polled before those behind it.
pub(super) struct InFlight<T> {
    places: VecDeque<Place<T>>,
    gate: Gate,
}

enum Place<T> {
    Waiting(BoxFuture<'static, T>),
    /// Done before one that stands in front of it.
    Done(T),
}

impl<T> InFlight<T> {
    pub fn new() -> InFlight<T> {
        InFlight { places: VecDeque::new(), gate: Gate::new() }
    }

    pub fn has_room(&self) -> bool {
        self.places.len() < FRAMES_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Adds one; there must be room.
    pub fn push(&mut self, waiting: BoxFuture<'static, T>) {
        assert!(self.has_room(), "who pushes looks first");
        self.places.push_back(Place::Waiting(waiting));
        self.gate.open();
    }

    /// Lets all go on. Takes those that are done and have nobody waiting in front of them.
    pub fn poll_done(&mut self, cx: &Context<'_>) -> Vec<T> {
        if self.places.is_empty() {
            return Vec::new();
        }
        // Each that is not done wakes it by itself.
        let _: Poll<()> = self.gate.poll(cx, |cx| {
            for place in &mut self.places {
                if let Place::Waiting(waiting) = place
                    && let Poll::Ready(done) = waiting.as_mut().poll(cx)
                {
                    *place = Place::Done(done);
                }
            }
            Poll::Pending
        });
        let mut done = Vec::new();
        while let Some(place) = self.places.pop_front() {
            match place {
                Place::Done(one) => done.push(one),
                Place::Waiting(_) => {
                    self.places.push_front(place);
                    break;
                }
            }
        }
        done
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn answers_keep_the_order_and_come_together() {
        let cx = Context::from_waker(Waker::noop());
        let mut in_flight = InFlight::new();
        let mut senders: Vec<oneshot::Sender<u32>> = Vec::new();
        while in_flight.has_room() {
            let (sender, receiver) = oneshot::channel();
            senders.push(sender);
            in_flight.push(Box::pin(async move { receiver.await.expect("sent") }));
        }
        assert_eq!(senders.len(), FRAMES_MAX);
        assert!(in_flight.poll_done(&cx).is_empty());
        senders.remove(1).send(1).expect("awaited");
        assert!(in_flight.poll_done(&cx).is_empty(), "the first is not done");
        senders.remove(0).send(0).expect("awaited");
        assert_eq!(in_flight.poll_done(&cx), [0, 1]);
        assert!(in_flight.has_room() && !in_flight.is_empty());
    }
}
