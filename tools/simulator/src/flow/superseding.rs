//! Jobs that supersede each other in any order, with children, waits, hooks and arguments that do not
//! fit. From cluster version 7, their function may be registered late, children come through an
//! outbox too, and a schedule shares its unique value with submits. `superseding/check.rs` has the
//! checker.
//!
//! They have their own project, because the other checkers know only the cancellations of users.
//! Every task of a job repeats the job's `document` and `number` in its payload.

mod check;

use bessemer_model::limits::SCHEDULE_EVERY_MIN;
use bessemer_model::work::outbox::{KEY_PREFIX, OutboxRow};
use std::time::Duration;

use bessemer_engine::Fault;
use bessemer_engine::read_work::{self, Page, TaskView};
use bessemer_model::push::Destination;
use bessemer_model::work::step::{StepAction, StepCommand, StepKind};
use bessemer_model::work::task_group::{NewGroup, NewMember, TaskGroupCommand};
use bessemer_model::work::{
    Cause, CodeSettings, End, Event, HeldTask, NewSchedule, NewTask, Program, Ran, Report,
    RetryHint, Timetable, Took, Unique,
};
use bessemer_model::{
    AttemptId, CodeName, Command, Millis, Origin, Outcome, PoolName, ProjectId, Quota, Request,
    RetryKey, RunnerId, ScheduleId, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::KvRead;
use bessemer_service::group_of;
use futures_util::future::{join_all, join3};
use serde_json::{Value, json};

pub(super) use self::check::check;
use super::clients::new_group;
use super::{Client, RETRY_DELAY, history, new_task, pool, raft_group, text};

const PREFIX: &str = "superseding-";
const JOB: &str = "ingest";
/// The function of every descendant.
const PART: &str = "part";
const ON_FAILURE: &str = "failed";
const ON_CANCEL: &str = "cancelled";
/// The function of the schedule, and its unique value.
const SYNC: &str = "sync";
const DOCUMENTS: [&str; 2] = ["a", "b"];
const SUBMITS: u64 = 6;
const SIGNAL: &str = "approved";
const SIGNAL_TIMEOUT: Millis = Millis::from_secs(4);

/// The first such project in the Raft group of the flow workload, whose runners it shares.
fn project(groups: usize) -> ProjectId {
    let mut all = (0..).map(|number| ProjectId::new(format!("{PREFIX}{number}")));
    all.find(|id| group_of(id, groups) == raft_group(groups)).expect("every group gets projects")
}

fn all_tasks(rows: &dyn KvRead, project: &ProjectId) -> Result<Vec<TaskView>, Fault> {
    Ok(read_work::list_tasks(rows, project, &|_| true, &Page::first(usize::MAX), usize::MAX)?.0)
}

/// The document and number of a task's job; `None` for the task of another workload.
pub(super) fn job_of(payload: &Value) -> Option<(String, u64)> {
    // The callback of a group gets its payload as a text.
    let inner = history::json(text(payload, "payload").as_bytes());
    let own = if inner.is_object() { &inner } else { payload };
    Some((own["document"].as_str()?.to_owned(), own["number"].as_u64()?))
}

fn to_function(name: &str) -> Option<Destination> {
    Some(Destination::code(CodeName::new(name), PoolName::inherited()))
}

fn put_function(name: &str) -> WorkCommand {
    let mut settings = Box::new(CodeSettings {
        program: Program { command: name.into(), ..Program::default() },
        ..CodeSettings::default()
    });
    let own = &mut settings.scheduling;
    own.defaults.pool = Some(pool());
    if [JOB, PART].contains(&name) {
        (own.retries, own.retry_delay) = (Some(1), RETRY_DELAY);
        (own.on_failure, own.on_cancel) = (to_function(ON_FAILURE), to_function(ON_CANCEL));
    }
    WorkCommand::PutCode { name: CodeName::new(name), settings, upload: Box::default() }
}

fn sync_task() -> NewTask {
    let mut task = new_task(SYNC, &json!({"document": SYNC, "number": 0}));
    task.options.unique = Some(Unique { value: SYNC.into(), ..Unique::default() });
    task
}

fn step(task: TaskId, action: StepAction) -> WorkCommand {
    WorkCommand::Step(Box::new(StepCommand { task, name: SIGNAL.into(), action }))
}

fn ended(cause: Option<Cause>) -> Event {
    Event::Ended(Ran {
        end: if cause.is_some() { End::Error } else { End::Complete },
        message: "".into(),
        took: Took::default(),
        result: None,
        retry: (cause == Some(Cause::Unfit)).then_some(RetryHint::Never),
        cause,
    })
}

impl Client {
    /// Submits jobs until virtual time `until`. Returns when all tasks of the project have ended.
    pub(super) async fn supersede_jobs(mut self, until: Duration) {
        let create = Command::CreateProject { name: "superseding".into(), quota: Quota::default() };
        self.send_for_documents(create, None).await;
        for name in [ON_FAILURE, ON_CANCEL, PART, SYNC] {
            self.work_on_documents(put_function(name), None).await;
        }
        let schedule = self.schedule_sync().await;
        // Only a cluster at version 7 has accepted that schedule.
        let is_late = schedule.is_some() && self.rng.chance(500_000);
        if !is_late {
            self.work_on_documents(put_function(JOB), None).await;
        }
        let uploads = join_all(DOCUMENTS.map(|document| self.fork().upload(document, until)));
        let (mut other, syncs) = (self.fork(), self.fork().sync(schedule));
        let registration = async move {
            if is_late {
                other.sleep(8_000).await;
                other.work_on_documents(put_function(JOB), None).await;
            }
        };
        join3(uploads, syncs, registration).await;
        // A timer creates the hooks that the registration has made known.
        self.workload.sim.sleep(Duration::from_secs(1)).await;
        loop {
            let own = project(self.workload.groups());
            let found = self.read(true, move |rows| all_tasks(rows, &own)).await;
            if found.is_some_and(|tasks| tasks.iter().all(|task| task.ended_at.is_some())) {
                return;
            }
            self.sleep(1_000).await;
        }
    }

    async fn schedule_sync(&mut self) -> Option<ScheduleId> {
        let schedules = vec![NewSchedule {
            name: "".into(),
            task: sync_task(),
            start: Millis::ZERO,
            requested_start: None,
            timetable: Timetable::Every(SCHEDULE_EVERY_MIN),
            end: None,
            runs_max: None,
            overlap: Default::default(),
            catch_up: Default::default(),
        }];
        match self.work_on_documents(WorkCommand::CreateSchedules { schedules }, None).await? {
            Outcome::Work(WorkOutcome::Scheduled { ids }) => Some(ids[0]),
            other => panic!("a schedule got {other:?}"),
        }
    }

    /// Competes with the schedule for its unique value, and then deletes it.
    async fn sync(mut self, schedule: Option<ScheduleId>) {
        let Some(schedule) = schedule else { return };
        for _ in 0..SUBMITS {
            let command = match self.rng.chance(500_000) {
                true => WorkCommand::RunSchedule { schedule },
                false => WorkCommand::SubmitTasks { tasks: vec![sync_task()] },
            };
            self.work_on_documents(command, None).await;
            let pause_ms_max = *self.rng.pick(&[100, 4_000]);
            self.sleep(pause_ms_max).await;
        }
        self.work_on_documents(WorkCommand::DeleteSchedule { schedule }, None).await;
    }

    /// The numbers tend to rise, but some repeat and some arrive after a higher one.
    async fn upload(mut self, document: &str, until: Duration) {
        for round in 0..SUBMITS {
            let number = round + self.rng.below(3);
            let mut task = new_task(JOB, &json!({"document": document, "number": number}));
            task.options.unique = Some(Unique { value: document.into(), ..Unique::default() });
            (task.options.supersede, task.options.is_checked) = (Some(number), true);
            task.options.accepts_unknown = true;
            let submit = WorkCommand::SubmitTasks { tasks: vec![task] };
            let outcome = self.work_on_documents(submit, None).await;
            let pause_ms_max = *self.rng.pick(&[300, 3_000, 5_000]);
            self.sleep(pause_ms_max).await;
            if let Some(Outcome::Work(WorkOutcome::Submitted { ids })) = outcome {
                let command = match self.rng.below(6) {
                    0 => Some(WorkCommand::CancelTask { task: ids[0] }),
                    1 => Some(step(ids[0], StepAction::Signal { value: "true".into() })),
                    _ => None,
                };
                if let Some(command) = command {
                    self.work_on_documents(command, None).await;
                }
            }
            if self.workload.sim.now() >= until {
                return;
            }
        }
    }

    /// Runs an attempt of any task of the job `(document, number)`. It ignores cancellations, so it
    /// goes on submitting children after its job was superseded.
    pub(super) async fn attempt_for_document(
        mut self,
        runner: RunnerId,
        held: HeldTask,
        (document, number): (String, u64),
    ) {
        let HeldTask { task, attempt, incarnation, .. } = held;
        let found = loop {
            let own = project(self.workload.groups());
            match self.read(true, move |rows| read_work::task(rows, &own, task)).await {
                Some(found) => break found,
                None => self.sleep(200).await,
            }
        };
        let Some(view) = found else { return };
        let (id, payload) =
            (AttemptId { task, number: attempt }, json!({"document": document, "number": number}));
        let function = view.code_name.as_str();
        let is_unfit = function == JOB && attempt <= 2 && self.rng.chance(150_000);
        if function == JOB && !is_unfit {
            if !view.has_steps {
                self.fan_out(id, &payload).await;
            }
            let (kind, timeout) = (StepKind::Signal, SIGNAL_TIMEOUT);
            let wait = StepAction::Wait { attempt, kind, timeout, group: "".into() };
            self.work_on_documents(step(task, wait), None).await;
        } else if function == PART && self.rng.chance(200_000) {
            let tasks = vec![self.new_part(&payload)];
            self.work_on_documents(WorkCommand::SubmitTasks { tasks }, Some(id)).await;
        }
        self.sleep(400).await;
        let end = match self.rng.below(10) {
            _ if is_unfit => ended(Some(Cause::Unfit)),
            0 => Event::Lost,
            1..4 => ended(Some(Cause::Raised)),
            _ => ended(None),
        };
        let report = |event| Report { task, attempt, runner: runner.clone(), incarnation, event };
        let reports = vec![report(Event::Running(Took::default())), report(end)];
        self.send_as_runner(WorkCommand::ReportAttempts { reports }).await;
    }

    /// Starts one child, or a group with a callback.
    async fn fan_out(&mut self, parent: AttemptId, payload: &Value) {
        self.sleep(300).await;
        let task = self.new_part(payload);
        let command = if self.rng.chance(500_000) {
            WorkCommand::SubmitTasks { tasks: vec![task] }
        } else {
            let group = NewGroup {
                then: to_function(PART),
                payload: payload.to_string().into(),
                ..new_group(&self.workload.uid().to_string(), false)
            };
            let members = vec![NewMember { name: "".into(), task }];
            let create = TaskGroupCommand::Create { group, members, seal: true };
            WorkCommand::TaskGroup(Box::new(create))
        };
        if self.rng.chance(500_000) {
            self.work_on_documents(command, Some(parent)).await;
        } else {
            self.send_row(command, parent.task).await;
        }
    }

    /// Sends `command` as a row that `writer` has written to an outbox: late, and twice.
    async fn send_row(&mut self, command: WorkCommand, writer: TaskId) {
        let key = format!("{KEY_PREFIX}{}", self.workload.uid()).into();
        // The tasks have no expiry, so an early time only shortens their delays.
        let outbox = Some(OutboxRow { written_at_us: 0, writer: Some(writer), caller_key: None });
        let request = Request {
            project: project(self.workload.groups()),
            retry: Some(RetryKey { key, request_hash: [0; 16] }),
            origin: Some(Box::new(Origin { outbox, ..Origin::default() })),
            command: Command::Work(command),
        };
        self.sleep(2_000).await;
        let first = self.propose(request.clone()).await;
        let second = self.propose(request).await;
        assert!(first.is_none() || first == second, "a row got {first:?}, and then {second:?}");
    }

    fn new_part(&mut self, payload: &Value) -> NewTask {
        NewTask { delay: Millis(*self.rng.pick(&[0, 0, 2_000])), ..new_task(PART, payload) }
    }

    async fn work_on_documents(
        &mut self,
        command: WorkCommand,
        attempt: Option<AttemptId>,
    ) -> Option<Outcome> {
        self.send_for_documents(Command::Work(command), attempt).await
    }

    async fn send_for_documents(
        &mut self,
        command: Command,
        attempt: Option<AttemptId>,
    ) -> Option<Outcome> {
        let key = format!("{PREFIX}{}", self.workload.uid()).into();
        let retry = Some(RetryKey { key, request_hash: [0; 16] });
        let origin = attempt.map(|_| Box::new(Origin { attempt, ..Origin::default() }));
        let project = project(self.workload.groups());
        self.propose(Request { project, retry, origin, command }).await
    }
}
