//! Whether a runner has the memory that a task declares.
//!
//! Invariant: no assignment takes a runner's declared memory past its total. A runner that lowers
//! its total keeps its tasks.

use bessemer_model::PoolName;
use bessemer_model::work::RunnerMemory;
use bessemer_seam::mutants::{self, Mutant};

use crate::fault::Fault;
use crate::pool::lookup as pool_lookup;
use crate::state::State;
use crate::tables::runner::RunnerRow;

/// `mib` is 0 for a task that declares none. Workers ignore it.
pub(crate) fn admit(
    state: &State,
    runner: &RunnerRow,
    pool: &PoolName,
    mib: u32,
) -> Result<bool, Fault> {
    if mib == 0 || runner.worker().is_some() {
        return Ok(true);
    }
    let memory = RunnerMemory::of(runner.capabilities.as_ref());
    let used = if mutants::on(Mutant::MemoryNotCounted) { 0 } else { runner.memory_used_mib };
    Ok(mib <= memory.total_mib.saturating_sub(used)
        && mib <= memory.largest_mib(pool_lookup::limits(&state.rows, pool)?.memory_mib))
}
