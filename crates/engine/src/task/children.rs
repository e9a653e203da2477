//! Records what a task creates with its token. Needs cluster version 4.
//!
//! Every child names its parent. The parent's row lists the first children of each kind, and later
//! ones that fail, so no index has to be written or swept.
//! Invariant: a row lists at most `LISTED_MAX` children of each kind, each of them once.

use std::mem::discriminant;

use bessemer_model::{ClusterVersion, TaskId};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::state::State;
use crate::tables::lineage::{Child, Children};
use crate::tables::task::{self, TaskRow};
use crate::tables::task_group::GroupRow;
use crate::task::family;
use crate::task_group::lookup::with_id;

/// Children of each kind that are listed when they are created.
const FIRST_MAX: usize = 10;
const LISTED_MAX: usize = 20;

/// The task on whose behalf the current request was sent: the writer of an outbox's row, or else the
/// task whose token sent it.
pub(crate) fn parent(state: &State) -> Option<TaskId> {
    match &state.outbox {
        Some(row) => row.writer,
        None => state.attempt.filter(|_| state.is_at_least(ClusterVersion::V4)).map(|it| it.task),
    }
}

/// What a new task gets from the one that starts it.
#[derive(Clone, Default)]
pub(crate) struct Starter {
    pub task: Option<TaskId>,
    /// For a task that names no key.
    pub key: Box<str>,
    /// As `Supersession::family`.
    pub family: Option<TaskId>,
    /// As in `OutboxRow`.
    pub written_at_us: Option<u64>,
    /// A newer job has replaced that of `family` since the row was written.
    pub is_superseded: bool,
}

impl Starter {
    /// A task may send the outbox rows of others, so a row gets nothing from its sender. It names
    /// its key itself, because its writer may have left the history.
    pub fn of_request(state: &State) -> Result<Starter, Fault> {
        let mut starter = Starter { task: parent(state), ..Starter::default() };
        if let Some(row) = &state.outbox {
            starter.written_at_us = Some(row.written_at_us);
            starter.family = family::of_starter(state, starter.task)?;
            if let Some(family) = starter.family {
                starter.is_superseded = family::is_superseded(state, family)?;
            }
        } else if let Some(id) = starter.task
            && !state.is_outbox_row
            && state.is_at_least(ClusterVersion::V6)
            && let Some(row) = state.find_task(id)?
        {
            starter.family = family::passed_on(id, &row).filter(|_| !row.shares_call());
            starter.key = row.flow.key;
        }
        Ok(starter)
    }
}

/// Records what the current request has created.
pub(crate) fn created(
    state: &mut State,
    new: impl IntoIterator<Item = Child>,
) -> Result<(), Fault> {
    update(state, parent(state), |children, _| {
        for child in new {
            if !list(children, child, FIRST_MAX) {
                children.omitted = children.omitted.saturating_add(1);
            }
        }
    })
}

/// Records an existing group that the current request creates again, as a retried task does.
pub(crate) fn reused(state: &mut State, group: &GroupRow) -> Result<(), Fault> {
    update(state, parent(state), |children, row| {
        if row.flow.group.as_ref().is_none_or(|own| own.id != group.id) {
            list(children, Child::Group(group.id), FIRST_MAX);
        }
    })
}

/// Called for a task that has failed and has no automatic retry.
pub(crate) fn task_failed(state: &mut State, id: TaskId, row: &TaskRow) -> Result<(), Fault> {
    match &row.flow.group {
        Some(link) => with_id(&state.rows, link.id)?.map_or(Ok(()), |it| group_failed(state, &it)),
        None => failed(state, row.flow.started_by, Child::Task(row.original.unwrap_or(id))),
    }
}

pub(crate) fn group_failed(state: &mut State, group: &GroupRow) -> Result<(), Fault> {
    // A retry is found through the group that it retries.
    failed(state, group.started_by.filter(|_| group.retry.of.is_none()), Child::Group(group.id))
}

fn failed(state: &mut State, parent: Option<TaskId>, child: Child) -> Result<(), Fault> {
    update(state, parent, |children, _| {
        if list(children, child, LISTED_MAX) {
            children.omitted = children.omitted.saturating_sub(1);
        }
    })
}

/// Returns whether the child was added.
fn list(children: &mut Children, child: Child, count_max: usize) -> bool {
    let fits = count_of_kind(children, &child) < count_max && !children.listed.contains(&child);
    children.listed.extend(fits.then_some(child));
    fits
}

fn count_of_kind(children: &Children, child: &Child) -> usize {
    children.listed.iter().filter(|other| discriminant(*other) == discriminant(child)).count()
}

/// Whether the module's invariant holds.
#[cfg(feature = "invariants")]
pub(crate) fn is_valid(children: &Children) -> bool {
    children.listed.iter().enumerate().all(|(at, child)| {
        count_of_kind(children, child) <= LISTED_MAX && !children.listed[..at].contains(child)
    })
}

/// Does nothing if the parent has left the history.
fn update(
    state: &mut State,
    parent: Option<TaskId>,
    change: impl FnOnce(&mut Children, &TaskRow),
) -> Result<(), Fault> {
    let Some(id) = parent else { return Ok(()) };
    let Some(mut row) = state.find_task(id)? else { return Ok(()) };
    let mut children = row.flow.children.take().unwrap_or_default();
    let before = (children.listed.len(), children.omitted);
    change(&mut children, &row);
    if before != (children.listed.len(), children.omitted) {
        row.flow.children = Some(children);
        // Not `save_task`, which would wake the clients that wait for the parent.
        state.rows.put(Table::Row, task::key(id), row.encode());
    }
    Ok(())
}
