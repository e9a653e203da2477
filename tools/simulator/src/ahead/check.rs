//! Checks what the workers did against the log. It reads no counter of the engine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_engine::read_work;
use bessemer_history::event::Applied;
use bessemer_model::work::ahead::AHEAD_WAIT_MAX;
use bessemer_model::work::{End, Event, NewTask, Priority, Report, TaskState};
use bessemer_model::{Command, Millis, Outcome, TaskId, WorkCommand, WorkOutcome};
use bessemer_seam::kv::KvRead;

use super::ledger::{Observed, Run, Sighting};
use super::{PLAIN, SINGLE, WORKERS, project, worker_index};
use crate::flow::check::Findings;

/// For the time that polls take, and for the drift of a worker's clock.
pub(super) const SLACK: Duration = Duration::from_micros(500);
/// After this, a waiting task competes with a higher priority.
const PROMOTED_AFTER: Millis = Millis::from_secs(300);

/// Checks the log of the project's Raft group, its final `rows`, and what the workers saw.
pub(crate) fn findings(log: &[Applied], rows: &dyn KvRead, observed: &Observed) -> Findings {
    let mut replay = Replay::default();
    let (mut keys, own) = (BTreeSet::new(), project());
    for applied @ Applied { request, answer, .. } in log {
        let Command::Work(command) = &request.command else { continue };
        // A repeated idempotency key repeats the outcome, and changes nothing.
        let is_new = request.retry.as_ref().is_none_or(|retry| keys.insert(&retry.key));
        match answer {
            Ok(outcome) if is_new => replay.apply(applied, command, outcome),
            Err(why) if request.project == own => {
                let is_late = matches!(command, WorkCommand::CancelTask { .. });
                replay.findings.require(is_late, || format!("{command:?} was rejected: {why}"));
            }
            _ => {}
        }
    }
    replay.check_ends(rows);
    let Replay { tasks, assignments, mut findings, .. } = replay;
    for Sighting { held, .. } in
        observed.sightings.iter().filter(|it| it.held.terms.ahead.is_some())
    {
        let NewTask { code, options, .. } = tasks[&held.task].new;
        let is_eligible = [SINGLE, PLAIN].contains(&code.as_str()) && options.unique.is_none();
        findings.require(is_eligible, || format!("{} of {code} was assigned ahead", held.task));
    }
    check_workers(observed, &mut findings);
    check_single_place(&assignments, observed, &mut findings);
    findings
}

struct Task<'a> {
    new: &'a NewTask,
    submitted_at: Millis,
    is_cancelled: bool,
    /// Its assignments without those that were returned.
    attempts: u32,
    /// The index of its newest assignment, until that is returned.
    assignment: Option<usize>,
}

/// An assignment in the log.
#[derive(Clone, Copy, Debug)]
pub struct Assigned {
    pub task: TaskId,
    pub attempt: u32,
    /// Its index in `WORKERS`.
    pub worker: usize,
    /// If it was returned: how many assignments there had been by then.
    pub returned_after: Option<usize>,
}

#[derive(Default)]
struct Replay<'a> {
    tasks: BTreeMap<TaskId, Task<'a>>,
    assignments: Vec<Assigned>,
    /// The tasks of `SINGLE` that wait for their first attempt, each with the number of assignments
    /// that there had been when it began to.
    waiting: BTreeMap<TaskId, usize>,
    /// By priority, the key and the index of the newest assignment of `SINGLE`.
    turns: BTreeMap<Priority, (&'a str, usize)>,
    /// The index of the newest assignment of another function.
    foreign: Option<usize>,
    /// The accepted returns, by worker and `Ahead::number`.
    returns: BTreeSet<(usize, TaskId, u64)>,
    findings: Findings,
}

impl<'a> Replay<'a> {
    fn apply(&mut self, applied: &Applied, command: &'a WorkCommand, outcome: &Outcome) {
        match (command, outcome) {
            (
                WorkCommand::SubmitTasks { tasks },
                Outcome::Work(
                    WorkOutcome::Submitted { ids } | WorkOutcome::Deduplicated { ids, .. },
                ),
            ) if applied.request.project == project() => {
                for (id, new) in ids.iter().zip(tasks) {
                    let submitted_at = applied.log_time;
                    let task = Task {
                        new,
                        submitted_at,
                        is_cancelled: false,
                        attempts: 0,
                        assignment: None,
                    };
                    self.tasks.insert(*id, task);
                    self.enqueue(*id);
                }
            }
            (WorkCommand::CancelTask { task }, _) => {
                self.tasks.entry(*task).and_modify(|it| it.is_cancelled = true);
                self.waiting.remove(task);
            }
            (
                WorkCommand::AssignTasks { assignments },
                Outcome::Work(WorkOutcome::Assigned { attempts }),
            ) => {
                for (one, attempt) in assignments.iter().zip(attempts) {
                    let Some((worker, attempt)) = worker_index(&one.runner).zip(*attempt) else {
                        continue;
                    };
                    // The placer may act on an older state. Only refill assigns ahead.
                    if applied.lane.is_none() && self.waiting.contains_key(&one.task) {
                        self.check_order(one.task, applied.log_time);
                    }
                    self.assign(Assigned { task: one.task, attempt, worker, returned_after: None });
                }
            }
            (
                WorkCommand::ReportAttempts { reports },
                Outcome::Work(WorkOutcome::Reported { accepted }),
            ) => {
                for (report, is_accepted) in reports.iter().zip(accepted) {
                    if let Event::Unstarted(number) = report.event {
                        self.give_back(report, number, *is_accepted);
                    }
                }
            }
            _ => {}
        }
    }

    fn enqueue(&mut self, id: TaskId) {
        let task = &self.tasks[&id];
        if task.new.code.as_str() == SINGLE && !task.is_cancelled {
            self.waiting.insert(id, self.assignments.len());
        }
    }

    /// No waiting task has a higher priority, is older within the same key, or has its turn first.
    fn check_order(&mut self, id: TaskId, now: Millis) {
        let NewTask { priority, options, .. } = self.tasks[&id].new;
        let turn = priority.and_then(|priority| self.turns.get(&priority));
        let own_turn = turn.filter(|(key, _)| **key == *options.key).map(|(_, index)| *index);
        // A clock fault can make log time jump.
        if self.waiting.keys().any(|it| self.tasks[it].submitted_at.after(PROMOTED_AFTER) <= now) {
            return;
        }
        let passed = self.waiting.iter().find(|(other, since)| {
            let new = self.tasks[*other].new;
            let is_next = match new.options.key == options.key {
                true => **other < id,
                false => own_turn.is_some_and(|index| {
                    // Tasks without a key alternate with the keys of all functions together, so a
                    // start of another function can take the place of either side.
                    let has_keys = !new.options.key.is_empty() && !options.key.is_empty();
                    **since <= index && (has_keys || self.foreign < Some(index))
                }),
            };
            new.priority > *priority || new.priority == *priority && is_next
        });
        let describe = |id: &TaskId| {
            let NewTask { priority, options, .. } = self.tasks[id].new;
            format!("{id} ({priority:?}, key {:?})", options.key)
        };
        self.findings.violations.extend(
            passed.map(|(other, _)| format!("{} passed {}", describe(&id), describe(other))),
        );
    }

    fn assign(&mut self, assigned @ Assigned { task: id, attempt, .. }: Assigned) {
        let task = self.tasks.get_mut(&id).expect("its workers get only the project's tasks");
        let index = self.assignments.len();
        (task.attempts, task.assignment) = (task.attempts + 1, Some(index));
        self.findings.require(!task.is_cancelled, || format!("{id} was assigned after its cancel"));
        self.findings.require(attempt == task.attempts, || {
            format!("{id} got attempt {attempt} instead of {}", task.attempts)
        });
        let new = task.new;
        if let (SINGLE, Some(priority)) = (new.code.as_str(), new.priority) {
            self.turns.insert(priority, (&new.options.key, index));
        }
        if new.code.as_str() != SINGLE {
            self.foreign = Some(index);
        }
        self.waiting.remove(&id);
        self.assignments.push(assigned);
    }

    fn give_back(&mut self, report: &Report, number: u64, is_accepted: bool) {
        let (id, count) = (report.task, self.assignments.len());
        let Some((worker, task)) = worker_index(&report.runner).zip(self.tasks.get_mut(&id)) else {
            return;
        };
        let current = task.assignment.map(|index| &mut self.assignments[index]);
        let current = current.filter(|it| (it.worker, it.attempt) == (worker, report.attempt));
        if self.returns.contains(&(worker, id, number)) {
            self.findings.count("returns repeated after a new assignment", current.is_some());
            self.findings.require(!is_accepted, || format!("a return of {id} was accepted twice"));
        }
        if !is_accepted {
            return;
        }
        self.findings.count("tasks returned", true);
        self.findings.require(current.is_some(), || format!("{report:?} is of no assignment"));
        if let Some(current) = current {
            current.returned_after = Some(count);
            (task.attempts, task.assignment) = (task.attempts - 1, None);
            self.returns.insert((worker, id, number));
            self.enqueue(id);
        }
    }

    /// Every task has ended, and lists no returned attempt. Its function has no retries, so it has
    /// completed unless it was cancelled or lost.
    fn check_ends(&mut self, rows: &dyn KvRead) {
        for (id, task) in &self.tasks {
            let view = read_work::task(rows, &project(), *id);
            let holds = view.as_ref().ok().and_then(Option::as_ref).is_some_and(|view| {
                let is_explained = match view.state {
                    TaskState::Ended(End::Complete) => true,
                    TaskState::Ended(End::Cancelled) => task.is_cancelled,
                    TaskState::Ended(End::Error) => view.attempts.last().is_some_and(|it| it.lost),
                    _ => false,
                };
                is_explained
                    && view.attempts.len() == task.attempts as usize
                    && view.again.is_none()
            });
            self.findings.require(holds, || {
                format!("{id} had {} attempts, and is at last {view:?}", task.attempts)
            });
        }
    }
}

/// The rules that each worker keeps by itself, and that no task runs twice.
pub fn check_workers(observed: &Observed, findings: &mut Findings) {
    let (mut started, mut running) = (BTreeSet::new(), Vec::<&Run>::new());
    for run in &observed.runs {
        let sighting @ Sighting { boot, held, .. } = &observed.sightings[run.sighting];
        let (id, shape) = (held.task, WORKERS[observed.boots[*boot].worker]);
        findings.require(started.insert((id, held.attempt)), || format!("{held:?} started twice"));
        findings.require(!sighting.is_cancelled, || format!("{id} started after its cancel"));
        findings.require(sighting.returned_at.is_none(), || format!("{id} ran and was returned"));

        running.retain(|other| other.time.end > run.time.start);
        let others = || running.iter().map(|other| &observed.sightings[other.sighting]);
        let overlaps = others().any(|other| other.held.task == id);
        findings.require(!overlaps, || format!("two attempts of {id} overlap"));
        let neighbors = others().filter(|other| other.boot == *boot).map(|other| other.held.slot);
        let lanes = Vec::from_iter(neighbors.chain([held.slot]));
        let in_lane = |lane| lanes.iter().filter(|other| **other == lane).count();
        let processes = in_lane(None) + BTreeSet::from_iter(lanes.iter().flatten()).len();
        let fits = processes <= shape.processes as usize
            && (held.slot.is_none() || in_lane(held.slot) <= shape.threads as usize);
        findings.require(fits, || format!("{id} overfills {}: {lanes:?}", shape.name));
        running.push(run);

        if held.terms.ahead.is_some() {
            findings.count("tasks started after waiting on a worker", true);
            let is_punctual = sighting.ready_at <= deadline(sighting);
            findings.require(is_punctual, || format!("it started late: {sighting:?}"));
            // One that had its turn before may have been waiting for its job.
            let is_late = observed.boots[*boot].drained_at.is_some_and(|at| {
                let at = Some(at + SLACK);
                sighting.taken_at > at || sighting.fetched_at < at && sighting.turn_at > at
            });
            findings.require(!is_late, || format!("it started during a drain: {sighting:?}"));
        }
    }
    for sighting in observed.sightings.iter().filter(|it| it.held.terms.ahead.is_some()) {
        let Sighting { boot, is_cancelled, returned_at, .. } = *sighting;
        findings.count("tasks assigned ahead", true);
        findings.count("tasks cancelled while they waited on a worker", is_cancelled);
        let drained_at = observed.boots[boot].drained_at;
        findings
            .count("tasks returned by a drain", drained_at.is_some() && drained_at < returned_at);
        let is_punctual = returned_at <= deadline(sighting);
        findings.require(is_punctual, || format!("it was returned late: {sighting:?}"));
    }
}

/// The end of an assignment's wait. Only a worker that cannot fetch the job may take longer.
fn deadline(sighting: &Sighting) -> Option<Duration> {
    let wait_max = Duration::from_millis(AHEAD_WAIT_MAX.0);
    sighting.taken_at.map(|at| at + wait_max).max(sighting.fetched_at).map(|at| at + SLACK)
}

/// The worker with one place starts tasks in the order of their assignments, and starts none that
/// was assigned while an earlier one was on its way back.
pub fn check_single_place(assignments: &[Assigned], observed: &Observed, findings: &mut Findings) {
    let own = || assignments.iter().enumerate().filter(|(_, it)| it.worker == 0);
    let kept = own().filter(|(_, it)| it.returned_after.is_none());
    let indexes = BTreeMap::from_iter(kept.map(|(index, it)| ((it.task, it.attempt), index)));
    let mut previous = None;
    for run in &observed.runs {
        let Sighting { boot, held, .. } = &observed.sightings[run.sighting];
        if observed.boots[*boot].worker != 0 {
            continue;
        }
        let (id, index) = (held.task, indexes.get(&(held.task, held.attempt)).copied());
        findings.require(previous < index, || format!("{id} started out of its order"));
        previous = index;
        let passed = own().find(|(at, it)| Some(*at) < index && index < it.returned_after);
        findings.require(passed.is_none(), || format!("{id} overtook {passed:?}"));
    }
}
