//! Which slot of its runner an attempt takes, and the counters of that slot.
//!
//! Invariants: a shared slot counts once towards its runner's slots and resources, its pool and its
//! project; it takes no more tasks while its runner, pool or project is over a limit of slots.

use bessemer_model::PoolName;
use bessemer_model::work::{Capabilities, Resources, Sharing};

use crate::fault::Fault;
use crate::pool::standing::Pools;
use crate::runner::{ahead, resources};
use crate::state::State;
use crate::tables::runner::RunnerRow;
use crate::tables::task::TaskRow;
use crate::tables::usage::WorkUsage;

/// What a task needs of a slot.
pub(super) struct Wanted<'a> {
    pub project: u64,
    pub usage: &'a WorkUsage,
    pub pool: &'a PoolName,
    pub resources: &'a Resources,
    pub sharing: Option<Sharing>,
    /// As `Assignment::slot`.
    pub only: Option<u32>,
}

pub(super) enum Slot {
    Free(Option<Sharing>),
    /// The open shared slot with this number.
    Shared(u32, Sharing),
    /// It waits in this lane of a worker, which has so many places.
    Ahead {
        lane: Option<u32>,
        places: u32,
    },
}

/// `None` if the runner has no slot for the task.
pub(super) fn choose(
    state: &State,
    pools: &mut Pools,
    runner: &RunnerRow,
    wanted: Wanted<'_>,
) -> Result<Option<Slot>, Fault> {
    let Wanted { project, usage, pool, resources, sharing, only } = wanted;
    let (threads, mut shared) = (runner.threads(), None);
    if let Some(sharing) = &sharing
        && let Some(slot) =
            runner.shared.best(sharing, threads, |slot| only.is_none_or(|n| n == slot.number))
        && runner.may_share()
        && usage.may_share()
        && pools.may_share(state, runner, project)?
    {
        shared = Some(Slot::Shared(slot.number, sharing.clone()));
        if !sharing.prefers_free(slot, threads, runner.slots.saturating_sub(runner.used())) {
            return Ok(shared);
        }
    }
    let is_free = only.is_none()
        && runner.has_room()
        && usage.has_room()
        && resources::admit(state, runner, pool, resources)?
        && pools.admit(state, runner, project)?;
    Ok(if is_free { Some(Slot::Free(sharing)) } else { shared })
}

/// Counts a task that is about to be handed out. The caller saves the runner.
pub(super) fn take(
    state: &mut State,
    pools: &mut Pools,
    runner: &mut RunnerRow,
    task: &mut TaskRow,
    slot: Slot,
) -> Result<(), Fault> {
    if runner.worker().is_some() {
        task.resources = Resources::default();
    }
    match slot {
        Slot::Ahead { lane, places } => {
            ahead::take(runner, task, lane, places);
            return Ok(());
        }
        Slot::Shared(number, sharing) => {
            let threads = runner.threads();
            task.flow.own_concurrency = runner.shared.join(number, &sharing, threads);
            task.flow.slot = Some(number);
        }
        Slot::Free(sharing) => {
            let mixes = Capabilities::mixes(runner.capabilities.as_ref());
            let (threads, now) = ((runner.threads(), mixes), state.now());
            pools.take(runner, task.project);
            runner.take(task);
            task.flow.slot = sharing
                .and_then(|it| runner.shared.open(&it, threads, task.resources.clone(), now));
            if task.flow.slot.is_some() {
                count_shared(state, task.project, 1)?;
            }
        }
    }
    runner.ahead.stalled.remove(&task.flow.slot);
    Ok(())
}

/// Uncounts a task that is about to be handed back. The caller saves the runner.
pub(crate) fn release(
    state: &mut State,
    runner: &mut RunnerRow,
    task: &TaskRow,
) -> Result<(), Fault> {
    let has_closed = leave(runner, task);
    count_closed(state, task, has_closed)
}

/// The runner's part of `release`. Returns whether the task was the last one in a shared slot.
pub(super) fn leave(runner: &mut RunnerRow, task: &TaskRow) -> bool {
    match task.flow.slot.map(|number| runner.shared.leave(number, task.flow.own_concurrency)) {
        None => runner.give_back(task.project, &task.resources),
        Some(None) => {}
        Some(Some(closed)) => {
            runner.give_back(task.project, &closed.resources);
            runner.shares_graces &= !runner.shared.0.is_empty();
            return true;
        }
    }
    false
}

/// The project's part of `release`, after `leave` has returned `has_closed`.
pub(super) fn count_closed(
    state: &mut State,
    task: &TaskRow,
    has_closed: bool,
) -> Result<(), Fault> {
    if has_closed { count_shared(state, task.project, -1) } else { Ok(()) }
}

fn count_shared(state: &mut State, project: u64, change: i64) -> Result<(), Fault> {
    let mut usage = state.work_usage(project)?;
    usage.shared_slots = usage.shared_slots.checked_add_signed(change).expect("it was counted");
    state.save_work_usage(project, usage);
    Ok(())
}
