//! The token bucket of a rate limit, in log time: a part of the rows of codes and keys.
//!
//! It stores tokens instead of a deadline, so that a changed rate applies at once.
//! Invariant: starts in any time T <= burst + rate * T, plus 1/2 if the burst is 1.

use bessemer_model::Millis;
use bessemer_model::work::Rate;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// The cost of one start. A period that divides a day refills a whole number per millisecond.
const TOKEN: u64 = 86_400_000;
/// A bucket of one token is full at the moment that it allows a start, so the latency of each
/// assignment would lower the rate. A start that is at most this late counts as on time.
const LATENESS_MS_MAX: u64 = 100;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Bucket {
    /// What was missing from a full bucket at `at`, in units of which `TOKEN` make a start.
    used: u64,
    /// The time of the last start.
    at: Millis,
}

fn capacity(rate: Rate) -> u64 {
    u64::from(rate.burst) * TOKEN
}

fn refill(rate: Rate, ms: u64) -> u64 {
    let units = u128::from(ms) * u128::from(u64::from(rate.count) * TOKEN);
    u64::try_from(units / u128::from(rate.period.0)).unwrap_or(u64::MAX)
}

impl Bucket {
    /// The burst may have been lowered since the last start.
    fn used(self, rate: Rate) -> u64 {
        self.used.min(capacity(rate))
    }

    /// When `used` will have fallen to `level`; `None` if it has, or the clock was rewound.
    fn falls_to(self, level: u64, rate: Rate, now: Millis) -> Option<Millis> {
        let excess = u128::from(self.used(rate).saturating_sub(level)) * u128::from(rate.period.0);
        let ms = excess.div_ceil(u128::from(u64::from(rate.count) * TOKEN));
        Some(self.at.after(Millis(ms as u64))).filter(|due| (self.at..*due).contains(&now))
    }

    /// When the next start is allowed; `None` if that is now.
    pub fn empty_until(self, rate: Rate, now: Millis) -> Option<Millis> {
        self.falls_to(capacity(rate) - TOKEN, rate, now)
    }

    /// When it can be forgotten; `None` if that is now.
    pub fn full_at(self, rate: Rate, now: Millis) -> Option<Millis> {
        self.falls_to(0, rate, now)
    }

    /// A lower bound of the starts that a bucket allows which is known not to be empty.
    pub fn starts_min(self, rate: Rate) -> u64 {
        ((capacity(rate) - self.used(rate)) / TOKEN).max(1)
    }

    /// The starts that it allows at `now`; any number without a rate.
    pub fn starts_at(self, rate: Option<Rate>, now: Millis) -> u64 {
        let Some(rate) = rate else { return u64::MAX };
        let refilled = now.0.checked_sub(self.at.0).map_or(u64::MAX, |ms| refill(rate, ms));
        (capacity(rate) - self.used(rate).saturating_sub(refilled)) / TOKEN
    }

    /// Counts a start.
    pub fn charge(&mut self, rate: Rate, now: Millis) {
        let refilled = now.0.checked_sub(self.at.0).map_or(u64::MAX, |ms| refill(rate, ms));
        let (used, mut credit) = (self.used(rate), 0);
        if rate.burst == 1 && used > 0 {
            credit = refill(rate, LATENESS_MS_MAX).min(TOKEN / 2);
        }
        let used = if refilled <= used + credit { used + TOKEN - refilled } else { TOKEN };
        *self = Bucket { used, at: now };
    }

    pub fn put(self, writer: &mut Writer) {
        writer.var(self.used);
        writer.var(self.at.0);
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Bucket, DecodeError> {
        Ok(Bucket { used: reader.var()?, at: Millis(reader.var()?) })
    }
}
