//! Limits that several functions share, the settings of single keys, and the pauses that tasks ask
//! for. All of it needs cluster version 5.

use crate::ids::TaskId;
use crate::limits::LIMIT_NAME_BYTES_MAX;
use crate::units::Millis;
use crate::work::{CodeRef, LimitsPatch, Rate};

/// Each gives `Done`, or rejects with `ProjectMissing`, `SettingInvalid` or what it names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LimitCommand {
    /// Creates a shared limit or changes it. Resuming it also ends a backoff. `OverQuota`.
    Put { name: Box<str>, patch: LimitsPatch, paused: Option<bool> },
    /// Deletes a shared limit that no function uses, with the settings of its keys. `LimitMissing`.
    Delete { name: Box<str> },
    /// Changes the settings of one key. Resuming it also ends a backoff. `LimitMissing`,
    /// `CodeMissing`, `OverQuota`.
    SetKey { scope: LimitScope, key: Box<str>, patch: KeyPatch },
    /// Holds back the starts under a running task's shared limits, or else those of its function,
    /// for up to `BACKOFF_MAX`. It never shortens an earlier backoff. `TaskMissing`, `TaskEnded`.
    BackOff { task: TaskId, only_key: bool, duration: Millis },
}

impl LimitCommand {
    pub fn needs_version_6(&self) -> bool {
        match self {
            LimitCommand::Put { patch, .. } => patch.needs_version_6(),
            LimitCommand::SetKey { patch, .. } => {
                patch.rate.flatten().is_some_and(Rate::needs_version_6)
            }
            LimitCommand::Delete { .. } | LimitCommand::BackOff { .. } => false,
        }
    }
}

/// The limits under which a key has its own settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LimitScope {
    Shared(Box<str>),
    Code(CodeRef),
}

/// What one key has instead of `key_concurrency` and `key_rate`. The default has nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeySettings {
    pub concurrency: Option<u32>,
    pub rate: Option<Rate>,
    pub paused: bool,
}

/// `None` keeps a setting, and `Some(None)` returns to the value for all keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyPatch {
    pub concurrency: Option<Option<u32>>,
    pub rate: Option<Option<Rate>>,
    pub paused: Option<bool>,
}

impl KeyPatch {
    /// The error is a message for the user.
    pub fn check(&self) -> Result<(), String> {
        let (key_concurrency, key_rate) = (self.concurrency, self.rate);
        LimitsPatch { key_concurrency, key_rate, ..LimitsPatch::default() }.check()
    }

    pub fn apply_to(&self, settings: KeySettings) -> KeySettings {
        KeySettings {
            concurrency: self.concurrency.unwrap_or(settings.concurrency),
            rate: self.rate.unwrap_or(settings.rate),
            paused: self.paused.unwrap_or(settings.paused),
        }
    }
}

/// The error is a message for the user. A name appears in URL paths, and `none` removes a limit.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.len() <= LIMIT_NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
        && name != "none";
    is_valid.then_some(()).ok_or_else(|| {
        format!(
            "The name of a shared limit has 1 to {LIMIT_NAME_BYTES_MAX} ASCII letters, digits, dots, \
             dashes or underscores. It starts with a letter or a digit, and is not `none`"
        )
    })
}
