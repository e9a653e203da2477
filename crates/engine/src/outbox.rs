//! Applies the rows of an outbox, releases the keys of deleted ones, and records its status.
//!
//! Invariants: a report never lengthens the life of a key, and touches only keys of outbox rows; an
//! outbox that is empty has no status, unless its sweeper is continuous.

use bessemer_model::work::outbox::{
    KEY_PREFIX, OutboxReport, OutboxRow, OutboxStatus, RELEASED_KEY_LIFE, STATUS_LIFE, STATUSES_MAX,
};
use bessemer_model::{Command, Outcome, ProjectId, Rejection, RetryKey, WorkCommand, WorkOutcome};
use bessemer_seam::kv::Table;

use crate::apply::retry::{self as keys, Keeper, Key, Retention};
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::retry::{self, RetryRow};
use crate::tables::timer::Timer;
use crate::tables::{outbox, read};
use crate::task::early_id;

/// Applies the command of a row whose own key is new, unless the caller's key has applied it.
pub(crate) fn send(
    state: &mut State,
    project: &ProjectId,
    (mut row, row_key): (OutboxRow, Option<&RetryKey>),
    command: Command,
    apply: fn(&mut State, &ProjectId, Command) -> Result<Outcome, Refusal>,
) -> Result<Outcome, Refusal> {
    let number = state.project(project)?.row.number;
    let row_key = row_key.filter(|key| key.is_of_outbox());
    let caller_key = row.caller_key.take().zip(row_key);
    // Both keys stand for the same command, so the caller's also matches a submit without an outbox.
    let caller_key = caller_key.map(|(key, own)| RetryKey { key, request_hash: own.request_hash });
    if row_key.is_none() || caller_key.as_ref().is_some_and(RetryKey::is_of_outbox) {
        return Err(Rejection::setting(format!(
            "The idempotency key of an outbox's row must start with {KEY_PREFIX}, and its \
             caller_key must not"
        ))
        .into());
    }
    let mut retention = Retention::None;
    if let Some(key) = &caller_key {
        match keys::check(state, Keeper::Project, project, key, true)? {
            Key::Known(outcome) => return Ok(name_again(state, &command, outcome)?),
            Key::New(new) => retention = new,
        }
    }
    let writer = row.writer.map(|id| state.find_task(id)).transpose()?.flatten();
    row.writer.take_if(|_| writer.is_none_or(|writer| writer.project != number));
    state.outbox = Some(row);
    let outcome = apply(state, project, command)?;
    if let Some(key) = &caller_key {
        keys::change(state, Keeper::Project, project, key, retention, &outcome)?;
    }
    Ok(outcome)
}

/// Makes the early ids of a repeated submit name the tasks of the first one.
fn name_again(state: &mut State, command: &Command, outcome: Outcome) -> Result<Outcome, Fault> {
    let (Command::Work(command), Outcome::Work(first)) = (command, &outcome) else {
        return Ok(outcome);
    };
    let named: Vec<_> = match (command, first) {
        (
            WorkCommand::SubmitTasks { tasks },
            WorkOutcome::Submitted { ids } | WorkOutcome::Deduplicated { ids, .. },
        ) => tasks.iter().zip(ids).collect(),
        (WorkCommand::TaskGroup(command), WorkOutcome::TaskGroup(group)) => {
            command.members().iter().map(|member| &member.task).zip(&group.tasks).collect()
        }
        _ => Vec::new(),
    };
    for (task, id) in named {
        early_id::attach(state, task.options.early_id, *id)?;
    }
    Ok(outcome)
}

/// Applies `WorkCommand::ReportOutbox`.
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
