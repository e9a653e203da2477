//! Checks durable steps against a model of each journal: no saved step runs again, and each wait
//! has one outcome, which follows from the log and resumes its task. The exception is a wait for
//! tasks with no step after it, which a manual retry may reopen.
//!
//! A run is known by the `id` in its payload, not by what the engine calls it.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::work::End;
use bessemer_model::work::step::{Step, StepAction, StepCommand, StepKind, StepState};
use bessemer_model::{Millis, Rejection, RunnerId, TaskId};

use super::check::Findings;
use super::history::{Event, History};
use super::steps::{DURABLE, RACE_MS};
use super::text;

const NEVER: Millis = Millis(u64::MAX);

/// A step or a wait in the model.
#[derive(Clone, Copy, Debug)]
struct Entry<'a> {
    value: &'a str,
    /// Of the save, the signal, the end of the sleep, or the end of the last child.
    done_at: Millis,
    timeout_at: Millis,
    /// The first that a client saw.
    outcome: Option<StepState>,
    /// Its task was cancelled during the wait, and so were the children.
    is_abandoned: bool,
    /// It is a wait for tasks, and no step was saved after it.
    may_reopen: bool,
}

impl<'a> Entry<'a> {
    fn new(value: &'a str, done_at: Millis, timeout_at: Millis) -> Self {
        Entry { value, done_at, timeout_at, outcome: None, is_abandoned: false, may_reopen: false }
    }

    /// Events of the same millisecond may have either order.
    fn allows(&self, state: StepState, at: Millis) -> bool {
        let Entry { done_at, timeout_at, outcome, is_abandoned, .. } = *self;
        match (outcome, state) {
            (Some(outcome), _) => state == outcome,
            (None, StepState::Open) => is_abandoned || at <= done_at.min(timeout_at),
            (None, StepState::Done) => is_abandoned || done_at <= at.min(timeout_at),
            (None, StepState::TimedOut) => {
                timeout_at <= at && (is_abandoned || timeout_at <= done_at)
            }
        }
    }

    fn may_have_ended(&self, at: Millis) -> bool {
        self.allows(StepState::Done, at) || self.allows(StepState::TimedOut, at)
    }
}

struct Replay<'a> {
    history: &'a History,
    findings: &'a mut Findings,
    /// By run and name.
    journals: BTreeMap<&'a str, BTreeMap<&'a str, Entry<'a>>>,
    attempts: BTreeMap<TaskId, u32>,
    running: BTreeMap<TaskId, &'a RunnerId>,
    /// Tasks that were told of an open wait and have not started since, with its name.
    waiting: BTreeMap<TaskId, &'a str>,
    /// Tasks that lost their runner and have not started since.
    lost: BTreeSet<TaskId>,
    cancelled: BTreeSet<TaskId>,
}

pub fn check(history: &History, findings: &mut Findings) {
    let (journals, attempts, running, waiting, lost, cancelled) = Default::default();
    let mut replay =
        Replay { history, findings, journals, attempts, running, waiting, lost, cancelled };
    history.events.iter().for_each(|(at, event)| replay.apply(*at, event));
    for (id, name) in &replay.waiting {
        let is_cancelled = replay.cancelled.contains(id)
            && matches!(history.tasks[id].ended, Some((_, End::Cancelled)));
        replay.findings.count("waiting tasks cancelled", is_cancelled);
        replay.findings.require(is_cancelled, || format!("{id} never resumed after wait {name}"));
    }
    for (task, steps) in &history.journals {
        let names = BTreeSet::from_iter(steps.iter().map(|step| &*step.name));
        let is_whole = names.len() == steps.len() && replay.journal(*task).keys().eq(&names);
        replay.findings.require(is_whole, || format!("{task} ends with the journal {steps:?}"));
        for step in steps {
            replay.observe(NEVER, *task, &step.name, (step.state, &step.value));
        }
    }
}

impl<'a> Replay<'a> {
    fn journal(&mut self, task: TaskId) -> &mut BTreeMap<&'a str, Entry<'a>> {
        self.journals.entry(text(&self.history.tasks[&task].payload, "id")).or_default()
    }

    fn open_wait(&mut self, task: TaskId) -> Option<&mut Entry<'a>> {
        let name = *self.waiting.get(&task)?;
        self.journal(task).get_mut(name)
    }

    fn apply(&mut self, at: Millis, event: &'a Event) {
        match event {
            Event::Started { task, runner } if self.history.tasks[task].code == DURABLE => {
                self.start(at, *task, runner);
            }
            Event::Stopped { task } => {
                self.running.remove(task);
                let has_ended = self.open_wait(*task).is_some_and(|it| it.may_have_ended(at));
                self.findings.count("waits ended before the suspension", has_ended);
            }
            Event::RunnerLost { runner } => {
                let held = self.running.iter().filter(|(_, holder)| **holder == runner);
                self.lost.extend(held.map(|(task, _)| *task));
                self.running.retain(|_, holder| *holder != runner);
            }
            Event::Cancelled { task } => {
                self.cancelled.insert(*task);
                self.open_wait(*task).into_iter().for_each(|it| it.is_abandoned = true);
            }
            Event::Fresh { task } => {
                let old = std::mem::take(self.journal(*task));
                self.findings.count("journals dropped by a fresh retry", !old.is_empty());
            }
            Event::Retried { task } if self.history.tasks[task].code == DURABLE => {
                // Its children may run again, so it can end at any time from now on.
                for entry in self.journal(*task).values_mut().filter(|entry| entry.may_reopen) {
                    (entry.outcome, entry.is_abandoned) = (None, true);
                }
            }
            Event::Step { command, response: Ok(step) } => self.accept(at, command, step),
            Event::Step { command, response: Err(why) } => self.reject(at, command, why),
            _ => {}
        }
    }

    fn start(&mut self, at: Millis, task: TaskId, runner: &'a RunnerId) {
        let is_due = self.open_wait(task).is_none_or(|it| it.may_have_ended(at));
        self.findings.require(is_due, || format!("{task} resumed before the end of its wait"));
        self.waiting.remove(&task);
        self.running.insert(task, runner);
        *self.attempts.entry(task).or_default() += 1;
        let (has_steps, was_lost) = (!self.journal(task).is_empty(), self.lost.remove(&task));
        let is_retry = self.history.tasks[&task].retry > 0 && self.attempts[&task] == 1;
        self.findings.count("steps kept for a retry", has_steps && is_retry);
        self.findings.count("steps kept after a lost runner", has_steps && was_lost);
    }

    fn is_stale(&self, StepCommand { task, action, .. }: &StepCommand) -> bool {
        let (StepAction::Save { attempt, .. } | StepAction::Wait { attempt, .. }) = action else {
            return false;
        };
        !self.running.contains_key(task) || self.attempts[task] != *attempt
    }

    fn accept(&mut self, at: Millis, command: &'a StepCommand, step: &Step) {
        let (task, name) = (command.task, &*command.name);
        let (known, is_stale) = (self.journal(task).get(name).copied(), self.is_stale(command));
        self.findings.require(!is_stale, || format!("a stale attempt wrote {command:?}"));
        let is_signal = matches!(command.action, StepAction::Signal { .. });
        if let Some(open) = self.waiting.get(&task).filter(|_| !is_signal) {
            // A repeat gets the first response, even if the wait has ended meanwhile.
            let is_repeat = *open == name && step.state == StepState::Open;
            self.findings.require(is_repeat, || format!("a suspending attempt wrote {command:?}"));
            return;
        }
        let mut entry = match &command.action {
            StepAction::Save { value, .. } => {
                let is_first = known.is_none_or(|it| *it.value == **value);
                self.findings.require(is_first, || format!("{task} repeated saved step {name}"));
                if known.is_none() {
                    self.journal(task).values_mut().for_each(|entry| entry.may_reopen = false);
                }
                known.unwrap_or(Entry::new(value, at, NEVER))
            }
            StepAction::Wait { kind, timeout, group, .. } => {
                self.waiting.extend((step.state == StepState::Open).then_some((task, name)));
                self.count_outcome(*kind, step.state);
                known.unwrap_or_else(|| match kind {
                    StepKind::Sleep => Entry::new("", at.after(*timeout), NEVER),
                    _ => Entry {
                        may_reopen: *kind == StepKind::Tasks,
                        ..Entry::new("", self.end_of_children(group), at.after(*timeout))
                    },
                })
            }
            StepAction::Signal { value } => self.signal(at, known, value),
        };
        entry.is_abandoned |= step.state == StepState::Open && self.cancelled.contains(&task);
        self.journal(task).insert(name, entry);
        self.observe(at, task, name, (step.state, &step.value));
    }

    fn count_outcome(&mut self, kind: StepKind, state: StepState) {
        let proof = match (kind, state) {
            (StepKind::Sleep, StepState::Done) => "sleeps ended",
            (StepKind::Tasks, StepState::Done) => "waits ended by children",
            (_, StepState::TimedOut) => "waits timed out",
            _ => return,
        };
        self.findings.count(proof, true);
    }

    /// Leaves out the tries that a reopened wait has created after the group's end.
    fn end_of_children(&self, group: &str) -> Millis {
        let tries = self.history.tasks.values().filter(|it| it.payload["awaited"] == group);
        let mut end = None;
        for child in tries {
            if end.is_none_or(|end| child.created_at <= end) {
                end = end.max(Some(child.ended.map_or(NEVER, |(at, _)| at)));
            }
        }
        end.unwrap_or(NEVER)
    }

    fn signal(&mut self, at: Millis, known: Option<Entry<'a>>, value: &'a str) -> Entry<'a> {
        let entry = known.unwrap_or(Entry::new("", NEVER, NEVER));
        let is_first = entry.done_at == NEVER;
        self.findings.count("signals before their wait", known.is_none());
        self.findings.count("signals during their wait", known.is_some() && is_first);
        self.findings.count("second signals ignored", !is_first && entry.value != value);
        let is_close = is_first && at.0.abs_diff(entry.timeout_at.0) <= RACE_MS;
        self.findings.count("signals just before the timeout", is_close);
        if is_first { Entry { value, done_at: at, is_abandoned: false, ..entry } } else { entry }
    }

    fn reject(&mut self, at: Millis, command: &StepCommand, why: &Rejection) {
        let task = command.task;
        let (proof, is_right) = match why {
            Rejection::AttemptEnded { .. } => ("stale steps rejected", self.is_stale(command)),
            Rejection::TaskSuspending { .. } => {
                ("steps rejected after an open wait", self.waiting.contains_key(&task))
            }
            Rejection::WaitTimedOut { .. } => {
                self.observe(at, task, &command.name, (StepState::TimedOut, ""));
                ("signals after the timeout", true)
            }
            Rejection::TaskEnded { .. } => ("signals to ended runs", self.has_ended(task, at)),
            // The SDKs repeat the wait until the cancelled children have stopped.
            Rejection::TaskGroupBusy { group } => {
                let mut children = self.history.tasks.values();
                let is_busy = children.any(|child| {
                    text(&child.payload, "awaited") == &**group
                        && child.ended.is_none_or(|(ended_at, _)| ended_at >= at)
                });
                ("waits reopened before their children stopped", is_busy)
            }
            _ => ("steps rejected otherwise", false),
        };
        self.findings.count(proof, true);
        self.findings.require(is_right, || format!("{command:?} was wrongly rejected: {why:?}"));
    }

    /// Whether `task` and its automatic retries have ended.
    fn has_ended(&self, task: TaskId, at: Millis) -> bool {
        let tasks = &self.history.tasks;
        match tasks[&task].again.filter(|again| !tasks[again].is_manual) {
            Some(again) => self.has_ended(again, at),
            None => tasks[&task].ended.is_some_and(|(ended_at, _)| ended_at <= at),
        }
    }

    /// A client saw this state and value.
    fn observe(&mut self, at: Millis, task: TaskId, name: &str, seen: (StepState, &str)) {
        let ((state, value), entry) = (seen, self.journal(task).get_mut(name));
        let before = entry.as_deref().copied();
        if let Some(entry) = entry.filter(|_| state != StepState::Open) {
            entry.outcome.get_or_insert(state);
        }
        let is_right = before.is_some_and(|it| it.allows(state, at) && it.value == value);
        self.findings.require(is_right, || {
            format!("step {name} of {task} has the wrong outcome {seen:?} at {at:?}: {before:?}")
        });
    }
}
