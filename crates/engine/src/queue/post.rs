//! Post: appends messages in order, making the queue if it is missing.
//!
//! Not here: waking who waits (an effect). Source: ironmq-v3.md 4.1, 3.8.
//! Invariant: ids grow in the order of the request, and no id is ever given twice.

use bessemer_model::limits::{
    BODY_BYTES_MAX, DELAY_MAX, MESSAGE_EXPIRATION_MAX, MESSAGE_EXPIRATION_MIN,
    ORDERING_KEY_BYTES_MAX, POST_COUNT_MAX, QUEUE_NAME_BYTES_MAX,
};
use bessemer_model::rejection::{Counted, Named, Quotum, Timed};
use bessemer_model::{
    ClusterVersion, MessageId, Millis, NewMessage, Outcome, Position, ProjectId, QueueName,
    QueueSettings, Rejection,
};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use crate::codec::message::encode_extras;
use crate::fault::{Fault, Refusal};
use crate::queue::arrive::{Arrival, arrive};
use crate::queue::{check_length, check_time, store};
use crate::state::{OpenProject, OpenQueue, State};
use crate::stats::messages::{Event, count_in};
use crate::tables::message::{self, Details};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: QueueName,
    messages: Vec<NewMessage>,
) -> Result<Outcome, Refusal> {
    let post = check(state, project, queue, messages)?;
    let ids = change(state, post)?;
    Ok(tell(ids))
}

struct Post {
    project: OpenProject,
    name: QueueName,
    /// `None`: to be made.
    queue: Option<OpenQueue>,
    messages: Vec<NewMessage>,
}

fn check(
    state: &State,
    project: &ProjectId,
    name: QueueName,
    messages: Vec<NewMessage>,
) -> Result<Post, Refusal> {
    let project = state.project(project)?;
    check_length(Named::QueueName, name.as_str(), QUEUE_NAME_BYTES_MAX)?;
    let (count, count_max) = (messages.len() as u64, POST_COUNT_MAX as u64);
    if count > count_max {
        let what = Counted::Messages;
        return Err(Rejection::CountOutOfRange { what, count, count_max }.into());
    }
    for message in &messages {
        check_message(message)?;
    }
    let queue = state.find_queue(&project, &name)?;
    let (usage, quota) = (&project.row.usage, &project.row.quota);
    if queue.is_none() && usage.queues >= quota.queues_max {
        return Err(over(Quotum::Queues, quota.queues_max));
    }
    if count > 0 && usage.messages + count > quota.messages_max {
        return Err(over(Quotum::Messages, quota.messages_max));
    }
    let body_bytes: u64 = messages.iter().map(size).sum();
    if body_bytes > 0 && usage.bytes + body_bytes > quota.bytes_max {
        return Err(over(Quotum::Bytes, quota.bytes_max));
    }
    Ok(Post { project, name, queue, messages })
}

/// Bytes of its body and its extras.
pub(crate) fn size(message: &NewMessage) -> u64 {
    (message.body.len() + message.extras.bytes()) as u64
}

fn check_message(message: &NewMessage) -> Result<(), Rejection> {
    message.extras.check()?;
    if size(message) > BODY_BYTES_MAX as u64 {
        let (bytes, bytes_max) = (size(message), BODY_BYTES_MAX as u64);
        return Err(Rejection::LengthOutOfRange { what: Named::Body, bytes, bytes_max });
    }
    check_time(Timed::Delay, message.delay, Millis::ZERO, DELAY_MAX)?;
    if let Some(expiration) = message.expiration {
        let (min, max) = (MESSAGE_EXPIRATION_MIN, MESSAGE_EXPIRATION_MAX);
        check_time(Timed::MessageExpiration, expiration, min, max)?;
    }
    if let Some(key) = &message.ordering_key {
        check_length(Named::OrderingKey, key.as_str(), ORDERING_KEY_BYTES_MAX)?;
    }
    Ok(())
}

fn over(what: Quotum, limit: u64) -> Refusal {
    Rejection::OverQuota { what, limit }.into()
}

fn change(state: &mut State, post: Post) -> Result<Vec<MessageId>, Fault> {
    let Post { mut project, name, queue, mut messages } = post;
    mutants::shuffle(Mutant::HashMapOrderInApply, &mut messages);
    let mut queue = match queue {
        Some(queue) => queue,
        None => store::make_queue(state, &mut project, name, QueueSettings::default()),
    };
    if let Some(node) = state.proposer.filter(|_| project.row.quota.posts_per_s_max != 0) {
        state.effects.count_rate_limit_used(&project.id, node, messages.len() as u64);
    }
    let mut ids = Vec::with_capacity(messages.len());
    for new in messages {
        ids.push(add(state, &mut project, &mut queue, new, Details::default())?);
    }
    assert!(ids.is_sorted_by(|one, next| one < next), "ids grow");
    state.save_queue(&project, &mut queue);
    state.save_project(&project);
    Ok(ids)
}

/// Appends one message and counts it, without looking at the quota. If `details` has
/// `original_bytes`, the caller writes that row. The caller saves queue and project.
pub(crate) fn add(
    state: &mut State,
    project: &mut OpenProject,
    queue: &mut OpenQueue,
    new: NewMessage,
    details: Details,
) -> Result<MessageId, Fault> {
    let sequence = state.core.next_sequence;
    state.core.next_sequence += 1;
    let id = MessageId::new(state.group, sequence);
    let posted_at = state.is_at_least(ClusterVersion::V2).then(|| state.now());
    let has_extras = !new.extras.is_empty();
    let arrival = Arrival {
        id,
        position: Position(sequence),
        body_bytes: size(&new) + details.original_bytes.unwrap_or(0),
        delay: new.delay,
        life: new.expiration.unwrap_or(queue.row.settings.message_expiration),
        ordering_key: new.ordering_key,
        reserved_count: 0,
        moved_from: None,
        details: Details { posted_at, has_extras, ..details },
    };
    count_in(state, project, queue, Event::Posted);
    project.row.usage.messages += 1;
    project.row.usage.bytes += arrival.body_bytes;
    state.rows.insert(Table::Body, message::body_key(id), new.body);
    if has_extras {
        state.rows.insert(Table::Body, message::extras_key(id), encode_extras(&new.extras));
    }
    arrive(state, &project.id, queue, arrival)?;
    Ok(id)
}

fn tell(ids: Vec<MessageId>) -> Outcome {
    Outcome::Posted { ids }
}
