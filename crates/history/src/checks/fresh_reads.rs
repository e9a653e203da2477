//! F1, fresh reads: a read sees every write that was answered before it began.
//!
//! Source: design 2, P2; Redis-Raft (Jepsen 2020: stale reads) and etcd's strict serializability.
//! No false alarm: a message is there from the answer of its post until the first ack that may have
//! removed it is asked; the dying move to another queue, so that not seeing one tells nothing,
//! unless it was acked in its own later.

use std::fmt;

use bessemer_model::{MessageId, NodeId};

use crate::arranged::Arranged;
use crate::event::{Answer, Op, Operation, QueueKind};
use crate::verdict::{Check, Findings};

/// A read of the past.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stale {
    pub message: MessageId,
    pub node: NodeId,
    /// Seen, though it was gone; else not seen, though it was there.
    pub seen: bool,
    pub called_ns: u64,
    /// When the write that was not seen was answered.
    pub written_ns: u64,
}

impl fmt::Display for Stale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Stale { message, node, seen, called_ns, written_ns } = self;
        let what = if *seen { "seen, though acked" } else { "not seen, though posted" };
        write!(
            f,
            "message {message}, read from node {node} at {called_ns} ns: {what} (answered at \
             {written_ns} ns)"
        )
    }
}

pub fn check(arranged: &Arranged<'_>, findings: &mut Findings) {
    for operation in &arranged.operations {
        let (Op::Look { queue, message }, Answer::Seen(seen)) = (&operation.op, &operation.answer)
        else {
            continue;
        };
        let (called_ns, acks) = (operation.called_ns, arranged.acks_of(*message));
        let before = |written: &Operation| written.answered_ns < called_ns;
        let gone = acks.iter().find(|ack| ack.is_sure() && before(ack.operation));
        let dies = matches!(arranged.kind(*queue), Some(QueueKind::Dying { .. }));
        let acked_here = || acks.iter().any(|ack| ack.is_sure() && ack.held.queue == *queue);
        let stays = (!dies || acked_here())
            && acks.iter().all(|ack| ack.operation.called_ns >= operation.answered_ns);
        let uid = arranged.uid_of(*message).filter(|_| stays);
        let posts = uid.map(|uid| arranged.posts_of(uid)).unwrap_or_default();
        let there = posts.iter().find(|post| {
            post.message == Some(*message) && post.queue == *queue && before(post.operation)
        });
        // Neither is certain while a write of the message is under way.
        findings.looked(Check::FreshReads, u64::from(gone.is_some() || there.is_some()));
        let unseen = match seen {
            true => gone.map(|ack| ack.operation),
            false => there.map(|post| post.operation),
        };
        if let Some(written) = unseen {
            let (message, node, seen) = (*message, operation.node, *seen);
            let written_ns = written.answered_ns;
            findings.blame(Stale { message, node, seen, called_ns, written_ns });
        }
    }
}

#[cfg(test)]
#[path = "fresh_reads_tests.rs"]
mod tests;
