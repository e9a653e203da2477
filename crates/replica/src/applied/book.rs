//! The state as this node has applied it: the engine, and how far agreement is in it.
//!
//! Not here: what an entry does (engine), whom its outcomes are told (`state_machine.rs`).
//! Invariants: rows, applied index, newest log id and membership change in one write to the map;
//! a write is staged under the book's lock and done outside of it (`staged.rs`), one at a time;
//! nothing is staged while the book is frozen.
//!
//! What is applied stays in memory until someone looks, or until much has gathered. A crash loses
//! no more for it: the map is not synced, the log is. Most messages come and go meanwhile, and are
//! never written (decision 0014).

use std::io;

use bessemer_engine::{Engine, Fault, Told};
use bessemer_model::LogIndex;
use bessemer_seam::kv::{EachPair, KvRead, Table};
use bessemer_seam::mutants::{self, Mutant};
use openraft::EntryPayload;

use crate::applied::chains::RecentChains;
use crate::applied::staged::StagedKv;
use crate::fatal::whole;
use crate::net::peers::PeerMemory;
use crate::raft::codec::{
    decode, encode, get_log_id, get_stored_membership, log_index, put_log_id, put_stored_membership,
};
use crate::raft::types::{Entry, LogId, SnapshotMeta, StoredMembership};
use crate::world::{KvOf, World};

/// Meta rows of the state, beside the engine's own.
pub(crate) const ROW_APPLIED: &str = "raft/applied";
pub(crate) const ROW_MEMBERSHIP: &str = "raft/membership";
pub(crate) const ROW_SNAPSHOTS: &str = "raft/snapshots";
pub(crate) const ROW_PEERS: &str = "raft/peers";
pub(crate) const ROW_NODES_SEEN: &str = "raft/nodes";

/// Rows that wait for a write take up to this much memory, and one entry more: several times what
/// is under way at full load, so that what is written is what stays.
const GATHERED_BYTES_MAX: usize = 4 << 20;
/// While the previous write or a checkpoint is in progress, up to this much; then applying waits.
const BACKLOG_BYTES_MAX: usize = 16 << 20;

pub(crate) struct Book<W: World> {
    engine: Engine<StagedKv<KvOf<W>>>,
    last_applied: Option<LogId>,
    pub chains: RecentChains,
    membership: StoredMembership,
    membership_changed: bool,
    /// The group has begun: reads find its secret in the map alone, so it is written at once.
    has_begun: bool,
    /// Entries were applied since the last write.
    unwritten: bool,
    /// The applied index as of the newest staged write, and as of the write before it.
    staged: LogIndex,
    staged_before: LogIndex,
    /// Why a write failed. After that nothing is applied, read or written.
    pub failure: Option<String>,
    /// A snapshot is made of the map as it is. Entries are applied all the same, until `must_write`.
    pub is_frozen: bool,
}

impl<W: World> Book<W> {
    /// Takes over what the state of `engine` says.
    pub fn open(engine: Engine<StagedKv<KvOf<W>>>) -> io::Result<Book<W>> {
        let meta = |key| engine.meta(key).map_err(io::Error::other);
        let last_applied = match meta(ROW_APPLIED)? {
            Some(bytes) => Some(decode(&bytes, "the applied log id", get_log_id)?),
            None => None,
        };
        let membership = match meta(ROW_MEMBERSHIP)? {
            Some(bytes) => decode(&bytes, "the membership", get_stored_membership)?,
            None => StoredMembership::default(),
        };
        let applied = engine.applied().index;
        let mut chains = RecentChains::default();
        chains.record(applied, &engine.applied().chain);
        Ok(Book {
            engine,
            chains,
            last_applied,
            membership,
            membership_changed: false,
            has_begun: false,
            unwritten: false,
            staged: applied,
            staged_before: applied,
            failure: None,
            is_frozen: false,
        })
    }

    pub fn engine(&self) -> &Engine<StagedKv<KvOf<W>>> {
        &self.engine
    }

    pub fn applied(&self) -> LogIndex {
        self.engine.applied().index
    }

    pub fn last_applied(&self) -> Option<LogId> {
        self.last_applied
    }

    /// How far views of the map reach.
    pub fn staged(&self) -> LogIndex {
        self.staged
    }

    /// How far the store itself reaches.
    pub fn written(&self) -> LogIndex {
        if self.is_writing() { self.staged_before } else { self.staged }
    }

    pub fn is_writing(&self) -> bool {
        !self.engine.kv().is_written()
    }

    pub fn may_stage(&self) -> bool {
        !self.is_frozen && !self.is_writing()
    }

    /// What a snapshot taken now would hold.
    pub fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last_applied, last_membership: self.membership.clone() }
    }

    /// Applies `entry`, which is above every one before; `None` for one that is not the engine's.
    pub fn apply(&mut self, entry: &Entry) -> Result<Option<Told>, Fault> {
        if self.failure.is_some() {
            return Err(Fault::Stopped);
        }
        let index = log_index(entry.log_id.index);
        self.unwritten = true;
        let told = match &entry.payload {
            EntryPayload::Blank => {
                self.engine.skip(index);
                None
            }
            EntryPayload::Membership(membership) => {
                self.engine.skip(index);
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                self.membership_changed = true;
                None
            }
            EntryPayload::Normal(data) => {
                let was_begun = self.engine.initialized();
                let told = self.engine.apply(index, data.batch())?;
                self.has_begun |= !was_begun && self.engine.initialized();
                Some(told)
            }
        };
        self.last_applied = Some(entry.log_id);
        self.chains.record(index, &self.engine.applied().chain);
        Ok(told)
    }

    /// Shows what was applied, written or not.
    pub fn look(&self, read: &mut dyn FnMut(&dyn KvRead)) {
        if let Some(failure) = &self.failure {
            return read(&Unreadable(failure.clone()));
        }
        match self.engine.rows() {
            Ok(rows) => read(rows),
            Err(fault) => read(&Unreadable(whole(&fault))),
        }
    }

    /// What was applied is to be written now, if that needs no waiting.
    pub fn is_due(&self) -> bool {
        self.must_write() || self.engine.pending_bytes() >= GATHERED_BYTES_MAX
    }

    /// Nothing more may be applied until it is staged: too much has gathered, or the members changed.
    pub fn must_write(&self) -> bool {
        self.membership_changed
            || self.has_begun
            || self.engine.pending_bytes() >= BACKLOG_BYTES_MAX
    }

    /// Stages what was applied since the last write, and `more` rows; nothing when there is nothing.
    /// After a fault nothing more is applied or written.
    pub fn stage(&mut self, peers: &PeerMemory, more: &[(&str, Vec<u8>)]) -> Result<(), Fault> {
        assert!(self.may_stage(), "one write at a time, and none into a snapshot");
        if !self.unwritten && more.is_empty() {
            return Ok(());
        }
        let mut rows = Vec::with_capacity(4 + more.len());
        if let Some(id) = &self.last_applied {
            rows.push((ROW_APPLIED, encode(id, put_log_id)));
        }
        let kept = !mutants::on(Mutant::MembershipNotKept);
        if std::mem::take(&mut self.membership_changed) && kept {
            rows.push((ROW_MEMBERSHIP, encode(&self.membership, put_stored_membership)));
            rows.push((ROW_NODES_SEEN, peers.nodes_seen(self.membership.membership())));
        }
        if let Some(peers) = peers.changed() {
            rows.push((ROW_PEERS, peers));
        }
        rows.extend_from_slice(more);
        self.engine.commit(&rows)?;
        (self.unwritten, self.has_begun) = (false, false);
        (self.staged_before, self.staged) = (self.staged, self.applied());
        Ok(())
    }
}

/// What takes the place of a state that could not be written: every read fails, as those of the
/// process that is about to end shall.
pub(crate) struct Unreadable(pub String);

impl Unreadable {
    fn error(&self) -> io::Error {
        io::Error::other(self.0.clone())
    }
}

impl KvRead for Unreadable {
    fn get(&self, _: Table, _: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Err(self.error())
    }

    fn scan(&self, _: Table, _: &[u8], _: &[u8], _: EachPair<'_>) -> io::Result<()> {
        Err(self.error())
    }
}
