//! Assigns addresses to a project or a set, and releases them.
//!
//! Invariant: only these two commands change an address's owner.

use core::net::Ipv4Addr;

use bessemer_model::Rejection;
use bessemer_model::egress::{EgressOwner, check_address, check_set_name};
use bessemer_model::limits::EGRESS_ADDRESSES_MAX;

use crate::egress::holders::{Tenure, tenure};
use crate::fault::Refusal;
use crate::state::State;
use crate::tables::egress::Registry;

/// Changes only `registry`, which the caller discards after a rejection.
pub(super) fn assign(
    state: &State,
    registry: &mut Registry,
    owner: &EgressOwner,
    addresses: &[Ipv4Addr],
) -> Result<(), Refusal> {
    check_count(addresses)?;
    if let EgressOwner::Set(name) = owner {
        check_set_name(name)?;
    }
    let released = registry.addresses.iter().filter(|(_, entry)| entry.owner.is_none());
    for (address, entry) in released.map(|(key, it)| (*key, it.clone())).collect::<Vec<_>>() {
        if tenure(state, &entry, address)? == Tenure::Ended {
            registry.addresses.remove(&address);
        }
    }
    for &address in addresses {
        check_address(address)?;
        match &mut registry.addresses.entry(address).or_default().owner {
            Some(known) if known == owner => {}
            Some(other) => {
                return Err(Rejection::EgressAddressTaken { address, owner: other.clone() }.into());
            }
            free => {
                *free = Some(owner.clone());
                registry.assigned_revision = registry.revision;
            }
        }
    }
    if registry.addresses.len() > EGRESS_ADDRESSES_MAX {
        let why = format!(
            "A cluster has at most {EGRESS_ADDRESSES_MAX} egress addresses. Release some, and \
             remove them from their holders' egress_addresses"
        );
        return Err(Rejection::setting(why).into());
    }
    Ok(())
}

pub(super) fn release(registry: &mut Registry, addresses: &[Ipv4Addr]) -> Result<(), Rejection> {
    check_count(addresses)?;
    for address in addresses {
        if registry.addresses.get_mut(address).and_then(|entry| entry.owner.take()).is_some() {
            registry.assigned_revision = registry.revision;
        }
    }
    registry.addresses.retain(|_, entry| entry.owner.is_some() || entry.holder.is_some());
    Ok(())
}

fn check_count(addresses: &[Ipv4Addr]) -> Result<(), Rejection> {
    if (1..=EGRESS_ADDRESSES_MAX).contains(&addresses.len()) {
        return Ok(());
    }
    Err(Rejection::setting(format!("Give 1 to {EGRESS_ADDRESSES_MAX} egress addresses")))
}
