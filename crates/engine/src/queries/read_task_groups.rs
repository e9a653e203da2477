//! Reads of task groups and their members. Each costs in proportion to what it returns.

use std::collections::BTreeSet;

use bessemer_model::work::task_group::{GroupRef, GroupState, TaskGroupId};
use bessemer_model::{CodeName, PoolName, ProjectId};
use bessemer_seam::kv::KvRead;

use crate::fault::Fault;
use crate::project::lookup::number_of;
pub use crate::tables::task_group::{GroupLoad, GroupRow, GroupUsage, MemberRow};
pub use crate::tables::task_group_retry::{GroupRetry, LinkedGroup, RetryProgress};
pub use crate::task_group::lookup::{MemberPage, MemberQuery, MemberView, with_id};
use crate::task_group::lookup::{latest_try, list_in, member, named, unsuccessful, usage_in};

/// `None` if the group or the project is missing.
pub fn group(
    view: &dyn KvRead,
    project: &ProjectId,
    which: &GroupRef,
) -> Result<Option<GroupRow>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(None) };
    let found = named(view, project, &which.name)?;
    Ok(found.filter(|row| which.id.is_none_or(|id| id == row.id)))
}

/// A page of a group's members. It omits the results that only a retry of the group will count.
pub fn members(
    view: &dyn KvRead,
    group: &GroupRow,
    query: &MemberQuery,
) -> Result<MemberPage, Fault> {
    let mut page = crate::task_group::lookup::members(view, group, query)?;
    for member in page.members.iter_mut().filter(|member| member.row.succeeded_as.is_some()) {
        (member.result, member.row.is_result_dropped) = (None, false);
    }
    Ok(page)
}

/// Up to `count` groups that are older than `after`, newest first.
pub fn list(
    view: &dyn KvRead,
    project: &ProjectId,
    state: Option<GroupState>,
    after: Option<TaskGroupId>,
    count: usize,
) -> Result<Vec<GroupRow>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(Vec::new()) };
    list_in(view, project, state, after, count)
}

/// The pools that a retry of the group would name, with their code packages. Reads the tasks of all
/// its failed and cancelled members.
pub fn retry_pools(
    view: &dyn KvRead,
    group: &GroupRow,
) -> Result<BTreeSet<(CodeName, PoolName)>, Fault> {
    let (count, mut pools) = (group.counts.failed + group.counts.cancelled, BTreeSet::new());
    for index in unsuccessful(view, group.id, 0, count as usize)? {
        let found = latest_try(view, &member(view, group.id, index)?)?;
        let named = found.filter(|(_, row)| !row.flow.inherits_pool);
        pools.extend(named.map(|(_, row)| (row.code_name, row.pool)));
    }
    Ok(pools)
}

/// All zero if the project is missing.
pub fn usage(view: &dyn KvRead, project: &ProjectId) -> Result<GroupUsage, Fault> {
    number_of(view, project)?.map_or(Ok(GroupUsage::default()), |project| usage_in(view, project))
}
