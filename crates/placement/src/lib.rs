//! Where tasks could run: a pure function from a picture of codes and runners to proposals.
//!
//! Not here: what the picture is made from, and whether a proposal is accepted: the log looks again.
//!
//! The rule: the highest priority first; among equals the project that runs the least by its weight; then who
//! has waited the longest. A task that has waited for `PROMOTED_AFTER` goes as one of the next higher
//! priority, so that nobody starves. Each goes to the runner with the most free slots that takes its pool;
//! to the one that had it before only when no other is free, since that may not be able to run it. What a
//! project has reserved of a pool is left to it, and on the pool's first runners: there its containers wait, and
//! others do not take its processors. A runner that probably has a warm instance for the task is preferred
//! to an emptier one. Tasks that share an instance use one slot (`shared.rs`).

mod resources;
mod shared;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use bessemer_model::work::{Assignment, Priority, Resources, SharedSlots, Sharing, Standing};
use bessemer_model::{Millis, PoolName, RunnerId, TaskId};

pub use resources::Claim;
use resources::Stock;

/// How long a task waits before it counts as one of the next higher priority.
pub const PROMOTED_AFTER: Millis = Millis::from_secs(300);

/// A picture of what waits, and of who is free.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct View {
    /// Log time.
    pub now: Millis,
    /// By number: of each code here.
    pub projects: BTreeMap<u64, Project>,
    pub codes: Vec<Code>,
    pub runners: Vec<Runner>,
    /// Pools of which projects have reserved slots.
    pub pools: BTreeMap<PoolName, Standing>,
    /// From earlier views, of tasks that this one does not show.
    pub claims: Vec<Claim>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Project {
    /// Slots that its tasks use.
    pub running: u64,
    /// Further slots that it may use; `None` for any number.
    pub room: Option<u64>,
    /// More than 0: one of twice the weight runs twice as many, while both have tasks that wait.
    pub weight: u32,
}

/// A code with tasks that wait.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Code {
    /// Number of its project.
    pub project: u64,
    /// Tasks that may begin; `None` for any number.
    pub room: Option<u64>,
    /// In any order.
    pub tasks: Vec<Waiting>,
    /// Runners that probably have a warm instance of it, in ascending order.
    pub warm_on: Vec<RunnerId>,
    /// Its waiting tasks request resources, and none of its tasks runs.
    pub lacks_resources: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Waiting {
    pub id: TaskId,
    pub priority: Priority,
    pub pool: PoolName,
    pub in_line_since: Millis,
    /// Who had it last, if somebody had.
    pub before: Option<RunnerId>,
    /// The only runners that may take it; `None` for all that serve its pool.
    pub only: Option<Arc<[RunnerId]>>,
    /// What it requests. `only` must exclude the runners that it can never fit.
    pub resources: Resources,
    /// `None` if it runs alone.
    pub sharing: Option<Sharing>,
}

impl Waiting {
    fn was_on(&self, runner: &Runner) -> bool {
        self.before.as_ref() == Some(&runner.id)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Runner {
    pub id: RunnerId,
    pub incarnation: u64,
    /// Free slots.
    pub free: u32,
    /// Free ones.
    pub resources: Resources,
    /// Whose tasks it takes.
    pub pools: Vec<PoolName>,
    pub shared: SharedSlots,
    /// As `Capabilities::threads_of`.
    pub threads: u32,
    /// As `Capabilities::mixed_concurrency`.
    pub mixes: bool,
}

impl Runner {
    /// Whether it may take the task, if it has a slot for it.
    pub fn serves(&self, task: &Waiting) -> bool {
        self.pools.contains(&task.pool)
            && task.only.as_ref().is_none_or(|only| only.contains(&self.id))
    }
}

impl Project {
    /// What it runs for its weight, in small steps.
    fn load(&self) -> u64 {
        (self.running << 20) / u64::from(self.weight.max(1))
    }
}

/// The lowest goes first: by priority, the load of the task's project, and age.
type Rank = (Reverse<Priority>, u64, Millis, TaskId);

/// The highest is best: a runner that has not had the task, is warm, has the most slots to spare,
/// and has the lowest index.
type Preference = (bool, bool, u64, Reverse<usize>);

/// What a task gets from the runner at this index.
enum Step {
    Start(usize),
    Claim(usize),
    /// A place in the shared slot with this number.
    Join(usize, u32),
    ClaimSlots(Vec<Claim>),
}

/// What is left while tasks are placed one after the other.
struct Board<'a> {
    now: Millis,
    codes: Vec<Line<'a>>,
    /// With those tasks that were placed.
    projects: BTreeMap<u64, Project>,
    runners: Vec<(&'a Runner, u32)>,
    stock: Stock<'a>,
    /// In the order of `runners`.
    shared: Vec<SharedSlots>,
    /// Those of the view, then the new ones.
    claims: Vec<Claim>,
    pools: BTreeMap<PoolName, Standing>,
}

struct Line<'a> {
    project: u64,
    room: u64,
    tasks: Vec<&'a Waiting>,
    warm_on: &'a [RunnerId],
    lacks_resources: bool,
    has_claimed_slots: bool,
}

/// Up to `count_max` assignments, in the order in which they are to be made. None is left out for which
/// there is a slot and resources, unless there are more. Also gives the claims of tasks that lack either.
pub fn place(view: &View, count_max: usize) -> (Vec<Assignment>, Vec<Claim>) {
    let mut board = Board::new(view);
    let mut placed = Vec::new();
    while placed.len() < count_max
        && let Some((rank, line, place, step)) = board.next()
    {
        let task = board.codes[line].tasks.swap_remove(place);
        board.codes[line].room -= 1;
        board.codes[line].lacks_resources = false;
        match step {
            Step::Start(slot) => placed.push(board.start(board.codes[line].project, task, slot)),
            Step::Claim(slot) => board.claims.push(board.stock.claim(slot, task, rank)),
            Step::Join(index, number) => placed.push(board.join(task, index, number)),
            Step::ClaimSlots(claims) => {
                board.codes[line].has_claimed_slots = true;
                board.claims.extend(claims);
            }
        }
    }
    (placed, board.claims.split_off(view.claims.len()))
}

impl<'a> Board<'a> {
    fn new(view: &'a View) -> Board<'a> {
        let line = |code: &'a Code| Line {
            project: code.project,
            room: code.room.unwrap_or(u64::MAX),
            tasks: code.tasks.iter().collect(),
            warm_on: &code.warm_on,
            lacks_resources: code.lacks_resources,
            has_claimed_slots: false,
        };
        // A task may have ended after the runners were looked at: its slot is not to be taken on another one.
        let mut pools = view.pools.clone();
        for (name, standing) in &mut pools {
            let own = view.runners.iter().filter(|runner| runner.pools.iter().eq([name]));
            standing.free = standing.free.min(own.map(|runner| u64::from(runner.free)).sum());
        }
        Board {
            now: view.now,
            codes: view.codes.iter().map(line).collect(),
            projects: view.projects.clone(),
            runners: view.runners.iter().map(|runner| (runner, runner.free)).collect(),
            stock: Stock::new(view),
            shared: view.runners.iter().map(|runner| runner.shared.clone()).collect(),
            claims: view.claims.clone(),
            pools,
        }
    }

    /// The task that goes first, by the index of its line and its index there.
    fn next(&self) -> Option<(Rank, usize, usize, Step)> {
        let startable = self.codes.iter().enumerate().filter(|(_, code)| code.room > 0);
        let waiting = startable.flat_map(|(line, code)| {
            code.tasks
                .iter()
                .enumerate()
                .map(move |(place, task)| (line, place, code.project, *task))
        });
        let mut best: Option<(Rank, usize, usize, Step)> = None;
        for (line, place, project, task) in waiting {
            let priority = Reverse(priority_of(task, self.now));
            let code = &self.codes[line];
            let is_starved = code.lacks_resources && resources::is_overdue(task, self.now);
            let load = if is_starved { 0 } else { self.projects[&project].load() };
            let rank = (priority, load, task.in_line_since, task.id);
            // Finding a slot reads every runner, so only a task that would go first gets one.
            if best.as_ref().is_none_or(|(first, ..)| rank < *first)
                && let Some(step) = self.step_for(task, code, rank)
            {
                best = Some((rank, line, place, step));
            }
        }
        best
    }

    fn step_for(&self, task: &Waiting, line: &Line, rank: Rank) -> Option<Step> {
        let has_room = self.projects[&line.project].room != Some(0);
        let free = has_room.then(|| self.free_slot_for(task, line, rank)).flatten();
        let prefers_free = |free: usize, shared: usize, number: u32| {
            let slot = self.shared[shared].get(number).expect("it was just found");
            let (free, shared) = (self.runners[free].0, self.runners[shared].0);
            match (task.was_on(free), task.was_on(shared)) {
                (false, true) => true,
                (true, false) => false,
                _ => task.sharing.as_ref().is_some_and(|it| it.spreads(slot, shared.threads)),
            }
        };
        match (free, self.shared_slot_for(task, rank)) {
            (Some(Step::Start(free)), Some((shared, number)))
                if prefers_free(free, shared, number) =>
            {
                Some(Step::Start(free))
            }
            (_, Some((index, number))) => Some(Step::Join(index, number)),
            (None, None) if !line.has_claimed_slots => {
                let claims = self.slot_claims(task, line.project, rank);
                (!claims.is_empty()).then_some(Step::ClaimSlots(claims))
            }
            (free, None) => free,
        }
    }

    fn free_slot_for(&self, task: &Waiting, line: &Line, rank: Rank) -> Option<Step> {
        let open = || {
            self.slots_for(task, line).filter(move |(.., Reverse(slot))| {
                self.stock.is_open(*slot, task, rank) && !self.would_join(*slot, task, rank)
            })
        };
        match open().filter(|(.., Reverse(slot))| self.stock.has(*slot, task, rank)).max() {
            Some((.., Reverse(slot))) => Some(Step::Start(slot)),
            None if task.resources.is_empty() => None,
            None => {
                let slots = open().map(|(.., Reverse(slot))| slot);
                slots.max_by_key(|slot| self.stock.closeness(*slot, task, rank)).map(Step::Claim)
            }
        }
    }

    fn start(&mut self, project: u64, task: &Waiting, slot: usize) -> Assignment {
        self.stock.take(slot, task);
        let (runner, free) = &mut self.runners[slot];
        *free -= 1;
        if let Some(sharing) = &task.sharing {
            self.shared[slot].open(
                sharing,
                (runner.threads, runner.mixes),
                task.resources.clone(),
                self.now,
            );
        }
        if let [pool] = &runner.pools[..]
            && let Some(standing) = self.pools.get_mut(pool)
        {
            standing.take(project);
        }
        let project = self.projects.get_mut(&project).expect("it is of the picture");
        project.running += 1;
        project.room = project.room.map(|room| room - 1);
        let (runner, incarnation) = (runner.id.clone(), runner.incarnation);
        Assignment { task: task.id, runner, incarnation, slot: None }
    }

    fn join(&mut self, task: &Waiting, index: usize, number: u32) -> Assignment {
        let sharing = task.sharing.as_ref().expect("only such a task joins");
        self.shared[index].join(number, sharing, self.runners[index].0.threads);
        let Runner { id, incarnation, .. } = self.runners[index].0;
        // The engine knows no claims. Without any it chooses better, because its view is newer.
        let is_claimed = self.claims.iter().any(|it| it.slot.is_some() && it.runner == *id);
        let slot = is_claimed.then_some(number);
        Assignment { task: task.id, runner: id.clone(), incarnation: *incarnation, slot }
    }

    /// The runners that have a slot for the task.
    fn slots_for(&self, task: &Waiting, line: &Line) -> impl Iterator<Item = Preference> {
        let project = line.project;
        let standing = self.pools.get(&task.pool);
        let admits = standing.is_none_or(|pool| pool.admits(project));
        let mut to_keep = standing.map_or(0, |pool| pool.kept_from(project));
        // Only runners that serve no other pool keep slots for somebody.
        let keeps = |runner: &Runner| runner.pools.len() == 1;
        let takers = self.runners.iter().enumerate().filter(move |(_, (runner, free))| {
            *free > 0 && runner.pools.contains(&task.pool) && (admits || !keeps(runner))
        });
        takers.filter_map(move |(place, (runner, free))| {
            let free = u64::from(*free);
            let kept = if keeps(runner) { to_keep.min(free) } else { 0 };
            to_keep -= kept;
            let is_new = !task.was_on(runner);
            let is_warm = free > kept && line.warm_on.binary_search(&runner.id).is_ok();
            let rank = (is_new, is_warm, free - kept, Reverse(place));
            task.only.as_ref().is_none_or(|only| only.contains(&runner.id)).then_some(rank)
        })
    }
}

/// The priority a task goes by, after it has waited until `now`.
fn priority_of(task: &Waiting, now: Millis) -> Priority {
    let waited = now.0.saturating_sub(task.in_line_since.0) / PROMOTED_AFTER.0;
    let raised = task.priority as usize + usize::try_from(waited).unwrap_or(usize::MAX).min(2);
    Priority::ALL[raised.min(Priority::ALL.len() - 1)]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bessemer_model::work::pool::Part;

    use super::*;

    pub(crate) const LOW: Priority = Priority::Low;
    pub(crate) const HIGH: Priority = Priority::High;

    pub(crate) fn waiting(id: u64, priority: Priority, since: u64) -> Waiting {
        let pool = PoolName::new("default");
        Waiting {
            id: TaskId(id),
            priority,
            pool,
            in_line_since: Millis(since),
            before: None,
            only: None,
            resources: Resources::default(),
            sharing: None,
        }
    }

    pub(crate) fn code(project: u64, tasks: Vec<Waiting>) -> Code {
        Code { project, room: None, tasks, warm_on: Vec::new(), lacks_resources: false }
    }

    /// Each runs so many tasks, and may run any number.
    pub(crate) fn projects<const N: usize>(running: [u64; N]) -> BTreeMap<u64, Project> {
        let project = |running| Project { running, room: None, weight: 100 };
        (1..).zip(running.map(project)).collect()
    }

    pub(crate) fn runner(id: &str, free: u32) -> Runner {
        let pools = vec![PoolName::new("default")];
        let (id, shared) = (RunnerId::new(id), SharedSlots::default());
        Runner {
            id,
            incarnation: 1,
            free,
            resources: Resources::default(),
            pools,
            shared,
            threads: 0,
            mixes: false,
        }
    }

    /// Tasks in the order in which they are placed, with their runners.
    pub(crate) fn placed(view: &View) -> String {
        let words =
            place(view, 100).0.into_iter().map(|one| format!("{}{}", one.task.0, one.runner));
        words.collect::<Vec<String>>().join(" ")
    }

    #[test]
    fn by_priority_then_the_project_that_runs_least_then_age() {
        let codes = vec![
            code(1, vec![waiting(1, LOW, 10), waiting(2, HIGH, 90)]),
            code(2, vec![waiting(3, LOW, 50), waiting(4, LOW, 40), waiting(5, LOW, 60)]),
        ];
        let projects = projects([5, 4]);
        let view = View {
            now: Millis(100),
            projects,
            codes,
            runners: vec![runner("a", 9)],
            ..View::default()
        };
        // The first makes six run of project 1; project 2 goes on until it has as many.
        assert_eq!(placed(&view), "2a 4a 3a 1a 5a");
    }

    #[test]
    fn a_task_that_needs_certain_runners_waits_for_them_and_blocks_no_other() {
        let only =
            |id| Waiting { only: Some([RunnerId::new("b")].into()), ..waiting(id, HIGH, id) };
        let view = View {
            projects: projects([0]),
            codes: vec![code(1, vec![only(1), only(2), waiting(3, LOW, 3)])],
            runners: vec![runner("a", 9), runner("b", 1)],
            ..View::default()
        };
        assert_eq!(placed(&view), "1b 3a");
    }

    #[test]
    fn projects_run_tasks_by_their_weights_and_no_more_than_they_may() {
        let many = |first: u64| (first..first + 50).map(|id| waiting(id, LOW, id)).collect();
        let codes = vec![code(1, many(100)), code(2, many(200)), code(3, many(300))];
        let mut projects = projects([0, 0, 0]);
        projects.get_mut(&2).expect("there").weight = 300;
        projects.get_mut(&3).expect("there").room = Some(4);
        let view = View {
            now: Millis(999),
            projects,
            codes,
            runners: vec![runner("a", 40)],
            ..View::default()
        };
        let mut begun = [0; 3];
        for one in place(&view, 100).0 {
            begun[one.task.0 as usize / 100 - 1] += 1;
        }
        assert_eq!(begun, [9, 27, 4]);
    }

    #[test]
    fn slots_are_taken_evenly_and_only_of_the_pool() {
        let gpu = PoolName::new("gpu");
        let special = Waiting { pool: gpu.clone(), ..waiting(9, HIGH, 0) };
        let codes = vec![code(1, vec![special, waiting(1, LOW, 1), waiting(2, LOW, 2)])];
        let runners = vec![runner("a", 1), runner("b", 2)];
        let mut view =
            View { now: Millis(5), projects: projects([0]), codes, runners, ..View::default() };
        assert_eq!(placed(&view), "1b 2a");
        view.runners[0].pools.push(gpu);
        assert_eq!(placed(&view), "9a 1b 2b");
    }

    #[test]
    fn a_warm_runner_is_preferred_while_it_is_free_unless_it_gave_the_task_back() {
        let mut tasks: Vec<Waiting> = (1..5).map(|id| waiting(id, LOW, id)).collect();
        tasks[0].before = Some(RunnerId::new("b"));
        let codes = vec![Code { warm_on: vec![RunnerId::new("b")], ..code(1, tasks) }];
        let runners = vec![runner("a", 9), runner("b", 2)];
        let view = View { projects: projects([0]), codes, runners, ..View::default() };
        assert_eq!(placed(&view), "1a 2b 3b 4a");
    }

    #[test]
    fn who_gave_a_task_back_gets_it_when_no_other_is_free() {
        let given_back = Waiting { before: Some(RunnerId::new("a")), ..waiting(1, LOW, 1) };
        let codes = vec![code(1, vec![given_back])];
        let runners = vec![runner("a", 9), runner("b", 1)];
        let mut view =
            View { now: Millis(5), projects: projects([0]), codes, runners, ..View::default() };
        assert_eq!(placed(&view), "1b");
        view.runners.pop();
        assert_eq!(placed(&view), "1a");
    }

    #[test]
    fn what_a_project_has_reserved_is_left_to_it() {
        let tasks = |first: u64| (first..first + 3).map(|id| waiting(id, LOW, id)).collect();
        let codes = vec![code(1, tasks(10)), code(2, tasks(20))];
        let (projects, runners) = (projects([0, 9]), vec![runner("a", 2), runner("b", 1)]);
        let part = Part { reserved: 1, running: 0 };
        let standing = Standing { free: 3, projects: BTreeMap::from([(2, part)]) };
        let pools = BTreeMap::from([(PoolName::new("default"), standing)]);
        let mut view =
            View { now: Millis(99), projects, codes, runners, pools, claims: Vec::new() };
        assert_eq!(placed(&view), "10a 11b 20a");
        // A runner that serves others, too, keeps nothing for anybody.
        view.runners[0].pools.push(PoolName::new("other"));
        view.pools.values_mut().for_each(|pool| pool.free = 1);
        assert_eq!(placed(&view), "10a 11a 20b");
        view.codes.pop();
        assert_eq!(placed(&view), "10a 11a");
    }

    #[test]
    fn a_flood_leaves_a_project_the_runner_that_it_had() {
        let part = Part { reserved: 4, running: 0 };
        let standing = Standing { free: 8, projects: BTreeMap::from([(2, part)]) };
        let mut view = View {
            now: Millis(99),
            projects: projects([0, 9]),
            codes: vec![code(2, vec![waiting(20, LOW, 20)])],
            runners: ["a", "b", "c", "d"].map(|id| runner(id, 2)).to_vec(),
            pools: BTreeMap::from([(PoolName::new("default"), standing)]),
            claims: Vec::new(),
        };
        assert_eq!(placed(&view), "20a");
        view.codes.push(code(1, (10..19).map(|id| waiting(id, LOW, id)).collect()));
        assert_eq!(placed(&view), "10c 11d 12c 13d 20a");
        // One of the flood has ended between the look at the runners and that at the pool.
        view.runners.truncate(2);
        view.pools.values_mut().for_each(|pool| pool.free = 5);
        assert_eq!(placed(&view), "20a");
    }

    #[test]
    fn a_code_never_gets_more_than_it_has_room_for() {
        let tasks = (1..9).map(|id| waiting(id, LOW, id)).collect();
        let codes = vec![Code { room: Some(2), ..code(1, tasks) }];
        let runners = vec![runner("a", 9)];
        let view =
            View { now: Millis(9), projects: projects([0]), codes, runners, ..View::default() };
        assert_eq!(placed(&view), "1a 2a");
        assert_eq!(place(&view, 1).0.len(), 1);
    }

    /// One slot, and always a fresh task of high priority: a low one goes all the same.
    #[test]
    fn nobody_starves() {
        let low = waiting(0, LOW, 0);
        for second in 0.. {
            let now = Millis::from_secs(second);
            let fresh = waiting(1 + second, HIGH, now.0);
            let codes = vec![code(1, vec![low.clone()]), code(2, vec![fresh])];
            let (projects, runners) = (projects([0, 0]), vec![runner("a", 1)]);
            let view = View { now, projects, codes, runners, ..View::default() };
            if place(&view, 9).0[0].task == TaskId(0) {
                assert_eq!(now.0, 2 * PROMOTED_AFTER.0);
                return;
            }
        }
    }

    struct Chance(u64);

    impl Chance {
        fn below(&mut self, bound: u64) -> u64 {
            self.0 = self.0.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
            (self.0 >> 33) % bound
        }
    }

    fn random(seed: u64) -> View {
        let mut chance = Chance(seed);
        let pool = |chance: &mut Chance| PoolName::new(["x", "y", "z"][chance.below(3) as usize]);
        let mut id = 0;
        let codes = (0..chance.below(6)).map(|_| {
            let project = 1 + chance.below(3);
            let tasks = (0..chance.below(6)).map(|_| {
                id += 1;
                let priority = Priority::ALL[chance.below(3) as usize];
                Waiting { pool: pool(&mut chance), ..waiting(id, priority, chance.below(900_000)) }
            });
            let tasks = tasks.collect();
            let room = [None, Some(chance.below(4))][chance.below(2) as usize];
            Code {
                room,
                warm_on: vec![RunnerId::new(format!("r{project}"))],
                ..code(project, tasks)
            }
        });
        let codes = codes.collect();
        let mut projects = projects([0, 1, 2]);
        for project in projects.values_mut() {
            project.room = [None, Some(chance.below(9))][chance.below(2) as usize];
            project.weight = 1 + chance.below(400) as u32;
        }
        let runners = (0..chance.below(5)).map(|number| {
            let mut pools = vec![pool(&mut chance), pool(&mut chance)];
            pools.dedup();
            Runner { pools, ..runner(&format!("r{number}"), chance.below(4) as u32) }
        });
        let runners: Vec<Runner> = runners.collect();
        let mut pools = BTreeMap::new();
        for name in ["x", "y"].map(PoolName::new) {
            let own = runners.iter().filter(|runner| runner.pools == [name.clone()]);
            let free = own.map(|runner| u64::from(runner.free)).sum();
            let part = Part { reserved: chance.below(4), running: chance.below(2) };
            let projects = BTreeMap::from([(1 + chance.below(3), part)]);
            pools.insert(name, Standing { free, projects });
        }
        View { now: Millis(900_000), projects, codes, runners, pools, claims: Vec::new() }
    }

    #[test]
    fn nothing_is_given_too_much_and_no_slot_stays_free_for_want_of_a_look() {
        let (mut busy, mut kept) = (0, 0);
        for seed in 0..5_000 {
            let view = random(seed);
            let placed = place(&view, usize::MAX).0;
            busy += usize::from(placed.len() > 3);
            let tasks: BTreeSet<TaskId> = placed.iter().map(|one| one.task).collect();
            assert_eq!(tasks.len(), placed.len(), "seed {seed}: a task is placed twice");
            let free = |runner: &Runner| {
                let taken = placed.iter().filter(|one| one.runner == runner.id).count() as u32;
                runner.free.checked_sub(taken).expect("no more than its slots")
            };
            let free: Vec<(&Runner, u32)> =
                view.runners.iter().map(|one| (one, free(one))).collect();
            let begun = |code: &Code| {
                code.tasks.iter().filter(|task| tasks.contains(&task.id)).count() as u64
            };
            let left = |(number, project): (&u64, &Project)| {
                let codes = view.codes.iter().filter(|code| code.project == *number);
                let room = project.room.unwrap_or(u64::MAX);
                (*number, room.checked_sub(codes.map(begun).sum()).expect("no more than it may"))
            };
            let left: BTreeMap<u64, u64> = view.projects.iter().map(left).collect();
            let mut pools = view.pools.clone();
            for one in &placed {
                let of = |code: &&Code| code.tasks.iter().any(|task| task.id == one.task);
                let project = view.codes.iter().find(of).expect("known").project;
                let runner = view.runners.iter().find(|runner| runner.id == one.runner);
                if let [pool] = &runner.expect("known").pools[..]
                    && let Some(pool) = pools.get_mut(pool)
                {
                    assert!(pool.admits(project), "seed {seed}: another's slot");
                    pool.take(project);
                    kept += usize::from(!pool.admits(9) && pool.free > 0);
                }
            }
            for code in &view.codes {
                let room = code.room.unwrap_or(u64::MAX).checked_sub(begun(code)).expect("room");
                let room = room.min(left[&code.project]);
                for task in code.tasks.iter().filter(|task| !tasks.contains(&task.id)) {
                    let admits = pools.get(&task.pool).is_none_or(|pool| pool.admits(code.project));
                    let fits = |(one, free): &(&Runner, u32)| {
                        *free > 0
                            && one.pools.contains(&task.pool)
                            && (admits || one.pools.len() > 1)
                    };
                    assert!(room == 0 || !free.iter().any(fits), "seed {seed}: {task:?} could go");
                }
            }
            for one in &placed {
                let runner =
                    view.runners.iter().find(|runner| runner.id == one.runner).expect("known");
                let task = view.codes.iter().flat_map(|code| &code.tasks);
                let task = task.into_iter().find(|task| task.id == one.task).expect("known");
                assert!(runner.pools.contains(&task.pool), "seed {seed}: the wrong pool");
            }
        }
        assert!(busy > 500 && kept > 100, "{busy}, {kept}");
    }
}
