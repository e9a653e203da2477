//! Lookups in the index of `tables/line.rs`, which refill and the placer both use.
//!
//! Invariant: the rows read do not depend on the number of code packages that wait for other
//! runners.

use std::collections::VecDeque;

use bessemer_model::work::Capabilities;
use bessemer_model::{CodeId, Millis, PoolName, RunnerId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::Writer;
use crate::codec::work_fields::put_capabilities;
use crate::egress::lookup as egress;
use crate::fault::Fault;
use crate::paging::list;
use crate::pool::lookup::admits;
use crate::state::overlay::Pair;
use crate::tables::line::{self, Fleet, Head, Kind, Line, List, ListRow};
use crate::tables::task::{self, TaskRow};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{end_of, number_at, read, task_key};

/// Lists that are read with one scan.
const SCAN_LISTS: usize = 8;

/// A runner with a vacancy.
pub(crate) struct Taker<'a> {
    pub id: &'a RunnerId,
    pub pools: &'a [PoolName],
    pub capabilities: Option<&'a Capabilities>,
}

/// A list of which a runner may be able to take a task.
pub(crate) struct OpenList {
    pub list: List,
    /// The indexes of those runners. Never empty.
    pub takers: Vec<usize>,
    pub pages: Pages,
}

/// The heads of a list that were not read yet.
#[derive(Default)]
pub(crate) struct Pages {
    key: Vec<u8>,
    bounds: VecDeque<Head>,
    last: Vec<Head>,
}

impl Pages {
    pub fn new(key: Vec<u8>, row: ListRow) -> Pages {
        Pages { key, bounds: row.bounds.into(), last: row.last }
    }

    pub fn is_empty(&self) -> bool {
        self.bounds.is_empty() && self.last.is_empty()
    }

    /// The next heads in their order; none after the last.
    pub fn read_next(&mut self, view: &dyn KvRead) -> Result<Vec<Head>, Fault> {
        match self.bounds.pop_front() {
            Some(bound) => line::get_page(view, &self.key, &bound),
            None => Ok(std::mem::take(&mut self.last)),
        }
    }
}

/// A worker's digest changes with its functions. Part of the stored format.
pub(crate) fn kind_of(runner: Option<&Capabilities>) -> Kind {
    if let Some(worker) = runner.and_then(|it| it.worker.as_ref()) {
        return worker.digest;
    }
    let mut writer = Writer::default();
    let lasting = runner.map(|it| Capabilities { egress: None, grace_request: None, ..it.clone() });
    put_capabilities(&mut writer, lasting.as_ref());
    *blake3::hash(&writer.finish()).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Reads a line's head from the queues of its tasks, whatever its code package's limits are.
pub(crate) fn read_head(
    view: &dyn KvRead,
    code: CodeId,
    line: &Line,
) -> Result<Option<Head>, Fault> {
    if line.is_all() {
        return Ok(Some(Head::unkeyed(code, TaskId(0), Millis::ZERO)));
    }
    let prefix = if line.is_keyed { task_key::turns } else { task::waiting };
    let prefix = prefix(code, line.priority, &line.pool);
    let Some((key, value)) = list(view, Table::Index, &prefix, &end_of(&prefix), 1)?.pop() else {
        return Ok(None);
    };
    let number = number_at(&key, prefix.len())?;
    if !line.is_keyed {
        let task = TaskId(number);
        return Ok(Some(Head::unkeyed(code, task, waiting_row(view, task)?.in_line_since)));
    }
    let queues = task_key::get(view, code, &task_key::decode_name(&value)?)?.queues;
    let queue = queues.iter().find(|queue| queue.is(line.priority, &line.pool));
    let task = queue.ok_or_else(|| Fault::corrupt("a turn has no queue", key))?.first;
    Ok(Some(Head { order: number, task, code, since: waiting_row(view, task)?.in_line_since }))
}

/// The row of a task that an index of waiting tasks names.
pub(crate) fn waiting_row(view: &dyn KvRead, id: TaskId) -> Result<TaskRow, Fault> {
    let row = read(view, Table::Row, &task::key(id), TaskRow::decode)?;
    row.ok_or_else(|| Fault::corrupt("a waiting task is missing", task::key(id)))
}

/// The start of a search of one fleet's lists, which needs no runners yet.
pub(crate) struct Search {
    fleet: Fleet,
    scanned: Vec<Pair>,
}

impl Search {
    /// `None` if no task waits for the fleet.
    pub fn start(view: &dyn KvRead, fleet: Fleet) -> Result<Option<Search>, Fault> {
        let prefix = line::fleet_prefix(fleet);
        let scanned = list(view, Table::Index, &prefix, &end_of(&prefix), SCAN_LISTS)?;
        Ok((!scanned.is_empty()).then_some(Search { fleet, scanned }))
    }

    /// The lists that are open to one of the fleet's `runners`, and how many lists were read for
    /// them. It gives up once that exceeds `count_max`.
    pub fn open_lists(
        self,
        view: &dyn KvRead,
        runners: &[Taker<'_>],
        count_max: usize,
    ) -> Result<(Vec<OpenList>, usize), Fault> {
        let Search { fleet, mut scanned } = self;
        let (mut open, mut count, mut kinds) = (Vec::new(), 0, vec![None; runners.len()]);
        loop {
            let is_last = scanned.len() < SCAN_LISTS;
            count += scanned.len();
            // Where the next scan starts, and whether that is at the next pool of a runner.
            let (mut from, mut skips_pools) = (Vec::new(), false);
            for (key, value) in scanned {
                let list = List::from_key(&key)?;
                let serves =
                    |it: &Taker<'_>| list.line.is_all() || it.pools.contains(&list.line.pool);
                let mut takers =
                    Vec::from_iter((0..runners.len()).filter(|at| serves(&runners[*at])));
                (from, skips_pools) = ([&key[..], &[0]].concat(), takers.is_empty());
                if !list.refusers.is_empty() {
                    takers.retain(|at| {
                        let kind =
                            kinds[*at].get_or_insert_with(|| kind_of(runners[*at].capabilities));
                        !list.refusers.contains(kind)
                    });
                }
                if takers.is_empty() {
                    from = end_of(&list.refusers_prefix());
                } else if project_may_start(view, &list, takers.iter().map(|at| &runners[*at]))? {
                    let pages = Pages::new(key, ListRow::decode(&value)?);
                    open.push(OpenList { list, takers, pages });
                }
            }
            if is_last || count > count_max {
                return Ok((open, count));
            }
            if skips_pools {
                let pools = runners.iter().flat_map(|runner| runner.pools);
                let prefixes = pools.map(|pool| line::pool_prefix(fleet, pool));
                let Some(next) = prefixes.filter(|prefix| *prefix >= from).min() else {
                    return Ok((open, count));
                };
                from = next;
            }
            let end = end_of(&line::fleet_prefix(fleet));
            scanned = list(view, Table::Index, &from, &end, SCAN_LISTS)?;
        }
    }
}

/// Whether the project's share, its egress settings and the pool allow a start on one of `runners`.
fn project_may_start<'a>(
    view: &dyn KvRead,
    list: &List,
    mut runners: impl Iterator<Item = &'a Taker<'a>>,
) -> Result<bool, Fault> {
    let usage = read(view, Table::Row, &usage::key(list.project), WorkUsage::decode)?;
    Ok(usage.unwrap_or_default().may_start()
        && admits(view, &list.line.pool, list.project)?
        && egress::project(view, list.project)?.is_none_or(|settings| {
            runners.any(|it| settings.admit(it.id, it.capabilities).is_ok())
        }))
}
