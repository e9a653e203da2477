//! The checker's input: events from the log, and the tasks that exist at the end.
//!
//! No counter of the engine is read. A task's key, unique value and group come from its payload.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_engine::Fault;
use bessemer_engine::read_task_groups::{self, MemberQuery};
use bessemer_engine::read_work::{self, Page};
use bessemer_history::event::Applied;
use bessemer_model::work::step::{Step, StepCommand};
use bessemer_model::work::task_group::{GroupRef, TaskGroupCommand};
use bessemer_model::work::{
    self, Cause, End, LimitsPatch, MessageTask, NewTask, RetryHint, TaskState,
};
use bessemer_model::{
    Command, Millis, Outcome, Rejection, RunnerId, TaskId, WorkCommand, WorkOutcome,
};
use bessemer_seam::kv::KvRead;
use serde_json::Value;

use super::group_retries::{self, Retry};
use super::steps::{self, AWAITED, DURABLE};
use super::{project, text};

#[derive(Clone, Debug, Default)]
pub struct History {
    /// In log order, with log time.
    pub events: Vec<(Millis, Event)>,
    pub tasks: BTreeMap<TaskId, Task>,
    pub groups: BTreeMap<String, Group>,
    /// From the log: the groups that were retried.
    pub retried_groups: BTreeSet<String>,
    /// Their retries by name, which are not in `groups`.
    pub retries: BTreeMap<String, Retry>,
    /// The final journal of each run, by its last try.
    pub journals: BTreeMap<TaskId, Vec<Step>>,
    /// Rows and reservations that outlasted the work.
    pub leftovers: Vec<String>,
}

#[derive(Clone, Debug)]
pub enum Event {
    Limits {
        code: String,
        patch: LimitsPatch,
    },
    Started {
        task: TaskId,
        runner: RunnerId,
    },
    /// The runner reported the attempt's end, or returned it.
    Stopped {
        task: TaskId,
    },
    /// An attempt has failed for a cause that must not end its task.
    Interrupted {
        task: TaskId,
        cause: Cause,
    },
    RunnerLost {
        runner: RunnerId,
    },
    /// The submission of a unique task was answered with `task`.
    Unique {
        task: TaskId,
        payload: Value,
        replace: bool,
        existed: bool,
    },
    Cancelled {
        task: TaskId,
    },
    /// A user retried `task` without its journal.
    Fresh {
        task: TaskId,
    },
    /// A user retried `task` with its journal.
    Retried {
        task: TaskId,
    },
    Step {
        command: StepCommand,
        response: Result<Step, Rejection>,
    },
    /// No request of the workload should get this rejection.
    Rejected(Rejection),
}

#[derive(Clone, Debug, Default)]
pub struct Task {
    pub code: String,
    pub payload: Value,
    pub created_at: Millis,
    pub delay: Millis,
    pub ended: Option<(Millis, End)>,
    /// Number of earlier tries.
    pub retry: u32,
    pub again: Option<TaskId>,
    pub has_expired: bool,
    /// From the log: what its worker reported.
    pub hint: Option<RetryHint>,
    /// A user created it by a retry, or it belongs to the retry of a group.
    pub is_manual: bool,
    /// From the log: a user cancelled it.
    pub is_cancelled: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Group {
    /// The distinct payloads that were added, in log order.
    pub members: Vec<Value>,
    pub sealed_at: Option<Millis>,
    pub callback_on_success: bool,
    pub is_cancelled: bool,
    /// What a callback reads: each member's result, or null.
    pub results: Vec<Value>,
}

#[derive(Default)]
pub(super) struct Runner {
    boot: u64,
    joins: u64,
}

pub(super) fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_default()
}

impl History {
    pub(super) fn of(log: &[Applied], rows: &dyn KvRead) -> Result<History, Fault> {
        let retries = group_retries::read(rows)?;
        let mut history =
            History { tasks: read_tasks(rows, &retries)?, retries, ..History::default() };
        let (mut keys, mut runners, own) = (BTreeSet::new(), BTreeMap::new(), project());
        for Applied { log_time, request, answer, .. } in log {
            let is_own = request.project == own;
            let events = match (&request.command, answer) {
                (Command::Work(WorkCommand::Step(command)), _) if is_own => {
                    let response = match answer.clone() {
                        Ok(Outcome::Work(WorkOutcome::Step { step, .. })) => Ok(*step),
                        Ok(other) => unreachable!("{command:?} has the outcome {other:?}"),
                        Err(rejection) => Err(rejection),
                    };
                    vec![Event::Step { command: (**command).clone(), response }]
                }
                // `streams.rs` checks these.
                (Command::Work(WorkCommand::AppendStream(_)), _) => continue,
                (_, Err(rejection)) if is_own && !is_expected(rejection) => {
                    vec![Event::Rejected(rejection.clone())]
                }
                // A repeated idempotency key repeats the outcome, and changes nothing.
                (Command::Work(command), Ok(outcome)) if is_own => {
                    if !keys.insert(request.retry.as_ref().map(|retry| &retry.key)) {
                        continue;
                    }
                    history.add_request(*log_time, command, outcome).into_iter().collect()
                }
                (Command::Work(command), Ok(outcome)) => {
                    let lost = lost_runner(&mut runners, command, outcome);
                    history.add_attempts(command, outcome).into_iter().chain(lost).collect()
                }
                _ => continue,
            };
            history.events.extend(events.into_iter().map(|event| (*log_time, event)));
        }
        history.journals = read_journals(rows, &history.tasks)?;
        history.groups.retain(|name, _| !name.starts_with(AWAITED));
        for (name, group) in &mut history.groups {
            group.results = read_results(rows, name)?;
        }
        Ok(history)
    }

    fn add_request(&mut self, at: Millis, command: &WorkCommand, told: &Outcome) -> Option<Event> {
        let submitted = match told {
            Outcome::Work(WorkOutcome::Submitted { ids }) => Some((ids[0], false)),
            Outcome::Work(WorkOutcome::Deduplicated { ids, existed }) => Some((ids[0], existed[0])),
            _ => None,
        };
        match command {
            WorkCommand::SetCodeLimits { code, patch, .. } => {
                return Some(Event::Limits { code: code.to_string(), patch: *patch });
            }
            WorkCommand::SubmitTasks { tasks } => {
                let (NewTask { payload, options, .. }, (task, existed)) = (&tasks[0], submitted?);
                let replace = options.unique.as_ref()?.replace;
                return Some(Event::Unique { task, payload: json(payload), replace, existed });
            }
            WorkCommand::CancelTask { task } => {
                self.tasks.get_mut(task)?.is_cancelled = true;
                return Some(Event::Cancelled { task: *task });
            }
            WorkCommand::RetryTask { task, fresh, .. } => {
                self.tasks.get_mut(&submitted?.0)?.is_manual = true;
                let task = *task;
                return Some(if *fresh { Event::Fresh { task } } else { Event::Retried { task } });
            }
            WorkCommand::TaskGroup(command) => self.add_to_group(at, command),
            _ => {}
        }
        None
    }

    fn add_to_group(&mut self, at: Millis, command: &TaskGroupCommand) {
        let (name, seal) = match command {
            TaskGroupCommand::Create { group, seal, .. } => (&group.name, *seal),
            TaskGroupCommand::Add { group, seal, .. } => (&group.name, *seal),
            TaskGroupCommand::Retry { group } => {
                self.retried_groups.insert(group.name.to_string());
                return;
            }
            TaskGroupCommand::Cancel { group } | TaskGroupCommand::Delete { group } => {
                (&group.name, false)
            }
        };
        let group = self.groups.entry(name.to_string()).or_default();
        group.sealed_at = group.sealed_at.or(seal.then_some(at));
        group.callback_on_success |= command.has_condition();
        group.is_cancelled |= matches!(command, TaskGroupCommand::Cancel { .. });
        for payload in command.members().iter().map(|member| json(&member.task.payload)) {
            if !group.members.contains(&payload) {
                group.members.push(payload);
            }
        }
    }

    fn add_attempts(&mut self, command: &WorkCommand, outcome: &Outcome) -> Vec<Event> {
        let Outcome::Work(outcome) = outcome else { return Vec::new() };
        let mut started = |task: TaskId, runner: &RunnerId| {
            // The hint of a suspended attempt has no effect.
            self.tasks.get_mut(&task)?.hint = None;
            Some(Event::Started { task, runner: runner.clone() })
        };
        match (command, outcome) {
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                let all = assignments.iter().zip(attempts);
                let made = all.filter(|(_, attempt)| attempt.is_some());
                made.filter_map(|(one, _)| started(one.task, &one.runner)).collect()
            }
            (WorkCommand::AssignMessages { slots }, WorkOutcome::MessagesAssigned { tasks }) => {
                let events = slots.iter().zip(tasks).filter_map(|(slot, task)| match task {
                    MessageTask::Began { task, .. } => started(*task, &slot.runner),
                    MessageTask::Refused | MessageTask::Empty => None,
                });
                events.collect()
            }
            (WorkCommand::ReportAttempts { reports }, WorkOutcome::Reported { accepted }) => {
                let mut events = Vec::new();
                for (report, _) in reports.iter().zip(accepted).filter(|(_, accepted)| **accepted) {
                    let Some(task) = self.tasks.get_mut(&report.task) else { continue };
                    match &report.event {
                        work::Event::Ended(work::Ran {
                            cause: Some(cause @ (Cause::Throttled | Cause::Killed)),
                            ..
                        }) => {
                            events.push(Event::Interrupted { task: report.task, cause: *cause });
                        }
                        work::Event::Ended(ran) => task.hint = ran.retry,
                        work::Event::Lost | work::Event::LostBy(_) => {}
                        _ => continue,
                    }
                    events.push(Event::Stopped { task: report.task });
                }
                events
            }
            _ => Vec::new(),
        }
    }
}

/// Whether a race explains it.
fn is_expected(rejection: &Rejection) -> bool {
    use Rejection::{AttemptEnded, TaskEnded, TaskGroupClosed};
    matches!(rejection, AttemptEnded { .. } | TaskEnded { .. } | TaskGroupClosed { .. })
        || matches!(rejection, Rejection::PoolRestricted { .. } | Rejection::TaskGroupBusy { .. })
        || super::deploys::is_conflict(rejection)
        || matches!(rejection, Rejection::VersionMissing { .. })
}

pub(super) fn lost_runner(
    runners: &mut BTreeMap<RunnerId, Runner>,
    command: &WorkCommand,
    outcome: &Outcome,
) -> Option<Event> {
    let (runner, is_lost) = match (command, outcome) {
        (
            WorkCommand::JoinRunner { runner, boot, .. },
            Outcome::Work(WorkOutcome::RunnerJoined { incarnation: Some(_) }),
        ) => {
            let known = runners.entry(runner.clone()).or_default();
            known.joins += 1;
            (runner, std::mem::replace(&mut known.boot, *boot) != *boot)
        }
        (WorkCommand::LoseRunner { runner, joins }, _) => {
            (runner, runners.get(runner)?.joins == *joins)
        }
        _ => return None,
    };
    is_lost.then(|| Event::RunnerLost { runner: runner.clone() })
}

fn read_tasks(
    rows: &dyn KvRead,
    retries: &BTreeMap<String, Retry>,
) -> Result<BTreeMap<TaskId, Task>, Fault> {
    let all = Page::first(usize::MAX);
    let (views, _) = read_work::list_tasks(rows, &project(), &|_| true, &all, usize::MAX)?;
    let tasks = views.into_iter().map(|view| {
        let end = if let TaskState::Ended(end) = view.state { Some(end) } else { None };
        let task = Task {
            code: view.code_name.to_string(),
            payload: json(&read_work::payload(rows, view.id)?.unwrap_or_default()),
            created_at: view.created_at,
            delay: view.delay,
            ended: view.ended_at.zip(end),
            retry: view.retry,
            again: view.again,
            has_expired: view.has_expired,
            is_manual: view.group.as_ref().is_some_and(|link| retries.contains_key(&*link.name)),
            ..Task::default()
        };
        Ok((view.id, task))
    });
    tasks.collect()
}

fn read_journals(
    rows: &dyn KvRead,
    tasks: &BTreeMap<TaskId, Task>,
) -> Result<BTreeMap<TaskId, Vec<Step>>, Fault> {
    let (mut runs, mut journals) = (BTreeSet::new(), BTreeMap::new());
    for (id, task) in tasks.iter().rev() {
        if task.code == DURABLE && runs.insert(text(&task.payload, "id")) {
            journals.insert(*id, steps::journal(rows, *id)?.map_or(Vec::new(), |(_, all)| all));
        }
    }
    Ok(journals)
}

fn read_results(rows: &dyn KvRead, name: &str) -> Result<Vec<Value>, Fault> {
    let Some(group) = read_task_groups::group(rows, &project(), &GroupRef::named(name))? else {
        return Ok(Vec::new());
    };
    let query = MemberQuery { from: 0, count: 1_000, state: None, with_results: true };
    let members = read_task_groups::members(rows, &group, &query)?.members;
    Ok(members.into_iter().map(|member| json(&member.result.unwrap_or_default())).collect())
}
