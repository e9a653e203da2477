//! The lineage of a task or message: all that belongs to the same piece of work, as a tree.
//!
//! `links.rs` reads single links, and `walk.rs` follows them up to the earliest step and then down.
//! Not here: who may read a step.
//! Invariants: the path to the requested step is always listed; whatever a limit leaves out is
//! counted in `Step::omitted` or sets `Lineage::is_partial`.

mod failures;
mod links;
mod walk;

use bessemer_model::{
    DeadLetterOrigin, MessageId, Millis, ProjectId, QueueName, Rejection, TaskId,
};
use bessemer_seam::kv::KvRead;

pub use self::failures::{FailedChildren, failed_children};
use self::links::{Links, Node};
use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::queries::read::queue_or_rejection;
use crate::queries::read_messages::MessageStatus;
use crate::queries::read_push::PushStatus;
use crate::queries::read_task_groups::GroupRow;
use crate::queries::read_work::TaskView;
use crate::tables::lineage::Provenance;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Start {
    Task(TaskId),
    /// The message need not be in that queue any more.
    Message(QueueName, MessageId),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lineage {
    /// In depth-first order. Empty if nothing is known of a message.
    pub steps: Vec<Step>,
    pub is_partial: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    pub subject: Subject,
    pub link: Link,
    /// The index of an earlier step.
    pub parent: Option<usize>,
    /// It failed, and no later try exists.
    pub is_failed: bool,
    /// It has the latest error of the requested message.
    pub is_last_error: bool,
    /// Its retries, tasks, pushes, members, batch messages or children that are not listed.
    pub omitted: usize,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Subject {
    Task(Box<TaskView>),
    ExpiredTask(TaskId),
    Message(QueueName, MessageId, Presence),
    Push(QueueName, Box<PushStatus>),
    Group(Box<GroupRow>),
    ExpiredGroup(Box<str>),
}

/// What became of a message in one queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Presence {
    Present(Box<Present>),
    DeadLettered,
    /// A redrive took it out at that time.
    Redriven(Millis),
    Moved,
    /// It is gone, and its last task or its pushes succeeded.
    Processed,
    /// It was acknowledged or deleted, or it has expired.
    Gone,
    /// The project has too many queues to locate it.
    Unknown,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Present {
    pub status: MessageStatus,
    pub origin: Option<DeadLetterOrigin>,
    /// Its body, if it is the report of a failed push.
    pub report: Option<Vec<u8>>,
    /// A redrive brought it to this queue, and restarted its count of deliveries.
    pub is_redriven: bool,
    pub(crate) provenance: Provenance,
}

/// How a step follows from its parent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Link {
    Start,
    Delivery,
    Retry,
    OnSuccess,
    OnFailure,
    /// `on_cancel` or `on_abort` of a cancelled task.
    OnCancel,
    /// `OnSuccess` or `OnFailure`; the parent does not show which.
    Chain,
    Member,
    Callback,
    DeadLetter,
    Moved,
    Batch,
    /// The parent is a task, and created it with its token.
    Started,
}

/// Needs a frozen view. Rejects: `ProjectMissing`, `QueueMissing`, `TaskMissing`.
pub fn lineage(
    view: &dyn KvRead,
    project: &ProjectId,
    start: &Start,
) -> Result<Result<Lineage, Rejection>, Fault> {
    let Some(number) = number_of(view, project)? else {
        return Ok(Err(Rejection::ProjectMissing { project: project.clone() }));
    };
    let mut links = Links::new(view, project, number);
    let node = match start {
        Start::Task(task) => match links.task(*task)? {
            Some(_) => Node::Task(*task),
            None => return Ok(Err(Rejection::TaskMissing { task: *task })),
        },
        Start::Message(queue, id) => {
            if let Err(rejection) = queue_or_rejection(view, project, queue)? {
                return Ok(Err(rejection));
            }
            if links.locate(*id, queue)?.is_none() && !links.pushes(queue, *id)?.is_empty() {
                links.first_queues.insert(*id, queue.clone());
            }
            Node::Message(*id)
        }
    };
    walk::from(links, node).map(Ok)
}
