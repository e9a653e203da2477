//! Reads of a queue's history and consumers, and of the times of tokens.
//!
//! Not here: who may read. Nothing is recorded before cluster version 3, so each result says from
//! when on it is complete. `now` is as in `read_stats.rs`.

use bessemer_model::activity::CONSUMER_ACTIVE;
use bessemer_model::stats::{Activity, StatsRange};
use bessemer_model::{ClusterVersion, Millis, ProjectId, QueueName, TokenRecord};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::project::lookup::number_of;
use crate::queue::lookup::find_queue;
use crate::state::core::{self, Core};
use crate::stats::{history, messages};
pub use crate::tables::activity::SeenConsumer;
use crate::tables::activity::{ConsumersRow, TokenTimes, consumers_key, token_key};
use crate::tables::stats::{Series, activity_of};
use crate::tables::{annotations, queue, read};

/// When the group began to record; `None` before cluster version 3.
fn recorded_since(view: &dyn KvRead) -> Result<Option<Millis>, Fault> {
    let core = read(view, Table::Meta, core::KEY.as_bytes(), Core::decode)?.unwrap_or_default();
    Ok((core.cluster.version >= ClusterVersion::V3).then_some(core.v3_at))
}

/// Who asked a queue for messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Consumers {
    /// The queue's creation, or the later upgrade. Nothing is known of the time before.
    pub since: Millis,
    /// At most `CONSUMERS_MAX`, newest first.
    pub recent: Vec<SeenConsumer>,
}

impl Consumers {
    /// `None` if nobody has polled since `since`.
    pub fn last_seen(&self) -> Option<Millis> {
        self.recent.first().map(|seen| seen.at)
    }

    pub fn active(&self, now: Millis) -> usize {
        self.recent.iter().filter(|seen| seen.is_active(now)).count()
    }
}

impl SeenConsumer {
    /// Whether it may still be polling. A time that a clock rewind left in the future is no evidence.
    pub fn is_active(&self, now: Millis) -> bool {
        (self.at..self.at.after(CONSUMER_ACTIVE)).contains(&now)
    }
}

/// `None` if the queue is missing, and before cluster version 3.
pub fn consumers(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &QueueName,
) -> Result<Option<Consumers>, Fault> {
    let (Some(since), Some(number)) = (recorded_since(view)?, number_of(view, project)?) else {
        return Ok(None);
    };
    if view.get(Table::Row, &queue::key(number, name))?.is_none() {
        return Ok(None);
    }
    let created_at = annotations::find(view, number, name)?.created_at.unwrap_or(since);
    let row = read(view, Table::Row, &consumers_key(number, name), ConsumersRow::decode)?;
    Ok(Some(Consumers { since: since.max(created_at), recent: row.unwrap_or_default().0 }))
}

/// What happened to a queue in one step, and its size at the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueuePoint {
    /// Start of the step.
    pub at: Millis,
    pub activity: Activity,
    pub messages: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueHistory {
    /// The upgrade to cluster version 3, if it cuts the range short.
    pub since: Option<Millis>,
    /// Oldest first, without the steps that ended by `since`. The last one contains `now`.
    pub points: Vec<QueuePoint>,
}

/// `None` if the queue is missing, and before cluster version 3.
pub fn queue_history(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &QueueName,
    range: StatsRange,
    now: Millis,
) -> Result<Option<QueueHistory>, Fault> {
    let (Some(since), Some(row)) = (recorded_since(view)?, find_queue(view, project, name)?) else {
        return Ok(None);
    };
    let (ring, length) = ((row.rings.id, Series::Queue), range.step());
    let steps = history::read_steps(view, ring, range, now, messages::queue_reading(&row))?;
    let first = now.0 / length.0 + 1 - steps.len() as u64;
    let points = (first..).zip(steps).map(|(step, reading)| QueuePoint {
        at: Millis(step * length.0),
        activity: activity_of(reading.totals),
        messages: reading.level,
    });
    Ok(Some(QueueHistory {
        since: (since.0 > first * length.0).then_some(since),
        points: points.filter(|point| point.at.after(length) > since).collect(),
    }))
}

/// A token, an access key or an operator token. All times are `None` before cluster version 3.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenView {
    pub record: TokenRecord,
    /// `None` if it is older than the upgrade.
    pub created_at: Option<Millis>,
    pub used_at: Option<Millis>,
    /// Set instead of `used_at`: its creation, or the later upgrade.
    pub unused_since: Option<Millis>,
}

/// Adds the times to `records`, which `view` has in `project`. Operator tokens are in the empty one.
pub fn with_times(
    view: &dyn KvRead,
    project: &ProjectId,
    records: impl IntoIterator<Item = TokenRecord>,
) -> Result<Vec<TokenView>, Fault> {
    let (since, number) = (recorded_since(view)?, number_of(view, project)?);
    let views = records.into_iter().map(|record| {
        let times = read(view, Table::Row, &token_key(number, &record.id), TokenTimes::decode)?;
        let TokenTimes { created_at, used_at } = times.unwrap_or_default();
        let unused_since = created_at.or(since).filter(|_| used_at.is_none());
        Ok(TokenView { record, created_at, used_at, unused_since })
    });
    views.collect()
}
