//! Refill: the entry that frees a slot or queues a task also makes the assignments that follow.
//!
//! Tasks are taken in the order of the crate `placement`, which `order.rs` reads from an index. One
//! that needs the placer's judgement is deferred: its project, and every runner that could take it,
//! get no more in this entry.
//! Invariants: `assign::one` checks each assignment; no task passes a deferred one for a slot or a
//! limit; `Effect::TasksWaiting` stays whenever the placer may find more.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::limits::{PLACES_COUNT_MAX, RUNNER_LEASE, RUNNER_MARGIN};
use bessemer_model::work::cost::FUNCTION_LIMITS_MAX;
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
use crate::tables::line::{Fleet, fleet_of};
use crate::tables::prefixes::{index, row};
use crate::tables::runner::{self, RunnerRow};
use crate::tables::usage::WorkUsage;
use crate::tables::{code, end_of, refill};
use crate::task::batch::FOLLOWERS_PER_COMMAND_MAX;
use crate::task::lines;
use crate::task::lookup::{Competitor, WaitingTask, unavailable_nodes};

mod order;
mod replay;

// Every node does this work, so beyond these bounds the placer's extra entry is cheaper.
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
/// The shared limits whose turns are compared for one start.
const LIMITS_COMPARED_MAX: usize = 2 * FUNCTION_LIMITS_MAX;
/// As in `placement`, but part of the rules of cluster version 4.
const PROMOTED_AFTER: Millis = Millis::from_secs(300);

pub(crate) fn enable(state: &mut State, unavailable: &[NodeId]) -> Outcome {
    state.rows.put(Table::Row, row::REFILL.bytes(), refill::encode(unavailable));
    lines::wake_all(state);
    Outcome::Done
}

/// Call it after an entry's last command. Returns the assignments, each with its attempt.
pub(crate) fn run(state: &mut State) -> Result<Vec<(Assignment, u32)>, Fault> {
    let may_start = state.effects.has(&Effect::TasksWaiting) && !state.core.cluster.tasks_paused;
    let assigned = if may_start { run_round(state)? } else { Vec::new() };
    lines::finish(state)?;
    Ok(assigned)
}

fn run_round(state: &mut State) -> Result<Vec<(Assignment, u32)>, Fault> {
    lines::sync(state)?;
    let is_indexed = state.is_at_least(ClusterVersion::V6) && lines::upgrade::proceed(state)?;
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
    match if is_indexed { order::fill(&mut round, state) } else { round.fill_by_codes(state) } {
        // A start can open a line that the round has not seen, as when it ends a claim on a limit.
        Ok(()) if !round.needs_placer && !lines::sync(state)? => {
            state.effects.remove(&Effect::TasksWaiting);
        }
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

/// The project's slots by its weight.
fn load_of(project: u64, usage: &WorkUsage) -> u64 {
    let project = Competitor::new(project, usage);
    (project.running << 20) / u64::from(project.weight.max(1))
}

/// The priority with which a task competes that has waited since `since`.
fn promoted(priority: Priority, since: Millis, now: Millis) -> u64 {
    let promotions = now.0.saturating_sub(since.0) / PROMOTED_AFTER.0;
    (priority as u64 + promotions).min(Priority::High as u64)
}

/// A runner that had a vacancy when the round started, or could take tasks ahead.
struct Candidate {
    id: RunnerId,
    row: RunnerRow,
    /// A deferred task could use it.
    is_deferred: bool,
    /// It has no free place, and its next task cannot be assigned ahead. No other may pass that.
    is_full: bool,
    version: ClusterVersion,
}

impl Candidate {
    /// Whether it has no free place, but may get a task ahead.
    fn takes_ahead(&self) -> bool {
        !self.is_full && !self.row.has_vacancy() && self.row.may_take_ahead(self.version)
    }
}

#[derive(Default)]
struct Round {
    unavailable: Vec<RunnerId>,
    /// Those whose runners were read.
    fleets: BTreeSet<Fleet>,
    runners: Vec<Candidate>,
    /// The runners of those fleets that are no candidates.
    others: Vec<(RunnerId, RunnerRow)>,
    /// Some live runner has containers or stacks. Below cluster version 6, a task with an image
    /// runs on a host unless this is so.
    has_images: bool,
    /// Pools with a vacancy on a runner that is unavailable or silent.
    degraded_pools: BTreeSet<PoolName>,
    /// Only for `replay.rs`, as is the next field.
    lines: Vec<replay::Line>,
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
    fn spend(&mut self, steps: usize) -> Result<(), Stop> {
        self.steps += steps;
        within(self.steps, STEPS_MAX)
    }

    /// Call it before each assignment.
    fn check_bounds(&self, state: &State) -> Result<(), Stop> {
        let is_v5 = state.is_at_least(ClusterVersion::V5);
        within(self.assigned.len() + 1, if is_v5 { ASSIGNMENTS_MAX } else { PLACES_COUNT_MAX })?;
        within(self.followers + 1, FOLLOWERS_PER_COMMAND_MAX)
    }

    /// Reads the code package, and the runners of its fleet unless they are known.
    fn open(&mut self, state: &mut State, id: CodeId) -> Result<OpenCode, Stop> {
        let missing = || Fault::corrupt("a code with waiting work is missing", code::key(id));
        let code = state.find_code(id)?.ok_or_else(missing)?;
        // Each task of a smoke test is for one runner.
        if code.row.name.as_str() == smoke::CODE {
            return Err(Stop::AtBound);
        }
        self.read_fleet(state, fleet_of(&code.row))?;
        Ok(code)
    }

    fn read_fleet(&mut self, state: &mut State, fleet: Fleet) -> Result<(), Stop> {
        if !self.fleets.insert(fleet) {
            return Ok(());
        }
        let prefix = fleet.map_or(RunnerId::new(""), |project| RunnerId::of_worker(project, ""));
        let prefix = runner::key(&prefix);
        let rows = state.rows.list(Table::Row, &prefix, &end_of(&prefix), RUNNERS_MAX + 1)?;
        within(rows.len(), RUNNERS_MAX)?;
        self.spend(rows.len())?;
        let version = state.core.cluster.version;
        for (key, value) in rows {
            let row = RunnerRow::decode(&value)?;
            let id = RunnerId::new(&*String::from_utf8_lossy(&key[1..]));
            let known = row.capabilities.as_ref().filter(|_| !row.lost);
            self.has_images |= known.is_some_and(|it| it.containers || !it.stacks.is_empty());
            if row.worker().map(|it| it.project) != fleet {
                continue;
            }
            if !row.has_vacancy() && !row.may_take_ahead(version) {
                self.others.push((id, row));
                continue;
            }
            let lease = row.joined_at.map(|at| at..=at.after(RUNNER_LEASE).after(RUNNER_MARGIN));
            if lease.is_some_and(|it| it.contains(&state.now())) && !self.unavailable.contains(&id)
            {
                self.runners.push(Candidate {
                    id,
                    row,
                    is_deferred: false,
                    is_full: false,
                    version,
                });
            } else {
                // Log time can jump, and the leader may know more by now.
                self.needs_placer |= row.has_vacancy();
                self.degraded_pools.extend(row.only_pool().cloned());
                self.others.push((id, row));
            }
        }
        Ok(())
    }

    /// Whether the runner at this index may get another task.
    fn is_vacant(&self, index: usize) -> bool {
        self.runners[index].row.has_vacancy() || self.runners[index].takes_ahead()
    }

    /// The fleet's runners that have a vacancy, with their indexes.
    fn vacant(&self, fleet: Fleet) -> impl Iterator<Item = (usize, &Candidate)> {
        self.runners.iter().enumerate().filter(move |(index, it)| {
            it.row.worker().map(|worker| worker.project) == fleet && self.is_vacant(*index)
        })
    }

    /// Only the placer turns messages into tasks.
    fn defer_queues(&mut self, state: &mut State, has_tasks: bool) -> Result<(), Stop> {
        let count_max = if has_tasks { QUEUES_MAX } else { 0 };
        let count = state
            .rows
            .list(
                Table::Index,
                index::TRIGGER_QUEUE.bytes(),
                &end_of(index::TRIGGER_QUEUE.bytes()),
                count_max + 1,
            )?
            .len();
        within(count, count_max)?;
        if count == 0 {
            return Ok(());
        }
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

    /// The indexes of the runners with a vacancy that serve the code package and the pool.
    fn takers(
        &mut self,
        state: &State,
        code: &OpenCode,
        pool: &PoolName,
    ) -> Result<Vec<usize>, Stop> {
        let (mut takers, mut steps) = (Vec::new(), 1);
        let vacant = self.vacant(fleet_of(&code.row));
        for (index, it) in vacant.filter(|(_, it)| it.row.pools.contains(pool)) {
            steps += 1;
            takers.extend(worker::admit(state, &it.id, &it.row, &code.row)?.then_some(index));
        }
        self.spend(steps)?;
        Ok(takers)
    }

    fn defer(&mut self, code: &OpenCode, takers: &[usize]) {
        for index in takers {
            // The placer assigns nothing ahead.
            if !self.runners[*index].row.has_vacancy() {
                self.runners[*index].is_full = true;
                continue;
            }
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
        let least_busy = || {
            let busy = takers.iter().zip(all()).filter(|(_, it)| it.takes_ahead());
            busy.min_by_key(|(_, it)| it.row.load_ahead()).map(|(index, _)| *index)
        };
        Ok(ranked.max().map(|(.., Reverse(index))| index).or_else(least_busy))
    }

    fn assign(&mut self, state: &mut State, task: TaskId, taker: usize) -> Result<bool, Fault> {
        let Candidate { id, row, .. } = &mut self.runners[taker];
        let one = Assignment { task, runner: id.clone(), incarnation: row.incarnation, slot: None };
        let make = if row.has_vacancy() { assign::one } else { assign::ahead };
        let Some(made) = make(state, &mut self.pools, &one)? else { return Ok(false) };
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
