//! What is particular to a project's workers when they join and get tasks.
//!
//! Invariants: a worker gets only tasks of its project's functions that it has, and no other runner
//! gets those. A name never passes between a worker and another runner.

use bessemer_model::limits::CODES_MAX;
use bessemer_model::rejection::Quotum;
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::worker_version::WorkerVersion;
use bessemer_model::{ClusterVersion, Rejection, RunnerId};
use bessemer_seam::kv::Table;

use crate::code::lookup::{batch_function_id, function_id};
use crate::egress::lookup::read_project;
use crate::fault::{Fault, Refusal};
use crate::pool::restriction;
use crate::runner::join::Offer;
use crate::runner::lookup;
use crate::state::State;
use crate::tables::code::CodeRow;
use crate::tables::runner::{self, RunnerRow};

const WORKER_TOO_OLD: &str = "This project has egress settings, which this worker is too old to \
    enforce. Upgrade the bessemer program on its machine";
/// The rejection below cluster version 6.
const CANNOT_ENFORCE: &str = "This project has egress settings, which a worker cannot enforce. Run \
    its functions with `bessemer deploy`, or ask an operator to remove the settings";

/// Checks the join of any runner, whose row is `known`.
pub(super) fn check(
    state: &State,
    id: &RunnerId,
    known: Option<&RunnerRow>,
    offer: &Offer,
) -> Result<(), Refusal> {
    if known.is_some_and(|known| known.worker().is_some() != offer.worker().is_some()) {
        let why = format!("The name {id} belongs to another kind of runner. Choose another name");
        return Err(Rejection::setting(why).into());
    }
    let Some(WorkerOffer { project, functions, version, .. }) = offer.worker() else {
        return Ok(());
    };
    version.iter().try_for_each(WorkerVersion::check)?;
    let is_v6 = state.is_at_least(ClusterVersion::V6);
    let reports_egress = offer.capabilities.as_ref().is_some_and(|it| it.egress.is_some());
    let is_valid =
        id.as_worker().is_some_and(|(_, name)| *id == RunnerId::of_worker(*project, name))
            && functions.len() as u64 <= if is_v6 { 2 * CODES_MAX } else { CODES_MAX }
            && functions.is_sorted_by(|a, b| a < b)
            && offer.capabilities.as_ref().is_some_and(|it| !it.containers)
            && (is_v6 || !reports_egress);
    if !is_valid {
        return Err(Rejection::setting("The worker's name or capabilities are invalid").into());
    }
    if known.is_none() {
        let limit = state.work_usage(*project)?.limits().workers_max;
        if lookup::of_project(&state.rows, *project)?.len() as u64 >= limit {
            return Err(Rejection::OverQuota { what: Quotum::Workers, limit }.into());
        }
    }
    // A later restriction of one pool must not end the lease of a running worker.
    if known.is_none() {
        offer.pools.iter().try_for_each(|pool| restriction::check(state, *project, pool))?;
    }
    // A running worker keeps its lease, so that its tasks can finish.
    let is_exempt = is_v6 && (reports_egress || known.is_some());
    if offer.slots > 0 && !is_exempt && read_project(&state.rows, *project)?.is_some() {
        return Err(Rejection::setting(if is_v6 { WORKER_TOO_OLD } else { CANNOT_ENFORCE }).into());
    }
    Ok(())
}

/// Whether a worker's join relies on a list of functions that is not stored.
pub(super) fn lacks_functions(known: Option<&RunnerRow>, offer: &Offer) -> bool {
    let stored = known.and_then(RunnerRow::worker).map(|it| it.digest);
    offer.worker().is_some_and(|it| it.functions.is_empty() && stored != Some(it.digest))
}

/// Moves a worker's functions from its offer to their own row, which renewals do not rewrite.
pub(super) fn store_functions(state: &mut State, id: &RunnerId, offer: &mut Offer) {
    let worker = offer.capabilities.as_mut().and_then(|it| it.worker.as_mut());
    if let Some(worker) = worker.filter(|it| !it.functions.is_empty()) {
        let value = runner::encode_functions(&std::mem::take(&mut worker.functions));
        state.rows.put(Table::Row, runner::functions_key(id), value);
    }
}

/// Whether the runner is of the kind that the code package needs, and has the function.
pub(super) fn admit(
    state: &State,
    id: &RunnerId,
    runner: &RunnerRow,
    code: &CodeRow,
) -> Result<bool, Fault> {
    let Some(worker) = runner.worker() else { return Ok(!code.on_workers) };
    if !code.on_workers || worker.project != code.project {
        return Ok(false);
    }
    let hash = || Ok::<_, Fault>(function_id(&code.name));
    let function = state.function_ids.get(code.name.as_str().as_bytes(), hash)?;
    lookup::has_function(&state.rows, id, &function)
}

/// Whether the runner's code of a batch function takes a list. During a release, some workers still
/// have the function without `batch`, and get its tasks one by one.
pub(super) fn takes_batches(
    state: &State,
    id: &RunnerId,
    runner: &RunnerRow,
    code: &CodeRow,
) -> Result<bool, Fault> {
    match runner.worker() {
        Some(_) => lookup::has_function(&state.rows, id, &batch_function_id(&code.name)),
        None => Ok(true),
    }
}
