//! Chooses the one runner that holds each address.
//!
//! Invariant: an address moves only after its holder's lease has ended, the holder has stopped
//! declaring it, or the holder has reported a plan without it. A report of a failure is not enough,
//! because the holder may recover at any time while its plan has the address.

use core::net::Ipv4Addr;
use std::collections::BTreeSet;

use bessemer_model::egress::{AddressMoves, EgressReport, MoveStage, Provider};
use bessemer_model::limits::EGRESS_ADDRESSES_MAX;
use bessemer_model::{Rejection, RunnerId};

use crate::egress::lookup::{self, read_registry};
use crate::fault::Fault;
use crate::runner::lookup::runners;
use crate::state::State;
use crate::tables::egress::{Entry, Registry};

/// What an address's holder does with it, by its newest report.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Tenure {
    /// It has no holder, or one that cannot use it without a new plan.
    Ended,
    /// The holder reports a failure or a mismatch.
    Failing,
    Active,
}

/// Gives a runner that has just joined the assigned addresses that it offers and nobody holds, and
/// revokes those whose holder fails or hands them over to it. A drained runner leaves them to any
/// other that offers them.
pub(crate) fn elect(
    state: &mut State,
    runner: &RunnerId,
    report: &EgressReport,
    is_drained: bool,
) -> Result<(), Fault> {
    let (mut registry, mut has_changed) = (read_registry(&state.rows)?, false);
    let mut offered_by_others = None;
    for offered in report.addresses.iter().filter(|offered| offered.can_hold()) {
        let entry = registry.addresses.get_mut(&offered.public);
        let Some(entry) = entry.filter(|entry| entry.owner.is_some() && !entry.is_held_by(runner))
        else {
            continue;
        };
        let successor = successor(state, &registry.moves, entry, offered.public)?;
        if successor.is_some_and(|successor| successor != runner) {
            continue;
        }
        let has_recovered = entry.holder.as_ref() == Some(runner);
        let tenure = tenure(state, entry, offered.public)?;
        let is_free = !has_recovered && tenure == Tenure::Ended;
        if is_drained && is_free && successor.is_none() {
            if offered_by_others.is_none() {
                offered_by_others = Some(undrained_offers(state)?);
            }
            if offered_by_others.iter().any(|addresses| addresses.contains(&offered.public)) {
                continue;
            }
        }
        if has_recovered || tenure == Tenure::Ended {
            (entry.holder, entry.revoked) = (Some(runner.clone()), None);
            has_changed = true;
        } else if (tenure == Tenure::Failing || successor.is_some()) && entry.revoked.is_none() {
            entry.revoked = Some(registry.revision + 1);
            has_changed = true;
        }
    }
    if has_changed {
        registry.revision += 1;
        super::save(state, &registry);
    }
    Ok(())
}

/// The addresses that a live runner that is not draining could hold. Reads every runner.
fn undrained_offers(state: &State) -> Result<BTreeSet<Ipv4Addr>, Fault> {
    let runners = runners(&state.rows)?.into_iter();
    let live = runners.filter(|runner| !runner.lost && !runner.drained);
    let reports = live.filter_map(|runner| runner.capabilities.filter(|it| !it.stopping)?.egress);
    Ok(reports
        .flat_map(|report| report.addresses)
        .filter(|it| it.can_hold())
        .map(|it| it.public)
        .collect())
}

/// The runner that the holder is handing the address over to, while that one could hold it.
fn successor<'a>(
    state: &State,
    moves: &'a AddressMoves,
    entry: &Entry,
    address: Ipv4Addr,
) -> Result<Option<&'a RunnerId>, Fault> {
    let due = moves.by_address.get(&address).filter(|one| one.stage == MoveStage::HandingOver);
    let Some(due) = due.filter(|one| entry.holder.as_ref() == Some(&one.from)) else {
        return Ok(None);
    };
    let report = lookup::report(&state.rows, &due.to)?.unwrap_or_default();
    Ok(report.address(address).is_some_and(|it| it.can_hold()).then_some(&due.to))
}

/// Of two changes that were derived from the same version, only the first takes effect.
pub(super) fn set_moves(registry: &mut Registry, moves: AddressMoves) -> Result<(), Rejection> {
    if moves.by_address.len() > EGRESS_ADDRESSES_MAX {
        let why = format!("At most {EGRESS_ADDRESSES_MAX} egress addresses can move at once");
        return Err(Rejection::setting(why));
    }
    if moves.version > registry.moves.version {
        registry.moves = moves;
    }
    Ok(())
}

pub(super) fn tenure(state: &State, entry: &Entry, address: Ipv4Addr) -> Result<Tenure, Fault> {
    let report = entry.holder.as_ref().map(|holder| lookup::report(&state.rows, holder));
    let Some(report) = report.transpose()?.flatten() else { return Ok(Tenure::Ended) };
    Ok(match report.address(address).filter(|it| it.provider != Provider::External) {
        None => Tenure::Ended,
        Some(_) if entry.revoked.is_some_and(|revoked| report.revision >= revoked) => Tenure::Ended,
        Some(declared) if declared.can_hold() => Tenure::Active,
        Some(_) => Tenure::Failing,
    })
}
