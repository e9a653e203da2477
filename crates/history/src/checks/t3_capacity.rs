//! T3, capacity: no runner runs more than its slots, no code or project more than its limit,
//! nobody in slots that another project has reserved.
//!
//! Source: reliability 2, T3; P7.
//! No false alarm: a worker begins after its task was counted, and has ended before it counts no more:
//! a runner that is not heard has ended what it had before that is given away.

use std::collections::BTreeMap;
use std::fmt;

use bessemer_model::{NodeId, TaskId};

use crate::event::{History, Tenant};
use crate::verdict::{Check, Findings};
use crate::work::{CodeNumber, Run};

/// What is bounded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Bounded {
    Runner(NodeId),
    Code(CodeNumber),
    Project(Tenant),
    /// Tasks on a runner of those who have no slots of their own there.
    Others(NodeId),
}

/// More ran at once than may.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TooMany {
    pub of: Bounded,
    pub max: usize,
    /// Those that ran, the newest last.
    pub tasks: Vec<TaskId>,
    pub at_ns: u64,
}

impl fmt::Display for TooMany {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TooMany { of, max, tasks, at_ns } = self;
        write!(f, "at {at_ns} ns {of:?} ran {tasks:?}; {max} may run at once")
    }
}

pub fn check(history: &History, findings: &mut Findings) {
    let work = &history.work;
    let mut runs: Vec<&Run> = work.runs.iter().filter(|run| run.has_interval()).collect();
    runs.sort_by_key(|run| run.began_ns);
    let mut running: BTreeMap<Bounded, Vec<&Run>> = BTreeMap::new();
    for run in runs {
        let code = work.codes.get(run.code);
        let project = code.map(|code| code.project).unwrap_or_default();
        let kept = work.kept.filter(|kept| kept.runner == run.runner && kept.project != project);
        let bounds = [
            (Bounded::Others(run.runner), kept.map(|kept| kept.others_max)),
            (Bounded::Runner(run.runner), Some(work.slots)),
            (Bounded::Code(run.code), code.and_then(|code| code.concurrency_max)),
            (Bounded::Project(project), work.running_max.get(&project).copied()),
        ];
        for (of, max) in bounds {
            let Some(max) = max else { continue };
            let there = running.entry(of).or_default();
            // At most `max` are left here, but for those that were blamed.
            there.retain(|other| other.ended_ns > run.began_ns);
            // Only a full one could have taken too many.
            findings.looked(Check::Capacity, u64::from(there.len() + 1 >= max));
            there.push(run);
            if there.len() > max {
                let tasks = there.iter().map(|run| run.task).collect();
                findings.blame(TooMany { of, max, tasks, at_ns: run.began_ns });
                there.pop();
            }
        }
    }
}

#[cfg(test)]
#[path = "t3_capacity_tests.rs"]
mod tests;
