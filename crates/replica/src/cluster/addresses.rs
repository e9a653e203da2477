//! Where the configuration and the membership disagree about addresses.
//!
//! Not here: changing the membership (`membership.rs`).
//! An address only says where to connect, and the handshake checks who answers. So a peer that is
//! not at its membership address is safely tried at its configured one, which lets a cluster regain
//! its quorum after most of its addresses changed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::consensus::Member;

use crate::cluster::watch::membership_of;
use crate::event::{lock, unless};
use crate::raft::types::PeerNode;
use crate::shared::Shared;
use crate::world::World;

const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// A wrong node at a member's address is reported for this long after its last response.
const REPORTED_FOR: Duration = Duration::from_secs(15);

/// An address of this node, by its configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnAddress {
    /// `host:port`, as others are told to reach it.
    Advertised(String),
    /// Only the listen address is known; any host name may resolve to it.
    Listening(SocketAddr),
}

impl OwnAddress {
    pub fn address(&self) -> String {
        match self {
            OwnAddress::Advertised(address) => address.clone(),
            OwnAddress::Listening(address) => address.to_string(),
        }
    }

    /// Whether `address` may be this one.
    pub fn matches(&self, address: &str) -> bool {
        match (self, address.parse::<SocketAddr>()) {
            (OwnAddress::Advertised(own), _) => own.eq_ignore_ascii_case(address),
            (OwnAddress::Listening(own), Ok(address)) => *own == address,
            (OwnAddress::Listening(own), Err(_)) => address.ends_with(&format!(":{}", own.port())),
        }
    }
}

#[derive(Default)]
struct Inner {
    /// Peer addresses in the configuration's `members`.
    configured: BTreeMap<NodeId, String>,
    /// Peers whose next connection goes to the configured address.
    diverted: BTreeSet<NodeId>,
    /// Peers that last responded at the configured address.
    found: BTreeSet<NodeId>,
    /// Where and when a node of another id or cluster last responded in place of a peer.
    mismatched: BTreeMap<NodeId, (String, Duration)>,
}

#[derive(Default)]
pub(crate) struct Addresses(Mutex<Inner>);

impl Addresses {
    pub fn configure(&self, members: &[Member]) {
        let addresses = members.iter().map(|member| (member.node, member.peer_address.clone()));
        lock(&self.0).configured = addresses.collect();
    }

    /// Records whether the node that responded at `address` is `peer` of this cluster.
    pub fn identified(&self, peer: NodeId, address: &str, is_peer: bool, now: Duration) {
        let mismatched = &mut lock(&self.0).mismatched;
        mismatched.retain(|node, (_, at)| *node != peer && now.saturating_sub(*at) <= REPORTED_FOR);
        if !is_peer {
            mismatched.insert(peer, (address.to_owned(), now));
        }
    }

    /// Whether another node responded in place of `peer` at `address`, at `since` or later.
    pub fn is_mismatched(&self, peer: NodeId, address: &str, since: Duration) -> bool {
        let inner = lock(&self.0);
        inner.mismatched.get(&peer).is_some_and(|(known, at)| known == address && *at >= since)
    }
}

/// One connection attempt. Unless the peer is `reached`, the next one goes to its other address.
pub(crate) struct Route<'a> {
    pub address: String,
    /// Set if the peer has two addresses: and whether this is the configured one.
    choice: Option<(&'a Addresses, NodeId, bool)>,
}

impl Route<'_> {
    pub fn record(&self, is_reached: bool) {
        let Some((addresses, peer, is_configured)) = self.choice else { return };
        let mut inner = lock(&addresses.0);
        match (is_configured, is_reached) {
            (true, true) => inner.found.insert(peer),
            (false, false) => inner.diverted.insert(peer),
            (true, false) | (false, true) => {
                inner.diverted.remove(&peer);
                inner.found.remove(&peer)
            }
        };
    }
}

/// Where to connect for `peer` at `address`. Only a membership address is ever replaced.
pub(crate) fn route<'a, W: World>(shared: &'a Shared<W>, peer: NodeId, address: &str) -> Route<'a> {
    let (other, is_diverted) = {
        let mut inner = lock(&shared.addresses.0);
        let other =
            inner.configured.get(&peer).filter(|configured| *configured != address).cloned();
        // One attempt at a time, so that an outdated `members` cannot hold up a reconnection.
        (other, inner.found.contains(&peer) || inner.diverted.remove(&peer))
    };
    // openraft may dial in the moment before its handle is set.
    let is_member_at = || {
        shared.raft.get().is_some()
            && membership_of(shared).get_node(&peer.0).is_some_and(|at| at.peer_address == address)
    };
    match other.filter(|_| is_member_at()) {
        Some(configured) => Route {
            address: if is_diverted { configured } else { address.to_owned() },
            choice: Some((&shared.addresses, peer, is_diverted)),
        },
        None => Route { address: address.to_owned(), choice: None },
    }
}

/// Each disagreement that this node knows of, with its remedy.
pub(crate) fn warnings<W: World>(shared: &Shared<W>) -> Vec<String> {
    let (me, membership) = (shared.options.node, membership_of(shared));
    let mut warnings = Vec::new();
    if let Some(PeerNode { peer_address, http_address }) = membership.get_node(&me.0) {
        for (kind, own, known) in [
            ("peer", &shared.options.peer_address, peer_address),
            ("http", &shared.options.http_address, http_address),
        ] {
            let Some(own) = own.as_ref().filter(|own| !own.matches(known)) else { continue };
            let own = own.address();
            warnings.push(format!(
                "node {me} is configured with the {kind} address {own}, but the membership has \
                 {known:?}. Run `bessemer cluster set-address {me} --{kind} {own}`, or correct \
                 {kind}_advertise"
            ));
        }
    }
    let since = shared.runtime.elapsed().saturating_sub(REPORTED_FOR);
    for (peer, PeerNode { peer_address, .. }) in membership.nodes() {
        if shared.addresses.is_mismatched(NodeId(*peer), peer_address, since) {
            warnings.push(format!(
                "the node at {peer_address:?} is not node {peer} of this cluster. Check its node_id \
                 and its log, or correct the address with `bessemer cluster set-address`"
            ));
        }
    }
    let inner = lock(&shared.addresses.0);
    for peer in &inner.found {
        let known = membership.get_node(&peer.0).map(|at| &at.peer_address);
        if let Some((known, configured)) = known.zip(inner.configured.get(peer))
            && known != configured
        {
            warnings.push(format!(
                "node {peer} responds at {configured}, but the membership has {known:?}. Run \
                 `bessemer cluster set-address {peer} --peer {configured}`"
            ));
        }
    }
    warnings
}

/// Logs each disagreement when it appears, as long as the replica runs.
pub(crate) async fn log_warnings<W: World>(shared: Arc<Shared<W>>) {
    let mut logged = Vec::new();
    while unless(&shared.stop, shared.runtime.sleep(LOG_INTERVAL)).await.is_some() {
        let current = warnings(&shared);
        for warning in current.iter().filter(|warning| !logged.contains(*warning)) {
            tracing::warn!("{warning}");
        }
        logged = current;
    }
}
