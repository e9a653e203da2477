//! Converts the options of messages and queues: priority, deduplication, FIFO, defaults and tags.
//!
//! Invariant: a request that sets none of them gets the defaults.

use bessemer_model::limits::{MESSAGE_TIMEOUT_MAX, MESSAGE_TIMEOUT_MIN};
use bessemer_model::message::shortened;
use bessemer_model::rejection::Timed;
use bessemer_model::{
    Labels, MessageOptions, Millis, OptionsPatch, Priority, QueueOptions, Rejection,
};
use bessemer_wire_core::v1::{self, DeduplicationScope};

use super::listed;
use crate::respond::Refusal;

pub(super) fn message_options(new: &v1::NewMessage) -> Result<MessageOptions, Refusal> {
    if new.never_expire && new.expiration_ms.is_some() {
        return Err(Refusal::Bad("Set either never_expire or expiration_ms".to_owned()));
    }
    // The engine allows more, for beanstalkd's jobs.
    let (time_to_run, min, max) =
        (new.timeout_ms.map(Millis), MESSAGE_TIMEOUT_MIN, MESSAGE_TIMEOUT_MAX);
    if let Some(given) = time_to_run.filter(|given| !(min..=max).contains(given)) {
        let what = Timed::MessageTimeout;
        return Err(Rejection::TimeOutOfRange { what, given, min, max }.into());
    }
    let labels = |id: &str| Labels { deduplication_id: Some(id.into()), ..Labels::default() };
    Ok(MessageOptions {
        priority: new.priority.map_or(Priority::DEFAULT, Priority),
        time_to_run,
        never_expires: new.never_expire,
        overrides_delay: false,
        labels: new.deduplication_id.as_deref().map(labels).map(Box::new),
    })
}

pub(super) fn options_patch(given: &v1::QueuePatch) -> Result<Option<Box<OptionsPatch>>, Refusal> {
    if let Some(name) = given.remove_tags.iter().find(|name| given.tags.contains_key(*name)) {
        let name = shortened(name);
        return Err(Refusal::Bad(format!("Tag {name:?} is in both tags and remove_tags")));
    }
    let scope = listed::<DeduplicationScope>("deduplication_scope", given.deduplication_scope)?;
    let removed = given.remove_tags.iter().map(|name| (name.as_str(), None));
    let set = given.tags.iter().map(|(name, value)| (name.as_str(), Some(value.as_str())));
    let tags = removed.chain(set).map(|(name, value)| (name.into(), value.map(Box::from)));
    let patch = OptionsPatch {
        fifo: given.fifo,
        content_deduplication: given.content_based_deduplication,
        deduplicate_per_key: scope.map(|scope| scope == DeduplicationScope::OrderingKey),
        never_expire: given.never_expire,
        rotate_returned: given.rotate_returned,
        delay: given.delay_ms.map(Millis),
        message_bytes_max: given.message_bytes_max,
        tags: tags.collect(),
        ..OptionsPatch::default()
    };
    Ok(patch.boxed())
}

/// A queue with only these options set. Its pause is left out, because that depends on the time.
pub(super) fn shown_options(options: &QueueOptions) -> v1::Queue {
    let scope = match (options.fifo, options.deduplicate_per_key) {
        (false, _) => DeduplicationScope::Unspecified,
        (true, false) => DeduplicationScope::Queue,
        (true, true) => DeduplicationScope::OrderingKey,
    };
    let is_limited = options.message_bytes_max != QueueOptions::default().message_bytes_max;
    v1::Queue {
        never_expire: options.never_expire,
        rotate_returned: options.rotate_returned,
        delay_ms: options.delay.0,
        message_bytes_max: is_limited.then_some(options.message_bytes_max),
        fifo: options.fifo,
        content_based_deduplication: options.content_deduplication,
        deduplication_scope: scope.into(),
        ..v1::Queue::default()
    }
}
