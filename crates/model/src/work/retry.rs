//! What a failed worker can ask of its retry.

use crate::limits::DELAY_MAX;
use crate::units::Millis;

/// Counts only for a task that fails or times out. Needs cluster version 3.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetryHint {
    /// The failure is permanent.
    Never,
    /// Replaces the delay of the next retry, if one is left. The engine caps it at `DELAY_MAX`.
    After(Millis),
}

impl RetryHint {
    /// The requested delay, at most `DELAY_MAX`.
    pub fn delay(self) -> Option<Millis> {
        match self {
            RetryHint::Never => None,
            RetryHint::After(delay) => Some(delay.min(DELAY_MAX)),
        }
    }
}
