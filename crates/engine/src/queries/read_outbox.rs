//! Reads what the outboxes of a project's applications have reported.

use bessemer_model::work::outbox::{OutboxStatus, STATUS_LIFE};
use bessemer_model::{Millis, ProjectId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::queries::read_workers::project_number;
use crate::tables::{outbox, read};

/// The statuses that have not expired at `now`, each with the time since its report.
pub fn statuses(
    view: &dyn KvRead,
    project: &ProjectId,
    now: Millis,
) -> Result<Vec<(OutboxStatus, Millis)>, Fault> {
    let Some(number) = project_number(view, project)? else { return Ok(Vec::new()) };
    let all = read(view, Table::Row, &outbox::key(number), outbox::decode)?.unwrap_or_default();
    let aged = all.into_iter().map(|(status, at)| (status, Millis(now.0.saturating_sub(at.0))));
    Ok(aged.filter(|(_, age)| *age < STATUS_LIFE).collect())
}
