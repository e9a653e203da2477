//! W1, worked once: every message of a queue with a worker is in the end done by one task, or among the dead.
//!
//! Source: what users of a queue that runs a function for each message rely on; P4 and P5 together.
//! No false alarm: only messages whose post succeeded for certain; a task counts when users were told that
//! it is complete, unless its worker had given the message back before, which no end undoes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bessemer_model::TaskId;
use bessemer_model::work::End;

use crate::event::{History, Uid};
use crate::verdict::{Check, Findings};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotOnce {
    /// Two tasks did it, or one did, and it is dead.
    Twice { uid: Uid, tasks: Vec<TaskId>, dead: u64 },
    /// Nobody did it, and it is not among the dead.
    Lost { uid: Uid },
}

impl fmt::Display for NotOnce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotOnce::Twice { uid, tasks, dead } => {
                write!(f, "message {uid} was done by tasks {tasks:?}, and {dead} times dead")
            }
            NotOnce::Lost { uid } => {
                write!(f, "message {uid} was neither done nor dead in the end")
            }
        }
    }
}

pub fn check(history: &History, findings: &mut Findings) {
    let work = &history.work;
    let looks = work.looks.iter().filter(|look| look.end == Some(End::Complete));
    let complete: BTreeSet<TaskId> = looks.map(|look| look.task).collect();
    let mut done: BTreeMap<Uid, BTreeSet<TaskId>> = BTreeMap::new();
    for run in &work.runs {
        if complete.contains(&run.task) && !work.gave_back.contains(&run.task) {
            let batch = work.batches.get(&run.task).map(Vec::as_slice);
            for uid in batch.unwrap_or(std::slice::from_ref(&run.uid)) {
                done.entry(*uid).or_default().insert(run.task);
            }
        }
    }
    let mut died: BTreeMap<Uid, u64> = BTreeMap::new();
    work.dead.iter().for_each(|uid| *died.entry(*uid).or_default() += 1);
    for uid in &work.posted {
        findings.looked(Check::WorkedOnce, 1);
        let tasks: Vec<TaskId> = done.get(uid).into_iter().flatten().copied().collect();
        let dead = died.get(uid).copied().unwrap_or_default();
        match tasks.len() as u64 + dead {
            0 if work.waited => findings.blame(NotOnce::Lost { uid: *uid }),
            0 | 1 => {}
            _ => findings.blame(NotOnce::Twice { uid: *uid, tasks, dead }),
        }
    }
}

#[cfg(test)]
#[path = "w1_worked_once_tests.rs"]
mod tests;
