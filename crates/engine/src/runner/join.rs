//! Join: a runner offers its slots, and so says that it lives. One that was lost, or that has started
//! anew, comes back in a new incarnation; one that leaves does so without slots.
//!
//! Invariants: a runner that was not lost keeps its tasks, whatever it offers now; the newest start has joined
//!   last, whatever comes late of those before.

use bessemer_model::limits::{
    INSTANCE_CONCURRENCY_MAX, RUNNER_ID_BYTES_MAX, RUNNER_POOLS_MAX, RUNNER_SLOTS_MAX,
    RUNNER_STACKS_MAX, STACK_NAME_BYTES_MAX, WORKER_POOLS_MAX,
};
use bessemer_model::rejection::{Counted, Named};
use bessemer_model::work::grace::check_grace;
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::{Capabilities, LostReason};
use bessemer_model::{ClusterVersion, Effect, Millis, PoolName, Rejection, RunnerId, WorkOutcome};

use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::check_pool;
use crate::egress::holders;
use crate::fault::{Fault, Refusal};
use crate::queue::check_length;
use crate::runner::{lose, version, worker};
use crate::state::State;
use crate::tables::runner::RunnerRow;

/// What a start of a runner offers.
pub(crate) struct Offer {
    pub boot: u64,
    pub slots: u32,
    pub pools: Vec<PoolName>,
    pub capabilities: Option<Capabilities>,
}

impl Offer {
    pub fn worker(&self) -> Option<&WorkerOffer> {
        self.capabilities.as_ref()?.worker.as_deref()
    }
}

pub(crate) fn apply(
    state: &mut State,
    runner: &RunnerId,
    seen: u64,
    offer: Offer,
) -> Result<WorkOutcome, Refusal> {
    let known = check(state, runner, &offer)?;
    if known.as_ref().is_some_and(|known| is_late(known, seen, &offer))
        || worker::lacks_functions(known.as_ref(), &offer)
    {
        return Ok(WorkOutcome::RunnerJoined { incarnation: None });
    }
    let row = change(state, runner, known, offer)?;
    Ok(tell(&row))
}

/// Whether another start has joined since this was asked.
fn is_late(known: &RunnerRow, seen: u64, offer: &Offer) -> bool {
    known.boot != offer.boot && known.boot != seen && !mutants::on(Mutant::LateJoinReplaces)
}

fn check(state: &State, runner: &RunnerId, offer: &Offer) -> Result<Option<RunnerRow>, Refusal> {
    let Offer { slots, pools, capabilities, .. } = offer;
    let stacks = capabilities.as_ref().map_or(&[][..], |capabilities| &capabilities.stacks);
    let name = offer.worker().and(runner.as_worker()).map_or(runner.as_str(), |(_, name)| name);
    check_length(Named::RunnerId, name, RUNNER_ID_BYTES_MAX)?;
    let has_more =
        offer.worker().is_some() && state.is_at_least(bessemer_model::ClusterVersion::V6);
    let pools_max = if has_more { WORKER_POOLS_MAX } else { RUNNER_POOLS_MAX };
    for (what, count, count_min, count_max) in [
        (Counted::Slots, u64::from(*slots), 0, u64::from(RUNNER_SLOTS_MAX)),
        (Counted::Pools, pools.len() as u64, 1, pools_max as u64),
        (Counted::Stacks, stacks.len() as u64, 0, RUNNER_STACKS_MAX as u64),
    ] {
        if !(count_min..=count_max).contains(&count) {
            return Err(Rejection::CountOutOfRange { what, count, count_max }.into());
        }
    }
    pools.iter().try_for_each(check_pool)?;
    stacks.iter().try_for_each(|stack| check_length(Named::Stack, stack, STACK_NAME_BYTES_MAX))?;
    let egress = capabilities.as_ref().and_then(|capabilities| capabilities.egress.as_ref());
    if egress.is_some_and(|report| *report != report.clone().bounded()) {
        return Err(
            Rejection::setting("The egress report is unordered or too large".to_owned()).into()
        );
    }
    if capabilities.as_ref().is_some_and(|capabilities| !capabilities.has_valid_version()) {
        return Err(Rejection::setting("The runner's version is invalid".to_owned()).into());
    }
    if capabilities.as_ref().is_some_and(|known| !known.has_bounded_resources()) {
        return Err(Rejection::setting("The runner's devices or volumes exceed a limit").into());
    }
    if capabilities.as_ref().is_some_and(|known| known.threads > INSTANCE_CONCURRENCY_MAX) {
        let why = format!("A worker's process has at most {INSTANCE_CONCURRENCY_MAX} threads");
        return Err(Rejection::setting(why).into());
    }
    if let Some(graces) = capabilities.as_ref().and_then(|known| known.graces) {
        check_grace(graces.rerun.max(graces.at_most_once))?;
    }
    capabilities.as_ref().and_then(|it| it.grace_request?.grace).map_or(Ok(()), check_grace)?;
    let known = state.find_runner(runner)?;
    worker::check(state, runner, known.as_ref(), offer)?;
    Ok(known)
}

fn change(
    state: &mut State,
    runner: &RunnerId,
    known: Option<RunnerRow>,
    mut offer: Offer,
) -> Result<RunnerRow, Fault> {
    worker::store_functions(state, runner, &mut offer);
    let is_paused = version::record(state, runner, &mut offer)?;
    let restarted = |row: &RunnerRow| {
        row.boot != offer.boot && row.is_present() && !mutants::on(Mutant::BootNotCompared)
    };
    let known = match known {
        Some(row) if restarted(&row) => {
            let reason = match offer.capabilities.as_ref().is_some_and(|it| it.stopping) {
                true => LostReason::PlannedStop,
                false => LostReason::RunnerRestarted,
            };
            lose::change(state, runner, row, reason)?
        }
        Some(row) => row,
        None => lose::take_departed(state, runner)?.unwrap_or_default(),
    };
    let Offer { boot, slots, pools, mut capabilities } = offer;
    let request = capabilities.as_mut().and_then(|it| it.grace_request.as_mut());
    let clock = request.map_or(Millis::ZERO, |request| std::mem::take(&mut request.clock));
    // A delayed join must not take back what a later one has granted.
    let renewed_at = if boot == known.boot { known.renewed_at.max(clock) } else { clock };
    // A pause does not outlast the worker's change to no version.
    let drained = is_paused.unwrap_or(known.drained && known.version().is_none());
    let is_news = known.lost
        || known.drained != drained
        || known.slots != slots
        || known.pools != pools
        || known.capabilities != capabilities;
    let (incarnation, joins) = (known.incarnation + u64::from(known.lost), known.joins + 1);
    let joined_at = state.is_at_least(ClusterVersion::V2).then(|| state.now());
    let row = RunnerRow {
        incarnation,
        lost: false,
        boot,
        joins,
        slots,
        pools,
        capabilities,
        drained,
        joined_at,
        grace: None,
        renewed_at,
        ..known
    };
    state.save_runner(runner, row.clone());
    // A worker only uses the address that it reports, and must never be elected as its holder.
    let machine = row.capabilities.as_ref().filter(|known| known.worker.is_none());
    if let Some(report) = machine.and_then(|known| known.egress.as_ref()) {
        holders::elect(state, runner, report, row.drained || row.is_stopping())?;
    }
    if is_news && row.has_vacancy() {
        state.effects.add(Effect::TasksWaiting);
    }
    Ok(row)
}

fn tell(row: &RunnerRow) -> WorkOutcome {
    WorkOutcome::RunnerJoined { incarnation: Some(row.incarnation) }
}
