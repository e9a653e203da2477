//! Changes of the membership: learner first, then joint consensus.
//!
//! Not here: the protocol (openraft), authorization.
//! Invariants: one change at a time; a node id is never used twice; the last voter stays; a change
//! that a lost leader left half-way is finished by the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::consensus::{MembershipChange, MembershipError};
use openraft::ChangeMembers;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};

use crate::cluster::probes::check;
use crate::cluster::versions::{check_joining, confirm_joining};
use crate::cluster::watch::{membership_of, metrics_of, voters};
use crate::event::unless;
use crate::net::link::call;
use crate::net::wire::Message;
use crate::raft::types::{Membership, PeerNode, Types};
use crate::shared::Shared;
use crate::world::World;

/// How often progress of a learner or of a transfer is looked at.
const LOOK_MS: u64 = 20;
/// How often is looked for a change that was left half-way.
const FINISH_MS: u64 = 1_000;
/// A learner this many entries behind the newest has caught up: the rest comes while it votes.
const CAUGHT_UP_ENTRIES: u64 = 100;

/// Makes `change`; the caller bounds the time. Cancelling leaves it where it is: it may finish.
/// `groups`: all of this node, of which the others follow the first (`follow.rs`).
pub(crate) async fn change<W: World>(
    shared: &Arc<Shared<W>>,
    groups: &[Arc<Shared<W>>],
    change: MembershipChange,
) -> Result<(), MembershipError> {
    if !shared.role.leading() {
        return match (change, shared.role.get().leader) {
            (MembershipChange::Transfer { to }, Some(leader)) if leader != shared.options.node => {
                relay_transfer(shared, leader, to).await
            }
            (_, leader) => Err(MembershipError::NotLeader { leader }),
        };
    }
    let Some(_guard) = shared.changing.begin() else { return Err(MembershipError::InProgress) };
    if groups.iter().any(|group| must_wait(&change, &voters(group), &voters(shared))) {
        return Err(MembershipError::InProgress);
    }
    match change {
        MembershipChange::Join { node, peer_address, http_address } => {
            learn(shared, node, PeerNode { peer_address, http_address }).await?;
            let voters = BTreeMap::from([(node.0, ())]).into_keys().collect();
            write(shared, ChangeMembers::AddVoterIds(voters), false).await
        }
        MembershipChange::Leave { node } => leave(shared, node).await,
        MembershipChange::Replace { old, new, peer_address, http_address } => {
            replace(shared, old, new, PeerNode { peer_address, http_address }).await
        }
        MembershipChange::SetAddress { node, peer_address, http_address } => {
            set_address(shared, node, peer_address, http_address).await
        }
        MembershipChange::Transfer { to } => transfer(shared, to).await,
    }
}

/// Whether a group with the voters `theirs` has to follow the first, with its `own`, before `change`. They
/// follow one change at a time: after several, none of their voters might be left here, and nobody could tell
/// them whom to follow. Who goes before they took it in takes nobody from them: it may be dead. A node that is in
/// none of theirs, and knows nobody there, waits.
fn must_wait(change: &MembershipChange, theirs: &[NodeId], own: &[NodeId]) -> bool {
    match change {
        MembershipChange::Transfer { .. } | MembershipChange::SetAddress { .. } => false,
        MembershipChange::Join { .. } => theirs != own,
        MembershipChange::Leave { node: goes } | MembershipChange::Replace { old: goes, .. } => {
            theirs != own && (theirs.is_empty() || theirs.contains(goes))
        }
    }
}

/// Changes no quorum. A wrong address cannot split the cluster, because the handshake checks the id
/// of whoever answers; it would only cut the member off, so it is checked first.
async fn set_address<W: World>(
    shared: &Arc<Shared<W>>,
    node: NodeId,
    peer_address: Option<String>,
    http_address: Option<String>,
) -> Result<(), MembershipError> {
    let old = membership_of(shared).get_node(&node.0).cloned();
    let old = old.ok_or(MembershipError::UnknownNode { node })?;
    if let Some(address) = peer_address.as_ref().filter(|address| **address != old.peer_address) {
        let is_confirmed = if node == shared.options.node {
            shared.options.peer_address.as_ref().is_none_or(|own| own.matches(address))
        } else {
            check(shared, node, address).await.cluster_version_max.is_some()
        };
        if !is_confirmed {
            return Err(MembershipError::AddressUnconfirmed { node });
        }
    }
    // Written even if nothing differs: an earlier try may not be committed yet.
    let at = PeerNode {
        peer_address: peer_address.unwrap_or(old.peer_address),
        http_address: http_address.unwrap_or(old.http_address),
    };
    write(shared, ChangeMembers::SetNodes(BTreeMap::from([(node.0, at)])), true).await
}

async fn replace<W: World>(
    shared: &Arc<Shared<W>>,
    old: NodeId,
    new: NodeId,
    at: PeerNode,
) -> Result<(), MembershipError> {
    known(shared, old)?;
    let membership = membership_of(shared);
    let mut voters: Vec<u64> = membership.voter_ids().collect();
    let old_votes = voters.contains(&old.0);
    // An earlier try may have ended between the two changes that a learner takes.
    let half_way = voters.contains(&new.0) && membership.get_node(&new.0) == Some(&at);
    if old_votes || !half_way {
        learn(shared, new, at).await?;
        voters = membership_of(shared).voter_ids().collect();
        voters.retain(|voter| *voter != old.0);
        voters.push(new.0);
        let voters = ChangeMembers::ReplaceAllVoters(voters.into_iter().collect());
        write(shared, voters, false).await?;
    }
    // A voter that is one no more is gone; a node that never became one is a learner still.
    if old_votes { Ok(()) } else { leave(shared, old).await }
}

/// Finishes what a lost leader, or a caller that gave up, left between the two steps of a change:
/// until then both the old and the new voters have to agree.
pub(crate) async fn finish_changes<W: World>(shared: Arc<Shared<W>>) {
    let pause = Duration::from_millis(FINISH_MS);
    while unless(&shared.stop, shared.runtime.sleep(pause)).await.is_some() {
        let half_way = membership_of(&shared).membership().get_joint_config().len() > 1;
        if !half_way || !shared.role.leading() {
            continue;
        }
        let Some(_guard) = shared.changing.begin() else { continue };
        let nobody = ChangeMembers::AddVoterIds(BTreeSet::new());
        let finished = shared.raft().change_membership(nobody, false);
        if unless(&shared.stop, finished).await.is_none() {
            return;
        }
    }
}

fn known<W: World>(shared: &Shared<W>, node: NodeId) -> Result<(), MembershipError> {
    match membership_of(shared).get_node(&node.0) {
        Some(_) => Ok(()),
        None => Err(MembershipError::UnknownNode { node }),
    }
}

/// Adds `node` as a learner and waits until it has caught up. Refuses a node that does not support
/// the cluster version.
async fn learn<W: World>(
    shared: &Arc<Shared<W>>,
    node: NodeId,
    at: PeerNode,
) -> Result<(), MembershipError> {
    let membership = membership_of(shared);
    let is_voter = membership.voter_ids().any(|voter| voter == node.0);
    let is_learner = !is_voter && membership.get_node(&node.0) == Some(&at);
    // A learner at this very address is an earlier try that was not finished.
    if !is_learner {
        if membership.get_node(&node.0).is_some_and(|known| *known != at) {
            return Err(MembershipError::AddressDiffers { node });
        }
        if node == NodeId(0)
            || membership.get_node(&node.0).is_some()
            || shared.peers.was_member(node)
        {
            return Err(MembershipError::NodeExists { node });
        }
        // A node that is not running yet is checked as a learner.
        let asked_at = shared.runtime.elapsed();
        check_joining(shared, node, &at.peer_address).await?;
        if shared.addresses.is_mismatched(node, &at.peer_address, asked_at) {
            return Err(MembershipError::WrongNode { node });
        }
        let nodes = BTreeMap::from([(node.0, at.clone())]);
        write(shared, ChangeMembers::AddNodes(nodes), true).await?;
    }
    let ready = async {
        confirm_joining(shared, node, &at.peer_address).await?;
        caught_up(shared, node).await?;
        // The cluster version may have been raised meanwhile.
        confirm_joining(shared, node, &at.peer_address).await
    };
    let ready = ready.await;
    if matches!(ready, Err(MembershipError::NodeTooOld { .. })) {
        leave(shared, node).await?;
    }
    ready
}

/// Waits until `node`, a learner, has caught up.
async fn caught_up<W: World>(shared: &Arc<Shared<W>>, node: NodeId) -> Result<(), MembershipError> {
    loop {
        let metrics = metrics_of(shared);
        let Some(replication) = metrics.replication else {
            return Err(MembershipError::NotLeader { leader: shared.role.get().leader });
        };
        let matched = replication.get(&node.0).copied().flatten();
        let last = metrics.last_log_index.unwrap_or(0);
        if matched.is_some_and(|matched| matched.index + CAUGHT_UP_ENTRIES >= last) {
            return Ok(());
        }
        shared.runtime.sleep(Duration::from_millis(LOOK_MS)).await;
    }
}

async fn leave<W: World>(shared: &Arc<Shared<W>>, node: NodeId) -> Result<(), MembershipError> {
    known(shared, node)?;
    let membership = membership_of(shared);
    let voters: Vec<u64> = membership.voter_ids().collect();
    if voters == [node.0] {
        return Err(MembershipError::LastVoter);
    }
    let nodes = [node.0].into_iter().collect();
    if voters.contains(&node.0) {
        write(shared, ChangeMembers::RemoveVoters(nodes), false).await
    } else {
        write(shared, ChangeMembers::RemoveNodes(nodes), false).await
    }
}

async fn write<W: World>(
    shared: &Arc<Shared<W>>,
    change: ChangeMembers<u64, PeerNode>,
    retain: bool,
) -> Result<(), MembershipError> {
    let me = shared.options.node;
    // A leader that was just taken out leads for a moment longer, and must begin nothing.
    if !membership_of(shared).voter_ids().any(|voter| voter == me.0) {
        let leader = shared.role.get().leader.filter(|leader| *leader != me);
        return Err(MembershipError::NotLeader { leader });
    }
    match shared.raft().change_membership(change, retain).await {
        Ok(_) => Ok(()),
        Err(error) => Err(translate::<W>(&error)),
    }
}

fn translate<W: World>(
    error: &RaftError<Types<W::Rt>, ClientWriteError<Types<W::Rt>>>,
) -> MembershipError {
    tracing::warn!(%error, "a membership change was rejected");
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            MembershipError::NotLeader { leader: forward.leader_id.map(NodeId) }
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(refused)) => match refused {
            ChangeMembershipError::InProgress(_)
            | ChangeMembershipError::UncommittedLeaderLog(_) => MembershipError::InProgress,
            ChangeMembershipError::EmptyMembership(_) => MembershipError::LastVoter,
            ChangeMembershipError::LearnerNotFound(missing) => {
                MembershipError::UnknownNode { node: NodeId(missing.node_id) }
            }
            ChangeMembershipError::UnsupportedMembershipTransition(_)
            | ChangeMembershipError::NodeMetadataChanged(_) => MembershipError::InProgress,
            // Only custom quorum rules cause these; majorities are used here.
            ChangeMembershipError::UnprovenReadWriteIntersection(_)
            | ChangeMembershipError::WriteVoterWithoutReceiveLogs(_)
            | ChangeMembershipError::UserDefined(_) => MembershipError::Unknown,
        },
        RaftError::APIError(
            ClientWriteError::LogEntryDiscarded(_) | ClientWriteError::PreconditionFailed(_),
        )
        | RaftError::Fatal(_) => MembershipError::Unknown,
    }
}

/// Hands leadership to `to` and waits until this node knows another leader.
async fn transfer<W: World>(shared: &Arc<Shared<W>>, to: NodeId) -> Result<(), MembershipError> {
    if to == shared.options.node {
        return Ok(());
    }
    if !membership_of(shared).voter_ids().any(|voter| voter == to.0) {
        return Err(MembershipError::UnknownNode { node: to });
    }
    let asked = shared.raft().trigger().transfer_leader(to.0).await;
    asked.map_err(|_| MembershipError::Unknown)?;
    await_transfer(shared, shared.options.node, to).await
}

/// Asks `leader` to hand leadership to `to`, for a client that can reach only this node, such as a
/// browser. `NotLeader` if the leader is unreachable or declines it.
async fn relay_transfer<W: World>(
    shared: &Arc<Shared<W>>,
    leader: NodeId,
    to: NodeId,
) -> Result<(), MembershipError> {
    let refused = MembershipError::NotLeader { leader: Some(leader) };
    let known = membership_of(shared).get_node(&leader.0).cloned();
    let Some(PeerNode { peer_address, .. }) = known else { return Err(refused) };
    // A request that cannot be sent is refused, whereas a lost response leaves the outcome unknown.
    if check(shared, leader, &peer_address).await.cluster_version_max.is_none() {
        return Err(refused);
    }
    let limit = Duration::from_millis(shared.options.call_timeout_ms);
    let answer = call(shared, leader, &peer_address, &Message::TransferRequest { to }, limit).await;
    match answer {
        Ok(Message::TransferAnswer { accepted: true }) => await_transfer(shared, leader, to).await,
        Ok(Message::TransferAnswer { accepted: false }) => Err(refused),
        Ok(_) | Err(_) => Err(MembershipError::Unknown),
    }
}

/// Starts the transfer that a peer has relayed. False unless this node leads, `to` is a voter and
/// no other change is in progress.
pub(crate) async fn accept_transfer<W: World>(shared: &Arc<Shared<W>>, to: NodeId) -> bool {
    let Some(_guard) = shared.changing.begin() else { return false };
    let is_accepted = shared.role.leading() && voters(shared).contains(&to);
    if is_accepted && to != shared.options.node {
        hand_over(shared, to).await;
    }
    is_accepted
}

/// Waits until this node knows `to`, or another node than `from`, as the leader.
async fn await_transfer<W: World>(
    shared: &Shared<W>,
    from: NodeId,
    to: NodeId,
) -> Result<(), MembershipError> {
    loop {
        let role = shared.role.get();
        match role.leader {
            Some(leader) if leader == to => return Ok(()),
            Some(leader) if leader != from => return Err(MembershipError::Unknown),
            Some(_) | None => shared.runtime.sleep(Duration::from_millis(LOOK_MS)).await,
        }
    }
}

/// Gives this group the members of `wanted`, which has one set of voters. Where it is cancelled, it
/// goes on the next time.
pub(crate) async fn become_like<W: World>(
    shared: &Arc<Shared<W>>,
    wanted: &Membership,
) -> Result<(), MembershipError> {
    let Some(_guard) = shared.changing.begin() else { return Err(MembershipError::InProgress) };
    let own = membership_of(shared);
    // New members, and those with new addresses.
    let new = wanted.nodes().filter(|(id, at)| own.get_node(id) != Some(*at));
    let new: BTreeMap<u64, PeerNode> = new.map(|(id, node)| (*id, node.clone())).collect();
    if !new.is_empty() {
        write(shared, ChangeMembers::SetNodes(new), true).await?;
    }
    let (old_voters, voters): (BTreeSet<u64>, BTreeSet<u64>) =
        (own.voter_ids().collect(), wanted.voter_ids().collect());
    for voter in voters.difference(&old_voters) {
        caught_up(shared, NodeId(*voter)).await?;
    }
    if voters != old_voters {
        write(shared, ChangeMembers::ReplaceAllVoters(voters), false).await?;
    }
    let left = membership_of(shared);
    let gone = left.nodes().map(|(id, _)| *id).filter(|id| wanted.get_node(id).is_none());
    let gone: BTreeSet<u64> = gone.collect();
    if gone.is_empty() {
        Ok(())
    } else {
        write(shared, ChangeMembers::RemoveNodes(gone), false).await
    }
}

/// Hands leadership to `to`. Does not wait.
pub(crate) async fn hand_over<W: World>(shared: &Shared<W>, to: NodeId) {
    // Stopped: the watcher of roles reports why.
    let _ = shared.raft().trigger().transfer_leader(to.0).await;
}

/// Hands leadership to the voter that holds most of the log, if there is another voter. Does not
/// wait.
pub(crate) async fn give_away<W: World>(shared: &Arc<Shared<W>>) {
    let metrics = metrics_of(shared);
    let Some(replication) = metrics.replication else { return };
    let voters: Vec<u64> = membership_of(shared).voter_ids().collect();
    let others = voters.into_iter().filter(|voter| *voter != shared.options.node.0);
    let best = others.max_by_key(|voter| replication.get(voter).copied().flatten());
    if let Some(best) = best {
        hand_over(shared, NodeId(best)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seed 1075: who led the first group was new in the other, took nobody there for caught up, and changed
    /// the members until none of the other's voters was left.
    #[test]
    fn seed_1075_a_change_waits_for_groups_that_it_would_leave_behind() {
        let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let waits = |goes: u64, theirs: &[u64]| {
            let (peer_address, http_address) = (String::new(), String::new());
            let (old, new) = (NodeId(goes), NodeId(9));
            let replace = MembershipChange::Replace { old, new, peer_address, http_address };
            must_wait(&replace, &nodes(theirs), &nodes(&[1, 2, 4]))
        };
        assert!(!waits(2, &[1, 2, 4]), "it has followed");
        assert!(waits(2, &[1, 2, 3]), "it would be two changes behind");
        assert!(!waits(4, &[1, 2, 3]), "it never had that one");
        assert!(waits(2, &[]), "nobody knows");
    }
}
