//! Durable steps: saves a step, begins a wait or delivers a signal.
//!
//! Not here: suspending and resuming the task (`task/suspension.rs`).
//! Invariants: an entry of a journal changes only from open to its one outcome, except in
//! `reopen.rs`; only the current attempt of one try writes steps and waits; an attempt that was told
//! to wait writes nothing more.

pub(crate) mod journal;
pub(crate) mod reopen;
pub(crate) mod wait;

use bessemer_model::limits::TASK_RETRIES_MAX;
use bessemer_model::rejection::Quotum;
use bessemer_model::units::{ByteSize, TimeSpan};
use bessemer_model::work::step::{
    JOURNAL_BYTES_MAX, JOURNAL_V5_BYTES_MAX, JOURNALS_BYTES_MAX, STEP_NAME_BYTES_MAX,
    STEP_VALUE_BYTES_MAX, STEP_VALUE_V5_BYTES_MAX, STEP_WAIT_MAX, STEPS_MAX, Step, StepAction,
    StepCommand, StepKind, StepState, Wait,
};
use bessemer_model::{ClusterVersion, ProjectId, Rejection, TaskId, WorkOutcome};
use bessemer_seam::mutants::{self, Mutant};

use self::journal::OpenJournal;
use crate::fault::{Fault, Refusal};
use crate::security::fence;
use crate::state::State;
use crate::tables::journal::{JournalRow, Waiter, find};
use crate::tables::task::TaskRow;
use crate::tables::task_group::GroupRow;
use crate::task::suspension;
use crate::task_group::awaited;

/// The unfinished try that a command is for.
struct Target {
    id: TaskId,
    task: TaskRow,
    journal: Option<JournalRow>,
}

/// What a checked command does to the journal.
enum Write {
    Nothing,
    /// With the group that the new entry waits for.
    Append(Option<Box<GroupRow>>),
    /// Stores the outcome of an open wait, which had `bytes`.
    Outcome {
        index: u32,
        bytes: u64,
    },
}

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    command: StepCommand,
) -> Result<WorkOutcome, Refusal> {
    let run_time = command.run_time();
    let StepCommand { task: id, name, action } = command;
    let project = state.project(project)?;
    let task = state.task(&project, id)?;
    // A client repeats a signal whose response was lost, and the run may have ended by then.
    if let StepAction::Signal { value } = &action
        && let Some(step) = delivered(state, (id, &task), &name, value)?
    {
        return Ok(WorkOutcome::Step { step: Box::new(step), existed: true });
    }
    let mut target = check_task(state, id, task, &action)?;
    let asked = Step { run_time, ..check_input(state, name, action)? };
    let is_signal = is_signal(&asked);
    let (mut step, write) = check_entry(state, &target, asked)?;
    if let (Write::Nothing, Some(journal), None) =
        (&write, target.journal, &target.task.flow.steps.wait)
        && (step.kind, step.state) == (StepKind::Tasks, StepState::Open)
        && state.is_at_least(ClusterVersion::V5)
    {
        step = reopen::resume(state, &project, journal, step)?;
        target.journal = find(&state.rows, journal.run)?;
        target.task = state.find_task(id)?.expect("it is running");
    }
    let existed = match write {
        Write::Nothing => true,
        Write::Append(_) => false,
        Write::Outcome { .. } => !is_signal,
    };
    change(state, target, &step, write)?;
    Ok(WorkOutcome::Step { step: Box::new(step), existed })
}

pub(crate) fn invalid(why: impl Into<Box<str>>) -> Refusal {
    Rejection::StepInvalid { why: why.into() }.into()
}

/// The most bytes of one value, and of one journal.
fn limits(state: &State) -> (usize, u64) {
    match state.is_at_least(ClusterVersion::V6) {
        true => (STEP_VALUE_BYTES_MAX, JOURNAL_BYTES_MAX),
        false => (STEP_VALUE_V5_BYTES_MAX, JOURNAL_V5_BYTES_MAX),
    }
}

/// Whether a command asks for a signal, and not for a wait for one.
fn is_signal(asked: &Step) -> bool {
    asked.kind == StepKind::Signal && asked.deadline.is_none()
}

fn check_task(
    state: &State,
    id: TaskId,
    task: TaskRow,
    action: &StepAction,
) -> Result<Target, Refusal> {
    if task.source.is_some() {
        return Err(invalid("A queue worker's task cannot have steps. Let it submit a task"));
    }
    let (StepAction::Save { attempt, .. } | StepAction::Wait { attempt, .. }) = action else {
        return recipient(state, id, task)?.ok_or(Rejection::TaskEnded { task: id }.into());
    };
    if !fence::is_current(&task, *attempt) {
        return Err(Rejection::AttemptEnded { task: id }.into());
    }
    if task.flow.call.is_some() {
        let name = &task.code_name;
        return Err(invalid(format!(
            "{name} runs in batches, so it cannot have steps or waits. Remove its batch setting, or \
             move the steps into another function"
        )));
    }
    if task.again.is_some() && matches!(action, StepAction::Wait { .. }) {
        return Err(invalid("This task has submitted its retry, so it cannot wait. Let it end"));
    }
    let journal = find(&state.rows, task.run(id))?;
    match journal.and_then(|it| it.current) {
        Some(other) if other != id => Err(Rejection::RunBusy { task: other }.into()),
        Some(_) | None => Ok(Target { id, task, journal }),
    }
}

/// The same signal, if it was delivered to a run that has ended.
fn delivered(
    state: &State,
    (id, task): (TaskId, &TaskRow),
    name: &str,
    value: &str,
) -> Result<Option<Step>, Fault> {
    if task.ended_at.is_none() || recipient(state, id, task.clone())?.is_some() {
        return Ok(None);
    }
    let Some(journal) = find(&state.rows, task.run(id))? else { return Ok(None) };
    let step = journal.named(&state.rows, name)?.map(|(_, step)| step);
    Ok(step
        .filter(|it| (it.kind, it.state, &*it.value) == (StepKind::Signal, StepState::Done, value)))
}

/// The unfinished try that gets a signal for task `id`. It may be a fresh retry.
fn recipient(state: &State, mut id: TaskId, mut task: TaskRow) -> Result<Option<Target>, Fault> {
    let original = task.original.unwrap_or(id);
    for _ in 0..=TASK_RETRIES_MAX {
        let journal = find(&state.rows, task.run(id))?;
        if let Some(id) = journal.and_then(|it| it.current) {
            return Ok(state.find_task(id)?.map(|task| Target { id, task, journal }));
        }
        if task.ended_at.is_none() {
            return Ok(Some(Target { id, task, journal }));
        }
        let Some(again) = task.again else { break };
        // `again` may also name the successor of a unique task.
        let next = state.find_task(again)?.filter(|next| next.original == Some(original));
        let Some(next) = next else { break };
        (id, task) = (again, next);
    }
    Ok(None)
}

/// Returns the entry that the command asks for.
fn check_input(state: &State, name: Box<str>, action: StepAction) -> Result<Step, Refusal> {
    let (now, (bytes_max, _)) = (state.now(), limits(state));
    if !(1..=STEP_NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
        return Err(invalid(format!(
            "The name of a step must have 1 to {STEP_NAME_BYTES_MAX} bytes and no control \
             characters"
        )));
    }
    let (kind, value, group, deadline) = match action {
        StepAction::Save { value, .. } => (StepKind::Step, value, "".into(), None),
        StepAction::Signal { value } => (StepKind::Signal, value, "".into(), None),
        StepAction::Wait { kind: StepKind::Step, .. } => {
            return Err(invalid("The kind of a wait must be sleep, signal or tasks"));
        }
        StepAction::Wait { kind, group, .. } if group.is_empty() == (kind == StepKind::Tasks) => {
            return Err(invalid("A wait for tasks needs a group, and other waits cannot have one"));
        }
        StepAction::Wait { timeout, .. } if timeout > STEP_WAIT_MAX => {
            let (given, max) = (TimeSpan(timeout), TimeSpan(STEP_WAIT_MAX));
            return Err(invalid(format!("The wait {name:?} is for {given}; the limit is {max}")));
        }
        StepAction::Wait { kind, timeout, group, .. } => {
            (kind, "".into(), group, Some(now.after(timeout)))
        }
    };
    if value.len() > bytes_max {
        return Err(invalid(format!(
            "The value of {name:?} has {} bytes; the limit is {bytes_max}. Store the \
             data elsewhere and pass a reference to it",
            value.len()
        )));
    }
    let (state, ended_at) =
        if deadline.is_some() { (StepState::Open, None) } else { (StepState::Done, Some(now)) };
    Ok(Step {
        name,
        kind,
        state,
        value,
        group,
        created_at: now,
        deadline,
        ended_at,
        run_time: None,
    })
}

/// Returns the response, which is also what `Write` stores.
fn check_entry(state: &State, target: &Target, asked: Step) -> Result<(Step, Write), Refusal> {
    let suspending = target.task.flow.steps.wait.as_ref().filter(|_| !is_signal(&asked));
    if suspending.is_some_and(|wait| wait.name != asked.name) {
        return Err(Rejection::TaskSuspending { task: target.id }.into());
    }
    let known = target.journal.map(|it| it.named(&state.rows, &asked.name)).transpose()?;
    let Some((index, mut step)) = known.flatten() else { return check_new(state, target, asked) };
    if step.kind != asked.kind {
        let (name, old, new) = (&step.name, step.kind.name(), asked.kind.name());
        return Err(invalid(format!(
            "In this run, {name:?} has the kind {old} and not {new}. Use another name"
        )));
    }
    if step.kind == StepKind::Step && target.journal.is_some_and(|it| it.current.is_none()) {
        // This try read the journal before a parallel one wrote it, and would repeat later steps.
        return Err(invalid(format!(
            "A parallel try has saved {:?} and ended. Retry this task to continue from there",
            step.name
        )));
    }
    if suspending.is_some() {
        // The attempt may have acted on the first response, so a repeat gets the same one.
        let open = Step { state: StepState::Open, value: "".into(), ended_at: None, ..step };
        return Ok((open, Write::Nothing));
    }
    let outcome = Write::Outcome { index, bytes: step.bytes() };
    let has_expired = wait::expire(&mut step, state.now());
    if !is_signal(&asked) {
        return Ok((step, if has_expired { outcome } else { Write::Nothing }));
    }
    if step.state == StepState::Open || mutants::on(Mutant::WaitEndsTwice) {
        check_room(state, target, 0, asked.value.len() as u64)?;
        Ok((Step { created_at: step.created_at, deadline: step.deadline, ..asked }, outcome))
    } else if step.state == StepState::TimedOut {
        Err(Rejection::WaitTimedOut { name: step.name }.into())
    } else {
        Ok((step, Write::Nothing))
    }
}

fn check_new(state: &State, target: &Target, mut step: Step) -> Result<(Step, Write), Refusal> {
    let mut group = None;
    if step.kind == StepKind::Tasks {
        let run = target.task.run(target.id);
        let row = awaited::check(state, target.task.project, run, &step.group)?;
        if row.state.has_ended() {
            (step.state, step.ended_at) = (StepState::Done, Some(state.now()));
        }
        group = Some(Box::new(row));
    }
    check_room(state, target, 1, step.bytes())?;
    wait::expire(&mut step, state.now());
    Ok((step, Write::Append(group)))
}

fn check_room(state: &State, target: &Target, steps: u32, bytes: u64) -> Result<(), Refusal> {
    let (used_steps, used_bytes) = target.journal.map_or((0, 0), |it| (it.steps, it.bytes));
    if used_steps + steps > STEPS_MAX {
        return Err(invalid(format!(
            "A run may have at most {STEPS_MAX} steps, waits and signals. Continue in a new task"
        )));
    }
    let (_, bytes_max) = limits(state);
    if used_bytes + bytes > bytes_max {
        let max = ByteSize(bytes_max);
        return Err(invalid(format!(
            "The steps of a run may have at most {max} in all. Store large results elsewhere"
        )));
    }
    if state.work_usage(target.task.project)?.step_bytes + bytes > JOURNALS_BYTES_MAX {
        let (what, limit) = (Quotum::StepBytes, JOURNALS_BYTES_MAX);
        return Err(Rejection::OverQuota { what, limit }.into());
    }
    Ok(())
}

fn change(state: &mut State, target: Target, step: &Step, write: Write) -> Result<(), Fault> {
    let Target { id, mut task, journal } = target;
    let mut journal = match journal {
        Some(row) => OpenJournal::of(row),
        None => OpenJournal::create(state, id, &task)?,
    };
    let joins = !std::mem::replace(&mut task.flow.steps.has_journal, true);
    journal.row.tries += u64::from(joins);
    journal.row.current = Some(id);
    let deadline = step.deadline.filter(|_| step.state == StepState::Open);
    if let Some(deadline) = deadline {
        let wait = Wait { name: step.name.clone(), kind: step.kind, deadline };
        task.flow.steps.wait = Some(Box::new(wait));
    }
    if joins || deadline.is_some() {
        state.save_task(id, task);
    }
    match write {
        Write::Nothing => journal.save(state),
        Write::Append(group) => {
            let index = journal.append(state, step);
            let waiter = Waiter { run: journal.row.run, number: journal.row.number, index };
            journal.save(state)?;
            group.map_or(Ok(()), |group| awaited::link(state, *group, waiter))
        }
        Write::Outcome { index, bytes } => {
            journal.row.bytes = journal.row.bytes + step.bytes() - bytes;
            wait::store(state, &journal.row, index, step);
            journal.save(state)?;
            suspension::wake(state, id, &step.name)
        }
    }
}
