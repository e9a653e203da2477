//! Detects that this replica's state differs from the cluster's, and takes the node out of service.
//!
//! There are two kinds of evidence: a leader's log that contradicts an applied entry, and a majority
//! with another hash chain at the same index.
//! Invariants: a node only ever stops itself; a peer that is down or without a sample is
//! no evidence; a contradicting entry or snapshot never reaches openraft, which takes any entry at a
//! committed index for a match.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::{LogIndex, NodeId};
use bessemer_seam::health::STATES_DIFFER;
use futures_util::future::join_all;

use crate::applied::chains::ChainSample;
use crate::cluster::watch::{membership_of, peers};
use crate::event::{lock, unless};
use crate::net::link::call;
use crate::net::peers::quarantine;
use crate::net::wire::Message;
use crate::raft::codec::log_index;
use crate::raft::types::{LogId, Vote};
use crate::shared::Shared;
use crate::world::World;

const COMPARE_INTERVAL: Duration = Duration::from_secs(2);

/// The results of comparing hash chains.
#[derive(Default)]
pub(crate) struct Comparisons {
    /// Samples compared since the start.
    pub count: AtomicU64,
    /// The members whose last comparable sample differed, with the index of the first that did.
    differing: Mutex<BTreeMap<NodeId, LogIndex>>,
}

impl Comparisons {
    pub fn warnings(&self) -> Vec<String> {
        lock(&self.differing).iter().map(|(peer, index)| warning(*peer, *index)).collect()
    }
}

fn warning(peer: NodeId, index: LogIndex) -> String {
    format!(
        "node {peer} {STATES_DIFFER} at log index {index}; see docs/operate/recovery.md#a-diverged-node"
    )
}

/// Whether no log has both entries: leaders never decrease along a log.
fn contradicts(entry: &LogId, applied: &LogId) -> bool {
    entry.index <= applied.index && entry.leader_id > applied.leader_id
}

/// Refuses a request of the leader with `vote` if one of `ids`, which are of its log, contradicts
/// what this node has applied. `commit` is an entry that the leader knows to be committed.
pub(crate) fn check_leader<W: World>(
    shared: &Arc<Shared<W>>,
    vote: &Vote,
    commit: Option<LogId>,
    ids: impl IntoIterator<Item = LogId>,
) -> io::Result<()> {
    let Some(applied) = shared.progress.get().id else { return Ok(()) };
    let Some(entry) = commit.into_iter().chain(ids).find(|id| contradicts(id, &applied)) else {
        return Ok(());
    };
    let evidence = format!(
        "leader {} has entry {} of term {}, but this node applied entry {} of term {}",
        vote.leader_id.node_id,
        log_index(entry.index),
        entry.leader_id.term,
        log_index(applied.index),
        applied.leader_id.term,
    );
    // A deposed leader may have such entries, but a quorum never accepted one of its own.
    if commit.is_some_and(|commit| commit.leader_id == vote.leader_id) {
        quarantine(shared, &evidence);
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, evidence))
}

/// Compares hash chains with all members, as long as the replica runs.
pub(crate) async fn run<W: World>(shared: Arc<Shared<W>>) {
    let rounds = async {
        loop {
            shared.runtime.sleep(COMPARE_INTERVAL).await;
            // Peers that are behind respond at different indexes, so ask again at a common one.
            for index in compare(&shared, shared.progress.get().index).await {
                compare(&shared, index).await;
            }
        }
    };
    unless::<()>(&shared.stop, rounds).await;
}

/// Asks all members for their chain at `index`. Returns the lower indexes at which one differed.
async fn compare<W: World>(shared: &Arc<Shared<W>>, index: LogIndex) -> BTreeSet<LogIndex> {
    let members = peers(shared);
    let requests: Vec<_> =
        members.iter().map(|(peer, address)| sample_of(shared, *peer, address, index)).collect();
    let samples = join_all(requests).await;
    let mut differing = lock(&shared.comparisons.differing);
    differing.retain(|peer, _| members.iter().any(|(member, _)| member == peer));
    let mut others = BTreeMap::new();
    for (peer, theirs, is_equal) in samples.into_iter().flatten() {
        shared.comparisons.count.fetch_add(1, Ordering::Relaxed);
        if is_equal {
            differing.remove(&peer);
            continue;
        }
        differing.entry(peer).or_insert_with(|| {
            tracing::error!(group = %shared.options.group, "{}", warning(peer, theirs.index));
            theirs.index
        });
        others.insert(peer.0, theirs);
    }
    drop(differing);
    if let Some(agreed) =
        of_majority(membership_of(shared).membership().get_joint_config(), &others)
    {
        quarantine(shared, &format!("a majority has another hash chain at index {}", agreed.index));
    }
    others.values().map(|sample| sample.index).filter(|at| *at < index).collect()
}

/// The peer's sample at or below `index`, and whether it equals this node's.
async fn sample_of<W: World>(
    shared: &Arc<Shared<W>>,
    peer: NodeId,
    address: &str,
    index: LogIndex,
) -> Option<(NodeId, ChainSample, bool)> {
    let contact = shared.directory.contact(peer)?;
    let age = shared.runtime.elapsed().saturating_sub(contact.at);
    if age > super::health::timeout(&shared.options) {
        return None;
    }
    let limit = Duration::from_millis(shared.options.call_timeout_ms);
    let response = call(shared, peer, address, &Message::ChainRequest { index }, limit).await;
    let Ok(Message::Chain(Some(theirs))) = response else { return None };
    let own = lock(&shared.book).chains.up_to(theirs.index)?;
    (own.index == theirs.index).then_some((peer, theirs, own == theirs))
}

/// The sample that a majority of every set of voters has sent.
fn of_majority(
    voter_sets: &[BTreeSet<u64>],
    samples: &BTreeMap<u64, ChainSample>,
) -> Option<ChainSample> {
    samples.values().copied().find(|sample| {
        let has_majority = |voters: &BTreeSet<u64>| {
            voters.iter().filter(|id| samples.get(id) == Some(sample)).count() > voters.len() / 2
        };
        !voter_sets.is_empty() && voter_sets.iter().all(has_majority)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_voters_that_agree_at_one_index_are_a_majority() {
        let agree = |sets: &[[u64; 3]], sent: &[(u64, u64, u64)]| {
            let sets: Vec<_> = sets.iter().copied().map(BTreeSet::from).collect();
            let sample = |&(id, at, hash)| (id, ChainSample { index: LogIndex(at), hash });
            of_majority(&sets, &sent.iter().map(sample).collect()).is_some()
        };
        assert!(agree(&[[1, 2, 3]], &[(2, 9, 7), (3, 9, 7)]));
        assert!(!agree(&[[1, 2, 3]], &[(2, 9, 7)]), "one is down");
        assert!(!agree(&[[1, 2, 3]], &[(2, 9, 7), (3, 9, 8)]), "all three differ");
        assert!(!agree(&[[1, 2, 3]], &[(2, 9, 7), (3, 8, 7)]), "one is behind");
        assert!(!agree(&[[1, 2, 3]], &[(2, 9, 7), (4, 9, 7)]), "one is a learner");
        assert!(!agree(&[[1, 2, 3], [1, 2, 4]], &[(2, 9, 7), (3, 9, 7)]), "a joint membership");
        assert!(!agree(&[], &[(2, 9, 7)]));
    }
}
