//! What is judged of tasks: what their workers wrote down themselves, outside of the cluster, and what
//! users were told.
//!
//! Not here: judging (`checks`). Times are those of the whole history.

use bessemer_model::work::{End, Overlap};
use bessemer_model::{Millis, NodeId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::event::{Tenant, Uid};

/// Index into `Work::codes`.
pub type CodeNumber = usize;

/// The tasks of one run; empty where it had none.
#[derive(Clone, Debug, Default)]
pub struct Work {
    pub codes: Vec<CodeRules>,
    /// Tasks of a project that may run at once, where that is bounded.
    pub running_max: BTreeMap<Tenant, usize>,
    /// Tasks that one runner may run at once.
    pub slots: usize,
    /// A runner that leaves some of its slots to one project.
    pub kept: Option<Kept>,
    /// In order of their begin.
    pub runs: Vec<Run>,
    /// What users were told of a task, in order of answers.
    pub looks: Vec<Look>,
    /// Tasks that were accepted, and that a later look did not find, although nobody deleted them.
    pub vanished: Vec<TaskId>,
    pub graces: Vec<Grace>,
    pub losses: Vec<Loss>,
    pub schedules: Vec<Schedule>,
    /// Messages that were posted, for certain, to queues with a worker: what is in them.
    pub posted: Vec<Uid>,
    /// Those of them that were found among the dead in the end.
    pub dead: Vec<Uid>,
    /// Tasks whose workers gave their messages back themselves, so that another task has them.
    pub gave_back: BTreeSet<TaskId>,
    /// Tasks with a batch, and those of its messages that the worker does not list as failed.
    pub batches: BTreeMap<TaskId, Vec<Uid>>,
    /// Long after the last fault every task and slot was waited for: what has no end then has none.
    pub waited: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Kept {
    pub runner: NodeId,
    pub project: Tenant,
    /// Tasks of all other projects that it may run at once.
    pub others_max: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CodeRules {
    pub project: Tenant,
    /// Tasks of the code that may run at once.
    pub concurrency_max: Option<usize>,
}

/// One run of a worker, as it wrote it down.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Run {
    pub task: TaskId,
    pub attempt: u32,
    pub code: CodeNumber,
    pub runner: NodeId,
    /// What it was given: names one submission, or one schedule.
    pub uid: Uid,
    /// Log time on its node when it began: not less than that of the entry that made the task.
    pub log_time: Millis,
    pub began_ns: u64,
    /// The largest number while it runs.
    pub ended_ns: u64,
    /// It ended by itself, and well.
    pub completed: bool,
}

impl Run {
    /// Whether it is known to have run at some moment. An observer outside the machine records the
    /// latest possible start and the earliest possible end, and those may cross.
    pub fn has_interval(&self) -> bool {
        self.began_ns <= self.ended_ns
    }
}

/// An attempt that had a grace. Its times are those of its machine's clock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Grace {
    pub task: TaskId,
    pub attempt: u32,
    /// The end of its last lease, plus its grace.
    pub ends_at: Duration,
    /// When it was killed, although its machine was up and its runner was not stopping.
    pub killed_at: Option<Duration>,
}

/// A user saw that an `at_most_once` task had failed as lost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss {
    pub task: TaskId,
    /// Whether its runner had reported the start of the last attempt.
    pub was_confirmed: bool,
}

/// A user looked at a task; linearizable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Look {
    pub task: TaskId,
    pub called_ns: u64,
    pub answered_ns: u64,
    /// `None` while it has none.
    pub end: Option<End>,
}

/// A schedule that was made. A slot makes one task at most, which is never run again as another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Schedule {
    /// What its tasks are given.
    pub uid: Uid,
    /// The slots, in log time, ascending.
    pub slots: Vec<Millis>,
    /// What it asked for where a slot comes before the task of an earlier one has ended.
    pub overlap: Overlap,
}

impl Schedule {
    /// Whether so many tasks are all it must have, when the last of them began at `newest`: slots may be
    /// left out for a task, but never the first, nor the last of those that replace each other.
    pub fn is_kept(&self, tasks: usize, newest: Millis) -> bool {
        match self.overlap {
            Overlap::Allow | Overlap::Queue => tasks >= self.slots.len(),
            Overlap::Skip => tasks >= self.slots.len().min(1),
            Overlap::Replace => self.slots.last().is_none_or(|last| tasks > 0 && newest >= *last),
        }
    }
}
