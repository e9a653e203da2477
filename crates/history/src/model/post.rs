//! The oracle's posts: the queue's rules, deduplication, and quotas.

use std::collections::BTreeMap;

use bessemer_model::limits::DEDUPLICATION_WINDOW;
use bessemer_model::rejection::{Named, Quotum};
use bessemer_model::{
    MessageId, Millis, NewMessage, OrderingKey, Posted, QueueName, QueueOptions, Rejection, Rules,
};
use sha2::{Digest, Sha256};

use super::queue::DeduplicationKey;
use super::{Counters, Message, Project, within};

impl Counters {
    /// `rules` is `None` for `PostMessages`, which is all or none.
    pub(super) fn post(
        &mut self,
        of: &mut Project,
        name: &QueueName,
        messages: &[NewMessage],
        rules: Option<Rules>,
    ) -> Result<Vec<Posted>, Rejection> {
        messages.iter().try_for_each(|new| new.extras.check())?;
        let (known, is_sqs) = (of.queues.get(name), rules == Some(Rules::Sqs));
        if known.is_none() && is_sqs {
            return Err(Rejection::QueueMissing { queue: name.clone() });
        }
        let settings = known.map_or_else(|| self.defaults(Rules::Native), |it| it.settings.clone());
        let options = settings.options;
        let (mut reasons, mut results, mut stored) = (Vec::new(), Vec::new(), Vec::new());
        let mut new_ids = BTreeMap::new();
        for new in messages.iter().map(|new| complete(new.clone(), &options)) {
            let key = deduplication_key(&new, &options);
            if options.fifo && new.ordering_key.is_none() {
                reasons.push(Rejection::OrderingKeyRequired { queue: name.clone() });
            }
            if options.fifo && is_sqs && key.is_none() {
                reasons.push(Rejection::DeduplicationIdRequired { queue: name.clone() });
            }
            let earlier = key.as_ref().and_then(|key| {
                let remembered = known.and_then(|queue| queue.deduplicated.get(key));
                remembered.filter(|(_, until)| self.now < *until).or(new_ids.get(key)).copied()
            });
            let (bytes, bytes_max) = (new.bytes(), options.message_bytes_max);
            results.push(if bytes > u64::from(bytes_max) {
                let (what, limit) = (Named::Body, u64::from(bytes_max));
                let too_large = Rejection::LengthOutOfRange { what, bytes, bytes_max: limit };
                reasons.extend(rules.is_none().then_some(too_large));
                Posted::TooLarge { bytes_max }
            } else if options.fifo && is_sqs && new.delay > Millis::ZERO {
                Posted::DelayRefused
            } else if let Some((first, _)) = earlier {
                Posted::Duplicate(first)
            } else {
                let id = MessageId::new(self.group, self.sequence + 1 + stored.len() as u64);
                new_ids.extend(key.map(|key| (key, (id, self.now.after(DEDUPLICATION_WINDOW)))));
                stored.push((id, new));
                Posted::Stored(id)
            });
        }
        let (usage, quota) = (of.usage(), of.quota);
        let bytes = stored.iter().map(|(_, new)| new.bytes()).sum();
        let over = within(Quotum::Queues, usage.queues, known.is_none().into(), quota.queues_max)
            .and(within(Quotum::Messages, usage.messages, stored.len() as u64, quota.messages_max))
            .and(within(Quotum::Bytes, usage.bytes, bytes, quota.bytes_max));
        reasons.extend(over.err());
        self.refuse(reasons)?;

        of.deduplication_ends.extend(new_ids.values().map(|(id, until)| (*until, *id)));
        let queue = self.open(of, name.clone());
        queue.deduplicated.extend(new_ids);
        for (id, new) in stored {
            let is_own = new.delay > Millis::ZERO || new.options.overrides_delay && !options.fifo;
            let delay = if is_own { new.delay } else { options.delay };
            let life = new.expiration.unwrap_or(settings.message_life());
            let mut message = Message::new(id, new);
            message.expires_at = self.end_of_life(&message, life);
            message.delayed = (delay > Millis::ZERO).then(|| self.now.after(delay));
            self.sequence += 1;
            queue.add(self.sequence, message);
        }
        Ok(results)
    }
}

/// Fills in what a FIFO queue derives: the ordering key and the deduplication id.
fn complete(mut new: NewMessage, options: &QueueOptions) -> NewMessage {
    if options.fifo {
        let mut labels = *new.options.labels.take().unwrap_or_default();
        let group = labels.group.take().map(|group| OrderingKey::new(&*group));
        new.ordering_key = new.ordering_key.or(group);
        if options.content_deduplication && labels.deduplication_id.is_none() {
            labels.deduplication_id = Some(format!("{:x}", Sha256::digest(&new.body)).into());
        }
        new.options.labels = labels.boxed();
    }
    new
}

fn deduplication_key(new: &NewMessage, options: &QueueOptions) -> Option<DeduplicationKey> {
    let scope = new.ordering_key.clone().filter(|_| options.deduplicate_per_key);
    Some((scope, new.options.deduplication_id()?.into()))
}
