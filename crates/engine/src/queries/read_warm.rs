//! Reads for warm instances: the version of a job, and the codes that a runner may keep warm.

use bessemer_model::limits::RUN_TIME_CEILING;
use bessemer_model::work::{CodeSettings, Job, WarmJob, WarmVersion};
use bessemer_model::{CodeId, PoolName, RunnerId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::egress::lookup::excludes;
use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::queries::{read_pools, read_security};
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::prefixes::index;
use crate::tables::{garbage, number_at, read};

/// `Job::warm` without variables; `None` unless the revision is warm.
pub(crate) fn warm_job(
    view: &dyn KvRead,
    project: u64,
    (code, revision): (CodeId, u32),
    settings: &CodeSettings,
) -> Result<Option<Box<WarmJob>>, Fault> {
    if !settings.program.warm {
        return Ok(None);
    }
    let mut hasher = blake3::Hasher::new();
    hasher.update(&revision.to_be_bytes());
    for name in &settings.program.secrets {
        let secret = read_security::secret(view, project, name)?;
        hasher.update(&secret.map_or(u64::MAX, |row| row.changed_at.0).to_be_bytes());
    }
    let stamp = number_at(hasher.finalize().as_bytes(), 0)?;
    Ok(Some(Box::new(WarmJob { version: WarmVersion { code, stamp }, variables: Vec::new() })))
}

/// Up to `count` codes whose newest revision has a `warm_min`, the oldest first.
pub fn standby_codes(view: &dyn KvRead, count: usize) -> Result<Vec<CodeId>, Fault> {
    let mut ids = Vec::new();
    each(view, Table::Index, index::STANDBY_CODE.bytes(), &Page::first(count), &mut |key, _| {
        ids.push(number_at(key, index::STANDBY_CODE.len()).map(CodeId));
    })?;
    ids.into_iter().collect()
}

/// The job of the code's newest revision in its default pool, without a task, secrets or a pinned
/// image, and that revision's settings. `None` if the code is deleted or paused, or its project's
/// egress settings exclude the runner.
pub fn newest_job(
    view: &dyn KvRead,
    id: CodeId,
    runner: &RunnerId,
) -> Result<Option<(Job, CodeSettings)>, Fault> {
    let row = read(view, Table::Row, &code::key(id), CodeRow::decode)?;
    let Some(CodeRow { project, name, revision, deleted: false, paused: false, .. }) = row else {
        return Ok(None);
    };
    let has_ended = view.show(Table::Row, &garbage::project_key(project), &mut |_| ())?;
    if has_ended || excludes(view, runner, project)? {
        return Ok(None);
    }
    let newest = read(view, Table::Row, &code::revision_key(id, revision), RevisionRow::decode)?;
    let Some(RevisionRow { settings, .. }) = newest else { return Ok(None) };
    let warm = warm_job(view, project, (id, revision), &settings)?;
    let pool = settings.scheduling.defaults.pool_for(PoolName::inherited());
    let limits = read_pools::limits(view, &pool)?.with_requested(&settings.program);
    let mut job = Job::new(TaskId::default(), name, settings.program.clone(), RUN_TIME_CEILING);
    job.package_digest = super::read_packages::digest(view, job.program.package)?;
    let warm_min = settings.scheduling.warm_min;
    Ok(Some((Job { project, revision, limits, warm, warm_min, ..job }, settings)))
}
