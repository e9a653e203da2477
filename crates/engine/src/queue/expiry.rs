//! Expiry: messages that end at the same time and came one after another share one timer, a run.
//!
//! Not here: settling a run that is due (`settle.rs`).
//! Invariants: expiries are rounded up to `EXPIRY_BUCKET`; a run counts its live messages and goes
//! with the last of them, so runs never outnumber messages; no message of another run arrives between
//! two of one run, so settling it reads no rows but those that joined it.

use bessemer_model::limits::EXPIRY_BUCKET;
use bessemer_model::{ClusterVersion, Millis, Position};
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::state::{OpenQueue, State};
use crate::tables::message::MessageRow;
use crate::tables::queue::ExpiryTail;
use crate::tables::read;
use crate::tables::timer::{ExpiryRun, Timer};

/// The time at which a message that should live until `until` is removed.
pub(crate) fn bucket(until: Millis) -> Millis {
    match until.0.checked_next_multiple_of(EXPIRY_BUCKET.0) {
        Some(rounded) => Millis(rounded),
        None => Millis::NEVER,
    }
}

/// A run on loan to a command: most messages of one are of the same run.
#[derive(Clone, Debug)]
pub struct OpenRun {
    timer: Timer,
    run: ExpiryRun,
}

/// Takes the run under `timer` on loan; `None` when it has no messages.
fn open<'a>(
    state: &mut State,
    queue: &'a mut OpenQueue,
    timer: Timer,
) -> Result<Option<&'a mut ExpiryRun>, Fault> {
    if queue.run.as_ref().is_none_or(|open| open.timer != timer) {
        close(state, queue);
        queue.run = find(state, &timer)?.map(|run| OpenRun { timer, run });
    }
    Ok(queue.run.as_mut().map(|open| &mut open.run))
}

/// Writes the run that is on loan.
pub(crate) fn close(state: &mut State, queue: &mut OpenQueue) {
    if let Some(OpenRun { timer, run }) = queue.run.take() {
        state.put_timer(&timer, run.encode());
    }
}

/// The youngest message of the queue joins the newest run, or begins one. Returns the run's name.
/// The caller saves the queue.
pub(crate) fn join(
    state: &mut State,
    queue: &mut OpenQueue,
    position: Position,
    due: Millis,
) -> Result<Position, Fault> {
    if due == Millis::NEVER {
        queue.row.tail = None;
        return Ok(position);
    }
    let store = queue.row.store;
    if let Some(tail) = queue.row.tail
        && tail.due == due
        && let Some(run) = open(state, queue, Timer::Expiry { due, store, first: tail.first })?
    {
        *run = ExpiryRun { last: position, live: run.live + 1, ..*run };
        return Ok(tail.first);
    }
    close(state, queue);
    let run = ExpiryRun { last: position, live: 1, cursor: position };
    let timer = Timer::Expiry { due, store, first: position };
    state.insert_timer(&timer, run.encode());
    queue.run = Some(OpenRun { timer, run });
    queue.row.tail = Some(ExpiryTail { due, first: position });
    Ok(position)
}

/// A message of a run has left. The caller saves the queue.
pub(crate) fn leave(
    state: &mut State,
    queue: &mut OpenQueue,
    row: &MessageRow,
) -> Result<(), Fault> {
    if row.expires_at == Millis::NEVER {
        return Ok(());
    }
    let timer = Timer::Expiry { due: row.expires_at, store: queue.row.store, first: row.run };
    match open(state, queue, timer.clone())? {
        Some(run) if run.live > 1 => run.live -= 1,
        Some(_) => {
            queue.run = None;
            state.remove_timer(&timer);
        }
        // The run was settled while the message was held or buried, possibly before a clock rewind.
        None if row.expires_at <= state.now().after(state.core.cluster.rewound) => {}
        None => return Err(Fault::corrupt("a message's expiry is missing", timer.key())),
    }
    Ok(())
}

/// A buried message returns. It gets at least the queue's full expiration from now on, in a run of
/// its own. The caller saves the message and the queue.
pub(crate) fn renew(
    state: &mut State,
    queue: &mut OpenQueue,
    position: Position,
    row: &mut MessageRow,
) -> Result<(), Fault> {
    let due = bucket(state.now().after(queue.row.settings.message_life()));
    // Every earlier run named after this position is due earlier, so the name is free.
    if due > row.expires_at {
        leave(state, queue, row)?;
        begin_own_run(state, queue, position, row, due);
    }
    rearm(state, queue, position, row)
}

/// A reserved or buried message returns before its expiration. If its run skipped it before a clock
/// rewind, it gets a run of its own. The caller saves the message and the queue.
pub(crate) fn rearm(
    state: &mut State,
    queue: &mut OpenQueue,
    position: Position,
    row: &mut MessageRow,
) -> Result<(), Fault> {
    let latest = state.now().after(state.core.cluster.rewound);
    if row.expires_at > latest || !state.is_at_least(ClusterVersion::V3) {
        return Ok(());
    }
    let timer = Timer::Expiry { due: row.expires_at, store: queue.row.store, first: row.run };
    if open(state, queue, timer)?.is_none_or(|run| run.cursor > position) {
        leave(state, queue, row)?;
        // Other skipped messages still refer to the old run, which may be named after this one.
        let due = row.expires_at.after(EXPIRY_BUCKET);
        begin_own_run(state, queue, position, row, due);
    }
    Ok(())
}

/// Gives the queue's `message_expiration`, from now on, to a message of a push queue that has no
/// expiration. The caller saves the message.
pub(crate) fn limit(
    state: &mut State,
    queue: &OpenQueue,
    position: Position,
    row: &mut MessageRow,
) {
    // Nothing is buried in a push queue, so no run was ever named after this position.
    if row.expires_at == Millis::NEVER {
        let due = bucket(state.now().after(queue.row.settings.message_expiration));
        begin_own_run(state, queue, position, row, due);
    }
}

/// The message is in no run.
fn begin_own_run(
    state: &mut State,
    queue: &OpenQueue,
    position: Position,
    row: &mut MessageRow,
    due: Millis,
) {
    (row.expires_at, row.run) = (due, position);
    if due != Millis::NEVER {
        let run = ExpiryRun { last: position, live: 1, cursor: position };
        let timer = Timer::Expiry { due, store: queue.row.store, first: position };
        state.insert_timer(&timer, run.encode());
    }
}

/// The run under this timer, if it still has messages.
pub(crate) fn find(state: &State, timer: &Timer) -> Result<Option<ExpiryRun>, Fault> {
    read(&state.rows, Table::Index, &timer.key(), ExpiryRun::decode)
}
