//! Uploads with and without `latest`, moves of waiting tasks, and the checker of the revision that
//! each task ran.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_engine::{Fault, read_work};
use bessemer_history::event::Applied;
use bessemer_model::work::{
    CodeRef, CodeSettings, End, NewTask, Program, RevisionPolicy, Scheduling, Upload,
};
use bessemer_model::{CodeName, Command, Millis, Outcome, TaskId, WorkCommand, WorkOutcome};
use bessemer_seam::kv::KvRead;
use serde_json::json;

use super::check::Findings;
use super::history::History;
use super::{Client, RETRIES, RETRY_DELAY, RETRY_DELAY_MAX, new_task, pool, project};

pub(super) const REVISED: &str = "revised";

/// What happened to the code package, in log order.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    Uploaded {
        is_latest: bool,
        moves: bool,
    },
    Moved,
    Submitted(TaskId),
    /// An attempt of `task`, which later got this automatic retry.
    Started {
        task: TaskId,
        retry: Option<TaskId>,
    },
}

impl Client {
    /// Uploads, submits and moves until virtual time `until`.
    pub(super) async fn revise(mut self, until: Duration) {
        let mut exists = false;
        while self.workload.sim.now() < until {
            self.sleep(2_000).await;
            if !std::mem::replace(&mut exists, true) {
                self.put_revised().await;
            }
            let delays = [0, self.rng.below(3_000)];
            let tasks = Vec::from(delays.map(|delay| NewTask {
                delay: Millis(delay),
                ..new_task(REVISED, &json!({"id": self.workload.uid().to_string()}))
            }));
            self.work(WorkCommand::SubmitTasks { tasks }).await;
            self.put_revised().await;
            if self.rng.below(4) == 0 {
                let code = CodeRef::Name(CodeName::new(REVISED));
                self.work(WorkCommand::MoveWaitingTasks { code }).await;
            }
        }
    }

    async fn put_revised(&mut self) {
        let mut settings = Box::new(CodeSettings {
            program: Program { command: REVISED.into(), ..Program::default() },
            scheduling: Scheduling {
                architecture: *self.rng.pick(&super::architectures::ALL),
                revision_policy: (self.rng.below(5) == 0).then_some(RevisionPolicy::Latest),
                retries: Some(RETRIES),
                retry_delay: RETRY_DELAY,
                retry_delay_max: RETRY_DELAY_MAX,
                ..Scheduling::default()
            },
            ..CodeSettings::default()
        });
        let upload =
            Box::new(Upload { moves_waiting: self.rng.below(5) == 0, ..Upload::default() });
        settings.scheduling.defaults.pool = Some(pool());
        let name = CodeName::new(REVISED);
        self.work(WorkCommand::PutCode { name, settings, upload }).await;
    }
}

pub(super) fn steps(log: &[Applied], history: &History) -> Vec<Step> {
    let (mut steps, mut keys) = (Vec::new(), BTreeSet::new());
    let own = |id: &TaskId| history.tasks.get(id).filter(|task| task.code == REVISED);
    for Applied { request, answer, .. } in log {
        let (Command::Work(command), Ok(Outcome::Work(outcome))) = (&request.command, answer)
        else {
            continue;
        };
        // A repeated idempotency key repeats the outcome, and changes nothing.
        let is_new =
            request.project == project() && keys.insert(request.retry.as_ref().map(|it| &it.key));
        match (command, outcome) {
            (WorkCommand::PutCode { name, settings, upload }, _)
                if is_new && name.as_str() == REVISED =>
            {
                let (is_latest, moves) = (settings.scheduling.runs_latest(), upload.moves_waiting);
                steps.push(Step::Uploaded { is_latest, moves });
            }
            (WorkCommand::MoveWaitingTasks { code }, _)
                if is_new && code.to_string() == REVISED =>
            {
                steps.push(Step::Moved);
            }
            (_, WorkOutcome::Submitted { ids }) if is_new => {
                steps.extend(ids.iter().filter_map(|id| own(id).map(|_| Step::Submitted(*id))));
            }
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                steps.extend(assignments.iter().zip(attempts).filter_map(|(one, attempt)| {
                    Some(Step::Started {
                        task: one.task,
                        retry: attempt.and(own(&one.task))?.again,
                    })
                }));
            }
            _ => {}
        }
    }
    steps
}

/// The revision of each task that ran to its end.
pub(super) fn ran(history: &History, rows: &dyn KvRead) -> Result<BTreeMap<TaskId, u32>, Fault> {
    let mut ran = BTreeMap::new();
    for (id, task) in &history.tasks {
        if task.code == REVISED && task.ended.is_some_and(|(_, end)| end != End::Cancelled) {
            ran.extend(read_work::task(rows, &project(), *id)?.map(|view| (*id, view.revision)));
        }
    }
    Ok(ran)
}

/// Compares `ran` with a model in which a move rewrites every task.
pub fn check(steps: &[Step], ran: &BTreeMap<TaskId, u32>, findings: &mut Findings) {
    let (mut newest, mut was_latest) = (0, false);
    // Each task's first revision, and that of its next attempt.
    let mut tasks = BTreeMap::<TaskId, (u32, u32)>::new();
    let mut expected = BTreeMap::new();
    for step in steps {
        let mut is_move = false;
        match *step {
            Step::Uploaded { is_latest, moves } => {
                is_move = moves || is_latest || was_latest;
                (newest, was_latest) = (newest + 1, is_latest);
            }
            Step::Moved => is_move = true,
            Step::Submitted(task) => tasks.extend([(task, (newest, newest))]),
            Step::Started { task, retry } => {
                let (first, next) = tasks.get(&task).copied().unwrap_or_default();
                expected.insert(task, next);
                tasks.extend(retry.map(|retry| (retry, (next, next))));
                findings.count("tasks started after a move", first < next);
                findings.count("tasks started on an older revision", next < newest);
            }
        }
        if is_move {
            tasks.values_mut().for_each(|(_, next)| *next = newest);
        }
    }
    for (task, revision) in ran {
        let expected = expected.get(task);
        findings.require(expected == Some(revision), || {
            format!("task {task} ran revision {revision} instead of {expected:?}")
        });
    }
}
