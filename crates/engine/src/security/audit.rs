//! Appends to the audit log.
//!
//! Invariant: each class has at most `AUDIT_RECORDS_MAX` records. Records outlive their project.

use bessemer_model::audit::bounded;
use bessemer_model::limits::AUDIT_RECORDS_MAX;
use bessemer_model::{AuditEvent, AuditRecord, ProjectId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::audit::{self, AuditRow, Counts};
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
    let counts = read(&state.rows, Table::Row, audit::COUNTS, Counts::decode)?;
    let mut counts = counts.unwrap_or_default();
    for event in events {
        let slot = audit::slot_key(event.class, counts.add(event.class) % AUDIT_RECORDS_MAX);
        if let Some(oldest) = state.rows.get(Table::Row, &slot)? {
            state.rows.delete(Table::Row, audit::key(number_at(&oldest, 0)?));
        }
        let number = counts.total();
        state.rows.put(Table::Row, slot, number.to_be_bytes().to_vec());
        let record = AuditRecord { number, at: state.now(), project: project.clone(), event };
        let row = AuditRow { record, project_number };
        state.rows.insert(Table::Row, audit::key(number), row.encode());
    }
    state.rows.put(Table::Row, audit::COUNTS.to_vec(), counts.encode());
    Ok(())
}
