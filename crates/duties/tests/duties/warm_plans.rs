//! Which instances a runner is told to stop and to keep ready.

use std::net::Ipv4Addr;
use std::sync::Arc;

use bessemer_duties::{Desk, Keyring};
use bessemer_harness::{TestNode, TestRuntime};
use bessemer_model::egress::{EgressOwner, EgressSource};
use bessemer_model::work::{
    Architecture, Capabilities, CodeRef, CodeSettings, Offer, PoolSettings, Program,
    RunnerResources, Scheduling, WarmPlan, WarmVersion,
};
use bessemer_model::{
    CodeName, Command, EgressCommand, PoolName, ProjectId, Quota, Request, RunnerId, WorkCommand,
};
use bessemer_seam::dispatcher::Dispatcher;

struct World {
    node: Arc<TestNode>,
    desk: Desk,
    project: ProjectId,
}

fn upload() -> Command {
    let settings = CodeSettings {
        program: Program { image: "app".into(), warm: true, ..Program::default() },
        scheduling: Scheduling { warm_min: 1, ..Scheduling::default() },
        ..Default::default()
    };
    let (name, settings) = (CodeName::new("job"), Box::new(settings));
    Command::Work(WorkCommand::PutCode { name, settings, upload: Box::default() })
}

fn capable() -> Capabilities {
    Capabilities { containers: true, handlers: true, ..Capabilities::default() }
}

impl World {
    /// With a code package that runner `a` keeps ready, and the version of that.
    async fn start() -> (World, WarmVersion) {
        let node = TestNode::new();
        let project = node.create_project("p", Quota::default());
        let desk = Desk::new(node.clone(), TestRuntime::shared(), Keyring::default());
        let world = World { node, desk, project };
        world.join("a", 1, "default", capable()).await;
        world.apply(upload());
        let job = world.plan("a", &[]).await.standby.remove(0);
        assert_eq!(&*job.credential.unwrap().token.0, "");
        let version = job.warm.unwrap().version;
        assert_eq!(world.plan("a", &[version]).await.stale, []);
        (world, version)
    }

    fn apply(&self, command: Command) {
        let request = Request { project: self.project.clone(), retry: None, origin: None, command };
        self.node.apply(request).unwrap();
    }

    async fn join(&self, name: &str, slots: u32, pool: &str, capabilities: Capabilities) {
        let (runner, pools) = (RunnerId::new(name), vec![PoolName::new(pool)]);
        let offer = Offer { runner, boot: 1, slots, pools, capabilities: Some(capabilities) };
        self.desk.join(offer).await.unwrap();
    }

    async fn plan(&self, runner: &str, versions: &[WarmVersion]) -> WarmPlan {
        self.desk.warm_plan(RunnerId::new(runner), versions.to_vec()).await.unwrap()
    }
}

#[tokio::test]
async fn only_a_runner_that_could_get_the_tasks_gets_the_standby_job() {
    let (world, version) = World::start().await;
    world.join("old", 1, "default", Capabilities { handlers: false, ..capable() }).await;
    world.join("host", 1, "default", Capabilities { containers: false, ..capable() }).await;
    world.join("gpu", 1, "gpu", capable()).await;
    world.join("slotless", 0, "default", capable()).await;
    for runner in ["old", "host", "gpu", "slotless", "unknown"] {
        assert_eq!(world.plan(runner, &[]).await.standby, [], "{runner}");
    }
    assert_eq!(world.plan("gpu", &[version]).await.stale, [], "its own tasks keep it warm");
}

#[tokio::test]
async fn a_new_revision_replaces_the_version() {
    let (world, version) = World::start().await;
    world.apply(upload());
    let plan = world.plan("a", &[version]).await;
    assert_eq!((plan.stale, plan.standby[0].revision), (vec![version], 2));
}

#[tokio::test]
async fn nothing_is_kept_that_could_not_get_a_task() {
    let code = || CodeRef::Name(CodeName::new("job"));
    let settings =
        PoolSettings { project_only: Some(ProjectId::new("other")), ..Default::default() };
    for command in [
        Command::Work(WorkCommand::PutPool { pool: PoolName::new("default"), settings }),
        Command::Work(WorkCommand::PauseCode { code: code(), paused: true }),
        Command::Work(WorkCommand::DeleteCode { code: code() }),
        Command::Work(WorkCommand::DrainRunner { runner: RunnerId::new("a"), drained: true }),
        Command::Egress(EgressCommand::SetSource { source: EgressSource::Own, replace: false }),
        Command::DeleteProject,
    ] {
        let (world, version) = World::start().await;
        if let Command::Egress(_) = command {
            let owner = EgressOwner::Project(world.project.clone());
            let addresses = vec![Ipv4Addr::new(203, 0, 113, 1)];
            world.apply(Command::Egress(EgressCommand::Assign { owner, addresses }));
        }
        world.apply(command.clone());
        let expected = WarmPlan { stale: vec![version], standby: Vec::new() };
        assert_eq!(world.plan("a", &[version]).await, expected, "{command:?}");
    }
}

#[tokio::test]
async fn standby_instances_follow_the_default_pool_and_the_declared_memory() {
    let (world, _) = World::start().await;
    let mut command = upload();
    if let Command::Work(WorkCommand::PutCode { settings, .. }) = &mut command {
        settings.scheduling.defaults.pool = Some(PoolName::new("gpu"));
        settings.program.memory_mib = Some(64);
    }
    world.apply(command);
    for (pool, total_mib, limit) in
        [("default", 64, None), ("gpu", 63, None), ("gpu", 64, Some(64))]
    {
        let resources = Some(RunnerResources::memory(total_mib, None));
        world.join("a", 1, pool, Capabilities { resources, ..capable() }).await;
        let standby = world.plan("a", &[]).await.standby;
        assert_eq!(standby.first().map(|job| job.limits.memory_mib.unwrap()), limit);
    }
}

#[tokio::test]
async fn standby_instances_follow_the_architecture() {
    let (world, _) = World::start().await;
    let (mut command, architecture) = (upload(), Some(Architecture::Aarch64));
    if let Command::Work(WorkCommand::PutCode { settings, .. }) = &mut command {
        settings.scheduling.architecture = architecture;
    }
    world.apply(command);
    world.join("arm", 1, "default", Capabilities { architecture, ..capable() }).await;
    assert_eq!(world.plan("a", &[]).await.standby, []);
    assert_eq!(world.plan("arm", &[]).await.standby.len(), 1);
}
