//! The state directory of one machine: an ordered map without a log of its own, its checkpoints,
//! and snapshots on their way in.
//!
//! Not here: what a row means; the files of a snapshot (`state/snapshot.rs`). A death falls back to
//! the last flush, or to what a flush in the background made durable since. It lies on the log's
//! device: a full or failing one refuses what is to be durable, and a map that met that writes
//! nothing more in that life, as RocksDB's does (`crates/storage/src/state/kv.rs`).
//! Invariants: `current`, `newest` and `staged` change at one moment each; an installed snapshot
//!   had the announced length and checksum.

mod rot;
mod snapshot;

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_seam::kv::{Kv, KvRead, Table, Write, WriteBatch};
use bessemer_seam::kv_memory::{MemoryKv, MemoryView};
use bessemer_seam::mutants::{self, Mutant};
use bessemer_seam::state_store::{Prepare, SnapshotFile, StateStore};

use super::disk::SimDisk;
use crate::runtime::Sim;
use crate::seed::Rng;

use rot::Rot;
use snapshot::{Contents, Frozen, damaged, decode, is_whole};
pub use snapshot::{SimCheckpoint, SimStaging};

/// Chance that a write is followed by a flush nobody asked for, in a million: a full memtable.
const BACKGROUND_FLUSH_PER_MILLION: u32 = 5_000;

struct Directory {
    rng: Rng,
    current: MemoryKv,
    /// What of it is damaged.
    rot: Rot,
    newest: Option<(String, Frozen)>,
    /// By label: the files announced, and the bytes held of each.
    staged: BTreeMap<String, Contents>,
    counters: StateCounters,
}

/// What happened to the state, so that a run can show it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StateCounters {
    pub checkpoints: u64,
    pub installs: u64,
    /// Snapshots of which a part was held already.
    pub resumed: u64,
    /// Snapshots that came in damaged, and were refused.
    pub refused: u64,
    /// Reads that met a damaged row.
    pub rotten: u64,
}

/// A copy of a machine's state directory.
#[derive(Clone, Default)]
pub struct StateCopy {
    map: MemoryKv,
    newest: Option<(String, Frozen)>,
}

/// One machine's state directory. It outlives the lives of its node.
#[derive(Clone)]
pub struct StateDirectory {
    directory: Arc<Mutex<Directory>>,
}

impl StateDirectory {
    pub fn new(sim: &Sim) -> StateDirectory {
        let directory = Directory {
            rng: sim.fork_rng(),
            current: MemoryKv::new(),
            rot: Rot::default(),
            newest: None,
            staged: BTreeMap::new(),
            counters: StateCounters::default(),
        };
        StateDirectory { directory: Arc::new(Mutex::new(directory)) }
    }

    fn lock(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The directory as the process sees it that has `disk`.
    pub fn open_on(&self, disk: SimDisk) -> SimStateStore {
        SimStateStore { directory: self.clone(), disk }
    }

    /// Ends a process: what was not flushed is gone, and the ends of half received snapshots.
    pub fn crash(&self) {
        let mut directory = self.lock();
        directory.current = directory.current.crash();
        let Directory { rng, staged, .. } = &mut *directory;
        for held in staged.values_mut().flat_map(BTreeMap::values_mut) {
            let kept = rng.below(held.len() as u64 + 1) as usize;
            held.truncate(kept);
        }
    }

    /// What a copy of the directory, taken now, would hold.
    pub fn copy(&self) -> StateCopy {
        let directory = self.lock();
        let newest = directory.newest.as_ref();
        let newest = newest.map(|(label, frozen)| (label.clone(), frozen.copy()));
        StateCopy { map: directory.current.crash(), newest }
    }

    /// Puts a copy in the place of what the directory holds. The machine is off.
    pub fn restore(&self, copy: &StateCopy) {
        let mut directory = self.lock();
        directory.current = copy.map.crash();
        directory.rot.end();
        directory.newest = copy.newest.clone();
        directory.staged.clear();
    }

    /// A bit turns over in a file of the state, which the newest checkpoint shares: from now on one
    /// row cannot be read.
    pub fn rot(&self) {
        let mut guard = self.lock();
        let Directory { current, rot, newest, rng, .. } = &mut *guard;
        let rows = current.crash().dump();
        if !rows.is_empty() {
            let (table, key, _) = rng.pick(&rows).clone();
            rot.strike(table, key);
        }
        if let Some((_, frozen)) = newest {
            frozen.rot(rng);
        }
    }

    /// The map as it is now, for the checks.
    pub fn map(&self) -> MemoryKv {
        self.lock().current.clone()
    }

    pub fn counters(&self) -> StateCounters {
        let directory = self.lock();
        StateCounters { rotten: directory.rot.met(), ..directory.counters }
    }
}

/// A machine's state directory in one life.
#[derive(Clone)]
pub struct SimStateStore {
    directory: StateDirectory,
    disk: SimDisk,
}

impl SimStateStore {
    /// The directory, for something that is durable when it returns.
    fn write(&self) -> io::Result<MutexGuard<'_, Directory>> {
        self.disk.write_state(true)?;
        Ok(self.directory.lock())
    }

    fn kv(&self, map: MemoryKv, rot: Rot) -> SimKv {
        SimKv { map, rot, store: self.clone(), failed: Arc::default() }
    }
}

/// The map in one life.
#[derive(Clone)]
pub struct SimKv {
    pub map: MemoryKv,
    rot: Rot,
    store: SimStateStore,
    /// A flush failed: this map never writes again.
    failed: Arc<AtomicBool>,
}

/// The map as it was, on a disk that may fail to read it.
pub struct SimView {
    view: MemoryView,
    rot: Rot,
    disk: SimDisk,
}

impl KvRead for SimView {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.disk.read_state()?;
        self.rot.check(table, key)?;
        self.view.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        each: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()> {
        self.disk.read_state()?;
        let mut met = Ok(());
        self.view.scan(table, from, to, &mut |key, value| {
            met = self.rot.check(table, key);
            if met.is_ok() { each(key, value) } else { ControlFlow::Break(()) }
        })?;
        met
    }
}

impl KvRead for SimKv {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.store.disk.read_state()?;
        self.rot.check(table, key)?;
        self.map.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        each: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()> {
        // A view frees `each` to look at the map.
        self.view().scan(table, from, to, each)
    }
}

impl Kv for SimKv {
    type View = SimView;

    fn view(&self) -> SimView {
        let (rot, disk) = (self.rot.clone(), self.store.disk.clone());
        SimView { view: self.map.view(), rot, disk }
    }

    fn write(&self, mut batch: WriteBatch) -> io::Result<()> {
        self.refuse_failed()?;
        let flush = {
            let mut directory = self.store.directory.lock();
            if mutants::on(Mutant::WrongByteInState) && directory.rng.chance(20_000) {
                change_a_body(&mut batch);
            }
            directory.rng.chance(BACKGROUND_FLUSH_PER_MILLION)
        };
        self.map.write(batch)?;
        if flush { self.flush() } else { Ok(()) }
    }

    fn flush(&self) -> io::Result<()> {
        self.refuse_failed()?;
        let written = self.store.disk.write_state(true);
        self.failed.store(written.is_err(), Ordering::Relaxed);
        written?;
        self.map.flush()
    }
}

impl SimKv {
    fn refuse_failed(&self) -> io::Result<()> {
        self.store.disk.alive()?;
        match self.failed.load(Ordering::Relaxed) {
            true => Err(io::Error::other("a flush of the state failed")),
            false => Ok(()),
        }
    }
}

/// The mutant `WrongByteInState`: one bit of the last body in the batch.
fn change_a_body(batch: &mut WriteBatch) {
    for write in batch.writes.iter_mut().rev() {
        if let Write::Put { table: Table::Body, value, .. } = write
            && let Some(last) = value.last_mut()
        {
            *last ^= 1;
            return;
        }
    }
}

impl StateStore for SimStateStore {
    type Kv = SimKv;
    type Frozen = SimFrozen;
    type Checkpoint = SimCheckpoint;
    type Staging = SimStaging;

    fn open(&self) -> io::Result<SimKv> {
        let directory = self.write()?;
        Ok(self.kv(directory.current.clone(), directory.rot.clone()))
    }

    fn freeze(&self, kv: &SimKv, label: &str) -> io::Result<SimFrozen> {
        kv.flush()?;
        let installs = self.directory.lock().counters.installs;
        Ok(SimFrozen { installs, label: label.into(), frozen: Frozen::of(&kv.map, &kv.rot) })
    }

    fn seal(&self, frozen: SimFrozen) -> io::Result<Option<SimCheckpoint>> {
        let mut directory = self.write()?;
        let SimFrozen { installs, label, frozen } = frozen;
        if directory.counters.installs != installs {
            return Ok(None);
        }
        directory.newest = Some((label, frozen.clone()));
        directory.counters.checkpoints += 1;
        Ok(Some(SimCheckpoint { frozen, disk: self.disk.clone() }))
    }

    fn latest(&self) -> io::Result<Option<(String, SimCheckpoint)>> {
        self.disk.alive()?;
        let newest = self.directory.lock().newest.clone();
        let held = |frozen| SimCheckpoint { frozen, disk: self.disk.clone() };
        Ok(newest.map(|(label, frozen)| (label, held(frozen))))
    }

    fn stage(&self, label: &str, files: &[SnapshotFile]) -> io::Result<SimStaging> {
        let mut directory = self.write()?;
        // One snapshot is on its way at a time; what is left of another is of no use.
        directory.staged.retain(|staged, _| staged == label);
        let held = directory.staged.entry(label.to_string()).or_default();
        let resumed = held.values().any(|bytes| !bytes.is_empty());
        for file in files {
            held.entry(file.name.clone()).or_default();
        }
        directory.counters.resumed += u64::from(resumed);
        Ok(SimStaging { store: self.clone(), label: label.to_string(), files: files.to_vec() })
    }

    fn install(&self, staging: SimStaging, prepare: Prepare<'_, SimKv>) -> io::Result<SimKv> {
        let held = self.write()?.staged.get(&staging.label).cloned().unwrap_or_default();
        let mut pairs = Vec::new();
        for file in &staging.files {
            let bytes = held.get(&file.name).map_or(&[][..], Vec::as_slice);
            if !is_whole(bytes, file) {
                return Err(damaged(file));
            }
            decode(bytes, &mut pairs)?;
        }
        let kv = self.kv(MemoryKv::load(pairs), Rot::default());
        let frozen = Frozen::of(&kv.map, &kv.rot);
        prepare(&kv)?;
        let mut directory = self.write()?;
        directory.staged.remove(&staging.label);
        directory.current = kv.map.clone();
        directory.rot = kv.rot.clone();
        directory.newest = Some((staging.label, frozen));
        directory.counters.installs += 1;
        Ok(kv)
    }
}

/// A frozen map that is no checkpoint yet: a death forgets it.
pub struct SimFrozen {
    /// Installs before it.
    installs: u64,
    label: String,
    frozen: Frozen,
}
