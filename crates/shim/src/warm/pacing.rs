//! Paces the delivery of shared attempts around those that run at most once.
//!
//! A crash fails each such attempt that the process has received and not answered. So an event
//! first waits briefly for the answer to the previous one, and then until the process responds to a
//! `ping`. Until then its attempt is known not to have begun, and can move to another process.
//! Invariants: two consecutive ordinary attempts never wait; over time, the waits for answers take
//! at most `WAIT_PER_ATTEMPT` for each attempt, so long attempts still run concurrently.

use std::time::{Duration, Instant};

const WAIT_PER_ATTEMPT: Duration = Duration::from_millis(1);
/// Unused waiting time accumulates up to this, so a short attempt may be slow now and then.
const CREDIT_MAX: Duration = Duration::from_millis(200);

/// What to do about the next attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Turn {
    Deliver,
    Ping,
    /// Until the process sends a frame, or at most until this time.
    Wait(Option<Instant>),
}

/// The attempt that was delivered last, while it runs.
struct Previous {
    since: Instant,
    at_most_once: bool,
}

pub(super) struct Pacer {
    pub answers_pings: bool,
    previous: Option<Previous>,
    credit: Duration,
    /// Set while the next attempt waits for the answer to `previous`.
    waiting_since: Option<Instant>,
    is_pinged: bool,
    /// A `pong` has arrived since the last `turn` or `restart`.
    has_pong: bool,
}

impl Pacer {
    pub fn new() -> Pacer {
        Pacer {
            answers_pings: false,
            previous: None,
            credit: CREDIT_MAX,
            waiting_since: None,
            is_pinged: false,
            has_pong: false,
        }
    }

    /// Decides for the oldest queued attempt. The caller must do what it returns.
    pub fn turn(&mut self, now: Instant, at_most_once: bool, has_running: bool) -> Turn {
        let has_pong = std::mem::take(&mut self.has_pong);
        if at_most_once || self.previous.as_ref().is_some_and(|it| it.at_most_once) {
            let until = self.previous.as_ref().map(|previous| previous.since + self.credit / 2);
            if until.is_some_and(|until| now < until) {
                self.waiting_since.get_or_insert(now);
                return Turn::Wait(until);
            }
            let waited = self.waiting_since.take().map_or(Duration::ZERO, |since| now - since);
            // A late wake-up of the guard is not the previous attempt's doing.
            self.credit -= waited.min(self.credit / 2);
            if has_running && self.answers_pings && !has_pong {
                let was_pinged = std::mem::replace(&mut self.is_pinged, true);
                return if was_pinged { Turn::Wait(None) } else { Turn::Ping };
            }
            self.credit = CREDIT_MAX.min(self.credit + WAIT_PER_ATTEMPT);
        }
        (self.previous, self.waiting_since) = (Some(Previous { since: now, at_most_once }), None);
        self.is_pinged = false;
        Turn::Deliver
    }

    /// The queue was empty, so an earlier `pong` is stale.
    pub fn restart(&mut self) {
        (self.has_pong, self.waiting_since) = (false, None);
    }

    pub fn note_pong(&mut self) {
        self.has_pong = std::mem::take(&mut self.is_pinged);
    }

    /// The attempt that was delivered last has ended.
    pub fn note_end(&mut self) {
        self.previous = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pacer() -> Pacer {
        Pacer { answers_pings: true, ..Pacer::new() }
    }

    #[test]
    fn ordinary_attempts_never_wait() {
        let (mut pacer, now) = (pacer(), Instant::now());
        (0..100).for_each(|_| assert_eq!(pacer.turn(now, false, true), Turn::Deliver));
    }

    #[test]
    fn short_attempts_run_in_turn_however_long_the_burst_is() {
        let (mut pacer, mut now) = (pacer(), Instant::now());
        for index in 0..10_000 {
            assert_eq!(pacer.turn(now, true, false), Turn::Deliver);
            let Turn::Wait(Some(until)) = pacer.turn(now, false, true) else { panic!("{index}") };
            now += Duration::from_micros(if index % 100 == 0 { 30_000 } else { 500 });
            assert!(now < until, "{index}");
            pacer.note_end();
        }
    }

    #[test]
    fn a_blocked_process_gets_no_event_and_a_pong_allows_one() {
        let (mut pacer, now) = (pacer(), Instant::now());
        assert_eq!(pacer.turn(now, false, false), Turn::Deliver);
        let now = now + CREDIT_MAX;
        assert_eq!([0, 1].map(|_| pacer.turn(now, true, true)), [Turn::Ping, Turn::Wait(None)]);
        pacer.note_pong();
        assert_eq!(pacer.turn(now, true, true), Turn::Deliver);
        assert_eq!(pacer.turn(now + CREDIT_MAX, true, true), Turn::Ping);
        pacer.note_pong();
        pacer.restart();
        assert_eq!(pacer.turn(now + CREDIT_MAX, true, true), Turn::Ping);
    }

    #[test]
    fn long_attempts_delay_each_other_by_a_bounded_time() {
        let (mut pacer, start) = (Pacer::new(), Instant::now());
        let mut now = start;
        for _ in 0..1_000 {
            while let Turn::Wait(until) = pacer.turn(now, true, true) {
                now = until.expect("this process gets no pings");
            }
        }
        assert!(now - start <= CREDIT_MAX + 1_000 * WAIT_PER_ATTEMPT);
    }
}
