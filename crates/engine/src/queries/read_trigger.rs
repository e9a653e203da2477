//! Reads of what created a task: for the event that its worker gets, and the meaning of its result.

use bessemer_model::route::{EventFormat, METHOD_VARIABLE};
use bessemer_model::work::Variables;
use bessemer_model::{AttemptId, MessageId, Millis, ScheduleId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

pub use crate::codec::batch::MessageBatch;
use crate::fault::Fault;
use crate::queries::read_work::revision;
use crate::security::fence;
use crate::tables::read;
use crate::tables::task::{self, TaskRow};
use crate::task::input;

/// A trigger that has an event. A retry has the trigger of its original.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Trigger {
    Queue(MessageBatch),
    /// `variables` are those of the request alone.
    Route {
        variables: Variables,
        at: Millis,
    },
    /// `run` is the first task of the scheduled run, and `at` its planned time.
    Schedule {
        id: ScheduleId,
        run: TaskId,
        at: Millis,
    },
}

/// What the result of a task means.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ResultKind {
    Plain,
    /// It may list some of these messages as failed.
    Batch(Vec<MessageId>),
    /// It may describe the response to a route's request.
    Http(Option<EventFormat>),
    /// It has one entry for each task of a batch, which means this.
    Items(Vec<ResultKind>),
    /// The attempt has ended, so the engine ignores it.
    Ignored,
}

fn find(view: &dyn KvRead, id: TaskId) -> Result<Option<TaskRow>, Fault> {
    read(view, Table::Row, &task::key(id), TaskRow::decode)
}

/// `None` for any other trigger, and if the task is missing.
pub fn trigger(view: &dyn KvRead, id: TaskId) -> Result<Option<Trigger>, Fault> {
    let Some(row) = find(view, id)? else { return Ok(None) };
    if row.context_bytes > 0 {
        return of_context(view, id, &row);
    }
    // A manual retry does not belong to the schedule, but its original does.
    let run = row.original.unwrap_or(id);
    let first = row.original.map(|id| find(view, id)).transpose()?.flatten().unwrap_or(row);
    let at = first.slot.unwrap_or(first.created_at);
    Ok(first.schedule.map(|id| Trigger::Schedule { id, run, at }))
}

fn of_context(view: &dyn KvRead, id: TaskId, row: &TaskRow) -> Result<Option<Trigger>, Fault> {
    let Some(input) = input::read(view, id, row)? else { return Ok(None) };
    if input.env.iter().any(|(name, _)| **name == *METHOD_VARIABLE) {
        return Ok(Some(Trigger::Route { variables: input.env, at: row.created_at }));
    }
    Ok(input.batch.map(Trigger::Queue))
}

/// `None` if the attempt is unknown. It does not change until the attempt ends.
pub fn result_kind(view: &dyn KvRead, attempt: AttemptId) -> Result<Option<ResultKind>, Fault> {
    let id = attempt.task;
    let Some(row) = find(view, id)?.filter(|row| row.attempt() >= attempt.number) else {
        return Ok(None);
    };
    if !fence::is_current(&row, attempt.number) {
        return Ok(Some(ResultKind::Ignored));
    }
    if row.flow.call.is_none() {
        return own_kind(view, id, &row).map(Some);
    }
    let mut kinds = vec![own_kind(view, id, &row)?];
    for &id in row.followers() {
        kinds.push(find(view, id)?.map_or(Ok(ResultKind::Plain), |row| own_kind(view, id, &row))?);
    }
    Ok(Some(ResultKind::Items(kinds)))
}

fn own_kind(view: &dyn KvRead, id: TaskId, row: &TaskRow) -> Result<ResultKind, Fault> {
    if row.context_bytes == 0 {
        return Ok(ResultKind::Plain);
    }
    if let Some(batch) = &row.batch {
        return Ok(ResultKind::Batch(batch.held.iter().map(|one| one.message).collect()));
    }
    if revision(view, row.code, row.revision)?.is_some_and(|it| it.settings.program.warm)
        && let Some(Trigger::Route { variables, .. }) = of_context(view, id, row)?
    {
        return Ok(ResultKind::Http(EventFormat::of_task(&variables)));
    }
    Ok(ResultKind::Plain)
}
