//! Reads of shared limits, and of the settings of single keys.

use bessemer_model::limits::SHARED_LIMITS_MAX;
use bessemer_model::work::{CodeLimits, KeySettings, LimitScope};
use bessemer_model::{CodeId, CodeName, Millis, ProjectId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::project::lookup::number_of;
use crate::queries::read_work;
use crate::tables::code::{self, CodeRow};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{limit, number_at, read, task_key};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LimitView {
    pub name: Box<str>,
    pub concurrency_max: Option<u32>,
    pub limits: CodeLimits,
    pub paused: bool,
    /// The end of the pause that a task has asked for.
    pub backoff_until: Option<Millis>,
    /// Tasks that hold a permit.
    pub running: u64,
    /// Of its functions, without delayed tasks.
    pub waiting: u64,
    pub functions: Vec<CodeName>,
}

/// A function's place among those of a shared limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Turn {
    /// Identifies the limit.
    pub limit: u64,
    /// The lowest goes first.
    pub number: u64,
}

fn code_row(view: &dyn KvRead, id: CodeId) -> Result<Option<CodeRow>, Fault> {
    read(view, Table::Row, &code::key(id), CodeRow::decode)
}

fn limit_view(view: &dyn KvRead, number: u64) -> Result<LimitView, Fault> {
    let row = limit::get(view, number)?;
    let (mut functions, mut waiting) = (Vec::new(), 0);
    for id in row.functions {
        let missing = || Fault::corrupt("a limit's function is missing", limit::key(number));
        let code = code_row(view, id)?.ok_or_else(missing)?;
        waiting += code.waiting;
        functions.push(code.name);
    }
    functions.sort_unstable();
    let limit::LimitRow { name, concurrency_max, limits, paused, running, backoff, .. } = row;
    let backoff_until = backoff.until();
    Ok(LimitView {
        name,
        concurrency_max,
        limits,
        paused,
        backoff_until,
        running,
        waiting,
        functions,
    })
}

pub fn named(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &str,
) -> Result<Option<LimitView>, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(None) };
    limit::number(view, project, name)?.map(|number| limit_view(view, number)).transpose()
}

/// By name.
pub fn all(view: &dyn KvRead, project: &ProjectId) -> Result<Vec<LimitView>, Fault> {
    let (Some(project), mut numbers) = (number_of(view, project)?, Vec::new()) else {
        return Ok(Vec::new());
    };
    each(
        view,
        Table::Row,
        &limit::names(project),
        &Page::first(SHARED_LIMITS_MAX),
        &mut |_, number| {
            numbers.push(number_at(number, 0));
        },
    )?;
    numbers.into_iter().map(|number| limit_view(view, number?)).collect()
}

/// One for each shared limit of the function.
pub fn turns(view: &dyn KvRead, code: CodeId) -> Result<Vec<Turn>, Fault> {
    let links = code_row(view, code)?.into_iter().flat_map(|row| row.policy.links);
    Ok(links.map(|link| Turn { limit: link.limit, number: link.turn }).collect())
}

/// The starts that the limit of a `Turn` allows at `now`. A limit that is missing allows none.
pub fn starts(view: &dyn KvRead, limit: u64, now: Millis) -> Result<u64, Fault> {
    let row = read(view, Table::Row, &limit::key(limit), limit::LimitRow::decode)?;
    Ok(row.map_or(0, |row| row.starts_at(now)))
}

/// What a project uses of the quotas of `Capacity`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CapacityUse {
    pub tasks: u64,
    pub task_bytes: u64,
    pub workers: u64,
    pub key_settings: u64,
}

pub fn capacity_used(view: &dyn KvRead, project: &ProjectId) -> Result<CapacityUse, Fault> {
    let Some(project) = number_of(view, project)? else { return Ok(CapacityUse::default()) };
    let usage = read(view, Table::Row, &usage::key(project), WorkUsage::decode)?;
    let WorkUsage { tasks, payload_bytes, key_settings, .. } = usage.unwrap_or_default();
    let workers = crate::read_workers::of_project(view, project)?.len() as u64;
    Ok(CapacityUse { tasks, task_bytes: payload_bytes, workers, key_settings })
}

/// Keys with their settings, in ascending order.
pub type Keys = Vec<(Box<str>, KeySettings)>;

/// Up to `count` keys of a scope that have settings, from the key `first` on. `None` if the scope
/// is missing.
pub fn key_settings(
    view: &dyn KvRead,
    project: &ProjectId,
    scope: &LimitScope,
    first: &str,
    count: usize,
) -> Result<Option<Keys>, Fault> {
    let Some(number) = number_of(view, project)? else { return Ok(None) };
    let scope = match scope {
        LimitScope::Shared(name) => limit::number(view, number, name)?,
        LimitScope::Code(code) => read_work::code(view, project, code)?.map(|code| code.id.0),
    };
    let Some(scope) = scope.map(|scope| (number, scope)) else { return Ok(None) };
    let (prefix, mut found) = (limit::settings_key(scope, ""), Vec::new());
    view.scan(
        Table::Row,
        &limit::settings_key(scope, first),
        &crate::tables::end_of(&prefix),
        &mut |key, value| {
            if found.len() == count {
                return std::ops::ControlFlow::Break(());
            }
            found
                .push((task_key::decode_name(&key[prefix.len()..]), limit::decode_settings(value)));
            std::ops::ControlFlow::Continue(())
        },
    )?;
    found
        .into_iter()
        .map(|(key, settings)| Ok((key?, settings?)))
        .collect::<Result<_, _>>()
        .map(Some)
}
