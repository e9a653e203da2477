//! The handle others hold: start, propose, read, watch, change, stop.
//!
//! Not here: how. Invariants: nothing is served before the log is replayed; after `shutdown`
//! returned no task of the replica runs; after a fatal error nothing is answered as done.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bessemer_engine::{Engine, encode_request, read};
use bessemer_log::{GroupLog, Log};
use bessemer_model::limits::COMMAND_BYTES_MAX;
use bessemer_model::{
    ClusterState, Command, Effect, Failure, GroupId, LogIndex, Millis, NodeId, NotDone, Outcome,
    QueueCommand, Request, RunnerId, WorkCommand,
};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::{
    ClusterStatus, Consensus, EffectFilter, EffectStream, Member, MembershipChange, MembershipError,
};
use bessemer_seam::cpu::Step;
use bessemer_seam::health::{GroupReport, KeySource, MemberCheck, NodeProblems, PolicySetting};
use bessemer_seam::kv::KvRead;
use bessemer_seam::log_disk::LogDisk;
use bessemer_seam::mutants::{self, Mutant};
use bessemer_seam::state_store::StateStore;
use openraft::errors::{InitializeError, RaftError};
use openraft::{AsyncRuntime, Raft, RaftLogReader};

use crate::applied::book::{Book, ROW_SNAPSHOTS, Unreadable};
use crate::applied::effects::EffectHub;
use crate::applied::progress::Progress;
use crate::applied::reading::Watched;
use crate::applied::reads::Reads;
use crate::applied::staged::StagedKv;
use crate::cluster::addresses::{self, Addresses};
use crate::cluster::disk::Disks;
use crate::cluster::health::{self, HealthTracker};
use crate::cluster::probes::Directory;
use crate::cluster::role::{Role, RoleCell};
use crate::cluster::steering::Steering;
use crate::cluster::watch::metrics_of;
use crate::event::{Latch, lock, within};
use crate::exclusive::Exclusive;
use crate::fatal::Fatal;
use crate::net::link::Pool;
use crate::net::peers::PeerMemory;
use crate::options::ReplicaOptions;
use crate::proposals::intake::Intake;
use crate::proposals::proposer::{Messages, Proposer, Ticket};
use crate::raft::codec::log_index;
use crate::raft::log_store::{LogStore, align_with_state, check_state_reaches};
use crate::raft::network::Factory;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::PeerNode;
use crate::shared::Shared;
use crate::snapshots::snapshot::{Current, Retention, TransferCounts};
use crate::tasks::Tasks;
use crate::world::World;

/// For so many nobody looks how many there are.
const FEW_MESSAGES: usize = 10;

/// Why a replica did not start. The node must not serve.
#[derive(Debug)]
pub struct StartError {
    what: &'static str,
    cause: String,
}

impl StartError {
    fn new(what: &'static str, cause: impl fmt::Display) -> StartError {
        StartError { what, cause: cause.to_string() }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} failed: {}", self.what, self.cause)
    }
}

impl std::error::Error for StartError {}

/// Numbers of a replica at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaMetrics {
    /// Entries proposed by this node as leader, and parts in them, since its start.
    pub entries_proposed: u64,
    pub parts_proposed: u64,
    /// Forward streams from other nodes that this node serves.
    pub forward_streams: u64,
    /// Messages that expired in the entries applied since this node started.
    pub messages_expired: u64,
    /// Requests that this node refused for a project's rate limit since it started.
    pub rate_limited: u64,
    /// How far this node's wall clock is from the voters' median.
    pub clock_off_ms: u64,
    pub clock_off: bool,
    /// Newest snapshot, and newest purged entry.
    pub snapshot: LogIndex,
    pub purged: LogIndex,
    pub log_bytes_held: u64,
    pub transfers: TransferCounts,
    /// A majority answered this leader lately; false on others.
    pub serving: bool,
    /// This node is out of service because its state differs from the cluster's.
    pub diverged: bool,
    /// Samples of peers' hash chains that this node compared with its own since it started.
    pub comparisons: u64,
}

/// One node's replica of one group. A cheap handle; clones share it.
pub struct Replica<W: World> {
    pub(crate) shared: Arc<Shared<W>>,
    /// All groups of the node, in their order.
    pub(crate) groups: Arc<[Arc<Shared<W>>]>,
}

impl<W: World> Clone for Replica<W> {
    fn clone(&self) -> Self {
        Replica { shared: self.shared.clone(), groups: self.groups.clone() }
    }
}

impl<W: World> Replica<W> {
    /// Opens the state of each group, replays the log and begins to take part. Gives this node's
    /// replicas in the order of `states`: one at least, and as many on every node and at every start.
    ///
    /// `members`: the voters of a new cluster, the same list on each of them. Once the log holds
    /// anything, only a second address to try for each peer. `None`: waits to be added by a leader.
    /// The owner of `log` drives its `drain`; without that, this never returns.
    pub async fn start(
        world: W,
        options: ReplicaOptions,
        log: Log<W::Disk>,
        states: Vec<W::State>,
        members: Option<Vec<Member>>,
    ) -> Result<Vec<Replica<W>>, StartError> {
        let mut opened: Vec<(Arc<Shared<W>>, Adapters<W>)> = Vec::new();
        for (group, state) in (0..).map(GroupId).zip(states) {
            let options = ReplicaOptions { group, ..options.clone() };
            let peers = opened.last().map(|(before, _)| before.peers.beside()).unwrap_or_default();
            let shared = prepare(world.clone(), options, log.clone(), state, peers).await?;
            let adapters = adapters(&shared)?;
            opened.push((shared, adapters));
        }
        let groups: Arc<[_]> = opened.iter().map(|(shared, _)| shared.clone()).collect();
        for (shared, (store, machine)) in opened {
            if let Some(members) = &members {
                shared.peers.lineage.settle_as_founder();
                shared.addresses.configure(members);
            }
            build(&shared, store, machine).await?;
            if let Some(members) = &members {
                bootstrap(&shared, members).await?;
            }
            spawn_tasks(&shared);
        }
        let first = &groups[0];
        first.tasks.spawn(crate::net::server::accept_loop(groups.clone()));
        if options.peer_address.is_some() {
            first.tasks.spawn(addresses::log_warnings(first.clone()));
        }
        for place in 1..groups.len() {
            groups[place].tasks.spawn(crate::cluster::follow::run(groups.clone(), place));
        }
        let handle =
            |shared: &Arc<Shared<W>>| Replica { shared: shared.clone(), groups: groups.clone() };
        Ok(groups.iter().map(handle).collect())
    }

    /// Completes with the first error this replica cannot go on after: the process must end.
    pub async fn fatal(&self) -> String {
        self.shared.fatal.wait().await
    }

    /// The error this replica cannot go on after, if there is one.
    pub fn failure(&self) -> Option<String> {
        self.shared.fatal.get()
    }

    /// Waits until this node has applied everything its log held when it started, as the leader
    /// confirms it. `false` when that took longer than `patience`.
    pub async fn recovered(&self, patience: Duration) -> bool {
        let work = self.shared.raft().wait_for_recovery(Some(patience));
        work.await.is_ok()
    }

    pub fn metrics(&self) -> ReplicaMetrics {
        let shared = &self.shared;
        let clock_off_ms = shared.clock_off_ms.load(Ordering::Relaxed);
        let log = shared.group_log.state();
        ReplicaMetrics {
            entries_proposed: shared.intake.entries.load(Ordering::Relaxed) as u64,
            parts_proposed: shared.intake.parts.load(Ordering::Relaxed) as u64,
            forward_streams: shared.intake.streams() as u64,
            messages_expired: shared.expiries.total(),
            rate_limited: shared.proposer.rate_limited(),
            clock_off_ms,
            clock_off: clock_off_ms > shared.options.clock_off_ms_max,
            snapshot: shared.retention.current().map_or(LogIndex(0), |current| current.index()),
            purged: LogIndex(log.purged.map_or(0, |(index, _)| index)),
            log_bytes_held: log.entry_bytes,
            transfers: shared.retention.counts(),
            serving: crate::proposals::lane::serving(shared),
            diverged: shared.peers.has_diverged(),
            comparisons: shared.comparisons.count.load(Ordering::Relaxed),
        }
    }

    /// Newest entry this node remembers to be durable and committed on `peer`: the peer is refused
    /// once it comes with less. 0 when nothing is remembered.
    pub fn remembered(&self, peer: NodeId) -> LogIndex {
        LogIndex(self.shared.peers.held_by(peer))
    }

    /// Takes a snapshot now, whatever the log's size.
    pub async fn take_snapshot(&self) -> std::io::Result<()> {
        crate::snapshots::retention::take(&self.shared).await
    }

    /// Hands leadership over, if this node leads and another voter exists, and waits for that for at
    /// most `limit`. The replica goes on serving, and can be elected again.
    pub async fn step_down(&self, limit: Duration) {
        let shared = &self.shared;
        let leads = || shared.role.leading() && has_other_voters(shared);
        if !leads() {
            return;
        }
        crate::cluster::membership::give_away(shared).await;
        let replaced = async {
            while leads() {
                shared.runtime.sleep(Duration::from_millis(10)).await;
            }
        };
        // `shutdown` tries again.
        within(&*shared.runtime, limit, replaced).await;
    }

    /// Stops taking work, hands leadership over, waits for what is under way, flushes, stops.
    /// Within about twice `shutdown_ms_max`.
    pub async fn shutdown(&self) {
        let shared = &self.shared;
        shared.draining.set();
        shared.proposer.refuse_open(NotDone::ShuttingDown);
        let limit = Duration::from_millis(shared.options.shutdown_ms_max);
        if shared.role.leading() {
            crate::cluster::membership::give_away(shared).await;
        }
        let quiet = async {
            while shared.role.leading() && has_other_voters(shared) || shared.proposer.busy() {
                shared.runtime.sleep(Duration::from_millis(10)).await;
            }
        };
        if within(&*shared.runtime, limit, quiet).await.is_none() {
            tracing::warn!(
                "stopping with requests in flight; their outcome is unknown to the clients"
            );
        }
        shared.stop.set();
        shared.effects.stop();
        if let Err(error) = shared.raft().try_shutdown().await {
            tracing::warn!(%error, "consensus did not stop cleanly");
        }
        shared.pool.clear();
        let stopped = within(&*shared.runtime, limit, shared.tasks.stopped()).await;
        if stopped.is_none() {
            tracing::warn!("some of the replica's tasks did not stop in time");
        }
        if let Err(error) = crate::snapshots::retention::flush(shared).await {
            tracing::error!(%error, "the state was not flushed; the log will be replayed");
        }
    }
}

/// What openraft stores into: the log and the state.
type Adapters<W> = (LogStore<<W as World>::Rt, <W as World>::Disk>, StateMachine<W>);

/// The log store and the state machine alone, as openraft sees them, without agreement around
/// them: for storage suites.
pub async fn open_storage<W: World>(
    world: W,
    options: ReplicaOptions,
    log: Log<W::Disk>,
    state: W::State,
) -> Result<Adapters<W>, StartError> {
    adapters(&prepare(world, options, log, state, PeerMemory::default()).await?)
}

/// Replays the log and begins to take part in elections.
async fn build<W: World>(
    shared: &Arc<Shared<W>>,
    mut store: LogStore<W::Rt, W::Disk>,
    machine: StateMachine<W>,
) -> Result<(), StartError> {
    let vote = store.read_vote().await;
    if let Some(vote) = vote.map_err(|error| StartError::new("reading the vote", error))? {
        // What this node knows of terms, until openraft says more.
        let since = shared.runtime.elapsed();
        shared.role.set(Role { term: vote.leader_id.term, since, ..Role::default() });
    }
    let factory = Factory { shared: shared.clone() };
    let config = crate::raft::config::raft_config(&shared.options)
        .map_err(|error| StartError::new("checking the election timing", error))?;
    let raft = Raft::build(shared.options.node.0, Arc::new(config), factory, store, machine)
        .await
        .map_err(|error| StartError::new("replaying the log", error))?;
    assert!(shared.raft.set(raft).is_ok(), "openraft is built once");
    shared.raft().run();
    Ok(())
}

fn adapters<W: World>(shared: &Arc<Shared<W>>) -> Result<Adapters<W>, StartError> {
    let machine = StateMachine::open(shared.clone())
        .map_err(|error| StartError::new("reading the state", error))?;
    let store = LogStore::new(shared.group_log.clone(), shared.options.append_bytes_max);
    Ok((store, machine))
}

fn has_other_voters<W: World>(shared: &Shared<W>) -> bool {
    let me = shared.options.node.0;
    crate::cluster::watch::membership_of(shared).voter_ids().any(|voter| voter != me)
}

/// Opens the state and puts together what the parts share.
async fn prepare<W: World>(
    world: W,
    options: ReplicaOptions,
    log: Log<W::Disk>,
    state: W::State,
    peers: PeerMemory,
) -> Result<Arc<Shared<W>>, StartError> {
    let state = Arc::new(state);
    let (opener, group, me) = (state.clone(), options.group, options.node);
    let boot = options.boot;
    let opened = W::Rt::spawn_blocking(move || {
        let kv = opener.open()?;
        let engine = Engine::open(StagedKv::new(kv.clone()), group, me, boot)
            .map_err(std::io::Error::other)?;
        let records = engine.meta(ROW_SNAPSHOTS).map_err(std::io::Error::other)?;
        let current = Current::<W>::find(opener.latest()?, records.as_deref())?;
        Ok::<_, std::io::Error>((kv, Book::open(engine)?, current))
    })
    .await
    .and_then(|opened| opened)
    .map_err(|error| StartError::new("opening the state", error))?;
    let (kv, book, current) = opened;
    let runtime = world.runtime();
    let group_log = log.group(options.group);
    let applied = book.applied();
    check_state_reaches(applied, &group_log)
        .map_err(|error| StartError::new("opening the state", error))?;
    align_with_state(&group_log, book.last_applied())
        .map_err(|error| StartError::new("repairing the log", error))?;
    let log_bytes = group_log.state().entry_bytes;
    let current = current.filter(|current| reaches_log(current.index(), &group_log));
    let shared = Shared {
        net: world.net(),
        world,
        group_log,
        log,
        state,
        book: Mutex::new(book),
        writable: Default::default(),
        kv: Mutex::new(kv),
        progress: Progress::default(),
        role: RoleCell::default(),
        proposer: Proposer::new(&options, runtime.elapsed()),
        intake: Intake::new(options.intake_bytes_max),
        effects: EffectHub::default(),
        expiries: Default::default(),
        reads: Reads::default(),
        commits: Default::default(),
        pool: Pool::default(),
        peers,
        addresses: Addresses::default(),
        health: HealthTracker::default(),
        key_source: Default::default(),
        problems: Default::default(),
        directory: Directory::default(),
        comparisons: Default::default(),
        steering: Steering::default(),
        clock_off_ms: AtomicU64::new(0),
        retention: Retention::new(current, applied, log_bytes, options.log_bytes_keep),
        changing: Exclusive::default(),
        disks: Disks::default(),
        stop: Latch::default(),
        draining: Latch::default(),
        fatal: Fatal::default(),
        tasks: Tasks::new(runtime.clone()),
        raft: OnceLock::new(),
        runtime,
        options,
    };
    Ok(Arc::new(shared))
}

/// Whether the log has every entry after `snapshot`. It does not if `align_with_state` has purged
/// it beyond that snapshot, which is then useless to a follower, and openraft takes a new one.
fn reaches_log<D: LogDisk>(snapshot: LogIndex, log: &GroupLog<D>) -> bool {
    log.state().purged.is_none_or(|(purged, _)| snapshot.0 >= purged)
}

/// Begins a new cluster, unless the log already holds something.
async fn bootstrap<W: World>(
    shared: &Arc<Shared<W>>,
    members: &[Member],
) -> Result<(), StartError> {
    let nodes: BTreeMap<u64, PeerNode> = members
        .iter()
        .cloned()
        .map(|member| {
            let Member { node, peer_address, http_address, .. } = member;
            (node.0, PeerNode { peer_address, http_address })
        })
        .collect();
    match shared.raft().initialize(nodes).await {
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(StartError::new("initializing the cluster", error)),
    }
}

fn spawn_tasks<W: World>(shared: &Arc<Shared<W>>) {
    let tasks = &shared.tasks;
    tasks.spawn(crate::cluster::watch::roles(shared.clone()));
    tasks.spawn(crate::cluster::watch::pings(shared.clone()));
    tasks.spawn(crate::cluster::probes::run(shared.clone()));
    tasks.spawn(crate::cluster::divergence::run(shared.clone()));
    tasks.spawn(health::monitor(shared.clone()));
    tasks.spawn(Step::Propose.during(Box::pin(crate::proposals::intake::run(shared.clone()))));
    tasks.spawn(Step::Propose.during(Box::pin(crate::proposals::lane::run(shared.clone()))));
    tasks.spawn(crate::applied::reads::run(shared.clone()));
    tasks.spawn(crate::proposals::ticker::run(shared.clone()));
    tasks.spawn(crate::snapshots::retention::run(shared.clone()));
    tasks.spawn(crate::cluster::membership::finish_changes(shared.clone()));
}

impl<W: World> Replica<W> {
    fn queue(&self, request: Request) -> Result<Ticket, NotDone> {
        let _step = Step::Propose.begin();
        let shared = &self.shared;
        if shared.draining.is_set() || shared.fatal.get().is_some() {
            return Err(NotDone::ShuttingDown);
        }
        if request.command.grows() && crate::cluster::disk::is_low(shared) {
            return Err(NotDone::DiskFull);
        }
        let encoded = encode_request(&request);
        if encoded.len() > COMMAND_BYTES_MAX {
            return Err(NotDone::TooLarge);
        }
        let now = shared.runtime.elapsed();
        let command = &request.command;
        let is_bulk = matches!(command, Command::Work(WorkCommand::AppendPackage { .. }));
        // Not a join that starts or ends a runner: that stays behind the reports before it.
        let is_urgent = matches!(
            command,
            Command::Work(WorkCommand::JoinRunner { boot, seen, .. }) if boot == seen
        );
        let messages = Messages {
            found: self.found_by(&request),
            posted: command.posted(),
            is_bulk,
            is_urgent,
        };
        shared.proposer.queue(request.project, encoded, messages, now)
    }

    async fn propose_inner(
        &self,
        request: Request,
        patience: Duration,
    ) -> Result<Outcome, Failure> {
        if request.command.check_version(self.cluster().version).is_err() {
            // The cluster may have been upgraded a moment ago.
            self.barrier_inner(patience).await?;
            request.command.check_version(self.cluster().version)?;
        }
        let mut ticket = self.queue(request).map_err(Failure::NotDone)?;
        match within(&*self.shared.runtime, patience, &mut ticket.answer).await {
            Some(Ok(answer)) => answer,
            // The replica is gone, and with it the knowledge of what became of the request.
            Some(Err(_)) => Err(Failure::Unknown),
            None if ticket.withdraw() || mutants::on(Mutant::TimeoutToldAsNotDone) => {
                Err(Failure::NotDone(self.why_not()))
            }
            None => Err(Failure::Unknown),
        }
    }

    /// How many messages a request finds, about: many are asked for where few are.
    fn found_by(&self, request: &Request) -> usize {
        let most = request.command.messages();
        match &request.command {
            Command::ReserveMessages { queue, .. }
            | Command::Queue(QueueCommand::Receive { queue, .. })
                if most > FEW_MESSAGES =>
            {
                let mut ready = 0;
                self.look(&mut |rows| {
                    let found = read::count_ready_at_most(rows, &request.project, queue);
                    ready = found.ok().and_then(Result::ok).unwrap_or(0);
                });
                most.min(ready)
            }
            _ => most,
        }
    }

    /// Why a request got no place within its patience.
    fn why_not(&self) -> NotDone {
        let role = self.shared.role.get();
        let deposed = role.leading && !crate::proposals::lane::serving(&self.shared);
        let is_healthy = health::of_self(&self.shared, &role).is_healthy();
        if deposed || !is_healthy { NotDone::NoLeader } else { NotDone::Overloaded }
    }

    async fn barrier_inner(&self, patience: Duration) -> Result<(), Failure> {
        let shared = &self.shared;
        let work = async {
            if health::is_stalled(shared) {
                return Err(NotDone::NoLeader);
            }
            let joined = shared.reads.join().ok_or(NotDone::Overloaded)?;
            let index = joined.await.map_err(|_| NotDone::ShuttingDown)??;
            if !mutants::on(Mutant::ReadBeforeApplied) {
                shared.progress.reached(index).await;
            }
            Ok(())
        };
        match within(&*shared.runtime, patience, work).await {
            Some(result) => result.map_err(Failure::NotDone),
            None => Err(Failure::NotDone(self.why_not())),
        }
    }

    async fn view_inner(&self, patience: Duration) -> Result<Arc<dyn KvRead>, Failure> {
        let shared = self.shared.clone();
        match within(&*shared.runtime, patience, shared.view()).await {
            Some(Ok(view)) => {
                let report = move |error: &_| shared.fatal.unreadable(error);
                Ok(Arc::new(Watched { rows: Box::new(view), report }))
            }
            Some(Err(error)) => Ok(Arc::new(Unreadable(error.to_string()))),
            None => Err(Failure::NotDone(NotDone::Overloaded)),
        }
    }
}

impl<W: World> Consensus for Replica<W> {
    fn propose(
        &self,
        request: Request,
        patience: Duration,
    ) -> BoxFuture<'_, Result<Outcome, Failure>> {
        Box::pin(self.propose_inner(request, patience))
    }

    fn barrier(&self, patience: Duration) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.barrier_inner(patience))
    }

    fn view(&self, patience: Duration) -> BoxFuture<'_, Result<Arc<dyn KvRead>, Failure>> {
        Box::pin(self.view_inner(patience))
    }

    fn look(&self, read: &mut dyn FnMut(&dyn KvRead)) {
        let report = |error: &_| self.shared.fatal.unreadable(error);
        lock(&self.shared.book).look(&mut |rows| read(&Watched { rows, report }));
    }

    fn log_time(&self) -> Millis {
        self.shared.progress.get().log_time
    }

    fn cluster(&self) -> ClusterState {
        self.shared.progress.get().cluster
    }

    fn effects(&self, wanted: EffectFilter) -> Box<dyn EffectStream> {
        Box::new(self.shared.effects.subscribe(wanted))
    }

    fn runner_effects(&self, runner: &RunnerId) -> Box<dyn EffectStream> {
        let own = runner.clone();
        Box::new(self.shared.effects.subscribe(
            move |effect| matches!(effect, Effect::RunnerChanged { runner, .. } if *runner == own),
        ))
    }

    fn status(&self) -> ClusterStatus {
        let shared = &self.shared;
        let metrics = metrics_of(shared);
        let role = shared.role.get();
        let applied = shared.progress.get();
        let clock_off_ms = shared.clock_off_ms.load(Ordering::Relaxed);
        let voters: Vec<u64> = metrics.membership_config.voter_ids().collect();
        let matched = |id: &u64| metrics.replication.as_ref()?.get(id).copied().flatten();
        let mut members: Vec<Member> = metrics
            .membership_config
            .nodes()
            .map(|(id, node)| Member {
                node: NodeId(*id),
                peer_address: node.peer_address.clone(),
                http_address: node.http_address.clone(),
                voter: voters.contains(id),
                matched: matched(id).map(|id| log_index(id.index)),
            })
            .collect();
        members.sort_by_key(|member| member.node);
        ClusterStatus {
            me: shared.options.node,
            leader: role.leader,
            term: role.term,
            committed: metrics.local_committed.map_or(LogIndex(0), |id| log_index(id.index)),
            applied: applied.index,
            chain: applied.chain,
            log_time: applied.log_time,
            has_majority: !role.leading || crate::proposals::lane::has_majority(shared),
            health: health::of_self(shared, &role),
            unavailable: if role.leading { shared.health.unavailable() } else { Vec::new() },
            log_time_offset: health::log_time_offset(shared, &role),
            clock_off: Millis(clock_off_ms),
            clock_wrong: clock_off_ms > shared.options.clock_off_ms_max,
            disk_low: shared.log.stats().low,
            members,
        }
    }

    fn report(&self) -> GroupReport {
        crate::cluster::reports::of_group(&self.shared)
    }

    fn report_keys(&self, source: KeySource) {
        self.shared.key_source.get_or_init(|| source);
    }

    fn check_members(&self) -> BoxFuture<'_, Vec<MemberCheck>> {
        Box::pin(crate::cluster::probes::check_members(&self.shared))
    }

    fn policies(&self) -> BTreeMap<NodeId, Vec<PolicySetting>> {
        crate::cluster::probes::policies(&self.shared)
    }

    fn publish_problems(&self, problems: NodeProblems) {
        *lock(&self.shared.problems) = Some(problems);
    }

    fn problems(&self) -> BTreeMap<NodeId, NodeProblems> {
        crate::cluster::probes::problems(&self.shared)
    }

    fn origin(&self) -> String {
        self.shared.peers.lineage.label()
    }

    fn warnings(&self) -> Vec<String> {
        let refused = self.shared.peers.lineage.warnings(self.shared.runtime.elapsed());
        let peers = &self.shared.peers;
        let excluded = match peers.condemned() {
            true => vec![peers.verdict().to_owned()],
            false => self.groups.iter().flat_map(|group| group.comparisons.warnings()).collect(),
        };
        [excluded, refused, addresses::warnings(&self.shared)].concat()
    }

    fn change_membership(
        &self,
        change: MembershipChange,
        patience: Duration,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        Box::pin(async move {
            let work = crate::cluster::membership::change(&self.shared, &self.groups, change);
            within(&*self.shared.runtime, patience, work)
                .await
                .unwrap_or(Err(MembershipError::Unknown))
        })
    }
}
