//! Tasks with durable steps and waits, and users who signal, cancel and retry them.
//!
//! The handler behaves like an SDK: it reads the journal, and runs every step that is missing. So
//! each save in the log stands for one execution. `journals.rs` has the checker.

use std::time::Duration;

use bessemer_engine::{Fault, read_steps, read_work};
use bessemer_model::work::step::{
    STEP_WAIT_MAX, STEPS_MAX, Step, StepAction, StepCommand, StepKind, StepState,
};
use bessemer_model::work::task_group::{NewGroup, NewMember, TaskGroupCommand};
use bessemer_model::work::{
    CodeRef, CodeSettings, End, LimitsPatch, Program, Scheduling, TaskState,
};
use bessemer_model::{
    AttemptId, CodeName, Command, Millis, Outcome, Request, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::KvRead;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::clients::new_group;
use super::{Client, RETRIES, RETRY_DELAY, RETRY_DELAY_MAX, new_task, pool, project};
use crate::runtime::Life;

/// Its payload lists the kinds of its `steps`, which are named by their positions.
pub const DURABLE: &str = "durable";
/// Its payload names its group as `awaited`.
pub(super) const CHILD: &str = "child";
/// Starts the name of an awaited group.
pub(super) const AWAITED: &str = "steps-";
/// A signal this close to the deadline races it.
pub(super) const RACE_MS: u64 = 50;

const RUNS: u64 = 10;
/// With the longest, a missed wake-up leaves the task unfinished.
const TIMEOUTS: [Millis; 6] =
    [Millis::ZERO, Millis(200), Millis(200), Millis(1_000), STEP_WAIT_MAX, STEP_WAIT_MAX];

impl Client {
    /// Starts runs until virtual time `until`, and returns when they have ended.
    pub(super) async fn use_steps(mut self, until: Duration) {
        self.put_durable(DURABLE).await;
        self.put_durable(CHILD).await;
        let code = CodeRef::Name(CodeName::new(DURABLE));
        let patch = LimitsPatch { key_concurrency: Some(Some(1)), ..LimitsPatch::default() };
        self.work(WorkCommand::SetCodeLimits { code, patch, policy: Default::default() }).await;
        join_all((0..RUNS).map(|_| self.fork().follow_run(until))).await;
    }

    pub(super) async fn put_durable(&mut self, name: &str) {
        let mut settings = Box::new(CodeSettings {
            program: Program { command: name.into(), ..Program::default() },
            scheduling: Scheduling {
                retries: Some(RETRIES),
                retry_delay: RETRY_DELAY,
                retry_delay_max: RETRY_DELAY_MAX,
                ..Scheduling::default()
            },
            ..CodeSettings::default()
        });
        settings.scheduling.defaults.pool = Some(pool());
        let name = CodeName::new(name);
        self.work(WorkCommand::PutCode { name, settings, upload: Box::default() }).await;
    }

    /// Submits a task, and may retry it once after its end.
    async fn follow_run(mut self, until: Duration) {
        let left = until.saturating_sub(self.workload.sim.now());
        self.sleep(1 + left.as_millis() as u64 * 2 / 3).await;
        let mut wait = || *self.rng.pick(&["sleep", "signal", "signal", "tasks"]);
        let steps = ["step", wait(), wait(), "step"];
        let (id, key) = (self.workload.uid().to_string(), *self.rng.pick(&["", "", "a"]));
        let tasks = vec![new_task(DURABLE, &json!({"id": id, "key": key, "steps": steps}))];
        let first = self.run_to_end(WorkCommand::SubmitTasks { tasks }, &steps).await;
        if let Some((task, End::Error | End::Cancelled)) = first {
            let (delay, fresh) = (Millis::ZERO, self.rng.chance(400_000));
            let retry = WorkCommand::RetryTask {
                task,
                delay,
                pool: None,
                keeps_due: false,
                fresh,
                payload: None,
            };
            self.run_to_end(retry, &steps).await;
        }
    }

    /// Sends every signal of the task that `start` creates, and returns its last try.
    async fn run_to_end(&mut self, start: WorkCommand, steps: &[&str]) -> Option<(TaskId, End)> {
        let Outcome::Work(WorkOutcome::Submitted { ids }) = self.work(start).await? else {
            return None;
        };
        let task = ids[0];
        if self.rng.chance(300_000) {
            self.sleep(2_000).await;
            if self.rng.chance(500_000) {
                self.work(WorkCommand::CancelTask { task }).await;
            } else {
                self.put_durable(DURABLE).await;
            }
        }
        for (position, _) in steps.iter().enumerate().filter(|(_, kind)| **kind == "signal") {
            let delay_ms_max = *self.rng.pick(&[100, 4_000, 8_000]);
            self.sleep(delay_ms_max).await;
            for _ in 0..self.rng.between(1, 2) {
                self.signal(task, &position.to_string()).await;
            }
        }
        loop {
            self.sleep(2_000).await;
            if let Some(Some(last)) = self.read(false, move |rows| last_try(rows, task)).await {
                return Some(last);
            }
        }
    }

    async fn signal(&mut self, task: TaskId, name: &str) {
        let value = self.workload.uid().to_string().into();
        self.write_step(task, name, StepAction::Signal { value }).await;
    }

    /// Without an idempotency key or an origin: the command itself must handle repeats and fence.
    async fn write_step(&mut self, task: TaskId, name: &str, action: StepAction) -> Option<Step> {
        let command = StepCommand { task, name: name.into(), action };
        let command = Command::Work(WorkCommand::Step(Box::new(command)));
        let request = Request { project: project(), retry: None, origin: None, command };
        match self.propose(request).await? {
            Outcome::Work(WorkOutcome::Step { step, .. }) => Some(*step),
            _ => None,
        }
    }

    /// What the handler of a durable task does; nothing for another payload. However far it gets,
    /// the runner then reports any end.
    pub(super) async fn handle_durable(&mut self, id: AttemptId, payload: &Value) -> Option<()> {
        let (kinds, AttemptId { task, number: attempt }) = (payload["steps"].as_array()?, id);
        let (run, saved) = loop {
            match self.read(true, move |rows| journal(rows, task)).await {
                Some(found) => break found?,
                None => self.sleep(200).await,
            }
        };
        for (position, kind) in kinds.iter().enumerate() {
            let kind = StepKind::ALL.into_iter().find(|it| kind == it.name())?;
            let name = position.to_string();
            let is_known = saved.iter().any(|step| *step.name == name);
            if kind == StepKind::Step {
                if !is_known {
                    self.sleep(400).await;
                    self.save(id, &name).await?;
                }
                continue;
            }
            let mut group = Box::<str>::default();
            if kind == StepKind::Tasks {
                group = format!("{AWAITED}{run}-{name}").into();
                if !is_known {
                    self.create_children(id, &group).await?;
                }
            }
            let timeout = match kind {
                StepKind::Sleep => Millis(self.rng.below(1_500)),
                _ => *self.rng.pick(&TIMEOUTS),
            };
            // Also a wait that has ended is requested again, which puts its outcome in the log.
            let wait = StepAction::Wait { attempt, kind, timeout, group };
            if self.write_step(task, &name, wait).await?.state == StepState::Open {
                if kind == StepKind::Signal && timeout < STEP_WAIT_MAX {
                    let race = self.fork().race(task, name, timeout);
                    self.workload.sim.spawn(Life::HARNESS, race);
                }
                // A catch-all around the wait goes on.
                if self.rng.chance(200_000) {
                    self.save(id, "caught").await;
                }
                break;
            }
        }
        Some(())
    }

    /// Every execution has another value.
    async fn save(&mut self, id: AttemptId, name: &str) -> Option<Step> {
        let value = self.workload.uid().to_string().into();
        self.write_step(
            id.task,
            name,
            StepAction::Save { attempt: id.number, value, run_time: None },
        )
        .await
    }

    async fn race(mut self, task: TaskId, name: String, timeout: Millis) {
        self.workload.sim.sleep(Duration::from_millis(timeout.0.saturating_sub(RACE_MS))).await;
        self.sleep(2 * RACE_MS).await;
        self.signal(task, &name).await;
    }

    async fn create_children(&mut self, parent: AttemptId, name: &str) -> Option<Outcome> {
        let members = Vec::from(["a", "b"].map(|id| NewMember {
            name: id.into(),
            task: new_task(CHILD, &json!({"id": id, "awaited": name})),
        }));
        let group = NewGroup { then: None, ..new_group(name, false) };
        let create = TaskGroupCommand::Create { group, members, seal: true };
        self.send(Command::Work(WorkCommand::TaskGroup(Box::new(create))), Some(parent)).await
    }
}

/// The run of `task` and its journal, which fits one page.
pub(super) fn journal(
    rows: &dyn KvRead,
    task: TaskId,
) -> Result<Option<(TaskId, Vec<Step>)>, Fault> {
    let page = read_steps::steps(rows, &project(), task, 0, STEPS_MAX as usize)?;
    Ok(page.map(|page| (page.run, page.steps)))
}

/// `None` until it has ended.
fn last_try(rows: &dyn KvRead, mut task: TaskId) -> Result<Option<(TaskId, End)>, Fault> {
    while let Some(view) = read_work::task(rows, &project(), task)? {
        match (view.again, view.state) {
            (Some(again), _) => task = again,
            (None, TaskState::Ended(end)) => return Ok(Some((task, end))),
            (None, _) => break,
        }
    }
    Ok(None)
}
