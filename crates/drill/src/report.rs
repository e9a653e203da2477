//! The result of a drill, as JSON and as text.

use std::fmt::Write;

use bessemer_connection::terminal::escaped;
use bessemer_history::event::Operation;
use chrono::{DateTime, SecondsFormat};
use serde::Serialize;

use crate::timeline::{OUTAGE_MS_MIN, Timeline, clock, seconds};

/// The timeline of latency has at most this many intervals.
const INTERVALS_MAX: u64 = 240;
const INTERVAL_MS_MIN: u64 = 250;
/// The text shows this many violations of each check.
const VIOLATIONS_SHOWN: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    Valid,
    Violation,
    /// No violation was found, but the drill saw too little to rule one out.
    Unknown,
}

/// Times are milliseconds since the start of the drill, except `started_at_ms`.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub verdict: Verdict,
    /// What kept the drill from seeing enough. Empty if the verdict is `valid`.
    pub why_unknown: Vec<String>,
    /// Why no task was submitted, as a clause. The verdict then covers only messages.
    pub tasks_not_checked: Option<String>,
    pub project: String,
    pub project_removed: bool,
    /// Since the Unix epoch.
    pub started_at_ms: u64,
    pub duration_ms: u64,
    pub was_interrupted: bool,
    pub counts: Counts,
    pub checks: Vec<CheckRow>,
    /// At most 20 of each check.
    pub violations: Vec<ViolationRow>,
    /// 0 if there was none.
    pub longest_outage_ms: u64,
    /// `None` if no request was decided.
    pub latency: Option<Latency>,
    pub latency_timeline: Vec<Interval>,
    pub addresses: Vec<AddressRow>,
    #[serde(flatten)]
    pub timeline: Timeline,
}

#[derive(Clone, Debug, Serialize)]
pub struct Counts {
    pub messages_posted: u64,
    pub messages_acked: u64,
    pub tasks_submitted: usize,
    pub tasks_complete: usize,
    pub tasks_failed: usize,
    pub task_reruns: u32,
    pub task_limit: u32,
    pub leader_changes: usize,
    pub leader_transfers: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckStatus {
    Passed,
    Violated,
    NotChecked,
}

#[derive(Clone, Debug, Serialize)]
pub struct CheckRow {
    pub id: &'static str,
    pub title: &'static str,
    pub status: CheckStatus,
    /// How often the check could have found a violation, counted in `unit`.
    pub cases: u64,
    pub unit: &'static str,
    pub violations: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct ViolationRow {
    pub check: &'static str,
    pub text: String,
}

/// The attempts that went to one address.
#[derive(Clone, Debug, Default, Serialize)]
pub struct AddressRow {
    pub address: String,
    pub requests: u64,
    pub failures: u64,
    pub last_error: Option<String>,
}

/// Of message requests, from the first attempt to the decision.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Latency {
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
}

/// The requests that started in a part of the drill. A part without any is left out.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Interval {
    pub from_ms: u64,
    pub to_ms: u64,
    #[serde(flatten)]
    pub latency: Latency,
}

/// Overall and by interval. `operations` are in the order of their calls.
pub fn latencies(operations: &[Operation], duration_ms: u64) -> (Option<Latency>, Vec<Interval>) {
    let length_ms = INTERVAL_MS_MIN.max(duration_ms.div_ceil(INTERVALS_MAX));
    let from_ms = |operation: &Operation| operation.called_ns / 1_000_000 / length_ms * length_ms;
    let parts = operations.chunk_by(|one, next| from_ms(one) == from_ms(next));
    let intervals = parts.filter_map(|part| {
        let from_ms = from_ms(&part[0]);
        Some(Interval { from_ms, to_ms: from_ms + length_ms, latency: latency(part)? })
    });
    (latency(operations), intervals.collect())
}

fn latency(operations: &[Operation]) -> Option<Latency> {
    let decided = operations.iter().filter(|it| it.answered_ns < u64::MAX);
    let mut sorted_us: Vec<u64> =
        decided.map(|it| (it.answered_ns - it.called_ns) / 1_000).collect();
    sorted_us.sort_unstable();
    let last = sorted_us.len().checked_sub(1)?;
    let ms = |percent: usize| sorted_us[(last * percent).div_ceil(100)] as f64 / 1e3;
    Some(Latency { p50_ms: ms(50), p99_ms: ms(99), max_ms: ms(100) })
}

impl Verdict {
    pub fn word(self) -> &'static str {
        match self {
            Verdict::Valid => "valid",
            Verdict::Violation => "violation",
            Verdict::Unknown => "unknown",
        }
    }
}

impl CheckRow {
    pub(crate) fn result(&self) -> String {
        match self.status {
            CheckStatus::Passed => "passed".to_owned(),
            CheckStatus::Violated => format!("violated ({})", self.violations),
            CheckStatus::NotChecked => "not checked".to_owned(),
        }
    }
}

impl Report {
    /// The sentences that explain the verdict.
    pub(crate) fn explanation(&self) -> Vec<String> {
        let first = match (self.verdict, &self.tasks_not_checked) {
            (Verdict::Valid, None) => {
                "The cluster kept the guarantees for messages and tasks that were checked."
            }
            (Verdict::Valid, Some(_)) => "The cluster kept its guarantees for messages.",
            (Verdict::Violation, _) => "The cluster broke a guarantee.",
            (Verdict::Unknown, _) => {
                "The drill found no violation, but saw too little to rule one out."
            }
        };
        let mut lines = vec![first.to_owned()];
        lines.extend(self.why_unknown.iter().cloned());
        let no_tasks = self.tasks_not_checked.as_ref();
        lines.extend(no_tasks.map(|why| format!("Tasks were not checked, because {why}.")));
        if self.was_interrupted {
            lines.push("The drill was ended early, by a signal.".to_owned());
        }
        lines
    }

    /// The label, the value and a detail of each headline figure.
    pub(crate) fn figures(&self) -> [(&'static str, String, String); 5] {
        let Counts { messages_posted, tasks_submitted, tasks_failed, task_reruns, .. } =
            self.counts;
        let outage = match self.timeline.longest_outage() {
            None => ("none".to_owned(), format!("of {} or more", seconds(OUTAGE_MS_MIN))),
            Some(it) => (
                format!("{}{}", if it.has_ended { "" } else { "over " }, seconds(it.duration_ms)),
                format!("at {}; {} in total", clock(it.from_ms), self.timeline.outages.len()),
            ),
        };
        let latency = self.latency.map_or(("-".to_owned(), "no response".to_owned()), |it| {
            (
                format!("{:.1} ms", it.p50_ms),
                format!("p99 {}, max {}", brief(it.p99_ms), brief(it.max_ms)),
            )
        });
        let tasks = format!("of {tasks_submitted}; failed {tasks_failed}, reruns {task_reruns}");
        let transfers = format!("{} by the drill", self.counts.leader_transfers);
        [
            ("Longest outage", outage.0, outage.1),
            ("Median latency", latency.0, latency.1),
            ("Leader changes", self.counts.leader_changes.to_string(), transfers),
            (
                "Messages acked",
                self.counts.messages_acked.to_string(),
                format!("of {messages_posted}"),
            ),
            ("Tasks complete", self.counts.tasks_complete.to_string(), tasks),
        ]
    }

    /// For a terminal. The verdict comes last.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for check in &self.checks {
            let CheckRow { id, title, cases, unit, .. } = check;
            let _ = writeln!(text, "{id}  {title:44} {:14} {cases} {unit}", check.result());
            let violations = self.violations.iter().filter(|violation| violation.check == *id);
            for violation in violations.take(VIOLATIONS_SHOWN) {
                let _ = writeln!(text, "      {}", escaped(&violation.text));
            }
        }
        text.push('\n');
        for (label, value, detail) in self.figures() {
            let _ = writeln!(text, "{label}: {value} ({detail})");
        }
        let explanation: Vec<String> = self.explanation().iter().map(|it| escaped(it)).collect();
        format!("{text}\n{}\nverdict: {}", explanation.join("\n"), self.verdict.word())
    }
}

fn brief(ms: f64) -> String {
    if ms < 1e3 { format!("{ms:.0} ms") } else { format!("{:.1} s", ms / 1e3) }
}

/// Milliseconds since the Unix epoch as RFC 3339 in UTC, to the second.
pub fn utc(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Secs, true)
}
