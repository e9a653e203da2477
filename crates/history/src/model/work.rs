//! What tasks do to queues: a queue with a worker gives its messages to tasks, whose ends acknowledge them
//! or give them back.
//!
//! Not here: whether a task may begin, and whether a runner's report counts. What was told of that is taken
//! over; what it means for a message is not.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bessemer_model::limits::{
    MESSAGE_RETRY_DELAY_MAX, MESSAGE_RETRY_DELAY_MIN, RUNNER_LEASE, TASK_ATTEMPTS_MAX,
    TASK_HOLDERS_MAX, TASK_PLANNED_STOPS_MAX, TRIGGER_RETRY_PERIOD,
};
use bessemer_model::work::{CodeRef, End, Event, MessageSlot, MessageTask};
use bessemer_model::{
    CodeId, CodeName, Held, MessageId, Millis, ProjectId, QueueName, RunnerId, TaskId, WorkCommand,
    WorkOutcome,
};

use super::Model;
use super::commands::held;

/// A code, as far as queues need it.
#[derive(Clone, Copy, Debug)]
pub struct Code {
    pub id: CodeId,
    pub retry_delay: Millis,
    pub is_warm: bool,
    /// Its grace, unless that is the time that an attempt has run.
    pub grace: Option<Millis>,
}

/// Tasks without an end that were made of messages, and who may lose them.
#[derive(Clone, Debug, Default)]
pub(super) struct Work {
    tasks: BTreeMap<TaskId, Task>,
    runners: BTreeMap<RunnerId, Runner>,
}

#[derive(Clone, Debug)]
struct Task {
    project: ProjectId,
    queue: QueueName,
    held: Vec<Held>,
    retry_delay: Millis,
    /// Who has it; `None` while it waits for another runner.
    runner: Option<RunnerId>,
    attempts: u32,
    planned_stops: u32,
    /// Those whose worker has begun, without planned stops.
    begun: BTreeSet<u32>,
    cancelled: bool,
    timeout: Millis,
    /// As in `Code`.
    grace: Option<Millis>,
    /// The runner's clock at the start of the present attempt, once that is reported with one.
    started_at: Option<Millis>,
}

impl Task {
    /// How long it outlasts a lease that was last renewed at `clock`. The model has no shared
    /// processes.
    fn grace(&self, clock: Millis) -> u64 {
        let Some(Millis(start)) = self.started_at else { return 0 };
        let run = clock.0.saturating_sub(start).clamp(60_000, 600_000);
        let left = (start + self.timeout.0 + 30_000).saturating_sub(clock.0 + RUNNER_LEASE.0);
        self.grace.map_or(run, |grace| grace.0).min(left)
    }
}

#[derive(Clone, Copy, Debug)]
struct Runner {
    boot: u64,
    joins: u64,
    lost: bool,
    stopping: bool,
    /// The highest that its present start has sent.
    clock: Millis,
}

impl Model {
    /// Does to queues and codes what the command did, by what was told; says what must have been told.
    pub(super) fn work(
        &mut self,
        id: &ProjectId,
        command: &WorkCommand,
        told: &WorkOutcome,
    ) -> WorkOutcome {
        match (command, told) {
            (
                WorkCommand::PutCode { name, settings, .. },
                WorkOutcome::CodePut { id: code, .. },
            ) => {
                self.security.has_graces |= settings.scheduling.disconnect_grace.is_some();
                let once = settings.scheduling.at_most_once.then_some(Millis(600_000));
                self.security.has_graces |= once.is_some();
                let code = Code {
                    grace: settings.scheduling.disconnect_grace.or(once),
                    id: *code,
                    retry_delay: settings.scheduling.retry_delay,
                    is_warm: settings.program.warm,
                };
                let project = self.projects.get_mut(id);
                project.and_then(|of| of.codes.insert(name.clone(), code));
            }
            (WorkCommand::AssignMessages { slots }, WorkOutcome::MessagesAssigned { tasks }) => {
                self.counters.begin_request();
                let tasks = slots.iter().zip(tasks).map(|(slot, told)| self.take(slot, *told));
                return WorkOutcome::MessagesAssigned { tasks: tasks.collect() };
            }
            (WorkCommand::AssignTasks { assignments }, WorkOutcome::Assigned { attempts }) => {
                for (one, attempt) in assignments.iter().zip(attempts) {
                    if let (Some(task), Some(attempt)) =
                        (self.work.tasks.get_mut(&one.task), attempt)
                    {
                        (task.runner, task.attempts) = (Some(one.runner.clone()), *attempt);
                    }
                }
            }
            (WorkCommand::ReportAttempts { reports }, WorkOutcome::Reported { accepted }) => {
                for (report, _) in reports.iter().zip(accepted).filter(|(_, accepted)| **accepted) {
                    match &report.event {
                        Event::Ended(ran) => {
                            let failed =
                                ran.result.as_ref().map(|result| &result.failed_messages[..]);
                            self.end(report.task, ran.end, failed.unwrap_or_default());
                        }
                        Event::Lost | Event::LostBy(_) => self.lose(report.task),
                        Event::Running(took) => {
                            if let Some(task) = self.work.tasks.get_mut(&report.task) {
                                task.begun.insert(task.attempts);
                                task.started_at = task.started_at.or(took.clock);
                            }
                        }
                        _ => {} // It goes on.
                    }
                }
            }
            (
                WorkCommand::JoinRunner { runner, boot, capabilities, .. },
                WorkOutcome::RunnerJoined { incarnation: Some(_) },
            ) => {
                let stopping = capabilities.as_ref().is_some_and(|it| it.stopping);
                self.work.runners.entry(runner.clone()).and_modify(|it| it.stopping |= stopping);
                let known = self.work.runners.get(runner).copied();
                if known.is_some_and(|known| known.boot != *boot) {
                    self.security.lose_runner(runner);
                    self.lose_all(runner, Millis(u64::MAX));
                }
                let request = capabilities.as_ref().and_then(|it| it.grace_request);
                self.security.has_graces |= request.is_some();
                let before = known.filter(|known| known.boot == *boot).map(|known| known.clock);
                let clock = before.max(request.map(|it| it.clock)).unwrap_or_default();
                let joins = known.map_or(0, |known| known.joins) + 1;
                let joined = Runner { boot: *boot, joins, lost: false, stopping, clock };
                self.work.runners.insert(runner.clone(), joined);
            }
            _ => {} // Queues have no part in it.
        }
        told.clone()
    }

    /// The same for what is told to be done, and no more.
    pub(super) fn work_done(&mut self, id: &ProjectId, command: &WorkCommand) {
        match command {
            WorkCommand::DeleteCode { code } => {
                let is_it = |name: &CodeName, known: &Code| match code {
                    CodeRef::Id(id) => known.id == *id,
                    CodeRef::Name(asked) => name == asked,
                };
                let project = self.projects.get_mut(id);
                project
                    .into_iter()
                    .for_each(|of| of.codes.retain(|name, known| !is_it(name, known)));
            }
            WorkCommand::PutLogin { login } => {
                self.security.stored(&login.sealed);
                let project = self.projects.get_mut(id);
                project
                    .and_then(|of| of.logins.insert(login.registry.clone(), login.sealed.clone()));
            }
            WorkCommand::DeleteLogin { registry } => {
                self.projects.get_mut(id).and_then(|of| of.logins.remove(registry));
            }
            WorkCommand::CancelTask { task } => match self.work.tasks.get_mut(task) {
                Some(held) if held.runner.is_some() => held.cancelled = true,
                Some(_) => self.end(*task, End::Cancelled, &[]),
                None => {} // No queue's.
            },
            WorkCommand::LoseRunner { runner, joins } => {
                let known = self.work.runners.get_mut(runner);
                if let Some(known) = known.filter(|known| !known.lost && known.joins == *joins) {
                    known.lost = true;
                    self.security.expire_lease(runner);
                    self.lose_all(runner, Millis::ZERO);
                }
            }
            WorkCommand::EndGrace { runner, joins, grace }
                if self
                    .work
                    .runners
                    .get(runner)
                    .is_some_and(|it| it.lost && it.joins == *joins) =>
            {
                self.lose_all(runner, *grace);
            }
            _ => {} // Queues have no part in it.
        }
    }

    /// Gives the next message of a queue to a task, if it was told that there was a slot.
    fn take(&mut self, slot: &MessageSlot, told: MessageTask) -> MessageTask {
        let MessageSlot { project, queue: name, runner, .. } = slot;
        let Some(of) = self.projects.get_mut(project).filter(|_| told != MessageTask::Refused)
        else {
            return MessageTask::Refused;
        };
        if of.is_opaque {
            return told;
        }
        let worker = of.queues.get(name).and_then(|queue| queue.settings.worker.as_ref());
        let Some(code) = worker.and_then(|worker| of.codes.get(&worker.task.code)).copied() else {
            return MessageTask::Refused;
        };
        let (task, told) = match told {
            MessageTask::Began { task, held } => (task, Some(held.reservation)),
            MessageTask::Refused | MessageTask::Empty => (TaskId(0), None),
        };
        let size = worker.and_then(|worker| worker.batch).or(code.is_warm.then_some(1));
        let timeout = worker.map(|worker| worker.task.timeout).unwrap_or_default();
        let held = self.counters.hold_for_task(of, name, size, told);
        let Some(&first) = held.first() else { return MessageTask::Empty };
        self.issued.entry(project.clone()).or_default().insert((first.message, first.reservation));
        let (project, queue, runner) = (project.clone(), name.clone(), Some(runner.clone()));
        let (retry_delay, attempts, begun, cancelled) =
            (code.retry_delay, 1, BTreeSet::new(), false);
        let new = Task {
            project,
            queue,
            held,
            retry_delay,
            runner,
            attempts,
            planned_stops: 0,
            begun,
            cancelled,
            timeout,
            grace: code.grace,
            started_at: None,
        };
        self.work.tasks.insert(task, new);
        MessageTask::Began { task, held: first }
    }

    fn end(&mut self, task: TaskId, end: End, failed: &[MessageId]) {
        let Some(task) = self.work.tasks.remove(&task) else { return };
        for one in &task.held {
            self.end_hold(&task, *one, end == End::Complete && !failed.contains(&one.message));
        }
    }

    fn end_hold(&mut self, task: &Task, one: Held, is_done: bool) {
        let now = self.counters.now;
        let project = self.projects.get_mut(&task.project);
        let Some(queue) = project.and_then(|of| of.queues.get_mut(&task.queue)) else { return };
        // Cleared, acknowledged, or another's by now.
        let Ok((position, _)) = held(queue, one.message, one.reservation) else {
            return;
        };
        let queue = Rc::make_mut(queue);
        if is_done {
            drop(queue.remove(position));
            return;
        }
        let is_failure = !task.cancelled;
        let is_unlimited = queue.settings.dead_letter.is_none();
        queue.change(position, |message| {
            if is_failure
                && message.failing_since.get_or_insert(now).after(TRIGGER_RETRY_PERIOD) <= now
                && is_unlimited
                && now < message.expires_at
            {
                self.counters.burials += 1;
                message.end_hold();
                message.buried = Some(self.counters.burials);
                return;
            }
            let doubled = |delay: Millis, _| Millis(delay.0 * 2).min(MESSAGE_RETRY_DELAY_MAX);
            let own = (1..message.reserved_count).fold(MESSAGE_RETRY_DELAY_MIN, doubled);
            let delay = if task.retry_delay.0 > 0 { task.retry_delay } else { own };
            message.end_hold();
            message.delayed = Some(now.after(delay));
        });
        queue.settle(now);
    }

    fn lose(&mut self, id: TaskId) {
        let Some(task) = self.work.tasks.get_mut(&id) else { return };
        let runner = task.runner.as_ref().and_then(|runner| self.work.runners.get(runner));
        if runner.is_some_and(|runner| runner.stopping) {
            task.planned_stops += 1;
            task.begun.remove(&task.attempts);
        }
        let too_many = task.begun.len() >= TASK_ATTEMPTS_MAX as usize
            || task.attempts - task.planned_stops >= TASK_HOLDERS_MAX
            || task.planned_stops >= TASK_PLANNED_STOPS_MAX;
        if task.cancelled || too_many {
            self.end(id, End::Error, &[]);
        } else {
            (task.runner, task.started_at) = (None, None);
        }
    }

    /// Loses the runner's tasks whose grace is at most `overdue`.
    fn lose_all(&mut self, runner: &RunnerId, overdue: Millis) {
        let clock = self.work.runners.get(runner).map(|it| it.clock).unwrap_or_default();
        let tasks = self.work.tasks.iter().filter(|(_, task)| task.grace(clock) <= overdue.0);
        let its = tasks.filter(|(_, task)| task.runner.as_ref() == Some(runner));
        let its: Vec<TaskId> = its.map(|(id, _)| *id).collect();
        its.into_iter().for_each(|id| self.lose(id));
    }
}
