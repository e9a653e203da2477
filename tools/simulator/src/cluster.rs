//! The machines of a cluster: started, killed, restarted.
//!
//! Not here: what one process is made of (`node.rs`), when faults happen (`faults.rs`).
//! Invariants: a machine has at most one life at a time; its disk and state directory meet the
//!   crash before any task of the next life runs; a boot count is never used twice.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_log::memory_disk::MemoryDisk;
use bessemer_model::{BootCount, ClusterVersion, DataId, NodeId};
use bessemer_seam::health::DIVERGED;

use crate::doors::Doors;
use crate::node;
use crate::record::Record;
use crate::runtime::{BLOCKING_NS, Clock, Life, Sim};
use crate::seed::Rng;
use crate::witness::Witness;
use crate::workers::Workshop;
use crate::world::disk::Disk;
use crate::world::links::Link;
use crate::world::net::{Farewell, SimNet};
use crate::world::state::{StateCopy, StateDirectory};

/// How a process ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Death {
    /// The process alone: what it wrote stays in the machine's memory, and its workers run on.
    Process,
    /// The machine loses power: what was not synced is lost.
    Power,
}

/// More than any log of a run writes between two syncs.
const NEWEST_BYTES: u64 = 32 << 10;

/// What is done to the disks of a machine that is off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Harm {
    /// A few bits of the log turn over.
    Flip,
    /// The same, but for the newest part of it: a log can tell that it was damaged only where it was
    /// written on.
    FlipOld,
    /// A segment is shortened by what was written in about the last second.
    Truncate,
    /// Everything is gone, and the node starts on new, empty disks.
    Wipe,
    /// A copy from earlier takes the place of what was there.
    OldCopy,
}

/// How a cluster is made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    pub nodes: u64,
    /// Groups of Raft that every node is in.
    pub groups: usize,
    /// Tasks that each node runs at once; none with 0.
    pub slots: u32,
    pub link: Link,
    /// Range of the election timeout. Heartbeats are sent at a third of its minimum.
    pub election_ms: (u64, u64),
    /// Room for the log of each node.
    pub disk_bytes: u64,
    /// Size of a segment of the log: small, so that runs fill many.
    pub segment_bytes: u64,
    /// A snapshot is taken after this much log.
    pub snapshot_every_bytes: u64,
    /// Log kept for followers that lag, at most, and at least.
    pub log_bytes_max: u64,
    pub log_bytes_keep: u64,
    /// Drift and wall offset of each machine's clock, drawn up to these.
    pub drift_ppm_max: i64,
    pub wall_off_ms_max: i64,
}

struct Machine {
    /// Taken out of service for good.
    retired: bool,
    /// The highest cluster version that the installed program supports.
    cluster_version_max: ClusterVersion,
    /// Name of its data directory.
    data: DataId,
    /// A copy of its disks from earlier.
    copy: Option<Copy>,
    /// What happens to its disks before it starts again.
    harm: Option<Harm>,
    /// What happened to them so far.
    harms: u64,
    disk: Disk,
    /// How long blocking work takes on it, in nanoseconds.
    blocking_ns: (u64, u64),
    /// The state of each group.
    states: Vec<StateDirectory>,
    /// What runs for each group.
    shops: Vec<Workshop>,
    clock: Clock,
    boot: u64,
    life: Option<Life>,
    /// How the present life is to end when somebody ends it on purpose.
    death: Death,
    /// Not started again before this time; never while `None` and alive.
    down_until: Option<Duration>,
}

/// A machine's disks as they were at some moment.
struct Copy {
    disk: MemoryDisk,
    states: Vec<StateCopy>,
    boot: u64,
}

struct State {
    rng: Rng,
    machines: BTreeMap<NodeId, Machine>,
    /// Lives that ended for a reason of their own, in order.
    accidents: Vec<Accident>,
    deaths: u64,
    starts: u64,
    /// So many members vote at the least, whatever becomes of changes under way.
    voters_min: u64,
}

/// A process that ended by itself: it met an error it cannot go on after, or refused to start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Accident {
    pub node: NodeId,
    pub text: String,
    /// A fault that struck explains it.
    pub expected: bool,
}

impl Machine {
    /// Its disks do not hold what they should, or soon will not: it may refuse to start, and others
    /// may refuse it.
    fn damaged(&self) -> bool {
        self.harm.is_some() || self.harms > 0
    }

    /// Does `harm` to the disks of a machine that is off.
    fn suffer(&mut self, harm: Harm, rng: &mut Rng) {
        self.harms += 1;
        match harm {
            Harm::Flip | Harm::FlipOld => {
                let spared_bytes = if harm == Harm::Flip { 0 } else { NEWEST_BYTES };
                for _ in 0..rng.between(1, 4) {
                    self.disk.flip(spared_bytes);
                }
            }
            Harm::Truncate => self.disk.truncate_log(),
            Harm::Wipe => {
                self.disk.restore(None);
                self.states.iter().for_each(|state| state.restore(&StateCopy::default()));
                self.data = DataId(rng.draw() | 1);
                self.boot = 0;
            }
            Harm::OldCopy => {
                let copy = self.copy.take().expect("a machine without a copy is not harmed so");
                self.disk.restore(Some(&copy.disk));
                for (state, copy) in self.states.iter().zip(&copy.states) {
                    state.restore(copy);
                }
                self.boot = copy.boot;
            }
        }
    }
}

/// A machine that was never on.
fn machine(sim: &Sim, settings: &Settings, node: NodeId, rng: &mut Rng) -> Machine {
    let drift = settings.drift_ppm_max.unsigned_abs();
    let wall = settings.wall_off_ms_max.unsigned_abs();
    Machine {
        retired: false,
        cluster_version_max: ClusterVersion::NEWEST,
        data: DataId(rng.draw() | 1),
        copy: None,
        harm: None,
        harms: 0,
        disk: Disk::new(sim, node, settings.disk_bytes),
        blocking_ns: BLOCKING_NS,
        states: (0..settings.groups).map(|_| StateDirectory::new(sim)).collect(),
        shops: (0..settings.groups).map(|_| Workshop::default()).collect(),
        clock: Clock::new(
            rng.below(1_000_000),
            rng.between(0, 2 * drift) as i64 - drift as i64,
            rng.between(0, 2 * wall) as i64 - wall as i64,
        ),
        boot: 0,
        life: None,
        death: Death::Power,
        down_until: Some(sim.now()),
    }
}

/// A whole cluster. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    pub sim: Sim,
    pub net: SimNet,
    pub doors: Doors,
    pub record: Record,
    pub witness: Witness,
    pub settings: Arc<Settings>,
    state: Arc<Mutex<State>>,
}

impl Cluster {
    /// Makes the machines; none is on yet.
    pub fn new(sim: &Sim, settings: Settings) -> Cluster {
        let mut rng = sim.fork_rng();
        let nodes: Vec<NodeId> = (1..=settings.nodes).map(NodeId).collect();
        let machines = nodes.iter().map(|node| (*node, machine(sim, &settings, *node, &mut rng)));
        let machines = machines.collect();
        let voters_min = settings.nodes;
        let (accidents, deaths, starts) = (Vec::new(), 0, 0);
        let state = State { rng, machines, accidents, deaths, starts, voters_min };
        Cluster {
            sim: sim.clone(),
            net: SimNet::new(sim, settings.link),
            doors: Doors::new(sim, nodes),
            record: Record::new(settings.groups),
            witness: Witness::default(),
            settings: Arc::new(settings),
            state: Arc::new(Mutex::new(state)),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The nodes in service, in ascending order.
    pub fn nodes(&self) -> Vec<NodeId> {
        let state = self.lock();
        let serving = state.machines.iter().filter(|(_, machine)| !machine.retired);
        serving.map(|(node, _)| *node).collect()
    }

    /// The disk and the states of every machine there ever was.
    pub fn storage(&self) -> Vec<(Disk, Vec<StateDirectory>)> {
        let state = self.lock();
        let machines = state.machines.values();
        machines.map(|machine| (machine.disk.clone(), machine.states.clone())).collect()
    }

    /// Workers that outlived their node's process, and were found by the next.
    pub fn workers_found(&self) -> u64 {
        let state = self.lock();
        state.machines.values().flat_map(|machine| &machine.shops).map(Workshop::found).sum()
    }

    /// Puts a new machine into service under an id that was never used; it starts soon.
    pub fn add(&self) -> NodeId {
        let node = {
            let mut state = self.lock();
            let newest = state.machines.keys().next_back().map_or(0, |node| node.0);
            let node = NodeId(newest + 1);
            let added = machine(&self.sim, &self.settings, node, &mut state.rng);
            state.machines.insert(node, added);
            node
        };
        self.sim.note(format_args!("add {node}"));
        self.doors.set_nodes(self.nodes());
        node
    }

    /// Installs a program that supports cluster versions up to `max`; `node` runs it from its next
    /// start.
    pub fn install(&self, node: NodeId, max: ClusterVersion) {
        self.sim.note(format_args!("install version {max} on {node}"));
        if let Some(machine) = self.lock().machines.get_mut(&node) {
            machine.cluster_version_max = max;
        }
    }

    /// Takes a machine out of service for good.
    pub fn retire(&self, node: NodeId) {
        self.sim.note(format_args!("retire {node}"));
        if let Some(machine) = self.lock().machines.get_mut(&node) {
            machine.retired = true;
        }
        self.doors.set_nodes(self.nodes());
        self.kill(node, Death::Power, Duration::ZERO);
    }

    /// Nodes in service whose disks do not hold what they should.
    pub fn damaged(&self) -> Vec<NodeId> {
        let state = self.lock();
        let damaged = |machine: &&Machine| machine.damaged() && !machine.retired;
        let machines = state.machines.iter().filter(|(_, machine)| damaged(machine));
        machines.map(|(node, _)| *node).collect()
    }

    /// Takes a copy of what is durable on the disks of `node`.
    pub fn take_copy(&self, node: NodeId) {
        self.sim.note(format_args!("copy {node}"));
        if let Some(machine) = self.lock().machines.get_mut(&node) {
            let states = machine.states.iter().map(StateDirectory::copy).collect();
            machine.copy = Some(Copy { disk: machine.disk.copy(), states, boot: machine.boot });
        }
    }

    /// Ends the process of `node` and does `harm` to its disks before it starts again, after
    /// `down`. Nothing happens when so many are damaged that no majority would be left, or when
    /// there is no copy to go back to.
    pub fn harm(&self, node: NodeId, harm: Harm, down: Duration) {
        if !self.may_harm(node) {
            return;
        }
        {
            let mut state = self.lock();
            let Some(machine) = state.machines.get_mut(&node) else { return };
            if harm == Harm::OldCopy && machine.copy.is_none() {
                return;
            }
            machine.harm = Some(harm);
        }
        self.kill(node, Death::Power, down);
    }

    /// A row of each state of `node` cannot be read any more. Nothing happens when so many are damaged
    /// that no majority would be left.
    pub fn rot(&self, node: NodeId) {
        if !self.may_harm(node) {
            return;
        }
        self.sim.note(format_args!("rot {node}"));
        if let Some(machine) = self.lock().machines.get_mut(&node) {
            machine.harms += 1;
            machine.states.iter().for_each(StateDirectory::rot);
        }
    }

    /// A member is asked to leave. Whether it does, nobody may know for a while.
    pub fn note_leaving(&self) {
        let mut state = self.lock();
        state.voters_min = state.voters_min.saturating_sub(1);
    }

    pub fn note_joined(&self) {
        self.lock().voters_min += 1;
    }

    /// Whether a majority of voters stays whole when `node` is harmed.
    pub fn may_harm(&self, node: NodeId) -> bool {
        let damaged = self.damaged();
        let spared = self.lock().voters_min.saturating_sub(1) as usize / 2;
        damaged.contains(&node) || damaged.len() < spared
    }

    /// The present life of `node`.
    pub fn life(&self, node: NodeId) -> Option<Life> {
        let life = self.lock().machines.get(&node).and_then(|machine| machine.life);
        life.filter(|life| self.sim.is_alive(*life))
    }

    /// Lets blocking work on `node` take between the two from now on, in nanoseconds.
    pub fn set_blocking_ns(&self, node: NodeId, range: (u64, u64)) {
        if let Some(machine) = self.lock().machines.get_mut(&node) {
            machine.blocking_ns = range;
        }
        if let Some(life) = self.life(node) {
            self.sim.set_blocking_ns(life, range);
        }
    }

    pub fn disk(&self, node: NodeId) -> Disk {
        self.lock().machines[&node].disk.clone()
    }

    /// The state of each group on `node`.
    pub fn states(&self, node: NodeId) -> Vec<StateDirectory> {
        self.lock().machines[&node].states.clone()
    }

    pub fn accidents(&self) -> Vec<Accident> {
        self.lock().accidents.clone()
    }

    /// Ends of processes and starts so far.
    pub fn turnover(&self) -> (u64, u64) {
        let state = self.lock();
        (state.deaths, state.starts)
    }

    /// Ends the process of `node`; it starts again after `down`.
    pub fn kill(&self, node: NodeId, death: Death, down: Duration) {
        let now = self.sim.now();
        let life = {
            let mut state = self.lock();
            let Some(machine) = state.machines.get_mut(&node) else { return };
            machine.death = death;
            machine.down_until = Some(now + down);
            machine.life
        };
        if let Some(life) = life {
            self.sim.note(format_args!("kill {node} {death:?} for {down:?}"));
            self.sim.kill(life);
        }
    }

    /// Lets every machine that is down start at the next look of `supervise`.
    pub fn start_all_soon(&self) {
        let now = self.sim.now();
        for machine in self.lock().machines.values_mut().filter(|machine| machine.life.is_none()) {
            machine.down_until = Some(now);
        }
    }

    /// Starts machines whose time has come, for as long as it is polled.
    pub async fn supervise(self) {
        loop {
            let now = self.sim.now();
            let due: Vec<NodeId> = {
                let state = self.lock();
                let down = state
                    .machines
                    .iter()
                    .filter(|(_, machine)| machine.life.is_none() && !machine.retired);
                down.filter(|(_, machine)| machine.down_until.is_none_or(|until| until <= now))
                    .map(|(node, _)| *node)
                    .collect()
            };
            for node in due {
                self.start(node);
            }
            self.sim.sleep(Duration::from_millis(20)).await;
        }
    }

    /// Begins a life of `node`.
    fn start(&self, node: NodeId) {
        let (life, boot, harms, data, disk, directories, shops) = {
            let mut state = self.lock();
            let State { machines, rng, .. } = &mut *state;
            let machine = machines.get_mut(&node).expect("only machines are started");
            if let Some(harm) = machine.harm.take() {
                self.sim.note(format_args!("harm {node} {harm:?}"));
                machine.suffer(harm, rng);
            }
            let life = self.sim.begin_life(node, machine.clock.clone());
            self.sim.set_blocking_ns(life, machine.blocking_ns);
            machine.life = Some(life);
            machine.boot += 1;
            machine.down_until = None;
            machine.death = Death::Power;
            let (boot, harms, data) = (BootCount(machine.boot), machine.harms, machine.data);
            let (disk, directories) = (machine.disk.clone(), machine.states.clone());
            let shops = machine.shops.clone();
            state.starts += 1;
            (life, boot, harms, data, disk, directories, shops)
        };
        self.sim.note(format_args!("start {node} boot {boot}"));
        let mourner = self.clone();
        self.sim.on_death(life, move || mourner.mourn(node, life));
        let net = self.net.open(node, life);
        let (record, witness) = (self.record.clone(), self.witness.clone());
        let world = node::SimWorld::new(&self.sim, net, (node, life), record, witness);
        let disk = disk.open_for(life);
        let cluster_version_max = self.lock().machines[&node].cluster_version_max;
        let process = node::Process {
            cluster_version_max,
            world,
            life,
            node,
            boot,
            harms,
            data,
            states: directories.iter().map(|state| state.open_on(disk.clone())).collect(),
            shops,
            disk,
            doors: self.doors.clone(),
            settings: self.settings.clone(),
            members: (node.0 <= self.settings.nodes).then(|| {
                (1..=self.settings.nodes).map(|node| node::member(NodeId(node))).collect()
            }),
        };
        let cluster = self.clone();
        self.sim.spawn(life, async move {
            let end = process.run().await;
            cluster.end_by_itself(node, life, end);
        });
    }

    /// A process ended by itself: it was asked to, or met an error it cannot go on after.
    fn end_by_itself(&self, node: NodeId, life: Life, end: Result<(), String>) {
        if !self.sim.is_alive(life) {
            // The power failed under it, and the error was its last word.
            return;
        }
        self.sim.note(format_args!("node {node} ends: {end:?}"));
        {
            let mut state = self.lock();
            if let Some(machine) = state.machines.get_mut(&node) {
                machine.death = Death::Process;
                let expected = machine.disk.struck() || machine.harms > 0;
                if let Err(text) = end {
                    // No fault that a plan injects makes replicas diverge.
                    let expected = expected && text != DIVERGED;
                    state.accidents.push(Accident { node, text, expected });
                }
            }
        }
        self.sim.kill(life);
    }

    /// What the world sees of a death: first the seams, then the disks.
    fn mourn(&self, node: NodeId, life: Life) {
        self.doors.close(node);
        let now = self.sim.now();
        let (death, reset, disk, directories) = {
            let mut state = self.lock();
            state.deaths += 1;
            let reset = state.rng.chance(500_000);
            let pause_ms = state.rng.between(100, 2_000);
            let Some(machine) = state.machines.get_mut(&node) else { return };
            assert!(machine.life == Some(life), "a machine has one life at a time");
            machine.life = None;
            machine.down_until.get_or_insert(now + Duration::from_millis(pause_ms));
            if machine.death == Death::Power {
                machine.shops.iter().for_each(Workshop::lose_power);
            }
            (machine.death, reset, machine.disk.clone(), machine.states.clone())
        };
        // Only a machine that stays on can say good-bye for its process.
        let farewell = match death {
            Death::Process => Farewell::Reset,
            Death::Power if reset => Farewell::Reset,
            Death::Power => Farewell::Silence,
        };
        self.net.close(node, farewell);
        match death {
            Death::Process => disk.kill(),
            Death::Power => disk.cut_power(),
        }
        directories.iter().for_each(StateDirectory::crash);
        self.sim.note(format_args!("dead {node} {death:?} {farewell:?}"));
    }
}
