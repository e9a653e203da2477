//! The checkers of workers and architectures reject wrong histories. `flow_control.rs` runs the
//! workload.

use bessemer_engine::read_workers::function_id;
use bessemer_history::event::Applied;
use bessemer_model::work::Architecture::{Aarch64, X86_64};
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::{Assignment, Capabilities, CodeSettings, Program, Scheduling};
use bessemer_model::{
    CodeId, CodeName, Command, LogIndex, Millis, Outcome, ProjectId, Request, RunnerId, TaskId,
    WorkCommand, WorkOutcome,
};
use bessemer_simulator::flow::architectures;
use bessemer_simulator::flow::check::Findings;
use bessemer_simulator::flow::workers::check;

/// Whether a task of `f` in project 1 may go to a worker of this project and function, or a runner.
fn is_accepted(on_workers: bool, worker: Option<(u64, &str)>) -> bool {
    let worker = worker.map(|(project, name)| {
        let functions = vec![function_id(&CodeName::new(name))];
        Box::new(WorkerOffer { project, functions, ..Default::default() })
    });
    let settings = CodeSettings {
        program: Program { on_workers, ..Program::default() },
        ..Default::default()
    };
    let log = assigned("f", settings, Capabilities { worker, ..Default::default() });
    let mut findings = Findings::default();
    check(&log, 1, &[(TaskId(1), CodeName::new("f"))].into(), &mut findings);
    findings.violations.is_empty()
}

/// A log in which such a runner gets task 1.
fn assigned(code: &str, settings: CodeSettings, capabilities: Capabilities) -> [Applied; 3] {
    let (name, runner, task) = (CodeName::new(code), RunnerId::new("r"), TaskId(1));
    let (settings, capabilities) = (Box::new(settings), Some(capabilities));
    let assignments = vec![Assignment { task, runner: runner.clone(), incarnation: 1, slot: None }];
    let steps = [
        (
            WorkCommand::PutCode { name, settings, upload: Box::default() },
            WorkOutcome::CodePut { id: CodeId(1), revision: 1 },
        ),
        (
            WorkCommand::JoinRunner {
                runner,
                boot: 1,
                seen: 0,
                slots: 1,
                pools: vec![],
                capabilities,
            },
            WorkOutcome::RunnerJoined { incarnation: Some(1) },
        ),
        (
            WorkCommand::AssignTasks { assignments },
            WorkOutcome::Assigned { attempts: vec![Some(1)] },
        ),
    ];
    steps.map(|(command, outcome)| Applied {
        index: LogIndex(1),
        log_time: Millis(1),
        lane: None,
        request: Request {
            project: ProjectId::new("flow"),
            retry: None,
            origin: None,
            command: Command::Work(command),
        },
        answer: Ok(Outcome::Work(outcome)),
    })
}

#[test]
fn another_project_function_or_kind_of_runner_is_a_violation() {
    assert!(is_accepted(true, Some((1, "f"))) && is_accepted(false, None));
    assert!(!is_accepted(true, Some((2, "f"))));
    assert!(!is_accepted(true, Some((1, "g"))));
    assert!(!is_accepted(true, None));
    assert!(!is_accepted(false, Some((1, "f"))));
}

#[test]
fn another_architecture_is_a_violation() {
    let (x86, arm) = (Some(X86_64), Some(Aarch64));
    for (required, architecture, violations) in
        [(arm, arm, 0), (x86, None, 0), (None, arm, 0), (arm, None, 1), (x86, arm, 1)]
    {
        let settings = CodeSettings {
            scheduling: Scheduling { architecture: required, ..Scheduling::default() },
            ..Default::default()
        };
        let log =
            assigned("revised", settings, Capabilities { architecture, ..Default::default() });
        let mut findings = Findings::default();
        architectures::check(&log, &[(TaskId(1), 1)].into(), &mut findings);
        assert_eq!(findings.violations.len(), violations, "{required:?} on {architecture:?}");
    }
}
