//! What a function does with its tasks beyond the limits on their starts: how many may be
//! unfinished, how long finished ones are kept, and which shared limits they count towards. All of
//! it needs cluster version 5.

use crate::limits::{HISTORY_AGE_MAX, HISTORY_AGE_MIN};
use crate::units::Millis;
use crate::work::cost::FUNCTION_LIMITS_MAX;
use crate::work::shared_limit::check_name;

/// Like `CodeLimits`, it belongs to a code package instead of a revision.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Policy {
    /// The names of its shared limits, separated by commas. Several need cluster version 6.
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

/// Checks a value of `Policy::limit`. The error is a message for the user.
pub fn check_limit_names(names: &str) -> Result<(), String> {
    for (index, name) in names.split(',').enumerate() {
        check_name(name)?;
        if index == FUNCTION_LIMITS_MAX {
            return Err(format!("A function can have at most {FUNCTION_LIMITS_MAX} shared limits"));
        }
        if names.split(',').take(index).any(|earlier| earlier == name) {
            return Err(format!("The shared limit {name} is listed twice. List it once"));
        }
    }
    Ok(())
}

impl PolicyPatch {
    pub fn is_empty(&self) -> bool {
        *self == PolicyPatch::default()
    }

    /// The shared limits that it gives to the function.
    pub fn limit_names(&self) -> impl Iterator<Item = &str> {
        self.limit.iter().flatten().flat_map(|names| names.split(','))
    }

    pub fn needs_version_6(&self) -> bool {
        self.shortens_ended || self.limit_names().nth(1).is_some()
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
        self.limit.as_ref().and_then(Option::as_deref).map_or(Ok(()), check_limit_names)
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
