//! Shared slots: several attempts in one instance, which count as one slot of their runner. They
//! need cluster version 4. The engine and placement both choose a slot by these rules.
//!
//! Invariants: an open slot has `1..=concurrency` tasks, all of one `Process`; the shared slots of a
//! runner have at most `RUNNER_SHARED_TASKS_MAX` tasks.

use crate::ids::{CodeId, PoolName};
use crate::limits::RUNNER_SHARED_TASKS_MAX;
use crate::units::Millis;
use crate::work::CodeSettings;

/// The attempts of a runner and Raft group that have the same one run in the same instance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SharedSlot {
    /// Other code may get it as soon as its last attempt has ended.
    pub number: u32,
    /// Attempts at once: 2..=`INSTANCE_CONCURRENCY_MAX`.
    pub concurrency: u32,
}

/// Equal for tasks whose processes would be the same.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Process {
    pub project: u64,
    /// `None` for a worker's functions that have no environment of their own.
    pub revision: Option<(CodeId, u32)>,
    /// The pool whose limits apply; `None` on workers.
    pub pool: Option<PoolName>,
}

/// With which tasks, and how many, a task may share an instance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sharing {
    pub process: Process,
    /// `None` for its worker's threads.
    pub concurrency: Option<u32>,
}

impl Sharing {
    /// `None` if the revision's tasks run alone on every runner.
    pub fn of(
        project: u64,
        revision: (CodeId, u32),
        settings: &CodeSettings,
        pool: &PoolName,
    ) -> Option<Sharing> {
        let CodeSettings { on_workers, instance_concurrency, env, secrets, config, .. } = settings;
        let is_plain = *on_workers && env.is_empty() && secrets.is_empty() && config.is_empty();
        instance_concurrency.map_or(*on_workers, |count| count > 1).then(|| Sharing {
            process: Process {
                project,
                revision: (!is_plain).then_some(revision),
                pool: (!on_workers).then(|| pool.clone()),
            },
            concurrency: *instance_concurrency,
        })
    }

    /// Tasks per slot on a runner with `Capabilities::threads_of`; `None` if each runs alone there.
    pub fn concurrency_on(&self, threads: u32) -> Option<u32> {
        Some(self.concurrency.unwrap_or(threads)).filter(|count| threads > 0 && *count > 1)
    }

    /// Whether its tasks are spread over the runner's slots. Otherwise they fill one after another.
    pub fn spreads(&self, threads: u32) -> bool {
        self.concurrency_on(threads) == Some(threads)
    }

    /// Whether a task that could join a shared slot takes one of the runner's `free` slots instead.
    /// The last one is left for functions that cannot share a process with it.
    pub fn prefers_free(&self, threads: u32, free: u32) -> bool {
        self.spreads(threads) && free > 1
    }

    /// Whether the slot has tasks like this one.
    pub fn matches(&self, slot: &OpenSlot, threads: u32) -> bool {
        self.concurrency_on(threads) == Some(slot.concurrency) && self.process == slot.process
    }

    /// Of the slots that a task may join, it takes the one for which this is lowest.
    pub fn cost(&self, slot: &OpenSlot, threads: u32) -> u32 {
        if self.spreads(threads) { slot.tasks } else { slot.vacancies() }
    }
}

/// A shared slot that has tasks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpenSlot {
    pub number: u32,
    pub concurrency: u32,
    pub process: Process,
    pub tasks: u32,
    /// What its first task declared; 0 for nothing.
    pub memory_mib: u32,
    /// Log time of that task's assignment.
    pub opened_at: Millis,
}

impl OpenSlot {
    pub fn vacancies(&self) -> u32 {
        self.concurrency.saturating_sub(self.tasks)
    }
}

/// Those of one runner, by ascending number.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SharedSlots(pub Vec<OpenSlot>);

impl SharedSlots {
    pub fn get(&self, number: u32) -> Option<&OpenSlot> {
        self.0.iter().find(|slot| slot.number == number)
    }

    pub fn tasks(&self) -> u32 {
        self.0.iter().map(|slot| slot.tasks).sum()
    }

    /// How many more tasks than slots there are.
    pub fn extra_tasks(&self) -> u32 {
        self.tasks() - self.0.len() as u32
    }

    /// Tasks that could still join.
    pub fn vacancies(&self) -> u32 {
        let left = RUNNER_SHARED_TASKS_MAX.saturating_sub(self.tasks());
        left.min(self.0.iter().map(OpenSlot::vacancies).sum())
    }

    /// The slot that a task would join, among those that are `allowed`.
    pub fn best(
        &self,
        sharing: &Sharing,
        threads: u32,
        allowed: impl Fn(&OpenSlot) -> bool,
    ) -> Option<&OpenSlot> {
        let fits =
            |it: &&OpenSlot| it.vacancies() > 0 && sharing.matches(it, threads) && allowed(it);
        let best = self.0.iter().filter(fits).min_by_key(|slot| sharing.cost(slot, threads));
        best.filter(|_| self.tasks() < RUNNER_SHARED_TASKS_MAX)
    }

    /// Makes a free slot a shared one with one task. `None` if the task is to run alone in it.
    pub fn open(
        &mut self,
        sharing: &Sharing,
        threads: u32,
        memory_mib: u32,
        opened_at: Millis,
    ) -> Option<u32> {
        let concurrency =
            sharing.concurrency_on(threads).filter(|_| self.tasks() < RUNNER_SHARED_TASKS_MAX)?;
        let index = self.0.iter().zip(0..).take_while(|(slot, n)| slot.number == *n).count();
        let (number, process) = (index as u32, sharing.process.clone());
        let slot = OpenSlot { number, concurrency, process, tasks: 1, memory_mib, opened_at };
        self.0.insert(index, slot);
        Some(number)
    }

    /// Adds a task to a slot that `best` returned.
    pub fn join(&mut self, number: u32) {
        let index = self.index(number);
        assert!(self.0[index].vacancies() > 0, "a full slot takes no task");
        self.0[index].tasks += 1;
    }

    /// Removes a task. Returns the slot if that was its last one.
    pub fn leave(&mut self, number: u32) -> Option<OpenSlot> {
        let index = self.index(number);
        self.0[index].tasks -= 1;
        (self.0[index].tasks == 0).then(|| self.0.remove(index))
    }

    fn index(&self, number: u32) -> usize {
        self.0.binary_search_by_key(&number, |slot| slot.number).expect("a task's slot is open")
    }
}
