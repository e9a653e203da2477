//! Move tasks: start, step and cancel.
//!
//! Not here: moving one message (`redrive.rs`), and who proposes the steps (the leader).
//! Invariants: a task considers each message at most once, and none that arrived after its start,
//! so it ends even if moved messages come back. A step and its progress are one log entry.

use bessemer_model::limits::{
    MOVE_PER_SECOND_MAX, MOVE_TASKS_KEPT, QUEUE_NAME_BYTES_MAX, REDRIVE_COUNT_MAX,
    REDRIVE_EXAMINED_MAX,
};
use bessemer_model::rejection::{Counted, Named};
use bessemer_model::{
    Effect, Millis, MoveFailure, MoveId, MoveLeft, MoveMode, MoveStatus, MoveTask, Outcome,
    Position, ProjectId, QueueName, Redriven, Rejection,
};
use bessemer_seam::kv::Table;

use crate::fault::{Fault, Refusal};
use crate::queue::check_length;
use crate::queue::redrive::{check_origin, check_source, failed_in, is_candidate, move_one};
use crate::state::{Place, State};
use crate::stats::age;
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::moves::{self, MovesRow};
use crate::tables::number_at;

/// Ends a page of a redrive early: the body of a failed push may have to be copied.
pub const COPIED_BYTES_MAX: u64 = 4 << 20;

/// A rate-limited task moves this fraction of a second's messages per step, or more if it is late.
const STEPS_PER_SECOND: u64 = 10;
/// A rate-limited task makes up for this much lateness, at most.
const CATCH_UP_MS_MAX: u64 = 1000;

pub(crate) fn start(
    state: &mut State,
    project: &ProjectId,
    source: QueueName,
    target: Option<QueueName>,
    per_second: Option<u32>,
    mode: MoveMode,
) -> Result<Outcome, Refusal> {
    let place = state.queue(state.project(project)?, &source)?;
    if let Some(origin) = mode.origin() {
        check_length(Named::QueueName, origin.as_str(), QUEUE_NAME_BYTES_MAX)?;
    }
    let only_target = target.as_ref().or(mode.origin());
    check_source(&source, &place.queue.row, only_target)?;
    check_origin(&source, &place.queue.row, mode.origin())?;
    if let Some(target) = only_target {
        state.queue(place.project.clone(), target)?;
    }
    if let Some(rate) = per_second.filter(|rate| !(1..=MOVE_PER_SECOND_MAX).contains(rate)) {
        let (count, count_max) = (rate.into(), MOVE_PER_SECOND_MAX.into());
        return Err(Rejection::CountOutOfRange { what: Counted::MoveRate, count, count_max }.into());
    }
    let number = place.project.row.number;
    let mut row = moves::find(&state.rows, number, &source)?;
    if let Some(running) = row.running() {
        return Err(Rejection::MoveRunning { queue: source, id: running.id }.into());
    }

    let listed = project.as_str().as_bytes().to_vec();
    state.rows.insert(Table::Index, moves::running_key(number, &source), listed);
    state.effects.add(Effect::MoveStarted);
    let is_push = place.queue.row.settings.push.is_some();
    let task = MoveTask {
        id: MoveId(state.next_number()?),
        source,
        target,
        per_second,
        status: MoveStatus::Running,
        started_at: state.now(),
        total: if is_push { place.queue.row.push.kept } else { place.queue.row.size },
        moved: 0,
        next_step_at: state.now(),
        mode,
        left: MoveLeft::default(),
    };
    row.tasks.insert(0, task);
    row.tasks.truncate(MOVE_TASKS_KEPT);
    (row.cursor, row.end) = (Position(0), Position(state.core.next_sequence));
    Ok(save(state, &place, row))
}

pub(crate) fn cancel(
    state: &mut State,
    project: &ProjectId,
    source: &QueueName,
    id: MoveId,
) -> Result<Outcome, Refusal> {
    let (place, mut row) = open(state, project, source, id)?;
    row.tasks[0].status = MoveStatus::Cancelled;
    Ok(save(state, &place, row))
}

pub(crate) fn step(
    state: &mut State,
    project: &ProjectId,
    source: &QueueName,
    id: MoveId,
) -> Result<Outcome, Refusal> {
    let (mut place, mut row) = open(state, project, source, id)?;
    let Some(late_ms) = state.now().0.checked_sub(row.tasks[0].next_step_at.0) else {
        return Ok(Outcome::Move(Box::new(row.tasks.swap_remove(0))));
    };
    let late_ms = late_ms.min(CATCH_UP_MS_MAX);
    let rate = row.tasks[0].per_second.map(u64::from);
    let allowed = rate.map(|rate| rate.div_ceil(STEPS_PER_SECOND) + late_ms * rate / 1000);
    let count = allowed.map_or(REDRIVE_COUNT_MAX, |count| REDRIVE_COUNT_MAX.min(count as usize));
    let moved = advance(state, &mut place, &mut row, count)?;
    let task = &mut row.tasks[0];
    task.moved += moved;
    if let Some(rate) = rate {
        task.next_step_at = Millis(state.now().0 - late_ms + (moved * 1000).div_ceil(rate));
    }
    age::skip_removed(state, &mut place.queue)?;
    state.save(&mut place);
    Ok(save(state, &place, row))
}

/// The source and its tasks, of which the first is `id` and is running.
fn open(
    state: &State,
    project: &ProjectId,
    source: &QueueName,
    id: MoveId,
) -> Result<(Place, MovesRow), Refusal> {
    let place = state.queue(state.project(project)?, source)?;
    let row = moves::find(&state.rows, place.project.row.number, source)?;
    if row.running().is_none_or(|task| task.id != id) {
        return Err(Rejection::MoveMissing { id }.into());
    }
    Ok((place, row))
}

/// Considers the next `count` selected messages and sets the task's status. Returns how many moved.
fn advance(
    state: &mut State,
    place: &mut Place,
    row: &mut MovesRow,
    count: usize,
) -> Result<u64, Fault> {
    let store = place.queue.row.store;
    let (from, to) = (message::key(store, row.cursor), message::key(store, row.end));
    let (task, mut moved, mut copied_bytes) = (&mut row.tasks[0], 0, 0);
    let (is_strict, mut turns) = (task.mode == MoveMode::Strict, 0);
    let is_push = place.queue.row.settings.push.is_some();
    let rows_max =
        if task.mode.origin().is_some() || is_push { REDRIVE_EXAMINED_MAX } else { count };
    // One more row shows whether this step is the last.
    let messages = state.rows.list(Table::Row, &from, &to, rows_max + 1)?;
    for (index, (key, value)) in messages.iter().enumerate() {
        row.cursor = Position(number_at(key, 9)?);
        if is_push && place.queue.row.push.kept == 0 {
            break;
        }
        if index == rows_max || copied_bytes > COPIED_BYTES_MAX {
            return Ok(moved);
        }
        let message = MessageRow::decode(value)?;
        if !is_candidate(&place.queue.row, &message) {
            continue;
        }
        let origin = failed_in(&task.source, &message);
        if task.mode.origin().is_some_and(|wanted| origin != Some(wanted)) {
            task.left.other_origin += 1;
            continue;
        }
        if turns == count {
            return Ok(moved);
        }
        turns += 1;
        let is_buried = matches!(message.state, MessageState::Buried { .. });
        if matches!(message.state, MessageState::Reserved { .. }) || (is_strict && is_buried) {
            task.left.reserved += u64::from(!is_strict);
            continue;
        }
        copied_bytes += message.details.original_bytes.unwrap_or(0);
        let target = task.target.as_ref().or(origin);
        let failure = match target.filter(|to| is_push || **to != task.source) {
            None => MoveFailure::OriginUnknown,
            Some(target) => match move_one(state, place, message.id, target)? {
                Redriven::Moved => {
                    moved += 1;
                    continue;
                }
                Redriven::Missing => continue,
                Redriven::Reserved => {
                    task.left.reserved += u64::from(!is_strict);
                    continue;
                }
                Redriven::TargetMissing => MoveFailure::TargetMissing,
                Redriven::SubscribersMissing => MoveFailure::SubscribersMissing,
            },
        };
        if is_strict {
            task.status = MoveStatus::Failed(failure);
            return Ok(moved);
        }
        task.left.add(failure);
    }
    task.status = MoveStatus::Completed;
    Ok(moved)
}

/// Writes the row, and returns its newest task.
fn save(state: &mut State, place: &Place, mut row: MovesRow) -> Outcome {
    let (number, source) = (place.project.row.number, &place.queue.name);
    state.rows.put(Table::Row, moves::key(number, source), row.encode());
    if row.running().is_none() {
        state.rows.delete(Table::Index, moves::running_key(number, source));
    }
    Outcome::Move(Box::new(row.tasks.swap_remove(0)))
}
