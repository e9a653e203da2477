//! Durable steps: the journal of a run, which is a task with its retries. All of it needs cluster
//! version 4.

use crate::ids::TaskId;
use crate::limits::TASK_DELAY_MAX;
use crate::units::Millis;

/// Steps, waits and signals of one run.
pub const STEPS_MAX: u32 = 1000;
pub const STEP_NAME_BYTES_MAX: usize = 255;
pub const STEP_VALUE_BYTES_MAX: usize = 1 << 20;
/// `Step::bytes` of one run.
pub const JOURNAL_BYTES_MAX: u64 = 32 << 20;
/// The two limits below cluster version 6.
pub const STEP_VALUE_V5_BYTES_MAX: usize = 64 << 10;
pub const JOURNAL_V5_BYTES_MAX: u64 = 8 << 20;
/// The same for all unfinished runs of a project. Finished ones count towards its task history.
pub const JOURNALS_BYTES_MAX: u64 = 4 << 30;
/// A page of a journal ends with the step that reaches this size.
pub const JOURNAL_PAGE_BYTES: u64 = 1 << 20;
pub const STEP_WAIT_MAX: Millis = TASK_DELAY_MAX;
/// Attempts that a task keeps when it is suspended.
pub const SUSPENDED_ATTEMPTS_KEPT: usize = 10;
/// What a step counts besides its texts.
const STEP_OVERHEAD_BYTES: u64 = 64;

/// The numbers are part of the stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepKind {
    Step = 0,
    Sleep = 1,
    Signal = 2,
    Tasks = 3,
}

impl StepKind {
    pub const ALL: [StepKind; 4] = [Self::Step, Self::Sleep, Self::Signal, Self::Tasks];

    pub fn name(self) -> &'static str {
        match self {
            Self::Step => "step",
            Self::Sleep => "sleep",
            Self::Signal => "signal",
            Self::Tasks => "tasks",
        }
    }
}

/// Only `Open` ever changes. The numbers are part of the stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepState {
    Open = 0,
    /// Also a sleep that is over, and a wait whose group has ended in any state.
    Done = 1,
    TimedOut = 2,
}

impl StepState {
    pub const ALL: [StepState; 3] = [Self::Open, Self::Done, Self::TimedOut];
}

/// One entry of a journal. In log time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    pub name: Box<str>,
    pub kind: StepKind,
    pub state: StepState,
    /// Of a step or a signal. The engine does not interpret it.
    pub value: Box<str>,
    /// With `StepKind::Tasks`.
    pub group: Box<str>,
    pub created_at: Millis,
    /// `None` for a step, and for a signal that came before its wait.
    pub deadline: Option<Millis>,
    pub ended_at: Option<Millis>,
    /// How long the function of a `StepKind::Step` ran, by the task's own clock. Recorded from
    /// cluster version 5, if the task reports it.
    pub run_time: Option<Millis>,
}

impl Step {
    /// What it counts towards the limits.
    pub fn bytes(&self) -> u64 {
        STEP_OVERHEAD_BYTES + (self.name.len() + self.value.len() + self.group.len()) as u64
    }
}

/// What a task is suspended for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wait {
    pub name: Box<str>,
    pub kind: StepKind,
    pub deadline: Millis,
}

/// Writes the entry `name` of a task's journal, unless it exists. → `WorkOutcome::Step`.
/// `TaskMissing`, `StepInvalid`, `OverQuota`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepCommand {
    pub task: TaskId,
    pub name: Box<str>,
    pub action: StepAction,
}

impl StepCommand {
    /// The run time that a `StepAction::Save` reports.
    pub fn run_time(&self) -> Option<Millis> {
        match self.action {
            StepAction::Save { run_time, .. } => run_time,
            StepAction::Wait { .. } | StepAction::Signal { .. } => None,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepAction {
    /// `AttemptEnded`, `TaskSuspending`, `RunBusy`. A `run_time` needs cluster version 5.
    Save { attempt: u32, value: Box<str>, run_time: Option<Millis> },
    /// If the outcome is `StepState::Open`, the end of the attempt suspends the task. `timeout` is
    /// up to `STEP_WAIT_MAX`. Only `StepKind::Tasks` has a `group`, whose name contains the run's
    /// id. Rejected as `Save`, and with `TaskGroupMissing`.
    Wait { attempt: u32, kind: StepKind, timeout: Millis, group: Box<str> },
    /// `task` may be any try. `TaskEnded`, `WaitTimedOut`.
    Signal { value: Box<str> },
}
