//! Whether a runner may take a task of a project that has egress settings.
//!
//! Invariant: such a task is assigned only to a runner that has reported to enforce those settings.

use core::net::Ipv4Addr;

use bessemer_model::RunnerId;
use bessemer_model::egress::Unsuitable;

use crate::egress::lookup as egress_lookup;
use crate::fault::Fault;
use crate::state::State;
use crate::tables::runner::RunnerRow;

/// The address that the attempt would leave from, if it is not the host's.
pub(crate) fn admit(
    state: &State,
    id: &RunnerId,
    runner: &RunnerRow,
    project: u64,
) -> Result<Result<Option<Ipv4Addr>, Unsuitable>, Fault> {
    let settings = egress_lookup::project(&state.rows, project)?;
    Ok(settings.map_or(Ok(None), |settings| settings.admit(id, runner.capabilities.as_ref())))
}
