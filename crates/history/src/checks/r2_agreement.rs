//! R2, agreement: what a node once knew of terms and of the log it never takes back.
//!
//! Not here: whether all nodes committed the same. R1 compares the hash chain over all that was
//! applied, and so every committed prefix.
//! Source: reliability 2, R2; Ongaro and Ousterhout 2014, figures 2 and 3 (terms are persistent and
//! only grow; what is committed stays). Found so in the wild: openraft 0.9.24, issue 1808 (a stale
//! membership after a snapshot lost committed entries).
//! No false alarm: openraft orders leaders by term and then by node, so that a term may have several,
//! one after the other. What a leader commits while it leads is an entry of its own (Raft, 5.4.2);
//! that it led then is sure when it was seen to lead before and after, for a node learns late that it
//! was deposed. A node starts as a follower, and leads again in a new term only. A boot may begin at
//! an older applied index than the one before it, for state is written later than the log; its term
//! may not be older. Log time belongs to the applied index: both are taken at one moment.

use std::fmt;

use bessemer_model::{LogIndex, Millis, NodeId};

use crate::arranged::Arranged;
use crate::event::Sighting;
use crate::verdict::{Check, Findings};

/// A leader, at the newest index it had committed when it was seen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Led {
    pub index: LogIndex,
    pub term: u64,
    pub node: NodeId,
}

/// Log time at an applied index, as a node had it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Timed {
    pub index: LogIndex,
    pub log_time: Millis,
    pub node: NodeId,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WentBack {
    /// Even over a restart.
    Term {
        node: NodeId,
        from: u64,
        to: u64,
    },
    /// A node was seen in an older boot.
    Boot {
        node: NodeId,
        from: u64,
        to: u64,
    },
    Committed {
        node: NodeId,
        boot: u64,
        from: LogIndex,
        to: LogIndex,
    },
    Applied {
        node: NodeId,
        boot: u64,
        from: LogIndex,
        to: LogIndex,
    },
    /// A node led a term again after a restart.
    LedAgain {
        node: NodeId,
        term: u64,
        boot: u64,
    },
    /// Two leaders committed one index, or the later one of an older term, or of one that was over.
    Leaders {
        first: Led,
        second: Led,
    },
    /// Log time differs at one index, or is less at a later one.
    LogTime {
        first: Timed,
        second: Timed,
    },
}

impl fmt::Display for WentBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WentBack::Term { node, from, to } => {
                write!(f, "node {node} went from term {from} back to {to}")
            }
            WentBack::Boot { node, from, to } => {
                write!(f, "node {node} was seen in boot {to} after boot {from}")
            }
            WentBack::Committed { node, boot, from, to } => {
                write!(f, "node {node}, boot {boot}: committed went from {from} back to {to}")
            }
            WentBack::Applied { node, boot, from, to } => {
                write!(f, "node {node}, boot {boot}: applied went from {from} back to {to}")
            }
            WentBack::LedAgain { node, term, boot } => {
                write!(f, "node {node} led term {term}, and again in boot {boot}")
            }
            WentBack::Leaders { first, second } => {
                write!(f, "{first:?} was followed by {second:?} along the log")
            }
            WentBack::LogTime { first, second } => {
                write!(f, "{first:?} was followed by {second:?} along the log")
            }
        }
    }
}

pub fn check(arranged: &Arranged<'_>, findings: &mut Findings) {
    let mut sightings: Vec<&Sighting> = arranged.history.sightings.iter().collect();
    sightings.sort_by_key(|each| (each.node, each.at_ns));
    let (mut led, mut leading) = (Vec::new(), Vec::new());
    for seen in sightings.chunk_by(|one, next| one.node == next.node) {
        for pair in seen.windows(2) {
            goes_on(pair[0], pair[1], findings);
        }
        for three in seen.windows(3) {
            let Sighting { node, term, boot, committed: index, .. } = *three[1];
            let leads =
                three.iter().all(|each| each.leads && (each.term, each.boot) == (term, boot));
            if leads && index > three[0].committed {
                led.push(Led { index, term, node });
            }
        }
        let leads = seen.iter().filter(|each| each.leads);
        leading.extend(leads.map(|each| (each.node, each.term, each.boot)));
    }
    leading.dedup();
    for pair in leading.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
        findings.looked(Check::Agreement, 1);
        let (node, term, boot) = pair[1];
        if pair[0].1 == term {
            findings.blame(WentBack::LedAgain { node, term, boot });
        }
    }
    one_after_the_other(led, findings);
    let timed = sightings.iter();
    let timed =
        timed.map(|each| Timed { index: each.applied, log_time: each.log_time, node: each.node });
    let mut timed: Vec<Timed> = timed.collect();
    timed.sort_unstable();
    for pair in timed.windows(2) {
        findings.looked(Check::Agreement, 1);
        let (first, second) = (pair[0], pair[1]);
        let same = first.index == second.index;
        if second.log_time < first.log_time || same && second.log_time != first.log_time {
            findings.blame(WentBack::LogTime { first, second });
        }
    }
}

/// Along the log each leader has one stretch, and terms only grow.
fn one_after_the_other(mut led: Vec<Led>, findings: &mut Findings) {
    led.sort_unstable();
    let mut over: Vec<(u64, NodeId)> = Vec::new();
    for pair in led.windows(2) {
        let (first, second) = (pair[0], pair[1]);
        if (first.term, first.node) == (second.term, second.node) {
            continue;
        }
        findings.looked(Check::Agreement, 1);
        over.push((first.term, first.node));
        let again = over.contains(&(second.term, second.node));
        if first.index == second.index || second.term < first.term || again {
            findings.blame(WentBack::Leaders { first, second });
        }
    }
}

fn goes_on(first: &Sighting, second: &Sighting, findings: &mut Findings) {
    let (node, boot) = (first.node, first.boot);
    findings.looked(Check::Agreement, 1);
    if second.term < first.term {
        findings.blame(WentBack::Term { node, from: first.term, to: second.term });
    }
    if second.boot < first.boot {
        findings.blame(WentBack::Boot { node, from: first.boot, to: second.boot });
    }
    if second.boot != first.boot {
        return;
    }
    if second.committed < first.committed {
        let (from, to) = (first.committed, second.committed);
        findings.blame(WentBack::Committed { node, boot, from, to });
    }
    if second.applied < first.applied {
        let (from, to) = (first.applied, second.applied);
        findings.blame(WentBack::Applied { node, boot, from, to });
    }
}

#[cfg(test)]
#[path = "r2_agreement_tests.rs"]
mod tests;
