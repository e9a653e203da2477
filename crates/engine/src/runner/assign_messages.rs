//! Assign messages: the oldest message of a queue is reserved, becomes a task, and has a slot, in one step.
//!
//! Not here: which queue gets a slot (`placement`); what the end of the task does to the message
//! (`task/source.rs`).
//! Invariants: a message becomes a task only where there is a slot for it, so that all others stay in
//! their queue, in order; limits are kept as in `assign.rs`.

use core::net::Ipv4Addr;

use bessemer_model::limits::{PLACES_COUNT_MAX, TASKS_MAX};
use bessemer_model::rejection::Counted;
use bessemer_model::work::{ImageFit, MessageSlot, MessageTask, NewTask};
use bessemer_model::{Extras, Held, Millis, QueueWorker, Rejection, WorkOutcome};
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::OpenCode;
use crate::fault::{Fault, Refusal};
use crate::pool::standing::Pools;
use crate::queue::{content, reserve};
use crate::runner::{egress, image};
use crate::state::{Place, State, body};
use crate::tables::runner::RunnerRow;
use crate::tables::source::Source;
use crate::tables::task::Holder;
use crate::task::input::Addendum;
use crate::task::life::{Fresh, begin, hand_out};
use crate::task::{source, spans, submit};

pub(crate) fn apply(state: &mut State, slots: &[MessageSlot]) -> Result<WorkOutcome, Refusal> {
    check(slots)?;
    let tasks = change(state, slots)?;
    Ok(tell(tasks))
}

fn check(slots: &[MessageSlot]) -> Result<(), Rejection> {
    let (count, count_max) = (slots.len() as u64, PLACES_COUNT_MAX as u64);
    if (1..=count_max).contains(&count) {
        return Ok(());
    }
    Err(Rejection::CountOutOfRange { what: Counted::Places, count, count_max })
}

fn change(state: &mut State, slots: &[MessageSlot]) -> Result<Vec<MessageTask>, Fault> {
    let (mut tasks, mut pools) = (Vec::with_capacity(slots.len()), Pools::default());
    for slot in slots {
        tasks.push(match possible(state, &mut pools, slot)? {
            Some(open) => take(state, &mut pools, slot, open)?,
            None => MessageTask::Refused,
        });
    }
    Ok(tasks)
}

/// All that a slot is of.
struct Open {
    place: Place,
    worker: QueueWorker,
    code: OpenCode,
    runner: RunnerRow,
    fit: ImageFit,
    /// The attempt's egress address.
    address: Option<Ipv4Addr>,
}

/// The slot, if a task of the queue can begin there now.
fn possible(state: &State, pools: &mut Pools, slot: &MessageSlot) -> Result<Option<Open>, Fault> {
    if state.core.cluster.tasks_paused {
        return Ok(None);
    }
    let Some(project) = state.find_project(&slot.project)? else { return Ok(None) };
    let Some(queue) = state.find_queue(&project, &slot.queue)? else { return Ok(None) };
    let Some(worker) = queue.row.settings.worker.clone() else { return Ok(None) };
    let number = project.row.number;
    let (Some(code), Some(runner)) =
        (state.named_code(number, &worker.code)?, state.find_runner(&slot.runner)?)
    else {
        return Ok(None);
    };
    let Some(fit) = image::admit(state, &runner, code.id, code.row.revision)? else {
        return Ok(None);
    };
    let Ok(address) = egress::admit(state, &runner, number)? else { return Ok(None) };
    let usage = state.work_usage(number)?;
    let fits = runner.incarnation == slot.incarnation
        && runner.has_room()
        && runner.pools.contains(&worker.pool)
        && code.row.has_room()
        && usage.has_room()
        && usage.tasks < TASKS_MAX
        && pools.admit(state, &runner, number)?;
    let place = Place { project, queue };
    Ok(fits.then_some(Open { place, worker, code, runner, fit, address }))
}

fn take(
    state: &mut State,
    pools: &mut Pools,
    slot: &MessageSlot,
    open: Open,
) -> Result<MessageTask, Fault> {
    let Open { place, worker, mut code, mut runner, fit, address } = open;
    let store = place.queue.row.store;
    let Some(taken) = reserve::for_task(state, place)? else { return Ok(MessageTask::Empty) };
    let held = Held { message: taken.id, reservation: taken.reservation };
    let source = Source { store, message: held.message, generation: held.reservation.generation() };
    let Extras { attributes, trace, .. } = content::find_extras(&state.rows, held.message)?;
    let asked = NewTask {
        code: worker.code,
        payload: body(&state.rows, held.message)?,
        priority: None,
        timeout: worker.timeout,
        delay: Millis::ZERO,
        pool: worker.pool,
        // So they are found by the name of their queue.
        label: slot.queue.as_str().into(),
        trace,
    };
    // How often it is tried is the queue's affair.
    let new = Fresh { retries: 0, source: Some(source), ..submit::fresh(state, &code, asked)? };
    let new = Addendum::new(&Vec::new(), &Vec::new(), &attributes).attach(new);
    let task = begin(state, &mut code, new)?;
    if mutants::on(Mutant::AckedWhenItBegins) {
        source::complete(state, &source)?;
    }
    let missing = || Fault::corrupt("a task that has just begun is missing", task.0.to_be_bytes());
    let mut row = state.find_task(task)?.ok_or_else(missing)?;
    row.without_image = fit == ImageFit::OnHost;
    if row.trace.is_some() {
        row.queued_at = spans::queued_at(state, store, held.message)?;
    }
    let holder = Holder { runner: slot.runner.clone(), incarnation: runner.incarnation };
    hand_out(state, &mut code, task, &mut row, holder, address)?;
    pools.take(&runner, row.project);
    runner.take(row.project);
    state.save_runner(&slot.runner, &runner);
    state.save_code(&code)?;
    Ok(MessageTask::Began { task, held })
}

fn tell(tasks: Vec<MessageTask>) -> WorkOutcome {
    WorkOutcome::MessagesAssigned { tasks }
}
