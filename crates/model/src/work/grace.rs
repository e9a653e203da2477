//! What happens to an attempt while its runner cannot reach the cluster. All of it needs cluster
//! version 5.
//!
//! Invariant: the cluster decides an attempt's `Terms` when it assigns the attempt, and both sides
//! use those until the attempt ends.

use crate::rejection::Rejection;
use crate::units::{Millis, TimeSpan};
use crate::work::CodeSettings;

/// The longest `disconnect_grace`.
pub const GRACE_MAX: Millis = Millis::from_secs(86_400);

/// A runner's graces for code packages that set none. A runner that reports these also follows
/// `Terms`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GraceDefaults {
    /// For code packages without `at_most_once`.
    pub rerun: Millis,
    pub at_most_once: Millis,
}

/// How a runner must run one attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Terms {
    /// The attempt may start only after the cluster has accepted its `Event::Running`. So an
    /// attempt without that event has not started. It is set whenever `grace` is.
    pub confirms_start: bool,
    /// How long the attempt may continue after its runner's lease has expired. Attempts that share
    /// a process can only be stopped together, so they continue until the longest grace is over.
    pub grace: Millis,
}

impl Terms {
    /// `runner` is `None` for a runner that is too old to follow any terms.
    pub fn of(settings: &CodeSettings, runner: Option<GraceDefaults>) -> Terms {
        let Some(defaults) = runner else { return Terms::default() };
        let default =
            if settings.scheduling.at_most_once { defaults.at_most_once } else { defaults.rerun };
        let grace = settings.scheduling.disconnect_grace.unwrap_or(default);
        Terms { confirms_start: settings.scheduling.at_most_once || grace > Millis::ZERO, grace }
    }
}

/// Rejects: `SettingInvalid`.
pub fn check_grace(grace: Millis) -> Result<(), Rejection> {
    if grace <= GRACE_MAX {
        return Ok(());
    }
    let (given, max) = (TimeSpan(grace), TimeSpan(GRACE_MAX));
    Err(Rejection::setting(format!("disconnect_grace is {given}, and the limit is {max}")))
}
