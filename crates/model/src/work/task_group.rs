//! Task groups: tasks whose last end creates one callback. All of it needs cluster version 3.

use crate::ids::TaskId;
use crate::message::shortened;
use crate::push::Destination;
use crate::rejection::Rejection;
use crate::trace::TraceContext;
use crate::units::Millis;
use crate::work::task::NewTask;

/// Stands for the group of the task that sends a request. No group has this name.
pub const OWN_GROUP: &str = "@own";

/// Unlike a group's name, it is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TaskGroupId(pub u64);

/// Names a group of the request's project.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupRef {
    pub name: Box<str>,
    /// If set, a group of this name with another id counts as missing.
    pub id: Option<TaskGroupId>,
}

impl GroupRef {
    pub fn named(name: &str) -> GroupRef {
        GroupRef { name: name.into(), id: None }
    }

    pub fn missing(&self) -> Rejection {
        Rejection::TaskGroupMissing { group: shortened(&self.name).into() }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewGroup {
    /// Up to `TASK_GROUP_NAME_BYTES_MAX`. If empty, it is generated, and the command must seal.
    pub name: Box<str>,
    /// Gets the callback.
    pub then: Option<Destination>,
    /// Passed to the callback: 0..=`PAYLOAD_BYTES_MAX` bytes, or `WORK_TEXT_BYTES_MAX` for a queue.
    pub payload: Box<str>,
    /// Unless every member is complete, the group fails without a callback. Needs cluster version 4.
    pub callback_on_success: bool,
    /// The group fails if it is open for this long: 1 s..=`DELAY_MAX`.
    pub seal_within: Millis,
    /// For the callback.
    pub trace: Option<TraceContext>,
    /// Any value but the default needs cluster version 6.
    pub callback_options: CallbackOptions,
}

impl NewGroup {
    /// Sets `then`, and moves those options of its task that a group stores apart from it.
    pub fn set_callback(&mut self, mut then: Destination) {
        if let Destination::Code(task) = &mut then {
            let (own, apart) = (&mut task.options, &mut self.callback_options);
            apart.accepts_unknown |= std::mem::take(&mut own.accepts_unknown);
            if !own.inherited_key.is_empty() {
                apart.inherited_key = std::mem::take(&mut own.inherited_key);
            }
            self.trace = task.trace.take();
        }
        self.then = Some(then);
    }
}

/// The two options of a callback that are not part of its group's identity, because a repeat of the
/// request may lack them. Format 6 stores them apart from `NewGroup::then`, even without one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CallbackOptions {
    pub accepts_unknown: bool,
    pub inherited_key: Box<str>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewMember {
    /// Unique in the group, or empty. Up to `TASK_GROUP_NAME_BYTES_MAX`.
    pub name: Box<str>,
    pub task: NewTask,
}

/// Each has the outcome `WorkOutcome::TaskGroup`. The comments name the rejections of groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TaskGroupCommand {
    /// Creates the group unless it exists with the same callback, then acts as `Add`.
    /// `TaskGroupExists`, `TaskGroupClosed`.
    Create { group: NewGroup, members: Vec<NewMember>, seal: bool },
    /// Adds those of 0..=`TASKS_COUNT_MAX` members that the group lacks, all or none.
    /// `TaskGroupMissing`, `TaskGroupClosed`.
    Add { group: GroupRef, members: Vec<NewMember>, seal: bool },
    /// Ends the group without a callback. A timer cancels its members.
    /// `TaskGroupMissing`, and `TaskGroupClosed` if it is complete.
    Cancel { group: GroupRef },
    /// Frees the name. A timer deletes the members. `TaskGroupMissing`, `TaskGroupBusy`.
    Delete { group: GroupRef },
    /// Creates a group that reuses the successful members and runs the others again, or returns the
    /// one that an earlier retry created. Needs cluster version 4. `TaskGroupMissing`,
    /// `TaskGroupBusy`.
    Retry { group: GroupRef },
}

impl TaskGroupCommand {
    pub fn members(&self) -> &[NewMember] {
        match self {
            Self::Create { members, .. } | Self::Add { members, .. } => members,
            Self::Cancel { .. } | Self::Delete { .. } | Self::Retry { .. } => &[],
        }
    }

    /// Whether it creates a group with `NewGroup::callback_on_success`.
    pub fn has_condition(&self) -> bool {
        matches!(self, Self::Create { group, .. } if group.callback_on_success)
    }

    pub fn has_callback_options(&self) -> bool {
        matches!(self, Self::Create { group, .. }
            if group.callback_options != CallbackOptions::default())
    }

    /// Whether it creates a group whose callback has further options than `CallbackOptions`.
    pub fn needs_version_7(&self) -> bool {
        matches!(self, Self::Create { group, .. }
            if group.then.as_ref().is_some_and(Destination::needs_version_7))
    }

    pub fn is_retry(&self) -> bool {
        matches!(self, Self::Retry { .. })
    }

    /// As `Command::grows`.
    pub fn grows(&self) -> bool {
        matches!(self, Self::Create { .. } | Self::Retry { .. }) || !self.members().is_empty()
    }

    /// The trace contexts of the callback and of the members.
    pub fn traces(&mut self) -> impl Iterator<Item = &mut Option<TraceContext>> {
        let (callback, members): (_, &mut [NewMember]) = match self {
            Self::Create { group, members, .. } => (Some(&mut group.trace), members),
            Self::Add { members, .. } => (None, members),
            Self::Cancel { .. } | Self::Delete { .. } | Self::Retry { .. } => (None, &mut []),
        };
        callback.into_iter().chain(members.iter_mut().map(|member| &mut member.task.trace))
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupOutcome {
    pub id: TaskGroupId,
    pub created: bool,
    /// The latest try of each member of the command, in its order.
    pub tasks: Vec<TaskId>,
}

/// The numbers are part of the stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupState {
    Open = 0,
    /// Only its running members may add members.
    Sealed = 1,
    /// Every member has ended, and the callback was created.
    Complete = 2,
    /// It was not sealed in time, or it ended without its callback.
    Failed = 3,
    Cancelled = 4,
}

impl GroupState {
    pub const ALL: [GroupState; 5] =
        [Self::Open, Self::Sealed, Self::Complete, Self::Failed, Self::Cancelled];

    pub fn has_ended(self) -> bool {
        !matches!(self, Self::Open | Self::Sealed)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Sealed => "sealed",
            Self::Complete => "complete",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// The state of a member's latest try. The numbers are part of the stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberState {
    Pending = 0,
    Complete = 1,
    Failed = 2,
    Cancelled = 3,
}

impl MemberState {
    pub const ALL: [MemberState; 4] =
        [Self::Pending, Self::Complete, Self::Failed, Self::Cancelled];
}

/// A group's members by state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemberCounts {
    pub pending: u32,
    pub complete: u32,
    pub failed: u32,
    pub cancelled: u32,
}

impl MemberCounts {
    pub fn total(self) -> u32 {
        self.pending + self.complete + self.failed + self.cancelled
    }

    pub fn of(&mut self, state: MemberState) -> &mut u32 {
        match state {
            MemberState::Pending => &mut self.pending,
            MemberState::Complete => &mut self.complete,
            MemberState::Failed => &mut self.failed,
            MemberState::Cancelled => &mut self.cancelled,
        }
    }
}

/// A task's place in a group. Every retry inherits it, and it outlives the group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupLink {
    pub id: TaskGroupId,
    pub name: Box<str>,
    /// The member's index; `None` for the callback.
    pub member: Option<u32>,
}
