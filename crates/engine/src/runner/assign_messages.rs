//! Assign messages: a queue's next message or batch is reserved, becomes a task, and has a slot.
//!
//! Not here: which queue gets a slot (`placement`); what the end of the task does to the message
//! (`task/source.rs`).
//! Invariants: a message becomes a task only where there is a slot for it, so that all others stay in
//! their queue, in order; limits are kept as in `assign.rs`.

use core::net::Ipv4Addr;

use bessemer_model::limits::{BATCHED_BYTES_MAX, BATCHED_MESSAGES_MAX, PLACES_COUNT_MAX};
use bessemer_model::rejection::Counted;
use bessemer_model::work::{ImageFit, MessageSlot, MessageTask, NewTask, Sharing};
use bessemer_model::{Extras, Held, QueueWorker, Rejection, TraceContext, WorkOutcome};
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::OpenCode;
use crate::code::put::newest;
use crate::codec::batch::MessageBatch;
use crate::fault::{Fault, Refusal};
use crate::limit::charges::Charges;
use crate::pool::lookup::admits;
use crate::pool::standing::Pools;
use crate::queue::{content, reserve};
use crate::runner::slots::{self, Slot, Wanted};
use crate::runner::{egress, image, worker};
use crate::state::{Place, State, body};
use crate::tables::runner::RunnerRow;
use crate::tables::source::{BatchCounts, BatchRow, Source};
use crate::tables::task::Holder;
use crate::task::create::{self, Origin};
use crate::task::input::Addendum;
use crate::task::life::hand_out;
use crate::task::{by_message, source, spans};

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
    let mut batched = Batched::default();
    for slot in slots {
        tasks.push(match possible(state, &mut pools, slot)? {
            Some(open) => take(state, &mut pools, &mut batched, slot, open)?,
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
    chosen: Slot,
    fit: ImageFit,
    /// The attempt's egress address.
    address: Option<Ipv4Addr>,
    /// Of the revision that the task runs.
    settings: bessemer_model::work::CodeSettings,
}

/// The slot, if a task of the queue can begin there now.
fn possible(state: &State, pools: &mut Pools, slot: &MessageSlot) -> Result<Option<Open>, Fault> {
    if state.core.cluster.tasks_paused {
        return Ok(None);
    }
    let Some(project) = state.find_project(&slot.project)? else { return Ok(None) };
    let Some(queue) = state.find_queue(&project, &slot.queue)? else { return Ok(None) };
    let Some(mut worker) = queue.row.settings.worker.clone() else { return Ok(None) };
    let number = project.row.number;
    let (Some(code), Some(runner)) =
        (state.named_code(number, &worker.task.code)?, state.find_runner(&slot.runner)?)
    else {
        return Ok(None);
    };
    let settings = newest(state, &code)?.settings.clone();
    let Some(fit) = image::admit(state, &runner, &settings) else {
        return Ok(None);
    };
    let Ok(address) = egress::admit(state, &slot.runner, &runner, number)? else { return Ok(None) };
    let (warm, defaults) = (&settings.program.warm, &settings.scheduling.defaults);
    // A handler always gets an SQS event. Neither setting exists before cluster version 3.
    worker.batch = worker.batch_size(&settings.scheduling).or(warm.then_some(1));
    worker.task.pool = defaults.pool_for(worker.task.pool);
    let usage = state.work_usage(number)?;
    let fits = runner.incarnation == slot.incarnation
        && worker::admit(state, &slot.runner, &runner, &code.row)?
        && runner.pools.contains(&worker.task.pool)
        && admits(&state.rows, &worker.task.pool, number)?
        && code.row.has_room()
        && usage.tasks < usage.limits().tasks_max;
    if !fits {
        return Ok(None);
    }
    let wanted = Wanted {
        project: number,
        usage: &usage,
        pool: &worker.task.pool,
        resources: &settings.program.resources(),
        sharing: Sharing::of(number, (code.id, code.row.revision), &settings, &worker.task.pool),
        only: slot.slot,
    };
    let (chosen, place) = (slots::choose(state, pools, &runner, wanted)?, Place { project, queue });
    Ok(chosen.map(|chosen| Open { place, worker, code, runner, chosen, fit, address, settings }))
}

/// What the batches of one command hold so far.
#[derive(Default)]
struct Batched {
    messages: usize,
    bytes: usize,
}

impl Batched {
    fn is_full(&self) -> bool {
        self.messages >= BATCHED_MESSAGES_MAX || self.bytes >= BATCHED_BYTES_MAX
    }
}

/// What was reserved for a task.
struct Taken {
    /// The first message, and its trace context.
    held: Held,
    trace: Option<TraceContext>,
    payload: Vec<u8>,
    addendum: Addendum,
    batch: Option<BatchRow>,
}

fn take_one(state: &mut State, place: Place) -> Result<Option<Taken>, Fault> {
    let Some(message) = reserve::for_task(state, place)? else { return Ok(None) };
    let Extras { attributes, trace, .. } = content::find_extras(&state.rows, message.id)?;
    Ok(Some(Taken {
        held: Held { message: message.id, reservation: message.reservation },
        trace,
        payload: body(&state.rows, message.id)?,
        addendum: Addendum::new(&Vec::new(), &Vec::new(), &attributes),
        batch: None,
    }))
}

fn take_batch(
    state: &mut State,
    place: Place,
    size: u32,
    batched: &mut Batched,
) -> Result<Option<Taken>, Fault> {
    let (store, queue) = (place.queue.row.store, place.queue.name.clone());
    let batch = MessageBatch { queue, messages: reserve::for_batch(state, place, size)? };
    let Some(first) = batch.messages.first() else { return Ok(None) };
    let held = batch.messages.iter().map(|one| Source {
        store,
        message: one.id,
        generation: one.reservation.generation(),
    });
    let counts = BatchCounts { messages: batch.messages.len() as u32, failed: 0 };
    let addendum = Addendum::of_batch(&batch);
    batched.messages += batch.messages.len();
    batched.bytes += addendum.len();
    Ok(Some(Taken {
        held: Held { message: first.id, reservation: first.reservation },
        trace: first.metadata.extras.trace.clone(),
        payload: Vec::new(),
        addendum,
        batch: Some(BatchRow { counts, held: held.collect() }),
    }))
}

fn take(
    state: &mut State,
    pools: &mut Pools,
    batched: &mut Batched,
    slot: &MessageSlot,
    open: Open,
) -> Result<MessageTask, Fault> {
    let Open { place, worker, mut code, mut runner, chosen, fit, address, settings } = open;
    let store = place.queue.row.store;
    let taken = match worker.batch {
        Some(_) if batched.is_full() => return Ok(MessageTask::Refused),
        Some(size) => take_batch(state, place, size, batched)?,
        None => take_one(state, place)?,
    };
    let Some(Taken { held, trace, payload, addendum, batch }) = taken else {
        return Ok(MessageTask::Empty);
    };
    let source = Source { store, message: held.message, generation: held.reservation.generation() };
    let mut asked = NewTask { payload, trace, ..*worker.task };
    if asked.label.is_empty() {
        // So they are found by the name of their queue.
        asked.label = slot.queue.as_str().into();
    }
    let origin = Origin { addendum, source: Some(source), ..Origin::default() };
    let task = create::of_message(state, &mut code, asked, origin)?;
    let missing = || Fault::corrupt("a task that has just begun is missing", task.0.to_be_bytes());
    let mut row = state.find_task(task)?.ok_or_else(missing)?;
    row.batch = batch;
    let messages = row.sources().iter().map(|source| source.message).collect();
    by_message::add(state, task, &mut row, messages);
    by_message::copy_provenance(state, &mut row)?;
    if mutants::on(Mutant::AckedWhenItBegins) {
        source::settle(state, &row, source::Failed::Only(&[]), None)?;
    }
    row.without_image = fit == ImageFit::OnHost;
    if row.trace.is_some() {
        row.queued_at = spans::queued_at(state, store, held.message)?;
    }
    let holder = Holder { runner: slot.runner.clone(), incarnation: runner.incarnation };
    slots::take(state, pools, &mut runner, &mut row, chosen)?;
    super::grace::set_terms(&mut runner, &mut row, &settings);
    let holder = (holder, runner.version().cloned());
    // The cost is that of each message.
    let charges = Charges::of(&code.row, row.sources().iter().map(|_| &row.flow.cost));
    hand_out(state, &mut code, task, row, holder, address, charges)?;
    state.save_runner(&slot.runner, runner);
    state.save_code(&code)?;
    crate::limit::permits::propagate(state)?;
    Ok(MessageTask::Began { task, held })
}

fn tell(tasks: Vec<MessageTask>) -> WorkOutcome {
    WorkOutcome::MessagesAssigned { tasks }
}
