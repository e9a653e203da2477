//! Reserve: gives a consumer the ready messages with the lowest `Rank`.
//!
//! Not here: waiting for one. Source: ironmq-v3.md 4.2, 8.
//! Invariants: a message has at most one live reservation; each reservation has a generation
//! larger than any before; what is given and moved stays within the request's `Allowance`.

use bessemer_model::limits::{MESSAGE_TIMEOUT_MAX, MESSAGE_TIMEOUT_MIN, RESERVE_COUNT_MAX};
use bessemer_model::rejection::{Counted, Timed};
use bessemer_model::{
    ClusterVersion, DeadLetterReason, Millis, OrderingKey, Outcome, Position, ProjectId, QueueName,
    ReservedMessage,
};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::{Fault, Refusal};
use crate::queue::dead_letter::{is_dead, move_message, open_target};
use crate::queue::depart::acknowledge;
use crate::queue::{check_count, check_time, content, ordering, placement, reservation};
use crate::state::{Allowance, OpenQueue, Place, State, body};
use crate::stats::age;
use crate::stats::messages::{Event, count};
use crate::tables::flow::Entry;
use crate::tables::message::{MessageRow, MessageState};
use crate::tables::queue::QueueRow;
use crate::tables::timer::Timer;

/// What the consumer asks for.
pub(crate) struct Wish {
    pub count: u32,
    pub timeout: Option<Millis>,
    /// Remove what is given, at once.
    pub delete: bool,
    pub holder: Holder,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    Consumer,
    /// An SQS consumer. With a timeout of 0 the reservation gets no deadline, and the caller ends it.
    Receiver {
        takes_runs: bool,
    },
    /// The reservation ends with it, and at no time of its own.
    Task,
    /// As `Task`. A message that was returned is taken alone, so that it cannot fail others again.
    Batch,
}

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    queue: &QueueName,
    wish: &Wish,
) -> Result<Outcome, Refusal> {
    let mut place = check(state, project, queue, wish)?;
    Ok(tell(change(state, &mut place, wish, Entry::END)?))
}

/// The next message that can be reserved, for a task.
pub(crate) fn for_task(
    state: &mut State,
    mut place: Place,
) -> Result<Option<ReservedMessage>, Fault> {
    let wish = Wish { count: 1, timeout: None, delete: false, holder: Holder::Task };
    Ok(change(state, &mut place, &wish, Entry::END)?.pop())
}

/// Up to `count` messages for one task, with their content on every replica. They have an allowance
/// of their own, and share only the request's moves of dead letters.
pub(crate) fn for_batch(
    state: &mut State,
    mut place: Place,
    count: u32,
) -> Result<Vec<ReservedMessage>, Fault> {
    let shared = state.allowance;
    state.allowance = Allowance { messages: count, moves: shared.moves, ..Allowance::FULL };
    let wish = Wish { count, timeout: None, delete: false, holder: Holder::Batch };
    let taken = change(state, &mut place, &wish, Entry::END)?;
    state.allowance = Allowance { moves: state.allowance.moves, ..shared };
    Ok(taken)
}

fn check(
    state: &State,
    project: &ProjectId,
    queue: &QueueName,
    wish: &Wish,
) -> Result<Place, Refusal> {
    let project = state.project(project)?;
    check_count(Counted::Reservations, wish.count.into(), RESERVE_COUNT_MAX.into())?;
    if let Some(timeout) = wish.timeout {
        check_time(Timed::MessageTimeout, timeout, MESSAGE_TIMEOUT_MIN, MESSAGE_TIMEOUT_MAX)?;
    }
    state.queue(project, queue)
}

/// Takes or moves only messages that come before `end`. Saves the place if it has changed anything.
pub(super) fn change(
    state: &mut State,
    place: &mut Place,
    wish: &Wish,
    end: Entry,
) -> Result<Vec<ReservedMessage>, Fault> {
    let mut taken = Vec::new();
    // The messages of a push queue belong to its subscribers.
    if place.queue.row.settings.push.is_some() || place.queue.row.is_paused() {
        return Ok(taken);
    }
    let mut target: Option<OpenQueue> = None;
    if !state.has_window(place.queue.row.store) && mutants::on(Mutant::WindowInfluencesRow) {
        state.core.next_generation += 1;
    }
    taken.reserve_exact(place.queue.row.unsent().min(wish.count.into()) as usize);
    let mut is_alone = false;
    let next = loop {
        let next = placement::next(state, &place.queue)?;
        let Some(Entry { position, .. }) = next.best.filter(|best| *best < end) else { break next };
        if taken.len() == wish.count as usize || is_alone {
            break next;
        }
        let row = state.message(place.queue.row.store, position)?;
        assert!(row.state == MessageState::Ready, "the ready index names what is ready");
        let is_dead = is_dead(&place.queue.row.settings, &row);
        is_alone = wish.holder == Holder::Batch && row.details.is_returned && !is_dead;
        if (is_alone && !taken.is_empty()) || !draw(&mut state.allowance, &row, is_dead) {
            break next;
        }
        if is_dead {
            let mut queue = match target.take() {
                Some(queue) => queue,
                None => open_dead_letters(state, place)?,
            };
            let reason = DeadLetterReason::MaxReservations;
            move_message(state, place, &mut queue, position, row, reason)?;
            target = Some(queue);
            continue;
        }
        let takes_runs = wish.holder == Holder::Receiver { takes_runs: true };
        let run = row.ordering_key.as_ref().filter(|_| takes_runs).cloned();
        taken.push(take(state, place, wish, position, row)?);
        if let Some(key) = run {
            take_run(state, place, wish, (&key, position), &mut taken)?;
        }
    };
    if taken.is_empty() && target.is_none() {
        return Ok(taken); // An empty reserve writes nothing.
    }
    // Where the next reserve begins to read, even on a replica that has just started.
    place.queue.row.ready_from = next.plain.unwrap_or(Position(state.core.next_sequence));
    if taken.len() < wish.count as usize && next.best.is_some() {
        state.tell_ready(&place.project.id, &place.queue);
    }
    if let Some(mut target) = target {
        state.save_queue(&place.project, &mut target);
    }
    state.save(place);
    Ok(taken)
}

/// Takes the parked messages that directly follow the head of a key. A dead one ends the run: it
/// moves when it is the head, so that dead letters keep their order too.
fn take_run(
    state: &mut State,
    place: &mut Place,
    wish: &Wish,
    (key, head): (&OrderingKey, Position),
    taken: &mut Vec<ReservedMessage>,
) -> Result<(), Fault> {
    let (store, mut last) = (place.queue.row.store, head);
    while let Some(position) = ordering::behind(state, store, key, Position(last.0 + 1))? {
        let row = state.message(store, position)?;
        if row.state != MessageState::Parked {
            if mutants::on(Mutant::RunSkipsHeld) {
                last = position;
                continue;
            }
            break;
        }
        if taken.len() == wish.count as usize
            || is_dead(&place.queue.row.settings, &row)
            || !draw(&mut state.allowance, &row, false)
        {
            age::parked(state, &mut place.queue, position);
            break;
        }
        place.queue.row.old_parked.withdraw(position);
        taken.push(take(state, place, wish, position, row)?);
        last = position;
    }
    Ok(())
}

/// Draws what giving or moving the message takes; `false` when not enough is left.
fn draw(allowance: &mut Allowance, row: &MessageRow, is_dead: bool) -> bool {
    let Allowance { messages, bytes, moves } = *allowance;
    let left = if is_dead {
        moves.checked_sub(1).map(|moves| Allowance { moves, ..*allowance })
    } else {
        let counted = messages.checked_sub(1).zip(bytes.checked_sub(row.delivered_bytes()));
        counted.map(|(messages, bytes)| Allowance { messages, bytes, moves })
    };
    *allowance = left.unwrap_or(*allowance);
    left.is_some()
}

fn open_dead_letters(state: &mut State, place: &mut Place) -> Result<OpenQueue, Fault> {
    let set = place.queue.row.settings.dead_letter.clone();
    let set = set.expect("a message is dead only where there is a setting");
    open_target(state, &mut place.project, &set.queue)
}

/// Reserves a message that nobody holds. The caller saves the place.
pub(super) fn take(
    state: &mut State,
    place: &mut Place,
    wish: &Wish,
    position: Position,
    mut row: MessageRow,
) -> Result<ReservedMessage, Fault> {
    let store = place.queue.row.store;
    let generation = state.core.next_generation;
    state.core.next_generation += 1;
    if state.is_at_least(ClusterVersion::V2) {
        row.details.first_delivered_at.get_or_insert(state.now());
    }
    row.reserved_count = row.reserved_count.saturating_add(1);
    let message = describe(state, place, wish, (position, &row), generation)?;
    if std::mem::take(&mut row.details.is_returned) {
        count(state, place, Event::Redelivered);
    }
    if wish.delete {
        acknowledge(state, place, position, &row)?;
        return Ok(message);
    }
    let until = deadline(state, &place.queue, wish, &row);
    placement::detach(state, &mut place.queue.row, position, &row)?;
    hold(state, &mut place.queue.row, position, &mut row, until, (generation, 0));
    row.details.received_at = matches!(wish.holder, Holder::Receiver { .. }).then(|| state.now());
    state.save_message(store, position, &row);
    Ok(message)
}

/// Puts a detached message into the state `Reserved`. The caller saves the row and the queue.
pub(super) fn hold(
    state: &mut State,
    queue: &mut QueueRow,
    position: Position,
    row: &mut MessageRow,
    until: Option<Millis>,
    (generation, touch): (u64, u16),
) {
    if let Some(due) = until {
        state.insert_timer(&Timer::Lapse { due, store: queue.store, position }, Vec::new());
    }
    row.state = MessageState::Reserved { until, generation, touch };
    row.details.turn = None;
    queue.reserved += 1;
}

/// The message as its holder gets it.
pub(super) fn describe(
    state: &State,
    place: &Place,
    wish: &Wish,
    (position, row): (Position, &MessageRow),
    generation: u64,
) -> Result<ReservedMessage, Fault> {
    let (body, mut metadata) = if wish.holder == Holder::Batch {
        (Some(body(&state.rows, row.id)?), content::metadata(&state.rows, row)?)
    } else {
        state.wanted_content(row)?
    };
    if body.is_some() && matches!(wish.holder, Holder::Receiver { .. } | Holder::Batch) {
        metadata.place = content::place(position, row);
    }
    let reservation = reservation::mint(&state.core, &place.project.id, row.id, generation, 0);
    Ok(ReservedMessage {
        id: row.id,
        body,
        reserved_count: row.reserved_count,
        reservation,
        metadata,
    })
}

/// When a reservation that begins now ends. `None` for a task's, and for a timeout of 0.
pub(super) fn deadline(
    state: &State,
    queue: &OpenQueue,
    wish: &Wish,
    row: &MessageRow,
) -> Option<Millis> {
    let settings = &queue.row.settings;
    let timeout = match wish.holder {
        Holder::Consumer => reservation::timeout_of(settings, row, wish.timeout),
        Holder::Receiver { .. } => {
            wish.timeout.or(row.details.time_to_run).unwrap_or(settings.message_timeout)
        }
        Holder::Task | Holder::Batch => return None,
    };
    (timeout > Millis::ZERO).then(|| state.now().after(timeout))
}

fn tell(messages: Vec<ReservedMessage>) -> Outcome {
    Outcome::Reserved { messages }
}
