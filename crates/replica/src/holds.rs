//! What nodes tell each other of floods: one that gets through at any node is in the way at all.
//!
//! Not here: what a flood is, and which rate is asked for (`neighbors.rs`).
//! Invariants: a node tells the rate that its own neighbors need, never one that it has heard; what is not said again ends after
//!   `HOLD_LIFE`; nothing waits for an answer.
//! Source: decision 0026.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::{NodeId, ProjectId};

use crate::event::unless;
use crate::link::timed_call;
use crate::shared::Shared;
use crate::watch::peers;
use crate::wire::Message;
use crate::world::World;

/// A hold is told again after so long.
pub(crate) const TELL_EVERY: Duration = Duration::from_millis(100);
/// And holds for so long: one may be lost.
pub(crate) const HOLD_LIFE: Duration = Duration::from_millis(300);
/// The most that it names. Each node finds the others by itself, where they have a neighbor.
pub(crate) const HOLD_FLOODS_MAX: usize = 64;

/// What a node asks of the others for the sake of its neighbors.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hold {
    /// What each flood may send at each node, in bytes a second.
    pub per_s: u64,
    /// Those that it holds back itself; maybe none.
    pub floods: Vec<ProjectId>,
}

/// The last hold of each other node, and when it ends.
#[derive(Default)]
pub(crate) struct Heard(BTreeMap<NodeId, (Hold, Duration)>);

impl Heard {
    pub fn note(&mut self, from: NodeId, hold: Hold, now: Duration) {
        self.0.retain(|_, (_, until)| now < *until);
        self.0.insert(from, (hold, now + HOLD_LIFE));
    }

    /// The lowest rate that is asked for; `None` where none is.
    pub fn per_s(&self, now: Duration) -> Option<u64> {
        self.holds(now).map(|hold| hold.per_s).min()
    }

    pub fn names(&self, project: &ProjectId, now: Duration) -> bool {
        self.holds(now).any(|hold| hold.floods.contains(project))
    }

    fn holds(&self, now: Duration) -> impl Iterator<Item = &Hold> {
        self.0.values().filter(move |(_, until)| now < *until).map(|(hold, _)| hold)
    }
}

/// Tells the other nodes of this one's hold, if that is due.
pub(crate) fn tell<W: World>(shared: &Arc<Shared<W>>) {
    let Some(hold) = shared.proposer.hold_to_tell(shared.runtime.elapsed()) else { return };
    for (peer, address) in peers(shared) {
        let (own, message) = (shared.clone(), Message::Hold(hold.clone()));
        shared.tasks.spawn(async move {
            let told = timed_call(&own, &own.holds_pool, peer, &address, &message, HOLD_LIFE);
            if let Some(Err(error)) = unless(&own.stop, told).await {
                tracing::debug!(%peer, %error, "a peer was not told of floods");
            }
        });
    }
}
