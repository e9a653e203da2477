//! Refill: the entry that frees a slot or queues a task also makes the assignments that follow.
//!
//! Tasks are taken in the order of the crate `placement`. One that needs the placer's judgement is
//! deferred: its project, and every runner that could take it, get no more in this entry.
//! Invariants: `assign::one` checks each assignment; no task passes a deferred one for a slot or a
//! limit; `Effect::TasksWaiting` stays whenever the placer may find more.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::limits::{PLACES_COUNT_MAX, RUNNER_LEASE, RUNNER_MARGIN};
use bessemer_model::work::{Assignment, ImageFit, Priority, Requirements};
use bessemer_model::{
    ClusterVersion, CodeId, Effect, Millis, NodeId, Outcome, PoolName, RunnerId, TaskId, smoke,
};
use bessemer_seam::kv::Table;
use bessemer_seam::mutants::{self, Mutant};

use crate::apply::work::OpenCode;
use crate::code::lookup::settings_of;
use crate::fault::Fault;
use crate::pool::standing::Pools;
use crate::queue::lookup::{ReadyQueue, ready_queues};
use crate::runner::{assign, worker};
use crate::state::State;
use crate::tables::runner::{self, RunnerRow};
use crate::tables::{code, end_of, number_at, refill};
use crate::task::batch::FOLLOWERS_PER_COMMAND_MAX;
use crate::task::lookup::{Competitor, WaitingTask, startable_code, unavailable_nodes};

mod shared_limits;

// Every node does this work, so beyond these bounds the placer's extra entry is cheaper.
/// Code packages with startable tasks.
const CODES_MAX: usize = 64;
/// Queues with a worker.
const QUEUES_MAX: usize = 64;
/// The workers of one project; for deployed code, all runners and workers.
const RUNNERS_MAX: usize = 128;
/// From cluster version 5. A busy worker has four report commands in flight, which can share an entry.
const ASSIGNMENTS_MAX: usize = 4 * PLACES_COUNT_MAX;
/// Runners, waiting tasks and their lists that are read per entry.
const STEPS_MAX: usize = 2_048;
/// Tasks of one priority and pool that are read with one scan.
const READ_AHEAD_MAX: usize = 32;
/// As in `placement`, but part of the rules of cluster version 4.
const PROMOTED_AFTER: Millis = Millis::from_secs(300);

pub(crate) fn enable(state: &mut State, unavailable: &[NodeId]) -> Outcome {
    state.rows.put(Table::Row, refill::KEY, refill::encode(unavailable));
    state.effects.add(Effect::TasksWaiting);
    Outcome::Done
}

/// Call it after an entry's last command. Returns the assignments, each with its attempt.
pub(crate) fn run(state: &mut State) -> Result<Vec<(Assignment, u32)>, Fault> {
    if !state.effects.has(&Effect::TasksWaiting) || state.core.cluster.tasks_paused {
        return Ok(Vec::new());
    }
    let Some(mut nodes) = unavailable_nodes(&state.rows)? else { return Ok(Vec::new()) };
    if mutants::on(Mutant::RefillOfUnavailableNode) {
        nodes.clear();
    }
    if !state.is_at_least(ClusterVersion::V5) {
        // Queues are read as bytes.
        state.finish();
    }
    let unavailable = nodes.into_iter().map(RunnerId::of_node).collect();
    let mut round = Round { unavailable, ..Round::default() };
    match round.fill(state) {
        Ok(()) if !round.needs_placer => state.effects.remove(&Effect::TasksWaiting),
        Ok(()) | Err(Stop::AtBound) => {}
        Err(Stop::Fault(fault)) => return Err(fault),
    }
    Ok(round.assigned)
}

/// Reads the queues that have a trigger and a ready message.
///
/// In the entry that upgrades to cluster version 5 or later, this read misses the queue rows that
/// were saved before the upgrade, so it can contradict the indexes. Only then are those rows
/// encoded. Release 0.5.0 stopped at such a contradiction, but otherwise acted on the outdated rows,
/// and its hash chain records both that decision and the order of the writes. Encoding them at the
/// upgrade would therefore change how its logs replay. Real corruption fails the second read too.
fn triggered_queues(state: &mut State) -> Result<Vec<ReadyQueue>, Fault> {
    let read = |state: &State| Ok(ready_queues(&state.rows, &[], QUEUES_MAX, 1)?.0);
    match read(state) {
        Err(Fault::Corrupt { .. }) => {
            state.finish();
            read(state)
        }
        result => result,
    }
}

enum Stop {
    AtBound,
    Fault(Fault),
}

impl<E: Into<Fault>> From<E> for Stop {
    fn from(error: E) -> Stop {
        Stop::Fault(error.into())
    }
}

fn within(count: usize, count_max: usize) -> Result<(), Stop> {
    if count <= count_max { Ok(()) } else { Err(Stop::AtBound) }
}

/// The workers of the project with this number, or the cluster's runners.
type Fleet = Option<u64>;

fn fleet_of(code: &OpenCode) -> Fleet {
    code.row.on_workers.then_some(code.row.project)
}

/// A runner that had a vacancy when the round started.
struct Candidate {
    id: RunnerId,
    row: RunnerRow,
    /// A deferred task could use it.
    is_deferred: bool,
}

/// A code package with its first tasks of each priority and pool.
struct Line {
    code: OpenCode,
    /// Those of one priority and pool are adjacent, and in their order.
    tasks: Vec<WaitingTask>,
}

impl Line {
    /// The first task of each priority and pool, with its index.
    fn heads(&self) -> impl Iterator<Item = (usize, &WaitingTask)> {
        let tasks = self.tasks.iter().enumerate();
        tasks.filter(|(at, task)| *at == 0 || !in_one_list(&self.tasks[at - 1], task))
    }
}

fn in_one_list(one: &WaitingTask, other: &WaitingTask) -> bool {
    one.priority == other.priority && one.pool == other.pool
}

#[derive(Default)]
struct Round {
    unavailable: Vec<RunnerId>,
    /// Those whose runners were read.
    fleets: BTreeSet<Fleet>,
    runners: Vec<Candidate>,
    /// Some live runner has containers or stacks. Below cluster version 6, a task with an image
    /// runs on a host unless this is so.
    has_images: bool,
    /// Pools with a vacancy on a runner that is unavailable or silent.
    degraded_pools: BTreeSet<PoolName>,
    lines: Vec<Line>,
    /// Slots by weight, of the project of each line.
    loads: BTreeMap<u64, u64>,
    deferred_projects: BTreeSet<u64>,
    pools: Pools,
    steps: usize,
    needs_placer: bool,
    assigned: Vec<(Assignment, u32)>,
    /// Tasks that those have taken into their batches.
    followers: usize,
}

impl Round {
    fn fill(&mut self, state: &mut State) -> Result<(), Stop> {
        let codes = state.rows.list(Table::Index, b"A", &end_of(b"A"), CODES_MAX + 1)?;
        within(codes.len(), CODES_MAX)?;
        for (key, _) in codes {
            self.read_line(state, CodeId(number_at(&key, 1)?), None)?;
        }
        self.defer_queues(state)?;
        let is_v5 = state.is_at_least(ClusterVersion::V5);
        let assignments_max = if is_v5 { ASSIGNMENTS_MAX } else { PLACES_COUNT_MAX };
        while let Some(first) = self.first(state.now()) {
            let (index, head) = self.take_turn(state, first)?;
            within(self.assigned.len() + 1, assignments_max)?;
            within(self.followers + 1, FOLLOWERS_PER_COMMAND_MAX)?;
            let mut line = self.lines.swap_remove(index);
            let task = line.tasks.remove(head);
            let takers = self.takers(state, &line.code, &task.pool)?;
            if let Some(taker) = self.choose(state, &line.code, &task, &takers)?
                && self.assign(state, task.id, taker)?
            {
                let has_next = line.tasks.get(head).is_some_and(|next| in_one_list(next, &task));
                // The next task that was read may be one without a key, whose turn comes later.
                let is_stale =
                    line.code.row.flow.waiting > 0 && state.is_at_least(ClusterVersion::V5);
                self.read_line(state, line.code.id, (has_next && !is_stale).then_some(line.tasks))?;
                self.follow_limit(state, &line.code)?;
            } else {
                line.tasks.retain(|other| !in_one_list(other, &task));
                self.defer(&line.code, &takers);
                self.lines.push(line);
            }
        }
        Ok(())
    }

    fn spend(&mut self, steps: usize) -> Result<(), Stop> {
        self.steps += steps;
        within(self.steps, STEPS_MAX)
    }

    /// Reads the code package, and the runners of its fleet unless they are known.
    fn open(&mut self, state: &mut State, id: CodeId) -> Result<OpenCode, Stop> {
        let missing = || Fault::corrupt("a code with waiting work is missing", code::key(id));
        let code = state.find_code(id)?.ok_or_else(missing)?;
        // Each task of a smoke test is for one runner.
        if code.row.name.as_str() == smoke::CODE {
            return Err(Stop::AtBound);
        }
        if self.fleets.insert(fleet_of(&code)) {
            self.read_fleet(state, fleet_of(&code))?;
        }
        Ok(code)
    }

    fn read_fleet(&mut self, state: &mut State, fleet: Fleet) -> Result<(), Stop> {
        let prefix = fleet.map_or(RunnerId::new(""), |project| RunnerId::of_worker(project, ""));
        let prefix = runner::key(&prefix);
        let rows = state.rows.list(Table::Row, &prefix, &end_of(&prefix), RUNNERS_MAX + 1)?;
        within(rows.len(), RUNNERS_MAX)?;
        self.spend(rows.len())?;
        for (key, value) in rows {
            let row = RunnerRow::decode(&value)?;
            let id = RunnerId::new(&*String::from_utf8_lossy(&key[1..]));
            let known = row.capabilities.as_ref().filter(|_| !row.lost);
            self.has_images |= known.is_some_and(|it| it.containers || !it.stacks.is_empty());
            if row.worker().map(|it| it.project) != fleet || !row.has_vacancy() {
                continue;
            }
            let lease = row.joined_at.map(|at| at..=at.after(RUNNER_LEASE).after(RUNNER_MARGIN));
            if lease.is_some_and(|it| it.contains(&state.now())) && !self.unavailable.contains(&id)
            {
                self.runners.push(Candidate { id, row, is_deferred: false });
            } else {
                // Log time can jump, and the leader may know more by now.
                self.needs_placer = true;
                self.degraded_pools.extend(row.only_pool().cloned());
            }
        }
        Ok(())
    }

    /// The runners of the code package's fleet that have a vacancy, with their indexes.
    fn vacant(&self, code: &OpenCode) -> impl Iterator<Item = (usize, &Candidate)> {
        let fleet = fleet_of(code);
        self.runners.iter().enumerate().filter(move |(_, it)| {
            it.row.worker().map(|worker| worker.project) == fleet && it.row.has_vacancy()
        })
    }

    /// The line's likely share of the vacancies. With keys, each start changes the order.
    fn read_ahead(&self, code: &OpenCode) -> usize {
        if self.assigned.is_empty() || code.row.flow.waiting > 0 {
            return 1;
        }
        let vacancies = self.vacant(code).map(|(_, Candidate { row, .. })| {
            let free = row.slots.saturating_sub(row.used()) as usize;
            row.shared.vacancies() as usize + free * row.threads().max(1) as usize
        });
        (vacancies.sum::<usize>() / (self.lines.len() + 1)).clamp(1, READ_AHEAD_MAX)
    }

    /// `known` are the tasks that were read ahead, if they still include every head.
    fn read_line(
        &mut self,
        state: &mut State,
        id: CodeId,
        known: Option<Vec<WaitingTask>>,
    ) -> Result<(), Stop> {
        let code = self.open(state, id)?;
        let usage = state.work_usage(code.row.project)?;
        let project = Competitor::new(code.row.project, &usage);
        let load = (project.running << 20) / u64::from(project.weight.max(1));
        self.loads.insert(project.number, load);
        if !code.row.may_begin() || !usage.may_start() {
            return Ok(());
        }
        if let Some(tasks) = known {
            self.lines.push(Line { code, tasks });
            return Ok(());
        }
        let pools: BTreeSet<PoolName> =
            self.vacant(&code).flat_map(|(_, it)| &it.row.pools).cloned().collect();
        if pools.is_empty() {
            return Ok(());
        }
        self.spend(pools.len() * Priority::ALL.len())?;
        let count = self.read_ahead(&code);
        let tasks =
            startable_code(&state.rows, (id, &code.row), count, &pools, &|_, _, _, _| Ok(false))?
                .tasks;
        self.spend(tasks.len())?;
        // Placement ranks a task that has long lacked resources by rules of its own.
        for task in tasks.iter().filter(|task| !task.resources.is_empty() && code.row.running == 0)
        {
            if task.in_line_since.after(PROMOTED_AFTER) <= state.now() {
                let takers = self.takers(state, &code, &task.pool)?;
                self.defer(&code, &takers);
            }
        }
        self.lines.push(Line { code, tasks });
        Ok(())
    }

    /// Only the placer turns messages into tasks.
    fn defer_queues(&mut self, state: &mut State) -> Result<(), Stop> {
        let count_max = if self.lines.is_empty() { 0 } else { QUEUES_MAX };
        let count = state.rows.list(Table::Index, b"q", &end_of(b"q"), count_max + 1)?.len();
        within(count, count_max)?;
        for queue in triggered_queues(state)? {
            if queue.fills_until(state.now()).is_some() {
                self.needs_placer = true;
                continue;
            }
            let code = self.open(state, queue.code)?;
            let takers = self.takers(state, &code, &queue.pool)?;
            self.defer(&code, &takers);
        }
        Ok(())
    }

    /// The task that goes first, by the index of its line and its index there.
    fn first(&self, now: Millis) -> Option<(usize, usize)> {
        let ranked = self.lines.iter().enumerate().flat_map(|(index, line)| {
            let load = self.loads[&line.code.row.project];
            line.heads().map(move |(head, task)| {
                let promotions = now.0.saturating_sub(task.in_line_since.0) / PROMOTED_AFTER.0;
                let priority = (task.priority as u64 + promotions).min(Priority::High as u64);
                (Reverse(priority), load, task.in_line_since, task.id, (index, head))
            })
        });
        ranked.min().map(|(.., found)| found)
    }

    /// The indexes of the runners with a vacancy that serve the code package and the pool.
    fn takers(
        &mut self,
        state: &State,
        code: &OpenCode,
        pool: &PoolName,
    ) -> Result<Vec<usize>, Stop> {
        let (mut takers, mut steps) = (Vec::new(), 1);
        for (index, it) in self.vacant(code).filter(|(_, it)| it.row.pools.contains(pool)) {
            steps += 1;
            takers.extend(worker::admit(state, &it.id, &it.row, &code.row)?.then_some(index));
        }
        self.spend(steps)?;
        Ok(takers)
    }

    fn defer(&mut self, code: &OpenCode, takers: &[usize]) {
        for index in takers {
            self.runners[*index].is_deferred = true;
            self.deferred_projects.insert(code.row.project);
            self.needs_placer = true;
        }
    }

    /// The taker that placement would prefer; `None` if that is uncertain.
    fn choose(
        &self,
        state: &State,
        code: &OpenCode,
        task: &WaitingTask,
        takers: &[usize],
    ) -> Result<Option<usize>, Fault> {
        let all = || takers.iter().map(|index| &self.runners[*index]);
        if takers.is_empty()
            || self.deferred_projects.contains(&code.row.project)
            || all().any(|it| it.is_deferred)
        {
            return Ok(None);
        }
        let mut keeps_warm = false;
        if !code.row.on_workers {
            let settings = settings_of(&state.rows, code.id, task.revision)?;
            let needs = Requirements::of(&settings);
            let needs_image = self.has_images || state.is_at_least(ClusterVersion::V6);
            let all_fit = all().map(|it| it.row.capabilities.as_ref()).all(|known| {
                needs.are_supported_by(known)
                    && (!needs_image || ImageFit::of(known, &needs.image) == ImageFit::Fits)
            });
            // Placement keeps reserved slots on particular runners, and only on those that respond.
            let is_degraded =
                self.degraded_pools.contains(&task.pool) && state.is_at_least(ClusterVersion::V5);
            let has_reserved = (takers.len() > 1 || is_degraded)
                && state.find_pool(&task.pool)?.is_some_and(|pool| !pool.reserved.is_empty());
            if !all_fit || has_reserved {
                return Ok(None);
            }
            keeps_warm = settings.program.warm;
        }
        // A project at its limit can only join shared slots, so free slots must not decide.
        let may_open = !state.is_at_least(ClusterVersion::V5)
            || task.sharing.is_none()
            || state.work_usage(code.row.project)?.has_room();
        let ranked = takers.iter().zip(all()).filter_map(|(index, it)| {
            let is_new = task.before.as_ref() != Some(&it.id);
            let is_warm = keeps_warm && code.row.recent.has(&it.id, task.revision, state.now());
            Some((is_new, vacancy(&it.row, task, is_warm, may_open)?, Reverse(*index)))
        });
        Ok(ranked.max().map(|(.., Reverse(index))| index))
    }

    fn assign(&mut self, state: &mut State, task: TaskId, taker: usize) -> Result<bool, Fault> {
        let Candidate { id, row, .. } = &mut self.runners[taker];
        let one = Assignment { task, runner: id.clone(), incarnation: row.incarnation, slot: None };
        let Some(made) = assign::one(state, &mut self.pools, &one)? else { return Ok(false) };
        *row = state.find_runner(id)?.expect("it has just got a task");
        self.assigned.push((one, made.attempt));
        self.followers += made.followers;
        Ok(true)
    }
}

/// What a runner offers a task. The greatest is best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Vacancy {
    /// A shared slot at this cost, for a task that prefers a free slot.
    Spread(Reverse<u32>),
    Free {
        is_warm: bool,
        slots: u32,
    },
    /// The same for a task that fills one shared slot after another.
    Packed(Reverse<u32>),
}

/// Without `may_open`, only shared slots count.
fn vacancy(
    runner: &RunnerRow,
    task: &WaitingTask,
    is_warm: bool,
    may_open: bool,
) -> Option<Vacancy> {
    let (threads, slots) = (runner.threads(), runner.slots.saturating_sub(runner.used()));
    let shared = task.sharing.as_ref().filter(|_| runner.may_share()).and_then(|sharing| {
        let slot = runner.shared.best(sharing, threads, |_| true)?;
        let vacancy = match sharing.cost(slot, threads) {
            (true, cost) => Vacancy::Spread(Reverse(cost)),
            (false, cost) => Vacancy::Packed(Reverse(cost)),
        };
        Some((vacancy, sharing.prefers_free(slot, threads, slots)))
    });
    let prefers_free = shared.as_ref().is_none_or(|(_, prefers_free)| *prefers_free);
    let takes_free = may_open && runner.has_room() && prefers_free;
    if takes_free { Some(Vacancy::Free { is_warm, slots }) } else { Some(shared?.0) }
}
