//! What seeds have found, each as the shortest way there: named after the seed that found it.
//!
//! Not here: seeds themselves (`seeds.rs`), which find other things when the plan of a seed changes.

use std::time::Duration;

use bessemer_history::event::{Answer, Op};
use bessemer_model::{LogIndex, Millis, NodeId};
use bessemer_seam::consensus::{Member, MembershipChange};
use bessemer_simulator::cluster::{Cluster, Death, Harm};
use bessemer_simulator::membership;
use bessemer_simulator::node::member;
use bessemer_simulator::run::Plan;
use bessemer_simulator::runtime::{Life, Sim, SimRuntime};
use bessemer_simulator::trace::TraceTo;
use bessemer_simulator::workload::Workload;
use bessemer_simulator::world::links::Link;
use bessemer_simulator::world::net::Trouble;
use openraft_rt::AsyncRuntime;

pub struct Stage {
    pub sim: Sim,
    pub cluster: Cluster,
    workload: std::sync::Arc<Workload>,
}

/// Runs `test` on three nodes whose queues are made, with a log that is soon purged.
fn on_three_nodes<F: Future<Output = ()>>(test: impl FnOnce(Stage) -> F) {
    on_three_nodes_from(1, test);
}

pub fn on_three_nodes_from<F: Future<Output = ()>>(seed: u64, test: impl FnOnce(Stage) -> F) {
    on_three_nodes_with_log(seed, 10_000, test);
}

pub fn on_three_nodes_with_log<F: Future<Output = ()>>(
    seed: u64,
    log_bytes: u64,
    test: impl FnOnce(Stage) -> F,
) {
    let mut runtime = SimRuntime::with_seed(seed, TraceTo::Hash);
    let sim = runtime.sim();
    runtime.block_on(async move {
        let mut settings = Plan::of(1).settings;
        settings.nodes = 3;
        settings.snapshot_every_bytes = log_bytes;
        settings.log_bytes_max = log_bytes;
        settings.log_bytes_keep = 0;
        let cluster = Cluster::new(&sim, settings);
        sim.spawn(Life::HARNESS, cluster.clone().supervise());
        let workload = Workload::new(&cluster, u64::MAX);
        workload.set_up(&mut sim.fork_rng()).await;
        test(Stage { sim, cluster, workload }).await;
    });
}

impl Stage {
    pub fn leader(&self) -> NodeId {
        membership::leader(&self.cluster).expect("there is a leader").me
    }

    /// The nodes that do not lead.
    pub fn others(&self) -> Vec<NodeId> {
        let leader = self.leader();
        self.cluster.nodes().into_iter().filter(|node| *node != leader).collect()
    }

    /// Neither hears the other while this is held.
    pub fn cut(&self, one: NodeId, other: NodeId) -> Trouble {
        self.cluster.net.trouble("cut", vec![(one, other), (other, one)], Link::cut())
    }

    pub async fn post(&self, node: NodeId) -> Answer {
        let (uids, delay) = (vec![self.workload.uid()], Millis::ZERO);
        let op = Op::Post { queue: 0, uids, delay, key: None, keyed: false };
        self.workload.call(node, op, None, None).await
    }

    pub async fn pause_s(&self, seconds: u64) {
        self.sim.sleep(Duration::from_secs(seconds)).await;
    }

    pub fn last_words(&self, node: NodeId) -> Vec<String> {
        let ends = self.cluster.accidents().into_iter();
        ends.filter(|end| end.node == node).map(|end| end.text).collect()
    }
}

/// openraft refuses entries while it hands over; the leader's own lane asked it again and again.
#[test]
fn seed_12_a_leader_that_hands_over_to_a_node_it_cannot_reach_runs_in_no_circle() {
    on_three_nodes(|stage| async move {
        let (leader, target) = (stage.leader(), stage.others()[0]);
        let _cut = stage.cut(leader, target);
        membership::ask(
            &stage.cluster,
            MembershipChange::Transfer { to: target },
            Duration::from_secs(2),
        );
        let (began, polls) = (stage.sim.now(), stage.sim.polls());
        for _ in 0..20 {
            drop(stage.post(leader).await);
        }
        let spent_s = (stage.sim.now() - began).as_secs_f64().max(1.0);
        let per_second = (stage.sim.polls() - polls) as f64 / spent_s;
        assert!(per_second < 30_000.0, "{per_second} polls a second");
    });
}

/// A peer that had crashed since it met a node knew its boot and its directory no more.
#[test]
fn seed_5003_a_node_on_an_empty_disk_is_refused_by_a_peer_that_crashed_right_after_it_met_it() {
    on_three_nodes(|stage| async move {
        let others = stage.others();
        let (emptied, forgetful) = (others[0], others[1]);
        let leader = stage.leader();
        assert!(matches!(stage.post(leader).await, Answer::Posted(_)));
        stage.cluster.kill(forgetful, Death::Power, Duration::ZERO);
        stage.cluster.harm(emptied, Harm::Wipe, Duration::ZERO);
        let _alone = [stage.cut(leader, emptied), stage.cut(leader, forgetful)];
        stage.pause_s(10).await;
        // The two of them are a majority, of which one lost what it had acknowledged.
        let led = membership::leader(&stage.cluster).map(|status| status.me);
        assert!(led.is_none_or(|node| node == leader), "{led:?} leads");
        assert!(!stage.last_words(emptied).is_empty(), "it is not told");
    });
}

/// A node on an older disk was refused by a peer that knew, and let in by one that did not.
#[test]
fn seed_5003_a_node_that_was_refused_once_keeps_away_from_peers_that_know_less() {
    on_three_nodes(|stage| async move {
        let (leader, others) = (stage.leader(), stage.others());
        let (old, isolated) = (others[0], others[1]);
        stage.cluster.take_copy(old);
        let from_leader = stage.cut(isolated, leader);
        let from_old = stage.cut(isolated, old);
        for _ in 0..20 {
            assert!(matches!(stage.post(leader).await, Answer::Posted(_)));
        }
        stage.pause_s(2).await;
        // It meets the leader, which knows what it held; then only the one that was away.
        stage.cluster.harm(old, Harm::OldCopy, Duration::ZERO);
        stage.pause_s(3).await;
        assert!(!stage.last_words(old).is_empty(), "it is not told");
        let _cut = stage.cut(leader, old);
        drop(from_old);
        stage.pause_s(10).await;
        let led = membership::leader(&stage.cluster).map(|status| status.me);
        assert!(led.is_none_or(|node| node == leader), "{led:?} leads without what was posted");
        drop(from_leader);
        stage.pause_s(5).await;
        assert!(matches!(stage.post(leader).await, Answer::Posted(_)));
    });
}

/// A follower had applied what its slow device then lost. openraft drops the log up to the state, and
/// an older snapshot left a hole behind it, so that nobody could be fed from there.
#[test]
fn seed_78_a_state_ahead_of_its_own_log_offers_no_older_snapshot() {
    for seed in 0..60 {
        on_three_nodes_from(seed, |stage| async move {
            let (leader, slow) = (stage.leader(), stage.others()[0]);
            let life = stage.cluster.life(slow).expect("it runs");
            stage.sim.set_blocking_ns(life, (50_000_000, 400_000_000));
            // Until somewhere in the middle of a snapshot.
            for _ in 0..60 + 3 * seed {
                assert!(matches!(stage.post(leader).await, Answer::Posted(_)));
            }
            stage.cluster.kill(slow, Death::Power, Duration::ZERO);
            stage.pause_s(1).await;
            let door = stage.cluster.doors.door(slow).expect("it is back");
            let metrics = door.node.replicas()[0].metrics();
            let (snapshot, purged) = (metrics.snapshot, metrics.purged);
            assert!(snapshot == LogIndex(0) || snapshot >= purged, "seed {seed}: {metrics:?}");
        });
    }
}

/// A leader was deposed while its last commits came in. openraft applies those after an entry of the
/// new leader; the snapshot that was to bring it waited for them, for ever.
#[test]
fn seed_131_a_deposed_leader_that_holds_commits_back_takes_a_snapshot() {
    for seed in 0..100 {
        on_three_nodes_from(seed, |stage| async move {
            let (old, others) = (stage.leader(), stage.others());
            let life = stage.cluster.life(old).expect("it runs");
            stage.sim.set_blocking_ns(life, (1_000_000, 10_000_000));
            for _ in 0..40 {
                let workload = stage.workload.clone();
                let (uids, delay) = (vec![workload.uid()], Millis::ZERO);
                let op = Op::Post { queue: 0, uids, delay, key: None, keyed: false };
                stage.sim.spawn(Life::HARNESS, async move {
                    drop(workload.call(old, op, None, None).await);
                });
            }
            // When others have acknowledged them, and its own disk has not.
            stage.sim.sleep(Duration::from_micros(4_800 + 20 * (seed % 20))).await;
            membership::hand_over(&stage.cluster, others[0], Duration::from_secs(2));
            let leader = || membership::leader(&stage.cluster).map(|status| status.me);
            while leader().is_none_or(|leader| leader == old) {
                stage.sim.sleep(Duration::from_micros(50)).await;
            }
            let alone = [stage.cut(old, others[0]), stage.cut(old, others[1])];
            for _ in 0..200 {
                while !matches!(stage.post(others[0]).await, Answer::Posted(_)) {}
            }
            stage.pause_s(3).await;
            drop(alone);
            stage.pause_s(40).await;
            let applied = stage.cluster.doors.statuses(0).into_iter().map(|(_, one)| one.applied);
            let applied: Vec<LogIndex> = applied.collect();
            assert!(applied.len() == 3 && applied[1..] == applied[..2], "seed {seed}: {applied:?}");
        });
    }
}

/// A node whose join was never finished stayed a member, however often it was replaced.
#[test]
fn seed_80_a_node_that_never_caught_up_is_replaced_as_well() {
    on_three_nodes(|stage| async move {
        let (lost, new) = (stage.cluster.add(), stage.cluster.add());
        let others = stage.cluster.nodes().into_iter().filter(|node| *node != lost);
        let _alone: Vec<Trouble> = others.map(|node| stage.cut(node, lost)).collect();
        let address = |node: NodeId| (format!("node-{node}:7000"), format!("node-{node}:8080"));
        let (peer_address, http_address) = address(lost);
        let join = MembershipChange::Join { node: lost, peer_address, http_address };
        // Long enough to outlast the check of its version and add it as a learner.
        membership::ask(&stage.cluster, join, Duration::from_secs(5));
        stage.pause_s(7).await;
        assert_eq!(membership::leader(&stage.cluster).expect("there is a leader").members.len(), 4);
        let (peer_address, http_address) = address(new);
        let replace = MembershipChange::Replace { old: lost, new, peer_address, http_address };
        membership::ask(&stage.cluster, replace, Duration::from_secs(10));
        stage.pause_s(10).await;
        let status = membership::leader(&stage.cluster).expect("there is a leader");
        let members: Vec<NodeId> = status.members.iter().map(|member| member.node).collect();
        assert_eq!(members, [NodeId(1), NodeId(2), NodeId(3), new]);
    });
}

/// A damaged snapshot was refused, and the same one was sent again, until the log had grown enough
/// for another; which would lie in the same files.
#[test]
fn seed_60_a_leader_whose_snapshot_is_damaged_ends_and_another_feeds_the_new_node() {
    on_three_nodes(|stage| async move {
        let leader = stage.leader();
        for _ in 0..200 {
            assert!(matches!(stage.post(leader).await, Answer::Posted(_)));
        }
        stage.pause_s(3).await;
        stage.cluster.rot(leader);
        let node = stage.cluster.add();
        let Member { peer_address, http_address, .. } = member(node);
        let join = MembershipChange::Join { node, peer_address, http_address };
        membership::ask(&stage.cluster, join, Duration::from_secs(20));
        stage.pause_s(20).await;
        let counters = stage.cluster.states(node)[0].counters();
        let words = stage.last_words(leader);
        assert!(words.iter().any(|words| words.contains("damaged")), "{words:?}");
        assert!(counters.installs > 0, "it is not fed");
    });
}

/// A flush that failed for want of room let the state take no more, and so no peer that had started
/// anew was admitted ever after.
#[test]
fn seed_589_a_node_that_could_not_write_down_a_peer_comes_back_when_there_is_room() {
    on_three_nodes(|stage| async move {
        let (leader, others) = (stage.leader(), stage.others());
        let (full, other) = (others[0], others[1]);
        // Alone, it applies nothing, and has nothing to flush after a while.
        let alone = [stage.cut(full, leader), stage.cut(full, other)];
        stage.pause_s(15).await;
        for node in [other, leader] {
            stage.cluster.kill(node, Death::Process, Duration::ZERO);
            stage.pause_s(3).await;
        }
        stage.cluster.disk(full).leave_free(Some(0));
        drop(alone);
        stage.pause_s(3).await;
        stage.cluster.disk(full).leave_free(None);
        stage.pause_s(10).await;
        let words = stage.last_words(full);
        assert!(words.iter().any(|words| words.contains("recording a peer")), "{words:?}");
        assert!(matches!(stage.post(full).await, Answer::Posted(_)));
    });
}

/// openraft does not know the term before it has read its log.
#[test]
fn seed_1637_a_node_says_no_older_term_right_after_its_start() {
    on_three_nodes(|stage| async move {
        let node = stage.others()[0];
        stage.cluster.kill(stage.leader(), Death::Process, Duration::from_secs(8));
        stage.pause_s(5).await;
        let said = || {
            let statuses = stage.cluster.doors.statuses(0).into_iter();
            statuses.map(|(_, status)| status).find(|status| status.me == node)
        };
        let before = said().expect("it runs").term;
        assert!(before > 1, "another one was elected");
        stage.cluster.kill(node, Death::Process, Duration::ZERO);
        let mut looks = 0;
        while looks < 100 {
            if let Some(status) = said() {
                assert!(status.term >= before, "it says term {}", status.term);
                looks += 1;
            }
            stage.sim.sleep(Duration::from_micros(100)).await;
        }
    });
}

/// A node that came back believed what it knew of tokens before it went.
#[test]
fn seed_1039_a_token_that_was_revoked_while_a_node_was_off_is_refused_there_at_once() {
    on_three_nodes(|stage| async move {
        let (leader, off) = (stage.leader(), stage.others()[0]);
        let token = stage.workload.mint(off, 0).await.expect("a token is made");
        // The state is flushed: it knows the token at the next start, before anything is replayed.
        stage.pause_s(15).await;
        stage.cluster.kill(off, Death::Power, Duration::from_secs(6));
        stage.pause_s(1).await;
        let revoked = stage.workload.call(leader, Op::Revoke { token }, None, None).await;
        assert_eq!(revoked, Answer::Revoked);
        while stage.cluster.doors.door(off).is_none() {
            stage.sim.sleep(Duration::from_millis(1)).await;
        }
        let (timeout, wait) = (Millis(1_000), Millis::ZERO);
        let op = Op::Reserve { queue: 0, count: 1, timeout, wait };
        let answer = stage.workload.call(off, op, Some(token), None).await;
        assert_eq!(answer, Answer::Unauthorized);
    });
}

/// A node that was cut off had heard of the revocation, and still looked into its cache first.
#[test]
fn a_token_that_was_revoked_while_a_node_was_cut_off_is_refused_there_at_once() {
    for seed in 0..30 {
        on_three_nodes_from(seed, |stage| async move {
            let (leader, others) = (stage.leader(), stage.others());
            let (away, other) = (others[0], others[1]);
            let token = stage.workload.mint(away, 0).await.expect("a token is made");
            let (timeout, wait) = (Millis(1_000), Millis::ZERO);
            let reserve = || Op::Reserve { queue: 0, count: 1, timeout, wait };
            let answer = stage.workload.call(away, reserve(), Some(token), None).await;
            assert!(matches!(answer, Answer::Reserved(_)), "{answer:?}");
            let alone = [stage.cut(away, leader), stage.cut(away, other)];
            let revoked = stage.workload.call(leader, Op::Revoke { token }, None, None).await;
            assert_eq!(revoked, Answer::Revoked);
            stage.pause_s(4).await;
            drop(alone);
            // Until it finds a leader it does not know, and says so.
            let mut answer = Answer::NotDone;
            while answer == Answer::NotDone {
                answer = stage.workload.call(away, reserve(), Some(token), None).await;
            }
            assert_eq!(answer, Answer::Unauthorized, "seed {seed}");
        });
    }
}

/// Faults may not take the disks of a majority: not even while all machines are off, and nobody says who has left.
#[test]
fn seed_8379_who_was_asked_to_leave_does_not_count_among_those_that_stay_whole() {
    on_three_nodes(|stage| async move {
        let (leader, others) = (stage.leader(), stage.others());
        assert!(stage.cluster.may_harm(others[0]));
        let leave = MembershipChange::Leave { node: others[1] };
        membership::ask_of(&stage.cluster, leader, leave, Duration::from_secs(1));
        stage.cluster.nodes().into_iter().for_each(|node| {
            stage.cluster.kill(node, Death::Power, Duration::from_secs(1));
        });
        assert!(!stage.cluster.may_harm(others[0]));
    });
}

/// A node that has just installed a snapshot holds more than its log says.
#[test]
fn a_node_that_installs_a_snapshot_on_a_slow_disk_is_not_taken_for_one_that_lost_data() {
    for seed in 0..2 {
        on_three_nodes_from(seed, |stage| async move {
            let (leader, others) = (stage.leader(), stage.others());
            let (behind, other) = (others[0], others[1]);
            let alone = [stage.cut(behind, leader), stage.cut(behind, other)];
            for _ in 0..200 {
                assert!(matches!(stage.post(leader).await, Answer::Posted(_)));
            }
            stage.pause_s(10).await;
            let life = stage.cluster.life(behind).expect("it runs");
            stage.sim.set_blocking_ns(life, (200_000_000, 400_000_000));
            drop(alone);
            stage.pause_s(90).await;
            assert_eq!(stage.last_words(behind), Vec::<String>::new());
            let installs = stage.cluster.states(behind)[0].counters().installs;
            assert!(installs > 0, "it came back by log");
        });
    }
}
