//! Projects on one node or several, part by part, in a time of their own.

use super::*;
use crate::holds::HOLD_LIFE;

const MS: Duration = Duration::from_millis(1);
const KIB: usize = 1 << 10;
const FLOOD_PER_S_MIN: u64 = 150 << 10;
/// After so many late parts, trials have shown that a flood is not to blame, and the next is far away.
const TRIED: u32 = 4200;
const SMALL: (&str, usize) = ("small", KIB);

struct Node {
    neighbors: Neighbors,
    now: Duration,
}

impl Node {
    /// One whose parts have taken a millisecond.
    fn new(delay_max: Duration) -> Node {
        Node::with(Neighbors::new(delay_max, FLOOD_PER_S_MIN))
    }

    fn with(neighbors: Neighbors) -> Node {
        let mut node = Node { neighbors, now: Duration::ZERO };
        node.run(1, &[SMALL], MS);
        node
    }

    /// Each project has a request of its cost for each of `parts` parts. Gives the KiB that each has sent a second.
    fn run(&mut self, parts: u32, asks: &[(&str, usize)], takes: Duration) -> Vec<usize> {
        let mut all = vec![0; asks.len()];
        for _ in 0..parts {
            let since = self.now;
            self.now += takes;
            for ((project, cost), sent) in asks.iter().zip(&mut all) {
                let project = ProjectId::new(*project);
                self.neighbors.asked(&project, since);
                if !self.neighbors.holds(&project, since) {
                    self.neighbors.sent(&project, *cost, since);
                    self.neighbors.applied(&project, *cost, since, self.now);
                    *sent += cost / KIB;
                }
            }
        }
        all.iter().map(|sent| sent * 1000 / (takes * parts).as_millis() as usize).collect()
    }
}

#[test]
fn a_flood_gives_way_while_others_are_late_and_no_longer() {
    for kib in [10, 25, 100] {
        let (mut node, both) = (Node::new(2 * MS), [SMALL, ("flood", kib * KIB)]);
        assert_eq!(node.run(250, &both, 4 * MS), [250, kib * 250], "nobody is late");
        node.run(TRIED, &both, 5 * MS);
        let rates = node.run(2000, &both, 5 * MS);
        assert!(rates[0] == 200 && rates[1].abs_diff(1500) < 20, "{rates:?}");
        assert_eq!(node.neighbors.flood_per_s(node.now), Some(1500 << 10));
        node.run(2500, &both, 2 * MS);
        assert_eq!(node.run(500, &both, 2 * MS), [500, kib * 500]);
        assert_eq!(node.neighbors.flood_per_s(node.now), None);
        node.run(200, &both, 5 * MS);
        node.run(40, &both[1..], 5 * MS);
        assert_eq!(node.run(200, &both[1..], 5 * MS), [kib * 200], "it is alone");
    }
}

#[test]
fn a_flood_that_is_to_blame_is_held_to_the_least_rate_or_what_its_neighbor_does() {
    // The neighbor does 200 to 333 KiB a second.
    for (least, held) in [(100, 200..400), (800, 800..850)] {
        let mut node = Node::with(Neighbors::new(2 * MS, least << 10));
        let mut rates = Vec::new();
        for part in 0..6000 {
            let per_s = node.neighbors.flood_per_s(node.now).unwrap_or(u64::MAX);
            let is_late = per_s > 1000 << 10 || part % 10 == 0;
            node.run(1, &[SMALL, ("flood", 20 * KIB)], if is_late { 5 * MS } else { 3 * MS });
            rates.push(per_s >> 10);
        }
        let ends = [rates.iter().min(), rates[500..].iter().max()].map(Option::unwrap);
        assert!(ends.iter().all(|end| held.contains(*end)), "{ends:?} for {least}");
    }
}

/// A node whose flood has just been given a trial.
fn in_a_trial() -> Node {
    let mut node = Node::new(2 * MS);
    node.run(150, &[SMALL, ("flood", 20 * KIB)], 10 * MS);
    assert_eq!(node.neighbors.flood_per_s(node.now), Some(FLOOD_PER_S_MIN));
    node
}

#[test]
fn a_flood_is_not_taken_for_the_smallest_project_while_its_neighbor_waits() {
    let mut node = in_a_trial();
    for parts in [10, 25, 25, 25] {
        let since = node.now;
        node.run(parts, &[("flood", 20 * KIB)], 10 * MS);
        node.neighbors.applied(&ProjectId::new("small"), KIB, since, node.now);
        assert!(node.neighbors.flood_per_s(node.now).unwrap() <= FLOOD_PER_S_MIN);
    }
}

#[test]
fn a_flood_of_few_clients_is_not_let_go_because_it_waits_for_its_neighbors_parts() {
    let (mut node, flood) = (in_a_trial(), ProjectId::new("flood"));
    let (mut waits, mut due) = (0, node.now);
    for ms in 0..3000 {
        let (now, is_asked) = (node.now, ms % 50 == 0);
        if is_asked || now >= due {
            let both = [("flood", 2 * KIB), SMALL];
            node.run(1, &both[..1 + usize::from(is_asked)], MS);
            node.neighbors.packed(false, now);
            let rides = node.neighbors.rides(&flood, node.now);
            due = node.neighbors.next_due(node.now).filter(|_| rides).unwrap_or(now);
        } else {
            (node.now, waits) = (now + MS, waits + 1);
        }
        assert!(node.neighbors.is_flood(&flood, node.now), "after {ms} ms");
    }
    assert!(waits > 2000, "{waits}");
}

#[test]
fn a_trial_outlasts_a_pause_of_its_flood_but_not_its_end() {
    for (pause, is_on) in [(TRIAL_LIFE / 2, true), (TRIAL_LIFE, false)] {
        let mut node = in_a_trial();
        node.now += pause;
        node.run(1, &[SMALL], MS);
        assert_eq!(node.neighbors.trial.is_on(), is_on, "after {pause:?}");
    }
}

#[test]
fn a_flood_that_is_not_to_blame_keeps_ten_times_the_least_rate() {
    for (usual, kib) in [(500, 100), (500, 10), (5000, 100)] {
        let mut node = Node::with(Neighbors::new(2 * MS, (usual / 10) << 10));
        let both = [SMALL, ("flood", kib * KIB)];
        node.run(TRIED, &both, 5 * MS);
        let held = node.run(7000, &both, 5 * MS)[1] as u64;
        assert!(held.abs_diff(usual) <= usual / 20, "{held} for {usual}, by {kib} KiB");
    }
}

#[test]
fn a_request_that_takes_several_periods_of_a_flood_is_made_up_for() {
    let (mut node, both) = (Node::new(2 * MS), [SMALL, ("flood", 1000 * KIB)]);
    node.run(TRIED, &both, 5 * MS);
    assert!(node.run(7000, &both, 5 * MS)[1].abs_diff(1500) < 50);
}

#[test]
fn nobody_gives_way_to_an_equal_or_the_cluster_below_the_usual_rate_or_where_it_is_turned_off() {
    for (delay_max, other, kib) in [
        (2 * MS, ("equal", 4 * KIB), 15),
        (2 * MS, ("", KIB), 100),
        (2 * MS, SMALL, 7),
        (Duration::ZERO, SMALL, 100),
    ] {
        let (mut node, both) = (Node::new(delay_max), [other, ("busy", kib * KIB)]);
        node.run(TRIED, &both, 5 * MS);
        assert_eq!(node.run(2000, &both, 5 * MS)[1], kib * 200, "{other:?}");
    }
}

#[test]
fn a_flood_whose_clients_all_wait_is_held_all_the_same() {
    let mut node = Node::new(2 * MS);
    node.run(400, &[SMALL, ("flood", 100 * KIB)], 5 * MS);
    let flood = ProjectId::new("flood");
    node.neighbors.sent(&flood, 1000 * KIB, node.now);
    node.run(60, &[SMALL], 5 * MS);
    assert!(node.neighbors.holds(&flood, node.now));
    assert!(node.neighbors.shares(&[flood].into(), node.now).is_some());
}

#[test]
fn neither_posts_nor_reserves_pass_also_not_in_a_transaction() {
    let queue = || bessemer_model::QueueName::new("q");
    let ack = || Command::AckMessages { queue: queue(), handles: Vec::new() };
    let with_ack = |other| Command::Transaction { commands: vec![ack(), other] };
    assert!([ack(), with_ack(ack()), Command::DeleteProject].iter().all(settles));
    for begins in [
        Command::PostMessages { queue: queue(), messages: Vec::new() },
        Command::ReserveMessages { queue: queue(), count: 1, timeout: None, delete: false },
    ] {
        assert!(!settles(&begins) && !settles(&with_ack(begins)));
    }
}

#[test]
fn a_neighbor_that_asks_less_because_it_is_late_is_not_forgotten() {
    let (mut node, flood) = (Node::new(2 * MS), [("flood", 100 * KIB)]);
    let small = ProjectId::new("small");
    // It asks three nodes in turn, and waits 60 ms for each.
    let mut turn = || {
        let since = node.now;
        node.neighbors.asked(&small, since);
        let waiting = node.run(12, &flood, 5 * MS)[0];
        node.neighbors.applied(&small, KIB, since, node.now);
        (waiting + 2 * node.run(24, &flood, 5 * MS)[0]) / 3
    };
    let rates: Vec<usize> = (0..25).map(|_| turn()).collect();
    assert!(rates[5..].iter().all(|kib_per_s| *kib_per_s < 2000), "{rates:?}");
    node.run(100, &flood, 5 * MS);
    assert_eq!(node.run(100, &flood, 5 * MS), [20_000], "it has gone");
}

#[test]
fn the_second_late_part_in_a_row_cuts_by_how_late_it_is() {
    let (mut node, both) = (Node::new(2 * MS), [SMALL, ("flood", 40 * KIB)]);
    let late = |node: &mut Node| {
        let since = node.now;
        node.now += 20 * MS;
        node.neighbors.applied(&ProjectId::new("small"), KIB, since, node.now);
        node.neighbors.flood_per_s(node.now).map(|per_s| per_s >> 20)
    };
    node.run(150, &both, MS);
    assert_eq!([late(&mut node), late(&mut node)], [Some(28), Some(5)]);
    node.run(1500, &both[1..], MS);
    assert!(!node.neighbors.was_late, "that was long ago");
}

#[test]
fn one_stall_is_one_cut() {
    let mut node = Node::new(2 * MS);
    node.run(150, &[SMALL, ("flood", 8 * KIB)], MS);
    for _ in 0..10 {
        node.neighbors.applied(&ProjectId::new("small"), 100, node.now, node.now + 20 * MS);
    }
    assert_eq!(node.neighbors.flood_per_s(node.now).map(|per_s| per_s >> 20), Some(5));
}

#[test]
fn a_flood_stays_one_while_it_is_held_and_is_let_go_when_nobody_tells_of_delays() {
    let (mut node, flood) = (Node::new(2 * MS), ("flood", 40 * KIB));
    let both = [("small", 4 * KIB), flood];
    node.run(TRIED, &both, 5 * MS);
    assert!(node.run(2000, &both, 5 * MS)[1].abs_diff(1500) < 20);
    let both = [("large", 20 * KIB), ("flood", 100 * KIB)];
    node.run(400, &both, 5 * MS);
    assert_eq!(node.run(200, &both, 5 * MS), [4000, 20_000]);
}

#[test]
fn a_flood_that_is_held_to_less_than_its_neighbor_does_stays_one() {
    let (mut node, flood) = (in_a_trial(), ProjectId::new("flood"));
    let both = [("small", 2 * KIB), ("flood", 40 * KIB)];
    for _ in 0..200 {
        node.run(1, &both, 10 * MS);
        assert!(node.neighbors.is_flood(&flood, node.now));
    }
}

#[test]
fn a_flood_does_not_give_way_to_a_project_that_has_become_larger() {
    let mut node = Node::new(2 * MS);
    node.run(TRIED, &[SMALL, ("flood", 100 * KIB)], 5 * MS);
    let rates = node.run(2000, &[("small", 15 * KIB), ("flood", 100 * KIB)], 5 * MS);
    assert!(rates[1] >= rates[0], "{rates:?}");
    let rates = node.run(2000, &[("small", 15 * KIB), ("flood", 30 * KIB)], 5 * MS);
    assert!(rates[1] > 5500, "twice as much is no flood: {rates:?}");
}

/// Parts of 5 ms at two nodes, each of which tells the other. Gives the KiB a second of the last project at the second.
fn run_two(nodes: &mut [Node; 2], parts: u32, asks: [&[(&str, usize)]; 2]) -> usize {
    let mut sent = 0;
    for _ in 0..parts {
        nodes[0].run(1, asks[0], 5 * MS);
        sent += nodes[1].run(1, asks[1], 5 * MS).last().expect("somebody asks");
        for (from, to) in [(0, 1), (1, 0)] {
            if let Some(hold) = nodes[from].neighbors.hold_to_tell(nodes[from].now) {
                nodes[to].neighbors.heard(NodeId(from as u64), hold, nodes[to].now);
            }
        }
    }
    sent / parts as usize
}

const FLOOD: (&str, usize) = ("flood", 100 * KIB);

#[test]
fn a_flood_is_held_at_every_node_while_its_neighbor_at_one_is_late() {
    // At the second node nobody is late, or nobody else asks.
    for second in [&[SMALL, FLOOD][..], &[FLOOD]] {
        let mut nodes = [Node::new(2 * MS), Node::new(20 * MS)];
        run_two(&mut nodes, TRIED, [&[SMALL, FLOOD], second]);
        let held = run_two(&mut nodes, 2000, [&[SMALL, FLOOD], second]);
        assert!(held.abs_diff(1500) < 30, "{held}");
        run_two(&mut nodes, 150, [&[FLOOD], second]);
        assert_eq!(run_two(&mut nodes, 200, [&[FLOOD], second]), 20_000, "it has gone");
    }
}

#[test]
fn a_node_holds_none_that_is_not_named_and_keeps_its_own_promises() {
    for (neighbors, project, kib_per_s) in [
        (Neighbors::new(2 * MS, FLOOD_PER_S_MIN), "other", 20_000),
        (Neighbors::new(Duration::ZERO, FLOOD_PER_S_MIN), "flood", 20_000),
        (Neighbors::new(2 * MS, 4000 << 10), "flood", 4000),
    ] {
        let (mut nodes, alone) = ([Node::new(2 * MS), Node::with(neighbors)], (project, 100 * KIB));
        run_two(&mut nodes, 400, [&[SMALL, FLOOD], &[alone]]);
        let sent = run_two(&mut nodes, 1000, [&[SMALL, FLOOD], &[alone]]);
        assert!(sent.abs_diff(kib_per_s) < 30, "{sent} for {kib_per_s}");
    }
}

#[test]
fn nodes_do_not_keep_telling_each_other_of_a_flood_that_has_ended() {
    let mut nodes = [Node::new(2 * MS), Node::new(2 * MS)];
    run_two(&mut nodes, 400, [&[SMALL, FLOOD]; 2]);
    assert!(nodes.iter().all(|node| node.neighbors.heard.per_s(node.now).is_some()));
    run_two(&mut nodes, (4 * HOLD_LIFE.as_millis() / 5) as u32, [&[SMALL]; 2]);
    for Node { neighbors, now } in &nodes {
        assert!(neighbors.floods.is_empty() && neighbors.heard.per_s(*now).is_none());
    }
}

#[test]
fn a_late_part_where_the_flood_is_not_takes_a_quarter_as_anywhere() {
    let mut node = Node::new(2 * MS);
    for _ in 0..3 {
        let hold = Hold { per_s: 32 << 20, floods: vec![ProjectId::new("flood")] };
        node.neighbors.heard(NodeId(2), hold, node.now);
        node.run(100, &[SMALL], MS);
    }
    node.run(1, &[SMALL], 5 * MS);
    assert_eq!(node.neighbors.flood_per_s(node.now), Some(24 << 20));
}
