//! L2, posts after the heal: once every fault is over, each queue soon takes posts again.
//!
//! Emptying the queues takes reserves and acks alone: a cluster that does them may still refuse
//! whatever is new.
//! Source: reliability 2, L1; P12 (limits have an answer when full, and a run is never full).
//! No false alarm: as with the writes of L1, queue by queue. The time begins with the first post to
//! the queue after the heal, so that a run finds something only if it posts until one succeeds, or
//! until the time is over.

use std::fmt;

use super::l1_liveness::still_failing;
use crate::arranged::Arranged;
use crate::event::{Answer, Op, Operation, QueueNumber};
use crate::verdict::{Check, Findings};

/// Asked long after the heal, and still no post to the queue succeeds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Closed {
    pub queue: QueueNumber,
    pub healed_ns: u64,
    pub called_ns: u64,
    pub answer: Answer,
}

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Closed { queue, healed_ns, called_ns, answer } = self;
        write!(
            f,
            "healed at {healed_ns} ns, and at {called_ns} ns a post to queue {queue} was {answer:?}; \
             none had succeeded"
        )
    }
}

pub fn check(arranged: &Arranged<'_>, findings: &mut Findings) {
    let history = arranged.history;
    let Some(healed_ns) = history.healed_ns else { return };
    let mut posts: Vec<Vec<&Operation>> = vec![Vec::new(); history.rules.queues.len()];
    for operation in history.operations.iter().filter(|each| each.called_ns >= healed_ns) {
        if let Op::Post { queue, .. } = operation.op
            && let Some(posts) = posts.get_mut(queue)
        {
            posts.push(operation);
        }
    }
    for (queue, posts) in posts.iter().enumerate() {
        let closed = still_failing(posts, history.rules.writes_within_ns);
        let judged = closed.is_some() || posts.iter().any(|each| each.answer.is_success());
        findings.looked(Check::Posts, u64::from(judged));
        if let Some(Operation { called_ns, answer, .. }) = closed {
            let (called_ns, answer) = (*called_ns, answer.clone());
            findings.blame(Closed { queue, healed_ns, called_ns, answer });
        }
    }
}

#[cfg(test)]
#[path = "l2_posts_tests.rs"]
mod tests;
