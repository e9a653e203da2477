//! The checker of workers rejects wrong histories. `flow_control.rs` runs the workload.

use bessemer_engine::read_workers::function_id;
use bessemer_history::event::Applied;
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::{Assignment, Capabilities, CodeSettings};
use bessemer_model::{
    CodeId, CodeName, Command, LogIndex, Millis, Outcome, ProjectId, Request, RunnerId, TaskId,
    WorkCommand, WorkOutcome,
};
use bessemer_simulator::flow::check::Findings;
use bessemer_simulator::flow::workers::check;

/// Whether a task of `f` in project 1 may go to a worker of this project and function, or a runner.
fn is_accepted(on_workers: bool, worker: Option<(u64, &str)>) -> bool {
    let (name, runner, task) = (CodeName::new("f"), RunnerId::new("r"), TaskId(1));
    let worker = worker.map(|(project, name)| {
        let functions = vec![function_id(&CodeName::new(name))];
        Box::new(WorkerOffer { project, functions, ..Default::default() })
    });
    let settings = Box::new(CodeSettings { on_workers, ..Default::default() });
    let capabilities = Some(Capabilities { worker, ..Default::default() });
    let assignments = vec![Assignment { task, runner: runner.clone(), incarnation: 1, slot: None }];
    let steps = [
        (
            WorkCommand::PutCode { name: name.clone(), settings, keeps_package: false },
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
    let log = steps.map(|(command, outcome)| Applied {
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
    });
    let mut findings = Findings::default();
    check(&log, 1, &[(task, name)].into(), &mut findings);
    findings.violations.is_empty()
}

#[test]
fn another_project_function_or_kind_of_runner_is_a_violation() {
    assert!(is_accepted(true, Some((1, "f"))) && is_accepted(false, None));
    assert!(!is_accepted(true, Some((2, "f"))));
    assert!(!is_accepted(true, Some((1, "g"))));
    assert!(!is_accepted(true, None));
    assert!(!is_accepted(false, Some((1, "f"))));
}
