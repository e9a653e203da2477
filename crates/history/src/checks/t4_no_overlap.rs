//! T4, no orphan: an attempt has ended before the next one of its task begins, whatever became of its runner.
//!
//! Source: reliability 2, T4; P5.
//! No false alarm: clocks of the run gain or lose 1 % at most, and the shims around workers are never
//! stopped: where they are, only the attempt's number protects.

use std::fmt;

use bessemer_model::{NodeId, TaskId};

use crate::event::History;
use crate::verdict::{Check, Findings};

/// Two attempts of one task ran at once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Orphan {
    pub task: TaskId,
    /// Number and runner of each.
    pub first: (u32, NodeId),
    pub next: (u32, NodeId),
    pub next_began_ns: u64,
    pub first_ended_ns: u64,
}

impl fmt::Display for Orphan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Orphan { task, first, next, next_began_ns, first_ended_ns } = self;
        write!(
            f,
            "attempt {} of task {task} began at {next_began_ns} ns on runner {}, and attempt {} ended at \
             {first_ended_ns} ns on runner {}",
            next.0, next.1, first.0, first.1
        )
    }
}

pub fn check(history: &History, findings: &mut Findings) {
    let mut runs: Vec<_> = history.work.runs.iter().filter(|run| run.has_interval()).collect();
    runs.sort_by_key(|run| (run.task, run.began_ns));
    for runs in runs.chunk_by(|one, other| one.task == other.task) {
        findings.looked(Check::NoOverlap, runs.len() as u64 - 1);
        let mut last = runs[0];
        for next in &runs[1..] {
            if next.began_ns < last.ended_ns {
                findings.blame(Orphan {
                    task: next.task,
                    first: (last.attempt, last.runner),
                    next: (next.attempt, next.runner),
                    next_began_ns: next.began_ns,
                    first_ended_ns: last.ended_ns,
                });
            }
            if next.ended_ns > last.ended_ns {
                last = next;
            }
        }
    }
}

#[cfg(test)]
#[path = "t4_no_overlap_tests.rs"]
mod tests;
