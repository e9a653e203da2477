//! The work of each pool: what runs, what waits, and what could start if there were slots.
//!
//! A limit that spans pools counts in full for each, so that a pool without runners cannot hide
//! another pool's demand.
//! Tasks that share instances count as the fewest slots that would hold them. Waiting ones are
//! taken to be of the newest revision.
//! A task whose request leaves a runner's other slots unusable counts as those slots too.
//! The functions of workers count only in `of_workers`.
//! Invariant: the rows read are bounded whatever the backlog; past a bound, counts are too low.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bessemer_model::limits::{CODES_MAX, POOL_NAME_BYTES_MAX};
use bessemer_model::work::shared::{OpenSlot, Process};
use bessemer_model::work::{
    Architecture, Capabilities, MountNeeds, Priority, Program, Resources, Sharing, TaskLimits,
};
use bessemer_model::{CodeId, Millis, PoolName, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::code::lookup::settings_of;
use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::pool::lookup::{admits, limits as pool_limits};
use crate::project::lookup::smoke::is_smoke;
use crate::queries::read_monitoring::{WAITING_LINES_MAX, first_waiting};
use crate::queries::read_workers;
use crate::queue::lookup::{plain_ready, worker_queue};
use crate::runner::lookup::{RunnerView, runners};
use crate::state::core::{self, Core};
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::prefixes::index;
use crate::tables::task::{self, TaskRow};
use crate::tables::usage::{self, WorkUsage};
use crate::tables::{end_of, garbage, limit, number_at, number_key, read, task_key};

/// Code packages with waiting tasks that are read, and queues with a worker.
const SOURCES_MAX: usize = 10_000;
/// Index entries that are counted one by one, per pool and in all. After that, a scan reads one.
const POOL_ENTRIES_MAX: usize = 20_000;
const ENTRIES_MAX: usize = 100_000;
/// Keys with a limit that are read per code package, pool and priority.
const KEYS_MAX: u64 = 2_000;

/// In tasks. A queue worker's ready messages count as the tasks that they would become.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Demand {
    /// Held by runners.
    pub running: u64,
    /// Neither delayed nor paused.
    pub waiting: u64,
    /// Those of `waiting` that the pool's restriction, its runners' equipment and all
    /// concurrency and rate limits allow now.
    pub startable: u64,
    /// The most slots that `running` and `startable` need in any Raft group.
    busiest: u64,
    /// The same for `running` alone.
    busy: u64,
}

impl Demand {
    /// Adds another Raft group's demand for the same pool.
    pub fn merge(&mut self, other: Demand) {
        self.running += other.running;
        self.waiting += other.waiting;
        self.startable += other.startable;
        self.busiest = self.busiest.max(other.busiest);
        self.busy = self.busy.max(other.busy);
    }

    /// One group's demand, given the cluster's pause. The rows show that only after a commit.
    pub fn unless_paused(self, tasks_paused: bool) -> Demand {
        let paused = Demand { waiting: 0, startable: 0, busiest: self.busy, ..self };
        if tasks_paused { paused } else { self }
    }

    /// The slots that runners must offer. They divide them evenly among `groups` Raft groups.
    pub fn slots(&self, groups: usize) -> u64 {
        self.busiest * groups as u64
    }
}

/// Of one pool at log time `now`. Other pools do not use up its budget of entries.
pub fn of_pool(view: &dyn KvRead, pool: &PoolName, now: Millis) -> Result<Demand, Fault> {
    if pool.as_str().len() > POOL_NAME_BYTES_MAX {
        return Ok(Demand::default());
    }
    let census = Census { only: Some(pool), ..Census::new(view, now) };
    Ok(census.take(std::slice::from_ref(pool))?.remove(pool).unwrap_or_default())
}

/// Of all pools with work. If one code's tasks name very many pools, only `known` are sure to count.
pub(crate) fn of_all(
    view: &dyn KvRead,
    known: &[PoolName],
    now: Millis,
) -> Result<BTreeMap<PoolName, Demand>, Fault> {
    Census::new(view, now).take(known)
}

/// Of the functions that run on a project's workers, in all pools or at least in `only`.
pub fn of_workers(
    view: &dyn KvRead,
    project: u64,
    only: Option<&PoolName>,
    now: Millis,
) -> Result<BTreeMap<PoolName, Demand>, Fault> {
    if only.is_some_and(|pool| pool.as_str().len() > POOL_NAME_BYTES_MAX) {
        return Ok(BTreeMap::new());
    }
    Census { only, workers_of: Some(project), ..Census::new(view, now) }
        .take(only.cloned().as_slice())
}

#[derive(Default)]
struct Tally {
    demand: Demand,
    entries: usize,
    /// Starts of each code and slots of each project that were counted so far.
    of_codes: BTreeMap<CodeId, u64>,
    of_projects: BTreeMap<u64, u64>,
    /// The same for the starts under each shared limit.
    of_limits: BTreeMap<u64, u64>,
    /// Running and startable tasks that share instances, by process and concurrency.
    shared: BTreeMap<(Process, u32), u64>,
    /// The least `RunnerView::threads` of the pool's runners.
    threads: Option<u32>,
    /// Whether all of the pool's runners have `Capabilities::mixed_concurrency`.
    mixes: Option<bool>,
    /// Those of the pool's runners. Further runners are expected to have the same.
    architectures: BTreeSet<Architecture>,
    /// One of each kind of the pool's runners, with its slots. The same is expected of these.
    machines: Vec<(u32, Capabilities)>,
}

/// The slots that `requested` occupies of a runner that has `slots` and `total`, rounded down.
fn share_of(requested: &Resources, slots: u32, total: &Resources) -> u64 {
    let shares = requested.iter().map(|(resource, amount)| {
        u64::from(amount) * u64::from(slots) / u64::from(total.get(resource).max(amount))
    });
    shares.max().unwrap_or(0)
}

impl Tally {
    fn add_machine(&mut self, runner: &RunnerView) {
        let known = runner.capabilities.as_ref();
        let (resources, volumes) =
            (known.and_then(|it| it.resources.clone()), known.and_then(|it| it.volumes.clone()));
        let kind = (runner.slots, Capabilities { resources, volumes, ..Capabilities::default() });
        if runner.worker().is_none() && !self.machines.contains(&kind) {
            self.machines.push(kind);
        }
    }

    /// The slots of the best kind of runner, and how many such tasks it holds. `None` if the pool
    /// has runners, and none of them could take one.
    fn packing(&self, program: &Program, limits: TaskLimits) -> Option<(u64, u64)> {
        let (wanted, mounts) = (program.resources(), MountNeeds::of(program));
        let fitting = self.machines.iter().filter(|(_, known)| {
            mounts.are_met_by(Some(known))
                && wanted.fits_in(&Capabilities::largest_of(Some(known), limits))
        });
        let packings = fitting.map(|(slots, known)| {
            let total = Capabilities::total_of(Some(known));
            let counts = wanted.iter().map(|(resource, amount)| total.get(resource) / amount);
            (u64::from(*slots), u64::from(counts.fold(*slots, u32::min)))
        });
        let best = packings.min_by(|a, b| (a.0 * b.1).cmp(&(b.0 * a.1)));
        best.or(self.machines.is_empty().then_some((1, 1)))
    }

    /// Counts the slots beyond its `used` ones that running tasks' requests occupy of a runner.
    fn add_requested(&mut self, runner: &RunnerView, requested: &Resources, used: u32) {
        let total = Capabilities::total_of(runner.capabilities.as_ref());
        let extra = share_of(requested, runner.slots, &total).saturating_sub(used.into());
        self.demand.busiest += extra;
        self.demand.busy += extra;
    }

    /// Counts up to `tasks`, as far as `slots_max` more slots hold them. Returns tasks and slots.
    fn fill(&mut self, kind: Option<(Process, u32)>, tasks: u64, slots_max: u64) -> (u64, u64) {
        let (size, mut alone) = (kind.as_ref().map_or(1, |(_, size)| u64::from(*size)), 0);
        // In mixed slots, the concurrency that needs the most slots provides them for the others.
        let mixed = kind.as_ref().filter(|it| it.0.revision.is_none() && self.mixes == Some(true));
        let alike = self.shared.iter().filter(|((of, _), _)| mixed.is_some_and(|it| it.0 == *of));
        let provided = alike.map(|((_, size), tasks)| tasks.div_ceil(u64::from(*size))).max();
        let counted = kind.map_or(&mut alone, |kind| self.shared.entry(kind).or_default());
        let before = provided.unwrap_or(counted.div_ceil(size));
        let tasks = tasks.min(before.saturating_add(slots_max).saturating_mul(size) - *counted);
        *counted += tasks;
        let slots = counted.div_ceil(size).saturating_sub(before);
        self.demand.busiest += slots;
        (tasks, slots)
    }

    fn add_running(&mut self, slot: Option<(&OpenSlot, u32)>, tasks: u32) {
        let kind = slot.map(|(slot, concurrency)| (slot.process.clone(), concurrency));
        let (tasks, slots) = self.fill(kind, tasks.into(), u64::MAX);
        self.demand.running += tasks;
        self.demand.busy += slots;
    }
}

/// A code package that is not paused, with the starts that its limits and its project's allow.
struct Code {
    id: CodeId,
    row: CodeRow,
    starts: u64,
    /// Its shared limits, each with the starts that it allows to all of its functions.
    shared: Vec<(u64, u64)>,
    usage: WorkUsage,
}

struct Census<'a> {
    view: &'a dyn KvRead,
    now: Millis,
    only: Option<&'a PoolName>,
    /// The project whose workers are counted instead of the cluster's runners.
    workers_of: Option<u64>,
    entries: usize,
    pools: BTreeMap<PoolName, Tally>,
}

impl<'a> Census<'a> {
    fn new(view: &'a dyn KvRead, now: Millis) -> Census<'a> {
        Census { view, now, only: None, workers_of: None, entries: 0, pools: BTreeMap::new() }
    }

    fn take(mut self, known: &[PoolName]) -> Result<BTreeMap<PoolName, Demand>, Fault> {
        let core = read(self.view, Table::Meta, core::KEY.as_bytes(), Core::decode)?;
        self.now = self.now.max(core.unwrap_or_default().log_time);
        self.add_running()?;
        match self.workers_of {
            Some(project) => self.add_functions(project, known)?,
            None => {
                self.add_codes(known)?;
                self.add_queues(index::TRIGGER_QUEUE.bytes())?;
            }
        }
        let all = self.pools.into_iter().map(|(pool, tally)| (pool, tally.demand));
        Ok(all.filter(|(_, demand)| *demand != Demand::default()).collect())
    }

    fn tally(&mut self, pool: &PoolName) -> &mut Tally {
        self.pools.entry(pool.clone()).or_default()
    }

    /// The runners' slots bound the work.
    fn add_running(&mut self) -> Result<(), Fault> {
        let all = match self.workers_of {
            Some(project) => read_workers::of_project(self.view, project)?,
            None => runners(self.view)?,
        };
        for runner in all.iter().filter(|runner| !runner.lost && runner.offered() > 0) {
            for pool in &runner.pools {
                let least = self.tally(pool).threads.get_or_insert(u32::MAX);
                *least = runner.threads().min(*least);
                *self.tally(pool).mixes.get_or_insert(true) &=
                    Capabilities::mixes(runner.capabilities.as_ref());
                self.tally(pool)
                    .architectures
                    .insert(Architecture::of(runner.capabilities.as_ref()));
                self.tally(pool).add_machine(runner);
            }
        }
        for runner in all.into_iter().filter(|runner| runner.used > 0) {
            if let [pool] = &runner.pools[..] {
                let tally = self.tally(pool);
                tally.add_running(None, runner.tasks() - runner.shared.tasks());
                tally.add_requested(&runner, &runner.requested, runner.used);
                for slot in &runner.shared.0 {
                    slot.classes()
                        .for_each(|(own, tasks)| tally.add_running(Some((slot, own)), tasks));
                }
                continue;
            }
            let (prefix, mut ids) = (task::held(&runner.id), Vec::new());
            let page = Page::first(runner.tasks() as usize);
            each(self.view, Table::Index, &prefix, &page, &mut |key, _| {
                ids.push(number_at(key, prefix.len()).map(TaskId));
            })?;
            for id in ids {
                if let Some(row) = read(self.view, Table::Row, &task::key(id?), TaskRow::decode)? {
                    let slot = row.flow.slot.and_then(|number| runner.shared.get(number));
                    let slot = slot
                        .map(|slot| (slot, row.flow.own_concurrency.unwrap_or(slot.concurrency)));
                    let (tally, is_alone) = (self.tally(&row.pool), slot.is_none());
                    tally.add_running(slot, 1);
                    if is_alone {
                        tally.add_requested(&runner, &row.resources, 1);
                    }
                }
            }
        }
        Ok(())
    }

    /// `None` if it is paused or runs elsewhere, or its project is deleted or a smoke test.
    fn code(&self, id: CodeId) -> Result<Option<Code>, Fault> {
        let row = read(self.view, Table::Row, &code::key(id), CodeRow::decode)?;
        let Some(row) = row
            .filter(|row| !row.paused && row.on_workers.then_some(row.project) == self.workers_of)
        else {
            return Ok(None);
        };
        if self.view.show(Table::Row, &garbage::project_key(row.project), &mut |_| ())?
            || is_smoke(self.view, row.project)?
        {
            return Ok(None);
        }
        let usage = read(self.view, Table::Row, &usage::key(row.project), WorkUsage::decode)?;
        let permits =
            row.concurrency_max.map_or(u64::MAX, u64::from).saturating_sub(row.permits_used());
        let starts = permits.min(row.flow.bucket.starts_at(row.flow.limits.rate, self.now));
        let starts = if row.policy.backoff.at(self.now).until().is_some() { 0 } else { starts };
        let mut shared = Vec::new();
        for link in &row.policy.links {
            shared.push((link.limit, limit::get(self.view, link.limit)?.starts_at(self.now)));
        }
        Ok(Some(Code { id, row, starts, shared, usage: usage.unwrap_or_default() }))
    }

    fn counts(&self, pool: &PoolName) -> bool {
        self.only.is_none_or(|only| only == pool)
    }

    /// `ready` of the `waiting` tasks could start but for the limits of their code and project.
    fn add(&mut self, code: &Code, pool: &PoolName, waiting: u64, ready: u64) -> Result<(), Fault> {
        let (project, revision) = (code.row.project, code.row.revision);
        let may_start = code.usage.may_start() && admits(self.view, pool, project)?;
        let settings = settings_of(self.view, code.id, revision)?;
        let limits = pool_limits(self.view, pool)?;
        let tally = self.tally(pool);
        let packing = tally.packing(&settings.program, limits);
        let may_start = may_start && packing.is_some();
        let kind = Sharing::of(project, (code.id, revision), &settings, pool).and_then(|it| {
            it.concurrency_on(tally.threads.unwrap_or(1)).map(|size| (it.process, size))
        });
        let of_code = tally.of_codes.get(&code.id).copied().unwrap_or(0);
        let of_project = tally.of_projects.get(&project).copied().unwrap_or(0);
        let has_cpu = tally.architectures.is_empty()
            || settings.required_architecture().is_none_or(|it| tally.architectures.contains(&it));
        let ready =
            if may_start && has_cpu { ready.min(code.starts.saturating_sub(of_code)) } else { 0 };
        let slots_max = code.usage.room().unwrap_or(u64::MAX).saturating_sub(of_project);
        let left = |(limit, starts): (u64, u64)| {
            starts.saturating_sub(tally.of_limits.get(&limit).copied().unwrap_or(0))
        };
        let ready = code.shared.iter().copied().map(left).fold(ready, u64::min);
        let (starts, slots) = tally.fill(kind, ready, slots_max);
        if let Some((of_runner, tasks)) = packing {
            tally.demand.busiest += (slots * of_runner).div_ceil(tasks) - slots;
        }
        for &(limit, _) in &code.shared {
            *tally.of_limits.entry(limit).or_default() += starts;
        }
        tally.of_codes.insert(code.id, of_code + starts);
        tally.of_projects.insert(project, of_project + slots);
        tally.demand.waiting += waiting;
        tally.demand.startable += starts;
        Ok(())
    }

    fn add_codes(&mut self, known: &[PoolName]) -> Result<(), Fault> {
        let (mut from, to) = (index::WAITING_TASK.to_vec(), end_of(index::WAITING_TASK.bytes()));
        for _ in 0..SOURCES_MAX {
            let mut next = None;
            self.view.scan(Table::Index, &from, &to, &mut |key, _| {
                next = Some(number_at(key, index::WAITING_TASK.len()).map(CodeId));
                ControlFlow::Break(())
            })?;
            let Some(id) = next.transpose()? else { break };
            from = end_of(&task::waiting_of(id));
            if let Some(code) = self.code(id)? {
                self.add_tasks(&code, known)?;
            }
        }
        Ok(())
    }

    fn add_functions(&mut self, project: u64, known: &[PoolName]) -> Result<(), Fault> {
        let (mut ids, mut has_functions) = (Vec::new(), false);
        let all = Page::first(CODES_MAX as usize);
        // The tasks of an unknown function need a worker too, which will register it.
        for names in [code::names(project), code::unknown_names(project)] {
            each(self.view, Table::Row, &names, &all, &mut |_, id| {
                ids.push(number_at(id, 0).map(CodeId));
            })?;
        }
        for id in ids {
            let Some(code) = self.code(id?)? else { continue };
            has_functions = true;
            if code.row.waiting > 0 {
                self.add_tasks(&code, known)?;
            }
        }
        if has_functions {
            self.add_queues(&number_key(index::TRIGGER_QUEUE, project))
        } else {
            Ok(())
        }
    }

    fn add_tasks(&mut self, code: &Code, known: &[PoolName]) -> Result<(), Fault> {
        let (firsts, flow) = (first_waiting(self.view, code.id)?, &code.row.flow);
        let names = firsts.iter().filter_map(|key| task::waits_for(key));
        let mut pools: BTreeSet<PoolName> = names.map(PoolName::new).collect();
        let is_complete = firsts.len() < WAITING_LINES_MAX;
        if !is_complete && self.entries < ENTRIES_MAX {
            pools.extend(known.iter().cloned());
        }
        for pool in &pools {
            if !self.counts(pool) {
                continue;
            }
            let (unkeyed, keyed) = if is_complete && pools.len() == 1 {
                (code.row.waiting.saturating_sub(flow.waiting), flow.waiting)
            } else {
                (
                    self.count(pool, |priority| task::waiting(code.id, priority, pool))?,
                    self.count(pool, |priority| task::waiting_keyed(code.id, priority, pool))?,
                )
            };
            let has_limit = flow.limits.key_concurrency.is_some()
                || flow.limits.key_rate.is_some()
                || flow.limited > 0
                || code.row.window.is_some()
                || code.row.policy.has_key_settings
                || !code.shared.is_empty();
            let of_keys = if has_limit && keyed > 0 { self.key_starts(code, pool)? } else { keyed };
            // A batch needs one slot, and each key at least one batch.
            let size = code.row.window.map_or(1, |window| u64::from(window.batching.size));
            let of_keys = of_keys.min(keyed.div_ceil(size).max(flow.active_keys())).min(keyed);
            let ready = if code.row.fills_until().is_some() { 0 } else { unkeyed.div_ceil(size) };
            self.add(code, pool, unkeyed + keyed, ready + of_keys)?;
        }
        Ok(())
    }

    /// The starts in `pool` that the limits per key allow. A key at its limit has no turn.
    fn key_starts(&mut self, code: &Code, pool: &PoolName) -> Result<u64, Fault> {
        let (mut names, mut starts) = (Vec::new(), 0);
        for priority in Priority::ALL {
            let turns = task_key::turns(code.id, priority, pool);
            self.scan(pool, &turns, code.starts.min(KEYS_MAX) as usize, &mut |name| {
                names.push(task_key::decode_name(name));
            })?;
        }
        for name in names.into_iter().collect::<Result<BTreeSet<_>, _>>()? {
            let row = task_key::get(self.view, code.id, &name)?;
            let waiting = if row.queues.iter().all(|queue| queue.pool == *pool) {
                row.waiting
            } else {
                self.count(pool, |priority| task_key::queue(code.id, &name, priority, pool))?
            };
            let mut allowed = row.starts_at(&code.row.flow.limits, self.now);
            for link in &code.row.policy.links {
                if let Some(shared) = limit::find_key(self.view, link.limit, &name)? {
                    allowed = allowed.min(shared.permits.starts_at(&link.limits, self.now));
                }
            }
            starts += waiting.min(allowed);
        }
        Ok(starts)
    }

    /// Index entries of all priorities.
    fn count(
        &mut self,
        pool: &PoolName,
        prefix: impl Fn(Priority) -> Vec<u8>,
    ) -> Result<u64, Fault> {
        let mut count = 0;
        for priority in Priority::ALL {
            self.scan(pool, &prefix(priority), usize::MAX, &mut |_| count += 1)?;
        }
        Ok(count)
    }

    /// Shows the values of up to `wanted` index entries, within the budgets.
    fn scan(
        &mut self,
        pool: &PoolName,
        prefix: &[u8],
        wanted: usize,
        see: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Fault> {
        let (left, mut seen) = (self.budget(pool), 0);
        each(self.view, Table::Index, prefix, &Page::first(wanted.min(left)), &mut |_, value| {
            seen += 1;
            see(value);
        })?;
        self.spend(pool, seen);
        Ok(())
    }

    /// Entries that the next scan may read. Half of what is left is kept for later scans, so that a
    /// large backlog under a limit cannot hide other work.
    fn budget(&mut self, pool: &PoolName) -> usize {
        let left = POOL_ENTRIES_MAX.saturating_sub(self.tally(pool).entries);
        (left.min(ENTRIES_MAX.saturating_sub(self.entries)) / 2).max(1)
    }

    fn spend(&mut self, pool: &PoolName, entries: usize) {
        self.tally(pool).entries += entries;
        self.entries += entries.max(1);
    }

    fn add_queues(&mut self, prefix: &[u8]) -> Result<(), Fault> {
        let mut keys = Vec::new();
        each(self.view, Table::Index, prefix, &Page::first(SOURCES_MAX), &mut |key, _| {
            keys.push(key.to_vec());
        })?;
        keys.iter().try_for_each(|key| self.add_queue(key))
    }

    fn add_queue(&mut self, key: &[u8]) -> Result<(), Fault> {
        let (project, _, row) = worker_queue(self.view, key)?;
        let has_work = row.unsent() > 0 && !row.is_paused();
        let Some(worker) = row.settings.worker.as_ref().filter(|_| has_work) else { return Ok(()) };
        let Some(id) = self.view.get(Table::Row, &code::name_key(project, &worker.task.code))?
        else {
            return Ok(());
        };
        let Some(code) = self.code(CodeId(number_at(&id, 0)?))? else { return Ok(()) };
        let key = code::revision_key(code.id, code.row.revision);
        let newest = read(self.view, Table::Row, &key, RevisionRow::decode)?;
        let newest = newest.ok_or_else(|| Fault::corrupt("a code has no newest revision", key))?;
        let pool = newest.settings.scheduling.defaults.pool_for(worker.task.pool.clone());
        if self.counts(&pool) {
            // Of an ordering key or a FIFO group, only the first message is ready.
            let plain = plain_ready(self.view, &row, self.budget(&pool))?.len();
            self.spend(&pool, plain);
            let ready = plain as u64 + row.flow.sorted_ready();
            let tasks =
                ready.div_ceil(worker.batch_size(&newest.settings.scheduling).map_or(1, u64::from));
            self.add(
                &code,
                &pool,
                tasks,
                tasks.min(code.usage.limits().tasks_max.saturating_sub(code.usage.tasks)),
            )?;
        }
        Ok(())
    }
}
