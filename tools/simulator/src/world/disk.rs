//! The disk of one machine: the log's own faulty disk in memory, tied to a life. The state lies on
//! the same device, and meets what the device meets.
//!
//! Not here: what a crash keeps (`bessemer_log::memory_disk`), the state's files (`state.rs`), how
//! long a call takes (the runtime's blocking time).
//! Invariants: a life that is over can neither read nor write; a disk whose power fails takes its
//!   life along.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_log::memory_disk::{MemoryDisk, MemoryFile};
use bessemer_log::{DurableEnd, Position};
use bessemer_model::NodeId;
use bessemer_seam::log_disk::{LogDisk, LogFile};
use bessemer_seam::mutants::{self, Mutant};

use crate::runtime::{Life, Sim};
use crate::seed::Rng;

/// Reads of the state that reach the device, in a million.
const STATE_READS_PER_MILLION: u32 = 1_000;

struct State {
    rng: Rng,
    /// Changes until the power fails in the middle of one, while that is planned.
    power_fails_after: Option<u64>,
    /// Every sync fails.
    syncs_fail: bool,
    /// The present life met a fault of the device that it need not survive.
    struck: bool,
    /// The file `durable-end`.
    recorded_end: DurableEnd,
    counters: DiskCounters,
}

/// What happened to the disk, so that a run can show that its faults fired.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DiskCounters {
    pub syncs: u64,
    pub failed_syncs: u64,
    pub failed_reads: u64,
    /// Bits that turned over.
    pub flips: u64,
    /// Calls in the middle of which the power failed.
    pub halfway: u64,
    /// Calls of the log that were refused for want of room.
    pub full: u64,
    /// Writes of the state that were refused for want of room.
    pub state_full: u64,
    /// What lost power took, in pieces of a sector: whole, and in part.
    pub lost: u64,
    pub torn: u64,
    /// Starts on a copy from earlier, and on nothing.
    pub set_back: u64,
    pub emptied: u64,
}

/// One machine's disk. It outlives the lives of its node.
#[derive(Clone)]
pub struct Disk {
    sim: Sim,
    node: NodeId,
    /// Room for the log's files while nobody else takes any.
    capacity_bytes: u64,
    memory: MemoryDisk,
    /// Chance that a read fails: looked at with each read of the state.
    reads_fail_per_million: Arc<AtomicU32>,
    state: Arc<Mutex<State>>,
}

impl Disk {
    pub fn new(sim: &Sim, node: NodeId, capacity_bytes: u64) -> Disk {
        let mut rng = sim.fork_rng();
        let memory = MemoryDisk::new(rng.draw());
        memory.set_capacity_bytes(capacity_bytes);
        let state = State {
            rng,
            power_fails_after: None,
            syncs_fail: false,
            struck: false,
            recorded_end: DurableEnd::default(),
            counters: DiskCounters::default(),
        };
        let (sim, state) = (sim.clone(), Arc::new(Mutex::new(state)));
        Disk { sim, node, capacity_bytes, memory, reads_fail_per_million: Arc::default(), state }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The disk as the process of `life` sees it.
    pub fn open_for(&self, life: Life) -> SimDisk {
        SimDisk { disk: self.clone(), life }
    }

    /// Takes the power away: what was not synced is lost, whole or in part.
    pub fn cut_power(&self) {
        self.forget_faults();
        let losses = self.memory.crash();
        let counters = &mut self.lock().counters;
        counters.lost += losses.lost;
        counters.torn += losses.torn;
    }

    /// Ends the process: what was written stays, though it is not durable yet.
    pub fn kill(&self) {
        self.forget_faults();
        self.memory.kill();
    }

    /// Every fault but a full device ends with the process it was meant for.
    fn forget_faults(&self) {
        let mut state = self.lock();
        state.power_fails_after = None;
        state.syncs_fail = false;
        state.struck = false;
        self.fail_reads(0);
    }

    /// Lets the power fail in the middle of a call that changes something, after so many others.
    pub fn power_fails_after(&self, changes: u64) {
        self.lock().power_fails_after = Some(changes);
    }

    /// Ends every fault but a full device, whether it has struck or not. What has failed, has failed.
    pub fn works_again(&self) {
        let mut state = self.lock();
        state.power_fails_after = None;
        state.syncs_fail = false;
        self.fail_reads(0);
        self.memory.syncs_work();
    }

    /// The present life met a fault that it need not survive: a process that ends has a reason.
    pub fn struck(&self) -> bool {
        self.lock().struck
    }

    /// Lets every sync fail, until the process ends.
    pub fn fail_syncs(&self) {
        self.lock().syncs_fail = true;
        self.memory.fail_syncs();
    }

    /// Lets some reads fail, until the process ends.
    pub fn fail_reads(&self, per_million: u32) {
        self.reads_fail_per_million.store(per_million, Ordering::Relaxed);
    }

    /// Flips one bit of something that was written, but for the newest `spared_bytes` of the log. False
    /// on a disk where no more was.
    pub fn flip(&self, spared_bytes: u64) -> bool {
        let flipped = self.memory.flip_somewhere(spared_bytes);
        let Some((name, offset)) = flipped else { return false };
        self.sim.note(format_args!("disk {} flips a bit of {name} at {offset}", self.node));
        self.lock().counters.flips += 1;
        true
    }

    pub fn recorded_end(&self) -> DurableEnd {
        self.lock().recorded_end
    }

    pub fn record_end(&self, end: DurableEnd) {
        self.lock().recorded_end = end;
    }

    /// Shortens the segment of the recorded end to that end, so only its size shows the loss.
    pub fn truncate_log(&self) {
        let Position { segment, offset } = self.recorded_end().position;
        let name = format!("{segment:020}.log");
        if self.memory.open(&name).is_ok() {
            self.memory.truncate(&name, offset.into());
        }
    }

    /// Overwrites the log with zeros, starting at `from`.
    pub fn zero_log(&self, from: Position) {
        for segment in from.segment.. {
            let name = format!("{segment:020}.log");
            let Ok(bytes) = self.memory.open(&name).and_then(|file| file.bytes()) else { return };
            let offset = if segment == from.segment { from.offset.into() } else { 0 };
            self.memory.zero(&name, offset, bytes - offset);
        }
    }

    /// What a copy of the disk, taken now, would hold: what was synced.
    pub fn copy(&self) -> MemoryDisk {
        let copy = self.memory.fork();
        copy.crash();
        copy
    }

    /// Puts a copy in the place of what the disk holds; `None` is a new, empty disk. The machine is
    /// off.
    pub fn restore(&self, copy: Option<&MemoryDisk>) {
        let mut state = self.lock();
        state.recorded_end = DurableEnd::default();
        match copy {
            Some(copy) => {
                self.memory.become_copy_of(copy);
                state.counters.set_back += 1;
            }
            None => {
                self.memory.become_copy_of(&MemoryDisk::new(0));
                state.counters.emptied += 1;
            }
        }
    }

    /// Others take all of the device but `bytes`; `None` gives them back.
    pub fn leave_free(&self, bytes: Option<u64>) {
        let capacity_bytes = match bytes {
            Some(bytes) => self.memory.used_bytes() + bytes,
            None => self.capacity_bytes,
        };
        self.memory.set_capacity_bytes(capacity_bytes);
    }

    pub fn counters(&self) -> DiskCounters {
        self.lock().counters
    }
}

/// A machine's disk in one life.
#[derive(Clone)]
pub struct SimDisk {
    disk: Disk,
    life: Life,
}

impl SimDisk {
    /// An error when the life is over.
    pub fn alive(&self) -> io::Result<()> {
        match self.disk.sim.is_alive(self.life) {
            true => Ok(()),
            false => Err(io::Error::other("the machine is off")),
        }
    }

    pub fn device(&self) -> &Disk {
        &self.disk
    }

    /// One call: refused when the life is over.
    fn call<T>(&self, call: impl FnOnce(&MemoryDisk) -> io::Result<T>) -> io::Result<T> {
        self.alive()?;
        let result = call(&self.disk.memory);
        let full = result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull);
        self.disk.lock().counters.full += u64::from(full);
        result
    }

    /// A call that changes something: the last of its life when the power fails in it.
    fn change<T>(&self, call: impl FnOnce(&MemoryDisk) -> io::Result<T>) -> io::Result<T> {
        self.alive()?;
        let left = self.disk.lock().power_fails_after;
        self.disk.lock().power_fails_after = left.and_then(|left| left.checked_sub(1));
        if left != Some(0) {
            return self.call(call);
        }
        self.disk.memory.power_fails_after(0);
        let result = self.call(call);
        self.disk.lock().counters.halfway += 1;
        self.disk.sim.note(format_args!("disk {} lost power in a call", self.disk.node));
        self.disk.sim.kill(self.life);
        result
    }

    /// What the device says to a write of the state: refused when others have taken the last byte.
    /// With `sync`, it is to be durable when this returns.
    pub fn write_state(&self, sync: bool) -> io::Result<()> {
        let free_bytes = self.change(MemoryDisk::free_bytes)?;
        let mut state = self.disk.lock();
        let lost = sync && state.syncs_fail;
        state.counters.state_full += u64::from(free_bytes == 0);
        state.counters.failed_syncs += u64::from(lost);
        state.struck |= free_bytes == 0 || lost;
        match (free_bytes, lost) {
            (0, _) => Err(io::ErrorKind::StorageFull.into()),
            (_, true) => Err(io::Error::other("the device lost what it was to write")),
            (_, false) => Ok(()),
        }
    }

    /// What the device says to a read of the state, most of which is in memory.
    pub fn read_state(&self) -> io::Result<()> {
        let fails = self.disk.reads_fail_per_million.load(Ordering::Relaxed) > 0;
        let reached = fails && self.disk.lock().rng.chance(STATE_READS_PER_MILLION);
        if reached { self.read_something() } else { Ok(()) }
    }

    /// What the device says to a read: an error now and then while it fails.
    pub fn read_something(&self) -> io::Result<()> {
        let mut state = self.disk.lock();
        let per_million = self.disk.reads_fail_per_million.load(Ordering::Relaxed);
        if per_million == 0 || !state.rng.chance(per_million) {
            return Ok(());
        }
        state.counters.failed_reads += 1;
        state.struck = true;
        Err(io::Error::other("the device cannot read this"))
    }
}

impl LogDisk for SimDisk {
    type File = SimFile;

    fn list(&self) -> io::Result<Vec<String>> {
        self.call(MemoryDisk::list)
    }

    fn create(&self, name: &str, bytes: u64) -> io::Result<SimFile> {
        let made = self.change(|memory| memory.create(name, bytes));
        let full = made.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull);
        // A log that exists goes on without a new file; one that cannot even begin does not.
        self.disk.lock().struck |= full && self.disk.memory.used_bytes() == 0;
        let file = made?;
        Ok(SimFile { disk: self.clone(), file })
    }

    fn open(&self, name: &str) -> io::Result<SimFile> {
        let file = self.call(|memory| memory.open(name))?;
        Ok(SimFile { disk: self.clone(), file })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.change(|memory| memory.remove(name))
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let free_bytes = self.call(MemoryDisk::free_bytes)?;
        self.disk.lock().counters.full += u64::from(free_bytes == 0);
        Ok(free_bytes)
    }
}

pub struct SimFile {
    disk: SimDisk,
    file: MemoryFile,
}

impl LogFile for SimFile {
    fn bytes(&self) -> io::Result<u64> {
        self.disk.call(|_| self.file.bytes())
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.disk.change(|_| self.file.write_at(offset, data))
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.disk.read_something()?;
        self.disk.call(|_| self.file.read_at(offset, into))
    }

    fn sync(&self) -> io::Result<()> {
        let lies = {
            let mut state = self.disk.disk.lock();
            state.counters.syncs += 1;
            mutants::on(Mutant::SyncBeforeDurable) && state.rng.chance(900_000)
        };
        if lies {
            return self.disk.call(|_| Ok(()));
        }
        let result = self.disk.change(|_| self.file.sync());
        let mut state = self.disk.disk.lock();
        let lost = result.is_err() && state.syncs_fail;
        state.counters.failed_syncs += u64::from(lost);
        state.struck |= lost;
        drop(state);
        result
    }
}
