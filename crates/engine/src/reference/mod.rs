//! The commands that change a reference: put, add a part, cancel and delete.
//!
//! Invariant: a part never changes, and the positions of a reference's parts are 1..=`parts`.

pub(crate) mod link;
pub(crate) mod lookup;
mod open;
pub(crate) mod retention;

use bessemer_model::rejection::{Named, Timed};
use bessemer_model::work::reference::{NAME_BYTES_MAX, TTL_MAX, VALUE_BYTES_MAX};
use bessemer_model::work::{ReferenceChange, TaskState};
use bessemer_model::{Millis, Outcome, ProjectId, Rejection, TaskId, WorkOutcome};
use bessemer_seam::kv::{KvRead, Table};

use self::open::OpenReference;
use crate::apply::work::check_text;
use crate::fault::{Fault, Refusal};
use crate::queue::{check_length, check_time};
use crate::state::State;
use crate::tables::reference::{self as keys, Link};
use crate::tables::{number_at, task};
use crate::task::{cancel, retry_of};

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    name: &str,
    change: ReferenceChange,
) -> Result<Outcome, Refusal> {
    let project = state.project(project)?.row.number;
    check_name(name)?;
    let mut open = OpenReference::open(state, project, name)?;
    match change {
        ReferenceChange::Put { value, is_final, ttl } => {
            check_write(&value, ttl)?;
            let row = &mut open.row;
            (row.value_bytes, row.value_task) = (Some(value.len() as u32), row.link.task());
            (row.is_final, row.ttl) = (is_final, ttl);
            open.check_room(state)?;
            let key = keys::value_key(open.number(state)?);
            state.rows.put(Table::Body, key, value);
            open.save(state)?;
        }
        ReferenceChange::AddPart { part, value, ttl } => {
            return add_part(state, open, &part, &value, ttl).map(Outcome::Work);
        }
        ReferenceChange::Cancel { keep_running, ttl } => {
            check_write(&[], ttl)?;
            (open.row.is_cancelled, open.row.ttl) = (true, open.row.ttl.max(ttl));
            // A full quota must not keep a task from being cancelled.
            if let Link::Unfinished(id) = open.row.link {
                open.save(state)?;
                cancel_task(state, id, keep_running)?;
            } else {
                open.check_room(state)?;
                open.save(state)?;
            }
        }
        ReferenceChange::Delete => open.delete(state)?,
    }
    Ok(Outcome::Done)
}

pub(crate) fn check_name(name: &str) -> Result<(), Rejection> {
    // A task gets the name as an environment variable.
    if name.contains('\0') {
        return Err(Rejection::setting("A reference cannot contain a NUL character. Remove it"));
    }
    check_length(Named::Reference, name, NAME_BYTES_MAX)
}

fn check_write(value: &[u8], ttl: Millis) -> Result<(), Rejection> {
    check_text(Named::ReferenceValue, value.len(), VALUE_BYTES_MAX)?;
    check_time(Timed::ReferenceTtl, ttl, Millis(1), TTL_MAX)
}

fn add_part(
    state: &mut State,
    mut open: OpenReference<'_>,
    part: &str,
    value: &[u8],
    ttl: Millis,
) -> Result<WorkOutcome, Refusal> {
    check_length(Named::ReferencePart, part, NAME_BYTES_MAX)?;
    check_write(value, ttl)?;
    let key = keys::part_key(open.row.number, part);
    if open.row.parts > 0
        && let Some(known) = state.rows.get(Table::Body, &key).map_err(Fault::from)?
    {
        let (parts, position) = (open.row.parts, number_at(&known, 0)? as u32);
        return Ok(WorkOutcome::PartAdded { parts, position, existed: true });
    }
    let parts = open.row.parts + 1;
    (open.row.parts, open.row.ttl) = (parts, open.row.ttl.max(ttl));
    open.row.parts_bytes += value.len() as u64;
    open.check_room(state)?;
    let key = keys::part_key(open.number(state)?, part);
    state.rows.insert(Table::Body, key, [&u64::from(parts).to_be_bytes()[..], value].concat());
    open.save(state)?;
    Ok(WorkOutcome::PartAdded { parts, position: parts, existed: false })
}

/// Cancels an unfinished task, and the running one that it is the retry of.
fn cancel_task(state: &mut State, id: TaskId, keep_running: bool) -> Result<(), Fault> {
    let missing = || Fault::corrupt("a reference's task is missing", task::key(id));
    let row = state.find_task(id)?.ok_or_else(missing)?;
    let parent = retry_of::awaited(&row);
    if !keep_running || matches!(row.state, TaskState::Delayed { .. } | TaskState::Waiting) {
        cancel::change(state, id, row)?;
    }
    parent.map_or(Ok(()), |parent| cancel_task(state, parent, keep_running))
}
