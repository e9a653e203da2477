//! What a task counts as under a rate, if that is not one start. It needs cluster version 6.

use crate::work::shared_limit::check_name;

/// The highest cost of one task under one rate.
pub const COST_MAX: u32 = 1_000_000_000;
/// Shared limits of one function, and so also the limits that one cost can name.
pub const FUNCTION_LIMITS_MAX: usize = 4;

/// The default counts as one start under every rate.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cost {
    /// Counts against the highest rate of the task's function, unless `of_limits` names that.
    pub amount: Option<u32>,
    /// Counts against the shared limits with these names. The names are ascending.
    pub of_limits: Vec<(Box<str>, u32)>,
}

impl Cost {
    pub fn is_default(&self) -> bool {
        self.amount.is_none() && self.of_limits.is_empty()
    }

    /// The error is a message for the user.
    pub fn check(&self) -> Result<(), String> {
        let mut amounts = self.amount.into_iter().chain(self.of_limits.iter().map(|it| it.1));
        if amounts.any(|amount| !(1..=COST_MAX).contains(&amount)) {
            return Err(format!("A task's cost must be 1 to {COST_MAX}"));
        }
        if self.of_limits.len() > FUNCTION_LIMITS_MAX {
            return Err(format!("A task's cost can name at most {FUNCTION_LIMITS_MAX} limits"));
        }
        self.of_limits.iter().try_for_each(|(name, _)| check_name(name))
    }
}
