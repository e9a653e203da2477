//! Tasks: one run of a code, with its end. Source: ironworker-v2.md section 4.

use crate::ids::{CodeName, MessageId, PoolName, TaskId};
use crate::trace::TraceContext;
use crate::units::Millis;
use crate::work::{Cost, EarlyId, RetryHint};

/// Higher goes first: 0, 1 or 2.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum Priority {
    #[default]
    Low,
    Medium,
    High,
}

impl Priority {
    pub const ALL: [Priority; 3] = [Priority::Low, Priority::Medium, Priority::High];
}

/// A task to be created. Every `WayIn` holds one, and `TaskOption` declares its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewTask {
    pub code: CodeName,
    /// 0..=`PAYLOAD_BYTES_MAX` bytes, handed to the worker as a file. Those that messages make are as large as these.
    pub payload: Vec<u8>,
    /// `None` takes the code's.
    pub priority: Option<Priority>,
    /// How long it may run: 1 s..=`Quota::run_time_ms_max`, or `Quota::inherited_timeout`.
    pub timeout: Millis,
    /// Not started before this much log time has passed: 0..=`TASK_DELAY_MAX`.
    pub delay: Millis,
    /// Whose slots it may take, or `PoolName::inherited`.
    pub pool: PoolName,
    /// For finding it again: 0..=255 bytes.
    pub label: Box<str>,
    /// Needs cluster version 2. A schedule's task has none.
    pub trace: Option<TraceContext>,
    pub options: TaskOptions,
}

impl NewTask {
    /// A task of `code` that has no payload, and inherits all that it can.
    pub fn of(code: CodeName) -> NewTask {
        NewTask {
            code,
            payload: Vec::new(),
            priority: None,
            timeout: Millis::INHERITED,
            delay: Millis::ZERO,
            pool: PoolName::inherited(),
            label: Box::default(),
            trace: None,
            options: TaskOptions::default(),
        }
    }

    /// Whether it has more than a code, a pool and a timeout. In a trigger, that needs cluster
    /// version 7.
    pub fn has_options(&self) -> bool {
        let NewTask {
            code: _,
            pool: _,
            timeout: _,
            payload,
            priority,
            delay,
            label,
            trace,
            options,
        } = self;
        !payload.is_empty()
            || priority.is_some()
            || *delay > Millis::ZERO
            || !label.is_empty()
            || trace.is_some()
            || !options.is_default()
    }
}

/// Optional settings of a task. Any value but the default needs cluster version 3.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TaskOptions {
    /// Tasks with the same key share their code package's per-key limits, and take turns with
    /// other keys: 0..=`TASK_KEY_BYTES_MAX` bytes, empty for none.
    pub key: Box<str>,
    /// Outside `SubmitTasks`, this and the values of `has_identity` need cluster version 7.
    pub unique: Option<Unique>,
    /// It is cancelled unless it starts within this time of its creation. Exceeds `NewTask::delay`
    /// by 1 ms..=`TASK_DELAY_MAX`. Needs cluster version 4.
    pub expires: Option<Millis>,
    /// The reference that names this task and its retries from now on; empty for none.
    pub reference: Box<str>,
    /// Unless it is empty, a kept task of the same code package and value is returned instead.
    pub once: Box<str>,
    /// The running task, of the same code package, whose retry this is.
    pub retry_of: Option<TaskId>,
    /// If its code package does not exist, the task waits for it. Needs cluster version 5.
    pub accepts_unknown: bool,
    /// The key of a task without `key`, to which no per-key limit applies. If it is empty, the
    /// task inherits the key of the task whose token submits it. Needs cluster version 6.
    pub inherited_key: Box<str>,
    /// Names the task that this submit creates or is merged into. Needs cluster version 6.
    pub early_id: Option<EarlyId>,
    /// With `unique`: the job with the highest number wins, and cancels the older one with its
    /// children. This and the following need cluster version 6.
    pub supersede: Option<u64>,
    pub cost: Cost,
    /// The submitter has checked the arguments against the function, so the task waits for another
    /// worker if it ends with `Cause::Unfit`.
    pub is_checked: bool,
}

impl TaskOptions {
    /// Whether it has `reference`, `once`, `retry_of` or `early_id`. They need at least cluster
    /// version 4.
    pub fn has_identity(&self) -> bool {
        !self.reference.is_empty()
            || !self.once.is_empty()
            || self.retry_of.is_some()
            || self.early_id.is_some()
    }

    /// Whether it has an option that cluster version 6 added.
    pub fn needs_version_6(&self) -> bool {
        !self.inherited_key.is_empty()
            || self.early_id.is_some()
            || self.supersede.is_some()
            || !self.cost.is_default()
            || self.is_checked
    }

    pub fn is_default(&self) -> bool {
        *self == TaskOptions::default()
    }
}

/// Deduplicates a submit against the unfinished tasks of the same code package.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Unique {
    /// 1..=`UNIQUE_BYTES_MAX` bytes.
    pub value: Box<str>,
    /// Overwrites a task that was never assigned; any other gets a successor.
    pub replace: bool,
    /// With `replace`: the task is not postponed beyond this time after its creation.
    /// `NewTask::delay`..=`TASK_DELAY_MAX`; `None` for the default.
    pub delay_max: Option<Millis>,
}

/// HTTP headers of a webhook request: lower-case names, each once, with their values.
pub type Headers = Vec<(Box<str>, Box<str>)>;

/// Environment variables: names and values.
pub type Variables = Vec<(Box<str>, Box<str>)>;

/// What a worker left for its caller. Needs cluster version 2.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TaskResult {
    /// 0..=`RESULT_BYTES_MAX` bytes.
    pub body: Vec<u8>,
    /// The HTTP status for a route's response; 0 if the worker set none.
    pub status: u16,
    /// 0..=`CONTENT_TYPE_BYTES_MAX` bytes; empty if the worker set none.
    pub content_type: Box<str>,
    /// For a route's response, up to `RESPONSE_HEADERS_BYTES_MAX`.
    pub headers: Headers,
    /// The messages of the task's batch that `body` lists as failed, up to `WORKER_BATCH_MAX`. Set
    /// by the node that proposes the report, never by a runner.
    pub failed_messages: Vec<MessageId>,
    /// The hints that `body` gives for single failed messages. Set and bounded as `failed_messages`.
    pub retry_hints: Vec<(MessageId, RetryHint)>,
    /// The failed messages whose handler was throttled. Set and bounded as `failed_messages`. Needs
    /// cluster version 6.
    pub throttled_messages: Vec<MessageId>,
    /// Only between a worker and the node that gets its report.
    pub successor_request: Option<Box<super::SuccessorRequest>>,
    /// The task to submit if this one completes, with a payload of up to `SUCCESSOR_BYTES_MAX`. It
    /// is set by the node that has authorized it, and is never stored. Needs cluster version 5.
    pub successor: Option<Box<NewTask>>,
    /// How each task of a batch has ended, in the order of the event, in place of `body`. It is set
    /// by the node that proposes the report. Needs cluster version 6.
    pub items: Vec<super::Ran>,
}

impl TaskResult {
    /// Marks the result of a failed task as its handler's exception: a JSON object with the strings
    /// `type`, `message` and `traceback`. It is stored like a result, but never served as one.
    pub const ERROR_CONTENT_TYPE: &str = "application/vnd.bessemer.error+json";

    /// Whether this is the exception of a task that ended as `end`.
    pub fn is_error(&self, end: End) -> bool {
        end != End::Complete && *self.content_type == *Self::ERROR_CONTENT_TYPE
    }

    /// Whether it uses a field that cluster version 3 added.
    pub fn needs_version_3(&self) -> bool {
        !self.headers.is_empty() || !self.failed_messages.is_empty() || !self.retry_hints.is_empty()
    }

    /// The size of `headers` in HTTP/1.1.
    pub fn header_bytes(&self) -> usize {
        self.headers.iter().map(|(name, value)| name.len() + value.len() + ": \r\n".len()).sum()
    }
}

/// Where a task is. A task that ended never leaves its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TaskState {
    /// Its time has not come.
    Delayed {
        until: Millis,
    },
    /// For a free slot.
    Waiting,
    /// A runner has it, and has not said more yet.
    Assigned,
    /// The runner fetches what it needs.
    Preparing,
    Running,
    Ended(End),
}

/// How a task ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum End {
    /// The worker ended with status 0.
    Complete,
    /// It ended otherwise, or could not be started.
    Error,
    /// It was still running after its timeout.
    TimedOut,
    Cancelled,
}

/// Why an attempt ended without a result, so that the task had to run again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LostReason {
    /// Cluster version 1 records no reason.
    Unrecorded,
    /// The runner could not renew its lease: it failed, was partitioned, or the cluster had no quorum.
    LeaseExpired,
    /// The runner was stopped or restarted.
    RunnerRestarted,
    /// The runner returned the task without starting it.
    Returned,
    /// The project's egress settings exclude the runner.
    Evicted,
    /// The runner had announced its stop. From cluster version 3.
    PlannedStop,
    /// The runner gave it up while it ran in a shared slot. From cluster version 4.
    InstanceLost,
    /// Its process ended with `Cause::Killed`. From cluster version 6.
    Killed,
    /// As `LossCause::Tunnel`.
    TunnelLost,
    /// The call that it shared with other tasks crashed or timed out. From cluster version 6.
    BatchFailed,
}

impl LostReason {
    /// A sentence for the task's owner; `None` if no reason was recorded.
    pub fn explanation(self) -> Option<&'static str> {
        match self {
            LostReason::Unrecorded => None,
            LostReason::LeaseExpired => Some(
                "The runner's lease expired: the runner failed or was partitioned, or the cluster \
                 had no quorum for longer than the lease",
            ),
            LostReason::RunnerRestarted => Some("The runner was stopped or restarted"),
            LostReason::PlannedStop => Some("The runner was shut down in a planned stop"),
            LostReason::InstanceLost => Some("The instance that it shared with other tasks ended"),
            LostReason::Killed => Some(
                "Its process was killed by signal 9, either manually or by the kernel's OOM killer \
                 (check `journalctl -k` on that machine)",
            ),
            LostReason::TunnelLost => Some(
                "It failed after its worker had lost the tunnel to the project's egress address",
            ),
            LostReason::BatchFailed => Some(
                "Its batch crashed, timed out or returned more than 4 MiB, so each of the batch's \
                 tasks runs alone",
            ),
            LostReason::Returned => Some("The runner could not start the task"),
            LostReason::Evicted => {
                Some("The runner no longer met the project's egress settings, and stopped the task")
            }
        }
    }
}
