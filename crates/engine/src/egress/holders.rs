//! Chooses the one runner that holds each address.
//!
//! Invariant: an address moves only after its holder's lease has ended, or the holder has reported
//! that it stopped using the address.

use core::net::Ipv4Addr;

use bessemer_model::RunnerId;
use bessemer_model::egress::{AddressReport, AddressState, EgressReport, Provider};

use crate::fault::Fault;
use crate::read_egress::read_registry;
use crate::state::State;

/// Gives a runner that has just joined the assigned addresses that it offers and nobody holds.
pub(crate) fn elect(
    state: &mut State,
    runner: &RunnerId,
    report: &EgressReport,
) -> Result<(), Fault> {
    let (mut registry, mut has_changed) = (read_registry(&state.rows)?, false);
    for offered in &report.addresses {
        let Some(entry) = registry.addresses.get_mut(&offered.public) else { continue };
        if entry.owner.is_some()
            && entry.holder.as_ref() != Some(runner)
            && can_hold(offered)
            && has_given_up(state, entry.holder.as_ref(), offered.public)?
        {
            entry.holder = Some(runner.clone());
            has_changed = true;
        }
    }
    if has_changed {
        registry.revision += 1;
        super::save(state, &registry);
    }
    Ok(())
}

fn can_hold(report: &AddressReport) -> bool {
    report.provider != Provider::External
        && !matches!(report.state, AddressState::Mismatch | AddressState::Failed)
}

pub(super) fn has_given_up(
    state: &State,
    holder: Option<&RunnerId>,
    address: Ipv4Addr,
) -> Result<bool, Fault> {
    let row = holder.map(|holder| state.find_runner(holder)).transpose()?.flatten();
    let report = row.filter(|row| !row.lost).and_then(|row| row.capabilities?.egress);
    Ok(!report.is_some_and(|report| report.address(address).is_some_and(can_hold)))
}
