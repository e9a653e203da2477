//! The token bucket of a rate limit, in log time: a part of the rows of codes and keys.
//!
//! It stores tokens instead of a deadline, so that a changed rate applies at once.
//! A start needs one token, and is charged its whole cost, which can leave the bucket in debt. So no
//! cost is too high to start, and cheap tasks cannot keep an expensive one waiting.
//! Invariant: in any time T, the starts cost at most burst + rate * T, plus 1/2 if the burst is 1.
//! The last of them counts as 1 here.

use bessemer_model::Millis;
use bessemer_model::work::Rate;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// A cost of 1. A period that divides a day refills a whole number per millisecond.
pub const TOKEN: u64 = 86_400_000;
/// A bucket of one token is full at the moment that it allows a start, so the latency of each
/// assignment would lower the rate. A start that is at most this late counts as on time.
const LATENESS_MS_MAX: u64 = 100;
/// A debt is at most the refill of this time, so that a mistaken cost cannot close a limit for good.
pub const DEBT_MS_MAX: u64 = 86_400_000;
/// Set in the stored `used` if `surcharge` follows. Added by format 6.
const HAS_SURCHARGE: u64 = 1 << 63;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Bucket {
    /// What was missing from a full bucket at `at`, in units of which `TOKEN` make a token.
    used: u64,
    /// The time of the last start.
    at: Millis,
    /// The cost of the last start, less 1. Only such a start can have caused a debt.
    surcharge: u64,
}

fn capacity(rate: Rate) -> u64 {
    u64::from(rate.burst) * TOKEN
}

fn refill(rate: Rate, ms: u64) -> u64 {
    let units = u128::from(ms) * u128::from(u64::from(rate.count) * TOKEN);
    u64::try_from(units / u128::from(rate.period.0)).unwrap_or(u64::MAX)
}

impl Bucket {
    /// The burst or the rate may have been lowered since the last start.
    fn used(self, rate: Rate) -> u64 {
        let debt_max = if self.surcharge > 0 { refill(rate, DEBT_MS_MAX) } else { 0 };
        self.used.min(capacity(rate).saturating_add(debt_max)).min(HAS_SURCHARGE - 1)
    }

    /// The starts that are left at the level `used`, if each costs as much as the last one did.
    fn starts(self, rate: Rate, used: u64) -> u64 {
        (capacity(rate).saturating_sub(used) / TOKEN).div_ceil(self.surcharge.saturating_add(1))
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

    /// A lower bound of the starts that a bucket allows which is known not to be empty. With
    /// costs, it is an estimate.
    pub fn starts_min(self, rate: Rate) -> u64 {
        self.starts(rate, self.used(rate)).max(1)
    }

    /// The starts that it allows at `now`; any number without a rate. With costs, it is an estimate.
    pub fn starts_at(self, rate: Option<Rate>, now: Millis) -> u64 {
        let Some(rate) = rate else { return u64::MAX };
        let refilled = now.0.checked_sub(self.at.0).map_or(u64::MAX, |ms| refill(rate, ms));
        self.starts(rate, self.used(rate).saturating_sub(refilled))
    }

    /// Of two copies of a bucket, the one that was charged last. A start that lies after `now`
    /// is from before a clock rewind.
    pub fn or_later(self, other: Bucket, now: Millis) -> Bucket {
        std::cmp::max_by_key(other, self, |it| (it.used > 0, it.at <= now, it.at, it.used))
    }

    /// Counts a start, whose `cost` is at least 1.
    pub fn charge(&mut self, rate: Rate, cost: u64, now: Millis) {
        let refilled = now.0.checked_sub(self.at.0).map_or(u64::MAX, |ms| refill(rate, ms));
        let (used, mut credit) = (self.used(rate), 0);
        if rate.burst == 1 && used > 0 {
            credit = refill(rate, LATENESS_MS_MAX).min(TOKEN / 2);
        }
        let price = cost.saturating_mul(TOKEN);
        let used = match refilled <= used + credit {
            true => used.saturating_add(price) - refilled,
            false => price,
        };
        *self = Bucket { used, at: now, surcharge: cost - 1 };
        if self.surcharge > 0 {
            self.used = self.used(rate);
        }
    }

    pub fn put(self, writer: &mut Writer) {
        writer.var(if self.surcharge > 0 { self.used | HAS_SURCHARGE } else { self.used });
        writer.var(self.at.0);
        if self.surcharge > 0 {
            writer.var(self.surcharge);
        }
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Bucket, DecodeError> {
        let (used, at) = (reader.var()?, Millis(reader.var()?));
        if used & HAS_SURCHARGE == 0 {
            return Ok(Bucket { used, at, surcharge: 0 });
        }
        match reader.var()? {
            0 => Err(reader.malformed()),
            surcharge => Ok(Bucket { used: used & !HAS_SURCHARGE, at, surcharge }),
        }
    }
}
