//! T2, one end: a task ends once, and its end never changes; it is complete only when a worker was; in the
//! end every task has one.
//!
//! Source: reliability 2, T2; P5.
//! No false alarm: looks are linearizable, so that one called after another's answer is not older. A worker
//! that has ended well may still count as ended otherwise: its runner may be lost before it tells.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bessemer_model::TaskId;
use bessemer_model::work::End;

use crate::event::History;
use crate::verdict::{Check, Findings};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WrongEnd {
    /// It had an end, and then another one, or none.
    Changed { task: TaskId, was: End, answered_ns: u64, is: Option<End>, called_ns: u64 },
    /// It is complete, and no worker was.
    Invented { task: TaskId },
    /// It never ended.
    Missing { task: TaskId },
    /// It was accepted, and later did not exist.
    Vanished { task: TaskId },
}

impl fmt::Display for WrongEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WrongEnd::Changed { task, was, answered_ns, is, called_ns } => write!(
                f,
                "task {task} was {was:?} at {answered_ns} ns, and {is:?} when asked for at {called_ns} ns"
            ),
            WrongEnd::Invented { task } => write!(f, "task {task} is complete, and no worker was"),
            WrongEnd::Missing { task } => write!(f, "task {task} never ended"),
            WrongEnd::Vanished { task } => write!(f, "task {task} vanished"),
        }
    }
}

pub fn check(history: &History, findings: &mut Findings) {
    let work = &history.work;
    findings.looked(Check::EndOnce, work.vanished.len() as u64);
    for task in &work.vanished {
        findings.blame(WrongEnd::Vanished { task: *task });
    }
    let completed: BTreeSet<TaskId> =
        work.runs.iter().filter(|run| run.completed).map(|run| run.task).collect();
    let mut looks: Vec<_> = work.looks.iter().collect();
    looks.sort_by_key(|look| (look.task, look.answered_ns));
    for looks in looks.chunk_by(|one, other| one.task == other.task) {
        let task = looks[0].task;
        findings.looked(Check::EndOnce, 1);
        let ended = looks.iter().find_map(|look| Some((look.end?, look.answered_ns)));
        let Some((was, answered_ns)) = ended else {
            if work.waited {
                findings.blame(WrongEnd::Missing { task });
            }
            continue;
        };
        if was == End::Complete && !completed.contains(&task) {
            findings.blame(WrongEnd::Invented { task });
        }
        let later = looks.iter().filter(|look| look.called_ns > answered_ns);
        if let Some(changed) = later.clone().find(|look| look.end != Some(was)) {
            let (is, called_ns) = (changed.end, changed.called_ns);
            findings.blame(WrongEnd::Changed { task, was, answered_ns, is, called_ns });
        }
    }
}

/// Ends by kind: a campaign that shows one kind alone shows little.
pub fn ends(history: &History) -> BTreeMap<String, u64> {
    let mut ends = BTreeMap::new();
    let last: BTreeMap<TaskId, End> =
        history.work.looks.iter().filter_map(|look| Some((look.task, look.end?))).collect();
    for end in last.values() {
        *ends.entry(format!("{end:?}")).or_default() += 1;
    }
    ends
}

#[cfg(test)]
#[path = "t2_end_once_tests.rs"]
mod tests;
