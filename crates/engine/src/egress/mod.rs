//! Egress: who owns each address, which runner holds it, and each project's settings.
//!
//! Not here: which runner may run a project's tasks (`EgressNeed` in crate `model`).
//! Invariant: whatever changes a runner's plan raises the registry's revision.

mod addresses;
pub(crate) mod holders;
pub(crate) mod lookup;
pub(crate) mod settings;

use bessemer_model::{EgressCommand, Outcome, ProjectId};
use bessemer_seam::kv::Table;

use crate::egress::lookup::read_registry;
use crate::fault::Refusal;
use crate::state::State;
use crate::tables::egress::Registry;
use crate::tables::prefixes::row;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    command: EgressCommand,
) -> Result<Outcome, Refusal> {
    let mut registry = read_registry(&state.rows)?;
    // Moves are not part of any plan.
    registry.revision += u64::from(!matches!(command, EgressCommand::SetMoves(_)));
    match command {
        EgressCommand::Assign { owner, addresses } => {
            addresses::assign(state, &mut registry, &owner, &addresses)?;
        }
        EgressCommand::Release { addresses } => addresses::release(&mut registry, &addresses)?,
        EgressCommand::SetSource { source, replace } => {
            settings::set_source(state, &registry, project, source, replace)?;
        }
        EgressCommand::SetRules { rules } => settings::set_rules(state, &registry, project, rules)?,
        EgressCommand::Verify => registry.verify_round += 1,
        EgressCommand::SetMoves(moves) => holders::set_moves(&mut registry, moves)?,
    }
    save(state, &registry);
    crate::task::lines::wake_all(state);
    Ok(Outcome::Done)
}

fn save(state: &mut State, registry: &Registry) {
    state.rows.put(Table::Row, row::EGRESS_ADDRESSES.bytes(), registry.encode());
}
