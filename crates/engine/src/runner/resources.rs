//! Whether a runner has the memory, CPU, disk and devices that a task requests.
//!
//! Invariant: no assignment takes a runner's requests past its total. A runner that lowers its
//! total keeps its tasks.

use bessemer_model::PoolName;
use bessemer_model::work::{Capabilities, Resources};
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::pool::lookup as pool_lookup;
use crate::state::State;
use crate::tables::runner::RunnerRow;

/// What is left of a runner's total while its tasks have `requested`.
pub(crate) fn free(runner: Option<&Capabilities>, requested: &Resources) -> Resources {
    let total = Capabilities::total_of(runner);
    if mutants::on(Mutant::MemoryNotCounted) {
        return total.without(&requested.beyond_memory().iter().cloned().collect());
    }
    if mutants::on(Mutant::OnlyMemoryCounted) {
        return total.without(&Resources::memory(requested.memory_mib()));
    }
    total.without(requested)
}

/// Workers ignore requests.
pub(crate) fn admit(
    state: &State,
    runner: &RunnerRow,
    pool: &PoolName,
    wanted: &Resources,
) -> Result<bool, Fault> {
    if wanted.is_empty() || runner.worker().is_some() {
        return Ok(true);
    }
    let known = runner.capabilities.as_ref();
    Ok(wanted.fits_in(&free(known, &runner.requested))
        && wanted
            .fits_in(&Capabilities::largest_of(known, pool_lookup::limits(&state.rows, pool)?)))
}
