//! A leader with the real engine and the real placer, which records every task start.
//!
//! Unlike `TestNode`, it can be copied. Its placer runs only on request and cannot enable refill.

use std::future::{pending, ready};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fmt, io};

use bessemer_engine::{Engine, PartResult, encode_batch, encode_part, read_work};
use bessemer_model::work::{Assignment, MessageSlot, MessageTask};
use bessemer_model::{
    BootCount, ClusterState, ClusterVersion, Command, Effect, Failure, GroupId, LaneSeq, LogIndex,
    Millis, NodeId, Outcome, ProjectId, QueueName, Rejection, Request, RunnerId, TaskId,
    WorkCommand, WorkOutcome,
};
use bessemer_seam::BoxFuture;
use bessemer_seam::consensus::{
    ClusterStatus, Consensus, EffectFilter, EffectStream, Effects, MembershipChange,
    MembershipError,
};
use bessemer_seam::health::{GroupReport, Health, KeySource, LogTimeOffset, MemberCheck};
use bessemer_seam::kv::{EachPair, KvRead, Table};
use bessemer_seam::kv_memory::MemoryKv;
use bessemer_seam::runtime::Runtime;
use futures_util::FutureExt;

const ME: NodeId = NodeId(1);

/// A task that got a slot.
#[derive(Clone, PartialEq, Eq)]
pub struct Start {
    pub work: Work,
    pub project: u64,
    pub runner: RunnerId,
    pub shared_slot: Option<u32>,
}

impl fmt::Debug for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.work {
            Work::Task(task) => write!(f, "task {}", task.0)?,
            Work::Message(queue) => write!(f, "a message in {queue}")?,
        }
        write!(f, " of project {} on {}", self.project, self.runner)?;
        self.shared_slot.map_or(Ok(()), |number| write!(f, " in shared slot {number}"))
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd)]
pub enum Work {
    Task(TaskId),
    /// The next message of this queue. The id of its task depends on the log.
    Message(QueueName),
}

/// How much of each proposal of the placer is applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// All of it, as in production.
    Batch,
    /// Only its first start, so that the placer reads the state again after each, as refill does.
    Stepwise,
}

pub struct Node(Mutex<Replica>);

struct Replica {
    engine: Engine<MemoryKv>,
    now: Millis,
    unavailable: Vec<NodeId>,
    mode: Mode,
    /// Since the current call of `refill` or of the placer began.
    starts: Vec<Start>,
    /// Whether the newest entry had the effect `TasksWaiting`.
    wakes_placer: bool,
    rows_looked_at: AtomicU64,
}

impl Node {
    pub fn new(version: ClusterVersion) -> Arc<Node> {
        let node = Node::open(MemoryKv::new(), Millis(1_700_000_000_000), Vec::new());
        let init = Command::InitGroup { cluster_version: version.0, secret: [7; 32] };
        node.apply("", init).unwrap();
        node
    }

    fn open(kv: MemoryKv, now: Millis, unavailable: Vec<NodeId>) -> Arc<Node> {
        let engine = Engine::open(kv, GroupId(0), ME, BootCount(1)).unwrap();
        let (mode, starts) = (Mode::Batch, Vec::new());
        Arc::new(Node(Mutex::new(Replica {
            engine,
            now,
            unavailable,
            mode,
            starts,
            wakes_placer: false,
            rows_looked_at: AtomicU64::new(0),
        })))
    }

    fn replica(&self) -> MutexGuard<'_, Replica> {
        self.0.lock().unwrap()
    }

    pub fn copy(&self) -> Arc<Node> {
        let mut replica = self.replica();
        replica.engine.commit(&[]).unwrap();
        let kv = MemoryKv::load(replica.engine.kv().dump());
        Node::open(kv, replica.now, replica.unavailable.clone())
    }

    /// Applies the command as one entry.
    pub fn apply(&self, project: &str, command: Command) -> Result<Outcome, Rejection> {
        self.replica().apply(project, command)
    }

    pub fn read<T>(&self, read: impl FnOnce(&dyn KvRead) -> T) -> T {
        read(self.replica().engine.rows().unwrap())
    }

    /// The reads of the placer so far, and the rows that its scans have returned.
    pub fn rows_looked_at(&self) -> u64 {
        self.replica().rows_looked_at.load(Ordering::Relaxed)
    }

    /// Advances the time of the next entry.
    pub fn pass(&self, time: Millis) {
        self.replica().now.0 += time.0;
    }

    pub fn set_unavailable(&self, nodes: Vec<NodeId>) {
        self.replica().unavailable = nodes;
    }

    /// Enables refill. Returns the starts of that entry, and whether it wakes the placer.
    pub fn refill(&self) -> (Vec<Start>, bool) {
        let mut replica = self.replica();
        let unavailable = replica.unavailable.clone();
        replica.apply("", Command::Work(WorkCommand::EnableRefill { unavailable })).unwrap();
        (std::mem::take(&mut replica.starts), replica.wakes_placer)
    }

    /// Runs the placer until it starts nothing more, and returns the starts in their order.
    pub fn place(self: &Arc<Node>, mode: Mode) -> Vec<Start> {
        self.replica().mode = mode;
        let mut starts = Vec::new();
        // The placer returns when it is done, but a stepwise one is dropped after its first start.
        loop {
            let is_done = bessemer_duties::place(self.clone(), Arc::new(Frozen)).now_or_never();
            starts.append(&mut self.replica().starts);
            if is_done.is_some() {
                return starts;
            }
        }
    }
}

impl Replica {
    fn apply(&mut self, project: &str, command: Command) -> Result<Outcome, Rejection> {
        let seq = self.engine.lane(ME).map_or(1, |(_, last)| last + 1);
        let lane = LaneSeq { node: ME, boot: BootCount(1), seq };
        let lane = self.engine.initialized().then_some(lane);
        let project = ProjectId::new(project);
        let request = Request { project, retry: None, origin: None, command };
        let batch = encode_batch(self.now, &[encode_part(lane, std::slice::from_ref(&request))]);
        let index = LogIndex(self.engine.applied().index.0 + 1);
        let mut told = self.engine.apply(index, &batch).unwrap();
        let PartResult::Fresh(mut results) = told.parts.remove(0).result else {
            panic!("the only proposal stream is out of order")
        };
        let outcome = results.remove(0)?;
        if let (Command::Work(command), Outcome::Work(outcome)) = (&request.command, &outcome) {
            self.record_placed(command, outcome);
        }
        for (one, _) in &told.refilled {
            self.record(Work::Task(one.task), one.task, &one.runner);
        }
        self.wakes_placer = told.effects.contains(&Effect::TasksWaiting);
        Ok(outcome)
    }

    fn record_placed(&mut self, command: &WorkCommand, outcome: &WorkOutcome) {
        match (command, outcome) {
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                for (one, _) in assignments.iter().zip(attempts).filter(|(_, it)| it.is_some()) {
                    self.record(Work::Task(one.task), one.task, &one.runner);
                }
            }
            (WorkCommand::AssignMessages { slots }, WorkOutcome::MessagesAssigned { tasks }) => {
                for (slot, task) in slots.iter().zip(tasks) {
                    if let MessageTask::Began { task, .. } = task {
                        self.record(Work::Message(slot.queue.clone()), *task, &slot.runner);
                    }
                }
            }
            _ => {}
        }
    }

    fn record(&mut self, work: Work, task: TaskId, runner: &RunnerId) {
        let job = read_work::job(self.engine.rows().unwrap(), task).unwrap().unwrap();
        let shared_slot = job.shared.map(|slot| slot.number);
        self.starts.push(Start { work, project: job.project, runner: runner.clone(), shared_slot });
    }
}

/// One command for each assignment of a proposal.
fn split(command: WorkCommand) -> Vec<WorkCommand> {
    let task = |one: Assignment| WorkCommand::AssignTasks { assignments: vec![one] };
    let message = |one: MessageSlot| WorkCommand::AssignMessages { slots: vec![one] };
    match command {
        WorkCommand::AssignTasks { assignments } => assignments.into_iter().map(task).collect(),
        WorkCommand::AssignMessages { slots } => slots.into_iter().map(message).collect(),
        other => panic!("the placer proposed {other:?}"),
    }
}

impl Consensus for Node {
    fn propose(&self, request: Request, _: Duration) -> BoxFuture<'_, Result<Outcome, Failure>> {
        let mut replica = self.replica();
        let result = match (request.command, replica.mode) {
            (Command::Work(WorkCommand::EnableRefill { .. }), _) => Err(Failure::Unknown),
            (Command::Work(command), Mode::Stepwise) => {
                for one in split(command) {
                    if replica.starts.is_empty() {
                        replica.apply("", Command::Work(one)).unwrap();
                    }
                }
                if !replica.starts.is_empty() {
                    return Box::pin(pending());
                }
                Err(Failure::Unknown)
            }
            (command, _) => Ok(replica.apply("", command).unwrap()),
        };
        Box::pin(ready(result))
    }

    fn look(&self, read: &mut dyn FnMut(&dyn KvRead)) {
        let replica = self.replica();
        read(&Counted(replica.engine.rows().unwrap(), &replica.rows_looked_at));
    }

    fn log_time(&self) -> Millis {
        self.replica().engine.applied().log_time
    }

    fn cluster(&self) -> ClusterState {
        self.replica().engine.applied().cluster
    }

    fn effects(&self, _: EffectFilter) -> Box<dyn EffectStream> {
        Box::new(WakeOnce(Some(Effects::Lagged)))
    }

    fn status(&self) -> ClusterStatus {
        let replica = self.replica();
        let applied = replica.engine.applied();
        ClusterStatus {
            me: ME,
            leader: Some(ME),
            term: 1,
            committed: applied.index,
            applied: applied.index,
            chain: applied.chain,
            log_time: applied.log_time,
            has_majority: true,
            health: Health::Healthy,
            unavailable: replica.unavailable.clone(),
            log_time_offset: LogTimeOffset(0),
            clock_off: Millis::ZERO,
            clock_wrong: false,
            disk_low: false,
            members: Vec::new(),
        }
    }

    fn barrier(&self, _: Duration) -> BoxFuture<'_, Result<(), Failure>> {
        unreachable!("the placer needs no barrier")
    }

    fn view(&self, _: Duration) -> BoxFuture<'_, Result<Arc<dyn KvRead>, Failure>> {
        unreachable!("the placer reads with `look`")
    }

    fn report(&self) -> GroupReport {
        unreachable!("the placer reads no reports")
    }

    fn report_keys(&self, _: KeySource) {}

    fn check_members(&self) -> BoxFuture<'_, Vec<MemberCheck>> {
        unreachable!("the placer checks no members")
    }

    fn change_membership(
        &self,
        _: MembershipChange,
        _: Duration,
    ) -> BoxFuture<'_, Result<(), MembershipError>> {
        unreachable!("the placer changes no members")
    }
}

struct Counted<'a>(&'a dyn KvRead, &'a AtomicU64);

impl KvRead for Counted<'_> {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: &[u8], each: EachPair<'_>) -> io::Result<()> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.scan(table, from, to, &mut |key, value| {
            self.1.fetch_add(1, Ordering::Relaxed);
            each(key, value)
        })
    }
}

/// Wakes the placer once, and then ends it.
struct WakeOnce(Option<Effects>);

impl EffectStream for WakeOnce {
    fn next(&mut self) -> BoxFuture<'_, Option<Effects>> {
        Box::pin(ready(self.0.take()))
    }
}

/// A runtime whose time does not pass, so that the placer loses no runner.
struct Frozen;

impl Runtime for Frozen {
    fn elapsed(&self) -> Duration {
        Duration::ZERO
    }

    fn wall_ms(&self) -> u64 {
        0
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(pending())
    }

    fn spawn(&self, _: BoxFuture<'static, ()>) {
        unreachable!("the placer spawns nothing")
    }

    fn random(&self) -> u64 {
        unreachable!("the placer is deterministic")
    }
}
