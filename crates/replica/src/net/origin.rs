//! A cluster's origin: the restore or recovery that created it. Peers must have the same one.
//!
//! Not here: writing it (`reseed.rs`). It is a row of each group's state, so snapshots carry it.
//! Invariants: a process has one origin for all groups, and never changes it; only a node without
//! any state, log or initial members takes the origin of the first peer that connects.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::NodeId;

use crate::bytes::{DecodeError, Reader, Writer};
use crate::event::lock;
use crate::net::wire::{Hello, Refusal};
use crate::raft::codec::decode;
use crate::shared::Shared;
use crate::world::World;

/// Meta row of the state; missing in a cluster that started empty.
pub(crate) const ROW_ORIGIN: &str = "raft/origin";

/// Separates the cluster's name from its origin in a `Hello`. No name contains it, so an older
/// program takes the peer for one of another cluster.
const SEPARATOR: char = '\n';
/// A refused peer is reported for this long after its last attempt.
const REPORTED_FOR: Duration = Duration::from_secs(15);
const REFUSED_MAX: usize = 32;
const SHOWN_CHARS_MAX: usize = 160;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Origin {
    /// Unique, and readable for operators. Empty for a cluster that started empty.
    pub label: String,
    /// After a recovery: the label before it, and the nodes that were given up.
    pub previous: String,
    pub lost: Vec<u64>,
}

pub(crate) fn put_origin(w: &mut Writer, origin: &Origin) {
    w.text(&origin.label);
    w.text(&origin.previous);
    w.length(origin.lost.len());
    origin.lost.iter().for_each(|node| w.u64(*node));
}

pub(crate) fn get_origin(r: &mut Reader<'_>) -> Result<Origin, DecodeError> {
    let (label, previous) = (r.text()?, r.text()?);
    let lost = (0..r.count(8)?).map(|_| r.u64()).collect::<Result<_, _>>()?;
    Ok(Origin { label, previous, lost })
}

impl Origin {
    pub fn of_row(row: Option<&[u8]>) -> Result<Origin, DecodeError> {
        row.map_or(Ok(Origin::default()), |bytes| decode(bytes, "the origin", get_origin))
    }
}

#[derive(Default)]
struct Inner {
    /// `None` while the node waits to be added to a cluster.
    own: Option<Origin>,
    /// Why each peer was last refused, and when.
    refused: BTreeMap<NodeId, (String, Duration)>,
}

/// The origin of this process. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Lineage(Arc<Mutex<Inner>>);

impl Lineage {
    /// Takes the origin that a group's state has. Fails if the process has another.
    pub fn settle(&self, origin: Origin) -> io::Result<()> {
        let mut inner = lock(&self.0);
        if let Some(own) = inner.own.as_ref().filter(|own| own.label != origin.label) {
            return Err(io::Error::other(format!(
                "the data directory mixes two origins: {} and {}. Replace this node",
                described(&own.label),
                described(&origin.label)
            )));
        }
        inner.own = Some(origin);
        Ok(())
    }

    /// A node with initial members and no data starts an empty cluster.
    pub fn settle_as_founder(&self) {
        lock(&self.0).own.get_or_insert_default();
    }

    pub fn label(&self) -> String {
        lock(&self.0).own.as_ref().map(|own| own.label.clone()).unwrap_or_default()
    }

    /// What a `Hello` gives as the cluster's id.
    pub fn cluster_id(&self, name: &str) -> String {
        match self.label() {
            label if label.is_empty() => name.to_owned(),
            label => format!("{name}{SEPARATOR}{label}"),
        }
    }

    /// Why peers were refused lately, each with its remedy.
    pub fn warnings(&self, now: Duration) -> Vec<String> {
        let inner = lock(&self.0);
        let recent = inner.refused.values().filter(|(_, at)| is_recent(*at, now));
        recent.map(|(why, _)| why.clone()).collect()
    }
}

fn is_recent(at: Duration, now: Duration) -> bool {
    now.saturating_sub(at) <= REPORTED_FOR
}

fn described(label: &str) -> String {
    if label.is_empty() { "a cluster that was not restored".to_owned() } else { shown(label) }
}

fn shown(text: &str) -> String {
    format!("{:?}", text.chars().take(SHOWN_CHARS_MAX).collect::<String>())
}

/// Checks the cluster's name and origin in `hello`, and reports a mismatch to the operator.
pub(crate) fn check<W: World>(shared: &Shared<W>, hello: &Hello) -> Result<(), Refusal> {
    let (name, label) = hello.cluster_id.split_once(SEPARATOR).unwrap_or((&hello.cluster_id, ""));
    let (peer, now) = (hello.from, shared.runtime.elapsed());
    let is_for_me = hello.to == shared.options.node;
    let has_other_data = shared.peers.knows_other_data(hello);
    let mut inner = lock(&shared.peers.lineage.0);
    let (refusal, why) = match &inner.own {
        _ if name != shared.options.cluster_id => {
            let (theirs, own) = (shown(name), shown(&shared.options.cluster_id));
            let why = format!(
                "node {peer} of cluster {theirs} connects to this node of cluster {own}, and is \
                 refused. Correct cluster_id, groups or the address, or stop that node"
            );
            (Refusal::WrongCluster, why)
        }
        None if is_for_me => {
            inner.own = Some(Origin { label: label.to_owned(), ..Origin::default() });
            return Ok(());
        }
        None => return Ok(()),
        Some(own) if own.label == label => {
            inner.refused.remove(&peer);
            return Ok(());
        }
        // This refusal stops the peer for good, so the lost nodes cannot go on as a second cluster.
        Some(own) if own.previous == label && own.lost.contains(&peer.0) => {
            let why = format!(
                "node {peer} was given up by `cluster recover`, and is refused. Stop it, and add \
                 its machine under a new node id with an empty data directory"
            );
            (Refusal::PeerWentBack, why)
        }
        // An initial member that lost its disk starts without an origin, and a majority of them
        // would serve an empty cluster. One that was never restored was never admitted.
        Some(_) if label.is_empty() && is_for_me && has_other_data => {
            let why = format!(
                "node {peer} no longer has the data of this cluster, and is refused. Replace it \
                 under a new node id with an empty data directory (`bessemer cluster replace`)"
            );
            (Refusal::PeerWentBack, why)
        }
        Some(own) => {
            let (theirs, own) = (described(label), described(&own.label));
            let why = format!(
                "node {peer} is refused: its data is from {theirs}, and this node's from {own}. \
                 Restore every initial member from the same backup, with the same members, options \
                 and release, but replace one that has served and then lost its data. A node that \
                 joins later needs an empty data directory and no members"
            );
            (Refusal::WrongCluster, why)
        }
    };
    inner.refused.retain(|_, (_, at)| is_recent(*at, now));
    let known = inner.refused.get(&peer).map(|(known, _)| known);
    if known.is_some() || inner.refused.len() < REFUSED_MAX {
        if known.is_none() {
            tracing::error!("{why}");
        }
        inner.refused.insert(peer, (why, now));
    }
    Err(refusal)
}
