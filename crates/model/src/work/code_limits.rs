//! Limits on the task starts of a code package. They need cluster version 3.

use std::fmt;
use std::str::FromStr;

use crate::limits::{
    START_BURST_REFILL_MAX, START_RATE_COUNT_MAX, START_RATE_COUNT_V5_MAX, START_RATE_PERIOD_MAX,
};
use crate::units::Millis;

/// The units of a period, in milliseconds, longest first.
const UNITS: [(char, u64); 4] = [('d', 86_400_000), ('h', 3_600_000), ('m', 60_000), ('s', 1_000)];
/// The default burst is the starts of this many milliseconds.
const BURST_MS: u64 = 100;

/// A token bucket that holds `burst` tokens, and gains `count` per `period`. A start takes one token,
/// or its `Cost`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rate {
    /// 1..=`START_RATE_COUNT_MAX`.
    pub count: u32,
    /// Whole seconds, up to `START_RATE_PERIOD_MAX`.
    pub period: Millis,
    /// At least 1, and at most the starts of `START_BURST_REFILL_MAX`.
    pub burst: u32,
}

impl Rate {
    /// With the default burst.
    pub fn new(count: u32, period: Millis) -> Rate {
        let burst = u64::from(count) * BURST_MS / period.0.max(BURST_MS);
        Rate { count, period, burst: (burst as u32).max(1) }
    }

    pub fn needs_version_6(self) -> bool {
        self.count > START_RATE_COUNT_V5_MAX
    }

    fn check(self) -> Result<(), String> {
        let Rate { count, period, burst } = self;
        if !(1..=START_RATE_COUNT_MAX).contains(&count) {
            return Err(format!("The count of a rate must be 1 to {START_RATE_COUNT_MAX}"));
        }
        if !(1..=START_RATE_PERIOD_MAX.0).contains(&period.0) || !period.0.is_multiple_of(1_000) {
            return Err("The period of a rate must be 1 second to 1 day, in whole seconds".into());
        }
        let burst_max = u64::from(count) * START_BURST_REFILL_MAX.0 / period.0;
        if !(1..=burst_max).contains(&burst.into()) {
            return Err(format!("The burst of the rate {self} must be 1 to {burst_max}"));
        }
        Ok(())
    }
}

/// Reads `100/s` or `20/15m`, with the default burst.
impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Rate, String> {
        let parse = || {
            let (count, period) = text.split_once('/')?;
            let (length, unit_ms) =
                UNITS.iter().find_map(|(unit, ms)| Some((period.strip_suffix(*unit)?, ms)))?;
            let length: u32 = if length.is_empty() { 1 } else { length.parse().ok()? };
            Some(Rate::new(count.parse().ok()?, Millis(u64::from(length) * unit_ms)))
        };
        let rate = parse()
            .ok_or("A rate is a whole number per s, m, h or d, such as 100/s, 5/m or 20/15m")?;
        rate.check().map(|()| rate)
    }
}

/// Without the burst.
impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, period) = (self.count, self.period.0);
        match UNITS.into_iter().find(|(_, ms)| period.is_multiple_of(*ms)) {
            Some((unit, ms)) if period == ms => write!(f, "{count}/{unit}"),
            Some((unit, ms)) => write!(f, "{count}/{}{unit}", period / ms),
            None => write!(f, "{count}/{period}ms"),
        }
    }
}

/// The limits that belong to a code package instead of a revision. `None` is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CodeLimits {
    /// Tasks with the same key that runners hold at once; at least 1.
    pub key_concurrency: Option<u32>,
    /// Starts of all tasks.
    pub rate: Option<Rate>,
    /// Starts of tasks with the same key.
    pub key_rate: Option<Rate>,
}

/// A change of limits. `None` keeps a limit, and `Some(None)` removes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LimitsPatch {
    /// Replaces `CodeSettings::concurrency_max` until a revision has one.
    pub concurrency_max: Option<Option<u32>>,
    pub key_concurrency: Option<Option<u32>>,
    pub rate: Option<Option<Rate>>,
    pub key_rate: Option<Option<Rate>>,
}

impl LimitsPatch {
    /// Without `concurrency_max`, which `CodeLimits` does not have.
    pub fn apply_to(&self, limits: CodeLimits) -> CodeLimits {
        CodeLimits {
            key_concurrency: self.key_concurrency.unwrap_or(limits.key_concurrency),
            rate: self.rate.unwrap_or(limits.rate),
            key_rate: self.key_rate.unwrap_or(limits.key_rate),
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == LimitsPatch::default()
    }

    pub fn needs_version_6(&self) -> bool {
        [self.rate, self.key_rate].into_iter().flatten().flatten().any(Rate::needs_version_6)
    }

    /// The error is a message for the user.
    pub fn check(&self) -> Result<(), String> {
        if [self.concurrency_max, self.key_concurrency].contains(&Some(Some(0))) {
            return Err("A concurrency limit must be at least 1".into());
        }
        [self.rate, self.key_rate].into_iter().flatten().flatten().try_for_each(Rate::check)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_read_back_and_have_a_default_burst() {
        for (text, burst) in [("100/s", 10), ("19/s", 1), ("6000/m", 10), ("20/15m", 1), ("1/d", 1)]
        {
            let rate: Rate = text.parse().unwrap();
            assert_eq!((rate.to_string().as_str(), rate.burst), (text, burst));
        }
        assert_eq!("150000000/m".parse::<Rate>().map(|rate| rate.burst), Ok(250_000));
        for text in ["", "5", "5/", "/s", "0/s", "1/0s", "1/2d", "0.5/s", "1/ms", "1000000001/s"] {
            assert!(text.parse::<Rate>().is_err(), "{text}");
        }
    }
}
