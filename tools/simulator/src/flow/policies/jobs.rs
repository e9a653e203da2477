//! A function with retries and the default retention, whose failed jobs are retried by hand, and
//! the checker that the history keeps each job as a whole.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_engine::Fault;
use bessemer_engine::read_work::TaskView;
use bessemer_model::limits::{HISTORY_AGE, HISTORY_FAILURE_AGE};
use bessemer_model::work::{CodeSettings, End, TaskState};
use bessemer_model::{CodeName, Millis, ProjectId, TaskId, WorkCommand};
use bessemer_seam::kv::KvRead;
use bessemer_seam::kv_memory::MemoryKv;
use serde_json::json;

use super::super::check::Findings;
use super::super::{Client, new_task, pool};
use super::{kept, project};
use crate::retention::pass_time;

pub(super) const FUNCTION: &str = "invoice";

fn tries(rows: &dyn KvRead, project: &ProjectId) -> Result<Vec<TaskView>, Fault> {
    Ok(kept(rows, project)?.into_iter().filter(|it| it.code_name.as_str() == FUNCTION).collect())
}

fn has_failed(task: &TaskView) -> bool {
    matches!(task.state, TaskState::Ended(End::Error | End::TimedOut))
}

impl Client {
    pub(super) async fn declare_jobs(&mut self) {
        let mut settings = Box::<CodeSettings>::default();
        settings.program.command = FUNCTION.into();
        (settings.scheduling.retries, settings.scheduling.defaults.pool) = (Some(1), Some(pool()));
        let (name, upload) = (CodeName::new(FUNCTION), Box::default());
        self.work_there(WorkCommand::PutCode { name, settings, upload }).await;
    }

    /// Submits jobs, and sometimes retries one that has failed for good.
    pub(super) async fn run_jobs(&mut self) {
        let task = |id: u64| new_task(FUNCTION, &json!({"id": id.to_string()}));
        let tasks = Vec::from_iter((0..2).map(|_| task(self.workload.uid())));
        self.work_there(WorkCommand::SubmitTasks { tasks }).await;
        let own = project(self.workload.groups());
        let found = self.read(true, move |rows| tries(rows, &own)).await.unwrap_or_default();
        let failed = found.iter().find(|task| has_failed(task) && task.again.is_none());
        if let Some(task) = failed.map(|task| task.id).filter(|_| self.rng.chance(200_000)) {
            let (delay, pool, keeps_due, fresh) = (Millis::ZERO, None, false, false);
            self.work_there(WorkCommand::RetryTask {
                task,
                delay,
                pool,
                keeps_due,
                fresh,
                payload: None,
            })
            .await;
        }
    }
}

/// After 7 days, exactly the jobs whose last try has failed are left, with all their tries. They
/// are still there after 89 days, and gone after 90.
pub(super) fn check(
    rows: &MemoryKv,
    (group, own): (usize, &ProjectId),
    findings: &mut Findings,
) -> Result<(), Fault> {
    let (rows, mut jobs) = (MemoryKv::load(rows.dump()), BTreeMap::<TaskId, Vec<TaskView>>::new());
    for task in tries(&rows, own)? {
        jobs.entry(task.original.unwrap_or(task.id)).or_default().push(task);
    }
    let mut expected = BTreeSet::new();
    for job in jobs.values() {
        let is_failure = job.iter().max_by_key(|task| task.id).is_some_and(has_failed);
        expected.extend(job.iter().map(|task| task.id).filter(|_| is_failure));
        findings.count("failed tries deleted with their success", !is_failure && job.len() > 1);
    }
    let day = Millis::from_secs(86_400);
    let until_last_day = Millis(HISTORY_FAILURE_AGE.0 - HISTORY_AGE.0 - day.0);
    for (time, expected) in
        [(HISTORY_AGE, &expected), (until_last_day, &expected), (day, &[].into())]
    {
        pass_time(&rows, group, time);
        let left = BTreeSet::from_iter(tries(&rows, own)?.into_iter().map(|task| task.id));
        findings
            .require(left == *expected, || format!("{left:?} are kept instead of {expected:?}"));
    }
    Ok(())
}
