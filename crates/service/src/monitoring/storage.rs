//! Explains a nearly full quota of messages: nothing frees it unless a consumer or a person does.

use bessemer_engine::read_monitoring::QueueBacklog;

/// A sentence on the queue that uses the most of `quota`, if that is a quota of messages.
pub(super) fn largest_queue(quota: &str, queues: &[QueueBacklog]) -> Option<String> {
    let used: fn(&QueueBacklog) -> u64 = match quota {
        "messages" => |queue| queue.stored_messages,
        "bytes" => |queue| queue.stored_bytes,
        _ => return None,
    };
    let largest = queues.iter().max_by_key(|queue| used(queue))?;
    Some(format!(
        " Queue {} uses {}. Consume, redrive or delete its messages, or raise the quota.",
        largest.name,
        used(largest)
    ))
}
