//! The sources of the messages in a dead-letter queue, for the API and for the attention list.

use std::cmp::Reverse;

use bessemer_engine::read_dead_letters::{self, Counts};
use bessemer_engine::read_scan::Cursor;
use bessemer_model::{ProjectId, QueueName, Rejection};
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service};

/// Steps of a scan for one request, and for one item of the attention list.
const REQUEST_STEPS_MAX: usize = 20;
const ATTENTION_STEPS_MAX: usize = 4;
const SOURCES_NAMED_MAX: usize = 3;

impl Service {
    /// Counts the first part of a queue, or the one at the cursor `previous`. Needs read.
    /// Rejects: `QueueMissing`, and `SettingInvalid` for a bad cursor.
    pub async fn count_dead_letters(
        &self,
        caller: &Caller,
        project: &ProjectId,
        queue: QueueName,
        previous: Option<&str>,
        freshness: Freshness,
    ) -> Result<Counts, ServiceError> {
        caller.may_inspect(&[], project, &queue, freshness)?;
        let invalid = || Rejection::setting("previous must be the `next` of an earlier response");
        let from = previous.map(|text| Cursor::parse(text).ok_or_else(invalid)).transpose()?;
        let (view, id) = (self.view(project, freshness).await?, project.clone());
        let count =
            move || read_dead_letters::count(view.as_ref(), &id, &queue, from, REQUEST_STEPS_MAX);
        let counts = self.paced(project, count).await?;
        Ok(counts??)
    }
}

/// A sentence with the largest sources that `caller` may read, unless there is none.
pub(crate) fn describe_sources(
    view: &dyn KvRead,
    caller: &Caller,
    project: &ProjectId,
    queue: &QueueName,
) -> Result<Option<String>, ServiceError> {
    let counts = read_dead_letters::count(view, project, queue, None, ATTENTION_STEPS_MAX)??;
    let visible = counts.sources.iter().filter(|(name, _)| caller.sees(name.as_str()));
    let mut named: Vec<_> = visible.map(|(name, one)| (name, one.count)).collect();
    named.sort_by_key(|(_, count)| Reverse(*count));
    named.truncate(SOURCES_NAMED_MAX);
    let is_all = named.iter().map(|(_, count)| count).sum::<u64>() == counts.examined;
    let named: Vec<_> = named.iter().map(|(name, count)| format!("{name} ({count})")).collect();
    let start = match counts.next {
        Some(_) => format!("The oldest {} are from", counts.examined),
        None => "From".to_owned(),
    };
    let rest = if is_all { "" } else { " and others" };
    Ok((!named.is_empty()).then(|| format!("{start} {}{rest}.", named.join(", "))))
}
