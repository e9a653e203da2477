//! Placement of tasks with native code.

use bessemer_model::work::Architecture::{self, Aarch64, X86_64};
use bessemer_model::work::{Capabilities, CodeSettings, NewTask, Offer, Scheduling};
use bessemer_model::{CodeName, PoolName, RunnerId, TaskId, WorkCommand, WorkOutcome};
use bessemer_seam::dispatcher::Dispatcher;

use crate::duties::World;

/// Submits tasks of a new revision, and returns the first.
fn submit(world: &World, code: &str, architecture: Option<Architecture>, count: usize) -> TaskId {
    let settings = Box::new(CodeSettings {
        scheduling: Scheduling { architecture, ..Scheduling::default() },
        ..CodeSettings::default()
    });
    world.ask(WorkCommand::PutCode { name: CodeName::new(code), settings, upload: Box::default() });
    let tasks = vec![NewTask { code: CodeName::new(code), ..World::task() }; count];
    match world.ask(WorkCommand::SubmitTasks { tasks }) {
        WorkOutcome::Submitted { ids } => ids[0],
        other => panic!("{other:?}"),
    }
}

/// Adds a runner with one slot, and returns the task that it gets.
async fn join(world: &World, name: &str, architecture: Architecture) -> TaskId {
    let capabilities = Some(Capabilities {
        architecture: Some(architecture),
        handlers: true,
        lambda_compat: true,
        ..Capabilities::default()
    });
    let (runner, pools) = (RunnerId::new(name), vec![PoolName::new("default")]);
    world.desk.join(Offer { runner, boot: 1, slots: 1, pools, capabilities }).await.unwrap();
    world.held(name, 1).await[0].task
}

#[tokio::test(start_paused = true)]
async fn tasks_for_a_missing_or_busy_architecture_hide_no_others() {
    for (present, late) in [(X86_64, Aarch64), (Aarch64, X86_64)] {
        let world = World::start();
        let first = submit(&world, "other", Some(late), 50);
        submit(&world, "job", Some(late), 50);
        let native = submit(&world, "job", Some(present), 1);
        assert_eq!(join(&world, "a", present).await, native);
        assert_eq!(join(&world, "b", late).await, first);
        let pure = submit(&world, "job", None, 1);
        assert_eq!(join(&world, "c", present).await, pure);
    }
}
