//! `ReportOutbox`: releases the keys of an outbox's deleted rows, and records its status.
//!
//! Invariants: a report never lengthens the life of a key, and touches only keys of outbox rows; an
//! outbox that is empty has no status, unless its sweeper is continuous.

use bessemer_model::work::outbox::{
    OutboxReport, OutboxStatus, RELEASED_KEY_LIFE, STATUS_LIFE, STATUSES_MAX,
};
use bessemer_model::{Outcome, ProjectId, Rejection};
use bessemer_seam::kv::Table;

use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::retry::{self, RetryRow};
use crate::tables::timer::Timer;
use crate::tables::{outbox, read};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    report: OutboxReport,
) -> Result<Outcome, Refusal> {
    let number = check(state, project, &report)?;
    change(state, number, report)?;
    Ok(Outcome::Done)
}

/// Returns the project's number.
fn check(state: &State, project: &ProjectId, report: &OutboxReport) -> Result<u64, Refusal> {
    let number = state.project(project)?.row.number;
    report.check().map_err(|why| Rejection::SettingInvalid { why: why.into() })?;
    Ok(number)
}

fn change(state: &mut State, number: u64, report: OutboxReport) -> Result<(), Fault> {
    for key in report.deleted_keys {
        release(state, number, key)?;
    }
    report.status.map_or(Ok(()), |status| record(state, number, status))
}

fn release(state: &mut State, number: u64, key: Box<str>) -> Result<(), Fault> {
    let (row_key, due) = (retry::key(number, &key), state.now().after(RELEASED_KEY_LIFE));
    let row = read(&state.rows, Table::Row, &row_key, RetryRow::decode)?;
    if let Some(row) = row.filter(|row| row.of_outbox && due < row.expires_at) {
        state.remove_timer(&Timer::Retry { due: row.expires_at, number, key: key.clone() });
        state.insert_timer(&Timer::Retry { due, number, key }, Vec::new());
        state.rows.put(Table::Row, row_key, RetryRow { expires_at: due, ..row }.encode());
    }
    Ok(())
}

fn record(state: &mut State, number: u64, status: OutboxStatus) -> Result<(), Fault> {
    let (key, now) = (outbox::key(number), state.now());
    let stored = read(&state.rows, Table::Row, &key, outbox::decode)?;
    let was_stored = stored.is_some();
    let mut all = stored.unwrap_or_default();
    all.retain(|(other, at)| other.name != status.name && now < at.after(STATUS_LIFE));
    if status.waiting > 0 || status.refused > 0 || status.is_continuous {
        all.drain(..all.len().saturating_sub(STATUSES_MAX - 1));
        all.push((status, now));
    }
    assert!(all.len() <= STATUSES_MAX, "the oldest status made room");
    if !all.is_empty() {
        state.rows.put(Table::Row, key, outbox::encode(&all));
    } else if was_stored {
        state.rows.delete(Table::Row, key);
    }
    Ok(())
}
