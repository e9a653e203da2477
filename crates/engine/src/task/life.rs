//! The life of a task: it begins, waits, is held by a runner, and ends.
//!
//! Not here: who may do it. Callers save the code.
//! Invariants: a task ends once, and never changes after that; the counters of its code and project say
//! what its state says.

use bessemer_model::limits::{TASK_ATTEMPTS_MAX, TASK_HOLDERS_MAX, TASK_PLANNED_STOPS_MAX};
use bessemer_model::work::{End, LostReason, Priority, Ran, TaskState, Took};
use bessemer_model::{ClusterVersion, Effect, Millis, PoolName, ScheduleId, TaskId, TraceContext};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::OpenCode;
use crate::code::limits;
use crate::codec::routing::encode_result;
use crate::fault::Fault;
use crate::pool::aim;
use crate::schedule::overlap;
use crate::state::State;
use crate::stats::tasks as stats;
use crate::tables::code;
use crate::tables::log::LogSpan;
use crate::tables::number_at;
use crate::tables::source::Source;
use crate::tables::task::{self, AttemptRow, Holder, TaskRow};
use crate::tables::task_flow::TaskFlow;
use crate::tables::timer::Timer;
use crate::task::keys::{self, Exit};
use crate::task::{backoff, by_message, chain, history, log, source, spans, unique};

/// A task on its way in.
pub(crate) struct Fresh {
    pub payload: Vec<u8>,
    /// As in `TaskRow`.
    pub header_bytes: u32,
    pub context_bytes: u32,
    pub parent: Option<TaskId>,
    pub revision: u32,
    pub priority: Priority,
    pub timeout: Millis,
    pub delay: Millis,
    pub pool: PoolName,
    pub memory_mib: u32,
    pub label: Box<str>,
    pub retries: u32,
    pub retry_delay: Millis,
    pub retry: u32,
    pub original: Option<TaskId>,
    /// What made it, and for which slot.
    pub schedule: Option<ScheduleId>,
    pub slot: Option<Millis>,
    pub source: Option<Source>,
    pub trace: Option<TraceContext>,
    pub flow: TaskFlow,
}

/// Begins a task of `code`. The caller saves the code.
pub(crate) fn begin(state: &mut State, code: &mut OpenCode, new: Fresh) -> Result<TaskId, Fault> {
    let (id, now) = (TaskId(state.next_number()?), state.now());
    begin_as(state, code, id, now, new)
}

/// `begin` under an id that has no rows.
pub(super) fn begin_as(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    created_at: Millis,
    new: Fresh,
) -> Result<TaskId, Fault> {
    let (project, now) = (code.row.project, state.now());
    let until = now.after(new.delay);
    let delayed = new.delay > Millis::ZERO || new.flow.after.is_some();
    let row = TaskRow {
        project,
        code: code.id,
        code_name: code.row.name.clone(),
        revision: new.revision,
        state: if delayed { TaskState::Delayed { until } } else { TaskState::Waiting },
        priority: new.priority,
        timeout: new.timeout,
        pool: new.pool,
        memory_mib: new.memory_mib,
        label: new.label,
        created_at,
        in_line_since: until,
        closed_before: Millis::ZERO,
        closed: Millis::ZERO,
        start_by: None,
        ended_at: None,
        attempts: Vec::new(),
        cancelled: false,
        percent: 0,
        message: "".into(),
        payload_bytes: new.payload.len() as u32,
        log: LogSpan::default(),
        retries_left: new.retries,
        retry_delay: new.retry_delay,
        retry: new.retry,
        original: new.original,
        again: None,
        schedule: new.schedule,
        slot: new.slot,
        source: new.source,
        header_bytes: new.header_bytes,
        replaced: false,
        without_image: false,
        context_bytes: new.context_bytes,
        result_bytes: None,
        parent: new.parent,
        handed_to: None,
        trace: new.trace,
        queued_at: None,
        batch: None,
        messages: Vec::new(),
        flow: new.flow,
    };
    state.rows.insert(Table::Body, task::payload_key(id), new.payload);
    state.rows.insert(Table::Index, task::listed_key(project, id), Vec::new());
    need(state, &row, 1)?;
    unique::claim(state, id, &row);
    stats::before_change(state, project)?;
    let mut usage = state.work_usage(project)?;
    usage.tasks += 1;
    usage.payload_bytes += u64::from(row.payload_bytes);
    state.save_work_usage(project, usage);
    enter(state, code, id, row)?;
    Ok(id)
}

/// Gives a retry that was never assigned the settings and delay of `new`. It keeps its id, by which
/// its group, its schedule and waiting clients follow it. The caller saves the code.
pub(super) fn restart(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    new: Fresh,
) -> Result<(), Fault> {
    assert!(row.attempts.is_empty(), "all attempts of a task run the same revision");
    stats::before_change(state, row.project)?;
    take_out(state, code, id, &mut row)?;
    let until = state.now().after(new.delay);
    let delayed = new.delay > Millis::ZERO || row.flow.after.is_some();
    let row = TaskRow {
        revision: new.revision,
        state: if delayed { TaskState::Delayed { until } } else { TaskState::Waiting },
        timeout: new.timeout,
        pool: new.pool,
        memory_mib: new.memory_mib,
        in_line_since: until,
        closed_before: Millis::ZERO,
        closed: Millis::ZERO,
        start_by: None,
        retries_left: new.retries,
        flow: TaskFlow { inherits_pool: new.flow.inherits_pool, ..row.flow },
        ..row
    };
    need(state, &row, 1)?;
    enter(state, code, id, row)
}

/// Delays or queues a task, as its state says, and saves it.
fn enter(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
) -> Result<(), Fault> {
    if let TaskState::Delayed { until } = row.state {
        code.row.delayed += 1;
        stats::delay_began(state, row.project, id)?;
        if row.flow.after.is_none() {
            state.insert_timer(&Timer::Task { due: until, task: id }, Vec::new());
        }
    } else {
        wait(state, code, id, &mut row)?;
    }
    state.save_task(id, &row);
    Ok(())
}

/// Counts the tasks without an end that are of a revision.
fn need(state: &mut State, row: &TaskRow, change: i64) -> Result<(), Fault> {
    let key = code::needed_key(row.code, row.revision);
    let known = state.rows.get(Table::Row, &key)?;
    let count = known.map_or(Ok(0), |bytes| number_at(&bytes, 0))?;
    match count.checked_add_signed(change) {
        Some(0) => state.rows.delete(Table::Row, key),
        Some(count) => state.rows.put(Table::Row, key, count.to_be_bytes().to_vec()),
        None => return Err(Fault::corrupt("a revision has fewer tasks than none", key)),
    }
    Ok(())
}

/// Puts a task in line. A slot may be free for it though others wait for other slots.
fn wait(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
) -> Result<(), Fault> {
    // Ends a throttle that a rewound clock has left in the future.
    limits::throttle(state, code);
    row.closed_before = keys::enqueue(state, code, id, row)?.after(state.closed(code)?);
    if row.attempts.is_empty() {
        aim::watch(state, id, row)?;
    }
    code.row.waiting += 1;
    state.effects.add(Effect::TasksWaiting);
    if !row.attempts.is_empty() && mutants::on(Mutant::LostWithItsRunner) {
        return Ok(());
    }
    let key = task::waiting_key(code.id, row, id);
    state.rows.insert(Table::Index, key, Vec::new());
    Ok(())
}

fn leave_line(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
    exit: Exit,
) -> Result<(), Fault> {
    let of_key = keys::dequeue(state, code, id, row, exit)?;
    row.closed = row.closed_at(state.closed(code)?.after(of_key));
    code.row.waiting -= 1;
    state.rows.delete(Table::Index, task::waiting_key(code.id, row, id));
    Ok(())
}

/// A delay is over.
pub(crate) fn come_due(state: &mut State, timer: &Timer, id: TaskId) -> Result<(), Fault> {
    state.remove_timer(timer);
    let missing = || Fault::corrupt("a delay ends that is none", timer.key());
    let mut row = state.find_task(id)?.ok_or_else(missing)?;
    if row.state != (TaskState::Delayed { until: timer.due() }) {
        return Err(missing());
    }
    let mut code = state.code_of(&row)?;
    end_delay(state, &mut code, id, &mut row)?;
    state.save_task(id, &row);
    state.save_code(&code)
}

/// Queues a delayed task that has no timer. The caller saves it, and the code.
pub(super) fn end_delay(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
) -> Result<(), Fault> {
    code.row.delayed -= 1;
    stats::before_change(state, row.project)?;
    stats::delay_ended(state, row.project, id)?;
    row.state = TaskState::Waiting;
    wait(state, code, id, row)
}

/// Gives a waiting task to a runner: its next attempt. The caller counts it there.
pub(crate) fn hand_out(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
    holder: Holder,
    egress_address: Option<core::net::Ipv4Addr>,
) -> Result<(), Fault> {
    assert_eq!(row.state, TaskState::Waiting, "only what waits is handed out");
    leave_line(state, code, id, row, Exit::Started)?;
    limits::charge(state, code, row);
    code.row.running += u64::from(counts(&TaskState::Assigned));
    count_running(state, row.project, 1)?;
    row.state = TaskState::Assigned;
    state.rows.insert(Table::Index, task::held_key(&holder.runner, id), Vec::new());
    state.effects.add(Effect::RunnerChanged { runner: holder.runner.clone() });
    row.attempts.push(AttemptRow {
        holder,
        assigned_at: state.now(),
        preparing_at: None,
        started_at: None,
        ended_at: None,
        lost: None,
        took: Took::default(),
        log_from: row.log.next,
        egress_address,
    });
    state.save_task(id, row);
    Ok(())
}

/// Whether a task that a runner has counts towards the limit of its code.
pub(crate) fn counts(state: &TaskState) -> bool {
    !mutants::on(Mutant::CountedOnceItRuns) || *state == TaskState::Running
}

fn count_running(state: &mut State, project: u64, change: i64) -> Result<(), Fault> {
    stats::before_change(state, project)?;
    let mut usage = state.work_usage(project)?;
    usage.running = usage.running.checked_add_signed(change).expect("what runs was counted");
    state.save_work_usage(project, usage);
    Ok(())
}

/// A runner no longer has the task, which is neither waiting nor ended now. The caller counts it there.
fn hand_back(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &TaskRow,
) -> Result<(), Fault> {
    code.row.running -= u64::from(counts(&row.state));
    keys::release(state, code, row)?;
    if let Some(holder) = row.holder() {
        state.rows.delete(Table::Index, task::held_key(&holder.runner, id));
    }
    count_running(state, row.project, -1)
}

/// Its runner was lost: it waits again, unless it is to end, or has had too many.
pub(crate) fn lose(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    reason: LostReason,
) -> Result<(), Fault> {
    let reason =
        if state.is_at_least(ClusterVersion::V2) { reason } else { LostReason::Unrecorded };
    let attempt = row.attempts.last_mut().expect("what a runner has is an attempt");
    (attempt.ended_at, attempt.lost) = (Some(state.now()), Some(reason));
    let planned = task::planned_stops(&row.attempts);
    let lost = row.attempt() - planned;
    let unplanned = row.attempts.iter().filter(|it| it.lost != Some(LostReason::PlannedStop));
    let begun = unplanned.filter(|attempt| attempt.started_at.is_some()).count();
    let too_many = begun >= TASK_ATTEMPTS_MAX as usize
        || lost >= TASK_HOLDERS_MAX
        || planned >= TASK_PLANNED_STOPS_MAX;
    let end = match row.cancelled {
        true => Some(End::Cancelled),
        false => too_many.then_some(End::Error),
    };
    if let Some(end) = end {
        let message = match end {
            End::Error if reason == LostReason::PlannedStop => format!(
                "Gave up after {planned} planned stops of its runners. Raise their drain_on_stop_ms"
            )
            .into(),
            End::Error => match reason.explanation() {
                Some(why) => format!("Gave up after {lost} lost attempts. {why}").into(),
                None => format!("{} runners were lost under it", row.attempt()).into(),
            },
            End::Complete | End::TimedOut | End::Cancelled => "".into(),
        };
        return finish(
            state,
            code,
            id,
            row,
            Ran { end, message, took: Took::default(), result: None, retry: None },
        );
    }
    hand_back(state, code, id, &row)?;
    spans::ended(state, id, &row);
    // What it said of itself was of that attempt. Its log stays, before that of the next: there is no
    // other trace of a machine that is gone.
    (row.percent, row.message) = (0, "".into());
    row.state = TaskState::Waiting;
    wait(state, code, id, &mut row)?;
    state.save_task(id, &row);
    Ok(())
}

/// Takes a task without an end out of where it is.
pub(crate) fn take_out(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
) -> Result<(), Fault> {
    match row.state {
        TaskState::Delayed { until } => {
            code.row.delayed -= 1;
            stats::delay_ended(state, row.project, id)?;
            if row.flow.after.is_none() {
                state.remove_timer(&Timer::Task { due: until, task: id });
            }
        }
        TaskState::Waiting => leave_line(state, code, id, row, Exit::Removed)?,
        TaskState::Assigned | TaskState::Preparing | TaskState::Running => {
            hand_back(state, code, id, row)?;
        }
        TaskState::Ended(_) => unreachable!("a task ends once"),
    }
    aim::forget(state, id, row);
    need(state, row, -1)
}

/// Ends the task, which has not ended; makes the next one if it is to be run again.
pub(crate) fn finish(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    mut ran: Ran,
) -> Result<(), Fault> {
    stats::before_change(state, row.project)?;
    backoff::accept_hint(&mut row, &ran);
    chain::hand_over(state, id, &mut row, &mut ran)?;
    if let Some(result) = &ran.result {
        row.result_bytes = Some(result.body.len() as u32);
        state.rows.insert(Table::Body, task::result_key(id), encode_result(result));
    }
    spans::ended(state, id, &row);
    take_out(state, code, id, &mut row)?;
    let now = state.now();
    row.state = TaskState::Ended(ran.end);
    row.ended_at = Some(now);
    // What a worker said of itself stays, unless there is something to say of its end.
    if ran.end != End::Complete || !ran.message.is_empty() {
        row.message = std::mem::take(&mut ran.message);
    }
    // One that was lost has ended before.
    if let Some(attempt) = row.attempts.last_mut().filter(|attempt| attempt.ended_at.is_none()) {
        let Took { code, create, is_cold_start, .. } = attempt.took;
        // A runner that was restarted under it does not know what was before it ran.
        let took = Took {
            code: ran.took.code.max(code),
            create: ran.took.create.max(create),
            is_cold_start: ran.took.is_cold_start || is_cold_start,
            ..ran.took
        };
        (attempt.ended_at, attempt.took) = (Some(now), took);
    }
    stats::ended(state, id, &row, ran.end)?;
    let successor = unique::release(state, code, id, &mut row)?;
    let failed = matches!(ran.end, End::Error | End::TimedOut) && !row.cancelled;
    if failed && row.retries_left > 0 && !state.has_ended(row.project)? {
        // A successor has a newer payload, so it stands in for the retry.
        row.again = Some(successor.map_or_else(|| run_again(state, code, id, &row), Ok)?);
    }
    source::end(state, &mut row, &ran)?;
    state.save_task(id, &row);
    crate::task_group::members::ended(state, id, &row, ran.result.as_deref())?;
    overlap::note(state, id, &row);
    history::add(state, id, &row)
}

fn run_again(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &TaskRow,
) -> Result<TaskId, Fault> {
    stats::retried(state, row.project)?;
    let new = Fresh {
        retries: row.retries_left - 1,
        delay: backoff::of_task(state, id, row)?,
        schedule: row.schedule,
        slot: row.slot,
        ..like(state, id, row)?
    };
    begin(state, code, new)
}

/// The same once more, without a delay, and without further retries.
pub(crate) fn like(state: &State, id: TaskId, row: &TaskRow) -> Result<Fresh, Fault> {
    let key = task::payload_key(id);
    let payload = state.rows.get(Table::Body, &key)?;
    Ok(Fresh {
        payload: payload.ok_or_else(|| Fault::corrupt("a task has no payload", key))?,
        header_bytes: row.header_bytes,
        context_bytes: row.context_bytes,
        parent: row.parent,
        revision: row.revision,
        priority: row.priority,
        timeout: row.timeout,
        delay: Millis::ZERO,
        pool: row.pool.clone(),
        memory_mib: row.memory_mib,
        label: row.label.clone(),
        retries: 0,
        retry_delay: row.retry_delay,
        retry: row.retry + 1,
        original: Some(row.original.unwrap_or(id)),
        schedule: None,
        slot: None,
        source: None,
        trace: row.trace.clone(),
        flow: TaskFlow { after: None, retry_hint: None, ..row.flow.clone() },
    })
}

pub(crate) fn delete_payload(state: &mut State, id: TaskId, row: &TaskRow) {
    if row.flow.unique.is_empty() {
        state.rows.delete_once(Table::Body, task::payload_key(id));
    } else {
        // It may have been overwritten, and `delete_once` could uncover the earlier value.
        state.rows.delete(Table::Body, task::payload_key(id));
    }
}

/// Deletes a finished task that has left the history, or one that is being replaced.
pub(super) fn delete_rows(state: &mut State, id: TaskId, mut row: TaskRow) {
    state.rows.delete(Table::Index, task::listed_key(row.project, id));
    state.rows.delete(Table::Row, task::key(id));
    delete_payload(state, id, &row);
    by_message::remove(state, id, &row);
    if row.result_bytes.is_some() {
        state.rows.delete_once(Table::Body, task::result_key(id));
    }
    log::forget(state, id, &mut row);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bessemer_model::limits::{
        HISTORY_BYTES_DEFAULT, HISTORY_STEP_BYTES, HISTORY_TASKS_DEFAULT,
    };
    use bessemer_model::{CodeId, CodeName, GroupId};
    use bessemer_seam::kv_memory::MemoryKv;

    use super::*;
    use crate::state::core::Core;
    use crate::state::overlay::Overlay;
    use crate::tables::closed::Closed;
    use crate::tables::code::CodeRow;
    use crate::tables::usage::WorkUsage;

    fn code() -> OpenCode {
        let row = CodeRow {
            project: 1,
            name: CodeName::new("hello"),
            revision: 1,
            oldest: 1,
            created_at: Millis::ZERO,
            changed_at: Millis::ZERO,
            paused: false,
            deleted: false,
            concurrency_max: None,
            delayed: 0,
            waiting: 0,
            running: 0,
            closed: Closed::default(),
            flow: Default::default(),
        };
        OpenCode { id: CodeId(1), row }
    }

    /// Makes a task with a payload of so many bytes, and ends it.
    fn end_one(state: &mut State, bytes: usize) -> TaskId {
        let (mut code, new) = (
            code(),
            Fresh {
                payload: vec![0; bytes],
                header_bytes: 0,
                context_bytes: 0,
                parent: None,
                revision: 1,
                priority: Priority::Low,
                timeout: Millis(1),
                delay: Millis::ZERO,
                pool: PoolName::new("default"),
                memory_mib: 0,
                label: "".into(),
                retries: 0,
                retry_delay: Millis::ZERO,
                retry: 0,
                original: None,
                schedule: None,
                slot: None,
                source: None,
                trace: None,
                flow: TaskFlow::default(),
            },
        );
        let id = begin(state, &mut code, new).unwrap();
        let row = state.find_task(id).unwrap().unwrap();
        let ran = Ran {
            end: End::Cancelled,
            message: "".into(),
            took: Took::default(),
            result: None,
            retry: None,
        };
        finish(state, &mut code, id, row, ran).unwrap();
        id
    }

    #[test]
    fn a_history_with_too_many_bytes_loses_its_oldest_bit_by_bit() {
        let rows = Overlay::new(Box::new(MemoryKv::new()));
        let mut state = State::new(GroupId(0), rows, Core::default(), BTreeMap::new());
        let old: Vec<TaskId> = (0..6).map(|_| end_one(&mut state, 5)).collect();
        let there = |state: &State| {
            old.iter().filter(|task| state.find_task(**task).unwrap().is_some()).count()
        };
        assert_eq!(there(&state), 6);
        // As if those after them were large.
        let usage = state.work_usage(1).unwrap();
        let usage = WorkUsage { ended_bytes: usage.ended_bytes + HISTORY_BYTES_DEFAULT, ..usage };
        state.save_work_usage(1, usage);
        end_one(&mut state, 5);
        assert_eq!(there(&state), 5, "one with each that ends");
        end_one(&mut state, 3 * HISTORY_STEP_BYTES as usize);
        assert_eq!(there(&state), 1, "and one for each step of bytes");
    }

    #[test]
    fn a_history_with_too_many_tasks_loses_its_oldest() {
        let rows = Overlay::new(Box::new(MemoryKv::new()));
        let mut state = State::new(GroupId(0), rows, Core::default(), BTreeMap::new());
        let old = end_one(&mut state, 5);
        let usage = state.work_usage(1).unwrap();
        state.save_work_usage(1, WorkUsage { ended: HISTORY_TASKS_DEFAULT - 1, ..usage });
        let new = end_one(&mut state, 5);
        assert!(state.find_task(old).unwrap().is_some(), "they are not too many yet");
        end_one(&mut state, 5);
        assert!(state.find_task(old).unwrap().is_none());
        assert!(state.find_task(new).unwrap().is_some());
    }
}
