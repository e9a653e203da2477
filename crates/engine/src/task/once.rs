//! Remembers the `once` value of each task for as long as that task is kept.
//!
//! Table `Row`: `+` project number, code package's name, value → task id. The name is part of the
//! key so that a token cannot suppress the tasks of code that it may not invoke.
//!
//! A task that leaves the history early leaves `-` project number, digest of the name and the value
//! → task id. The digest keeps no personal data. `]` project number, expiry, digest orders these
//! rows; those of cluster version 5 have a timer instead, and do not count towards the quota.
//!
//! The highest `supersede` of a unique value has the same rows. Its value starts with `NUMBERED`, and
//! the number follows the task id. Its `-` row ends with its expiry.

use bessemer_model::work::NewTask;
use bessemer_model::{ClusterVersion, CodeName, Millis, TaskId};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::code::aliases;
use crate::codec::bytes::Writer;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::prefixes::row;
use crate::tables::task::TaskRow;
use crate::tables::timer::Timer;
use crate::tables::usage::WorkUsage;
use crate::tables::{bytes_key, end_of, number_at, number_key};

/// No text contains this byte.
const NUMBERED: &[u8] = &[0xff];

fn key(project: u64, code: &CodeName, marker: &[u8], value: &str) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.text(code.as_str());
    writer.raw(marker);
    writer.raw(value.as_bytes());
    bytes_key(row::ONCE, project, &writer.finish())
}

pub(crate) fn key_of(row: &TaskRow) -> Option<Vec<u8>> {
    if row.flow.supersession.is_remembered {
        return Some(key(row.project, &row.code_name, NUMBERED, &row.flow.unique));
    }
    (!row.flow.once.is_empty()).then(|| key(row.project, &row.code_name, &[], &row.flow.once))
}

/// What the row under `key_of` holds.
pub(crate) fn value_of(id: TaskId, row: &TaskRow) -> Vec<u8> {
    let own = row.flow.supersession;
    let numbers = [id.0].into_iter().chain(own.number.filter(|_| own.is_remembered));
    numbers.flat_map(u64::to_be_bytes).collect()
}

fn get(state: &State, project: u64, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
    match state.rows.get(Table::Row, key)? {
        None if state.is_at_least(ClusterVersion::V5) => {
            Ok(state.rows.get(Table::Row, &spent_key(project, &digest(key)))?)
        }
        found => Ok(found),
    }
}

/// The task that was submitted with the same `once`, or the newest job if it has the same `supersede`.
pub(crate) fn find(state: &State, project: u64, task: &NewTask) -> Result<Option<TaskId>, Fault> {
    let options = &task.options;
    if let Some((number, unique)) = options.supersede.zip(options.unique.as_ref()) {
        let newest = newest_job(state, project, &task.code, &unique.value)?;
        return Ok(newest.filter(|(highest, _)| *highest == number).map(|(_, id)| id));
    }
    if options.once.is_empty() {
        return Ok(None);
    }
    for name in aliases::names(state, project, &task.code)? {
        if let Some(found) = get(state, project, &key(project, &name, &[], &options.once))? {
            return Ok(Some(TaskId(number_at(&found, 0)?)));
        }
    }
    Ok(None)
}

/// The highest number of a unique value, with its job.
pub(super) fn newest_job(
    state: &State,
    project: u64,
    code: &CodeName,
    value: &str,
) -> Result<Option<(u64, TaskId)>, Fault> {
    // Names that were separate functions before they became aliases may each have a number.
    let mut highest = None;
    for name in aliases::names(state, project, code)? {
        if let Some(found) = get(state, project, &key(project, &name, NUMBERED, value))? {
            highest = highest.max(Some((number_at(&found, 8)?, number_at(&found, 0)?)));
        }
    }
    Ok(highest.map(|(number, id)| (number, TaskId(id))))
}

/// Forgets the number of a unique value, and returns the job that had it.
pub(super) fn forget_number(
    state: &mut State,
    project: u64,
    code: &CodeName,
    value: &str,
) -> Result<Option<TaskId>, Fault> {
    let key = key(project, code, NUMBERED, value);
    let Some(found) = get(state, project, &key)? else { return Ok(None) };
    let id = TaskId(number_at(&found, 0)?);
    if let Some(mut row) = state.find_task(id)? {
        forget(state, &row);
        row.flow.supersession.is_remembered = false;
        state.save_task(id, row);
        return Ok(Some(id));
    }
    let (digest, due) = (digest(&key), Millis(number_at(&found, 16)?));
    state.rows.delete(Table::Row, spent_key(project, &digest));
    state.rows.delete(Table::Row, order_key(project, due, &digest));
    let mut usage = state.work_usage(project)?;
    usage.jobs.once_values -= 1;
    state.save_work_usage(project, usage);
    Ok(Some(id))
}

pub(super) fn remember(state: &mut State, id: TaskId, row: &TaskRow) {
    if let Some(key) = key_of(row) {
        state.rows.insert(Table::Row, key, value_of(id, row));
    }
}

pub(crate) fn forget(state: &mut State, row: &TaskRow) {
    if let Some(key) = key_of(row) {
        state.rows.delete(Table::Row, key);
    }
}

pub(crate) fn spent_prefix(project: u64) -> Vec<u8> {
    number_key(row::SPENT_ONCE, project)
}

fn spent_key(project: u64, digest: &[u8; 16]) -> Vec<u8> {
    [&spent_prefix(project)[..], digest].concat()
}

fn digest(key: &[u8]) -> [u8; 16] {
    *blake3::hash(key).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

pub(crate) fn order_prefix(project: u64) -> Vec<u8> {
    number_key(row::SPENT_ONCE_ORDER, project)
}

fn order_key(project: u64, due: Millis, digest: &[u8; 16]) -> Vec<u8> {
    [&order_prefix(project)[..], &due.0.to_be_bytes(), digest].concat()
}

/// Lets the value of a task that is being deleted find its id until `due`. If that exceeds the
/// project's quota, the value that expires first is forgotten. The caller saves `usage`.
pub(super) fn keep(
    state: &mut State,
    usage: &mut WorkUsage,
    (id, row): (TaskId, &TaskRow),
    due: Millis,
) -> Result<(), Fault> {
    let is_needed = due > state.target && !mutants::on(Mutant::DeletionForgetsOnce);
    let Some(key) = key_of(row).filter(|_| is_needed) else { return Ok(()) };
    let (project, digest, totals) = (row.project, digest(&key), &mut usage.jobs);
    let mut value = value_of(id, row);
    if row.flow.supersession.is_remembered {
        value.extend(due.0.to_be_bytes());
    }
    state.rows.put(Table::Row, spent_key(project, &digest), value);
    state.rows.insert(Table::Row, order_key(project, due, &digest), Vec::new());
    totals.once_from = if totals.once_values == 0 { due } else { due.min(totals.once_from) };
    totals.once_values += 1;
    if usage.jobs.once_values > usage.once_values_max() {
        forget_first(state, project, usage, (1, Millis(u64::MAX)))?;
    }
    Ok(())
}

/// Forgets up to `count` values that have expired, and returns how many. The caller saves `usage`.
pub(super) fn forget_expired(
    state: &mut State,
    project: u64,
    usage: &mut WorkUsage,
    count: usize,
) -> Result<usize, Fault> {
    let target = state.target;
    if usage.jobs.once_values == 0 || usage.jobs.once_from > target {
        return Ok(0);
    }
    forget_first(state, project, usage, (count, target))
}

fn forget_first(
    state: &mut State,
    project: u64,
    usage: &mut WorkUsage,
    (count, until): (usize, Millis),
) -> Result<usize, Fault> {
    let (prefix, totals, mut forgotten) = (order_prefix(project), &mut usage.jobs, 0);
    let from = [&prefix[..], &totals.once_from.0.to_be_bytes()].concat();
    for (key, _) in state.rows.list(Table::Row, &from, &end_of(&prefix), count)? {
        totals.once_from = Millis(number_at(&key, prefix.len())?);
        if totals.once_from > until {
            break;
        }
        let digest = key.last_chunk().ok_or_else(|| Fault::corrupt("a key is too short", &key))?;
        state.rows.delete(Table::Row, spent_key(project, digest));
        state.rows.delete(Table::Row, key);
        totals.once_values -= 1;
        forgotten += 1;
    }
    Ok(forgotten)
}

/// `keep` at cluster version 5.
pub(super) fn outlive(state: &mut State, id: TaskId, row: &TaskRow, due: Millis) {
    let Some(key) = key_of(row).filter(|_| due > state.target) else { return };
    let (project, digest) = (row.project, digest(&key));
    state.rows.put(Table::Row, spent_key(project, &digest), id.0.to_be_bytes().to_vec());
    state.insert_timer(&Timer::Once { due, project, digest }, Vec::new());
}

/// Settles `Timer::Once`.
pub(crate) fn expire(state: &mut State, timer: &Timer, project: u64, digest: &[u8; 16]) {
    state.remove_timer(timer);
    state.rows.delete(Table::Row, spent_key(project, digest));
}
