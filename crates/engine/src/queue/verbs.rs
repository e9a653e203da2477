//! From a `QueueCommand` to its verb.

use bessemer_model::{Outcome, ProjectId, QueueCommand};

use crate::fault::Refusal;
use crate::queue::receive::Receive;
use crate::queue::{change, delete, kick, pause, post, receive, reserve_one, unblock};
use crate::state::State;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    command: QueueCommand,
) -> Result<Outcome, Refusal> {
    match command {
        QueueCommand::Post { queue, messages, rules } => {
            post::apply_each(state, project, queue, messages, rules)
        }
        QueueCommand::Receive { queue, count, timeout, attempt } => {
            receive::apply(state, project, &queue, &Receive { count, timeout, attempt })
        }
        QueueCommand::ReserveAny { queues } => reserve_one::any(state, project, &queues),
        QueueCommand::ReserveById { queue, message } => {
            reserve_one::by_id(state, project, &queue, message)
        }
        QueueCommand::Change { queue, changes } => change::apply(state, project, &queue, &changes),
        QueueCommand::Kick { queue, count, from } => {
            kick::apply(state, project, &queue, count, from)
        }
        QueueCommand::DeleteEmpty { queue } => delete::if_empty(state, project, queue),
        QueueCommand::Unblock { queue, message, how } => {
            unblock::apply(state, project, &queue, message, how)
        }
        QueueCommand::Pause { queue, length, must_exist } => {
            pause::apply(state, project, queue, length, must_exist)
        }
    }
}
