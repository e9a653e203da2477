//! Tasks that emit items, readers that change their node for every page, and the checker of both.
//!
//! The checker builds each job's stream from the log alone. A reader must have got exactly that:
//! each stored item once and in order, a restart wherever an attempt replaced output, and the end.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_history::event::Applied;
use bessemer_model::work::stream::{AppendStream, StreamChange, StreamCursor, StreamItem};
use bessemer_model::{
    AttemptId, Command, Millis, Outcome, Request, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_service::{Caller, Freshness, StreamPage, StreamSource};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::check::Findings;
use super::history::History;
use super::{Client, new_task, project};
use crate::node::PATIENCE;

/// Its payload has `emits`.
pub const STREAMING: &str = "streaming";

const JOBS: u64 = 6;
const READERS: u64 = 2;
const WAIT: Millis = Millis(1_000);

/// What one reader got, from the start of a job's stream to its end.
#[derive(Clone, Debug)]
pub struct Reading {
    pub job: TaskId,
    pub changes: Vec<StreamChange>,
}

/// Shared by the readers. Cheap to clone.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<Vec<Reading>>>);

impl Ledger {
    pub fn readings(&self) -> Vec<Reading> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn add(&self, reading: Reading) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(reading);
    }
}

impl Client {
    /// Starts jobs until virtual time `until`, and returns when their readers have had the end.
    pub(super) async fn use_streams(mut self, until: Duration) {
        self.put_durable(STREAMING).await;
        join_all((0..JOBS).map(|_| self.fork().follow_job(until))).await;
    }

    async fn follow_job(mut self, until: Duration) {
        let left = until.saturating_sub(self.workload.sim.now());
        self.sleep(1 + left.as_millis() as u64 * 2 / 3).await;
        let payload = json!({"id": self.workload.uid().to_string(), "emits": true});
        let submit = WorkCommand::SubmitTasks { tasks: vec![new_task(STREAMING, &payload)] };
        if let Some(Outcome::Work(WorkOutcome::Submitted { ids })) = self.work(submit).await {
            join_all((0..READERS).map(|_| self.fork().read_to_end(ids[0]))).await;
        }
    }

    async fn read_to_end(mut self, job: TaskId) {
        let (mut after, mut changes) = (StreamCursor::default(), Vec::new());
        loop {
            self.sleep(400).await;
            let Some(mut page) = self.page(job, after).await else { continue };
            // A connection may break after any event.
            if page.events.len() > 1 && self.rng.chance(300_000) {
                page.events.truncate(self.rng.between(1, page.events.len() as u64 - 1) as usize);
                page.next = page.events.last().expect("one is left").cursor;
                page.has_ended = false;
            }
            after = page.next;
            changes.extend(page.events.into_iter().map(|event| event.change));
            if page.has_ended {
                return self.workload.record.streams.add(Reading { job, changes });
            }
        }
    }

    /// Tries one node.
    async fn page(&mut self, task: TaskId, after: StreamCursor) -> Option<StreamPage> {
        let doors = &self.workload.doors;
        let page = doors.call(doors.door(doors.any(&mut self.rng))?, PATIENCE, |node| {
            Box::pin(async move {
                let (caller, project) = (Caller::admin(), &project());
                let source = StreamSource::Task { caller, project, task, children: false };
                node.service().read_stream(source, after, WAIT, Freshness::Current).await.ok()
            })
        });
        page.await?
    }

    /// What the handler of a streaming task does; nothing for another payload. Like an SDK in an
    /// outage, it sends items again together with newer ones, and drops some.
    pub(super) async fn handle_streaming(&mut self, id: AttemptId, payload: &Value) -> Option<()> {
        payload.get("emits")?;
        let (AttemptId { task, number: attempt }, mut next) = (id, 0_u64);
        for _ in 0..self.rng.below(6) {
            let offset = match self.rng.below(8) {
                0 => next + 2,
                1..4 => next.saturating_sub(self.rng.between(1, 3)),
                _ => next,
            };
            next = next.max(offset) + self.rng.between(1, 3);
            let value = |index| format!("\"{}.{attempt}.{index}\"", task.0).into();
            let items = (offset..next).map(|at| StreamItem { value: value(at), step: "".into() });
            let append = AppendStream { task, attempt, offset, items: items.collect() };
            // It has no idempotency key or origin, so the command must handle repeats and fence.
            let command = Command::Work(WorkCommand::AppendStream(Box::new(append)));
            self.propose(Request { project: project(), retry: None, origin: None, command })
                .await?;
            self.sleep(400).await;
        }
        Some(())
    }
}

/// The stream of one job, by the rules of the manual.
#[derive(Default)]
struct Model {
    changes: Vec<StreamChange>,
    /// The newest attempt, and how many of its items were stored or missed.
    writer: Option<(TaskId, u32)>,
    count: u64,
}

impl Model {
    fn start(&mut self, task: TaskId, attempt: u32) {
        if self.count > 0 {
            self.changes.push(StreamChange::Restart { keep_steps: Vec::new() });
        }
        (self.writer, self.count) = (Some((task, attempt)), 0);
    }

    fn append(&mut self, append: &AppendStream, findings: &mut Findings) {
        let is_current = self.writer == Some((append.task, append.attempt));
        findings.require(is_current, || format!("a stale attempt wrote {append:?}"));
        findings.count("stream items sent again", append.offset < self.count);
        for (index, item) in (append.offset..).zip(&append.items) {
            if index > self.count {
                self.changes.push(StreamChange::Gap { count: Some(index - self.count) });
            }
            if index >= self.count {
                self.changes.push(StreamChange::Item(item.clone()));
                self.count = index + 1;
            }
        }
    }
}

pub fn check(log: &[Applied], history: &History, readings: &[Reading], findings: &mut Findings) {
    let id_of = |task| history.tasks.get(&task).filter(|it| it.code == STREAMING);
    let id_of = |task| id_of(task).map(|it| super::text(&it.payload, "id"));
    let mut models = BTreeMap::<_, Model>::new();
    for Applied { request, answer, .. } in log {
        let (Command::Work(command), Ok(Outcome::Work(outcome))) = (&request.command, answer)
        else {
            continue;
        };
        match (command, outcome) {
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                for (one, attempt) in assignments.iter().zip(attempts) {
                    if let Some((id, attempt)) = id_of(one.task).zip(*attempt) {
                        models.entry(Some(id)).or_default().start(one.task, attempt);
                    }
                }
            }
            (WorkCommand::AppendStream(append), _) => {
                models.entry(id_of(append.task)).or_default().append(append, findings);
            }
            _ => {}
        }
    }
    for Reading { job, changes } in readings {
        let mut expected = models.get(&id_of(*job)).map_or(Vec::new(), |it| it.changes.clone());
        let mut last = &history.tasks[job];
        while let Some(again) = last.again {
            last = &history.tasks[&again];
        }
        expected.extend(last.ended.map(|(_, end)| StreamChange::End(end)));
        let has = |wanted: fn(&StreamChange) -> bool| expected.iter().any(wanted);
        findings.count("streams restarted", has(|it| matches!(it, StreamChange::Restart { .. })));
        findings.count("streams with a gap", has(|it| matches!(it, StreamChange::Gap { .. })));
        findings.require(*changes == expected, || {
            format!("a reader of {job} got {changes:?} instead of {expected:?}")
        });
    }
}
