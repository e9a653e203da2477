//! The versions of a project's workers: their summaries, pausing one, and where a failure began.

use bessemer_engine::read_versions::{self, Coverage, VersionRow};
use bessemer_engine::read_work::{self, RunnerView, TaskView};
use bessemer_engine::{Fault, read_outcomes, read_workers};
use bessemer_model::work;
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::{CodeName, Millis, ProjectId, Rejection, TaskId, WorkCommand};
use bessemer_seam::kv::KvRead;

use super::cause::Cause;
use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::{Freshness, Service, project_missing};

const EXCLUSIVE_NAMED_MAX: usize = 20;
/// How many of a function's oldest failures, and of its newest, are searched for a cause.
const FAILURES_SAMPLED_MAX: usize = 100;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VersionSummary {
    pub id: VersionId,
    pub row: VersionRow,
    /// Its workers that hold a lease.
    pub workers: usize,
    /// The number of functions whose tasks wait while it is paused.
    pub exclusive_count: usize,
    /// The first of those that the caller may read, by name.
    pub exclusive: Vec<CodeName>,
}

impl VersionSummary {
    pub(super) fn new(
        caller: &Caller,
        (id, row): (VersionId, VersionRow),
        workers: &[RunnerView],
        coverage: &Coverage<'_>,
    ) -> VersionSummary {
        let workers = workers.iter().filter(|it| !it.lost && it.version() == Some(&id)).count();
        let all = if workers == 0 { Vec::new() } else { coverage.exclusive_functions(&id) };
        let exclusive_count = all.len();
        let readable = all.into_iter().filter(|name| caller.sees(name.as_str()));
        let exclusive = readable.take(EXCLUSIVE_NAMED_MAX).cloned().collect();
        VersionSummary { id, row, workers, exclusive_count, exclusive }
    }
}

impl Service {
    /// Returns the version as it is afterwards. Refuses as `WorkCommand::PauseVersion`.
    pub async fn pause_version(
        &self,
        caller: &Caller,
        project: &ProjectId,
        version: VersionId,
        paused: bool,
    ) -> Result<VersionSummary, ServiceError> {
        let command = WorkCommand::PauseVersion { version: version.clone(), paused };
        self.do_work(caller, project, command, None).await?;
        let view = self.view(project, Freshness::Current).await?;
        let number = read_workers::project_number(view.as_ref(), project)?;
        let number = number.ok_or_else(|| project_missing(project))?;
        let row = read_versions::find(view.as_ref(), number, &version)?;
        let row = row.ok_or_else(|| Rejection::VersionMissing { version: version.clone() })?;
        let workers = read_workers::of_project(view.as_ref(), number)?;
        let coverage = Coverage::read(view.as_ref(), number, &workers)?;
        Ok(VersionSummary::new(caller, (version, row), &workers, &coverage))
    }
}

/// The version on which a task failed. A task that was lost with its worker says nothing about the
/// code, and neither does one that was throttled, or that only passed on the failure of another
/// task, which may have run on any version.
pub(super) fn suspect(failed: &TaskView) -> Option<&VersionId> {
    let is_external =
        matches!(failed.cause, Some(work::Cause::ChildFailed | work::Cause::Throttled));
    let was_lost = failed.attempts.last().is_some_and(|attempt| attempt.lost);
    failed.version().filter(|_| !was_lost && !is_external)
}

/// The earliest version in which a failure's cause was found.
pub(crate) struct Origin {
    pub version: VersionId,
    /// False if some earlier failures were not examined.
    pub is_first: bool,
}

/// Searches the unresolved failures of the last 24 hours, and their first tries, for the cause of
/// `failed`. Returns `None` if that cause first appeared outside any worker version.
pub(crate) fn origin(
    view: &dyn KvRead,
    project: &ProjectId,
    failed: &TaskView,
    now: Millis,
) -> Result<Option<Origin>, Fault> {
    if suspect(failed).is_none() {
        return Ok(None);
    }
    let cause = Cause::of(failed);
    let with_cause = |id: TaskId| -> Result<Option<TaskView>, Fault> {
        Ok(read_work::task(view, project, id)?.filter(|task| Cause::of(task) == cause))
    };
    let sample =
        read_outcomes::unresolved_sample(view, project, failed.code, FAILURES_SAMPLED_MAX, now)?;
    for (at, id) in sample.oldest.iter().chain(&sample.newest).enumerate() {
        let Some(task) = with_cause(*id)? else { continue };
        let first = task.original.map(with_cause).transpose()?.flatten().unwrap_or(task);
        let is_first = at < sample.oldest.len();
        return Ok(first.version().map(|version| Origin { version: version.clone(), is_first }));
    }
    Ok(None)
}
