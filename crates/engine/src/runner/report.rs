//! Report: what runners say of their attempts.
//!
//! Invariant: only the present attempt counts, and only from the incarnation that has it: so a task ends
//! once, whatever comes late.

use bessemer_model::limits::{
    CONTENT_TYPE_BYTES_MAX, LOG_PART_BYTES_MAX, PLACES_COUNT_MAX, RESPONSE_HEADERS_BYTES_MAX,
    SUCCESSOR_BYTES_MAX, TASK_MESSAGE_BYTES_MAX, WORK_TEXT_BYTES_MAX, WORKER_BATCH_MAX,
};
use bessemer_model::rejection::{Counted, Named};
use bessemer_model::work::batch::BATCH_TASKS_MAX;
use bessemer_model::work::{Cause, End, Event, LossCause, LostReason, Ran, Report, TaskState};
use bessemer_model::{ClusterVersion, Effect, Millis, Rejection, RunnerId, TaskId, WorkOutcome};
use bessemer_seam::kv::{KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::{OpenCode, bounds, check_bytes, check_text};
use crate::code::delete::forget;
use crate::egress::lookup::excludes;
use crate::fault::{Fault, Refusal};
use crate::pool::aim;
use crate::queue::check_count;
use crate::runner::{ahead, slots};
use crate::state::State;
use crate::tables::code::{self, RevisionRow};
use crate::tables::read;
use crate::tables::runner::{self, RunnerRow};
use crate::tables::task::{AttemptRow, TaskRow};
use crate::task::life::{counts, finish, lose, take_back};
use crate::task::lost::Loss;
use crate::task::suspension::suspend;
use crate::task::{batch, log, successor, throttled, unfit};

pub(crate) fn apply(state: &mut State, reports: Vec<Report>) -> Result<WorkOutcome, Refusal> {
    check(state, &reports)?;
    let accepted = change(state, reports)?;
    Ok(tell(accepted))
}

fn check(state: &State, reports: &[Report]) -> Result<(), Rejection> {
    let (count, count_max) = (reports.len() as u64, PLACES_COUNT_MAX as u64);
    if !(1..=count_max).contains(&count) {
        return Err(Rejection::CountOutOfRange { what: Counted::Places, count, count_max });
    }
    for report in reports {
        match &report.event {
            Event::Preparing | Event::Running(_) => {}
            Event::Lost | Event::LostBy(_) | Event::Unstarted(_) => {}
            Event::Logged { bytes, .. } => {
                check_bytes(Named::Log, bytes.len() as u64, LOG_PART_BYTES_MAX as u64)?;
            }
            Event::Awaiting(message) => {
                check_text(Named::TaskMessage, message.len(), TASK_MESSAGE_BYTES_MAX)?;
            }
            Event::Pinned(image) => {
                check_text(Named::Command, image.len(), WORK_TEXT_BYTES_MAX)?;
            }
            Event::Ended(ran) => {
                if !ran.items().is_empty() {
                    let count = ran.items().len() as u64;
                    check_count(Counted::Tasks, count, BATCH_TASKS_MAX.into())?;
                }
                std::iter::once(ran).chain(ran.items()).try_for_each(|it| check_end(state, it))?;
            }
        }
    }
    Ok(())
}

fn check_end(state: &State, ran: &Ran) -> Result<(), Rejection> {
    check_text(Named::TaskMessage, ran.message.len(), TASK_MESSAGE_BYTES_MAX)?;
    if let Some(result) = &ran.result {
        check_text(Named::Result, result.body.len(), bounds(state).result_bytes_max)?;
        check_text(Named::Headers, result.header_bytes(), RESPONSE_HEADERS_BYTES_MAX)?;
        if let Some(task) = &result.successor {
            check_text(Named::Payload, task.payload.len(), SUCCESSOR_BYTES_MAX)?;
        }
        let count = result
            .failed_messages
            .len()
            .max(result.retry_hints.len())
            .max(result.throttled_messages.len()) as u64;
        if count > 0 {
            check_count(Counted::Reservations, count, WORKER_BATCH_MAX.into())?;
        }
        check_text(Named::ContentType, result.content_type.len(), CONTENT_TYPE_BYTES_MAX)?;
    }
    Ok(())
}

fn change(state: &mut State, reports: Vec<Report>) -> Result<Vec<bool>, Fault> {
    let mut accepted = Vec::with_capacity(reports.len());
    for mut report in reports {
        accepted.push(match own(state, &report)? {
            Some(row) => {
                let row = successor::hand_over(state, &mut report, row)?;
                take(state, report, row)?;
                true
            }
            None => false,
        });
    }
    Ok(accepted)
}

/// The task, if the attempt is the present one and the runner's.
fn own(state: &State, report: &Report) -> Result<Option<TaskRow>, Fault> {
    let row = state.find_task(report.task)?;
    let late = mutants::on(Mutant::LateReportAccepted);
    Ok(row.filter(|row| {
        let holds = row.holder().is_some_and(|holder| {
            late || holder.runner == report.runner && holder.incarnation == report.incarnation
        });
        let held =
            matches!(row.state, TaskState::Assigned | TaskState::Preparing | TaskState::Running);
        let is_current = match report.event {
            Event::Unstarted(number) => ahead::is_current(row, number),
            _ => true,
        };
        held && holds
            && is_current
            && !row.is_follower()
            && (late || row.attempt() == report.attempt)
    }))
}

/// Notes what the image of the task's revision is. The first who says it is right; none can name another image.
fn pin(state: &mut State, row: &TaskRow, image: &str) -> Result<(), Fault> {
    let key = code::revision_key(row.code, row.revision);
    let revision = read(&state.rows, Table::Row, &key, RevisionRow::decode)?;
    let revision = revision.ok_or_else(|| Fault::corrupt("a task has no revision", &key))?;
    let named = image
        .strip_prefix(&*revision.settings.program.image)
        .is_some_and(|rest| rest.starts_with('@'));
    let key = code::pinned_key(row.code, row.revision);
    if named
        && !revision.settings.program.image.is_empty()
        && state.rows.get(Table::Row, &key)?.is_none()
    {
        state.rows.insert(Table::Row, key, image.into());
    }
    Ok(())
}

fn take(state: &mut State, report: Report, mut row: TaskRow) -> Result<(), Fault> {
    let (id, now) = (report.task, Some(state.now()));
    if matches!(report.event, Event::Running(_)) && !counts(&row.state) {
        let mut code = state.code_of(&row)?;
        code.row.running += 1;
        state.save_code(&code)?;
    }
    let leaving = Leaving {
        runner: &report.runner,
        run: if let Event::Ended(ran) = &report.event { ran.took.run } else { Millis::ZERO },
        is_unstarted: matches!(report.event, Event::Unstarted(_)),
    };
    let may_undo = leaving.is_unstarted && ahead::may_undo(&row);
    let attempt = row.attempts.last_mut().expect("what a runner has is an attempt");
    match report.event {
        // What was said of later counts: reports may be sent again.
        Event::Preparing if row.state == TaskState::Assigned => {
            row.state = TaskState::Preparing;
            attempt.preparing_at = now;
        }
        // It may come late.
        Event::Awaiting(message) if row.state != TaskState::Running => row.message = message,
        Event::Running(mut took) if row.state != TaskState::Running => {
            row.flow.terms.record_start(took.clock.take());
            row.state = TaskState::Running;
            (attempt.started_at, attempt.took) = (now, took);
            if state.is_at_least(ClusterVersion::V3) {
                backdate_start(attempt, state.now());
            }
            aim::begun(state, id, &mut row)?;
            batch::start_followers(state, &row)?;
        }
        Event::Preparing | Event::Awaiting(_) | Event::Running(_) => return Ok(()),
        Event::Pinned(image) => return pin(state, &row, &image),
        Event::Logged { from, bytes } => {
            if !log::append(state, id, &mut row, from, &bytes)? {
                return Ok(());
            }
        }
        Event::Ended(ran) if row.flow.steps.wait.is_some() => {
            return give_up(state, leaving, id, row, |state, code, (_, id), row| {
                suspend(state, code, id, row, Some(ran.took))
            });
        }
        Event::Ended(ran) if row.shares_call() && ran.has_crashed() => {
            let loss = Loss { reason: LostReason::BatchFailed, may_have_started: true };
            return give_up(state, leaving, id, row, |state, code, (_, id), row| {
                lose(state, code, id, row, loss)
            });
        }
        Event::Ended(mut call) if row.flow.call.is_some() => {
            let size = row.followers().len() + 1;
            return give_up(state, leaving, id, row, |state, code, (place, id), row| {
                let ran = batch::end_of_item(&mut call, place, size, &row);
                end(state, code, id, row, ran)
            });
        }
        Event::Ended(mut ran) => {
            if row.cancelled && ran.end == End::Error {
                // It was stopped.
                ran.end = End::Cancelled;
            }
            let mut ran = Some(ran);
            return give_up(state, leaving, id, row, |state, code, (_, id), row| {
                end(state, code, id, row, ran.take().expect("it has no followers"))
            });
        }
        Event::Unstarted(_) if may_undo => {
            return give_up(state, leaving, id, row, |state, code, (_, id), row| {
                take_back(state, code, id, row)
            });
        }
        event @ (Event::Lost | Event::LostBy(_) | Event::Unstarted(_)) => {
            let has_lost_instance = match event {
                Event::LostBy(cause) => cause == LossCause::Instance,
                _ => row.flow.slot.is_some(),
            };
            let is_stopping = state.find_runner(&report.runner)?.is_some_and(|it| it.is_stopping());
            let reason = match row.state {
                _ if event == Event::LostBy(LossCause::Tunnel) => LostReason::TunnelLost,
                _ if is_stopping => LostReason::PlannedStop,
                _ if excludes(&state.rows, &report.runner, row.project)? => LostReason::Evicted,
                TaskState::Running if has_lost_instance => LostReason::InstanceLost,
                // Otherwise a runner gives up a running worker only when its lease has ended.
                TaskState::Running => LostReason::LeaseExpired,
                _ => LostReason::Returned,
            };
            let loss = Loss { reason, may_have_started: row.state == TaskState::Running };
            return give_up(state, leaving, id, row, |state, code, (_, id), row| {
                lose(state, code, id, row, loss)
            });
        }
    }
    state.save_task(id, row);
    Ok(())
}

/// Ends the task, unless the cause of its failure lets it run again under the same id.
fn end(
    state: &mut State,
    code: &mut OpenCode,
    id: TaskId,
    mut row: TaskRow,
    ran: Ran,
) -> Result<(), Fault> {
    if ran.end != End::Error || !state.is_at_least(ClusterVersion::V6) {
        return finish(state, code, id, row, ran);
    }
    // An upload through `/2` keeps IronWorker's rule, by which a killed task has failed.
    let is_iron = |state: &State| {
        let revision = state.find_revision(row.code, row.revision)?;
        Ok::<_, Fault>(revision.is_some_and(|it| it.settings.program.old_flags))
    };
    match ran.cause() {
        Cause::Throttled => throttled::delay(state, code, id, row, ran),
        Cause::Unfit => unfit::delay(state, code, id, row, ran),
        Cause::Killed if !is_iron(state)? => {
            let attempt = row.attempts.last_mut().expect("what a runner has is an attempt");
            // The report of its start may not have arrived, and only starts are counted.
            attempt.started_at.get_or_insert(attempt.assigned_at);
            attempt.took.usage = ran.took.usage;
            lose(state, code, id, row, Loss { reason: LostReason::Killed, may_have_started: true })
        }
        _ => finish(state, code, id, row, ran),
    }
}

/// Moves the start back by the time for which the runner deferred its report.
fn backdate_start(attempt: &mut AttemptRow, now: Millis) {
    let deferred = std::mem::take(&mut attempt.took.run);
    let started_at = Millis(now.0.saturating_sub(deferred.0)).max(attempt.assigned_at);
    attempt.started_at = Some(started_at);
    attempt.preparing_at = attempt.preparing_at.map(|at| at.min(started_at));
}

/// How an attempt leaves its runner.
#[derive(Clone, Copy)]
struct Leaving<'a> {
    runner: &'a RunnerId,
    /// Zero unless it has ended.
    run: Millis,
    is_unstarted: bool,
}

/// The runner has one task less. `becomes` says what is next for it and for its followers, each of
/// which it gets with its place in the call.
fn give_up(
    state: &mut State,
    Leaving { runner, run, is_unstarted }: Leaving<'_>,
    id: TaskId,
    row: TaskRow,
    mut becomes: impl FnMut(&mut State, &mut OpenCode, (usize, TaskId), TaskRow) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let missing = || Fault::corrupt("a task's runner is missing", id.0.to_be_bytes());
    let mut code = state.code_of(&row)?;
    let is_timed = state.is_at_least(ClusterVersion::V6);
    if state.is_at_least(ClusterVersion::V5) {
        let release = |holder: &mut RunnerRow| {
            if is_timed {
                holder.note_run(&mut code.row, run);
            }
            if is_unstarted {
                holder.ahead.stalled.insert(row.flow.slot);
            }
            slots::leave(holder, &row)
        };
        let closed = state.update_row(&runner::key(runner), RunnerRow::decode, release)?;
        slots::count_closed(state, &row, closed.ok_or_else(missing)?)?;
    } else {
        // The hash chain covers the order of these writes.
        let mut holder = state.find_runner(runner)?.ok_or_else(missing)?;
        slots::release(state, &mut holder, &row)?;
        state.save_runner(runner, holder);
    }
    let followers = row.followers().to_vec();
    becomes(state, &mut code, (0, id), row)?;
    state.save_code(&code)?;
    forget(state, &code)?;
    batch::end_followers(state, &followers, becomes)?;
    state.effects.add(Effect::TasksWaiting);
    Ok(())
}

fn tell(accepted: Vec<bool>) -> WorkOutcome {
    WorkOutcome::Reported { accepted }
}
