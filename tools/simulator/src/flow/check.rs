//! Checks limits, rates, memory, unique tasks and retries, by replaying a history's events.
//!
//! Not here: task groups (`groups.rs`) and expiry (`expiry.rs`).

use std::collections::BTreeMap;

use bessemer_model::limits::TASK_ATTEMPTS_MAX;
use bessemer_model::work::cause::THROTTLED_DELAY_MIN;
use bessemer_model::work::{Cause, CodeLimits, End, LimitsPatch, Rate, RetryHint};
use bessemer_model::{Millis, RunnerId, TaskId};
use serde_json::Value;

use super::history::{Event, History, Task};
use super::{
    QUEUED, RETRIES, RETRY_DELAY, RETRY_DELAY_MAX, RUNNER_MEMORY_MIB, expiry, groups, memory_mib,
    text,
};
use crate::proofs::Proofs;

#[derive(Clone, Debug, Default)]
pub struct Findings {
    pub violations: Vec<String>,
    /// How often each rule had a case in which it could have been broken.
    pub proofs: Proofs,
}

impl Findings {
    pub(crate) fn require(&mut self, holds: bool, violation: impl FnOnce() -> String) {
        self.violations.extend((!holds).then(violation));
    }

    pub(crate) fn count(&mut self, proof: &'static str, has_happened: bool) {
        *self.proofs.entry(proof).or_default() += u64::from(has_happened);
    }
}

pub fn check(history: &History) -> Findings {
    let mut replay = Replay {
        history,
        codes: BTreeMap::new(),
        running: BTreeMap::new(),
        first_starts: BTreeMap::new(),
        payloads: BTreeMap::new(),
        findings: Findings::default(),
    };
    history.events.iter().for_each(|(at, event)| replay.apply(*at, event));
    for (id, task) in &history.tasks {
        replay.check_end(*id, task);
        replay.check_retry(*id, task);
    }
    let mut findings = replay.findings;
    expiry::check(history, &mut findings);
    groups::check(history, &mut findings);
    super::group_retries::check(history, &mut findings);
    findings.violations.extend(history.leftovers.iter().map(|what| format!("leaked: {what}")));
    findings
}

#[derive(Default)]
struct Code<'a> {
    limits: CodeLimits,
    /// Since the rate last changed.
    starts: Vec<Millis>,
    /// Since the rate per key last changed.
    key_starts: BTreeMap<&'a str, Vec<Millis>>,
}

impl Code<'_> {
    fn change(&mut self, patch: &LimitsPatch) {
        let limits = &mut self.limits;
        limits.key_concurrency = patch.key_concurrency.unwrap_or(limits.key_concurrency);
        if let Some(rate) = patch.rate.filter(|rate| *rate != limits.rate) {
            limits.rate = rate;
            self.starts.clear();
        }
        if let Some(rate) = patch.key_rate.filter(|rate| *rate != limits.key_rate) {
            limits.key_rate = rate;
            self.key_starts.clear();
        }
    }
}

/// How many more starts `rate` allows in the fullest window that ends with the last of `starts`.
/// `None` without an earlier start. A burst of one has a tolerance of half a start.
fn headroom(rate: Rate, starts: &[Millis]) -> Option<i64> {
    let (now, earlier) = starts.split_last()?;
    let tolerance = if rate.burst == 1 { rate.period.0 / 2 } else { 0 };
    let windows = earlier.iter().rev().zip(2..).map(|(from, count): (_, i64)| {
        let refilled = ((now.0 - from.0) * u64::from(rate.count) + tolerance) / rate.period.0;
        i64::from(rate.burst) + refilled as i64 - count
    });
    windows.min()
}

/// The least and the greatest delay after a failed try.
fn backoff(task: &Task) -> (u64, u64) {
    if let Some(RetryHint::After(delay)) = task.hint {
        return (delay.0, delay.0);
    }
    let high = (RETRY_DELAY.0 << (task.retry + 1)).min(RETRY_DELAY_MAX.0);
    (high / 2, high)
}

struct Replay<'a> {
    history: &'a History,
    codes: BTreeMap<&'a str, Code<'a>>,
    running: BTreeMap<TaskId, (&'a Task, &'a RunnerId)>,
    first_starts: BTreeMap<TaskId, Millis>,
    /// The last update of each unique task.
    payloads: BTreeMap<TaskId, &'a Value>,
    findings: Findings,
}

impl<'a> Replay<'a> {
    fn apply(&mut self, at: Millis, event: &'a Event) {
        match event {
            Event::Limits { code, patch } => self.codes.entry(code).or_default().change(patch),
            Event::Started { task: id, runner } => {
                let task = &self.history.tasks[id];
                self.first_starts.entry(*id).or_insert(at);
                self.running.insert(*id, (task, runner));
                self.check_concurrency(*id, task, runner);
                self.check_rates(at, *id, task);
            }
            Event::Stopped { task } => _ = self.running.remove(task),
            Event::Interrupted { task: id, cause } => self.check_interruption(at, *id, *cause),
            Event::RunnerLost { runner } => self.running.retain(|_, (task, holder)| {
                let had_permit = *holder == runner && !text(&task.payload, "key").is_empty();
                self.findings.count("permits of lost runners", had_permit);
                *holder != runner
            }),
            Event::Unique { task, payload, replace, existed } => {
                self.check_unique(at, *task, payload, *replace, *existed);
            }
            Event::Cancelled { .. }
            | Event::Fresh { .. }
            | Event::Retried { .. }
            | Event::Step { .. } => {}
            Event::Rejected(why) => self.findings.violations.push(format!("rejected: {why:?}")),
        }
    }

    /// A throttled task waits, and never fails for it. A killed one fails only after many losses.
    fn check_interruption(&mut self, at: Millis, id: TaskId, cause: Cause) {
        let task = &self.history.tasks[&id];
        // A task that has submitted its own retry never runs again.
        if super::references::CODES.contains(&&*task.code) {
            return;
        }
        let is_start = |event: &Event| matches!(event, Event::Started { task, .. } if *task == id);
        let starts = self.history.events.iter().filter(|(_, event)| is_start(event));
        let has_failed = task.ended == Some((at, End::Error));
        let is_right = match cause {
            Cause::Killed => !has_failed || starts.count() >= TASK_ATTEMPTS_MAX as usize,
            // An attempt that has begun a wait is suspended instead, and may be woken at once.
            _ if task.code == super::steps::DURABLE => !has_failed,
            _ => {
                !has_failed
                    && starts
                        .map(|(start, _)| *start)
                        .all(|start| start <= at || start >= at.after(THROTTLED_DELAY_MIN))
            }
        };
        self.findings.require(is_right, || format!("{id} mishandled {cause:?} at {at}: {task:?}"));
    }

    fn check_concurrency(&mut self, id: TaskId, task: &Task, runner: &RunnerId) {
        let Replay { running, findings, codes, .. } = self;
        let sharing = |field| {
            let value = text(&task.payload, field);
            let others = running.values().filter(|(other, _)| other.code == task.code);
            others.filter(|(other, _)| !value.is_empty() && other.payload[field] == value).count()
        };
        if let Some(limit) = codes.get(&*task.code).and_then(|code| code.limits.key_concurrency) {
            let count = sharing("key") as u32;
            findings.count("key limits reached", count == limit);
            findings.require(count <= limit, || format!("{id} exceeds the key limit of {limit}"));
        }
        findings.require(sharing("unique") <= 1, || format!("{id} runs beside its duplicate"));
        let held = running.values().filter(|(_, holder)| *holder == runner);
        let mib: u32 = held.filter_map(|(task, _)| memory_mib(&task.code)).sum();
        findings.count("runners' memory filled", mib == RUNNER_MEMORY_MIB);
        findings.require(mib <= RUNNER_MEMORY_MIB, || format!("{id} exceeds {runner}'s memory"));
    }

    fn check_rates(&mut self, at: Millis, id: TaskId, task: &'a Task) {
        let Code { limits, starts, key_starts } = self.codes.entry(&task.code).or_default();
        let key = text(&task.payload, "key");
        let key_rate = limits.key_rate.filter(|_| !key.is_empty());
        for (name, proof, rate, starts) in [
            ("rate", "rates reached", limits.rate, starts),
            ("key rate", "key rates reached", key_rate, key_starts.entry(key).or_default()),
        ] {
            let Some(rate) = rate else { continue };
            starts.push(at);
            let Some(headroom) = headroom(rate, starts) else { continue };
            self.findings.count(proof, headroom == 0);
            let violation = || format!("{id} exceeds the {name} {rate:?}: {starts:?}");
            self.findings.require(headroom >= 0, violation);
        }
    }

    /// A task that ended in the same millisecond may count as unfinished or not.
    fn check_unique(
        &mut self,
        at: Millis,
        id: TaskId,
        payload: &'a Value,
        replace: bool,
        existed: bool,
    ) {
        let Replay { history, findings, first_starts, payloads, .. } = self;
        let is_same = |task: &Task| task.payload["unique"] == payload["unique"];
        let ended_at = |task: &Task| task.ended.map_or(Millis(u64::MAX), |(at, _)| at);
        let is_open = history.tasks.get(&id).is_some_and(|it| is_same(it) && ended_at(it) >= at);
        findings.require(is_open, || format!("{id} is no unfinished task for {payload}"));
        findings.count("unique tasks replaced", existed && replace);
        findings.count("unique tasks returned", existed && !replace);
        if replace || !existed {
            payloads.insert(id, payload);
            let violation = || format!("{id} had started, so it missed the update {payload}");
            findings.require(!first_starts.contains_key(&id), violation);
        }
        let earlier = history.tasks.range(..id).filter(|_| !existed);
        for (other, task) in earlier.filter(|(_, task)| is_same(task) && ended_at(task) > at) {
            let is_successor = (replace || task.is_cancelled) && first_starts.contains_key(other);
            findings.count("successors of unique tasks", is_successor);
            findings.require(is_successor, || format!("{id} duplicates {other}"));
        }
    }

    fn check_end(&mut self, id: TaskId, task: &Task) {
        self.findings.require(task.ended.is_some(), || format!("{id} never ended: {task:?}"));
        if let Some(last) = self.payloads.get(&id) {
            let has_run = self.first_starts.contains_key(&id) || task.is_cancelled;
            let violation = || format!("{id} lost the update {last}: {task:?}");
            self.findings.require(has_run && task.payload == **last, violation);
        }
    }

    /// Skips tasks whose retries a replacement, a manual retry or a cancelled group may change.
    fn check_retry(&mut self, id: TaskId, task: &Task) {
        let Replay { history: History { tasks, groups, .. }, findings, first_starts, .. } = self;
        let Some((ended_at, end)) = task.ended else { return };
        if task.payload.get("unique").is_some()
            || task.code == super::steps::CHILD
            || super::references::CODES.contains(&&*task.code)
            || tasks.range(..=id).any(|(_, it)| it.is_manual && it.payload == task.payload)
            || groups.get(text(&task.payload, "group")).is_some_and(|group| group.is_cancelled)
        {
            return;
        }
        let is_due = end == End::Error
            && task.code != QUEUED
            && task.retry < RETRIES
            && task.hint != Some(RetryHint::Never);
        let again = task.again.filter(|again| !tasks[again].is_manual);
        // Without `retries`, a hinted delay still gets a retry.
        let has_asked = task.code == QUEUED && matches!(task.hint, Some(RetryHint::After(_)));
        let is_right = has_asked || again.is_some() == is_due;
        findings.require(is_right, || format!("{id} has wrong retries: {task:?}"));
        let Some(again) = again else { return };
        let ((low, high), delay) = (backoff(task), tasks[&again].delay);
        let is_early = first_starts.get(&again).is_some_and(|at| *at < ended_at.after(delay));
        findings.count("backoffs doubled", task.retry > 0 && task.hint.is_none());
        findings.require((low..=high).contains(&delay.0) && !is_early, || {
            format!("{again} ignores its backoff of {low} to {high} ms: {:?}", tasks[&again])
        });
    }
}
