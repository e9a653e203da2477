//! One process of a node, put together as the program does: log, its driver, replica, door.
//!
//! Not here: when it starts and how it dies (`cluster.rs`).

use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::Told;
use bessemer_log::{Log, LogError, LogOptions};
use bessemer_model::{BootCount, ClusterVersion, DataId, GroupId, LogIndex, NodeId};
use bessemer_node::{Node, NodeOptions};
use bessemer_replica::{ReplicaOptions, World};
use bessemer_seam::consensus::Member;
use bessemer_seam::runtime::SharedRuntime;
use bessemer_service::{Options as ServiceOptions, PushOptions};
use openraft_rt::{AsyncRuntime, Instant as _, Select2};

use crate::cluster::Settings;
use crate::doors::{Door, Doors};
use crate::push::receiver::Receivers;
use crate::record::Record;
use crate::runtime::{Instant, Life, Sim, SimRuntime};
use crate::signal::Signal;
use crate::witness::{Watched, Witness};
use crate::workers::{Runners, Workshop};
use crate::world::disk::{Disk, SimDisk};
use crate::world::net::NodeNet;
use crate::world::state::SimStateStore;

/// The operator's token.
pub const ADMIN_TOKEN: &str = "the operator of the simulation";
/// How long a request waits for its outcome.
pub const PATIENCE: Duration = Duration::from_secs(3);

/// The log is sealed after this long without work.
const IDLE: Duration = Duration::from_millis(50);

/// How often the end of the log is recorded.
const END_INTERVAL: Duration = Duration::from_secs(1);

/// A clean stop takes at most this long: twice the replica's own bound, and a slow disk.
const STOPPED_WITHIN: Duration = Duration::from_secs(10);

/// Where a node is reached.
pub fn member(node: NodeId) -> Member {
    Member {
        node,
        peer_address: format!("node-{node}:7000"),
        http_address: format!("node-{node}:8080"),
        voter: true,
        matched: None,
    }
}

/// The outside world of one process.
#[derive(Clone)]
pub struct SimWorld {
    runtime: SharedRuntime,
    net: NodeNet,
    node: NodeId,
    record: Record,
    witness: Witness,
}

impl SimWorld {
    pub fn new(
        sim: &Sim,
        net: NodeNet,
        (node, life): (NodeId, Life),
        record: Record,
        witness: Witness,
    ) -> SimWorld {
        let runtime = Arc::new(Watched::new(sim, life, witness.clone()));
        SimWorld { runtime, net, node, record, witness }
    }
}

impl World for SimWorld {
    type Rt = SimRuntime;
    type Net = NodeNet;
    type Disk = SimDisk;
    type State = SimStateStore;

    fn runtime(&self) -> SharedRuntime {
        self.runtime.clone()
    }

    fn net(&self) -> NodeNet {
        self.net.clone()
    }

    fn applied(&self, group: GroupId, index: LogIndex, batch: &[u8], told: &Told) {
        self.record.applied(self.node, group, index, batch, told);
    }
}

/// What one process of a node is started with.
pub struct Process {
    pub world: SimWorld,
    pub life: Life,
    pub node: NodeId,
    pub boot: BootCount,
    /// How often the disks of its machine were harmed before.
    pub harms: u64,
    pub data: DataId,
    /// The highest cluster version that its program supports.
    pub cluster_version_max: ClusterVersion,
    pub disk: SimDisk,
    /// The state of each group.
    pub states: Vec<SimStateStore>,
    /// What its machine runs for each group.
    pub shops: Vec<Workshop>,
    pub doors: Doors,
    pub settings: Arc<Settings>,
    /// The first voters, on each of them; none for a node that joins later.
    pub members: Option<Vec<Member>>,
}

impl Process {
    /// Runs until it is asked to stop, or meets an error it cannot go on after: tells which.
    pub async fn run(self) -> Result<(), String> {
        let options = LogOptions {
            segment_bytes: self.settings.segment_bytes,
            cache_bytes: 32 << 10,
            low_water_bytes: self.settings.segment_bytes,
            salt: self.world.runtime.random(),
            ..LogOptions::default()
        };
        // The start is written down first, as `bessemer_storage::boot` does.
        self.disk.write_state(true).map_err(|error| format!("counting the start: {error}"))?;
        let (disk, end) = (self.disk.clone(), self.disk.device().recorded_end());
        let log = match SimRuntime::spawn_blocking(move || Log::reopen(disk, options, end)).await {
            Ok(Ok((log, _recovered))) => log,
            Ok(Err(error)) => return Err(format!("opening the log: {error}")),
            Err(error) => return Err(format!("opening the log: {error}")),
        };
        self.world.runtime.spawn(Box::pin(record_ends(log.clone(), self.disk.device().clone())));
        let mut driver = Driver { log, witness: self.world.witness.clone(), was_slow: false };
        let served = Box::pin(self.serve(driver.log.clone()));
        match SimRuntime::select2(Box::pin(driver.run()), served).await {
            Select2::First(error) => Err(format!("writing the log: {error}")),
            Select2::Second(Err(text)) => Err(text),
            Select2::Second(Ok(())) => {
                while driver.call(Log::drain).await.map_err(|error| error.to_string())? {}
                let sealed = driver.call(Log::seal).await;
                sealed.map(|_| ()).map_err(|error| format!("sealing the log: {error}"))
            }
        }
    }

    async fn serve(self, log: Log<SimDisk>) -> Result<(), String> {
        let options = NodeOptions {
            replica: self.replica_options(),
            service: ServiceOptions {
                admin_token: Some(ADMIN_TOKEN.into()),
                sign_in: crate::security::sign_ins::policy(),
                patience: PATIENCE,
                ..ServiceOptions::default()
            },
            members: self.members,
        };
        let (runtime, record) = (self.world.runtime(), self.world.record.clone());
        let started = Node::start(self.world, options, log, self.states).await;
        let node = Arc::new(started.map_err(|error| format!("starting: {error}"))?);
        record.security.load_keys(self.node, node.service().keyring());
        let stop = Signal::default();
        let (life, boot, harms) = (self.life, self.boot, self.harms);
        if record.push.is_enabled() {
            let (doors, ledger) = (self.doors.clone(), record.push.clone());
            let receivers = Receivers { sim: Sim::current(), life, doors, ledger };
            node.service().start_pushing(Arc::new(receivers), PushOptions::default());
            if let Some(options) = record.push.notify_options() {
                node.service().start_notifying(options);
            }
        }
        let seen = (&self.doors, &record);
        let runners =
            Runners::start(&runtime, (&node, life), (self.settings.slots, &self.shops), seen);
        let door = Door { life, boot, harms, node: node.clone(), stop: stop.clone() };
        self.doors.open(self.node, door);
        match SimRuntime::select2(Box::pin(node.failed()), Box::pin(stop.wait())).await {
            Select2::First(text) => Err(text),
            Select2::Second(()) => {
                runners.stop().await;
                let (start, paused) = (runtime.elapsed(), Sim::current().time_paused(life));
                node.drain();
                node.stop().await;
                let paused = Sim::current().time_paused(life) - paused;
                let took = (runtime.elapsed() - start).saturating_sub(paused);
                if took > STOPPED_WITHIN { Err(format!("stopping took {took:?}")) } else { Ok(()) }
            }
        }
    }

    fn replica_options(&self) -> ReplicaOptions {
        let (election_ms_min, election_ms_max) = self.settings.election_ms;
        ReplicaOptions {
            heartbeat_interval_ms: election_ms_min / 3,
            snapshot_every_bytes: self.settings.snapshot_every_bytes,
            snapshot_chunk_bytes: 1 << 10,
            cluster_version_max: self.cluster_version_max,
            log_bytes_max: self.settings.log_bytes_max,
            log_bytes_keep: self.settings.log_bytes_keep,
            // Half a segment holds the largest entry; a post of five large bodies still fits.
            entry_bytes_max: (self.settings.segment_bytes / 8) as usize,
            ..ReplicaOptions::new(self.node, "simulation", self.boot, self.data)
                .with_election_timeout(election_ms_min, election_ms_max)
        }
    }
}

async fn record_ends(log: Log<SimDisk>, device: Disk) {
    loop {
        device.record_end(log.durable_end());
        SimRuntime::sleep(END_INTERVAL).await;
    }
}

/// Drives the log as its owner must.
struct Driver {
    log: Log<SimDisk>,
    witness: Witness,
    /// The last call was.
    was_slow: bool,
}

impl Driver {
    /// Runs until the log fails for good.
    async fn run(&mut self) -> LogError {
        let work = Signal::default();
        let waker = work.clone();
        self.log.set_waker(Box::new(move || waker.set()));
        loop {
            match self.turn(&work).await {
                Ok(()) => {}
                Err(error) => return error,
            }
        }
    }

    /// Everything that is queued now, then upkeep, then a wait for more.
    async fn turn(&mut self, work: &Signal) -> Result<(), LogError> {
        while self.call(Log::drain).await? {}
        if self.log.wants_upkeep() {
            self.call(Log::upkeep).await?;
        }
        if SimRuntime::timeout(IDLE, work.wait()).await.is_err() {
            self.call(Log::seal).await?;
        }
        Ok(())
    }

    async fn call<T: Send + 'static>(
        &mut self,
        call: fn(&Log<SimDisk>) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let (log, began) = (self.log.clone(), Instant::now());
        let result = SimRuntime::spawn_blocking(move || call(&log)).await;
        self.was_slow = self.witness.disk_called(began.elapsed(), self.was_slow);
        // Work that was taken away, was taken away with its life: nothing runs after that.
        result.expect("blocking work ends while its life lasts")
    }
}
