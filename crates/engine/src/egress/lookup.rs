//! Lookups of the address registry, of projects' egress settings, and of runners' reports.

use std::collections::BTreeMap;

use bessemer_model::egress::{
    AddressMove, EgressNeed, EgressReport, EgressRules, EgressSource, Unsuitable,
};
use bessemer_model::work::Capabilities;
use bessemer_model::{ProjectId, RunnerId};
use bessemer_seam::kv::{KvRead, Table};
use core::net::Ipv4Addr;

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::egress::{self, ProjectEgress, Registry};
use crate::tables::prefixes::row;
use crate::tables::runner::{self, RunnerRow};
use crate::tables::{number_at, read};

/// A project that has a source or destination rules.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProjectEgressView {
    pub number: u64,
    pub id: ProjectId,
    pub source: EgressSource,
    pub rules: EgressRules,
    pub need: EgressNeed,
    /// Of its addresses.
    pub moves: BTreeMap<Ipv4Addr, AddressMove>,
}

impl ProjectEgressView {
    /// As `EgressNeed::fit`, for a task that is not assigned yet.
    pub fn admit(
        &self,
        runner: &RunnerId,
        capabilities: Option<&Capabilities>,
    ) -> Result<Option<Ipv4Addr>, Unsuitable> {
        let address = self.need.fit(capabilities)?;
        let is_moving = match capabilities.is_some_and(|it| it.worker.is_some()) {
            true => address.is_some_and(|address| self.moves.contains_key(&address)),
            false => self.moves.values().any(|one| one.from == *runner),
        };
        if is_moving { Err(Unsuitable::Moving) } else { Ok(address) }
    }
}

/// By project number. `None` for a project without egress settings.
pub fn project(view: &dyn KvRead, number: u64) -> Result<Option<ProjectEgressView>, Fault> {
    let Some(row) = read_project(view, number)? else { return Ok(None) };
    Ok(Some(project_view(&read_registry(view)?, number, row)))
}

/// What the runner reported last; `None` if it is lost or reports nothing.
pub fn report(view: &dyn KvRead, runner: &RunnerId) -> Result<Option<EgressReport>, Fault> {
    Ok(capabilities(view, runner)?.and_then(|capabilities| capabilities.egress))
}

/// Whether the runner could not start a task of the project now. Unlike `evicts`, this also holds
/// while its report is outdated.
pub(crate) fn excludes(view: &dyn KvRead, runner: &RunnerId, number: u64) -> Result<bool, Fault> {
    let Some(settings) = project(view, number)? else { return Ok(false) };
    Ok(settings.need.fit(capabilities(view, runner)?.as_ref()).is_err())
}

pub(crate) fn capabilities(
    view: &dyn KvRead,
    runner: &RunnerId,
) -> Result<Option<Capabilities>, Fault> {
    let row = read(view, Table::Row, &runner::key(runner), RunnerRow::decode)?;
    Ok(row.filter(|row| !row.lost).and_then(|row| row.capabilities))
}

pub(crate) fn project_view(
    registry: &Registry,
    number: u64,
    row: ProjectEgress,
) -> ProjectEgressView {
    let addresses = row.addresses(registry);
    let assigned = if addresses.is_some() { registry.assigned_revision } else { 0 };
    let revision = row.revision.max(assigned);
    let moves = addresses.iter().flatten();
    let moves = moves.filter_map(|it| Some((*it, registry.moves.by_address.get(it)?.clone())));
    let moves = moves.collect();
    let need = EgressNeed { revision, addresses, has_rules: !row.rules.is_empty() };
    ProjectEgressView { number, id: row.id, source: row.source, rules: row.rules, need, moves }
}

pub(crate) fn read_registry(view: &dyn KvRead) -> Result<Registry, Fault> {
    Ok(read(view, Table::Row, row::EGRESS_ADDRESSES.bytes(), Registry::decode)?.unwrap_or_default())
}

pub(crate) fn read_project(view: &dyn KvRead, number: u64) -> Result<Option<ProjectEgress>, Fault> {
    read(view, Table::Row, &egress::project_key(number), ProjectEgress::decode)
}

pub(crate) fn read_projects(view: &dyn KvRead) -> Result<Vec<(u64, ProjectEgress)>, Fault> {
    let mut rows = Vec::new();
    let decode = |key: &[u8], value: &[u8]| Ok((number_at(key, 1)?, ProjectEgress::decode(value)?));
    each(
        view,
        Table::Row,
        row::PROJECT_EGRESS.bytes(),
        &Page::first(usize::MAX),
        &mut |key, value| {
            rows.push(decode(key, value));
        },
    )?;
    rows.into_iter().collect()
}
