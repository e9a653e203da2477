//! Appends to the audit log.
//!
//! Invariants: each class has at most `AUDIT_RECORDS_MAX` records, and `PROJECT_AUDIT_RECORDS_MAX`
//! of one project, so no project can erase another's history. Records outlive their project.

use bessemer_model::audit::bounded;
use bessemer_model::limits::{AUDIT_RECORDS_MAX, PROJECT_AUDIT_RECORDS_MAX};
use bessemer_model::{AuditEvent, AuditRecord, ProjectId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::audit::{self, AuditRow, Link, List, SENTINEL};
use crate::tables::prefixes::row;
use crate::tables::{number_at, read};

pub(crate) fn append(
    state: &mut State,
    project: &ProjectId,
    events: Vec<AuditEvent>,
) -> Result<(), Fault> {
    if events.is_empty() {
        return Ok(());
    }
    let project_number = state.find_project(project)?.map(|project| project.row.number);
    let project = ProjectId::new(&*bounded(project.as_str()));
    let newest = state.rows.get(Table::Row, row::AUDIT_NEWEST.bytes())?;
    let mut number = newest.map_or(Ok(0), |bytes| number_at(&bytes, 0))?;
    for event in events {
        number += 1;
        let record = AuditRecord { number, at: state.now(), project: project.clone(), event };
        let row = AuditRow { record, project_number };
        for (list, length_max) in lists(&row) {
            let sentinel = link(state, list, SENTINEL)?;
            if sentinel.length >= length_max {
                evict(state, sentinel.newer)?;
            }
            push(state, list, number)?;
        }
        state.rows.insert(Table::Row, audit::key(number), row.encode());
    }
    state.rows.put(Table::Row, row::AUDIT_NEWEST.bytes(), number.to_be_bytes().to_vec());
    Ok(())
}

/// The lists of a record with their limits. The project's is first: evicting from it makes room in
/// both.
fn lists(row: &AuditRow) -> impl Iterator<Item = (List, u64)> + use<> {
    let class = row.record.event.class;
    let own = row.project_number.map(|number| List { class, project: Some(number) });
    let own = own.map(|list| (list, PROJECT_AUDIT_RECORDS_MAX));
    own.into_iter().chain([(List { class, project: None }, AUDIT_RECORDS_MAX)])
}

fn push(state: &mut State, list: List, number: u64) -> Result<(), Fault> {
    let older = link(state, list, SENTINEL)?.older;
    state.rows.insert(Table::Row, list.key(number), Link { older, ..Link::default() }.encode());
    update(state, list, older, |link| link.newer = number)?;
    update(state, list, SENTINEL, |link| (link.older, link.length) = (number, link.length + 1))
}

fn evict(state: &mut State, number: u64) -> Result<(), Fault> {
    let key = audit::key(number);
    let row = read(&state.rows, Table::Row, &key, AuditRow::decode)?;
    let row = row.ok_or_else(|| Fault::corrupt("an audit list names a missing record", &key))?;
    state.rows.delete(Table::Row, key);
    for (list, _) in lists(&row) {
        let Link { older, newer, .. } = link(state, list, number)?;
        state.rows.delete(Table::Row, list.key(number));
        update(state, list, older, |link| link.newer = newer)?;
        update(state, list, newer, |link| link.older = older)?;
        update(state, list, SENTINEL, |link| link.length = link.length.saturating_sub(1))?;
        if link(state, list, SENTINEL)?.length == 0 {
            state.rows.delete(Table::Row, list.key(SENTINEL));
        }
    }
    Ok(())
}

fn link(state: &State, list: List, number: u64) -> Result<Link, Fault> {
    Ok(read(&state.rows, Table::Row, &list.key(number), Link::decode)?.unwrap_or_default())
}

fn update(
    state: &mut State,
    list: List,
    number: u64,
    change: impl FnOnce(&mut Link),
) -> Result<(), Fault> {
    let mut link = link(state, list, number)?;
    change(&mut link);
    state.rows.put(Table::Row, list.key(number), link.encode());
    Ok(())
}
