//! Spreads a queue's deliveries over the nodes without coordination.
//!
//! Each healthy voter takes an equal share of a subscriber's concurrency, and the voters take turns
//! to react to new work. Nodes may disagree about who is healthy; that costs only time.

use bessemer_model::ProjectId;
use bessemer_model::push::Subscriber;
use bessemer_seam::consensus::Consensus;

use super::{QueueKey, egress};

/// This node among the healthy voters that may send a project's requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Peers {
    /// At least 1.
    count: u64,
    /// `None` if this node is not one of them.
    rank: Option<u64>,
    /// A node that is cut off or behind takes no leases: it could not use them in time.
    pub is_healthy: bool,
    /// False if the project has egress addresses, and this node holds none of them.
    pub may_send: bool,
}

impl Peers {
    pub fn of(group: &dyn Consensus, project: &ProjectId) -> Peers {
        let (status, report) = (group.status(), group.report());
        let is_healthy = |node| match node == status.me {
            true => status.health.is_healthy(),
            false => report.members.iter().any(|it| it.node == node && it.health.is_healthy()),
        };
        let may_send = |node| egress::exit(group, project, node).is_some();
        let voters = status.members.iter().filter(|it| it.voter).map(|it| it.node);
        let voters: Vec<_> = voters.filter(|node| is_healthy(*node) && may_send(*node)).collect();
        Peers {
            count: voters.len().max(1) as u64,
            rank: voters.iter().position(|node| *node == status.me).map(|rank| rank as u64),
            may_send: may_send(status.me),
            is_healthy: status.health.is_healthy(),
        }
    }

    /// The attempts in flight that this node aims for.
    pub fn share(self, subscriber: &Subscriber) -> u32 {
        subscriber.concurrency.div_ceil(self.count as u32)
    }

    pub fn has_turn(self, turn: u64) -> bool {
        self.rank == Some(turn % self.count)
    }
}

/// Added to a queue's turn, so that new queues do not all start on the same node.
pub(super) fn offset((project, queue): &QueueKey) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(project.as_str().as_bytes()).update(queue.as_str().as_bytes());
    hasher.finalize().as_bytes()[0].into()
}

/// Which of `count` subscribers draws on the node's budget first. Each node sees only every nth
/// turn, so the turn is scrambled: otherwise some subscribers would never come first.
pub(super) fn rotation(turn: u64, count: usize) -> usize {
    (((turn.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) * count as u64) >> 32) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subscriber_comes_first_about_equally_often() {
        for (count, step) in [(2, 1), (2, 2), (3, 3), (5, 10)] {
            let mut firsts = vec![0; count];
            (0..100 * count as u64).for_each(|turn| firsts[rotation(turn * step, count)] += 1);
            assert!(firsts.iter().all(|times| (90..=110).contains(times)), "{firsts:?}");
        }
    }
}
