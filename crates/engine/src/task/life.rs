//! The life of a task: it begins, waits, is held by a runner, and ends.
//!
//! Not here: who may do it. Callers save the code.
//! Invariants: a task ends once, and never changes after that; the counters of its code and project say
//! what its state says.

use bessemer_model::limits::DELAY_MAX;
use bessemer_model::work::worker_version::VersionId;
use bessemer_model::work::{End, LostReason, Priority, Ran, Resources, TaskState, Terms, Took};
use bessemer_model::{ClusterVersion, Effect, Millis, PoolName, ScheduleId, TaskId, TraceContext};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::OpenCode;
use crate::code::lookup::revision_to_run;
use crate::code::move_waiting::move_one;
use crate::code::{aliases, limits, unknown, window};
use crate::codec::routing::encode_result;
use crate::fault::Fault;
use crate::limit::charges::Charges;
use crate::limit::permits;
use crate::pool::aim;
use crate::reference::link;
use crate::schedule::overlap;
use crate::state::State;
use crate::stats::tasks as stats;
use crate::step::journal;
use crate::tables::batch::BatchCall;
use crate::tables::code;
use crate::tables::line::Line;
use crate::tables::log::LogSpan;
use crate::tables::number_at;
use crate::tables::source::Source;
use crate::tables::task::{self, AttemptRow, Holder, TaskRow};
use crate::tables::task_flow::TaskFlow;
use crate::tables::timer::Timer;
use crate::task::keys::{self, Exit};
use crate::task::lost::{self, Loss};
use crate::task::{
    abort, backoff, by_message, cancel, chain, expiry, family, history, latest, lines, log, once,
    owed_hooks, retry_of, source, spans, suspension, unfit, unique,
};

/// A task on its way in.
pub struct Fresh {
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
    pub resources: Resources,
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
pub fn begin(state: &mut State, code: &mut OpenCode, new: Fresh) -> Result<TaskId, Fault> {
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
    let mut row = TaskRow {
        project,
        code: code.id,
        code_name: code.row.name.clone(),
        revision: new.revision,
        state: if delayed { TaskState::Delayed { until } } else { TaskState::Waiting },
        priority: new.priority,
        timeout: new.timeout,
        pool: new.pool,
        resources: new.resources,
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
        flow: TaskFlow { is_unpinned: is_long(new.delay), ..new.flow },
    };
    // For the retry of a task that was running during a move.
    code.row.apply_move(&mut row);
    suspension::follow_newest(state, code, &mut row)?;
    journal::join(state, id, &row)?;
    state.rows.insert(Table::Body, task::payload_key(id), new.payload);
    state.rows.insert(Table::Index, task::listed_key(project, id), Vec::new());
    need(state, &row, 1)?;
    unique::claim(state, id, &row);
    once::remember(state, id, &row);
    family::join(state, id, &row);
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
    assert!(row.attempts.is_empty(), "only a task that was never assigned restarts");
    stats::before_change(state, row.project)?;
    take_out(state, code, id, &mut row)?;
    let until = state.now().after(new.delay);
    let delayed = new.delay > Millis::ZERO || row.flow.after.is_some();
    let mut row = TaskRow {
        revision: new.revision,
        state: if delayed { TaskState::Delayed { until } } else { TaskState::Waiting },
        timeout: new.timeout,
        pool: new.pool,
        resources: new.resources,
        in_line_since: until,
        closed_before: Millis::ZERO,
        closed: Millis::ZERO,
        start_by: None,
        retries_left: new.retries,
        flow: TaskFlow {
            inherits_pool: new.flow.inherits_pool,
            is_unpinned: is_long(new.delay),
            outcome: new.flow.outcome,
            ..row.flow
        },
        ..row
    };
    suspension::follow_newest(state, code, &mut row)?;
    need(state, &row, 1)?;
    enter(state, code, id, row)
}

/// Tasks that kept their revisions for months would reach `REVISIONS_MAX`, and block uploads.
fn is_long(delay: Millis) -> bool {
    delay > DELAY_MAX
}

/// Delays or queues a task, as its state says, and saves it.
pub(super) fn enter(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
) -> Result<(), Fault> {
    expiry::arm(state, id, &row);
    if let TaskState::Delayed { until } = row.state {
        code.row.delayed += 1;
        stats::delay_began(state, row.project, id)?;
        if row.flow.after.is_none() {
            state.insert_timer(&Timer::Task { due: until, task: id }, Vec::new());
        }
    } else {
        wait(state, code, id, &mut row)?;
    }
    state.save_task(id, row);
    Ok(())
}

/// Counts the tasks without an end that are of a revision. `row` has its code's move applied.
pub(crate) fn need(state: &mut State, row: &TaskRow, change: i64) -> Result<(), Fault> {
    if row.flow.is_unpinned {
        return Ok(());
    }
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
    permits::review(state, code)?;
    row.closed_before = keys::enqueue(state, code, id, row)?.after(state.closed(code)?);
    if row.attempts.is_empty() && !code.row.on_workers {
        aim::watch(state, id, row)?;
    }
    code.row.waiting += 1;
    lines::mark_arrival(state, code, row);
    window::entered(state, code, row);
    row.flow.call = None;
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
    lines::mark(state, code.id, Line::of(row));
    window::left(state, code, row, exit)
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
    state.save_task(id, row);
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
    suspension::resume(state, id, row)?;
    code.row.apply_move(row);
    row.state = TaskState::Waiting;
    if std::mem::take(&mut row.flow.is_unpinned) {
        move_one(state, code, row)?;
        need(state, row, 1)?;
    }
    unknown::adopt(state, code, id, row)?;
    wait(state, code, id, row)
}

/// Queues a waiting task again, with the settings of its newly registered function. The caller saves
/// the code.
pub(crate) fn requeue(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
) -> Result<(), Fault> {
    code.row.apply_move(&mut row);
    leave_line(state, code, id, &mut row, Exit::Removed)?;
    unknown::adopt(state, code, id, &mut row)?;
    wait(state, code, id, &mut row)?;
    state.save_task(id, row);
    Ok(())
}

/// Gives a waiting task to a runner, and returns the number of that attempt. The caller counts it
/// there, unless it is a follower in a batch, which counts towards no limit.
pub(crate) fn hand_out(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut task: TaskRow,
    (holder, version): (Holder, Option<VersionId>),
    egress_address: Option<core::net::Ipv4Addr>,
    charges: Charges,
) -> Result<u32, Fault> {
    let row = &mut task;
    assert_eq!(row.state, TaskState::Waiting, "only what waits is handed out");
    assert_eq!(row.revision, code.row.revision_for(row.revision), "its move was applied");
    let exit = if row.is_follower() { Exit::Removed } else { Exit::Started { cost: charges.own } };
    leave_line(state, code, id, row, exit)?;
    unfit::clear(state, id, row);
    let revision = revision_to_run(&state.rows, code.id, &code.row, row.revision)?;
    if revision != row.revision {
        need(state, row, -1)?;
        row.revision = revision;
        need(state, row, 1)?;
    }
    if state.is_at_least(ClusterVersion::V4) && !code.row.on_workers {
        code.row.recent.note(&holder.runner, row.revision, state.now());
    }
    if row.is_follower() {
        code.row.followers += 1;
    } else {
        limits::charge(state, code, row, charges.own);
        permits::take(state, code, row, charges)?;
        aliases::mark(state, code, row)?;
    }
    code.row.running += u64::from(counts(&TaskState::Assigned));
    count_running(state, row, 1)?;
    row.state = TaskState::Assigned;
    if !row.is_follower() {
        state.rows.insert(Table::Index, task::held_key(&holder.runner, id), Vec::new());
        state.effects.add(Effect::RunnerChanged { runner: holder.runner.clone(), task: id });
    }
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
        version,
    });
    crate::stream::life::assigned(state, id, row)?;
    let attempt = task.attempt();
    state.save_task(id, task);
    Ok(attempt)
}

/// Whether a task that a runner has counts towards the limit of its code.
pub(crate) fn counts(state: &TaskState) -> bool {
    !mutants::on(Mutant::CountedOnceItRuns) || *state == TaskState::Running
}

fn count_running(state: &mut State, row: &TaskRow, change: i64) -> Result<(), Fault> {
    let project = row.project;
    stats::before_change(state, project)?;
    let mut usage = state.work_usage(project)?;
    usage.running = usage.running.checked_add_signed(change).expect("what runs was counted");
    // Neither kind of task has a slot of its own.
    if row.flow.slot.is_some() || row.is_follower() {
        usage.shared_tasks = usage.shared_tasks.checked_add_signed(change).expect("it was counted");
    }
    state.save_work_usage(project, usage);
    Ok(())
}

/// A runner no longer has the task, which is neither waiting nor ended now. The caller counts it there.
fn hand_back(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
) -> Result<(), Fault> {
    code.row.running -= u64::from(counts(&row.state));
    if row.is_follower() {
        code.row.followers -= 1;
        return count_running(state, row, -1);
    }
    if let Some(BatchCall::First { followers, .. }) = row.flow.call.as_deref_mut() {
        followers.clear();
    }
    keys::release(state, code, row)?;
    permits::release(state, row)?;
    aliases::mark(state, code, row)?;
    if let Some(holder) = row.holder() {
        state.rows.delete(Table::Index, task::held_key(&holder.runner, id));
        lines::touch_runner(state, &holder.runner);
    }
    count_running(state, row, -1)?;
    (row.flow.slot, row.flow.own_concurrency, row.flow.terms) = (None, None, Terms::default());
    Ok(())
}

/// Its runner was lost: it waits again, unless it is to end, or has had too many.
pub(crate) fn lose(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    loss: Loss,
) -> Result<(), Fault> {
    if row.flow.steps.wait.is_some() {
        return suspension::suspend(state, code, id, row, None);
    }
    let reason =
        if state.is_at_least(ClusterVersion::V2) { loss.reason } else { LostReason::Unrecorded };
    let attempt = row.attempts.last_mut().expect("what a runner has is an attempt");
    (attempt.ended_at, attempt.lost) = (Some(state.now()), Some(reason));
    let has_batch_died = matches!(reason, LostReason::BatchFailed | LostReason::Killed);
    row.flow.runs_alone |=
        reason == LostReason::InstanceLost || has_batch_died && row.shares_call();
    if let Some(ran) = lost::end(state, &row, Loss { reason, ..loss })? {
        return finish(state, code, id, row, ran);
    }
    hand_back(state, code, id, &mut row)?;
    spans::ended(state, id, &row);
    // What it said of itself was of that attempt. Its log stays, before that of the next: there is no
    // other trace of a machine that is gone.
    wait_again(state, code, id, &mut row)?;
    state.save_task(id, row);
    Ok(())
}

/// Undoes an assignment ahead that has not started. The caller counts it at its runner.
pub(crate) fn take_back(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
) -> Result<(), Fault> {
    hand_back(state, code, id, &mut row)?;
    row.attempts.pop();
    // Its function may have left the workers, and then `wait` sets this timer anew.
    aim::forget(state, id, &mut row);
    wait_again(state, code, id, &mut row)?;
    if row.cancelled || link::is_cancelled(state, row.project, &row.flow.reference)? {
        return finish(state, code, id, row, cancel::ran(""));
    }
    state.save_task(id, row);
    Ok(())
}

/// Queues a task that was handed back. The caller saves it.
fn wait_again(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
) -> Result<(), Fault> {
    (row.percent, row.message) = (0, "".into());
    row.state = TaskState::Waiting;
    if code.row.revision_for(row.revision) != row.revision || row.flow.steps.has_waited {
        need(state, row, -1)?;
        code.row.apply_move(row);
        suspension::follow_newest(state, code, row)?;
        need(state, row, 1)?;
    }
    wait(state, code, id, row)
}

/// Takes a task without an end out of where it is.
pub(crate) fn take_out(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    row: &mut TaskRow,
) -> Result<(), Fault> {
    code.row.apply_move(row);
    match row.state {
        TaskState::Delayed { until } => {
            code.row.delayed -= 1;
            suspension::leave(state, row)?;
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
    unfit::clear(state, id, row);
    expiry::disarm(state, id, row);
    need(state, row, -1)
}

/// Ends the task, which has not ended; makes the next one if it is to be run again.
pub fn finish(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    mut ran: Ran,
) -> Result<(), Fault> {
    stats::before_change(state, row.project)?;
    if let Some(revoked) = row.flow.supersession.revoked {
        ran = Ran { took: ran.took, ..cancel::ran(revoked.message()) };
    }
    family::leave(state, id, &row);
    backoff::accept_hint(&mut row, &ran);
    if state.is_at_least(ClusterVersion::V6) {
        row.flow.outcome.cause = (ran.end == End::Error).then(|| ran.cause());
        backoff::grant_requested_retry(state, &mut row)?;
    }
    if row.retries_left > 0
        && (row.again.is_some() || link::is_cancelled(state, row.project, &row.flow.reference)?)
    {
        row.retries_left = 0;
    }
    let aborted = abort::reason(&row, &ran);
    chain::hand_over(state, code, (id, &mut row), &mut ran)?;
    owed_hooks::record(state, code, id, &row);
    if let Some(result) = &ran.result {
        row.flow.has_error = result.is_error(ran.end) && state.is_at_least(ClusterVersion::V4);
        row.result_bytes = Some(result.body.len() as u32);
        state.rows.insert(Table::Body, task::result_key(id), encode_result(result));
    }
    spans::ended(state, id, &row);
    take_out(state, code, id, &mut row)?;
    suspension::ended(state, id, &mut row)?;
    let now = state.now();
    row.state = TaskState::Ended(ran.end);
    row.ended_at = Some(now);
    // What a worker said of itself stays, unless there is something to say of its end.
    if ran.end != End::Complete || !ran.message.is_empty() {
        row.message = std::mem::take(&mut ran.message);
    }
    // One that was lost has ended before.
    if let Some(attempt) = row.attempts.last_mut().filter(|attempt| attempt.ended_at.is_none()) {
        attempt.end(now, ran.took);
    }
    let failed = matches!(ran.end, End::Error | End::TimedOut) && !row.cancelled;
    let runs_again = failed && row.retries_left > 0 && !state.has_ended(row.project)?;
    stats::ended(state, id, &row, &ran, runs_again)?;
    crate::runner::version::count_end(state, &row, ran.end)?;
    let successor = unique::release(state, code, id, &mut row)?;
    row.flow.after = None;
    // The unfinished task that takes its place, and its automatic retry.
    let (mut next, mut retry) = (retry_of::release(state, code, &row, successor.is_none())?, None);
    if runs_again {
        // A successor has a newer payload, so it stands in for the retry.
        retry = successor.is_none().then(|| run_again(state, code, id, &row)).transpose()?;
        next = successor.or(retry);
        row.again = next;
    }
    let job_end = (next.is_none() || next == successor).then_some(ran.end);
    crate::stream::life::ended(state, id, &mut row, job_end)?;
    link::ended(state, id, &row, retry)?;
    if let Some(reason) = aborted.filter(|_| row.again.is_none() || row.again == successor)
        && let Some(revision) = abort::revision(state, code, &row)?
    {
        abort::submit(state, &revision, (id, &mut row), reason)?;
    }
    source::end(state, &mut row, &ran)?;
    state.save_task(id, row.clone());
    // Its group and its schedule must not wait for a retry that has ended first, nor for a
    // successor, which is another job.
    row.again = next.filter(|_| next != successor);
    let result = ran.result.as_deref().filter(|_| !row.flow.has_error);
    crate::task_group::members::ended(state, id, &row, result)?;
    if failed && next.is_none() {
        super::children::task_failed(state, id, &row)?;
    }
    overlap::note(state, id, &row);
    row.again = next;
    history::add(state, id, &row, code.row.policy.ages)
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
    let retry = begin(state, code, new)?;
    if row.flow.steps.has_journal && mutants::on(Mutant::StepForgotten) {
        journal::begin_run(state, retry)?;
    }
    Ok(retry)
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
        resources: row.resources.clone(),
        label: row.label.clone(),
        retries: 0,
        retry_delay: row.retry_delay,
        retry: row.retry + 1,
        original: Some(row.original.unwrap_or(id)),
        schedule: None,
        slot: None,
        source: None,
        trace: row.trace.clone(),
        flow: row.flow.for_retry(),
    })
}

pub(crate) fn delete_payload(state: &mut State, id: TaskId, row: &TaskRow) {
    if row.flow.unique.is_empty() && !row.flow.is_edited {
        state.rows.delete_once(Table::Body, task::payload_key(id));
    } else {
        // It may have been overwritten, and `delete_once` could uncover the earlier value.
        state.rows.delete(Table::Body, task::payload_key(id));
    }
}

/// Deletes a finished task that has left the history, or one that is being replaced.
pub(super) fn delete_rows(state: &mut State, id: TaskId, mut row: TaskRow) -> Result<(), Fault> {
    state.rows.delete(Table::Index, task::listed_key(row.project, id));
    state.rows.delete(Table::Row, task::key(id));
    delete_payload(state, id, &row);
    by_message::remove(state, id, &row);
    once::forget(state, &row);
    super::early_id::forget(state, &row);
    if row.result_bytes.is_some() {
        state.rows.delete_once(Table::Body, task::result_key(id));
    }
    owed_hooks::forget(state, id, &row);
    log::forget(state, id, &mut row);
    latest::forget(state, id, &row)
}
