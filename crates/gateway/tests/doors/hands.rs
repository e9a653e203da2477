//! A runner whose hands are the test's: takes a task, writes its log, ends it.

use bessemer_model::work::{Assignment, End, Event, Ran, Report, Took};
use bessemer_model::{
    Command, Outcome, PoolName, ProjectId, Request, RunnerId, TaskId, WorkCommand, WorkOutcome,
};

use crate::client::Server;

/// The runner's number when it has joined once.
const INCARNATION: u64 = 1;

impl Server {
    fn of_runner(&self, command: WorkCommand) -> WorkOutcome {
        let request = Request {
            project: ProjectId::new(""),
            retry: None,
            origin: None,
            command: Command::Work(command),
        };
        match self.world.node.apply(request) {
            Ok(Outcome::Work(outcome)) => outcome,
            other => panic!("a runner is answered, yet {other:?}"),
        }
    }

    /// A runner `a` joins and has the task run.
    pub fn begin(&self, task: &str) {
        let runner = RunnerId::new("a");
        let pools = vec![PoolName::new("default")];
        self.of_runner(WorkCommand::JoinRunner {
            capabilities: None,
            runner: runner.clone(),
            boot: 0,
            seen: 0,
            slots: 9,
            pools,
        });
        let task = task.parse().expect("an id");
        let assignments = vec![Assignment { task, runner, incarnation: INCARNATION, slot: None }];
        let assigned = self.of_runner(WorkCommand::AssignTasks { assignments });
        assert_eq!(assigned, WorkOutcome::Assigned { attempts: vec![Some(1)] });
        self.report(task, Event::Running(Took::default()));
    }

    fn report(&self, task: TaskId, event: Event) {
        let (runner, incarnation) = (RunnerId::new("a"), INCARNATION);
        let reports = vec![Report { task, attempt: 1, runner, incarnation, event }];
        let reported = self.of_runner(WorkCommand::ReportAttempts { reports });
        assert_eq!(reported, WorkOutcome::Reported { accepted: vec![true] });
    }

    /// The task wrote `text` as the next of its log, from byte `from` on.
    pub fn logged(&self, task: &str, from: u64, text: &str) {
        let bytes = text.as_bytes().to_vec();
        self.report(task.parse().expect("an id"), Event::Logged { from, bytes });
    }

    pub fn end(&self, task: &str, end: End, message: &str) {
        let ran = Ran {
            end,
            message: message.into(),
            took: Took::default(),
            result: None,
            retry: None,
            cause: None,
        };
        self.report(task.parse().expect("an id"), Event::Ended(ran));
    }
}
