//! Whether floods are to blame for late parts, found by holding them lower for a while.
//!
//! Not here: what a flood is, what is late, the rates (`neighbors.rs`).
//! Invariant: a trial that halves neither how many parts are late nor how late they are on average ends after
//!   `TRIAL_ROUNDS` at its lowest rate. The pause before
//!   the next grows with each that fails, up to `VERDICT_ROUNDS`, and ends early when parts are twice as late.
//! Source: decision 0026.

use std::time::Duration;

/// Parts are counted in rounds of so many: fewer say nothing of a share.
const ROUND_PARTS: u32 = 64;
/// A trial is judged after so many rounds, and after each further one.
const TRIAL_ROUNDS: u32 = 4;
/// What trials have shown holds for so many at most: disks change.
const VERDICT_ROUNDS: u32 = 128;
/// The pause after the first that fails; each further one makes it so many times as long.
const PAUSE_ROUNDS_MIN: u32 = 2;
const PAUSE_TIMES: u32 = 4;
/// With fewer late parts than one in so many, there is too little to gain.
const LATE_ONE_IN: u32 = 64;
/// Beyond so many parts, older ones count half.
const TALLY_PARTS_MAX: u32 = 256;
/// How late a part is counts in these fractions of the time it had.
const LATENESS_STEPS: u128 = 16;
/// Up to twice that time: one stall is not to decide.
const LATENESS_MAX: u128 = 2 * LATENESS_STEPS;

#[derive(Clone, Copy, Default)]
struct Tally {
    parts: u32,
    late: u32,
    /// Of all of them together. Their number says little where many are late without any flood.
    lateness: u32,
}

impl Tally {
    /// Whether its parts are on average half as late as those of `other`, or less.
    fn halves(self, other: Tally) -> bool {
        2 * self.lateness * other.parts <= other.lateness * self.parts
    }

    /// Whether that is so, or half as many are late: a stall outweighs many that are a little late.
    fn is_better(self, other: Tally) -> bool {
        self.halves(other) || 2 * self.late * other.parts <= other.late * self.parts
    }
}

#[derive(Default)]
pub(crate) struct Trial {
    /// Since the last trial began or ended.
    tally: Tally,
    parts: u32,
    /// How it was before the trial that is under way.
    before: Option<Tally>,
    /// How it was in the last one, while that counts as failed.
    failed: Option<Tally>,
    /// For how many rounds it does. One failure says little: any stall of a disk makes one.
    pause_rounds: u32,
}

impl Trial {
    /// Whether floods may be held lower than is usual.
    pub fn is_on(&self) -> bool {
        self.before.is_some()
    }

    /// A part beside floods that are held as far as is usual, or as a trial allows, `took` so long. Up to `in_time`, which is
    /// above zero, is not late.
    pub fn count(&mut self, took: Duration, in_time: Duration) {
        let over = took.saturating_sub(in_time).as_nanos();
        let steps = (over * LATENESS_STEPS).div_ceil(in_time.as_nanos()).min(LATENESS_MAX) as u32;
        let Tally { parts, late, lateness } = &mut self.tally;
        if *parts >= TALLY_PARTS_MAX {
            (*parts, *late, *lateness) = (*parts / 2, *late / 2, *lateness / 2);
        }
        (*parts, *late, *lateness) = (*parts + 1, *late + u32::from(steps > 0), *lateness + steps);
        self.skip();
    }

    /// A part says nothing of the usual rate: another node has a trial. It is time for this one's all the same, so that they coincide.
    pub fn skip(&mut self) {
        self.parts = self.parts.wrapping_add(1);
        if self.parts.is_multiple_of(ROUND_PARTS) {
            self.judge();
        }
    }

    fn judge(&mut self) {
        let (now, rounds, pause_rounds) = (self.tally, self.parts / ROUND_PARTS, self.pause_rounds);
        let Some(before) = self.before else {
            let is_late = now.parts >= ROUND_PARTS / 2 && now.late * LATE_ONE_IN >= now.parts;
            self.failed.take_if(|failed| rounds >= pause_rounds || (is_late && failed.halves(now)));
            if self.failed.is_none() && is_late {
                *self = Trial { before: Some(now), pause_rounds, ..Trial::default() };
            }
            return;
        };
        if rounds >= TRIAL_ROUNDS && !now.is_better(before) {
            let pause_rounds = (PAUSE_TIMES * pause_rounds).clamp(PAUSE_ROUNDS_MIN, VERDICT_ROUNDS);
            *self = Trial { failed: Some(now), pause_rounds, ..Trial::default() };
        } else if rounds >= VERDICT_ROUNDS {
            *self = Trial::default();
        } else if rounds.is_multiple_of(2 * TRIAL_ROUNDS) {
            // It has helped for longer than luck lasts.
            self.pause_rounds /= PAUSE_TIMES;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The percentage of the time that a trial is on, where so many parts of a hundred are late without one and in one.
    fn percent_on(trial: &mut Trial, without: u32, within: u32) -> u32 {
        let on = (0..100_000).filter(|part| {
            let is_late = part * 37 % 100 < if trial.is_on() { within } else { without };
            trial.count(if is_late { 2 * MS } else { MS }, MS);
            trial.is_on()
        });
        on.count() as u32 / 1000
    }

    #[test]
    fn floods_stay_lower_only_where_that_halves_the_late_parts() {
        for (without, within, percent) in
            [(30, 5, 99), (30, 20, 3), (100, 100, 3), (2, 0, 99), (0, 0, 0)]
        {
            let on = percent_on(&mut Trial::default(), without, within);
            assert_eq!(on, percent, "{without} and {within} late");
        }
    }

    #[test]
    fn a_trial_helps_where_parts_stay_late_but_by_much_less() {
        for (without, within, goes_on) in [(8, 5, true), (8, 7, false), (400, 12, false)] {
            let mut trial = Trial::default();
            for _ in 0..6 * ROUND_PARTS {
                trial.count(MS * if trial.is_on() { within } else { without }, 4 * MS);
            }
            assert_eq!(trial.is_on(), goes_on, "{without} and {within} ms");
        }
    }

    #[test]
    fn one_stall_does_not_outweigh_many_parts_that_were_a_little_late() {
        let mut trial = Trial::default();
        for part in 0..20 * ROUND_PARTS {
            let ms = match trial.is_on() {
                false if part % 10 == 0 => 17,
                true if part % 200 == 0 => 500,
                _ => 1,
            };
            trial.count(ms * MS, 16 * MS);
            assert_eq!(trial.is_on(), part + 1 >= ROUND_PARTS, "at {part}");
        }
    }

    #[test]
    fn the_trial_of_another_node_is_joined_with_enough_parts_from_before_it() {
        for (counted, joins) in [(ROUND_PARTS / 2, true), (ROUND_PARTS / 2 - 1, false), (0, false)]
        {
            let mut trial = Trial::default();
            (0..counted).for_each(|_| trial.count(2 * MS, MS));
            (counted..ROUND_PARTS).for_each(|_| trial.skip());
            assert_eq!(trial.is_on(), joins, "{counted}");
        }
    }

    /// The rounds until a trial begins or ends, where parts take so many ms of the 4 that they have.
    fn rounds_to_change(trial: &mut Trial, ms: u32) -> u32 {
        let (was_on, mut parts) = (trial.is_on(), 0);
        while trial.is_on() == was_on {
            trial.count(ms * MS, 4 * MS);
            parts += 1;
        }
        parts / ROUND_PARTS
    }

    #[test]
    fn pauses_grow_while_trials_fail_and_are_short_again_after_one_that_helped() {
        let mut trial = Trial::default();
        let rounds = [(); 11].map(|()| rounds_to_change(&mut trial, 8));
        assert_eq!(rounds, [1, 4, 2, 4, 8, 4, 32, 4, 128, 4, 128]);
        (0..40 * ROUND_PARTS).for_each(|_| trial.count(MS, 4 * MS));
        // A stall ends it.
        assert!(trial.is_on() && rounds_to_change(&mut trial, 8) < 4);
        assert_eq!(rounds_to_change(&mut trial, 8), 2);
    }

    #[test]
    fn a_verdict_does_not_outlast_what_it_was_about() {
        let mut trial = Trial::default();
        assert_eq!(percent_on(&mut trial, 80, 20), 99);
        assert!(percent_on(&mut trial, 20, 20) < 12, "the disk has become uneven");
        assert!(percent_on(&mut trial, 80, 20) >= 98, "a worse flood is tried at once");
    }
}
