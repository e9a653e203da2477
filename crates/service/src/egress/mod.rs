//! Egress: assigns addresses, sets destination rules, shows their state and verifies them.
//!
//! Not here: choosing holders (crate `engine`), and enforcement on a machine (crate `egress`).
//! Invariant: a project's token learns nothing about another project.

mod apply;
mod change;
mod hints;
mod moves;
mod snapshot;
mod tunnels;
mod verify;
mod views;
mod workers;

pub use apply::EgressChanged;
pub use change::{AssignEgress, ReleaseEgress};
pub use moves::{EgressMoved, MoveEgress};
pub(crate) use snapshot::assigned_addresses;
pub use snapshot::{EgressAddressView, EgressStatus};
pub use tunnels::{TunnelHolder, TunnelProject};
pub use verify::EgressCheck;
pub use views::{ClusterEgress, EgressProblem, EgressProjectSummary, EgressSetView, ProjectEgress};
pub use workers::EgressWorker;
pub(crate) use workers::blocked_workers;

/// The first few of `items`, for a sentence.
fn listed<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    const SHOWN_MAX: usize = 8;
    let mut items = items.into_iter();
    let shown: Vec<String> = items.by_ref().take(SHOWN_MAX).map(|item| item.to_string()).collect();
    match items.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
