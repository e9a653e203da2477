//! A server with an encryption key and a runner, and the tokens and objects that tests need.

use std::sync::Mutex;

use bessemer_duties::EncryptionKey;
use bessemer_model::route::{Route, RouteAuth, RouteKey, RouteTarget};
use bessemer_model::work::Capabilities;
use bessemer_model::work::worker::WorkerOffer;
use bessemer_model::work::worker_version::{VersionId, WorkerVersion};
use bessemer_model::work::{
    Assignment, CatchUp, CodeRef, CodeSettings, End, Event, Job, NewSchedule, NewTask, Overlap,
    Program, Ran, Report, Timetable, Took,
};
use bessemer_model::{
    AuditRecord, CodeId, CodeName, Command, Millis, Outcome, PackageId, Permissions, PoolName,
    ProjectId, Request, Role, RunnerId, ScheduleId, TaskId, WorkCommand,
};
use bessemer_service::{
    Caller, MintedToken, NewToken, PackageChange, RunnerStart, RunnerTokens, Service,
};

use super::{console, transport};
use crate::client::{Answer, Server};
use crate::uploads::zip_of;

pub const RUNNER_TOKEN: &str = "the-token-of-a-runner";
/// The runner that has joined, with this `BOOT`.
pub const RUNNER: &str = "a";
pub const BOOT: u64 = 1;
/// The wall clock of the harness, and its log time until a test moves that.
pub const NOW_MS: u64 = 1_700_000_000_000;

pub struct Fixture {
    pub server: Server,
    assigned: Mutex<Vec<TaskId>>,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.server.closed.abort();
    }
}

pub fn permissions(allow: &[&str]) -> Permissions {
    allow.iter().map(|one| one.parse().expect("a permission")).collect()
}

fn new_task(code: &str) -> NewTask {
    NewTask {
        code: CodeName::new(code),
        payload: Vec::new(),
        priority: None,
        timeout: Millis::from_secs(600),
        delay: Millis::ZERO,
        pool: PoolName::new("default"),
        label: "".into(),
        trace: None,
        options: Default::default(),
    }
}

impl Fixture {
    pub async fn start() -> Fixture {
        let server = Server::with(console::options("c"), Default::default()).await;
        let fixture = Fixture { server, assigned: Mutex::default() };
        fixture.service().keyring().replace(vec![EncryptionKey::new([1; 32])]);
        fixture.service().let_run(RunnerTokens::parse(RUNNER_TOKEN).expect("a token"));
        fixture.apply(WorkCommand::JoinRunner {
            capabilities: None,
            runner: RunnerId::new(RUNNER),
            boot: BOOT,
            seen: 0,
            slots: 100,
            pools: vec![PoolName::new("default")],
        });
        fixture
    }

    pub fn service(&self) -> &Service {
        &self.server.world.service
    }

    pub fn project(&self) -> &ProjectId {
        &self.server.world.project
    }

    /// Applies a command of the leader or of a runner.
    pub fn apply(&self, command: WorkCommand) -> Outcome {
        let (project, command) = (ProjectId::new(""), Command::Work(command));
        let request = Request { project, retry: None, origin: None, command };
        self.server.world.node.apply(request).expect("accepted")
    }

    pub async fn mint(&self, new: NewToken) -> MintedToken {
        self.service().create_token(Caller::admin(), self.project(), new, None).await.unwrap()
    }

    pub async fn role(&self, role: Role) -> MintedToken {
        self.mint(NewToken::new("role", role)).await
    }

    pub async fn scoped(&self, allow: &[&str]) -> MintedToken {
        self.mint(NewToken { allow: permissions(allow), ..NewToken::new("scoped", Role::Reader) })
            .await
    }

    pub async fn revoke(&self, token: &MintedToken) {
        let id = token.id.clone();
        self.service().revoke_token(Caller::admin(), self.project(), id, None).await.unwrap();
    }

    pub async fn operator(&self) -> MintedToken {
        self.service().create_operator_token(Caller::admin(), "ops", None, None).await.unwrap()
    }

    pub async fn secret(&self, name: &str) {
        let put = self.service().put_secret(Caller::admin(), self.project(), name, "v", None);
        put.await.unwrap();
    }

    /// Creates a revision without a package, whose tasks have the permissions `allow`.
    pub async fn code(&self, name: &str, allow: &[&str]) -> CodeId {
        self.put_code(name, allow, PackageChange::Keep).await
    }

    pub async fn code_with_package(&self, name: &str) -> PackageId {
        self.put_code(name, &[], PackageChange::New(&zip_of(10))).await;
        let code = CodeRef::Name(CodeName::new(name));
        let package = self.service().package(Caller::admin(), self.project(), &code, None).await;
        package.unwrap().expect("a package").id
    }

    async fn put_code(&self, name: &str, allow: &[&str], package: PackageChange<'_>) -> CodeId {
        let (name, allow) = (CodeName::new(name), permissions(allow));
        let settings = CodeSettings {
            program: Program { command: "true".into(), allow, ..Program::default() },
            ..CodeSettings::default()
        };
        let put =
            self.service().put_code(Caller::admin(), self.project(), name, settings, package, None);
        put.await.unwrap().0
    }

    pub async fn schedule(&self, code: &str) -> ScheduleId {
        let schedules = vec![NewSchedule {
            task: new_task(code),
            start: Millis(NOW_MS + 60_000),
            name: "".into(),
            requested_start: None,
            timetable: Timetable::Every(Millis::from_secs(60)),
            end: None,
            runs_max: None,
            overlap: Overlap::default(),
            catch_up: CatchUp::default(),
        }];
        let service = self.service();
        service.create_schedules(Caller::admin(), self.project(), schedules, None).await.unwrap()[0]
    }

    pub async fn submit(&self, code: &str) -> TaskId {
        let tasks = vec![new_task(code)];
        self.service().submit(Caller::admin(), self.project(), tasks, None).await.unwrap()[0]
    }

    /// The id of a new invocation of `code`.
    pub async fn invocation(&self, code: &str) -> String {
        let (service, admin, task) = (self.service(), Caller::admin(), new_task(code));
        let started = service.invoke(admin, self.project(), task, Vec::new(), Millis::ZERO, None);
        service.await_invocation(None, started.await.unwrap()).await.unwrap().id
    }

    /// Adds a POST route to `code` that does not wait. Returns its path without the first slash.
    pub async fn route(&self, code: &str) -> String {
        let key = RouteKey { path: format!("/{code}").into(), method: "POST".into() };
        let NewTask { code: name, pool, timeout, .. } = new_task(code);
        let target = RouteTarget::Code {
            task: Box::new(NewTask { pool, timeout, ..NewTask::of(name) }),
            wait: Millis::ZERO,
            reply: None,
            event_format: None,
        };
        let route = Route {
            key,
            target,
            auth: RouteAuth::Token,
            rate_per_s: 0,
            dedupe_header: None,
            is_paused: false,
        };
        self.service().put_route(Caller::admin(), self.project(), route, None).await.unwrap();
        code.to_owned()
    }

    /// A new task of `code` in its first attempt.
    pub async fn running(&self, code: &str) -> TaskId {
        self.assign(self.submit(code).await)
    }

    /// Starts the first attempt of a waiting task.
    pub fn assign(&self, task: TaskId) -> TaskId {
        let runner = RunnerId::new(RUNNER);
        let assignments = vec![Assignment { task, runner, incarnation: 1, slot: None }];
        self.apply(WorkCommand::AssignTasks { assignments });
        self.report(task, Event::Running(Took::default()));
        self.assigned.lock().unwrap().push(task);
        task
    }

    pub fn end_all_tasks(&self) {
        self.assigned.lock().unwrap().drain(..).for_each(|task| self.end(task));
    }

    pub fn report(&self, task: TaskId, event: Event) {
        let runner = RunnerId::new(RUNNER);
        let reports = vec![Report { task, attempt: 1, runner, incarnation: 1, event }];
        self.apply(WorkCommand::ReportAttempts { reports });
    }

    pub fn log(&self, task: TaskId, from: u64, text: &str) {
        self.report(task, Event::Logged { from, bytes: text.into() });
    }

    pub fn end(&self, task: TaskId) {
        let result = Some(Box::default());
        let ran = Ran {
            end: End::Complete,
            message: "".into(),
            took: Took::default(),
            result,
            retry: None,
            cause: None,
        };
        self.report(task, Event::Ended(ran));
    }

    /// What the runner gets for the task's first attempt.
    pub async fn job(&self, task: TaskId) -> Job {
        let runner = self.service().authenticate(Some(RUNNER_TOKEN)).await.unwrap();
        let start = RunnerStart { runner: RunnerId::new(RUNNER), boot: BOOT };
        let desk = self.service().desk(&runner, 0, start).unwrap().expect("group 0");
        desk.job(task, 1).await.unwrap().expect("a job")
    }

    pub async fn task_token(&self, task: TaskId) -> String {
        self.job(task).await.credential.expect("a credential").token.0.into()
    }

    /// The newest `count` audit records, newest first.
    pub async fn audit(&self, count: usize) -> Vec<AuditRecord> {
        let page = self.service().audit_records(Caller::admin(), None, Vec::new(), count).await;
        page.unwrap().0.into_iter().map(|(_, record)| record).collect()
    }

    /// Records a version in the fixture's project, which is the first one, by a worker without slots.
    pub fn join_worker(&self, application: &str, version: &str) {
        let id = VersionId::new(application, version).unwrap();
        let version = Some(WorkerVersion { id, git_commit: "".into(), registration: "".into() });
        let worker = WorkerOffer { project: 1, digest: [0; 16], functions: vec![[0; 16]], version };
        self.apply(WorkCommand::JoinRunner {
            runner: RunnerId::of_worker(1, "idle"),
            boot: BOOT,
            seen: 0,
            slots: 0,
            pools: vec![PoolName::new("idle")],
            capabilities: Some(Capabilities { worker: Some(worker.into()), ..Default::default() }),
        });
    }

    /// Adds a runner and a worker with this name, whose leases have expired.
    pub fn lose_runner_and_worker(&self, name: &str) {
        let offer = WorkerOffer { project: 1, functions: vec![[0; 16]], ..Default::default() };
        let both =
            [(RunnerId::new(name), None), (RunnerId::of_worker(1, name), Some(offer.into()))];
        for (runner, worker) in both {
            self.apply(WorkCommand::JoinRunner {
                runner: runner.clone(),
                boot: BOOT,
                seen: 0,
                slots: 0,
                pools: vec![PoolName::new("idle")],
                capabilities: Some(Capabilities { worker, ..Default::default() }),
            });
            self.apply(WorkCommand::LoseRunner { runner, joins: 1 });
        }
    }

    /// A request with `token`; a `path` that does not start with a version is in `/v1/projects/p`.
    pub async fn call(&self, token: &str, method: &str, path: &str, body: &str) -> Answer {
        let is_whole = ["/v1/", "/2/", "/3/"].iter().any(|start| path.starts_with(start));
        let path = if is_whole { path.to_owned() } else { format!("/v1/projects/p{path}") };
        transport::http(&self.server, Some(token), method, &path, body).await
    }

    /// `call` that must succeed.
    pub async fn allows(&self, token: &str, method: &str, path: &str, body: &str) -> Answer {
        let answer = self.call(token, method, path, body).await;
        let text = String::from_utf8_lossy(&answer.body);
        assert!(answer.status < 300, "{method} {path} {body}: {} {text}", answer.status);
        answer
    }

    /// `call` that must be forbidden, and propose nothing but its audit record. Returns the error.
    pub async fn forbids(&self, token: &str, method: &str, path: &str, body: &str) -> String {
        let before = self.mark().await;
        let answer = self.call(token, method, path, body).await;
        let text = String::from_utf8_lossy(&answer.body).into_owned();
        assert_eq!(answer.status, 403, "{method} {path} {body}: {text}");
        let (proposals, records) = self.since(before).await;
        assert_eq!(proposals, records.len() as u64, "{method} {path} {body} changed something");
        assert!(records.iter().all(|record| &*record.event.result == "Forbidden"), "{records:?}");
        text
    }

    fn proposals(&self) -> u64 {
        let node = &self.server.world.node;
        node.proposals.load(std::sync::atomic::Ordering::SeqCst) + node.membership().len() as u64
    }

    pub async fn mark(&self) -> Mark {
        let record = self.audit(1).await.first().map_or(0, |record| record.number);
        Mark { proposals: self.proposals(), record }
    }

    /// The number of proposals and membership changes since `mark`, and the new audit records.
    pub async fn since(&self, mark: Mark) -> (u64, Vec<AuditRecord>) {
        let proposals = self.proposals() - mark.proposals;
        let mut records = if proposals == 0 { Vec::new() } else { self.audit(5).await };
        records.retain(|record| record.number > mark.record);
        (proposals, records)
    }
}

#[derive(Clone, Copy)]
pub struct Mark {
    proposals: u64,
    record: u64,
}
