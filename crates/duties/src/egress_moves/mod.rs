//! While this node leads group 0, it starts and advances moves of egress addresses, and copies
//! them to the other groups.
//!
//! Not here: revoking an address and electing its next holder (crate `engine`).
//! Invariant: a move advances only when every group has it and shows none of its tasks on the
//! holder. Stale reads are safe: such a group assigns no more of them until group 0 has a newer
//! version, and then the proposal has no effect. Only a move from a broken path waits for nothing.

mod situation;
mod stages;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::Fault;
use bessemer_model::egress::AddressMoves;
use bessemer_model::{Command, EgressCommand, ProjectId, Request};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::runtime::SharedRuntime;
use futures_util::future::{Either, join_all, select};

pub use self::situation::Situation;
use self::stages::Stages;
use crate::PATIENCE;

const PERIOD: Duration = Duration::from_millis(500);
/// The pause after a proposal, which often allows the next step.
const STEP_PAUSE: Duration = Duration::from_millis(100);

/// Runs for as long as the node does. `groups` are all of them, in order.
pub async fn move_addresses(groups: Vec<Arc<dyn Consensus>>, runtime: SharedRuntime) {
    let mut effects = groups[0].effects(|_| false);
    let (mut stages, mut pause) = (Stages::default(), PERIOD);
    loop {
        if let Either::Left((None, _)) = select(effects.next(), runtime.sleep(pause)).await {
            return;
        }
        // A state that cannot be read stops the node.
        let Ok(changes) = changes(&groups, &mut stages, runtime.elapsed()) else { return };
        pause = if changes.is_empty() { PERIOD } else { STEP_PAUSE };
        let mut proposals = Vec::new();
        for (group, moves) in changes {
            let command = Command::Egress(EgressCommand::SetMoves(moves));
            let request =
                Request { project: ProjectId::new(""), retry: None, origin: None, command };
            proposals.push(groups[group].propose(request, PATIENCE));
        }
        // The next round repeats what has failed.
        join_all(proposals).await;
    }
}

fn changes(
    groups: &[Arc<dyn Consensus>],
    stages: &mut Stages,
    now: Duration,
) -> Result<Vec<(usize, AddressMoves)>, Fault> {
    let status = groups[0].status();
    if status.leader != Some(status.me) {
        *stages = Stages::default();
        return Ok(Vec::new());
    }
    Ok(stages.changes(&Situation::read(groups, None)?, now))
}
