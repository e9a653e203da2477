//! Whether this machine can connect to the echo server, for one address. It does no I/O.
//!
//! The cluster moves an address from a holder whose path is broken to a standby whose path works.
//! Invariant: either is reported only after `SETTLE_TIME`, and withdrawn at the first contrary
//! result. So the start or end of an outage of the echo server never shows both at once.

use std::time::Duration;

/// Longer than the pause between two checks, their timeouts and a report together.
const SETTLE_TIME: Duration = Duration::from_secs(30);
/// A standby checks from the host, which says nothing about forwarding or the address itself. So a
/// machine that was a broken holder reports no working path for this long, doubled each time.
const HOLD_OFF: Duration = Duration::from_secs(3600);
const DOUBLINGS_MAX: u32 = 8;

#[derive(Default)]
pub(crate) struct Path {
    is_holder: bool,
    /// The first and the last of the consecutive checks that failed on a holder, or succeeded on a
    /// standby.
    streak: Option<(Duration, Duration)>,
    /// Claims that ended with a broken path, since it last worked on a holder.
    yields: u32,
    held_off_until: Duration,
}

impl Path {
    pub fn set_role(&mut self, is_holder: bool, now: Duration) {
        if is_holder == self.is_holder {
            return;
        }
        if self.is_broken() {
            self.held_off_until = now + HOLD_OFF * (1 << self.yields.min(DOUBLINGS_MAX));
            self.yields = self.yields.saturating_add(1);
        }
        (self.is_holder, self.streak) = (is_holder, None);
    }

    /// `has_connected` is `None` if the check could not be made.
    pub fn checked(&mut self, has_connected: Option<bool>, now: Duration) {
        let first = self.streak.map_or(now, |(first, _)| first);
        self.streak = (has_connected == Some(!self.is_holder)).then_some((first, now));
        if self.is_holder && has_connected == Some(true) {
            (self.yields, self.held_off_until) = (0, Duration::ZERO);
        }
    }

    fn is_settled(&self) -> bool {
        self.streak.is_some_and(|(first, last)| last >= first + SETTLE_TIME)
    }

    pub fn is_broken(&self) -> bool {
        self.is_holder && self.is_settled()
    }

    pub fn works(&self, now: Duration) -> bool {
        let is_fresh = self.streak.is_some_and(|(_, last)| now < last + SETTLE_TIME);
        !self.is_holder && self.is_settled() && is_fresh && now >= self.held_off_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn an_outage_for_all_never_shows_a_broken_holder_and_a_working_standby() {
        for (phase, length) in (0..20).flat_map(|phase| (1..120).map(move |it| (phase, it))) {
            let (mut holder, mut standby) = (Path::default(), Path::default());
            holder.set_role(true, Duration::ZERO);
            let mut was_broken = false;
            for secs in 0..300 {
                let (now, is_up) = (SECOND * secs, !(100..100 + length).contains(&secs));
                if secs % 15 == 0 {
                    holder.checked(Some(is_up), now);
                }
                if secs % 20 == phase {
                    standby.checked(Some(is_up), now);
                }
                was_broken |= holder.is_broken();
                assert!(!(holder.is_broken() && standby.works(now)), "{phase} {length} {secs}");
            }
            assert!(standby.works(SECOND * 300) && (was_broken || length < 45));
        }
    }

    #[test]
    fn a_machine_that_yielded_waits_longer_each_time() {
        let (mut path, mut now) = (Path::default(), Duration::ZERO);
        let waits = [false, false, false, true].map(|has_worked| {
            path.set_role(true, now);
            for has_connected in [has_worked, false, false] {
                now += SETTLE_TIME;
                path.checked(Some(has_connected), now);
            }
            assert!(path.is_broken());
            path.set_role(false, now);
            let since = now;
            while !path.works(now) {
                now += SECOND * 10;
                path.checked(Some(true), now);
            }
            now - since
        });
        assert_eq!(waits, [1, 2, 4, 1].map(|factor| HOLD_OFF * factor));
    }
}
