//! Lookups of subscriptions to notifications, and of the status of their deliveries.

use bessemer_model::notify::{OUTBOX, SUBSCRIPTIONS_MAX, Stream};
use bessemer_model::{Millis, ProjectId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::page;
use crate::push::channels::read_channels;
use crate::queue::lookup::find_queue;
use crate::tables::push::LastAttempt;
use crate::tables::read;
use crate::tables::subscription::{SubscriptionRow, key, prefix};

/// Of one `Stream`, since its subscription was created.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeliveryStatus {
    /// Messages that are waiting or in flight.
    pub pending: u64,
    pub delivered: u64,
    /// Attempts that failed.
    pub failures: u64,
    pub failures_in_a_row: u32,
    pub last_delivered_at: Option<Millis>,
    pub last_failure: Option<LastAttempt>,
}

pub fn subscription(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &str,
) -> Result<Option<SubscriptionRow>, Fault> {
    read(view, Table::Row, &key(project, name), SubscriptionRow::decode)
}

/// All of a project, by ascending name.
pub fn subscriptions(
    view: &dyn KvRead,
    project: &ProjectId,
) -> Result<Vec<SubscriptionRow>, Fault> {
    let rows = page(view, &prefix(project), "", "", SUBSCRIPTIONS_MAX as u32)?;
    rows.iter().map(|(_, value)| Ok(SubscriptionRow::decode(value)?)).collect()
}

pub fn status(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &str,
    stream: Stream,
) -> Result<DeliveryStatus, Fault> {
    let queue = find_queue(view, &ProjectId::new(OUTBOX), &stream.queue(project, name))?;
    let Some(queue) = queue else { return Ok(DeliveryStatus::default()) };
    let channel = read_channels(view, queue.store)?.into_values().next_back().unwrap_or_default();
    Ok(DeliveryStatus {
        pending: queue.size,
        delivered: channel.delivered,
        failures: channel.failures,
        failures_in_a_row: channel.failures_in_a_row,
        last_delivered_at: channel.delivered_at,
        last_failure: channel.last_failure,
    })
}
