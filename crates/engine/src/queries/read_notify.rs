//! Reads of subscriptions to notifications, and of the status of their deliveries.
//!
//! Not here: decryption, and who may read.

use bessemer_model::ProjectId;
use bessemer_model::notify::{OUTBOX, Stream};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
pub use crate::notify::lookup::{DeliveryStatus, status, subscription, subscriptions};
use crate::paging::list;
use crate::queue::lookup::find_queue;
use crate::tables::prefixes::row;
use crate::tables::push::{Finished, finished_key};
pub use crate::tables::subscription::SubscriptionRow;
use crate::tables::subscription::{prefix, project_of};
use crate::tables::{end_of, read};

/// The next project with a subscription. The cluster comes first.
pub fn next_project(
    view: &dyn KvRead,
    previous: Option<&ProjectId>,
) -> Result<Option<ProjectId>, Fault> {
    let from = previous.map_or(row::SUBSCRIPTION.to_vec(), |project| end_of(&prefix(project)));
    let first = list(view, Table::Row, &from, &end_of(row::SUBSCRIPTION.bytes()), 1)?.pop();
    Ok(first.map(|(key, _)| project_of(&key)).transpose()?)
}

/// The HTTP status with which the newest finished message ended, while the queue still keeps it.
pub fn last_response(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &str,
    stream: Stream,
) -> Result<Option<u16>, Fault> {
    let queue = find_queue(view, &ProjectId::new(OUTBOX), &stream.queue(project, name))?;
    let Some(queue) = queue.filter(|queue| queue.push.finished > 0) else { return Ok(None) };
    let key = finished_key(queue.store, queue.push.finished - 1);
    let finished = read(view, Table::Row, &key, Finished::decode)?;
    Ok(finished.and_then(|it| Some(it.deliveries.first()?.1.tries.last()?.last.status)))
}
