//! Validates a revision's defaults, and the values of triggers that may inherit them.

use bessemer_model::limits::TASK_TIMEOUT_MIN;
use bessemer_model::rejection::{Counted, Timed};
use bessemer_model::work::{CodeSettings, TaskDefaults};
use bessemer_model::{Millis, PoolName, Quota, Rejection};

use crate::apply::work::check_pool;
use crate::fault::Fault;
use crate::pool::put::check_mib;
use crate::queue::check_time;
use crate::state::State;
use crate::tables::code::RevisionRow;

pub(crate) fn check(settings: &CodeSettings, quota: &Quota) -> Result<(), Rejection> {
    let defaults = &settings.scheduling.defaults;
    defaults.pool.iter().try_for_each(check_pool)?;
    defaults.timeout.map_or(Ok(()), |timeout| check_timeout(timeout, quota))?;
    check_mib(Counted::MemoryMib, settings.program.memory_mib)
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
    revision: &RevisionRow,
    given: Millis,
) -> Result<Millis, Fault> {
    let defaults = &revision.settings.scheduling.defaults;
    let timeout = defaults.timeout_for(given);
    let project = match &revision.project {
        Some(id) if given.is_inherited() && defaults.timeout.is_some() => state.find_project(id)?,
        Some(_) | None => None,
    };
    Ok(project.map_or(timeout, |open| timeout.min(Millis(state.quota(&open).run_time_ms_max))))
}
