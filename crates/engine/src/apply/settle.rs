//! Settling: before its commands, each entry does what is due by its time.
//!
//! Not here: who asks for time to pass (the leader's `Tick`).
//! Invariants: timers are settled in the order of `tables/timer.rs`; log time never passes an
//! unsettled timer and never falls here; one entry settles at most `TIMERS_PER_BATCH_MAX` timers and
//! rows of expiring runs, and from cluster version 2 one more for each key or id that it may store.

use bessemer_model::limits::TIMERS_PER_BATCH_MAX;
use bessemer_model::{ClusterVersion, Millis, Position, StoreId};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use crate::code::{limits, unknown};
use crate::entry::Batch;
use crate::fault::Fault;
use crate::queue::{depart, expiry, pause, placement};
use crate::state::{Place, State};
use crate::stats::age;
use crate::tables::message::{self, MessageRow, MessageState};
use crate::tables::retry::{self, RetryRow};
use crate::tables::timer::{ExpiryRun, Timer};
use crate::tables::{number_at, read};
use crate::task::{history, life};
use crate::{limit, package, pool, push, reference, runner, schedule, step, task_group};

/// Moves log time towards the stamp, settling what comes due on the way. Returns the log time: the
/// stamp, or the deadline of the first timer there was no room for, and never less than before.
pub(crate) fn settle(state: &mut State, entry: &Batch) -> Result<Millis, Fault> {
    let stamp = Millis(entry.stamp.0.saturating_sub(state.core.cluster.rewound.0));
    let falls = mutants::on(Mutant::LogTimeFalls);
    let target = if falls { stamp } else { stamp.max(state.now()) };
    state.target = target;
    let passes = mutants::on(Mutant::TimerPassedUnsettled);
    let mut budget = if passes { 1 } else { budget(state, entry) };
    while let Some(timer) = state.first_timer()? {
        let on_time = timer.due() >= state.now() || passes;
        assert!(on_time, "log time never passes an unsettled timer");
        if timer.due() > target || passes && budget == 0 {
            break;
        }
        state.core.log_time = timer.due();
        if budget == 0 {
            return Ok(state.now());
        }
        let spent = fire(state, &timer, target, budget)?;
        assert!(0 < spent && spent <= budget, "settling makes progress within its bound");
        budget -= spent;
    }
    state.core.log_time = target;
    Ok(target)
}

/// Idempotency keys and deduplication ids must expire as fast as they are stored, however many an entry holds.
fn budget(state: &State, entry: &Batch) -> usize {
    if !state.is_at_least(ClusterVersion::V2) {
        return TIMERS_PER_BATCH_MAX;
    }
    let requests = entry.parts.iter().flat_map(|part| &part.requests);
    TIMERS_PER_BATCH_MAX
        + requests
            .map(|request| {
                usize::from(request.retry.is_some()) + request.command.deduplication_ids()
            })
            .sum::<usize>()
}

/// Settles one timer, or a part of it. Returns what it took of `budget`.
fn fire(state: &mut State, timer: &Timer, until: Millis, budget: usize) -> Result<usize, Fault> {
    match timer {
        Timer::Lapse { store, position, .. } => lapse(state, timer, *store, *position)?,
        Timer::Delay { store, position, .. } => end_delay(state, timer, *store, *position)?,
        Timer::Retry { number, key, .. } => forget_retry(state, timer, *number, key)?,
        Timer::Expiry { due, store, first } => {
            return expire(state, timer, *due, *store, *first, budget);
        }
        Timer::Forget { key, .. } => crate::queue::deduplication::forget(state, timer, key)?,
        Timer::Task { task, .. } => life::come_due(state, timer, *task)?,
        Timer::TaskExpiry { task, .. } => crate::task::expiry::come_due(state, timer, *task)?,
        Timer::Ended { task, .. } => history::expire(state, *task)?,
        Timer::TaskGroup { group, .. } => return task_group::come_due(state, *group, budget),
        Timer::History { project, .. } => return history::come_due(state, *project, budget),
        Timer::IndexPackages { from, .. } => {
            state.remove_timer(timer);
            return Ok(package::share::index_from(state, *from, budget)?.max(1));
        }
        Timer::Slot { schedule, .. } => schedule::fire::fire(state, timer, *schedule, until)?,
        Timer::Package { package, .. } => {
            return package::life::remove(state, timer, *package, budget);
        }
        Timer::Runner { joins, runner, .. } => {
            state.remove_timer(timer);
            runner::lose::forget_runner(state, runner, *joins)?;
        }
        Timer::Push { store, position, lane, .. } => {
            return Ok(push::attempt::come_due(state, timer, *store, *position, *lane)?.min(budget));
        }
        Timer::Resume { store, subscriber, .. } => {
            push::channels::resume(state, timer, *store, *subscriber)?;
        }
        Timer::Statuses { store, .. } => return push::retention::come_due(state, *store, budget),
        Timer::AdoptStatuses { store, .. } => push::retention::adopt(state, timer, *store)?,
        Timer::Reference { project, name, .. } => {
            reference::retention::expire(state, *project, name)?
        }
        Timer::ReferenceParts { number, .. } => {
            return reference::retention::delete_parts(state, timer, *number, budget);
        }
        Timer::Stream { number, .. } => {
            return crate::stream::life::delete_chunks(state, timer, *number, budget);
        }
        Timer::Family { family, .. } => {
            return crate::task::family::come_due(state, timer, *family, budget);
        }
        Timer::Journal { number, .. } => {
            return step::journal::delete_steps(state, timer, *number, budget);
        }
        Timer::Batch { code, .. } => crate::code::window::come_due(state, *code)?,
        Timer::Rate { code, .. } => limits::end_throttle(state, *code)?,
        Timer::Key { code, key, .. } => limits::wake_key(state, *code, key)?,
        Timer::Keys { code, .. } => return limits::review_keys(state, timer, *code, budget),
        Timer::Adopt { code, .. } => return unknown::come_due(state, timer, *code, budget),
        Timer::OwedHooks { code, .. } => {
            return crate::task::owed_hooks::come_due(state, timer, *code, budget);
        }
        Timer::FunctionHistory { project, code, .. } => {
            return history::expire_function(state, *project, *code, budget);
        }
        Timer::AdoptHistory { from, .. } => {
            return history::upgrade::come_due(state, timer, *from, budget);
        }
        Timer::Once { project, digest, .. } => {
            crate::task::once::expire(state, timer, *project, digest)
        }
        Timer::Limit { limit, .. } => limit::open::wake(state, *limit)?,
        Timer::SharedKey { limit, key, .. } => limit::shared_keys::wake(state, *limit, key)?,
        Timer::KeySettings { project, scope, .. } => {
            return limit::key_settings::delete_some(state, timer, (*project, *scope), budget);
        }
        Timer::Unpause { store, .. } => pause::come_due(state, timer, *store)?,
        Timer::Start { task, .. } => pool::aim::come_due(state, *task)?,
    }
    Ok(1)
}

fn lapse(
    state: &mut State,
    timer: &Timer,
    store: StoreId,
    position: Position,
) -> Result<(), Fault> {
    let Some(mut place) = state.place_of(store)? else {
        state.remove_timer(timer);
        return Ok(());
    };
    let row = state.message(store, position)?;
    if !matches!(row.state, MessageState::Reserved { until, .. } if until == Some(timer.due())) {
        return Err(Fault::corrupt("a reservation lapses that is none", timer.key()));
    }
    depart::time_out(state, &mut place, position, row)?;
    state.save(&mut place);
    Ok(())
}

fn end_delay(
    state: &mut State,
    timer: &Timer,
    store: StoreId,
    position: Position,
) -> Result<(), Fault> {
    let Some(mut place) = state.place_of(store)? else {
        state.remove_timer(timer);
        return Ok(());
    };
    let row = state.message(store, position)?;
    if row.state != (MessageState::Delayed { until: timer.due() }) {
        return Err(Fault::corrupt("a delay ends that is none", timer.key()));
    }
    placement::wake(state, &place.project.id, &mut place.queue, position, row)?;
    state.save(&mut place);
    Ok(())
}

fn forget_retry(state: &mut State, timer: &Timer, number: u64, key: &str) -> Result<(), Fault> {
    state.remove_timer(timer);
    let row_key = retry::key(number, key);
    let row = read(&state.rows, Table::Row, &row_key, RetryRow::decode)?
        .ok_or_else(|| Fault::corrupt("a retry key is forgotten that is not kept", &row_key))?;
    state.rows.delete(Table::Row, row_key);
    if number == retry::OF_GROUP {
        state.core.retry_keys -= 1;
        return Ok(());
    }
    match state.find_project(&row.project)? {
        Some(mut project) if project.row.number == number => {
            *row.counter(&mut project.row.usage) -= 1;
            state.save_project(&project);
        }
        Some(_) | None => {} // The project has ended; nobody counts for it any more.
    }
    Ok(())
}

/// Expires up to `budget - 1` rows of a run.
fn expire(
    state: &mut State,
    timer: &Timer,
    due: Millis,
    store: StoreId,
    first: Position,
    budget: usize,
) -> Result<usize, Fault> {
    let Some(mut place) = state.place_of(store)? else {
        state.remove_timer(timer);
        return Ok(1);
    };
    let run = expiry::find(state, timer)?
        .ok_or_else(|| Fault::corrupt("an expiry has no run", timer.key()))?;
    let from = message::key(store, run.cursor);
    let to = message::key(store, Position(run.last.0 + 1));
    let rows = state.rows.list(Table::Row, &from, &to, budget)?;
    let (is_push, mut spent, mut last) = (place.queue.row.settings.push.is_some(), 0, None);
    for (key, value) in &rows {
        if spent >= budget {
            break;
        }
        let position = Position(number_at(key, 9)?);
        // Read again where removing one has changed another of its key.
        let row = MessageRow::decode(value)?;
        let row = if row.ordering_key.is_some() { state.message(store, position)? } else { row };
        spent += if is_push { push::finish::weight(&row) } else { 1 };
        last = Some(position);
        if row.expires_at == due && row.run == first {
            expire_message(state, &mut place, position, &row)?;
        }
    }
    age::skip_removed(state, &mut place.queue)?;
    state.save(&mut place);
    let left = expiry::find(state, timer)?;
    match (last, left) {
        (Some(last), Some(run)) if spent >= budget => {
            let run = ExpiryRun { cursor: Position(last.0 + 1), ..run };
            state.put_timer(timer, run.encode());
        }
        // Only messages that are held now are left of it; they vanish when they are given back.
        (Some(_) | None, Some(_)) => state.remove_timer(timer),
        (Some(_) | None, None) => {} // It went with its last message.
    }
    Ok(spent.clamp(1, budget))
}

fn expire_message(
    state: &mut State,
    place: &mut Place,
    position: Position,
    row: &MessageRow,
) -> Result<(), Fault> {
    match row.state {
        MessageState::Ready
        | MessageState::Parked
        | MessageState::Delayed { .. }
        | MessageState::Pushing { .. } => {
            push::finish::expiring(state, place, position, row)?;
            depart::expire(state, place, position, row)
        }
        MessageState::Failed if row.is_kept() => depart::expire(state, place, position, row),
        // Nothing is lost with it: the error queue has its copy.
        MessageState::Failed => depart::remove(state, place, position, row),
        // It lives while it is held or buried.
        MessageState::Reserved { .. } | MessageState::Buried { .. } => Ok(()),
    }
}
