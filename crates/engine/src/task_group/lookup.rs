//! Lookups of task groups and their members. Each costs in proportion to what it returns.

use bessemer_model::TaskId;
use bessemer_model::limits::{TASK_GROUP_PAGE_BYTES, TASK_RETRIES_MAX};
use bessemer_model::work::task_group::{GroupState, MemberState, TaskGroupId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::task::{self, TaskRow};
use crate::tables::task_group::{self as keys, GroupRow, GroupUsage, MemberRow};
use crate::tables::{number_at, read};

/// Selects up to `count` members, starting at the index `from`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberQuery {
    pub from: u32,
    pub count: usize,
    pub state: Option<MemberState>,
    pub with_results: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberView {
    pub index: u32,
    pub row: MemberRow,
    pub result: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberPage {
    /// By ascending index.
    pub members: Vec<MemberView>,
    pub has_more: bool,
}

pub fn named(view: &dyn KvRead, project: u64, name: &str) -> Result<Option<GroupRow>, Fault> {
    let id = view.get(Table::Row, &keys::name_key(project, name))?;
    id.map(|id| stored(view, TaskGroupId(number_at(&id, 0)?))).transpose()
}

/// The group in any project; `None` once it is deleted.
pub fn with_id(view: &dyn KvRead, id: TaskGroupId) -> Result<Option<GroupRow>, Fault> {
    Ok(read(view, Table::Row, &keys::key(id), GroupRow::decode)?.filter(|row| !row.is_deleted))
}

/// A group that an index or a timer names.
pub(crate) fn stored(view: &dyn KvRead, id: TaskGroupId) -> Result<GroupRow, Fault> {
    let key = keys::key(id);
    let row = read(view, Table::Row, &key, GroupRow::decode)?;
    row.ok_or_else(|| Fault::corrupt("a task group is missing", key))
}

pub(crate) fn list_in(
    view: &dyn KvRead,
    project: u64,
    state: Option<GroupState>,
    after: Option<TaskGroupId>,
    count: usize,
) -> Result<Vec<GroupRow>, Fault> {
    let (after, mut inverted) = (after.map(|id| !id.0), Vec::new());
    for one in GroupState::ALL.into_iter().filter(|one| state.is_none_or(|state| state == *one)) {
        inverted.extend(numbers(view, &keys::groups_in(project, one), after, count)?);
    }
    inverted.sort_unstable();
    inverted.into_iter().take(count).map(|id| stored(view, TaskGroupId(!id))).collect()
}

/// The numbers that end the index keys with `prefix`.
pub(crate) fn numbers(
    view: &dyn KvRead,
    prefix: &[u8],
    after: Option<u64>,
    count: usize,
) -> Result<Vec<u64>, Fault> {
    let page = Page { after: after.map(|number| number.to_be_bytes().to_vec()), skip: 0, count };
    let mut found = Vec::new();
    each(view, Table::Index, prefix, &page, &mut |key, _| {
        found.push(number_at(key, key.len().saturating_sub(8)));
    })?;
    found.into_iter().collect()
}

/// The page also ends once its results reach `TASK_GROUP_PAGE_BYTES`.
pub fn members(
    view: &dyn KvRead,
    group: &GroupRow,
    query: &MemberQuery,
) -> Result<MemberPage, Fault> {
    let probe = query.count.saturating_add(1);
    let indexes: Vec<u32> = match query.state {
        None => (query.from..group.counts.total()).take(probe).collect(),
        Some(state) => {
            let after = query.from.checked_sub(1).map(u64::from);
            let found = numbers(view, &keys::members_in(group.id, state), after, probe)?;
            found.into_iter().map(|index| index as u32).collect()
        }
    };
    let (mut members, mut bytes) = (Vec::new(), 0);
    for &index in indexes.iter().take(query.count) {
        let row = member(view, group.id, index)?;
        let result = match query.with_results && row.result_bytes.is_some() {
            true => view.get(Table::Body, &keys::result_key(group.id, index))?,
            false => None,
        };
        bytes += result.as_ref().map_or(0, Vec::len);
        members.push(MemberView { index, row, result });
        if bytes >= TASK_GROUP_PAGE_BYTES {
            break;
        }
    }
    Ok(MemberPage { has_more: members.len() < indexes.len(), members })
}

pub fn member(view: &dyn KvRead, group: TaskGroupId, index: u32) -> Result<MemberRow, Fault> {
    let key = keys::member_key(group, index);
    let row = read(view, Table::Row, &key, MemberRow::decode)?;
    row.ok_or_else(|| Fault::corrupt("a member of a task group is missing", key))
}

/// The indexes of up to `count` failed or cancelled members, ascending from `from`.
pub(crate) fn unsuccessful(
    view: &dyn KvRead,
    group: TaskGroupId,
    from: u32,
    count: usize,
) -> Result<Vec<u32>, Fault> {
    let (after, mut found) = (from.checked_sub(1).map(u64::from), Vec::new());
    for state in [MemberState::Failed, MemberState::Cancelled] {
        found.extend(numbers(view, &keys::members_in(group, state), after, count)?);
    }
    found.sort_unstable();
    Ok(found.into_iter().take(count).map(|index| index as u32).collect())
}

/// A member's newest try in the task history, including manual retries that its group did not count.
pub(crate) fn latest_try(
    view: &dyn KvRead,
    member: &MemberRow,
) -> Result<Option<(TaskId, TaskRow)>, Fault> {
    let find = |id: Option<TaskId>| -> Result<_, Fault> {
        let Some(id) = id else { return Ok(None) };
        Ok(read(view, Table::Row, &task::key(id), TaskRow::decode)?.map(|row| (id, row)))
    };
    let mut latest = match find(member.manual_retry)? {
        None => find(Some(member.task))?,
        found => found,
    };
    for _ in 0..=TASK_RETRIES_MAX {
        let Some(next) = find(latest.as_ref().and_then(|(_, row)| row.again))? else { break };
        latest = Some(next);
    }
    Ok(latest)
}

pub fn usage_in(view: &dyn KvRead, project: u64) -> Result<GroupUsage, Fault> {
    Ok(read(view, Table::Row, &keys::usage_key(project), GroupUsage::decode)?.unwrap_or_default())
}
