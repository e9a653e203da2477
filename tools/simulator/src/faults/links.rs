//! Faults of links: each is a trouble of its own, which ends alone (`world/links.rs`).
//!
//! Not here: which of them comes when.

use std::time::Duration;

use bessemer_model::NodeId;
use bessemer_seam::net::Channel;

use super::begin::later;
use crate::cluster::Cluster;
use crate::runtime::Life;
use crate::seed::Rng;
use crate::world::links::{Direction, Link};
use crate::world::net::Trouble;

pub(super) fn a_link(nodes: &[NodeId], rng: &mut Rng) -> Direction {
    let from = *rng.pick(nodes);
    let others: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != from).collect();
    (from, *rng.pick(&others))
}

/// Cuts every link between `side` and the other nodes, both ways.
pub(crate) fn part(cluster: &Cluster, name: &'static str, side: &[NodeId]) -> Trouble {
    let others: Vec<NodeId> =
        cluster.nodes().into_iter().filter(|node| !side.contains(node)).collect();
    part_between(cluster, name, side, &others)
}

/// Cuts every link between the two sides, both ways.
pub(crate) fn part_between(
    cluster: &Cluster,
    name: &'static str,
    side: &[NodeId],
    other: &[NodeId],
) -> Trouble {
    let pairs = side.iter().flat_map(|from| other.iter().map(|to| (*from, *to)));
    let links = pairs.flat_map(|(from, to)| [(from, to), (to, from)]).collect();
    cluster.net.trouble(name, links, Link::cut())
}

/// Lets some node alone reach both of two sides.
pub(super) fn bridge(cluster: &Cluster, rng: &mut Rng) -> Trouble {
    let mut nodes = cluster.nodes();
    rng.shuffle(&mut nodes);
    let (_, others) = nodes.split_first().expect("a cluster has nodes");
    let size = rng.between(1, (others.len() as u64 / 2).max(1)) as usize;
    part_between(cluster, "messages stalled by a bridge", &others[..size], &others[size..])
}

/// Lets each node reach its two neighbors alone.
pub(super) fn ring(cluster: &Cluster, rng: &mut Rng) -> Trouble {
    let mut nodes = cluster.nodes();
    rng.shuffle(&mut nodes);
    let neighbors = |a: usize, b: usize| {
        let apart = a.abs_diff(b);
        apart <= 1 || apart == nodes.len() - 1
    };
    let mut links = Vec::new();
    for (a, from) in nodes.iter().enumerate() {
        for (b, to) in nodes.iter().enumerate() {
            if !neighbors(a, b) {
                links.push((*from, *to));
            }
        }
    }
    cluster.net.trouble("messages stalled by a ring", links, Link::cut())
}

/// Slows a link down until much is on its way, then breaks its streams for their senders alone.
pub(super) fn late(cluster: &Cluster, (from, to): Direction, rng: &mut Rng) {
    let link = Link { delay_us: (100_000, 900_000), ..Link::default() };
    let slow = cluster.net.trouble("messages delayed for long", vec![(from, to)], link);
    let length = Duration::from_millis(rng.between(100, 900));
    let late = Duration::from_millis(rng.between(200, 4_000));
    later(cluster, length, move |cluster| {
        drop(slow);
        for channel in [Channel::Append, Channel::Control, Channel::Snapshot, Channel::Forward] {
            cluster.net.break_streams_late(from, to, channel, late);
        }
    });
}

/// Cuts and heals a link again and again.
pub(super) fn flap(cluster: &Cluster, link: Direction, length: Duration, rng: &mut Rng) {
    let (cluster, mut rng) = (cluster.clone(), rng.fork());
    cluster.sim.clone().spawn(Life::HARNESS, async move {
        let end = cluster.sim.now() + length;
        while cluster.sim.now() < end {
            let name = "messages stalled by a flapping link";
            let cut = cluster.net.trouble(name, vec![link], Link::cut());
            cluster.sim.sleep(Duration::from_millis(rng.between(20, 700))).await;
            drop(cut);
            cluster.sim.sleep(Duration::from_millis(rng.between(20, 700))).await;
        }
    });
}
