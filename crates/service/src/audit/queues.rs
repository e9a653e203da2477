//! Audit descriptions of pauses, kicks and queue options.
//!
//! Invariant: the values of tags and stored attributes are not recorded.

use bessemer_model::{AuditClass, Millis, OptionsPatch, QueueCommand, TextChanges};

use super::Change;

/// Empty for the commands that only post or consume.
pub(super) fn changes(command: &QueueCommand) -> Vec<Change> {
    let change = |action, queue| Change::new(AuditClass::Resources, action, queue);
    match command {
        QueueCommand::Pause { queue, length, .. } if *length == Millis::ZERO => {
            vec![change("resume_queue", queue)]
        }
        QueueCommand::Pause { queue, length, .. } => {
            let length_ms = (*length != Millis::NEVER).then_some(length.0);
            vec![change("pause_queue", queue).with("length_ms", length_ms)]
        }
        QueueCommand::Unblock { queue, message, how } => {
            let change = change("unblock", queue).with("message", Some(message));
            vec![change.with("action", Some(how.name()))]
        }
        QueueCommand::DeleteEmpty { queue } => vec![change("delete_empty_queue", queue)],
        QueueCommand::Kick { queue, count, .. } => {
            vec![Change::new(AuditClass::Bulk, "kick", queue).with("count_max", Some(count))]
        }
        QueueCommand::Post { .. }
        | QueueCommand::Receive { .. }
        | QueueCommand::ReserveAny { .. }
        | QueueCommand::ReserveById { .. }
        | QueueCommand::Change { .. } => Vec::new(),
    }
}

pub(super) fn options(change: Change, patch: &OptionsPatch) -> Change {
    change
        .with("create_only", patch.create_only.then_some(true))
        .with("fifo", patch.fifo)
        .with("content_deduplication", patch.content_deduplication)
        .with("deduplicate_per_key", patch.deduplicate_per_key)
        .with("never_expire", patch.never_expire)
        .with("rotate_returned", patch.rotate_returned)
        .with("delay_ms", patch.delay.map(|time| time.0))
        .with("wait_ms", patch.wait.map(|time| time.0))
        .with("message_bytes_max", patch.message_bytes_max)
        .with("replace_tags", patch.replace_tags.then_some(true))
        .with_list("tags", names(&patch.tags, true))
        .with_list("remove_tags", names(&patch.tags, false))
        .with_list("attributes", names(&patch.attributes, true))
        .with_list("remove_attributes", names(&patch.attributes, false))
}

fn names(changes: &TextChanges, is_set: bool) -> impl Iterator<Item = &str> {
    changes.iter().filter(move |(_, value)| value.is_some() == is_set).map(|(name, _)| &**name)
}
