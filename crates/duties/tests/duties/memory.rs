//! Placement of tasks that declare memory.

use bessemer_model::work::{
    Capabilities, CodeSettings, Event, NewTask, Offer, Program, Report, RunnerResources,
};
use bessemer_model::{
    CodeName, Command, PoolName, Request, RunnerId, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_seam::dispatcher::Dispatcher;

use crate::duties::World;

/// Submits tasks of a new revision that declares `mib`, and returns the first.
fn submit(world: &World, code: &str, mib: u32, count: usize) -> TaskId {
    let settings = Box::new(CodeSettings {
        program: Program { memory_mib: Some(mib), ..Program::default() },
        ..CodeSettings::default()
    });
    world.ask(WorkCommand::PutCode { name: CodeName::new(code), settings, upload: Box::default() });
    let tasks = vec![NewTask { code: CodeName::new(code), ..World::task() }; count];
    match world.ask(WorkCommand::SubmitTasks { tasks }) {
        WorkOutcome::Submitted { ids } => ids[0],
        other => panic!("{other:?}"),
    }
}

async fn join(world: &World, total_mib: u32) {
    let resources = Some(RunnerResources::memory(total_mib, None));
    let capabilities = Some(Capabilities { resources, handlers: true, ..Capabilities::default() });
    let (runner, pools) = (RunnerId::new("a"), vec![PoolName::new("default")]);
    world.desk.join(Offer { runner, boot: 1, slots: 4, pools, capabilities }).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn tasks_that_fit_no_runner_hide_neither_a_newer_revision_nor_other_codes() {
    let world = World::start();
    submit(&world, "huge", 101, 50);
    submit(&world, "job", 101, 50);
    let fitting = submit(&world, "job", 100, 1);
    join(&world, 100).await;
    assert_eq!(world.held("a", 1).await[0].task, fitting);
}

#[tokio::test(start_paused = true)]
async fn freed_memory_adds_up_for_a_large_task_also_among_more_codes_than_one_view_holds() {
    for others in [0, 300] {
        let world = World::start();
        submit(&world, "first", 50, 2);
        let large = submit(&world, "large", 100, 1);
        for number in 0..others {
            submit(&world, &format!("huge{number}"), 101, 1);
        }
        submit(&world, "small", 50, 9);
        join(&world, 100).await;
        for held in world.held("a", 2).await {
            let (task, runner) = (held.task, RunnerId::new("a"));
            let (project, command) =
                (world.project.clone(), Command::Work(WorkCommand::CancelTask { task }));
            world.node.apply(Request { project, retry: None, origin: None, command }).unwrap();
            let report = Report { task, attempt: 1, runner, incarnation: 1, event: Event::Lost };
            world.desk.report(vec![report]).await.unwrap();
            // The paused clock advances only when the placer has nothing left to do.
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        assert_eq!(world.held("a", 1).await[0].task, large, "{others} others");
    }
}
