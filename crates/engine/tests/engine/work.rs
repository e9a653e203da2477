//! Random work on few codes and runners: what is counted is what is there, nobody has too much, and
//! nothing ends twice.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bessemer_engine::explain::explain;
use bessemer_engine::read_work::{self, History, Page, TaskView};
use bessemer_engine::{read_pools, read_waiting};
use bessemer_model::limits::PACKAGE_PART_BYTES;
use bessemer_model::work::{
    Assignment, Capabilities, CatchUp, CodeRef, CodeSettings, End, Event, NewSchedule, NewTask,
    Overlap, Plan, PoolSettings, Priority, Program, Ran, Report, Reserved, Scheduling, SealedLogin,
    Share, Standing, TaskLimits, TaskState, Timetable, Took, Upload,
};
use bessemer_model::{
    ClusterCommand, CodeId, CodeName, Command, Millis, Outcome, PackageId, PoolName, ProjectId,
    Quota, Request, RunnerId, ScheduleId, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::{Kv, KvRead, Table};

use crate::operations::{Chance, Operations};
use crate::world::World;

const CODES: [&str; 3] = ["one", "two", "any"];
const RUNNERS: [&str; 3] = ["a", "aa", "b"];
const POOLS: [&str; 2] = ["default", "gpu"];
/// A project that has slots, and no tasks.
const OTHER: &str = "other";

/// Makes commands; names again what it was told.
struct Work {
    chance: Chance,
    now: Millis,
    tasks: Vec<TaskId>,
    codes: Vec<CodeId>,
    schedules: Vec<ScheduleId>,
    /// Attempts that were handed out, old ones too.
    attempts: Vec<(TaskId, u32, RunnerId, u64)>,
    incarnations: BTreeMap<RunnerId, u64>,
    /// How often each runner joined.
    joins: BTreeMap<RunnerId, u64>,
    /// Packages, and the parts they have.
    packages: Vec<(PackageId, u32)>,
}

impl Work {
    fn new(seed: u64) -> Work {
        Work {
            chance: Chance(seed),
            now: Millis(0),
            tasks: Vec::new(),
            codes: Vec::new(),
            schedules: Vec::new(),
            attempts: Vec::new(),
            incarnations: BTreeMap::new(),
            joins: BTreeMap::new(),
            packages: Vec::new(),
        }
    }

    fn some<T: Clone>(&mut self, of: fn(&Work) -> &Vec<T>, none: T) -> T {
        let count = of(self).len().min(40) as u64;
        if count == 0 {
            return none;
        }
        let back = self.chance.below(count) as usize;
        let list = of(self);
        list[list.len() - 1 - back].clone()
    }

    fn schedule(&mut self) -> NewSchedule {
        NewSchedule {
            name: "".into(),
            requested_start: None,
            task: self.task(),
            start: self.now.after(Millis(self.chance.below(9_000))),
            timetable: match self.chance.below(3) {
                0 => Timetable::Once,
                1 => Timetable::Every(Millis(60_000)),
                _ => {
                    let (expression, time_zone) = ("any".into(), "UTC".into());
                    Timetable::Cron { expression, time_zone }
                }
            },
            end: self.chance.pick(&[None, None, Some(self.now.after(Millis(200_000)))]),
            runs_max: self.chance.pick(&[None, Some(2), Some(9)]),
            overlap: self.chance.pick(&[
                Overlap::Allow,
                Overlap::Skip,
                Overlap::Replace,
                Overlap::Queue,
            ]),
            catch_up: self.chance.pick(&[CatchUp::One, CatchUp::Never, CatchUp::All]),
        }
    }

    fn task(&mut self) -> NewTask {
        NewTask {
            code: CodeName::new(self.chance.pick(&CODES)),
            payload: vec![b'x'; self.chance.below(9) as usize],
            priority: self.chance.pick(&[None, Some(Priority::Low), Some(Priority::High)]),
            timeout: Millis(5_000),
            delay: Millis(self.chance.pick(&[0, 0, 0, 300, 5_000])),
            pool: PoolName::new(self.chance.pick(&["default", "default", "gpu"])),
            label: "".into(),
            trace: None,
            options: Default::default(),
        }
    }

    fn runner(&mut self) -> (RunnerId, u64) {
        let runner = RunnerId::new(self.chance.pick(&RUNNERS));
        let known = self.incarnations.get(&runner).copied().unwrap_or(1);
        let old = self.chance.one_in(9) as u64;
        (runner, known.saturating_sub(old))
    }

    fn next(&mut self) -> WorkCommand {
        // Now and then long enough for slots to be missed, or for ended tasks to be forgotten.
        let step = match self.chance.below(2_000) {
            0 => 605_000_000,
            1..=20 => self.chance.below(300_000),
            _ => self.chance.below(400),
        };
        self.now = self.now.after(Millis(step));
        match self.chance.below(100) {
            0 => WorkCommand::BeginPackage { digest: [1; 32], bytes: PACKAGE_PART_BYTES + 5 },
            1..=2 => {
                let (package, part) = self.some(|work| &work.packages, (PackageId(0), 0));
                let bytes = if part == 0 { PACKAGE_PART_BYTES as usize } else { 5 };
                WorkCommand::AppendPackage { package, part, bytes: vec![b'p'; bytes] }
            }
            3..=6 => WorkCommand::PutCode {
                name: CodeName::new(self.chance.pick(&CODES)),
                settings: Box::new(CodeSettings {
                    program: Program {
                        image: self.chance.pick(&["", "app"]).into(),
                        package: if self.chance.one_in(2) {
                            Some(self.some(|work| &work.packages, (PackageId(0), 0)).0)
                        } else {
                            None
                        },
                        ..Program::default()
                    },
                    scheduling: Scheduling {
                        concurrency_max: self.chance.pick(&[None, Some(1), Some(3)]),
                        retries: Some(self.chance.below(3) as u32).filter(|count| *count > 0),
                        retry_delay: Millis(self.chance.pick(&[0, 700])),
                        ..Scheduling::default()
                    },
                    ..CodeSettings::default()
                }),
                upload: Box::new(Upload {
                    keeps_package: self.chance.one_in(2),
                    ..Upload::default()
                }),
            },
            7 => WorkCommand::DeleteCode {
                code: CodeRef::Id(self.some(|work| &work.codes, CodeId(0))),
            },
            8 => {
                let running_max = self.chance.pick(&[None, None, None, Some(0), Some(1), Some(2)]);
                WorkCommand::SetShare { share: Share { running_max, weight: 100 } }
            }
            9 if self.chance.one_in(3) => {
                let registry = self.chance.pick(&["a", "b"]).into();
                if self.chance.one_in(3) {
                    WorkCommand::DeleteLogin { registry }
                } else {
                    let (user, sealed) = ("u".into(), vec![b'p'; 9]);
                    WorkCommand::PutLogin { login: SealedLogin { registry, user, sealed } }
                }
            }
            9 if self.chance.one_in(2) => self.pool(),
            9 => WorkCommand::PauseCode {
                code: CodeRef::Name(CodeName::new(self.chance.pick(&CODES))),
                paused: self.chance.one_in(3),
            },
            10 => {
                let headers = vec![("name".into(), "value".into()); self.chance.below(3) as usize];
                WorkCommand::SubmitWebhook {
                    task: Box::new(self.task()),
                    headers,
                    env: Default::default(),
                }
            }
            11 => {
                let schedule = self.some(|work| &work.schedules, ScheduleId(0));
                match self.chance.below(4) {
                    0 => WorkCommand::RunSchedule { schedule },
                    turn => WorkCommand::PauseSchedule { schedule, paused: turn == 1 },
                }
            }
            12..=27 => {
                let count = 1 + self.chance.below(3);
                WorkCommand::SubmitTasks { tasks: (0..count).map(|_| self.task()).collect() }
            }
            28..=31 => WorkCommand::CancelTask { task: self.some(|work| &work.tasks, TaskId(0)) },
            32 => WorkCommand::RetryTask {
                keeps_due: false,
                fresh: false,
                payload: None,
                pool: None,
                task: self.some(|work| &work.tasks, TaskId(0)),
                delay: Millis::ZERO,
            },
            33 => WorkCommand::CreateSchedules { schedules: vec![self.schedule()] },
            34 if self.chance.one_in(3) => WorkCommand::UpdateSchedule {
                schedule: self.some(|work| &work.schedules, ScheduleId(0)),
                // Those that it had made before may still run beside each other.
                asked: Box::new(NewSchedule { overlap: Overlap::Allow, ..self.schedule() }),
            },
            34 => WorkCommand::CancelSchedule {
                schedule: self.some(|work| &work.schedules, ScheduleId(0)),
            },
            35..=39 => {
                let pools = 1 + self.chance.below(2) as usize;
                WorkCommand::JoinRunner {
                    capabilities: self.chance.one_in(2).then(|| Capabilities {
                        containers: self.chance.one_in(2),
                        ..Capabilities::default()
                    }),
                    runner: self.runner().0,
                    boot: u64::from(self.chance.one_in(4)),
                    seen: u64::from(self.chance.one_in(2)),
                    slots: 1 + self.chance.below(4) as u32,
                    pools: POOLS[..pools].iter().map(|pool| PoolName::new(*pool)).collect(),
                }
            }
            40..=41 => {
                let (runner, _) = self.runner();
                let joins = self.joins.get(&runner).copied().unwrap_or(1);
                let old = self.chance.one_in(4) as u64;
                WorkCommand::LoseRunner { runner, joins: joins - old }
            }
            42..=69 => {
                let count = 1 + self.chance.below(4);
                let assignments = (0..count).map(|_| {
                    let (runner, incarnation) = self.runner();
                    let task = self.some(|work| &work.tasks, TaskId(0));
                    Assignment { task, runner, incarnation, slot: None }
                });
                WorkCommand::AssignTasks { assignments: assignments.collect() }
            }
            _ => {
                let none = (TaskId(0), 1, RunnerId::new("a"), 1);
                let (task, attempt, runner, incarnation) = self.some(|work| &work.attempts, none);
                let ends = [End::Complete, End::Error, End::TimedOut, End::Cancelled];
                let end = self.chance.pick(&ends);
                let ended = Event::Ended(Ran {
                    end,
                    message: "said".into(),
                    took: self.took(),
                    result: None,
                    retry: None,
                    cause: None,
                });
                let event = match self.chance.below(6) {
                    5 if attempt % 2 == 0 => Event::Unstarted(incarnation),
                    5 => Event::Lost,
                    4 => {
                        let bytes = self.chance.pick(&[3, 3, 3, 20_000, 262_144]);
                        let from = self.chance.pick(&[0, 3, 20_000, 300_000, 600_000, 900_000]);
                        Event::Logged { from, bytes: vec![b'l'; bytes] }
                    }
                    0 => Event::Preparing,
                    1 => Event::Running(self.took()),
                    _ => ended,
                };
                let report = Report { task, attempt, runner, incarnation, event };
                WorkCommand::ReportAttempts { reports: vec![report] }
            }
        }
    }

    /// Slots of a pool for this project, or for one that has no tasks.
    fn pool(&mut self) -> WorkCommand {
        let pool = PoolName::new(self.chance.pick(&POOLS));
        if self.chance.one_in(4) {
            return WorkCommand::DeletePool { pool };
        }
        let project = ProjectId::new(self.chance.pick(&["p", OTHER, OTHER]));
        let reserved = vec![Reserved { project, slots: 1 + self.chance.below(2) as u32 }];
        let start_within = self.chance.pick(&[None, Some(Millis(500))]);
        let limits = TaskLimits { memory_mib: start_within.map(|_| 64), disk_mib: None };
        WorkCommand::PutPool {
            pool,
            settings: PoolSettings { reserved, start_within, limits, project_only: None },
        }
    }

    fn took(&mut self) -> Took {
        let mut step = || Millis(self.chance.below(200));
        Took { code: step(), create: step(), release: step(), run: step(), ..Took::default() }
    }

    fn hear(&mut self, command: &WorkCommand, outcome: &WorkOutcome) {
        match (command, outcome) {
            (_, WorkOutcome::PackageBegun { id }) => self.packages.push((*id, 0)),
            (_, WorkOutcome::CodePut { id, .. }) => self.codes.push(*id),
            (_, WorkOutcome::Submitted { ids }) => self.tasks.extend(ids),
            (_, WorkOutcome::Scheduled { ids }) => self.schedules.extend(ids),
            (
                WorkCommand::JoinRunner { runner, .. },
                WorkOutcome::RunnerJoined { incarnation: Some(incarnation) },
            ) => {
                self.incarnations.insert(runner.clone(), *incarnation);
                *self.joins.entry(runner.clone()).or_default() += 1;
            }
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                for (one, attempt) in assignments.iter().zip(attempts) {
                    let attempt = attempt
                        .map(|attempt| (one.task, attempt, one.runner.clone(), one.incarnation));
                    self.attempts.extend(attempt);
                }
            }
            _ => {} // Nothing to name again.
        }
    }
}

/// As the leader plans: one minute after the other.
fn plan(world: &World) -> Option<WorkCommand> {
    let unplanned = read_work::unplanned(&world.engine.kv().view(), ScheduleId(0), 100).unwrap();
    let plans = unplanned.iter().map(|unplanned| Plan {
        schedule: unplanned.schedule,
        after: unplanned.after,
        slots: (1..=16).map(|slot| unplanned.after.after(Millis(slot * 60_000))).collect(),
    });
    let plans: Vec<Plan> = plans.collect();
    (!plans.is_empty()).then_some(WorkCommand::PlanSlots { plans })
}

fn tasks(world: &World) -> Vec<TaskView> {
    let view = world.engine.kv().view();
    let all = Page::first(usize::MAX);
    read_work::list_tasks(&view, &world.project, &|_| true, &all, usize::MAX).unwrap().0
}

fn waits(task: &TaskView) -> bool {
    matches!(task.state, TaskState::Delayed { .. } | TaskState::Waiting)
}

fn is_held(task: &TaskView) -> bool {
    matches!(task.state, TaskState::Assigned | TaskState::Preparing | TaskState::Running)
}

/// Counters, indexes and rows say the same.
fn check(world: &World, ended: &mut BTreeMap<TaskId, TaskView>) {
    world.assert_invariants("work");
    let view = world.engine.kv().view();
    let tasks = tasks(world);
    let mut startable = 0;
    for code in read_work::list_codes(&view, &world.project, &Page::first(100)).unwrap() {
        let of = |is: fn(&TaskView) -> bool| {
            tasks.iter().filter(|task| task.code == code.id && is(task)).count() as u64
        };
        assert_eq!((code.waiting, code.running), (of(waits), of(is_held)), "{}", code.name);
        let has_room =
            code.settings.scheduling.concurrency_max.is_none_or(|max| code.running < max.into());
        let ready = of(|task| task.state == TaskState::Waiting);
        startable += usize::from(ready > 0 && has_room && !code.paused);
    }
    let pools = POOLS.iter().map(|pool| PoolName::new(*pool)).collect();
    let listed =
        crate::lines::startable(&view, usize::MAX, 1, &pools, &|_, _, _, _| Ok(false)).unwrap();
    let (share, running) = read_waiting::share(&view, &world.project).unwrap().unwrap();
    if share.running_max.is_some_and(|max| running >= max.into()) {
        assert!(listed.iter().all(|code| code.tasks.is_empty()), "the project runs all it may");
        startable = 0;
    }
    let with_tasks = listed.iter().filter(|code| !code.tasks.is_empty()).count();
    assert!(with_tasks >= startable, "a code that may begin is not listed, or none of its tasks");
    let is_ended = |task: &&TaskView| matches!(task.state, TaskState::Ended(_));
    let kept: BTreeSet<u64> = tasks.iter().filter(is_ended).map(|task| task.id.0).collect();
    assert_eq!(read_work::history(&view, &world.project).unwrap(), history(&view, &kept));
    for task in &tasks {
        adds_up(&view, world, task);
    }
    check_schedules(world, &tasks);
    for task in tasks {
        if let TaskState::Ended(_) = task.state {
            // Only what runs in its place may be added.
            let task = TaskView { again: None, ..task };
            let known = ended.entry(task.id).or_insert_with(|| task.clone());
            assert_eq!(*known, task, "an ended task has changed");
        }
    }
}

/// Payloads and logs of these tasks, as they are in the map.
fn history(view: &dyn KvRead, tasks: &BTreeSet<u64>) -> History {
    let mut bytes = 0;
    let mut see = |key: &[u8], value: &[u8]| {
        let task = u64::from_be_bytes(*key.first_chunk().unwrap());
        bytes += if tasks.contains(&task) { value.len() as u64 } else { 0 };
        ControlFlow::Continue(())
    };
    view.scan(Table::Body, &[], &[0xff; 32], &mut see).unwrap();
    History { tasks: tasks.len() as u64, bytes }
}

/// Where the task's time went is all of its time.
fn adds_up(view: &dyn KvRead, world: &World, task: &TaskView) {
    let now = world.engine.applied().log_time;
    let spent = explain(view, &world.project, task.id, now).unwrap().unwrap();
    let sum: u64 = spent.iter().map(|spent| spent.ms.0).sum();
    assert_eq!(sum, task.ended_at.unwrap_or(now).0 - task.created_at.0, "{task:?} {spent:?}");
}

/// Each slot has one task at most, never early; and where tasks may not overlap, they do not.
fn check_schedules(world: &World, tasks: &[TaskView]) {
    let mut slots = BTreeSet::new();
    let mut open: BTreeMap<ScheduleId, u64> = BTreeMap::new();
    for task in tasks {
        let Some(schedule) = task.schedule else { continue };
        *open.entry(schedule).or_default() += u64::from(!matches!(task.state, TaskState::Ended(_)));
        // A task that was run by hand has none.
        let Some(slot) = task.slot else { continue };
        assert!(task.created_at >= slot, "a task is there before its slot");
        assert!(task.original.is_some() || slots.insert((schedule, slot)), "a slot made two tasks");
    }
    let view = world.engine.kv().view();
    for schedule in read_work::list_schedules(&view, &world.project, &Page::first(1_000)).unwrap() {
        if schedule.asked.overlap == Overlap::Allow {
            continue;
        }
        let open = open.get(&schedule.id).copied().unwrap_or_default();
        assert!(open <= 1, "{open} tasks of {schedule:?}");
        assert!(open == 1 || schedule.queued == 0, "nothing is waited for: {schedule:?}");
    }
}

fn request(world: &World, command: Command) -> Request {
    Request { project: world.project.clone(), retry: None, origin: None, command }
}

/// Whether a task has begun, and its project runs as many as it may now; never more.
fn fills_up(world: &World, outcome: &WorkOutcome) -> bool {
    let WorkOutcome::Assigned { attempts } = outcome else { return false };
    let (share, running) =
        read_waiting::share(&world.engine.kv().view(), &world.project).unwrap().unwrap();
    let max = share.running_max.map_or(u64::MAX, u64::from);
    let begins = attempts.iter().any(Option::is_some);
    assert!(!begins || running <= max, "{running} of {max}");
    begins && running == max
}

/// Whether the project was given a slot beyond its own, while others have some that they do not use; those are free.
fn leaves_reserved(before: &BTreeMap<PoolName, Standing>, world: &World) -> bool {
    let after = read_pools::standings(&world.engine.kv().view()).unwrap();
    let is_met = |(pool, after): (&PoolName, &Standing)| {
        let running = |pool: &Standing| -> u64 {
            let all: u64 = pool.projects.values().map(|part| part.running).sum();
            all + (1 << 32) - pool.free
        };
        let owed = after.projects.values().map(|part| part.reserved.saturating_sub(part.running));
        let (took, owed) = (running(after) > running(&before[pool]), owed.sum::<u64>());
        let beyond =
            after.projects.values().all(|part| part.running > part.reserved || part.running == 0);
        assert!(!took || !beyond || after.free >= owed, "{pool}: {after:?}");
        took && beyond && owed > 0
    };
    after.iter().any(is_met)
}

#[test]
fn what_is_counted_is_there_and_nothing_ends_twice() {
    let (mut filled, mut kept) = (0, 0);
    for seed in 0..crate::rounds(4, 60) {
        let (mut world, mut other) = (World::new(), World::new());
        let (mut work, mut ended) = (Work::new(seed), BTreeMap::new());
        let mut done = BTreeMap::new();
        for world in [&mut world, &mut other] {
            for words in ["in other", "project", "in p"] {
                world.say(words);
            }
        }
        for round in 0..3_000 {
            let next = work.next();
            let command = plan(&world).filter(|_| round % 20 == 0).unwrap_or(next);
            let (kind, _) = format!("{command:?}")
                .split_once([' ', '{'])
                .map_or((String::new(), ()), |(kind, _)| (kind.to_owned(), ()));
            world.set_time(work.now);
            other.set_time(work.now);
            let asked = request(&world, Command::Work(command.clone()));
            let pools = read_pools::standings(&world.engine.kv().view()).unwrap();
            let (answer, _) = world.request(asked.clone());
            // The other forgets, and begins anew, again and again.
            if round % 7 == 0 {
                other.engine.clear_caches();
            } else if round % 50 == 1 {
                other.restart();
            }
            assert_eq!(other.request(asked).0, answer);
            if let Ok(outcome) = &answer {
                *done.entry(kind).or_insert(0) += 1;
                if let WorkCommand::AppendPackage { package, part, .. } = command {
                    let its = |(known, _): &&mut (PackageId, u32)| *known == package;
                    work.packages.iter_mut().find(its).expect("it was named").1 = (part + 1).min(1);
                }
                if let Outcome::Work(outcome) = outcome {
                    filled += usize::from(fills_up(&world, outcome));
                    if let WorkOutcome::Assigned { .. } = outcome {
                        kept += usize::from(leaves_reserved(&pools, &world));
                    }
                    work.hear(&command, outcome);
                }
            }
            // What retries and schedules made is named, too.
            if round % 10 == 0 {
                check(&world, &mut ended);
                work.tasks.extend(tasks(&world).iter().take(5).map(|task| task.id));
            }
        }
        assert_eq!(world.engine.applied(), other.engine.applied());
        assert!(done.len() >= 15 && ended.len() > 80, "{done:?} {}", ended.len());
        end(world);
    }
    assert!(filled > 5, "limits of the project were hardly met: {filled}");
    assert!(kept > 5, "slots of others were hardly left free: {kept}");
}

/// A broken invariant would stop every replica at the same entry.
#[test]
fn rewinds_of_the_clock_break_no_invariant_and_leak_no_row() {
    for seed in 0..crate::rounds(4, 60) {
        let (mut world, mut other) = (World::new(), World::new());
        let (mut work, mut operations) = (Work::new(seed), Operations::new(seed));
        let mut chance = Chance(seed);
        for round in 0..2_000 {
            let command = match round % 40 {
                0 => {
                    let back = chance.pick(&[1, 900, 20_000, 7_200_000]);
                    let to = Millis(world.engine.applied().log_time.0.saturating_sub(back));
                    Command::Cluster(ClusterCommand::RewindClock { to })
                }
                20 => Command::Work(plan(&world).unwrap_or_else(|| work.next())),
                step if step % 2 == 0 => Command::Work(work.next()),
                _ => operations.next().1.command,
            };
            if command == Command::DeleteProject {
                continue;
            }
            let asked = request(&world, command.clone());
            world.set_time(work.now.after(operations.now));
            other.set_time(world.now());
            other.restart();
            let answer = world.request(asked.clone()).0;
            assert_eq!(other.request(asked).0, answer, "seed {seed}, round {round}");
            match (&command, &answer) {
                (Command::Work(command), Ok(Outcome::Work(outcome))) => work.hear(command, outcome),
                (_, Ok(outcome)) => operations.hear(&command, outcome),
                (_, Err(_)) => {}
            }
        }
        assert_eq!(world.engine.applied(), other.engine.applied());
        assert!(world.engine.applied().cluster.rewound > Millis(60_000));
        end(world);
    }
}

/// Nothing is left of a project but runners.
fn end(mut world: World) {
    let drop = request(&world, Command::DeleteProject);
    world.request(drop).0.unwrap();
    while world.engine.garbage_left() {
        let command = Command::Sweep;
        world.entry(
            None,
            &[Request { project: ProjectId::new(""), retry: None, origin: None, command }],
        );
    }
    // Timers of schedules find nothing when their time comes.
    world.set_time(Millis(1 << 45));
    for _ in 0..10 {
        world.say("tick");
    }
    let view = world.engine.kv().view();
    assert!(read_work::runners(&view).unwrap().iter().all(|runner| runner.used == 0));
    let command = Command::CreateProject { name: "again".into(), quota: Quota::default() };
    let again = request(&world, command);
    world.request(again).0.unwrap();
    assert_eq!(tasks(&world), []);
    for pool in read_pools::pools(&world.engine.kv().view(), Millis::ZERO).unwrap().into_values() {
        assert!(pool.settings.reserved.iter().all(|one| one.project.as_str() == OTHER));
    }
    let mut rows = world.engine.kv().dump();
    rows.retain(|(table, key, _)| {
        *table != Table::Meta && !matches!(key[0], b'L' | b'N' | b'P' | b'n' | b'p')
    });
    let mut kinds = BTreeMap::new();
    rows.iter().for_each(|(_, key, _)| *kinds.entry(char::from(key[0])).or_insert(0) += 1);
    assert!(kinds.is_empty(), "rows are left: {kinds:?}");
}
