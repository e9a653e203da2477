//! A function that takes batches under a concurrency limit, and its checker.
//!
//! Each result repeats its task's payload, so the final rows show whose result a task got.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_engine::{Fault, read_work};
use bessemer_model::work::{
    Cause, CodeSettings, End, Event, HeldTask, Program, Ran, Report, Scheduling, TaskResult, Took,
};
use bessemer_model::{CodeName, Millis, RunnerId, TaskId, WorkCommand};
use bessemer_seam::kv::KvRead;
use serde_json::{Value, json};

use super::check::Findings;
use super::history::{Event as Logged, History, json};
use super::{Client, RETRIES, RETRY_DELAY, RETRY_DELAY_MAX, new_task, pool, project, text};

pub(super) const CODE: &str = "batched";
const SIZE: u32 = 4;
const CALLS_MAX: u32 = 2;
const WAIT: Millis = Millis(500);

impl Client {
    /// Submits bursts of tasks until virtual time `until`. A few of them crash every call that they
    /// are in.
    pub(super) async fn use_batches(mut self, until: Duration) {
        self.work(put_function()).await;
        while self.workload.sim.now() < until {
            self.sleep(2_000).await;
            let tasks = (0..self.rng.between(1, 9)).map(|_| {
                let (id, key) = (self.workload.uid().to_string(), *self.rng.pick(&["", "", "k"]));
                let crashes = self.rng.chance(50_000);
                new_task(CODE, &json!({"id": id, "key": key, "batched": true, "crashes": crashes}))
            });
            let tasks = tasks.collect();
            self.work(WorkCommand::SubmitTasks { tasks }).await;
        }
    }

    /// Runs the call that `held` leads.
    pub(super) async fn call_batch(mut self, runner: RunnerId, held: HeldTask) {
        let HeldTask { task, attempt, incarnation, .. } = held;
        let payloads = loop {
            match self.read(true, move |rows| payloads(rows, task)).await {
                Some(payloads) => break payloads,
                None => self.sleep(200).await,
            }
        };
        self.sleep(300).await;
        let end = if payloads.iter().any(|payload| json(payload)["crashes"] == true) {
            Event::Ended(ran(Some(Cause::Crashed), None))
        } else if self.rng.chance(100_000) {
            Event::Lost
        } else {
            let items = payloads.into_iter().map(|body| match self.rng.chance(150_000) {
                true => ran(Some(Cause::Raised), None),
                false => ran(None, Some(TaskResult { body, ..TaskResult::default() })),
            });
            Event::Ended(ran(
                None,
                Some(TaskResult { items: items.collect(), ..Default::default() }),
            ))
        };
        let report = |event| Report { task, attempt, runner: runner.clone(), incarnation, event };
        let reports = vec![report(Event::Running(Took::default())), report(end)];
        self.send_as_runner(WorkCommand::ReportAttempts { reports }).await;
    }
}

fn put_function() -> WorkCommand {
    let mut settings = Box::new(CodeSettings {
        program: Program { on_workers: true, warm: true, ..Program::default() },
        scheduling: Scheduling {
            batch: Some(SIZE),
            batch_wait: Some(WAIT),
            concurrency_max: Some(CALLS_MAX),
            retries: Some(RETRIES),
            retry_delay: RETRY_DELAY,
            retry_delay_max: RETRY_DELAY_MAX,
            ..Scheduling::default()
        },
        ..CodeSettings::default()
    });
    settings.scheduling.defaults.pool = Some(pool());
    WorkCommand::PutCode { name: CodeName::new(CODE), settings, upload: Box::default() }
}

fn ran(cause: Option<Cause>, result: Option<TaskResult>) -> Ran {
    let end = if cause.is_some() { End::Error } else { End::Complete };
    let result = result.map(Box::new);
    Ran { end, message: "".into(), took: Took::default(), result, retry: None, cause }
}

fn payloads(rows: &dyn KvRead, first: TaskId) -> Result<Vec<Vec<u8>>, Fault> {
    let attempts = read_work::batch_tasks(rows, first)?.into_iter();
    attempts.map(|it| read_work::payload(rows, it.task).map(Option::unwrap_or_default)).collect()
}

/// Every task has its own result, no task fails for another one's crash, a batch has one key and at
/// most `SIZE` tasks, and the limit counts calls.
pub(super) fn check(
    history: &History,
    rows: &dyn KvRead,
    findings: &mut Findings,
) -> Result<(), Fault> {
    let mut calls = BTreeMap::<_, Vec<&Value>>::new();
    for (&id, task) in history.tasks.iter().filter(|(_, task)| task.code == CODE) {
        let Some(view) = read_work::task(rows, &project(), id)? else { continue };
        if task.ended.is_some_and(|(_, end)| end == End::Complete) {
            let result = bessemer_engine::read_routing::result(rows, id)?.unwrap_or_default();
            let (result, payload) = (json(&result.body), &task.payload);
            findings.require(result == *payload, || format!("{id} got {result} for {payload}"));
        }
        // A task that has lost too many attempts has no cause of its own either.
        let has_crashed =
            view.cause == Some(Cause::Crashed) && !view.message.starts_with("Gave up");
        let is_innocent = task.payload["crashes"] != true;
        findings
            .require(!(has_crashed && is_innocent), || format!("{id} failed for another's crash"));
        let was_split =
            view.attempts.iter().any(|it| it.lost_reason.is_some_and(|why| why.contains("batch")));
        findings.count("neighbors of a crash in a batch", was_split && is_innocent);
        if let Some((call, attempt)) = view.call.zip(view.attempts.last()) {
            calls.entry((call.first, attempt.assigned_at)).or_default().push(&task.payload);
        }
    }
    for ((first, _), payloads) in calls {
        let has_one_key = payloads.iter().all(|it| text(it, "key") == text(payloads[0], "key"));
        findings.count("batches filled", payloads.len() == SIZE as usize);
        let is_valid = has_one_key && payloads.len() <= SIZE as usize;
        findings.require(is_valid, || format!("the batch of {first} has {payloads:?}"));
    }
    check_calls(history, findings);
    Ok(())
}

/// The log has events only for the first task of each call.
fn check_calls(history: &History, findings: &mut Findings) {
    let mut running = BTreeMap::new();
    for (_, event) in &history.events {
        match event {
            Logged::Started { task, runner } if history.tasks[task].code == CODE => {
                running.insert(*task, runner);
                let count = running.len() as u32;
                findings.count("batch limits reached", count == CALLS_MAX);
                findings.require(count <= CALLS_MAX, || format!("{task} is batch number {count}"));
            }
            Logged::Stopped { task } => _ = running.remove(task),
            Logged::RunnerLost { runner } => running.retain(|_, holder| *holder != runner),
            _ => {}
        }
    }
}
