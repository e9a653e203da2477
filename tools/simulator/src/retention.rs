//! A developer whose code packages share zips, in a project with a very short task history.
//!
//! Not here: which tasks are kept, which the engine's tests compare with a model. Here eviction and
//! sharing meet faults, upgrades and the project's deletion, and the replicas must stay equal.

use bessemer_engine::Engine;
use bessemer_engine::entry::{encode_batch, encode_part};
use bessemer_model::limits::{PACKAGE_BYTES_DEFAULT, PACKAGE_WAIT, PACKAGES_PER_QUOTA};
use bessemer_model::route::{EventFormat, Route, RouteAuth, RouteKey, RouteTarget};
use bessemer_model::work::{CodeRef, CodeSettings, NewTask, Program};
use bessemer_model::{
    BootCount, CodeName, Command, GroupId, LogIndex, Millis, NodeId, Outcome, ProjectId,
    QuotaPatch, Request, RoutingCommand, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::Table;
use bessemer_seam::kv_memory::MemoryKv;

use crate::operator::{project, propose};
use crate::seed::Rng;
use crate::workload::Workload;

/// Of a package's part: its id and the part's number.
const PART_KEY_BYTES: usize = 12;
/// Entries for the timers of a finished run.
const TICKS_MAX: usize = 100;

/// Counts the bodies in a copy of a group's state. An interrupted upload keeps its parts for
/// `PACKAGE_WAIT`, so those count only if they outlast that.
pub fn bodies_left(state: MemoryKv, group: usize) -> usize {
    let count = |of_packages: bool| {
        let bodies = state.dump().into_iter().filter(|(table, _, _)| *table == Table::Body);
        bodies.filter(|(_, key, _)| (key.len() == PART_KEY_BYTES) == of_packages).count()
    };
    let others = count(false);
    if count(true) > 0 {
        pass_time(&state, group, PACKAGE_WAIT);
    }
    others + count(true)
}

/// Fires the timers that are due within `time`, in a copy of a group's state.
pub fn pass_time(state: &MemoryKv, group: usize, time: Millis) {
    let engine = Engine::open(state.clone(), GroupId(group as u16), NodeId(0), BootCount(0));
    let mut engine = engine.expect("a node has written this state");
    let (project, command) = (ProjectId::new(""), Command::Tick);
    let tick = encode_part(None, &[Request { project, retry: None, origin: None, command }]);
    let (until, parts) = (engine.applied().log_time.after(time), [tick]);
    // Time goes on a little, for timers that work in steps.
    for step in 0..TICKS_MAX as u64 {
        let batch = encode_batch(until.after(Millis(10 * step)), &parts);
        let index = LogIndex(engine.applied().index.0 + 1);
        engine.apply(index, &batch).expect("a tick is always applied");
    }
    engine.commit(&[]).expect("memory can be written");
}

/// Leaves an unused revision, and then announces uploads that fit only if it is reclaimed.
async fn fill_storage(workload: &Workload, rng: &mut Rng) -> Option<()> {
    let work = async |rng: &mut Rng, command| {
        propose(workload, rng, project(), Command::Work(command), None).await
    };
    let begun = work(rng, WorkCommand::BeginPackage { digest: [2; 32], bytes: 3 }).await?;
    let Outcome::Work(WorkOutcome::PackageBegun { id }) = begun else { return None };
    work(rng, WorkCommand::AppendPackage { package: id, part: 0, bytes: vec![2; 3] }).await?;
    for package in [Some(id), None] {
        let settings = Box::new(CodeSettings {
            program: Program { package, ..Program::default() },
            ..CodeSettings::default()
        });
        let name = CodeName::new("reclaimed");
        work(rng, WorkCommand::PutCode { name, settings, upload: Box::default() }).await?;
    }
    for number in 0..PACKAGES_PER_QUOTA as u8 {
        // The two zips of `deploy_and_run` still fit.
        let bytes = PACKAGE_BYTES_DEFAULT - if number == 0 { 2 } else { 0 };
        work(rng, WorkCommand::BeginPackage { digest: [3 + number; 32], bytes }).await?;
    }
    Some(())
}

/// Puts one of two routes that exclude each other.
fn put_route(rng: &mut Rng, code: CodeName) -> Command {
    let key = RouteKey { path: (*rng.pick(&["/{a}", "/{b}"])).into(), method: "GET".into() };
    let target = RouteTarget::Code {
        task: Box::new(NewTask {
            pool: crate::tasks::pool(),
            timeout: Millis::from_secs(60),
            ..NewTask::of(code)
        }),
        wait: Millis::ZERO,
        reply: None,
        event_format: *rng.pick(&[None, Some(EventFormat::HttpApi)]),
    };
    let route = Route {
        key,
        target,
        auth: RouteAuth::Token,
        rate_per_s: 0,
        dedupe_header: None,
        is_paused: false,
    };
    Command::Routing(RoutingCommand::PutRoute(Box::new(route)))
}

/// Uploads one of two zips, ends some tasks, and changes the history quotas. Stops at the first
/// command that is not known to have succeeded.
pub async fn deploy_and_run(workload: &Workload, rng: &mut Rng) -> Option<()> {
    let work = async |rng: &mut Rng, command| {
        propose(workload, rng, project(), Command::Work(command), None).await
    };
    let content = rng.below(2) as u8;
    let begun = work(rng, WorkCommand::BeginPackage { digest: [content; 32], bytes: 1 }).await?;
    let Outcome::Work(WorkOutcome::PackageBegun { id }) = begun else { return None };
    work(rng, WorkCommand::AppendPackage { package: id, part: 0, bytes: vec![content] }).await?;
    let name = CodeName::new(*rng.pick(&["first", "second"]));
    let settings = Box::new(CodeSettings {
        program: Program { package: Some(id), ..Program::default() },
        ..CodeSettings::default()
    });
    work(rng, WorkCommand::PutCode { name: name.clone(), settings, upload: Box::default() })
        .await?;
    if rng.chance(200_000) {
        let command = put_route(rng, name.clone());
        propose(workload, rng, project(), command, None).await;
        fill_storage(workload, rng).await;
    }
    if rng.chance(500_000) {
        work(rng, WorkCommand::DeleteCode { code: CodeRef::Name(name) }).await?;
    }

    // Simulated runners have no packages. These tasks are no errands, so they fail or are cancelled.
    let (code, settings) = (CodeName::new("failing"), Box::default());
    work(rng, WorkCommand::PutCode { name: code.clone(), settings, upload: Box::default() })
        .await?;
    let task = NewTask {
        code,
        payload: Vec::new(),
        priority: None,
        timeout: Millis::from_secs(60),
        delay: Millis::ZERO,
        pool: crate::tasks::pool(),
        label: "".into(),
        trace: None,
        options: Default::default(),
    };
    let submitted = work(rng, WorkCommand::SubmitTasks { tasks: vec![task; 4] }).await?;
    let Outcome::Work(WorkOutcome::Submitted { ids }) = submitted else { return None };
    for task in ids.into_iter().skip(2) {
        work(rng, WorkCommand::CancelTask { task }).await;
    }
    let history_tasks_max = Some(*rng.pick(&[1, 4, 8]));
    let patch = QuotaPatch { history_tasks_max, ..QuotaPatch::default() };
    propose(workload, rng, project(), Command::UpdateQuota { patch }, None).await.map(drop)
}
