//! What all parts of one replica share.
//!
//! Not here: behavior. Each field says who writes it and who reads it.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock};

use bessemer_log::{GroupLog, Log};
use bessemer_seam::health::{KeySource, NodeProblems};
use bessemer_seam::runtime::SharedRuntime;
use openraft::Raft;

use crate::applied::book::Book;
use crate::applied::effects::EffectHub;
use crate::applied::expiries::Expiries;
use crate::applied::progress::Progress;
use crate::applied::reads::Reads;
use crate::cluster::addresses::Addresses;
use crate::cluster::disk::Disks;
use crate::cluster::divergence::Comparisons;
use crate::cluster::health::HealthTracker;
use crate::cluster::probes::Directory;
use crate::cluster::role::RoleCell;
use crate::cluster::steering::Steering;
use crate::event::{Event, Latch};
use crate::exclusive::Exclusive;
use crate::fatal::Fatal;
use crate::net::link::Pool;
use crate::net::peers::PeerMemory;
use crate::options::ReplicaOptions;
use crate::proposals::intake::Intake;
use crate::proposals::proposer::Proposer;
use crate::raft::commits::Commits;
use crate::raft::log_store::last_index;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::snapshots::snapshot::Retention;
use crate::tasks::Tasks;
use crate::world::{KvOf, World};

pub(crate) type RaftOf<W> = Raft<Types<<W as World>::Rt>, StateMachine<W>>;

pub(crate) struct Shared<W: World> {
    pub world: W,
    pub runtime: SharedRuntime,
    pub net: W::Net,
    pub options: ReplicaOptions,
    pub log: Log<W::Disk>,
    pub group_log: GroupLog<W::Disk>,
    pub state: Arc<W::State>,
    /// Written by the apply worker. Never locked across a write to the store (`state_writes.rs`).
    pub book: Mutex<Book<W>>,
    /// Notified when a write or a freeze of the book has ended.
    pub writable: Event,
    /// Replaced by the apply worker when a snapshot is installed; read by everyone.
    pub kv: Mutex<KvOf<W>>,
    /// Written by the apply worker; read by reads, ticker, status.
    pub progress: Progress,
    /// Written by the role task; read by everyone.
    pub role: RoleCell,
    /// This node's lane: filled by callers, emptied by the lane task and the apply worker.
    pub proposer: Proposer,
    /// The leader's queue: filled by streams and the own lane, emptied by the intake task.
    pub intake: Intake,
    /// Written by the apply worker; read by subscribers.
    pub effects: EffectHub,
    /// Written by the apply worker; read by metrics.
    pub expiries: Expiries,
    pub reads: Reads,
    /// Written by the apply worker and the peer server; read by replication sessions.
    pub commits: Commits,
    /// Connections to peers that nobody uses at the moment.
    pub pool: Pool<W>,
    /// What is remembered of peers: written by handshakes and the leader, kept by the worker.
    pub peers: PeerMemory,
    /// Which address each peer is dialed at: written by connection attempts.
    pub addresses: Addresses,
    /// Replication as this node observes it: written by the peer server and the health monitor.
    pub health: HealthTracker,
    /// Set by the service; read for this node's reports.
    pub key_source: OnceLock<KeySource>,
    /// Written by `Consensus::publish_problems`; read by peers.
    pub problems: Mutex<Option<NodeProblems>>,
    /// What peers last reported: written by the polling tasks.
    pub directory: Directory,
    /// Written by the task that compares hash chains; read by status and metrics.
    pub comparisons: Comparisons,
    /// Log time: fed by pings, used by the intake.
    pub steering: Steering,
    /// How far this node's wall clock is from the voters' median, in milliseconds.
    pub clock_off_ms: AtomicU64,
    /// What may be purged: written by the apply worker and transfers, read by the controller.
    pub retention: Retention<W>,
    /// Which peers' disks are nearly full: written by pings, read by callers.
    pub disks: Disks,
    /// Held while this node changes the membership.
    /// Claimed while this node changes the membership or transfers leadership.
    pub changing: Exclusive,
    /// Set once, at shutdown: every task ends.
    pub stop: Latch,
    /// Set once, when shutdown begins: nothing new is accepted.
    pub draining: Latch,
    pub fatal: Fatal,
    pub tasks: Tasks,
    /// Set once, right after openraft was built.
    pub raft: OnceLock<RaftOf<W>>,
}

impl<W: World> Shared<W> {
    /// Valid from the moment `Replica::start` spawned the first task.
    pub fn raft(&self) -> &RaftOf<W> {
        self.raft.get().expect("openraft is built before any task that uses it is spawned")
    }

    /// Newest index that this node holds: in its log, or durably in its state, as right after a
    /// snapshot was installed. 0 when it never held anything.
    pub fn last_index(&self) -> u64 {
        last_index(&self.group_log).max(self.retention.flushed().0)
    }
}
