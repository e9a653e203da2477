//! Queues with workers, at random: every answer is the oracle's, whatever becomes of tasks and messages, and
//! who holds a message without an end is a task without one.

use std::collections::BTreeMap;

use bessemer_engine::read_trigger::{Trigger, trigger};
use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_history::model::{ENDLESS, Model};
use bessemer_model::work::{
    Assignment, Capabilities, CodeRef, CodeSettings, End, Event, MessageSlot, MessageTask, Program,
    Ran, Report, Scheduling, TaskResult, TaskState, Took,
};
use bessemer_model::{
    ClusterVersion, CodeId, CodeName, Command, MessageId, Millis, Outcome, PoolName, ProjectId,
    QueueName, Request, RunnerId, TaskId, WorkCommand, WorkOutcome, WorkerPatch,
};
use bessemer_seam::kv::{Kv, Table};

use crate::mixed_operations::MixedOperations;
use crate::model::{advance, compare, same};
use crate::operations::{CODES, Chance, PROJECTS, QUEUES, quota};
use crate::world::World;

const RUNNERS: [&str; 2] = ["a", "b"];

/// Makes commands about work; names again what it was told.
struct Work {
    chance: Chance,
    codes: Vec<CodeId>,
    first_messages: BTreeMap<TaskId, MessageId>,
    /// Attempts that were handed out, old ones too.
    attempts: Vec<(TaskId, u32, RunnerId, u64)>,
    /// Incarnation, and how often it joined.
    runners: BTreeMap<RunnerId, (u64, u64)>,
}

impl Work {
    fn runner(&mut self) -> (RunnerId, u64) {
        let runner = RunnerId::new(self.chance.pick(&RUNNERS));
        let incarnation = self.runners.get(&runner).map_or(1, |known| known.0);
        (runner, incarnation)
    }

    fn attempt(&mut self) -> (TaskId, u32, RunnerId, u64) {
        let count = self.attempts.len().min(12) as u64;
        if count == 0 {
            return (TaskId(0), 1, RunnerId::new("a"), 1);
        }
        let back = self.chance.below(count) as usize;
        self.attempts[self.attempts.len() - 1 - back].clone()
    }

    fn next(&mut self) -> (ProjectId, WorkCommand) {
        let project = ProjectId::new(self.chance.pick(&PROJECTS));
        let command = match self.chance.below(100) {
            0..=5 => WorkCommand::PutCode {
                name: CodeName::new(self.chance.pick(&CODES)),
                settings: Box::new(CodeSettings {
                    program: Program {
                        warm: self.chance.one_in(4),
                        command: "run".into(),
                        ..Program::default()
                    },
                    scheduling: Scheduling {
                        concurrency_max: self.chance.pick(&[None, None, Some(2)]),
                        retries: Some(3),
                        retry_delay: Millis(self.chance.pick(&[0, 700])),
                        ..Scheduling::default()
                    },
                    ..CodeSettings::default()
                }),
                upload: Box::default(),
            },
            6 if !self.codes.is_empty() => {
                let (code, paused) = (CodeRef::Id(self.chance.pick(&self.codes.clone())), false);
                match self.chance.below(6) {
                    0 => WorkCommand::DeleteCode { code },
                    1 => WorkCommand::PauseCode { code, paused: true },
                    _ => WorkCommand::PauseCode { code, paused },
                }
            }
            7..=14 => WorkCommand::JoinRunner {
                capabilities: Some(Capabilities { handlers: true, ..Capabilities::default() }),
                runner: self.runner().0,
                boot: u64::from(self.chance.one_in(5)),
                seen: u64::from(self.chance.one_in(2)),
                slots: 1 + self.chance.below(6) as u32,
                pools: vec![PoolName::new("default")],
            },
            15 => {
                let (runner, _) = self.runner();
                let joins = self.runners.get(&runner).map_or(0, |known| known.1);
                WorkCommand::LoseRunner { runner, joins }
            }
            16..=19 => WorkCommand::CancelTask { task: self.attempt().0 },
            20..=27 => {
                // Those that were lost wait for another runner.
                let (task, (runner, incarnation)) = (self.attempt().0, self.runner());
                let assignments = vec![Assignment { task, runner, incarnation, slot: None }];
                WorkCommand::AssignTasks { assignments }
            }
            28..=62 => {
                let count = 1 + self.chance.below(4);
                let slots = (0..count).map(|_| {
                    let (runner, incarnation) = self.runner();
                    let queue = QueueName::new(self.chance.pick(&QUEUES));
                    let project = ProjectId::new(self.chance.pick(&PROJECTS));
                    MessageSlot { project, queue, runner, incarnation, slot: None }
                });
                WorkCommand::AssignMessages { slots: slots.collect() }
            }
            _ => {
                let (task, attempt, runner, incarnation) = self.attempt();
                let end = self.chance.pick(&[End::Complete, End::Complete, End::Error]);
                let ended = Event::Ended(Ran {
                    end,
                    message: "".into(),
                    took: Took::default(),
                    result: self.chance.one_in(2).then(|| self.partial_failure(task)),
                    retry: None,
                    cause: None,
                });
                let event = if self.chance.one_in(9) { Event::Lost } else { ended };
                let report = Report { task, attempt, runner, incarnation, event };
                WorkCommand::ReportAttempts { reports: vec![report] }
            }
        };
        (project, command)
    }

    /// Lists some of the messages that were posted around the task's first.
    fn partial_failure(&mut self, task: TaskId) -> Box<TaskResult> {
        let near = self.first_messages.get(&task).into_iter().flat_map(|id| id.0..id.0 + 8);
        let failed_messages = near.filter(|_| self.chance.one_in(2)).map(MessageId).collect();
        Box::new(TaskResult { failed_messages, ..TaskResult::default() })
    }

    fn hear(&mut self, command: &WorkCommand, outcome: &WorkOutcome) {
        match (command, outcome) {
            (_, WorkOutcome::CodePut { id, .. }) => self.codes.push(*id),
            (
                WorkCommand::JoinRunner { runner, .. },
                WorkOutcome::RunnerJoined { incarnation: Some(incarnation) },
            ) => {
                let known = self.runners.entry(runner.clone()).or_default();
                *known = (*incarnation, known.1 + 1);
            }
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                if let [Some(attempt)] = attempts[..] {
                    let Assignment { task, runner, incarnation, .. } = assignments[0].clone();
                    self.attempts.push((task, attempt, runner, incarnation));
                }
            }
            (WorkCommand::AssignMessages { slots }, WorkOutcome::MessagesAssigned { tasks }) => {
                for (slot, task) in slots.iter().zip(tasks) {
                    if let MessageTask::Began { task, held } = task {
                        self.first_messages.insert(*task, held.message);
                        self.attempts.push((*task, 1, slot.runner.clone(), slot.incarnation));
                    }
                }
            }
            _ => {} // Nothing to name again.
        }
    }
}

/// Tasks without an end, of one project.
fn live(world: &World, project: &ProjectId) -> Vec<TaskView> {
    let view = world.engine.kv().view();
    let wanted = |task: &TaskView| !matches!(task.state, TaskState::Ended(_));
    let all = Page::first(usize::MAX);
    read_work::list_tasks(&view, project, &wanted, &all, usize::MAX).unwrap().0
}

fn holds(world: &World, task: &TaskView, message: MessageId) -> bool {
    match trigger(&world.engine.kv().view(), task.id).unwrap() {
        Some(Trigger::Queue(batch)) if task.batch.is_some() => {
            batch.messages.iter().any(|held| held.id == message)
        }
        _ => task.message_id == Some(message),
    }
}

/// Whoever holds a message without an end is a task without one.
fn check(world: &World, oracle: &Model) -> usize {
    let mut held = 0;
    for (id, project) in &oracle.projects {
        let tasks = live(world, id);
        for message in project.queues.values().flat_map(|queue| queue.messages.values()) {
            let endless = message.held.as_ref().is_some_and(|hold| hold.until == ENDLESS);
            if endless {
                assert!(tasks.iter().any(|task| holds(world, task, message.id)));
                held += 1;
            }
        }
    }
    held
}

#[test]
fn every_answer_is_the_oracles() {
    for seed in 0..crate::rounds(4, 60) {
        let (mut world, mut oracle) = crate::model::initialized(ClusterVersion::NEWEST);
        let mut operations = MixedOperations::new(seed, seed % 2 * 30);
        let (codes, attempts, runners) = (Vec::new(), Vec::new(), BTreeMap::new());
        let mut work = Work {
            chance: Chance(seed ^ 7),
            codes,
            attempts,
            runners,
            first_messages: BTreeMap::new(),
        };
        let (mut met, mut held) = (BTreeMap::new(), 0);
        for step in 0..6_000 {
            let request = if let Some(project) = PROJECTS.get(step) {
                let command = Command::CreateProject { name: "first".into(), quota: quota() };
                Request { project: ProjectId::new(*project), retry: None, origin: None, command }
            } else if work.chance.one_in(2) {
                let (project, command) = work.next();
                Request { project, retry: None, origin: None, command: Command::Work(command) }
            } else {
                let mut request = operations.next().1;
                if let Command::PutQueue { patch, .. } = &mut request.command
                    && let Some(WorkerPatch::Set(worker)) = &mut patch.worker
                    && request.retry.is_none()
                {
                    worker.batch = work.chance.pick(&[None, Some(2), Some(5)]);
                }
                request
            };
            advance(&mut world, operations.basic.now);
            let (answer, _) = world.request(request.clone());
            let expected = oracle.apply(operations.basic.now, &request, &answer);
            assert!(
                same(&answer, &expected),
                "seed {seed}, step {step}, {}: {request:?}\n  engine: {answer:?}\n  oracle: \
                 {expected:?}",
                operations.basic.now
            );
            if let Ok(outcome) = &answer {
                operations.hear(&request, outcome);
                if let (Command::Work(command), Outcome::Work(outcome)) =
                    (&request.command, outcome)
                {
                    work.hear(command, outcome);
                }
                if let Outcome::Work(WorkOutcome::MessagesAssigned { tasks }) = outcome {
                    for task in tasks {
                        let kind = format!("{task:?}");
                        *met.entry(kind[..5].to_owned()).or_insert(0) += 1;
                    }
                }
            }
            if step % 50 == 0 {
                world.restart();
                compare(&world, &oracle);
                world.assert_invariants("queue workers");
                held += check(&world, &oracle);
            }
        }
        assert!(met.len() == 3 && met.values().all(|times| *times > 50), "{met:?}");
        assert!(held > 50, "{held}");
        end(world, operations.basic.now);
    }
}

/// Nothing is left of the projects.
pub fn end(mut world: World, now: Millis) {
    for project in PROJECTS.map(ProjectId::new) {
        let command = Command::DeleteProject;
        let _gone_before = world.request(Request { project, retry: None, origin: None, command }).0;
    }
    while world.engine.garbage_left() {
        world.say("sweep");
    }
    world.set_time(now.after(Millis(1 << 40)));
    for _ in 0..100 {
        world.say("tick");
    }
    let mut rows = world.engine.kv().dump();
    rows.retain(|(table, key, _)| *table != Table::Meta && !matches!(key[0], b'L' | b'N' | b'n'));
    let kinds: Vec<char> = rows.iter().map(|(_, key, _)| char::from(key[0])).collect();
    assert!(kinds.is_empty(), "rows are left: {kinds:?}");
}
