//! What a function does with its tasks beyond the limits on their starts: how many may be
//! unfinished, how long finished ones are kept, and which shared limit they count towards. All of it
//! needs cluster version 5.

use crate::limits::{HISTORY_AGE_MAX, HISTORY_AGE_MIN};
use crate::units::Millis;
use crate::work::shared_limit::check_name;

/// Like `CodeLimits`, it belongs to a code package instead of a revision.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Policy {
    /// The name of its shared limit.
    pub limit: Option<Box<str>>,
    /// Submits are refused while it has this many unfinished tasks.
    pub unfinished_max: Option<u64>,
    /// How long completed and cancelled tasks are kept; `None` for `HISTORY_AGE`.
    pub keep_successes: Option<Millis>,
    /// The same for jobs that failed or timed out; `None` for `HISTORY_FAILURE_AGE`.
    pub keep_failures: Option<Millis>,
}

/// `None` keeps a setting, and `Some(None)` removes it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PolicyPatch {
    pub limit: Option<Option<Box<str>>>,
    pub unfinished_max: Option<Option<u64>>,
    pub keep_successes: Option<Option<Millis>>,
    pub keep_failures: Option<Option<Millis>>,
    /// A shorter retention also applies to the jobs that have ended already. The service sets it for
    /// a caller who may delete them. Needs cluster version 6; below that, it always applies.
    pub shortens_ended: bool,
}

impl PolicyPatch {
    pub fn is_empty(&self) -> bool {
        *self == PolicyPatch::default()
    }

    /// The error is a message for the user.
    pub fn check(&self) -> Result<(), String> {
        if self.unfinished_max == Some(Some(0)) {
            return Err("A function's limit of unfinished tasks must be at least 1".into());
        }
        let mut ages = [self.keep_successes, self.keep_failures].into_iter().flatten().flatten();
        if ages.any(|age| !(HISTORY_AGE_MIN..=HISTORY_AGE_MAX).contains(&age)) {
            return Err("Finished tasks can be kept for 1 minute to 90 days".into());
        }
        self.limit.iter().flatten().try_for_each(|name| check_name(name))
    }

    pub fn apply_to(&self, policy: Policy) -> Policy {
        Policy {
            limit: self.limit.clone().unwrap_or(policy.limit),
            unfinished_max: self.unfinished_max.unwrap_or(policy.unfinished_max),
            keep_successes: self.keep_successes.unwrap_or(policy.keep_successes),
            keep_failures: self.keep_failures.unwrap_or(policy.keep_failures),
        }
    }
}
