//! The ways in which a task is created, and the options that have no meaning for each.
//!
//! Every way holds a whole `NewTask`, so an option applies unless it is refused here.

use crate::rejection::Rejection;
use crate::work::{NewTask, TaskOption};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WayIn {
    /// A submit, an invocation, a row of an outbox, or a successor.
    Submit,
    /// A member of a group, which includes the tasks that a job waits for.
    Member,
    /// The callback of a group.
    Callback,
    OneTimeSchedule,
    /// A schedule that repeats.
    Schedule,
    /// A route, a subscriber, a chain or a hook, which creates a task for each input.
    Trigger,
    /// A trigger that creates a message's task only when that has a slot.
    QueueWorker,
}

impl WayIn {
    pub const ALL: [WayIn; 7] = [
        WayIn::Submit,
        WayIn::Member,
        WayIn::Callback,
        WayIn::OneTimeSchedule,
        WayIn::Schedule,
        WayIn::Trigger,
        WayIn::QueueWorker,
    ];

    /// The subject of an error message.
    pub const fn subject(self) -> &'static str {
        match self {
            WayIn::Submit => "A submitted task",
            WayIn::Member => "A member of a group",
            WayIn::Callback => "A group's callback",
            WayIn::OneTimeSchedule => "A schedule",
            WayIn::Schedule => "A schedule that repeats",
            WayIn::Trigger => "A route, subscriber or chain",
            WayIn::QueueWorker => "A queue's worker",
        }
    }

    /// Why `option` has no meaning here, as the end of a sentence. `None` if it applies.
    pub const fn refusal(self, option: TaskOption) -> Option<&'static str> {
        use TaskOption::*;
        use WayIn::*;
        Some(match (option, self) {
            (_, Submit) => return None,
            (Unique | Replace | DelayMax | Supersede | Once, Member) => {
                "it can stand for a task that others own, whereas a group counts, cancels and \
                 retries its own members. Give it a member name instead"
            }
            (Unique | Replace | DelayMax | Supersede | Once, Trigger | QueueWorker) => {
                "each input needs its own task, and one value for all would drop the others"
            }
            (Supersede | Once, Schedule) => {
                "every run would repeat the value, so only the first would happen. Use unique"
            }
            (Reference, Trigger | QueueWorker)
            | (EarlyId, OneTimeSchedule | Schedule | Trigger | QueueWorker) => {
                "it names one job, and many can be created"
            }
            (RetryOf, Member) => "a retry belongs to the group of the task that it repeats",
            (RetryOf, _) => "it names a task that is running now, and this task is created later",
            (Traceparent | Tracestate, OneTimeSchedule | Schedule) => {
                "a trace follows a request, and a run is started by the clock"
            }
            (Traceparent | Tracestate, Trigger | QueueWorker) => {
                "each task continues the trace of its input"
            }
            (CheckedArguments, Trigger | QueueWorker) => {
                "the arguments come from each input, so they cannot be checked in advance"
            }
            (Delay | Expires | Key, QueueWorker) => {
                "it governs how a task waits, and here the message waits instead. Use the message's \
                 delay, expiration or ordering key"
            }
            (
                Key | Delay | Expires | Unique | Replace | Supersede | Cost | DelayMax | Reference
                | Once | AcceptUnknown | Priority | Pool | Timeout | Label | Traceparent
                | Tracestate | InheritedKey | EarlyId | CheckedArguments,
                _,
            ) => return None,
        })
    }

    /// Whether the payload comes from elsewhere when the task is created.
    pub fn supplies_payload(self) -> bool {
        matches!(self, WayIn::Callback | WayIn::Trigger | WayIn::QueueWorker)
    }

    /// Refuses the first option of `task` that has no meaning here: `SettingInvalid`.
    pub fn check(self, task: &NewTask) -> Result<(), Rejection> {
        let subject = self.subject();
        if self.supplies_payload() && !task.payload.is_empty() {
            let why = format!("{subject} supplies the payload. Remove payload from its task");
            return Err(Rejection::setting(why));
        }
        let mut given = TaskOption::ALL.iter().filter(|option| option.is_set(task));
        given
            .find_map(|option| self.explain(*option))
            .map_or(Ok(()), |why| Err(Rejection::setting(why)))
    }

    /// `refusal` as an error message.
    pub fn explain(self, option: TaskOption) -> Option<String> {
        let why = self.refusal(option)?;
        Some(format!("{} cannot have {}: {why}", self.subject(), option.name()))
    }
}
