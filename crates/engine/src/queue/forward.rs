//! Messages and tasks that the engine itself creates for a subscriber, a chain or an alert.
//!
//! They may overdraw the project's quota by a bounded amount: at a full quota, passing messages on
//! is what frees it, and alerts matter most.

use bessemer_model::push::Destination;
use bessemer_model::rejection::Quotum;
use bessemer_model::work::{NewTask, Variables};
use bessemer_model::{NewMessage, QueueName, Rejection, TaskId};

use crate::code::unknown;
use crate::fault::{Fault, Refusal};
use crate::queue::dead_letter::open_target;
use crate::queue::post::{self, size};
use crate::reference::link;
use crate::state::{OpenProject, State};
use crate::tables::task::HandedTo;
use crate::task::create::{Made, Origin, create};
use crate::task::input::Addendum;
use crate::task::submit::check_room;

/// Added to a tenth of the quota.
const OVERDRAFT_MESSAGES: u64 = 1_000;
const OVERDRAFT_BYTES: u64 = 16 << 20;
const OVERDRAFT_QUEUES: u64 = 100;

/// What only a task has. The destination's own label and key prevail.
#[derive(Default)]
pub(crate) struct ForTask {
    pub label: Box<str>,
    pub key: Box<str>,
    pub is_checked: bool,
    pub env: Variables,
    pub origin: Origin,
}

/// Posts `message`, or creates a task from its body and attributes. After a rejection nothing has
/// changed. The caller saves the project, and has not borrowed the destination's row.
pub(crate) fn forward(
    state: &mut State,
    project: &mut OpenProject,
    to: &Destination,
    message: NewMessage,
    for_task: ForTask,
) -> Result<Result<HandedTo, Rejection>, Fault> {
    separate(match to {
        Destination::Queue(queue) => to_queue(state, project, queue, message),
        Destination::Code(task) => to_code(state, project, (**task).clone(), message, for_task)
            .map(|(task, _)| HandedTo::Task(task)),
    })
}

/// Sets a rejection, which the caller records, apart from a fault.
pub(crate) fn separate<T>(result: Result<T, Refusal>) -> Result<Result<T, Rejection>, Fault> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Refusal::Rejected(rejection)) => Ok(Err(rejection)),
        Err(Refusal::Fault(fault)) => Err(fault),
    }
}

/// Whether a message of this size fits the quota and its overdraft. Rejects: `OverQuota`.
pub(crate) fn check_overdraft(
    state: &State,
    project: &OpenProject,
    name: &QueueName,
    bytes: u64,
) -> Result<(), Refusal> {
    let (usage, quota) = (project.row.usage, project.row.quota);
    let is_new = state.find_queue(project, name)?.is_none();
    for (what, used, limit, overdraft) in [
        (
            Quotum::Queues,
            if is_new { usage.queues + 1 } else { 0 },
            quota.queues_max,
            OVERDRAFT_QUEUES,
        ),
        (Quotum::Messages, usage.messages + 1, quota.messages_max, OVERDRAFT_MESSAGES),
        (Quotum::Bytes, usage.bytes + bytes, quota.bytes_max, OVERDRAFT_BYTES),
    ] {
        if used > limit.saturating_add(limit / 10 + overdraft) {
            return Err(Rejection::OverQuota { what, limit }.into());
        }
    }
    Ok(())
}

fn to_queue(
    state: &mut State,
    project: &mut OpenProject,
    name: &QueueName,
    message: NewMessage,
) -> Result<HandedTo, Refusal> {
    check_overdraft(state, project, name, size(&message))?;
    let mut queue = open_target(state, project, name)?;
    let id = post::add(state, project, &mut queue, message, Default::default())?;
    state.save_queue(project, &mut queue);
    Ok(HandedTo::Message(name.clone(), id))
}

/// Completes the `task` of a destination with `message`, and creates it.
pub(crate) fn to_code(
    state: &mut State,
    project: &OpenProject,
    mut task: NewTask,
    message: NewMessage,
    for_task: ForTask,
) -> Result<(TaskId, Made), Refusal> {
    let ForTask { label, key, is_checked, env, mut origin } = for_task;
    (task.payload, task.trace) = (message.body, message.extras.trace);
    task.timeout = state.quota(project).current_timeout(task.timeout);
    task.options.is_checked |= is_checked;
    if task.label.is_empty() {
        task.label = label;
    }
    if task.options.key.is_empty() && task.options.inherited_key.is_empty() {
        task.options.key = key;
    }
    origin.addendum = Addendum::new(&Vec::new(), &env, &message.extras.attributes);
    let (number, bytes) = (project.row.number, (task.payload.len() + origin.addendum.len()) as u64);
    unknown::check_one(state, number, &task.code, task.options.accepts_unknown)?;
    link::check(state, number, &task.options.reference)?;
    let limit = state.work_usage(number)?.limits().task_bytes_max;
    // A step of a chain takes the place of its parent, which is still counted.
    if origin.parent.is_none() {
        check_room(state, number, 1, bytes)?;
    } else if state.work_usage(number)?.payload_bytes + bytes > limit + limit / 10 {
        return Err(Rejection::OverQuota { what: Quotum::PayloadBytes, limit }.into());
    }
    Ok(create(state, number, task, origin)?)
}

/// Why `forward` was rejected. The text is replicated state, so unlike the rejection's own it can
/// change only with the cluster version.
pub(crate) fn explain(rejection: &Rejection) -> String {
    match rejection {
        Rejection::CodeMissing { code } => format!("Code {code} not found"),
        _ => "The project is over its quota".to_owned(),
    }
}
