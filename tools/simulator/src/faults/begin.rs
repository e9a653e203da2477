//! How each fault begins, and passes by itself.
//!
//! Not here: faults of links (`links.rs`), scenes (`scenes.rs`).
//! Invariant: a fault that is over ends no other on the same thing.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::net::Channel;

use super::links::{a_link, bridge, flap, late, part, ring};
use super::{Fault, reach};
use crate::cluster::{Cluster, Death, Harm};
use crate::membership;
use crate::runtime::{BLOCKING_NS, ClockChange, Life};
use crate::scenes;
use crate::seed::Rng;
use crate::world::links::Link;

/// Blocking work on a slow disk takes this long, in nanoseconds.
const SLOW_DISK_NS: (u64, u64) = (5_000_000, 150_000_000);
/// A node that works writes something within this.
const NEXT_WRITE: Duration = Duration::from_millis(20);
/// Nodes have heard by then what others hold: they tell each other once a second.
const CALM: Duration = Duration::from_secs(3);
/// How long a leader may take to hand over.
const TRANSFER_WITHIN: Duration = Duration::from_secs(2);

/// What suffers for a while. Links are not here: they know their troubles themselves.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Thing {
    Room(NodeId),
    Speed(NodeId),
    Process(NodeId),
    Answers,
}

/// Until when each thing suffers. A fault on a thing that suffers already takes over; it is over when
/// both are.
#[derive(Clone, Default)]
pub(super) struct Lasting {
    until: Arc<Mutex<BTreeMap<Thing, Duration>>>,
}

impl Lasting {
    /// Does `end` after `length`, unless another fault on `thing` lasts longer.
    fn until(
        &self,
        cluster: &Cluster,
        thing: Thing,
        length: Duration,
        end: impl FnOnce(&Cluster) + Send + 'static,
    ) {
        let lasting = self.clone();
        lasting.extend(thing, cluster.sim.now() + length);
        later(cluster, length, move |cluster| {
            let now = cluster.sim.now();
            if lasting.extend(thing, now) == now {
                end(cluster);
            }
        });
    }

    /// Lets `thing` suffer until `at` at least; tells until when it does.
    fn extend(&self, thing: Thing, at: Duration) -> Duration {
        let mut until = self.until.lock().unwrap_or_else(PoisonError::into_inner);
        let last = until.entry(thing).or_default();
        *last = at.max(*last);
        *last
    }
}

/// Does something after `length`, whatever else happens until then.
pub(super) fn later(
    cluster: &Cluster,
    length: Duration,
    act: impl FnOnce(&Cluster) + Send + 'static,
) {
    let cluster = cluster.clone();
    cluster.sim.clone().spawn(Life::HARNESS, async move {
        cluster.sim.sleep(length).await;
        act(&cluster);
    });
}

/// Whether there is something for `fault` to hurt, on `one` where it is a fault of one node.
pub(super) fn can_begin(cluster: &Cluster, fault: Fault, one: NodeId) -> bool {
    match fault {
        Fault::KillOne | Fault::Stop | Fault::Pause | Fault::Snapshot => {
            cluster.life(one).is_some()
        }
        Fault::Transfer | Fault::Membership => membership::leader(cluster).is_some(),
        Fault::RottenState | Fault::Flip | Fault::Wipe | Fault::OldCopy => cluster.may_harm(one),
        _ => true,
    }
}

/// Begins a fault, on the node where it is one of a single node; what passes by itself passes after
/// `length`.
pub(super) async fn begin(
    cluster: &Cluster,
    lasting: &Lasting,
    (fault, one): (Fault, NodeId),
    length: Duration,
    rng: &mut Rng,
) {
    let nodes = cluster.nodes();
    // A trouble of links lasts as long as it is held.
    let hold = |trouble| later(cluster, length, move |_| drop(trouble));
    let on_link = |name, link, rng: &mut Rng| {
        hold(cluster.net.trouble(name, vec![a_link(&nodes, rng)], link));
    };
    match fault {
        Fault::KillOne => kill(cluster, one, death(rng), length, rng),
        Fault::KillAll => {
            let death = death(rng);
            for node in nodes {
                let down = Duration::from_millis(rng.below(3_000));
                kill(cluster, node, death, down, rng);
            }
        }
        Fault::Stop => {
            if let Some(door) = cluster.doors.door(one) {
                door.stop.set();
            }
        }
        Fault::PowerInCall => cluster.disk(one).power_fails_after(rng.below(200)),
        Fault::SyncFails => cluster.disk(one).fail_syncs(),
        Fault::Isolate => hold(part(cluster, "messages stalled by isolation", &[one])),
        Fault::Part => {
            let mut nodes = nodes;
            rng.shuffle(&mut nodes);
            let size = rng.between(1, nodes.len() as u64 - 1) as usize;
            hold(part(cluster, "messages stalled by a partition", &nodes[..size]));
        }
        Fault::OneWay => on_link("messages stalled one way", Link::cut(), rng),
        Fault::Flap => flap(cluster, a_link(&nodes, rng), length, rng),
        Fault::SlowLink => {
            let link = Link { delay_us: (1_000, 120_000), bytes_per_ms: 500, ..Link::default() };
            on_link("messages delayed", link, rng);
        }
        Fault::BadLink => {
            let link = Link { reset_per_million: 30_000, ..Link::default() };
            on_link("streams broken by a bad link", link, rng);
        }
        Fault::SlowDisk => {
            cluster.set_blocking_ns(one, SLOW_DISK_NS);
            let end = move |cluster: &Cluster| cluster.set_blocking_ns(one, BLOCKING_NS);
            lasting.until(cluster, Thing::Speed(one), length, end);
        }
        Fault::DiskLow | Fault::DiskFull => {
            let low = fault == Fault::DiskLow;
            let free_bytes =
                if low { rng.between(1, cluster.settings.segment_bytes - 1) } else { 0 };
            cluster.disk(one).leave_free(Some(free_bytes));
            let end = move |cluster: &Cluster| cluster.disk(one).leave_free(None);
            lasting.until(cluster, Thing::Room(one), length, end);
        }
        Fault::Pause => {
            let Some(life) = cluster.life(one) else { return };
            cluster.sim.set_paused(life, true);
            cluster.witness.expect_pause(&cluster.sim, life);
            lasting.until(cluster, Thing::Process(one), length, move |cluster| {
                if let Some(life) = cluster.life(one) {
                    cluster.sim.set_paused(life, false);
                }
            });
        }
        Fault::WallJump => {
            let range = *rng.pick(&[100u64, 2_000, 100_000]);
            let by_ms = rng.between(0, 2 * range) as i64 - range as i64;
            cluster.sim.change_clock(one, ClockChange::JumpWall { by_ms });
        }
        Fault::Drift => {
            let ppm = rng.between(0, 20_000) as i64 - 10_000;
            cluster.sim.change_clock(one, ClockChange::Drift { ppm });
        }
        Fault::Transfer => {
            membership::hand_over(cluster, one, TRANSFER_WITHIN);
        }
        Fault::Membership => membership::change(cluster, rng).await,
        Fault::Snapshot => snapshot(cluster, one),
        Fault::DropForward => {
            for other in nodes.into_iter().filter(|other| *other != one) {
                cluster.net.break_streams(one, other, Channel::Forward);
            }
        }
        Fault::Late => late(cluster, a_link(&nodes, rng), rng),
        Fault::Bridge => hold(bridge(cluster, rng)),
        Fault::Ring => hold(ring(cluster, rng)),
        Fault::Strobe => strobe(cluster, one, length, rng),
        Fault::TransferStorm => transfers(cluster, length, rng),
        Fault::ReadFails => cluster.disk(one).fail_reads(*rng.pick(&[20_000, 300_000])),
        Fault::LoseAnswers => {
            cluster.doors.lose_answers(*rng.pick(&[50_000, 400_000]));
            let end = |cluster: &Cluster| cluster.doors.lose_answers(0);
            lasting.until(cluster, Thing::Answers, length, end);
        }
        Fault::RottenState => cluster.rot(one),
        Fault::Flip => {
            calm(cluster).await;
            cluster.harm(one, Harm::Flip, length);
            cluster.sim.sleep(length + CALM).await;
        }
        Fault::Wipe => cluster.harm(one, Harm::Wipe, length),
        Fault::OldCopy => {
            cluster.take_copy(one);
            cluster.sim.sleep(length).await;
            calm(cluster).await;
            let down = Duration::from_millis(rng.below(2_000));
            cluster.harm(one, Harm::OldCopy, down);
            cluster.sim.sleep(down + CALM).await;
        }
        Fault::OtherMajority => scenes::other_majority(cluster, rng).await,
        Fault::ForgottenVote => scenes::forgotten_vote(cluster, rng).await,
        Fault::StaleMember => scenes::stale_member(cluster).await,
        Fault::LearnerMajority => scenes::learner_majority(cluster).await,
    }
}

/// Waits until every node is on and can be reached. What a node lost is known to its peers alone, so
/// that it must meet one that knows: no log can tell that it was longer.
async fn calm(cluster: &Cluster) {
    reach(cluster);
    cluster.sim.sleep(CALM).await;
    reach(cluster);
    cluster.sim.sleep(CALM).await;
}

/// Ends the process of `node`. Half of the power cuts come in the middle of one of its next writes.
fn kill(cluster: &Cluster, node: NodeId, death: Death, down: Duration, rng: &mut Rng) {
    if death == Death::Process || rng.chance(500_000) {
        return cluster.kill(node, death, down);
    }
    cluster.disk(node).power_fails_after(rng.below(3));
    later(cluster, NEXT_WRITE, move |cluster| cluster.kill(node, death, down));
}

fn death(rng: &mut Rng) -> Death {
    *rng.pick(&[Death::Process, Death::Power])
}

fn strobe(cluster: &Cluster, node: NodeId, length: Duration, rng: &mut Rng) {
    let (cluster, mut rng) = (cluster.clone(), rng.fork());
    cluster.sim.clone().spawn(Life::HARNESS, async move {
        let end = cluster.sim.now() + length;
        let by_ms = rng.between(4, 260_000) as i64;
        let mut ahead = false;
        while cluster.sim.now() < end || ahead {
            ahead = !ahead;
            let by_ms = if ahead { by_ms } else { -by_ms };
            cluster.sim.change_clock(node, ClockChange::JumpWall { by_ms });
            cluster.sim.sleep(Duration::from_millis(rng.between(1, 200))).await;
        }
    });
}

fn transfers(cluster: &Cluster, length: Duration, rng: &mut Rng) {
    let (cluster, mut rng) = (cluster.clone(), rng.fork());
    cluster.sim.clone().spawn(Life::HARNESS, async move {
        let end = cluster.sim.now() + length;
        while cluster.sim.now() < end {
            let to = *rng.pick(&cluster.nodes());
            membership::hand_over(&cluster, to, TRANSFER_WITHIN);
            cluster.sim.sleep(Duration::from_millis(rng.between(50, 700))).await;
        }
    });
}

fn snapshot(cluster: &Cluster, node: NodeId) {
    let Some(door) = cluster.doors.door(node) else { return };
    let sim = cluster.sim.clone();
    cluster.sim.spawn(door.life, async move {
        for replica in door.node.replicas() {
            let result = replica.take_snapshot().await.map_err(|error| error.kind());
            sim.note(format_args!("snapshot of {node}: {result:?}"));
        }
    });
}
