//! Shared slots: several attempts in one instance, which count as one slot of their runner. They
//! need cluster version 4. The engine and placement both choose a slot by these rules.
//!
//! Invariants: the tasks of an open slot are all of one `Process`; it has at most N tasks whose
//! concurrency is N, besides those assigned ahead; only a mixed slot has tasks of several
//! concurrencies; the shared slots of a runner have at most `RUNNER_SHARED_TASKS_MAX` tasks.

use std::collections::BTreeMap;

use crate::ids::{CodeId, PoolName};
use crate::limits::RUNNER_SHARED_TASKS_MAX;
use crate::units::Millis;
use crate::work::{CodeSettings, Program, Resources};

/// The attempts of a runner and Raft group that have the same one run in the same instance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SharedSlot {
    /// Other code may get it as soon as its last attempt has ended.
    pub number: u32,
    /// That of the slot's first attempt: 2..=`INSTANCE_CONCURRENCY_MAX`.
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
        let Program { on_workers, instance_concurrency, env, secrets, config, .. } =
            &settings.program;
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

    /// Whether the task would rather have a slot to itself than join this one. Tasks with the
    /// runner's default concurrency spread over its slots, and others fill one slot after another.
    /// A task joins tasks of another concurrency only if it has to.
    pub fn spreads(&self, slot: &OpenSlot, threads: u32) -> bool {
        self.concurrency_on(threads).is_some_and(|own| own == threads || slot.tasks_of(own) == 0)
    }

    /// Whether a task that could join `slot` takes one of the runner's `free` slots instead. The
    /// last one is left for functions that cannot share a process with it.
    pub fn prefers_free(&self, slot: &OpenSlot, threads: u32, free: u32) -> bool {
        self.spreads(slot, threads) && free > 1
    }

    /// Whether the slot may have tasks like this one.
    pub fn matches(&self, slot: &OpenSlot, threads: u32) -> bool {
        let fits = |own| own == slot.concurrency || slot.mixed.is_some();
        self.concurrency_on(threads).is_some_and(fits) && self.process == slot.process
    }

    /// How many more tasks like this one a slot that `matches` takes.
    fn vacancies(&self, slot: &OpenSlot, threads: u32) -> u32 {
        self.concurrency_on(threads).map_or(0, |own| own.saturating_sub(slot.tasks_of(own)))
    }

    /// Of the slots that a task may join, it takes the one for which this is lowest. The first
    /// value is `spreads`, so a slot that is being filled goes before one that is spread over.
    pub fn cost(&self, slot: &OpenSlot, threads: u32) -> (bool, u32) {
        let spreads = self.spreads(slot, threads);
        (spreads, if spreads { slot.tasks } else { self.vacancies(slot, threads) })
    }
}

/// A shared slot that has tasks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpenSlot {
    pub number: u32,
    /// That of its first task.
    pub concurrency: u32,
    /// If it takes tasks of any concurrency: how many it has of each. Needs cluster version 5.
    pub mixed: Option<BTreeMap<u32, u32>>,
    pub process: Process,
    pub tasks: u32,
    /// What its first task requested.
    pub resources: Resources,
    /// Log time of that task's assignment.
    pub opened_at: Millis,
}

impl OpenSlot {
    /// Each concurrency that it has tasks of, with their number.
    pub fn classes(&self) -> impl Iterator<Item = (u32, u32)> {
        let only = self.mixed.is_none().then_some((self.concurrency, self.tasks));
        self.mixed.iter().flatten().map(|(concurrency, tasks)| (*concurrency, *tasks)).chain(only)
    }

    fn tasks_of(&self, concurrency: u32) -> u32 {
        self.classes().find(|(of, _)| *of == concurrency).map_or(0, |(_, tasks)| tasks)
    }

    /// A mixed slot is never full, because a task of yet another concurrency may come.
    pub fn vacancies(&self) -> u32 {
        let vacant = self.classes().map(|(concurrency, tasks)| concurrency.saturating_sub(tasks));
        vacant.sum::<u32>() + u32::from(self.mixed.is_some())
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
        let fits = |it: &&OpenSlot| {
            sharing.matches(it, threads) && sharing.vacancies(it, threads) > 0 && allowed(it)
        };
        let best = self.0.iter().filter(fits).min_by_key(|slot| sharing.cost(slot, threads));
        best.filter(|_| self.tasks() < RUNNER_SHARED_TASKS_MAX)
    }

    /// Makes a free slot a shared one with one task. `None` if the task is to run alone in it.
    /// `mixes` is the runner's `Capabilities::mixed_concurrency`.
    pub fn open(
        &mut self,
        sharing: &Sharing,
        (threads, mixes): (u32, bool),
        resources: Resources,
        opened_at: Millis,
    ) -> Option<u32> {
        let concurrency =
            sharing.concurrency_on(threads).filter(|_| self.tasks() < RUNNER_SHARED_TASKS_MAX)?;
        let index = self.0.iter().zip(0..).take_while(|(slot, n)| slot.number == *n).count();
        let (number, process) = (index as u32, sharing.process.clone());
        let mixed = (mixes && process.revision.is_none()).then(|| [(concurrency, 1)].into());
        let slot = OpenSlot { number, concurrency, mixed, process, tasks: 1, resources, opened_at };
        self.0.insert(index, slot);
        Some(number)
    }

    /// Adds a task to a slot that `best` returned. Returns the task's concurrency if it differs
    /// from the slot's.
    pub fn join(&mut self, number: u32, sharing: &Sharing, threads: u32) -> Option<u32> {
        let index = self.index(number);
        let slot = &mut self.0[index];
        assert!(sharing.vacancies(slot, threads) > 0, "a full slot takes no task");
        let own = sharing.concurrency_on(threads).expect("it has a vacancy");
        slot.tasks += 1;
        if let Some(mixed) = &mut slot.mixed {
            *mixed.entry(own).or_default() += 1;
        }
        Some(own).filter(|own| *own != slot.concurrency)
    }

    /// Adds a task that is assigned ahead to a slot that is not mixed.
    pub fn join_ahead(&mut self, number: u32) {
        let index = self.index(number);
        assert!(self.0[index].mixed.is_none(), "a mixed slot takes no task ahead");
        self.0[index].tasks += 1;
    }

    /// Removes a task, for which `join` returned `own`. Returns the slot if that was its last task.
    pub fn leave(&mut self, number: u32, own: Option<u32>) -> Option<OpenSlot> {
        let index = self.index(number);
        let slot = &mut self.0[index];
        slot.tasks -= 1;
        if let Some(mixed) = &mut slot.mixed {
            *mixed.get_mut(&own.unwrap_or(slot.concurrency)).expect("it was counted") -= 1;
            mixed.retain(|_, tasks| *tasks > 0);
        }
        (self.0[index].tasks == 0).then(|| self.0.remove(index))
    }

    fn index(&self, number: u32) -> usize {
        self.0.binary_search_by_key(&number, |slot| slot.number).expect("a task's slot is open")
    }
}
