//! Runners: the part of a node, or of a machine without a replica, that runs tasks.
//!
//! An *attempt* is one run of a task on one runner. What a runner says of an attempt counts only while
//! the attempt is its own: task, attempt and the runner's incarnation must all be the present ones.

use std::fmt;
use std::sync::Arc;

use crate::egress::EgressPlan;
use crate::ids::{CodeName, NodeId, PoolName, ProjectId, RunnerId, ScheduleId, TaskId};
use crate::message::Attribute;
use crate::units::Millis;
use crate::work::capabilities::Capabilities;
use crate::work::cause::Cause;
use crate::work::code::Program;
use crate::work::grace::Terms;
use crate::work::login::Login;
use crate::work::pool::TaskLimits;
use crate::work::resources::AttemptUsage;
use crate::work::retry::RetryHint;
use crate::work::shared::SharedSlot;
use crate::work::task::{End, Headers, NewTask, TaskResult};
use crate::work::warm::WarmJob;

/// How runners beside a replica are called; what follows is the node's number. No other one is called so.
const OF_NODE: &str = "node-";

impl RunnerId {
    /// The runner beside the replica of `node`.
    pub fn of_node(node: NodeId) -> RunnerId {
        RunnerId::new(format!("{OF_NODE}{node}"))
    }

    pub fn is_of_node(&self) -> bool {
        self.as_str().starts_with(OF_NODE)
    }
}

/// What a runner offers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Offer {
    pub runner: RunnerId,
    /// Another one at each start.
    pub boot: u64,
    /// 0..=`RUNNER_SLOTS_MAX` tasks at once; 0 when it leaves.
    pub slots: u32,
    /// Whose tasks it takes: 1..=`RUNNER_POOLS_MAX`, or `WORKER_POOLS_MAX` from cluster version 6 on.
    pub pools: Vec<PoolName>,
    /// `None` from a runner that is too old to report them.
    pub capabilities: Option<Capabilities>,
}

/// What a runner gets for a join.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Grant {
    /// Attempts of an earlier incarnation are no longer this runner's, unless a grace has kept them.
    pub incarnation: u64,
    /// How long its tasks may run, counted from when it sent the join.
    pub lease: Millis,
    /// Set if the offer had an egress report of another revision. Otherwise the lease renews the
    /// plan of the reported revision.
    pub egress: Option<Arc<EgressPlan>>,
}

/// An attempt that a runner has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldTask {
    pub task: TaskId,
    pub attempt: u32,
    /// Of the runner, when it was given the task.
    pub incarnation: u64,
    /// It is to be stopped.
    pub cancelled: bool,
    /// Its project's egress settings exclude this runner: it is to be stopped and given back.
    pub evicted: bool,
    pub terms: Terms,
    /// The number of its shared slot; `None` if it runs alone.
    pub slot: Option<u32>,
}

impl HeldTask {
    /// Identifies the assignment. Those that must wait for a place sort last, and in their order.
    pub fn key(&self) -> (u64, TaskId, u32) {
        (self.terms.ahead.map_or(0, |ahead| ahead.number), self.task, self.attempt)
    }
}

/// What is needed to run a task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Job {
    /// Another one for each project there ever is.
    pub project: u64,
    pub task: TaskId,
    pub code: CodeName,
    pub revision: u32,
    pub program: Program,
    /// Set by the runner, from its `HeldTask`.
    pub terms: Terms,
    /// As in `Scheduling`.
    pub at_most_once: bool,
    pub warm_min: u32,
    /// The SHA-256 of `program.package`, by which a runner caches it. Older nodes send none.
    pub package_digest: Option<[u8; 32]>,
    pub payload: Vec<u8>,
    pub timeout: Millis,
    /// The runner may report the start a moment late. Not below cluster version 3, which would
    /// record a wrong time; nor under a pool's start time target; nor if the task can expire; nor
    /// after a lost attempt, because only reported starts count towards `TASK_ATTEMPTS_MAX`.
    pub may_defer_start: bool,
    /// Every node takes a successor as a field of the report, which is so from cluster version 6.
    pub splits_successor: bool,
    /// Earlier attempts that do not count: planned stops, and all up to the last suspension.
    pub planned_stops: u32,
    /// `None` if it is alone in its instance.
    pub shared: Option<SharedSlot>,
    /// Those of its pool, with the memory and disk that its code package requests.
    pub limits: TaskLimits,
    /// For the registry of its image, if the project has one there.
    pub login: Option<Login>,
    /// The schedule that created the task.
    pub schedule: Option<ScheduleId>,
    /// Of the webhook request that created the task.
    pub headers: Headers,
    /// Of the message or the previous step that created the task.
    pub attributes: Vec<Attribute>,
    /// Environment variables whose values are masked in the task's log, by ascending name.
    pub secrets: Vec<(Box<str>, Sensitive)>,
    /// `None` below cluster version 2, and without a cluster.
    pub credential: Option<TaskCredential>,
    /// Why it must not be started.
    pub problem: Option<JobProblem>,
    /// Set by a cluster if `program.warm` is.
    pub warm: Option<Box<WarmJob>>,
}

/// Text that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Sensitive(pub Box<str>);

impl fmt::Debug for Sensitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<redacted>")
    }
}

/// How one attempt calls the API.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskCredential {
    pub project: ProjectId,
    /// Valid while the attempt is the task's current one.
    pub token: Sensitive,
    /// The worker also gets the `IRON_*` variables.
    pub for_iron: bool,
}

/// Why a job lacks something that it needs, as a sentence for its user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JobProblem {
    /// Every node would find the same: the task fails.
    Task(String),
    /// Another node may do better: the task is passed on.
    Node(String),
}

impl Job {
    /// Of the first revision of a code in the first project; without payload, limits of a pool, and login.
    pub fn new(task: TaskId, code: CodeName, program: Program, timeout: Millis) -> Job {
        let (payload, limits, login) = (Vec::new(), TaskLimits::default(), None);
        let (schedule, headers) = (None, Vec::new());
        Job {
            project: 1,
            task,
            code,
            revision: 1,
            program,
            terms: Terms::default(),
            at_most_once: false,
            warm_min: 0,
            package_digest: None,
            payload,
            timeout,
            may_defer_start: false,
            splits_successor: false,
            planned_stops: 0,
            shared: None,
            limits,
            login,
            schedule,
            headers,
            attributes: Vec::new(),
            secrets: Vec::new(),
            credential: None,
            problem: None,
            warm: None,
        }
    }
}

/// A task for a runner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignment {
    pub task: TaskId,
    pub runner: RunnerId,
    /// Of the runner, as far as the one who places knows.
    pub incarnation: u64,
    /// The only shared slot that it may join; `None` for any slot. Needs cluster version 4.
    pub slot: Option<u32>,
}

/// What a runner says of one attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    pub task: TaskId,
    /// From 1.
    pub attempt: u32,
    pub runner: RunnerId,
    pub incarnation: u64,
    pub event: Event,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    Preparing,
    /// What it waits for before it runs, for the user: 0..=`TASK_MESSAGE_BYTES_MAX` bytes, none when it waits no more.
    Awaiting(Box<str>),
    /// What the image of its code is, by its digest: 1..=`WORK_TEXT_BYTES_MAX` bytes. All tasks of the revision have that
    /// from then on, whatever its tag is moved to.
    Pinned(Box<str>),
    /// The worker was told to begin; with what was before that. `run` is how long ago, if the report
    /// was deferred.
    Running(Took),
    /// What it wrote from byte `from` of its whole log on: 1..=`LOG_PART_BYTES_MAX` bytes. What is there
    /// already changes nothing; what was left out before `from` never comes.
    Logged {
        from: u64,
        bytes: Vec<u8>,
    },
    Ended(Ran),
    /// It ended for want of a lease, or never began: the task is to run again.
    Lost,
    /// As `Lost`, where the cluster would assume the other cause: the lease of an attempt in a
    /// shared slot has ended, or the instance of a lone attempt has. Needs cluster version 5.
    LostBy(LossCause),
    /// The assignment with this `Ahead::number` found no place in time, and will never start. The
    /// task waits again as if it had not been assigned. Needs cluster version 6.
    Unstarted(u64),
}

/// Why a runner has given up a running attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LossCause {
    Lease,
    Instance,
    /// It failed after its worker had lost the egress tunnel. Needs cluster version 6.
    Tunnel,
}

impl Event {
    /// `Ran::retry` of an end.
    pub fn retry_hint(&self) -> Option<RetryHint> {
        if let Event::Ended(ran) = self { ran.retry } else { None }
    }

    /// `TaskResult::successor` of an end.
    pub fn successor(&self) -> Option<&NewTask> {
        let Event::Ended(ran) = self else { return None };
        ran.result.as_ref()?.successor.as_deref()
    }

    /// `Took::clock` of a start.
    pub fn start_clock(&self) -> Option<Millis> {
        if let Event::Running(took) = self { took.clock } else { None }
    }

    /// Whether it reports `Took::is_cold_start`.
    pub fn is_cold_start(&self) -> bool {
        matches!(self, Event::Running(took) | Event::Ended(Ran { took, .. }) if took.is_cold_start)
    }
}

/// How an attempt ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ran {
    pub end: End,
    /// What the worker said of itself, or the end of its errors: 0..=`TASK_MESSAGE_BYTES_MAX` bytes.
    pub message: Box<str>,
    pub took: Took,
    /// `None` if the worker wrote none.
    pub result: Option<Box<TaskResult>>,
    pub retry: Option<RetryHint>,
    /// Why it failed. Read it with `Ran::cause`. Needs cluster version 6.
    pub cause: Option<Cause>,
}

impl Ran {
    /// Why it failed, also if its runner or the cluster version is too old to say so.
    pub fn cause(&self) -> Cause {
        self.cause.unwrap_or_else(|| Cause::of_message(&self.message))
    }

    /// Whether it has a field that cluster version 6 added.
    pub fn needs_version_6(&self) -> bool {
        self.cause.is_some()
            || !self.took.usage.is_empty()
            || self.result.as_ref().is_some_and(|result| !result.throttled_messages.is_empty())
            || !self.items().is_empty()
    }

    /// Whether it has crashed or timed out. One task of a batch may have caused that for all.
    pub fn has_crashed(&self) -> bool {
        self.end == End::TimedOut || self.end == End::Error && self.cause() == Cause::Crashed
    }

    /// `TaskResult::items` of its result.
    pub fn items(&self) -> &[Ran] {
        self.result.as_ref().map_or(&[], |result| &result.items)
    }
}

/// What an attempt took of its runner's time, step by step, by the runner's own clock. 0 for a step that
/// was not come to, or is not over.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Took {
    /// Fetching the package, and unpacking it.
    pub code: Millis,
    /// Making its place: files, groups, processes.
    pub create: Millis,
    /// From then on to the worker's first instruction.
    pub release: Millis,
    /// From that to its end.
    pub run: Millis,
    /// A warm instance was started for the attempt; `release` lasts until it was ready. Needs
    /// cluster version 3.
    pub is_cold_start: bool,
    /// Only in `Event::Running`, and only with `Terms::granted`: the runner's clock at the start.
    /// Needs cluster version 6.
    pub clock: Option<Millis>,
    /// Only in `Event::Ended`.
    pub usage: AttemptUsage,
}
