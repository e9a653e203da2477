//! Counts a queue's dead letters by source, from the message rows alone.
//!
//! Not here: how fresh the view is, and who may read.

use std::collections::BTreeMap;

use bessemer_model::{Millis, ProjectId, QueueName, Rejection};
use bessemer_seam::kv::KvRead;

use crate::fault::Fault;
use crate::queries::read_scan::{Cursor, Filter, Scan};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SourceCount {
    pub count: u64,
    /// When the oldest and the newest became dead letters.
    pub first_at: Millis,
    pub last_at: Millis,
}

/// The counts of a part of a queue.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    pub sources: BTreeMap<QueueName, SourceCount>,
    pub without_source: u64,
    /// The sum of the counts above.
    pub examined: u64,
    /// Messages in the queue.
    pub total: u64,
    /// `None` after the last part.
    pub next: Option<Cursor>,
}

/// Takes up to `steps_max` steps of a `Scan`. Rejects: `ProjectMissing`, `QueueMissing`.
pub fn count(
    view: &dyn KvRead,
    project: &ProjectId,
    queue: &QueueName,
    from: Option<Cursor>,
    steps_max: usize,
) -> Result<Result<Counts, Rejection>, Fault> {
    let mut scan = match Scan::open(view, project, queue, Filter::default(), from)? {
        Ok(scan) => scan,
        Err(rejection) => return Ok(Err(rejection)),
    };
    let mut counts = Counts::default();
    for _ in 0..steps_max {
        for (_, row) in scan.rows(view, usize::MAX, u64::MAX)? {
            counts.examined += 1;
            let Some(origin) = row.details.dead_letter else {
                counts.without_source += 1;
                continue;
            };
            let at = origin.at;
            let none = SourceCount { count: 0, first_at: at, last_at: at };
            let sum = counts.sources.entry(origin.queue).or_insert(none);
            sum.count += 1;
            (sum.first_at, sum.last_at) = (sum.first_at.min(at), sum.last_at.max(at));
        }
    }
    Ok(Ok(Counts { total: scan.total(), next: scan.progress().next, ..counts }))
}
