//! Invariants of subscriptions to notifications, and of their queues in the outbox.

use bessemer_model::ProjectId;
use bessemer_model::notify::{OUTBOX, PENDING_MAX, REPORT_MESSAGES_MAX, Stream};
use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::Checker;
use crate::tables::prefixes::row;
use crate::tables::project::{self, ProjectRow};
use crate::tables::queue::{self, QueueRow};
use crate::tables::subscription::{self, SubscriptionRow};

pub(super) fn check(checker: &mut Checker<'_>) {
    let outbox_key = project::key(&ProjectId::new(OUTBOX));
    let outbox = checker.row(&outbox_key).and_then(|row| ProjectRow::decode(row).ok());
    let mut queues = 0;
    checker.each(Table::Row, row::SUBSCRIPTION.bytes(), |checker, key, value| {
        let (owner, row) = (subscription::project_of(key)?, SubscriptionRow::decode(value)?);
        let is_live = owner.as_str().is_empty() || checker.row(&project::key(&owner)).is_some();
        checker.ensure(is_live, Rule::Push, key, "has no project");
        for name in Stream::ALL.map(|stream| stream.queue(&owner, &row.name)) {
            let found = outbox.as_ref().and_then(|it| checker.row(&queue::key(it.number, &name)));
            let found = found.map(QueueRow::decode).transpose()?;
            let size_max = PENDING_MAX - 1 + REPORT_MESSAGES_MAX as u64;
            let is_bounded = found.is_some_and(|queue| queue.size <= size_max);
            checker.ensure(is_bounded, Rule::Push, key, "has a missing or overfull queue");
            queues += 1;
        }
        Ok(())
    });
    let is_used = outbox.is_none_or(|outbox| queues > 0 && outbox.usage.queues == queues);
    checker.ensure(is_used, Rule::Push, &outbox_key, "has outlived a subscription");
}
