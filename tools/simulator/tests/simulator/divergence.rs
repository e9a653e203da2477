//! A node that lost the end of its log does not vote, and one whose state differs stops serving.

use std::time::Duration;

use bessemer_history::event::Answer;
use bessemer_log::DurableEnd;
use bessemer_model::{LogIndex, NodeId};
use bessemer_seam::consensus::{ClusterStatus, Consensus};
use bessemer_seam::health::DIVERGED;
use bessemer_seam::kv::{Kv, KvRead, Table, WriteBatch};
use bessemer_simulator::cluster::Death;
use bessemer_simulator::membership;
use bessemer_simulator::world::disk::Disk;

use crate::regressions::{Stage, on_three_nodes_from, on_three_nodes_with_log};

const NEVER_PURGED: u64 = 1 << 30;

impl Stage {
    async fn stop(&self, node: NodeId) {
        self.cluster.kill(node, Death::Power, Duration::from_secs(3_600));
        self.sim.sleep(Duration::from_millis(1)).await;
    }

    async fn start(&self, nodes: &[NodeId]) {
        nodes.iter().for_each(|node| self.cluster.kill(*node, Death::Power, Duration::ZERO));
        self.pause_s(12).await;
    }

    async fn post_all(&self, node: NodeId, count: usize) {
        for _ in 0..count {
            assert!(matches!(self.post(node).await, Answer::Posted(_)));
        }
    }

    fn status(&self, node: NodeId) -> ClusterStatus {
        self.cluster.doors.door(node).expect("it runs").node.replicas()[0].status()
    }

    fn warnings(&self, node: NodeId) -> Vec<String> {
        self.cluster.doors.door(node).expect("it runs").node.replicas()[0].warnings()
    }

    fn diverged(&self) -> Vec<NodeId> {
        let ends = self.cluster.accidents().into_iter();
        ends.filter(|end| end.text == DIVERGED).map(|end| end.node).collect()
    }

    /// Only A and B acknowledge some posts, and run for `linger` more. Then B's log is damaged, and
    /// B and C start. Returns A, B, C, and how far A had applied.
    async fn lose_tail(
        &self,
        linger: Duration,
        damage: impl FnOnce(&Disk, DurableEnd),
    ) -> ([NodeId; 3], LogIndex) {
        let (a, b, c) = (self.leader(), self.others()[0], self.others()[1]);
        self.stop(c).await;
        self.pause_s(2).await;
        let before = self.cluster.disk(b).recorded_end();
        // The states are as they were last flushed: neither knows of the posts.
        let states = [a, b].map(|node| self.cluster.states(node)).concat();
        let flushed: Vec<_> = states.iter().map(|state| state.copy()).collect();
        self.post_all(a, 40).await;
        let applied = self.status(a).applied;
        self.sim.sleep(linger).await;
        self.stop(a).await;
        self.stop(b).await;
        states.iter().zip(&flushed).for_each(|(state, copy)| state.restore(copy));
        damage(&self.cluster.disk(b), before);
        self.start(&[b, c]).await;
        ([a, b, c], applied)
    }

    /// Restarts `node` with another hash chain, as if it had once applied an entry differently.
    async fn alter_chain(&self, node: NodeId) {
        self.pause_s(12).await;
        self.stop(node).await;
        let map = self.cluster.states(node)[0].map();
        let mut core = map.get(Table::Meta, b"engine/core").unwrap().expect("it was flushed");
        // Two versions, the secret and the index precede the chain.
        core[2 + 32 + 8] ^= node.0 as u8;
        let mut batch = WriteBatch::default();
        batch.put(Table::Meta, "engine/core", core);
        map.write(batch).and_then(|()| map.flush()).unwrap();
        self.start(&[node]).await;
    }
}

#[test]
fn a_node_whose_log_was_shortened_or_zeroed_does_not_vote() {
    for is_zeroed in [false, true] {
        on_three_nodes_with_log(1, NEVER_PURGED, |stage| async move {
            let damage = |disk: &Disk, before: DurableEnd| {
                disk.zero_log(before.position);
                if !is_zeroed {
                    disk.record_end(before);
                    disk.truncate_log();
                }
            };
            let ([a, b, c], applied) = stage.lose_tail(Duration::from_millis(1_100), damage).await;
            assert!(stage.last_words(b)[0].contains("truncated"), "{:?}", stage.last_words(b));
            assert!(membership::leader(&stage.cluster).is_none());
            stage.start(&[a]).await;
            assert!(stage.status(c).applied >= applied);
            assert_eq!((stage.cluster.record.conflicts().1, stage.diverged()), (vec![], vec![]));
        });
    }
}

#[test]
fn a_node_that_applied_what_the_leader_lacks_stops_and_keeps_its_state() {
    // The new leader's log is shorter than A's, or longer.
    for (seed, posts) in [(1, 1), (2, 1), (1, 100), (2, 100)] {
        on_three_nodes_with_log(seed, NEVER_PURGED, |stage| async move {
            let unnoticed = |disk: &Disk, before: DurableEnd| {
                disk.zero_log(before.position);
                disk.record_end(before);
            };
            let ([a, b, c], applied) = stage.lose_tail(Duration::from_millis(200), unnoticed).await;
            stage.post_all(b, posts).await;
            stage.start(&[a]).await;
            assert_eq!((stage.diverged(), stage.warnings(a)), (vec![a], vec![DIVERGED.into()]));
            assert!(!matches!(stage.post(a).await, Answer::Posted(_)));
            stage.post_all(c, 1).await;
            let status = stage.status(a);
            assert!(!status.health.is_healthy());
            assert!((applied.0..applied.0 + 5).contains(&status.applied.0), "{status:?}");
        });
    }
}

#[test]
fn a_node_with_another_chain_stops_only_when_a_majority_says_so() {
    on_three_nodes_with_log(1, NEVER_PURGED, |stage| async move {
        let (odd, same, absent) = (stage.leader(), stage.others()[0], stage.others()[1]);
        stage.stop(absent).await;
        stage.alter_chain(odd).await;
        stage.post_all(odd, 1).await;
        assert_eq!(stage.diverged(), []);
        assert!(stage.warnings(same)[0].contains("different states"));

        stage.start(&[absent]).await;
        assert_eq!((stage.diverged(), stage.warnings(odd)), (vec![odd], vec![DIVERGED.into()]));
        stage.post_all(same, 1).await;
    });
}

#[test]
fn chains_are_compared_and_equal_after_a_snapshot() {
    on_three_nodes_from(1, |stage| async move {
        let (leader, late) = (stage.leader(), stage.others()[0]);
        stage.stop(late).await;
        stage.post_all(leader, 300).await;
        stage.pause_s(3).await;
        stage.start(&[late]).await;
        assert!(stage.cluster.states(late).iter().any(|state| state.counters().installs > 0));
        let door = stage.cluster.doors.door(late).expect("it runs");
        assert!(door.node.replicas().iter().all(|replica| replica.metrics().comparisons > 0));
        assert_eq!((stage.diverged(), stage.warnings(late)), (vec![], vec![]));
    });
}
