//! Checks that the highest number wins, that nothing of a superseded job survives, and that each job
//! that has not completed has exactly one hook.
//!
//! The log alone decides which job was superseded when. A task's job comes from its payload.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_engine::Fault;
use bessemer_engine::read_work::{self, TaskView};
use bessemer_history::event::Applied;
use bessemer_model::work::{Cause, End, Event, TaskState};
use bessemer_model::{Command, Millis, Outcome, ProjectId, TaskId, WorkCommand, WorkOutcome};
use bessemer_seam::kv::KvRead;

use super::{JOB, ON_CANCEL, ON_FAILURE, PART, PREFIX, SYNC, all_tasks, job_of};
use crate::flow::check::Findings;
use crate::flow::history::json;

/// A timer cancels the descendants this long after the job.
const DESCENDANTS_WITHIN: Millis = Millis(10);
const NEVER: Millis = Millis(u64::MAX);

/// A document and a number.
type Job = (String, u64);

#[derive(Default)]
struct Model<'a> {
    project: Option<&'a ProjectId>,
    /// The highest number of each document, with its task.
    newest: BTreeMap<String, (u64, TaskId)>,
    superseded_at: BTreeMap<Job, Millis>,
    /// The jobs that were submitted after a higher number, each with that time.
    late: BTreeMap<TaskId, Millis>,
    /// The tasks whose runner has reported arguments that do not fit.
    unfit: BTreeSet<TaskId>,
    /// The tasks that rows of an outbox have created.
    of_rows: BTreeSet<TaskId>,
}

impl<'a> Model<'a> {
    fn of(log: &'a [Applied], findings: &mut Findings) -> Model<'a> {
        let (mut model, mut keys) = (Model::default(), BTreeSet::new());
        for Applied { log_time, request, answer, .. } in log {
            let (Command::Work(command), Ok(Outcome::Work(outcome))) = (&request.command, answer)
            else {
                continue;
            };
            // A repeated idempotency key repeats the outcome, and changes nothing.
            let is_new = request.project.as_str().starts_with(PREFIX)
                && keys.insert(request.retry.as_ref().map(|retry| &retry.key));
            if request.origin.as_ref().is_some_and(|origin| origin.outbox.is_some()) {
                match outcome {
                    WorkOutcome::Submitted { ids } => model.of_rows.extend(ids),
                    WorkOutcome::TaskGroup(group) => model.of_rows.extend(&group.tasks),
                    _ => {}
                }
            }
            match (command, outcome) {
                (WorkCommand::SubmitTasks { tasks }, _)
                    if is_new && tasks[0].code.as_str() == JOB =>
                {
                    model.project = Some(&request.project);
                    let job = job_of(&json(&tasks[0].payload)).expect("it names its job");
                    model.submit(*log_time, job, outcome, findings);
                }
                (WorkCommand::ReportAttempts { reports }, WorkOutcome::Reported { accepted }) => {
                    for (report, _) in reports.iter().zip(accepted).filter(|(_, yes)| **yes) {
                        if matches!(&report.event, Event::Ended(it) if it.cause == Some(Cause::Unfit))
                        {
                            model.unfit.insert(report.task);
                        }
                    }
                }
                _ => {}
            }
        }
        model
    }

    fn submit(&mut self, at: Millis, job: Job, outcome: &WorkOutcome, findings: &mut Findings) {
        let (document, number) = job;
        let newest = self.newest.get(&document).copied();
        match (outcome, newest.filter(|(highest, _)| *highest >= number)) {
            (WorkOutcome::Deduplicated { ids, .. }, Some(same)) if same == (number, ids[0]) => {}
            (WorkOutcome::Submitted { ids }, Some((highest, _))) if highest > number => {
                self.late.insert(ids[0], at);
            }
            (WorkOutcome::Submitted { ids }, None) => {
                self.superseded_at.extend(newest.map(|(old, _)| ((document.clone(), old), at)));
                self.newest.insert(document, (number, ids[0]));
            }
            _ => findings.violations.push(format!(
                "number {number} of {document} got {outcome:?}, and the newest was {newest:?}"
            )),
        }
    }

    /// Events of the same millisecond may have either order.
    fn check_task(&self, task: &TaskView, job: &Job, findings: &mut Findings) {
        let (id, is_job) = (task.id, task.code_name.as_str() == JOB);
        let at = self.late.get(&id).or(self.superseded_at.get(job)).copied();
        let deadline =
            at.map_or(NEVER, |at| if is_job { at } else { at.after(DESCENDANTS_WITHIN) });
        let ended_at = task.ended_at.unwrap_or(NEVER);
        let is_cancelled = task.state == TaskState::Ended(End::Cancelled) && task.is_superseded;
        let starts = task.attempts.iter().map(|attempt| attempt.assigned_at);
        // A row can be sent after its writer's end. Its task must then end as it is created.
        let is_late_row = self.of_rows.contains(&id) && ended_at == task.created_at && is_cancelled;
        findings.count("late outbox rows superseded", is_late_row);
        let creation = (!is_late_row).then_some(task.created_at);
        let has_survived = starts.chain(creation).any(|start| start > deadline)
            || (ended_at > deadline && !is_cancelled);
        findings.require(!has_survived, || format!("{id} outlived the end of {job:?}: {task:?}"));
        let may_be_superseded = is_cancelled && at.is_some_and(|at| at <= ended_at);
        findings.require(may_be_superseded || !task.is_superseded, || {
            format!("{id} of {job:?} is superseded, and should not be: {task:?}")
        });
        let has_failed_as_unfit = task.cause == Some(Cause::Unfit);
        findings.require(!has_failed_as_unfit, || format!("{id} failed instead of waiting"));
        if self.late.contains_key(&id) {
            findings.count("late jobs superseded", true);
            let has_lost = is_cancelled && task.attempts.is_empty() && task.ended_at == at;
            findings.require(has_lost, || format!("{id} came late, and went on: {task:?}"));
        }

        let was_suspended = task.attempts.last().is_some_and(|attempt| attempt.suspended);
        findings.count("suspended jobs superseded", is_job && is_cancelled && was_suspended);
        findings.count("running jobs superseded", is_job && is_cancelled && ended_at > deadline);
        findings.count("descendants superseded", !is_job && is_cancelled);
        findings.count("unfit jobs run again", self.unfit.contains(&id) && task.attempts.len() > 1);
    }
}

/// A job starts only after the older ones of its document have stopped.
fn check_order(jobs: &[(&TaskView, Job)], findings: &mut Findings) {
    for (task, (document, number)) in jobs {
        let Some(start) = task.attempts.first().map(|it| it.assigned_at) else { continue };
        for (old, _) in jobs.iter().filter(|(_, job)| job.0 == *document && job.1 < *number) {
            let has_stopped = old.ended_at.is_some_and(|at| at <= start);
            findings.require(has_stopped, || format!("{} ran beside {}", task.id, old.id));
        }
    }
}

/// The schedule's runs and the submits with its unique value never overlap.
fn check_syncs(all: &[TaskView], findings: &mut Findings) {
    let newest_first = Vec::from_iter(all.iter().filter(|task| task.code_name.as_str() == SYNC));
    for pair in newest_first.windows(2) {
        let has_ended = pair[1].ended_at.is_some_and(|at| at <= pair[0].created_at);
        findings.require(has_ended, || format!("{} overlaps {}", pair[0].id, pair[1].id));
        findings.count("unique runs of a schedule", pair[0].schedule.is_some());
    }
}

fn check_hooks(task: &TaskView, all: &[TaskView], findings: &mut Findings) {
    let hooks = all.iter().filter(|hook| hook.parent == Some(task.id) && hook.retry == 0);
    let names = Vec::from_iter(hooks.map(|hook| hook.code_name.as_str()));
    let expected = match task.state {
        _ if task.again.is_some() => None,
        TaskState::Ended(End::Cancelled) => Some(ON_CANCEL),
        TaskState::Ended(End::Error | End::TimedOut) => Some(ON_FAILURE),
        _ => None,
    };
    findings.count("hooks of cancelled jobs", expected == Some(ON_CANCEL));
    findings.count("hooks of failed jobs", expected == Some(ON_FAILURE));
    findings.require(names == expected.as_slice(), || {
        format!("{} has the hooks {names:?} instead of {expected:?}", task.id)
    });
}

pub(crate) fn check(
    log: &[Applied],
    rows: &dyn KvRead,
    findings: &mut Findings,
) -> Result<(), Fault> {
    let model = Model::of(log, findings);
    let Some(project) = model.project else { return Ok(()) };
    let (all, mut jobs) = (all_tasks(rows, project)?, Vec::new());
    for task in &all {
        findings.require(task.ended_at.is_some(), || format!("{} never ended", task.id));
        if ![JOB, PART].contains(&task.code_name.as_str()) {
            findings.require(!task.is_superseded, || format!("the hook {} was cancelled", task.id));
            continue;
        }
        let payload = json(&read_work::payload(rows, task.id)?.unwrap_or_default());
        let job = job_of(&payload).expect("it names its job");
        model.check_task(task, &job, findings);
        check_hooks(task, &all, findings);
        let has_competed = task.code_name.as_str() == JOB && !model.late.contains_key(&task.id);
        jobs.extend(has_competed.then_some((task, job)));
    }
    check_order(&jobs, findings);
    check_syncs(&all, findings);
    Ok(())
}
