//! Applies a queue's rules to the messages of a post: size limit, FIFO rules and deduplication.
//!
//! It only reads. Not here: storing the messages and their deduplication ids (`post.rs`).

use std::collections::BTreeMap;

use bessemer_model::rejection::Named;
use bessemer_model::{
    MessageId, Millis, NewMessage, OrderingKey, Posted, QueueName, QueueOptions, Rejection, Rules,
    StoreId,
};
use bessemer_seam::mutants::{self, Mutant};
use sha2::{Digest, Sha256};

use crate::fault::{Fault, Refusal};
use crate::queue::deduplication;
use crate::state::State;
use crate::tables::deduplication::Key;

/// The queue that is posted to, as it is or will be created.
pub(crate) struct Target<'a> {
    pub name: &'a QueueName,
    pub store: StoreId,
    pub options: QueueOptions,
}

/// What will become of a post.
pub(crate) struct Screened {
    /// One per message of the request.
    pub results: Vec<Posted>,
    /// The deduplication ids to remember.
    pub new_ids: BTreeMap<Key, MessageId>,
}

/// Leaves in `messages` those that are to be stored, which then get consecutive ids.
///
/// `rules` is `None` for an all-or-none post, which is rejected if a message is refused.
pub(crate) fn screen(
    state: &State,
    target: &Target<'_>,
    rules: Option<Rules>,
    messages: &mut Vec<NewMessage>,
) -> Result<Screened, Refusal> {
    let Target { store, options, .. } = *target;
    let (is_sqs, bytes_max) = (rules == Some(Rules::Sqs), options.message_bytes_max);
    // An SQS client takes the suffix for a promise of order, which a standard queue would break.
    if is_sqs && !options.fifo && target.name.as_str().ends_with(".fifo") {
        return Err(Rejection::setting(format!(
            "Queue {} is a standard queue despite its name. Delete it, and create it with the \
             attribute FifoQueue",
            target.name
        ))
        .into());
    }
    let (mut results, mut new_ids) = (Vec::with_capacity(messages.len()), BTreeMap::new());
    let mut sequence = state.core.next_sequence;
    for message in messages.iter_mut() {
        if options.fifo {
            complete_for_fifo(target, is_sqs, message)?;
        }
        if message.bytes() > bytes_max.into() {
            if rules.is_none() {
                let (what, bytes, bytes_max) = (Named::Body, message.bytes(), bytes_max.into());
                return Err(Rejection::LengthOutOfRange { what, bytes, bytes_max }.into());
            }
            results.push(Posted::TooLarge { bytes_max });
            continue;
        }
        if options.fifo && is_sqs && message.delay > Millis::ZERO {
            results.push(Posted::DelayRefused);
            continue;
        }
        let id = MessageId::new(state.group, sequence);
        if let Some(given) = message.options.deduplication_id() {
            let scope = message.ordering_key.as_ref().filter(|_| options.deduplicate_per_key);
            let key = Key::new(store, scope, given);
            if let Some(first) = first_with(state, &new_ids, &key)? {
                if !mutants::on(Mutant::DuplicateStored) {
                    results.push(Posted::Duplicate(first));
                    continue;
                }
            } else {
                new_ids.insert(key, id);
            }
        }
        results.push(Posted::Stored(id));
        sequence += 1;
    }
    let mut each = results.iter();
    messages.retain(|_| matches!(each.next(), Some(Posted::Stored(_))));
    Ok(Screened { results, new_ids })
}

/// Gives the message its ordering key and its content-based deduplication id.
fn complete_for_fifo(
    target: &Target<'_>,
    is_sqs: bool,
    message: &mut NewMessage,
) -> Result<(), Rejection> {
    let mut labels = message.options.labels.take().map(|labels| *labels).unwrap_or_default();
    let group = labels.group.take().map(OrderingKey::new);
    let key = message.ordering_key.take().or(group);
    let key = key.ok_or_else(|| Rejection::OrderingKeyRequired { queue: target.name.clone() })?;
    message.ordering_key = Some(key);
    if labels.deduplication_id.is_none() && target.options.content_deduplication {
        labels.deduplication_id = Some(format!("{:x}", Sha256::digest(&message.body)).into());
    }
    if labels.deduplication_id.is_none() && is_sqs {
        return Err(Rejection::DeduplicationIdRequired { queue: target.name.clone() });
    }
    message.options.labels = labels.boxed();
    Ok(())
}

/// The earlier message with this deduplication id, in this post or in another.
fn first_with(
    state: &State,
    new_ids: &BTreeMap<Key, MessageId>,
    key: &Key,
) -> Result<Option<MessageId>, Fault> {
    if let Some(first) = new_ids.get(key) {
        return Ok(Some(*first));
    }
    deduplication::find(state, key)
}
