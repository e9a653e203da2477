//! Validates a revision's defaults, and the values of triggers that may inherit them.

use bessemer_model::limits::{TASK_MIB_MAX, TASK_TIMEOUT_MIN};
use bessemer_model::rejection::{Counted, Timed};
use bessemer_model::work::{CodeSettings, Program, TaskDefaults};
use bessemer_model::{Millis, PoolName, ProjectId, Quota, Rejection};

use crate::apply::work::{OpenCode, check_pool};
use crate::fault::Fault;
use crate::pool::put::check_mib;
use crate::queue::check_time;
use crate::state::{OpenProject, State};
use crate::tables::code::RevisionRow;

pub(crate) fn check(settings: &CodeSettings, quota: &Quota) -> Result<(), Rejection> {
    let defaults = &settings.scheduling.defaults;
    defaults.pool.iter().try_for_each(check_pool)?;
    defaults.timeout.map_or(Ok(()), |timeout| check_timeout(timeout, quota))?;
    check_mib(Counted::MemoryMib, settings.program.memory_mib)
}

/// Checks the requests and volumes that cluster version 6 added.
pub(crate) fn check_resources(program: &Program, project: &ProjectId) -> Result<(), Rejection> {
    check_mib(Counted::DiskMib, program.disk_mib)?;
    if program.shm_mib.is_some_and(|mib| !(1..=TASK_MIB_MAX).contains(&mib)) {
        return Err(Rejection::setting(format!("shm_mib must be from 1 to {TASK_MIB_MAX}")));
    }
    if let Some((shm, memory)) = program.shm_mib.zip(program.memory_mib).filter(|it| it.0 > it.1) {
        return Err(Rejection::setting(format!(
            "The function has a shm_mib of {shm}, which counts towards its memory_mib of {memory}. \
             Lower the first, or raise the second"
        )));
    }
    if program.volumes.as_ref().is_some_and(|volumes| volumes.project != *project) {
        return Err(Rejection::setting("A function can mount only the volumes of its own project"));
    }
    program.volumes.iter().try_for_each(|volumes| volumes.check()).map_err(Rejection::setting)?;
    program.check_resources().map_err(Rejection::setting)
}

fn check_timeout(timeout: Millis, quota: &Quota) -> Result<(), Rejection> {
    check_time(Timed::TaskTimeout, timeout, TASK_TIMEOUT_MIN, Millis(quota.run_time_ms_max))
}

pub(crate) fn check_trigger_pool(pool: &PoolName) -> Result<(), Rejection> {
    if pool.is_inherited() { Ok(()) } else { check_pool(pool) }
}

pub(crate) fn check_trigger_timeout(timeout: Millis, quota: &Quota) -> Result<(), Rejection> {
    check_timeout(TaskDefaults::NONE.timeout_for(timeout), quota)
}

/// The timeout of a task whose trigger has `given`. The quota may have been lowered since the
/// revision was created, and then caps its default.
pub(crate) fn timeout(
    state: &State,
    code: &OpenCode,
    revision: &RevisionRow,
    given: Millis,
) -> Result<Millis, Fault> {
    let own = revision.settings.scheduling.defaults.timeout;
    let default = own.or(runs_to_quota(state, revision).then_some(Millis::NEVER));
    if let Some(default) = default.filter(|_| given.is_inherited())
        && let Some(project) = project_of(state, code, revision)?
    {
        return Ok(default.min(Millis(state.quota(&project).run_time_ms_max)));
    }
    Ok(revision.settings.scheduling.defaults.timeout_for(given))
}

fn runs_to_quota(state: &State, revision: &RevisionRow) -> bool {
    revision.settings.runs_to_quota(state.core.cluster.version)
}

/// The project of a revision whose timeout may depend on its quota.
pub(super) fn project_of(
    state: &State,
    code: &OpenCode,
    revision: &RevisionRow,
) -> Result<Option<OpenProject>, Fault> {
    match &revision.project {
        Some(id) => state.find_project(id),
        None if runs_to_quota(state, revision) => state.numbered_project(code.row.project),
        None => Ok(None),
    }
}
