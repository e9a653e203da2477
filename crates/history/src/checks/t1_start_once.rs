//! T1, one start: an attempt of a task is started at most once.
//!
//! Source: reliability 2, T1; P5.
//! No false alarm: a worker writes one line at its begin, and no two attempts have one number.

use std::fmt;

use bessemer_model::{NodeId, TaskId};

use crate::event::History;
use crate::verdict::{Check, Findings};

/// One attempt was started twice.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartedTwice {
    pub task: TaskId,
    pub attempt: u32,
    pub runners: (NodeId, NodeId),
    pub began_ns: (u64, u64),
}

impl fmt::Display for StartedTwice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let StartedTwice { task, attempt, runners, began_ns } = self;
        write!(
            f,
            "attempt {attempt} of task {task} began at {} ns on runner {}, and at {} ns on runner {}",
            began_ns.0, runners.0, began_ns.1, runners.1
        )
    }
}

pub fn check(history: &History, findings: &mut Findings) {
    let mut runs: Vec<_> = history.work.runs.iter().collect();
    runs.sort_by_key(|run| (run.task, run.attempt));
    findings.looked(Check::StartOnce, runs.len() as u64);
    for pair in runs.windows(2) {
        let (first, again) = (pair[0], pair[1]);
        if (first.task, first.attempt) == (again.task, again.attempt) {
            findings.blame(StartedTwice {
                task: first.task,
                attempt: first.attempt,
                runners: (first.runner, again.runner),
                began_ns: (first.began_ns, again.began_ns),
            });
        }
    }
}

#[cfg(test)]
#[path = "t1_start_once_tests.rs"]
mod tests;
