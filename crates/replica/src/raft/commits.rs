//! On the leader: which followers must learn of a commit at once.
//!
//! The others learn of it with the next entry or heartbeat, which saves a message and a wake-up.
//! Not here: sending (`session.rs`).
//! Invariant: a commit is withheld from a follower only if its entries just consume messages or
//! save steps, have no effects, came through other nodes, and no read of that follower needs them.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bessemer_engine::{PartResult, PartTold, Told};
use bessemer_model::work::step::StepKind;
use bessemer_model::{LaneSeq, LogIndex, NodeId, Outcome, WorkOutcome};

use crate::event::{Event, lock};

#[derive(Default)]
pub(crate) struct Commits {
    state: Mutex<State>,
    /// Notified when a follower needs a later entry than before.
    changed: Event,
}

#[derive(Default)]
struct State {
    /// The newest entry that something may wait for on any node.
    needed_by_all: LogIndex,
    followers: BTreeMap<NodeId, Follower>,
}

#[derive(Default)]
struct Follower {
    /// The newest entry that one of its requests or reads waits for.
    needed: LogIndex,
    /// Its newest batch, until that is applied here. Any commit may be of that batch.
    in_flight: Option<LaneSeq>,
}

impl Commits {
    /// Records a batch that a follower has sent.
    pub fn forwarded(&self, batch: LaneSeq) {
        lock(&self.state).followers.entry(batch.node).or_default().in_flight = Some(batch);
    }

    /// Records that a read on `node` waits for the entry at `index`.
    pub fn read(&self, node: NodeId, index: LogIndex) {
        let mut state = lock(&self.state);
        let follower = state.followers.entry(node).or_default();
        follower.needed = follower.needed.max(index);
        drop(state);
        self.changed.notify();
    }

    /// Records an applied entry. `told` is `None` for one of Raft's own.
    pub fn applied(&self, index: LogIndex, told: Option<&Told>) {
        let mut state = lock(&self.state);
        for batch in told.iter().flat_map(|told| &told.parts).filter_map(|part| part.lane) {
            if let Some(follower) = state.followers.get_mut(&batch.node) {
                follower.needed = follower.needed.max(index);
                follower.in_flight.take_if(|newest| *newest == batch);
            }
        }
        if !told.is_some_and(|told| told.effects.is_empty() && told.parts.iter().all(may_withhold))
        {
            state.needed_by_all = index;
            drop(state);
            self.changed.notify();
        }
    }

    /// Completes when `node` may be waiting for a commit after `known`. Cancel-safe.
    pub async fn needed(&self, node: NodeId, known: LogIndex) {
        loop {
            let changed = self.changed.listen();
            if self.is_needed(node, known) {
                return;
            }
            changed.await;
        }
    }

    fn is_needed(&self, node: NodeId, known: LogIndex) -> bool {
        let state = lock(&self.state);
        let waits = |follower: &Follower| follower.in_flight.is_some() || follower.needed > known;
        state.needed_by_all > known || state.followers.get(&node).is_some_and(waits)
    }
}

/// Other changes, such as to tokens or settings, have no effect but are read from the local state.
fn may_withhold(part: &PartTold) -> bool {
    let PartResult::Fresh(results) = &part.result else { return false };
    results.iter().all(|result| match result {
        Ok(Outcome::Work(WorkOutcome::Step { step, .. })) => step.kind == StepKind::Step,
        _ => matches!(
            result,
            Ok(Outcome::Reserved { .. }
                | Outcome::Deleted { .. }
                | Outcome::Touched { .. }
                | Outcome::Extended)
        ),
    })
}
