//! Turns stopped states into the start of a new cluster: for a restore, and for a recovery from
//! one surviving node. Every call blocks.
//!
//! Not here: files, and keeping a node from starting on half-finished work (crate `storage`).
//! Each state gets one more applied index that no log has, with a new membership and origin. At
//! its next start the node drops its log up to there and takes a snapshot, so every node that joins
//! later starts from a snapshot. A state below the oldest served version is upgraded to that version.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bessemer_engine::{Detach, Engine, decode_batch, expiring_by};
use bessemer_log::{GroupLog, Log};
use bessemer_model::{
    BootCount, ClusterCommand, ClusterState, ClusterVersion, DataId, GroupId, LogIndex, Millis,
    NodeId,
};
use bessemer_seam::consensus::Member;
use bessemer_seam::kv::{Kv, Table, WriteBatch};
use bessemer_seam::log_disk::LogDisk;
use openraft::EntryPayload;

use crate::applied::book::{ROW_APPLIED, ROW_MEMBERSHIP, ROW_NODES_SEEN, ROW_PEERS, ROW_SNAPSHOTS};
use crate::fatal::whole;
use crate::net::origin::{Origin, ROW_ORIGIN, put_origin};
use crate::net::peers::{PeerMemory, ROW_ADMITTED, ROW_DIVERGED};
use crate::raft::codec::{
    decode, decode_record, encode, get_log_id, get_stored_membership, get_vote, log_index,
    put_log_id, put_stored_membership, put_vote,
};
use crate::raft::log_store::{check_state_reaches, continues_state};
use crate::raft::types::{Entry, LeaderId, LogId, Membership, PeerNode, StoredMembership, Vote};

/// The log is read, and the state written, in pieces of this size.
const CHUNK_BYTES: usize = 4 << 20;
/// Stands as the leader of the index that is added. No node has this id.
const NO_NODE: u64 = 0;

/// The new cluster. Equal on all of its initial members.
#[derive(Clone, Debug)]
pub struct Seed {
    /// Its origin, as operators see it. Not empty, and without control characters.
    pub label: String,
    /// A hash of everything that makes its state differ from that of another cluster.
    pub salt: [u8; 32],
    /// Its voters; at least one.
    pub members: Vec<Member>,
    pub pause_tasks: bool,
    pub pause_pushes: bool,
}

/// The state that the new cluster starts with.
#[derive(Clone, Copy, Debug)]
pub struct Seeded {
    /// Of group 0.
    pub cluster: ClusterState,
    /// Messages of all groups that reach their expiration by the given time.
    pub expired: u64,
}

/// What a stopped node has of one group.
#[derive(Clone, Debug)]
pub struct Survivor {
    /// Term and index of its newest entry, committed or not; 0 if it has none.
    pub term: u64,
    pub last: LogIndex,
    pub log_time: Millis,
    /// By the newest membership that it has, committed or not.
    pub members: Vec<Member>,
    /// Peers refused it for having lost data.
    pub was_refused: bool,
}

fn failed(error: impl std::error::Error) -> io::Error {
    io::Error::other(whole(&error))
}

fn open<K: Kv>(kv: &K, group: GroupId) -> io::Result<Engine<K>> {
    Engine::open(kv.clone(), group, NodeId(NO_NODE), BootCount(0)).map_err(failed)
}

fn row(kv: &impl Kv, key: &str) -> io::Result<Option<Vec<u8>>> {
    kv.get(Table::Meta, key.as_bytes())
}

fn applied_id(kv: &impl Kv) -> io::Result<Option<LogId>> {
    let bytes = row(kv, ROW_APPLIED)?;
    Ok(bytes.map(|bytes| decode(&bytes, "the applied log id", get_log_id)).transpose()?)
}

/// Whether a row belongs to the node that wrote it, and is left out of a restored state.
pub fn is_local_row(table: Table, key: &[u8]) -> bool {
    table == Table::Meta && key.starts_with(b"raft/")
}

/// Makes `states`, which hold the rows of a backup without the local ones, those of a new node
/// with an empty log. Flushes them. `now` only affects `Seeded::expired`.
pub fn restore<K: Kv>(states: &[K], seed: &Seed, now: Millis) -> io::Result<Seeded> {
    let origin = Origin { label: seed.label.clone(), ..Origin::default() };
    let detach = Detach {
        salt: seed.salt,
        action: "restore_backup",
        target: &seed.label,
        keeps_drains: false,
    };
    for (group, kv) in (0..).map(GroupId).zip(states) {
        reseed(kv, group, seed, &detach, &origin, 0)?;
    }
    seeded(states, now)
}

/// Reads what a stopped node has of `group`. `data` is its directory's id. Changes nothing.
pub fn inspect<K: Kv, D: LogDisk>(kv: &K, log: &GroupLog<D>, data: DataId) -> io::Result<Survivor> {
    let applied = open(kv, log.id())?.applied();
    check_state_reaches(applied.index, log)?;
    let (mut last, mut log_time) = (applied_id(kv)?, applied.log_time);
    let mut membership = match row(kv, ROW_MEMBERSHIP)? {
        Some(bytes) => {
            decode(&bytes, "the membership", get_stored_membership)?.membership().clone()
        }
        None => Membership::default(),
    };
    each_unapplied(log, last, |entry| {
        last = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(newer) => membership = newer,
            EntryPayload::Normal(data) => {
                let stamp = decode_batch(data.batch()).map_err(failed)?.stamp;
                log_time = log_time.max(Millis(stamp.0.saturating_sub(applied.cluster.rewound.0)));
            }
        }
        Ok(())
    })?;
    let peers = PeerMemory::default();
    if let Some(bytes) = row(kv, ROW_DIVERGED)? {
        peers.load_diverged(&bytes, data);
    }
    if let Some(bytes) = row(kv, ROW_ADMITTED)? {
        peers.load_admitted(&bytes, data)?;
    }
    let member = |(id, at): (&u64, &PeerNode)| Member {
        node: NodeId(*id),
        peer_address: at.peer_address.clone(),
        http_address: at.http_address.clone(),
        voter: membership.voter_ids().any(|voter| voter == *id),
        matched: None,
    };
    Ok(Survivor {
        term: last.map_or(0, |id| id.leader_id.term),
        last: last.map_or(LogIndex(0), |id| log_index(id.index)),
        log_time,
        members: membership.nodes().map(member).collect(),
        was_refused: peers.condemned() && !peers.has_diverged(),
    })
}

/// Applies all of a stopped node's `log`, committed or not, and makes `seed.members` the only
/// members. Flushes. Nobody else may drive the log.
///
/// After an error or a crash the node must not start until another call has succeeded.
pub fn recover<K: Kv, D: LogDisk>(
    states: &[K],
    log: &Log<D>,
    seed: &Seed,
    now: Millis,
) -> io::Result<Seeded> {
    let detach = Detach {
        salt: seed.salt,
        action: "recover_cluster",
        target: &seed.label,
        keeps_drains: true,
    };
    let groups = || (0..).map(GroupId).zip(states);
    let peers = PeerMemory::default();
    for (group, kv) in groups() {
        replay(kv, &log.group(group), &peers)?;
    }
    let mut lost = peers.ever_members();
    lost.retain(|node| seed.members.iter().all(|member| member.node.0 != *node));
    for (group, kv) in groups() {
        let (before, applied) = (Origin::of_row(row(kv, ROW_ORIGIN)?.as_deref())?, applied_id(kv)?);
        // No other node has the origin of a recovery that never started.
        let is_unused =
            !before.lost.is_empty() && applied.is_some_and(|id| id.leader_id.node_id == NO_NODE);
        let previous = if is_unused { before.previous } else { before.label };
        let origin = Origin { label: seed.label.clone(), previous, lost: lost.clone() };
        let term = next_term(log, group, applied)?;
        reseed(kv, group, seed, &detach, &origin, term)?;
    }
    seeded(states, now)
}

/// Applies the rest of `log` to `kv`, and tells `peers` of every node that was ever a member.
fn replay<K: Kv, D: LogDisk>(kv: &K, log: &GroupLog<D>, peers: &PeerMemory) -> io::Result<()> {
    if let Some(bytes) = row(kv, ROW_NODES_SEEN)? {
        peers.load_nodes_seen(&bytes)?;
    }
    let mut engine = open(kv, log.id())?;
    let mut last = applied_id(kv)?;
    let commit = |engine: &mut Engine<K>, id: &LogId| {
        let rows = [(ROW_APPLIED, encode(id, put_log_id)), (ROW_NODES_SEEN, peers.nodes_known())];
        engine.commit(&rows).map_err(failed)
    };
    each_unapplied(log, last, |entry| {
        let index = log_index(entry.log_id.index);
        match &entry.payload {
            EntryPayload::Blank => engine.skip(index),
            EntryPayload::Membership(membership) => {
                peers.nodes_seen(membership);
                engine.skip(index);
            }
            EntryPayload::Normal(data) => drop(engine.apply(index, data.batch()).map_err(failed)?),
        }
        last = Some(entry.log_id);
        if engine.pending_bytes() >= CHUNK_BYTES {
            commit(&mut engine, &entry.log_id)?;
        }
        Ok(())
    })?;
    last.map_or(Ok(()), |last| commit(&mut engine, &last))
}

/// Calls `each` for the entries of `log` after `applied`, in order. It skips those of a deposed
/// leader that an installed snapshot has replaced.
fn each_unapplied<D: LogDisk>(
    log: &GroupLog<D>,
    mut applied: Option<LogId>,
    mut each: impl FnMut(Entry) -> io::Result<()>,
) -> io::Result<()> {
    if !continues_state(log, applied)? {
        return Ok(());
    }
    let next = |applied: Option<LogId>| applied.map_or(0, |id| log_index(id.index).0) + 1;
    loop {
        let records = log.read(next(applied), u64::MAX, CHUNK_BYTES).map_err(failed)?;
        if records.is_empty() {
            return Ok(());
        }
        for (index, record) in records {
            if index != next(applied) {
                let missing = next(applied);
                return Err(io::Error::other(format!("entry {missing} is missing from the log")));
            }
            let entry = decode_record(record)?;
            applied = Some(entry.log_id);
            each(entry)?;
        }
    }
}

/// Durably moves the group's vote to a term above all that this node knows, and returns that.
fn next_term<D: LogDisk>(log: &Log<D>, group: GroupId, applied: Option<LogId>) -> io::Result<u64> {
    let own = log.group(group);
    let vote = own.state().vote.map(|bytes| decode(&bytes, "the vote", get_vote)).transpose()?;
    let terms = [vote.map(|vote| vote.leader_id.term), applied.map(|id| id.leader_id.term)];
    let term = terms.into_iter().flatten().max().unwrap_or(0) + 1;
    let vote = Vote { leader_id: LeaderId { term, node_id: NO_NODE }, committed: false };
    let (sender, mut saved) = futures_channel::oneshot::channel();
    own.save_vote(encode(&vote, put_vote), Box::new(move |result| drop(sender.send(result))));
    log.seal().map_err(failed)?;
    match saved.try_recv() {
        Ok(Some(result)) => result.map(|()| term).map_err(failed),
        Ok(None) | Err(_) => Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is full")),
    }
}

fn reseed<K: Kv>(
    kv: &K,
    group: GroupId,
    seed: &Seed,
    detach: &Detach<'_>,
    origin: &Origin,
    term: u64,
) -> io::Result<()> {
    let mut engine = open(kv, group)?;
    if !engine.initialized() {
        return Err(io::Error::other(format!("group {group} has no state")));
    }
    // No further, so that the previous release can still run the new cluster.
    let upgrade = ClusterCommand::Upgrade { to: ClusterVersion::OLDEST_SERVED };
    let (tasks, pushes) = (seed.pause_tasks.then_some(true), seed.pause_pushes.then_some(true));
    for command in [upgrade, ClusterCommand::Pause { tasks, pushes }] {
        engine.apply_stopped(command).map_err(failed)?;
    }
    engine.detach(detach).map_err(failed)?;

    let node = |member: &Member| {
        let Member { node, peer_address, http_address, .. } = member.clone();
        (node.0, PeerNode { peer_address, http_address })
    };
    let nodes: BTreeMap<u64, PeerNode> = seed.members.iter().map(node).collect();
    let voters: BTreeSet<u64> = nodes.keys().copied().collect();
    let membership = Membership::new(vec![voters], nodes).map_err(failed)?;
    let peers = PeerMemory::default();
    peers.add_ever_members(&origin.lost);

    let mut stale = WriteBatch::default();
    for key in [ROW_SNAPSHOTS, ROW_PEERS, ROW_ADMITTED, ROW_DIVERGED] {
        stale.delete(Table::Meta, key);
    }
    kv.write(stale)?;
    // openraft counts from 0, so this is the index after the applied one.
    let index = engine.applied().index.0;
    let id = LogId { leader_id: LeaderId { term, node_id: NO_NODE }, index };
    let rows = [
        (ROW_APPLIED, encode(&id, put_log_id)),
        (ROW_NODES_SEEN, peers.nodes_seen(&membership)),
        (
            ROW_MEMBERSHIP,
            encode(&StoredMembership::new(Some(id), membership), put_stored_membership),
        ),
        (ROW_ORIGIN, encode(origin, put_origin)),
    ];
    engine.skip(log_index(index));
    engine.commit(&rows).map_err(failed)?;
    kv.flush()
}

fn seeded<K: Kv>(states: &[K], now: Millis) -> io::Result<Seeded> {
    let first = states.first().ok_or_else(|| io::Error::other("there is no group"))?;
    let expired = states.iter().map(|kv| expiring_by(kv, now).map_err(failed));
    Ok(Seeded {
        expired: expired.sum::<io::Result<u64>>()?,
        cluster: open(first, GroupId(0))?.applied().cluster,
    })
}
