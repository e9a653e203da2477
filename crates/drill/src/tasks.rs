//! The task traffic: it keeps one task more than the concurrency limit unfinished, and reads the
//! state and the log of each.
//!
//! Not here: what those reads prove (`sightings.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_model::TaskId;
use bessemer_model::work::End;
use bessemer_wire_core::v1::{
    CodeSettings, ExplainTaskRequest, FollowLogRequest, GetStatusRequest, GetTaskRequest,
    ListRunnersRequest, ListTasksRequest, NewTask, RunnerInfo, RunnerState, SubmitTasksRequest,
    Task, TaskState,
};

use crate::Options;
use crate::client::Client;
use crate::sightings::{COMMAND, Read, Sightings};
use crate::state::{Drill, TaskPhase};

pub const CODE: &str = "drill";
const RUNNER_POLL: Duration = Duration::from_secs(1);
const EXPLAIN_AFTER: Duration = Duration::from_secs(15);
/// Once so many tasks have failed and none has completed, more of them would show nothing.
const FAILURES_MAX: usize = 3;
/// Longer than any drill waits, so that no fault makes a task time out.
const TIMEOUT_MS: u64 = 3 * 3_600_000;

pub fn pool(options: &Options) -> &str {
    options.pool.as_deref().unwrap_or("default")
}

/// The slots of the active runners that can take the drill's tasks. Workers cannot.
pub fn slots(runners: &[RunnerInfo], options: &Options) -> u64 {
    let serves = |runner: &&RunnerInfo| {
        runner.state() == RunnerState::Active
            && runner.function_count == 0
            && runner.pools.iter().any(|name| name == pool(options))
    };
    runners.iter().filter(serves).map(|runner| u64::from(runner.slots)).sum()
}

pub fn settings(options: &Options, limit: u32) -> CodeSettings {
    CodeSettings {
        command: COMMAND.to_owned(),
        image: options.image.clone().unwrap_or_default(),
        pool: pool(options).to_owned(),
        concurrency_max: Some(limit),
        timeout_ms: Some(TIMEOUT_MS),
        // The task of a dead machine runs again when the lease expires, and not a minute later.
        disconnect_grace_ms: Some(0),
        ..Default::default()
    }
}

/// Runs until the traffic has ended and every task has too.
pub async fn run(drill: &Drill<'_>, limit: u32) {
    let mut tasks = Tasks { drill, client: Client::new(drill, 1), unfinished: Vec::new() };
    if !tasks.wait_for_runner().await {
        return;
    }
    let mut explain_at = Some(drill.elapsed() + EXPLAIN_AFTER);
    loop {
        tasks.stop_if_all_fail();
        if explain_at.take_if(|at| drill.elapsed() >= *at).is_some() {
            tasks.explain_wait().await;
        }
        while tasks.unfinished.len() <= limit as usize && drill.is_running() {
            tasks.submit().await;
        }
        if tasks.unfinished.is_empty() {
            break;
        }
        for id in std::mem::take(&mut tasks.unfinished) {
            tasks.look(id).await;
            let is_unfinished = tasks.change(id, |task| task.is_unfinished());
            tasks.unfinished.extend((is_unfinished == Some(true)).then_some(id));
        }
    }
    tasks.read_all().await;
    drill.record.borrow_mut().task_phase = TaskPhase::Finished;
}

struct Tasks<'a> {
    drill: &'a Drill<'a>,
    client: Client<'a>,
    unfinished: Vec<TaskId>,
}

impl Tasks<'_> {
    /// Returns whether tasks could start before the traffic ended.
    async fn wait_for_runner(&mut self) -> bool {
        let mut is_first = true;
        while self.drill.is_running() {
            let status = self.client.call(GetStatusRequest {}).await.unwrap_or_default();
            let list = self.client.call(ListRunnersRequest::default()).await.unwrap_or_default();
            let phase = match slots(&list.runners, self.drill.options) {
                0 => TaskPhase::NoRunner,
                _ if status.tasks_paused => TaskPhase::Paused,
                _ => TaskPhase::Running,
            };
            self.drill.record.borrow_mut().task_phase = phase;
            let Some(why) = why_no_tasks(phase, self.drill.options) else { return true };
            if std::mem::take(&mut is_first) {
                self.drill.say(&format!("tasks are not checked while {why}"));
            }
            tokio::time::sleep(RUNNER_POLL).await;
        }
        false
    }

    /// The verdict could only be `unknown`, and the operator should not wait long for that.
    fn stop_if_all_fail(&self) {
        let record = self.drill.record.borrow();
        let ended = record.tasks.len().saturating_sub(self.unfinished.len());
        if ended >= FAILURES_MAX && record.tasks_complete() == 0 && self.drill.is_running() {
            self.drill.say("every task fails, so the drill ends early");
            self.drill.stop_traffic();
        }
    }

    /// Shows the cluster's reason if no task has ended yet.
    async fn explain_wait(&mut self) {
        let is_stuck = self.drill.record.borrow().tasks.len() == self.unfinished.len();
        let Some(id) = self.unfinished.first().filter(|_| is_stuck) else { return };
        let (project, task) = (self.project(), id.to_string());
        let request = ExplainTaskRequest { project, task, stale: false };
        let hint = self.client.call(request).await.unwrap_or_default().hint;
        let text = format!("no task has ended yet. {hint}").trim_end().to_owned();
        self.drill.observe(|timeline, now_ms| timeline.add(now_ms, text));
    }

    async fn submit(&mut self) {
        let tasks = vec![NewTask { code: CODE.to_owned(), ..Default::default() }];
        let request = SubmitTasksRequest { project: self.project(), tasks, ..Default::default() };
        let called_ns = self.drill.real_ns();
        let ids = self.client.call(request).await.unwrap_or_default().ids;
        if let Some(id) = ids.first().and_then(|id| id.parse().ok()) {
            // Only a cluster that has forgotten a task gives its id to another one.
            if self.change(id, |earlier| earlier.has_vanished = true).is_none() {
                self.drill.record.borrow_mut().tasks.insert(id, Sightings::new(called_ns));
                self.unfinished.push(id);
            }
        }
    }

    /// Reads the log after the state, so that an end is recorded together with the whole log.
    async fn look(&mut self, id: TaskId) {
        let (project, task) = (self.project(), id.to_string());
        let request = GetTaskRequest { project, task, ..Default::default() };
        self.client.ready().await;
        let called_ns = self.drill.real_ns();
        let Ok(task) = self.client.call(request).await else {
            self.change(id, |task| task.has_vanished = true);
            return;
        };
        let read = read_of(&task, called_ns, self.drill.real_ns());
        if read.attempt > 0 {
            let (project, task) = (self.project(), id.to_string());
            let request = FollowLogRequest { project, task, ..Default::default() };
            let log = self.client.call_with(request, "", |reply| Ok(reply.body().clone())).await;
            let (log, now_ns) = (log.unwrap_or_default(), self.drill.real_ns());
            self.change(id, |task| task.add_log(&String::from_utf8_lossy(&log), now_ns));
        }
        self.change(id, |task| task.add_read(read));
        if read.end.is_some_and(|end| end != End::Complete) {
            let why = if task.summary.is_empty() { task.message } else { task.summary };
            let text = format!("task {id} failed: {why}");
            self.drill.observe(|timeline, now_ms| timeline.add(now_ms, text));
            self.drill.record.borrow_mut().task_failure = Some(why);
        }
    }

    /// Reads every task once more, because a fault may have changed or removed one that had ended.
    async fn read_all(&mut self) {
        let mut unlisted: BTreeSet<TaskId> =
            self.drill.record.borrow().tasks.keys().copied().collect();
        let mut next = Some(String::new());
        while let Some(previous) = next {
            let project = self.project();
            let request =
                ListTasksRequest { project, previous, per_page: 100, ..Default::default() };
            let called_ns = self.drill.real_ns();
            let page = self.client.call(request).await.unwrap_or_default();
            for task in &page.tasks {
                let Ok(id) = task.id.parse() else { continue };
                let read = read_of(task, called_ns, self.drill.real_ns());
                self.change(id, |task| task.add_final_read(read));
                unlisted.remove(&id);
            }
            next = page.next;
        }
        for id in unlisted {
            self.look(id).await;
        }
    }

    fn change<T>(&self, id: TaskId, change: impl FnOnce(&mut Sightings) -> T) -> Option<T> {
        self.drill.record.borrow_mut().tasks.get_mut(&id).map(change)
    }

    fn project(&self) -> String {
        self.drill.project.clone()
    }
}

/// Why no task is submitted in `phase`, as a clause.
pub fn why_no_tasks(phase: TaskPhase, options: &Options) -> Option<String> {
    match phase {
        TaskPhase::NoRunner => Some(format!("pool {:?} has no active runner", pool(options))),
        TaskPhase::Paused => Some("task starts are paused in the cluster".to_owned()),
        TaskPhase::Running | TaskPhase::Finished => None,
    }
}

fn read_of(task: &Task, called_ns: u64, answered_ns: u64) -> Read {
    let end = match task.state() {
        TaskState::Complete => Some(End::Complete),
        TaskState::Error => Some(End::Error),
        TaskState::TimedOut => Some(End::TimedOut),
        TaskState::Cancelled => Some(End::Cancelled),
        _ => None,
    };
    let attempt = task.attempts.iter().map(|attempt| attempt.number).max().unwrap_or(0);
    Read { called_ns, answered_ns, attempt, end, has_result: task.result_bytes.is_some() }
}
