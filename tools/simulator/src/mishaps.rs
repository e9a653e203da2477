//! What no run may show, whatever its clients saw: panics, processes that end without a cause,
//! replicas that differ in rows or outcomes, tasks that run in a circle, a cluster beyond repair.
//!
//! Not here: promises to clients and of agreement (`bessemer_history`).

use std::collections::BTreeMap;
use std::fmt;

/// Mishaps kept of one run: the first tell the story.
const MISHAPS_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// The code under test panicked.
    Panic,
    /// A process ended, or did not start, without a fault that explains it.
    Accident,
    /// One entry brought about something else on another node, or after a restart.
    OtherOutcome,
    /// An ended task's log is not the end of what its worker wrote, or other bytes than it wrote are there.
    OtherLog,
    /// Nodes that applied the same hold other rows, or leftovers of what is gone.
    OtherRows,
    /// An index, a timer or a counter disagrees with the rows that it is derived from.
    Invariants,
    /// A secret, a token or an audit record is not as it was acknowledged.
    Security,
    /// A message of the push workload was lost, doubled, invented or out of order.
    Push,
    /// A FIFO group, a priority, deduplication, a wait or a move task broke its rule.
    Ordering,
    /// A task limit, a unique task, a retry or a task group broke its rule.
    Flow,
    /// A task that was assigned ahead, or its return, broke a rule.
    Ahead,
    /// A project had a wrong source address, or an address had two holders or none.
    Egress,
    /// A warm instance outlived its revision or its code package.
    Instances,
    /// A counter disagrees with the log, or with another one.
    Statistics,
    /// Tasks ran without end: see `POLLS_PER_SECOND_MAX`.
    Circle,
    /// The cluster did not come up, could not be repaired, or its nodes do not converge.
    Beyond,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Panic => "no panic",
            Kind::Accident => "no accident",
            Kind::OtherOutcome => "same outcomes",
            Kind::OtherLog => "whole logs",
            Kind::OtherRows => "same rows",
            Kind::Invariants => "state invariants",
            Kind::Security => "security",
            Kind::Push => "push",
            Kind::Ordering => "ordering",
            Kind::Flow => "flow control",
            Kind::Ahead => "assigning ahead",
            Kind::Egress => "egress",
            Kind::Instances => "no instance left",
            Kind::Statistics => "statistics",
            Kind::Circle => "no circle",
            Kind::Beyond => "repaired",
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mishap {
    pub kind: Kind,
    pub text: String,
}

impl fmt::Display for Mishap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.name(), self.text)
    }
}

/// What a run showed, and how often it looked for each kind.
#[derive(Clone, Default, Debug)]
pub struct Mishaps {
    pub list: Vec<Mishap>,
    pub looked: BTreeMap<Kind, u64>,
}

impl Mishaps {
    pub fn blame(&mut self, kind: Kind, text: impl Into<String>) {
        let mishap = Mishap { kind, text: text.into() };
        if self.list.len() < MISHAPS_MAX && !self.list.contains(&mishap) {
            self.list.push(mishap);
        }
    }

    pub fn looked(&mut self, kind: Kind, times: u64) {
        *self.looked.entry(kind).or_default() += times;
    }
}
