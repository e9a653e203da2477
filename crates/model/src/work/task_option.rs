//! The options of a task, each declared once.
//!
//! The CLI and the manifest read these rows, and `./dev fix` exports them to `sdk/generate`, which
//! writes the lists of the SDKs, the outboxes and the console. `way_in.rs` says where each applies.

use crate::limits::{
    LABEL_BYTES_MAX, POOL_NAME_BYTES_MAX, RUN_TIME_CEILING, TASK_DELAY_MAX, TASK_KEY_BYTES_MAX,
    TASK_TIMEOUT_MIN, UNIQUE_BYTES_MAX,
};
use crate::units::Millis;
use crate::work::NewTask;
use crate::work::reference::NAME_BYTES_MAX;

/// The form of an option's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OptionKind {
    Flag,
    /// Minimum and maximum. The API's field has the suffix `_ms`.
    Duration(Millis, Millis),
    /// A duration from 0 to `TASK_DELAY_MAX`, which a client may also take as a point in time.
    Delay,
    /// Text of up to so many bytes, which a client may also take as a number or a UUID.
    Identifier(usize),
    /// Text of up to so many bytes.
    Text(usize),
    /// A whole number of 64 bits.
    Serial,
    /// The API's field `cost`, or amounts by shared limit in its field `limit_costs`.
    Cost,
    Priority,
    /// A W3C trace header.
    Trace,
}

/// Who gives an option its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetBy {
    Caller,
    /// The SDKs set it by themselves, and do not offer it.
    Sdk,
}

macro_rules! task_options {
    ($($variant:ident $name:literal: $kind:expr, $by:ident, |$task:ident| $is_set:expr, $help:literal;)+) => {
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum TaskOption {
            $(#[doc = $help] $variant,)+
        }

        impl TaskOption {
            pub const ALL: &[TaskOption] = &[$(TaskOption::$variant),+];

            /// Its name in Python and in the manifest.
            pub const fn name(self) -> &'static str {
                match self { $(TaskOption::$variant => $name,)+ }
            }

            pub const fn kind(self) -> OptionKind {
                use OptionKind::*;
                match self { $(TaskOption::$variant => $kind,)+ }
            }

            pub const fn set_by(self) -> SetBy {
                match self { $(TaskOption::$variant => SetBy::$by,)+ }
            }

            /// Whole sentences, which name other options in backticks.
            pub const fn help(self) -> &'static str {
                match self { $(TaskOption::$variant => $help,)+ }
            }

            pub fn is_set(self, task: &NewTask) -> bool {
                match self { $(TaskOption::$variant => { let $task = task; $is_set })+ }
            }
        }
    };
}

task_options! {
    Key "key": Identifier(TASK_KEY_BYTES_MAX), Caller, |task| !task.options.key.is_empty(),
        "Key for per-key limits and fair turns, such as a customer id, up to 255 bytes. Default: \
         inside a task, that task's key, but without per-key limits.";
    Delay "delay": Delay, Caller, |task| task.delay > Millis::ZERO,
        "Time until the task may start, up to 366 days. Default: 0.";
    Expires "expires": Duration(Millis(1), TASK_DELAY_MAX), Caller,
        |task| task.options.expires.is_some(),
        "Cancels the task if it has not started this long after its creation. Default: never.";
    Unique "unique": Identifier(UNIQUE_BYTES_MAX), Caller, |task| task.options.unique.is_some(),
        "Uses the function's unfinished task with this value, if there is one, instead of creating \
         a task. Up to 255 bytes. Default: none.";
    Replace "replace": Flag, Caller,
        |task| task.options.unique.as_ref().is_some_and(|unique| unique.replace),
        "With `unique`, gives the waiting task these arguments and options (debounce). If that task \
         has started, one successor runs after it.";
    Supersede "supersede": Serial, Caller, |task| task.options.supersede.is_some(),
        "With `unique`, a number that grows with each newer job, such as the id of an upload. A \
         higher number cancels the older job and its children. A job with a lower number is \
         cancelled at once, and the same number returns the newest job. Default: none.";
    Cost "cost": Cost, Caller, |task| !task.options.cost.is_default(),
        "What each start counts as under the function's highest rate, from 1 to 1,000,000,000. It \
         can also be given for single shared limits, by their names. Default: 1.";
    DelayMax "delay_max": Duration(Millis::ZERO, TASK_DELAY_MAX), Caller,
        |task| task.options.unique.as_ref().is_some_and(|unique| unique.delay_max.is_some()),
        "How long after its creation `replace` can postpone a task. Default: 10 times the delay, \
         from 5 minutes to 7 days.";
    Reference "reference": Identifier(NAME_BYTES_MAX), Caller,
        |task| !task.options.reference.is_empty(),
        "A name by which the task and its retries can be found, up to 255 bytes. A later task takes \
         it over. Default: none.";
    Once "once": Identifier(NAME_BYTES_MAX), Caller, |task| !task.options.once.is_empty(),
        "Uses the function's retained task with this value, even if it has ended, instead of \
         creating a task. Default: none.";
    AcceptUnknown "accept_unknown": Flag, Caller, |task| task.options.accepts_unknown,
        "If the function is not registered yet, the task waits up to 7 days for it.";
    Priority "priority": Priority, Caller, |task| task.priority.is_some(),
        "Tasks with a higher priority start first. Default: the function's.";
    Pool "pool": Text(POOL_NAME_BYTES_MAX), Caller, |task| !task.pool.is_inherited(),
        "Runner pool of the task. Default: the function's.";
    Timeout "timeout": Duration(TASK_TIMEOUT_MIN, RUN_TIME_CEILING), Caller,
        |task| !task.timeout.is_inherited(),
        "Maximum run time of an attempt, at most the project's quota (initially 24 hours). Default: \
         the function's, or that quota.";
    Label "label": Text(LABEL_BYTES_MAX), Caller, |task| !task.label.is_empty(),
        "Text to filter task lists by, up to 255 bytes. Default: none.";
    Traceparent "traceparent": Trace, Caller, |task| task.trace.is_some(),
        "W3C trace context to continue. Default: inside a task, that task's.";
    Tracestate "tracestate": Trace, Caller,
        |task| task.trace.as_ref().is_some_and(|trace| trace.tracestate().is_some()),
        "W3C vendor data of `traceparent`. Default: none.";
    InheritedKey "inherited_key": Identifier(TASK_KEY_BYTES_MAX), Sdk,
        |task| !task.options.inherited_key.is_empty(),
        "The key of a task without `key`, to which no per-key limit applies.";
    EarlyId "early_id": Text(24), Sdk, |task| task.options.early_id.is_some(),
        "An id that names the task before it is created.";
    RetryOf "retry_of": Text(24), Sdk, |task| task.options.retry_of.is_some(),
        "The running task whose retry this is.";
    CheckedArguments "checked_arguments": Flag, Sdk, |task| task.options.is_checked,
        "The sender has checked the arguments against the function.";
}

impl TaskOption {
    /// Its field in the API's `NewTask`.
    pub fn field(self) -> String {
        match self.kind() {
            OptionKind::Duration(..) | OptionKind::Delay => format!("{}_ms", self.name()),
            _ => self.name().to_owned(),
        }
    }
}
