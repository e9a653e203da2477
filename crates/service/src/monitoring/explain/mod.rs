//! Why the messages of a queue wait. `docs/queues/troubleshooting.md` lists the causes and their thresholds.
//!
//! Invariants: a queue with messages has at least one cause; a cause reveals nothing that its caller
//! may not read; a command in advice holds no user's text.

mod blocked;
mod consumers;
mod subscribers;
mod worker;

use bessemer_engine::read_blocked::{self, BoundedCount, Head};
use bessemer_engine::read_messages::Stage;
use bessemer_engine::read_stats::{self, QueueStats};
use bessemer_model::{Millis, QueueName, Rejection};
use bessemer_seam::kv::KvRead;

pub use self::blocked::Blocker;
use super::attention::{Examination, FAILURES_IN_A_ROW_MIN, OLD_AGE, counted};
use crate::failure::ServiceError;
use crate::service::Freshness;

/// Index entries that one count reads: for one queue, and for each of a list.
const COUNTED_MAX: usize = 10_000;
const LISTED_COUNTED_MAX: usize = 1_000;

/// `proto/bessemer/v1/explain.proto` describes each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum WaitKind {
    QueuePaused,
    ClusterPaused,
    CodePaused,
    CodeMissing,
    NoRunner,
    Egress,
    Limit,
    RunnersBusy,
    SubscriberFailing,
    SubscriberLimit,
    Unknown,
    NoConsumer,
    DeadLetters,
    Blocked,
    Backlog,
    // These concern messages that are neither ready nor blocked.
    InFlight,
    Retrying,
    Delayed,
    Buried,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WaitCause {
    pub kind: WaitKind,
    pub needs_action: bool,
    pub subject: String,
    pub detail: String,
    pub advice: String,
    pub since: Option<Millis>,
}

impl WaitCause {
    fn advise(&mut self, advice: &str) -> &mut WaitCause {
        self.advice = advice.to_owned();
        self
    }

    fn about(&mut self, subject: &str) -> &mut WaitCause {
        self.subject = subject.to_owned();
        self
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QueueExplanation {
    /// Those that need action first, and then in the order of `WaitKind`.
    pub causes: Vec<WaitCause>,
    pub blockers: Vec<Blocker>,
    /// Further ordering keys may be blocked.
    pub has_more_blockers: bool,
    /// An upper bound if `blocked` is partial.
    pub available: u64,
    pub blocked: BoundedCount,
}

impl Examination {
    /// Blocks on the disk. Rejects: `ProjectMissing`, `QueueMissing`.
    pub fn explain_queue(self, queue: &QueueName) -> Result<QueueExplanation, ServiceError> {
        self.caller.may_read_named(&self.project, queue.as_str(), Freshness::Stale)?;
        self.service.project_exists(self.view.as_ref(), &self.project)?;
        self.explain(queue, COUNTED_MAX)
    }

    /// The main reason why the queue's ready and blocked messages wait.
    pub(super) fn main_cause(&self, queue: &QueueName) -> Result<Option<WaitCause>, ServiceError> {
        let causes = self.explain(queue, LISTED_COUNTED_MAX)?.causes;
        Ok(causes.into_iter().find(|cause| cause.kind <= WaitKind::InFlight))
    }

    fn explain(&self, name: &QueueName, limit: usize) -> Result<QueueExplanation, ServiceError> {
        let (view, project) = (self.view.as_ref(), &self.project);
        let now = self.service.now(project);
        let queue = read_stats::queue(view, project, name, now)?;
        let queue = &queue.ok_or_else(|| Rejection::QueueMissing { queue: name.clone() })?;
        let blocked = read_blocked::count(view, project, name, limit)?;
        let (next, next_delayed) = read_blocked::next_messages(view, project, name)?;
        let available = queue.ready - blocked.count;
        let found = QueueExplanation { available, blocked, ..QueueExplanation::default() };
        let mut diagnosis = Diagnosis { of: self, view, now, queue, next, found };

        diagnosis.pause();
        match (&queue.settings.push, &queue.settings.worker) {
            (Some(push), _) => diagnosis.subscribers(push)?,
            (None, Some(worker)) => diagnosis.worker(worker)?,
            (None, None) => diagnosis.consumers()?,
        }
        diagnosis.blocked_keys(limit)?;
        diagnosis.reserved_and_buried();
        diagnosis.delayed(next_delayed);
        diagnosis.found.causes.sort_by_key(|cause| (!cause.needs_action, cause.kind));
        Ok(diagnosis.found)
    }
}

struct Diagnosis<'a> {
    of: &'a Examination,
    view: &'a dyn KvRead,
    now: Millis,
    queue: &'a QueueStats,
    /// The next message to be reserved.
    next: Option<Head>,
    found: QueueExplanation,
}

impl Diagnosis<'_> {
    fn add(&mut self, kind: WaitKind, needs_action: bool, detail: String) -> &mut WaitCause {
        let (subject, advice, since) = (String::new(), String::new(), None);
        self.found.causes.push(WaitCause { kind, needs_action, subject, detail, advice, since });
        self.found.causes.last_mut().expect("one was just added")
    }

    /// Adds a hint of `task explain`, whose first sentence is the fact and the rest the remedy.
    fn add_hint(&mut self, kind: WaitKind, needs_action: bool, hint: &str) -> &mut WaitCause {
        let hint = format!("{}.", hint.trim_end_matches('.'));
        let (detail, advice) = hint.split_at(hint.find(". ").map_or(hint.len(), |at| at + 1));
        self.add(kind, needs_action, detail.to_owned()).advise(advice.trim_start())
    }

    fn is_old(&self, since: Option<Millis>) -> bool {
        since.is_some_and(|since| since.after(OLD_AGE) <= self.now)
    }

    fn is_next_old(&self) -> bool {
        self.is_old(self.next.as_ref().and_then(|next| next.waits_since))
    }

    /// Messages are ready, and no cause found so far accounts for them.
    fn is_unexplained(&self) -> bool {
        self.next.is_some() && self.found.causes.is_empty()
    }

    fn backlog(&mut self, advice: &str) {
        let bound = if self.found.blocked.is_partial { "Up to " } else { "" };
        let detail = format!(
            "{bound}{} ready. In the last minute, about {} came in and {} finished.",
            counted(self.found.available, "message"),
            self.queue.posted_per_minute,
            self.queue.acked_per_minute
        );
        let is_old = self.is_next_old();
        self.add(WaitKind::Backlog, is_old, detail).advise(if is_old { advice } else { "" });
    }

    fn pause(&mut self) {
        let Some(pause) = self.queue.settings.options.pause else { return };
        let end = match pause.until {
            Millis::NEVER => "until it is resumed".to_owned(),
            until => format!("for another {}", span(self.now, until)),
        };
        let age = span(pause.since, self.now);
        let detail = format!("The queue was paused {age} ago. No message is delivered {end}.");
        let cause = self.add(WaitKind::QueuePaused, true, detail);
        cause.advise("Resume it with `bessemer queue resume`.").since = Some(pause.since);
    }

    fn reserved_and_buried(&mut self) {
        let (reserved, buried) = (self.queue.reserved, self.queue.buried);
        if reserved > 0 {
            let state = match self.queue.settings.push {
                Some(_) => "with unfinished deliveries",
                None => "reserved, and not yet acknowledged",
            };
            let detail = format!("{} {state}.", counted(reserved, "message"));
            self.add(WaitKind::InFlight, false, detail);
        }
        if buried > 0 {
            let detail = format!("{} buried.", counted(buried, "message"));
            self.add(WaitKind::Buried, true, detail)
                .advise("Fix the cause, then use `bessemer queue kick`.");
        }
    }

    fn delayed(&mut self, next: Option<Head>) {
        let queue = self.queue;
        if queue.delayed == 0 {
            return;
        }
        let mut detail = format!("{} delayed.", counted(queue.delayed, "message"));
        if let Some(Stage::Delayed { until }) = next.as_ref().map(|next| next.status.stage) {
            detail += &format!(" The next is due in {}.", span(self.now, until));
        }
        let Some(Head { status, .. }) = next.filter(|next| next.is_returned) else {
            self.add(WaitKind::Delayed, false, detail);
            return;
        };
        let tries = u64::from(status.reserved_count);
        detail += &format!(" It is message {}, delivered {}.", status.id, counted(tries, "time"));
        let cause = self.add(WaitKind::Retrying, tries >= FAILURES_IN_A_ROW_MIN, detail);
        match &queue.settings.worker {
            Some(worker) => cause
                .about(worker.task.code.as_str())
                .advise("`bessemer task failures` shows the trigger's errors."),
            None => cause.advise("A consumer released it with a delay. Check the consumer's log."),
        };
    }
}

/// The time between two points, rounded down to one unit.
fn span(from: Millis, to: Millis) -> String {
    match to.0.saturating_sub(from.0) / 1_000 {
        seconds @ 0..120 => counted(seconds, "second"),
        seconds @ 120..7_200 => counted(seconds / 60, "minute"),
        seconds @ 7_200..172_800 => counted(seconds / 3_600, "hour"),
        seconds => counted(seconds / 86_400, "day"),
    }
}
