//! Projects that share a node: how much each may send, so that a flood leaves the others their speed.
//!
//! Not here: turns and parts (`proposer.rs`), clocks. All amounts are costs in bytes, as the proposer counts them.
//! Invariants: a project that has the node to itself is never held back, nor are projects that are all of about one size; no flood is
//!   held below its least rate, and below its usual one only in a trial (`trial.rs`).
//! Source: decision 0026; the delay is judged as in LEDBAT (RFC 6817).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bessemer_model::{Command, ProjectId};

use crate::trial::Trial;

/// While several projects use a node, its parts and what each project has on its way are smaller: that is in the way of
/// all others.
pub(crate) const SHARED_PART_BYTES: usize = 8 << 10;
pub(crate) const SHARED_PROJECT_BYTES: usize = 16 << 10;
/// So long after one has asked for something, others share the node with it; and what they ask is compared for so long at a
/// time. Short: one that asks now and then is not to slow them all the time.
pub(crate) const SHARED_FOR: Duration = Duration::from_millis(100);

/// A project floods when it does this many times what another does, and half of its usual rate.
const FLOOD_TIMES: usize = 4;
/// Its usual rate, which it keeps unless floods are to blame for the delay, is this many times its least.
const USUAL_TIMES: u64 = 10;
/// Where a flood is held no more, in bytes a second.
const FLOOD_PER_S_MAX: u64 = 64 << 20;
/// One that was quiet may send at once what it may in this time.
const BURST: Duration = Duration::from_millis(200);
/// A flood waits for a neighbor's part only while it is so far ahead of its rate. That takes 80 ms at most, so it loses nothing.
const RIDES_AHEAD: Duration = Duration::from_millis(100);
/// And is still so far ahead afterwards, which counts as being held.
const HELD_AHEAD: Duration = Duration::from_millis(20);
/// What passes a flood's line is made up for by the line, up to so long.
const DEBT_MAX: Duration = Duration::from_secs(2);
/// Only so small a share of a part says how busy the cluster is: a larger one takes its own time.
const PROBE_BYTES_MAX: usize = 16 << 10;
/// What such shares have said is forgotten after this long without one.
const PROBE_LIFE: Duration = Duration::from_secs(1);
/// And what a trial has shown after this long: the next flood is another, but the next burst of one is not.
const TRIAL_LIFE: Duration = Duration::from_secs(60);
/// Who waits for each answer asks the less often the later it comes, and may ask other nodes in between: it is expected back for
/// so many times as long as it has waited.
const EXPECTED_TIMES: u32 = 4;
/// A part may take this many times as long as the fastest before it has any delay: it waits for the syncs of those before it.
const FASTEST_TIMES: u32 = 2;
/// The fastest is forgotten by this part of it in each period, by half in five minutes: disks and leaders change.
const FASTEST_FADES: u32 = 4096;
/// A late part takes this part of their rate from floods, and one in time gives that part back. It stays where it is when one
/// in seventy is late.
const LATE_TAKES: u64 = 4;
const IN_TIME_GIVES: u64 = 256;

/// The most that a part may cost, and that one project may have on its way.
#[derive(Clone, Copy)]
pub(crate) struct Shares {
    pub part_bytes: usize,
    pub project_bytes: usize,
}

pub(crate) struct Neighbors {
    /// `None` where floods do not give way.
    delay_max: Option<Duration>,
    /// What they are held to at least.
    flood_per_s_min: u64,
    trial: Trial,
    /// Who asked last, and when.
    last: Option<(ProjectId, Duration)>,
    /// When somebody else last did.
    other_at: Option<Duration>,
    /// What each project has had applied since `period_began`.
    done: BTreeMap<ProjectId, usize>,
    period_began: Duration,
    /// Of the period before this one. What each has sent takes its time up to there.
    floods: BTreeMap<ProjectId, Duration>,
    /// What each of them may send.
    flood_per_s: u64,
    /// What the largest of them has done in that period, by the second.
    seen_per_s: u64,
    /// And the smallest project, in the last period in which not only floods did something.
    smallest_per_s: u64,
    probed_at: Duration,
    /// When the rate was last made less: parts from before say nothing of the new rate.
    cut_at: Duration,
    /// The last part that said something was late.
    was_late: bool,
    /// Until then floods keep their rate, whether a neighbor asks or not.
    expected_until: Duration,
    /// Until then floods that are ahead make no part of their own.
    rides_until: Duration,
    /// The shortest that a part has taken lately.
    fastest: Duration,
}

impl Default for Neighbors {
    fn default() -> Neighbors {
        Neighbors::new(Duration::ZERO, FLOOD_PER_S_MAX)
    }
}

impl Neighbors {
    /// Floods give way while they delay others by more than `delay_max`, down to `flood_per_s_min`; with no delay they never do.
    pub fn new(delay_max: Duration, flood_per_s_min: u64) -> Neighbors {
        Neighbors {
            delay_max: Some(delay_max).filter(|delay| !delay.is_zero()),
            flood_per_s_min: flood_per_s_min.clamp(1, FLOOD_PER_S_MAX),
            trial: Trial::default(),
            last: None,
            other_at: None,
            done: BTreeMap::new(),
            period_began: Duration::ZERO,
            floods: BTreeMap::new(),
            flood_per_s: FLOOD_PER_S_MAX,
            seen_per_s: 0,
            smallest_per_s: 0,
            probed_at: Duration::ZERO,
            cut_at: Duration::ZERO,
            was_late: false,
            expected_until: Duration::ZERO,
            rides_until: Duration::ZERO,
            fastest: Duration::from_secs(1),
        }
    }

    /// `project` asks for something.
    pub fn asked(&mut self, project: &ProjectId, now: Duration) {
        if is_own(project) {
            return;
        }
        match &mut self.last {
            Some((last, at)) if last == project => *at = now,
            last => self.other_at = last.replace((project.clone(), now)).map(|(_, at)| at),
        }
    }

    /// Whether another than `project` has asked lately; itself, it may only wait.
    fn has_neighbor(&self, project: &ProjectId, now: Duration) -> bool {
        let at = match &self.last {
            Some((last, at)) if last != project => Some(*at),
            Some(_) | None => self.other_at,
        };
        at.is_some_and(|at| now.saturating_sub(at) < SHARED_FOR)
    }

    /// Whether the rate of the flood `project` is of use to somebody.
    fn gives_way(&self, project: &ProjectId, now: Duration) -> bool {
        now < self.expected_until || self.has_neighbor(project, now)
    }

    /// A part that was packed at `since` is applied; `cost` of it was that of `project`.
    pub fn applied(&mut self, project: &ProjectId, cost: usize, since: Duration, now: Duration) {
        let Some(delay_max) = self.delay_max.filter(|_| !is_own(project)) else { return };
        if now >= self.period_began + SHARED_FOR {
            self.begin_period(now);
        }
        *self.done.entry(project.clone()).or_default() += cost;
        let took = now.saturating_sub(since);
        self.fastest = self.fastest.min(took);
        if cost > PROBE_BYTES_MAX || self.floods.contains_key(project) {
            return;
        }
        let expected_for = (SHARED_FOR + took * EXPECTED_TIMES).min(PROBE_LIFE);
        self.expected_until = self.expected_until.max(now + expected_for);
        if !self.floods.is_empty() && since >= self.cut_at {
            self.probe(took, self.fastest * FASTEST_TIMES + delay_max, now);
        }
    }

    /// A small part beside a flood `took` so long; up to `in_time` is not late.
    fn probe(&mut self, took: Duration, in_time: Duration, now: Duration) {
        let is_late = took > in_time;
        let mut per_s = self.flood_per_s + self.flood_per_s / IN_TIME_GIVES;
        if is_late {
            self.cut_at = now;
            let before = self.flood_per_s.min(self.seen_per_s);
            per_s = before - before / LATE_TAKES;
            if self.was_late {
                // Not one stall, but a queue.
                per_s = per_s.min(before * in_time.as_micros() as u64 / took.as_micros() as u64);
            }
        }
        (self.was_late, self.probed_at) = (is_late, now);
        // At the usual rate, it swings above that: each part in time gives a little back.
        if self.trial.is_on() || self.flood_per_s <= 2 * self.usual_per_s() {
            self.trial.count(took, in_time);
        }
        // Held to what its neighbor does, a flood would be none, and let go.
        let lowest = (2 * self.smallest_per_s).clamp(self.flood_per_s_min, self.usual_per_s());
        let per_s_min = if self.trial.is_on() { lowest } else { self.usual_per_s() };
        self.flood_per_s = per_s.clamp(per_s_min, FLOOD_PER_S_MAX);
    }

    /// What floods keep also where a disk is uneven by itself.
    fn usual_per_s(&self) -> u64 {
        (self.flood_per_s_min * USUAL_TIMES).min(FLOOD_PER_S_MAX)
    }

    fn begin_period(&mut self, now: Duration) {
        let done = std::mem::take(&mut self.done);
        let least = done.values().min().copied().unwrap_or_default();
        let most = done.values().max().copied().unwrap_or_default();
        let per_s = |cost: usize| cost as u64 * 1000 / SHARED_FOR.as_millis() as u64;
        let per_s_min = self.usual_per_s() / 2;
        let is_flood = |cost: &usize| per_s(*cost) >= per_s_min && cost / FLOOD_TIMES >= least;
        let are_alone = done.keys().all(|project| self.floods.contains_key(project));
        let stay = are_alone && now < self.expected_until;
        self.floods.retain(|project, spent_until| {
            // Held back, a flood looks smaller than it is, and after a large request it is not seen at all.
            let (cost, is_held) = (done.get(project), *spent_until > now + HELD_AHEAD);
            stay || cost.is_some_and(is_flood) || (is_held && cost.is_none_or(|cost| *cost > least))
        });
        for (project, _) in done.into_iter().filter(|(_, cost)| is_flood(cost)) {
            self.floods.entry(project).or_default();
        }
        self.seen_per_s = per_s(most);
        if !are_alone {
            self.smallest_per_s = per_s(least);
        }
        if now >= self.probed_at + TRIAL_LIFE {
            self.trial = Trial::default();
        }
        if now >= self.probed_at + PROBE_LIFE {
            (self.flood_per_s, self.was_late) = (FLOOD_PER_S_MAX, false);
        }
        self.period_began = now;
        self.fastest += self.fastest / FASTEST_FADES;
    }

    /// The largest part, and the most that one project has on its way; `None` where each of those that wait has the node to
    /// itself.
    pub fn shares(&self, waiting: &VecDeque<ProjectId>, now: Duration) -> Option<Shares> {
        let shares = Shares { part_bytes: SHARED_PART_BYTES, project_bytes: SHARED_PROJECT_BYTES };
        let is_shared = |project| !is_own(project) && self.has_neighbor(project, now);
        waiting.iter().any(is_shared).then_some(shares)
    }

    /// Whether `project` is a flood that is held to a rate.
    pub fn is_flood(&self, project: &ProjectId, now: Duration) -> bool {
        self.flood_per_s(now).is_some() && self.floods.contains_key(project)
    }

    /// Whether `project` is a flood that is ahead of its rate.
    pub fn holds(&self, project: &ProjectId, now: Duration) -> bool {
        self.gives_way(project, now)
            && self.floods.get(project).is_some_and(|until| *until > now + BURST)
    }

    /// Whether `project` is a flood whose small requests had better wait for a neighbor's part: what is in a neighbor's way is less
    /// their bytes than each round of agreement that they take.
    pub fn rides(&self, project: &ProjectId, now: Duration) -> bool {
        now < self.rides_until
            && self.gives_way(project, now)
            && self.floods.get(project).is_some_and(|until| *until > now + RIDES_AHEAD)
    }

    /// A part was packed. Unless it `is_full`, floods wait for the next for as long as they take to fill one.
    pub fn packed(&mut self, is_full: bool, now: Duration) {
        self.rides_until = if is_full { now } else { now + self.time_for(SHARED_PART_BYTES) };
    }

    fn time_for(&self, cost: usize) -> Duration {
        Duration::from_micros(cost as u64 * 1_000_000 / self.flood_per_s)
    }

    /// `project` has sent so much.
    pub fn sent(&mut self, project: &ProjectId, cost: usize, now: Duration) {
        let counts = self.gives_way(project, now) && self.flood_per_s < FLOOD_PER_S_MAX;
        let takes = self.time_for(cost);
        if let Some(spent_until) = self.floods.get_mut(project).filter(|_| counts) {
            *spent_until = (now.max(*spent_until) + takes).min(now + DEBT_MAX);
        }
    }

    /// When the next flood that is ahead of its rate may go on.
    pub fn next_due(&self, now: Duration) -> Option<Duration> {
        let due = self.floods.values().map(|until| until.saturating_sub(BURST));
        let rides = self.floods.keys().any(|project| self.rides(project, now));
        due.chain(rides.then_some(self.rides_until)).filter(|due| *due > now).min()
    }

    /// What floods are held to, in bytes a second; `None` while there is none, or nobody is late.
    pub fn flood_per_s(&self, now: Duration) -> Option<u64> {
        let is_flooded = !self.floods.is_empty() && now < self.period_began + 2 * SHARED_FOR;
        Some(self.flood_per_s).filter(|per_s| is_flooded && *per_s < FLOOD_PER_S_MAX)
    }
}

/// Whether `command` begins no work, and so may pass a flood's line. Posts never do: those of a stream keep their order.
pub(crate) fn settles(command: &Command) -> bool {
    match command {
        Command::Transaction { commands } => commands.iter().all(settles),
        Command::ReserveMessages { .. } => false,
        _ => !command.grows(),
    }
}

/// The cluster's own requests are few, and nobody waits for them.
pub(crate) fn is_own(project: &ProjectId) -> bool {
    project.as_str().is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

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
            node.run(1500, &both, 2 * MS);
            assert_eq!(node.run(500, &both, 2 * MS), [500, kib * 500]);
            assert_eq!(node.neighbors.flood_per_s(node.now), None);
            node.run(200, &both, 5 * MS);
            node.run(40, &both[1..], 5 * MS);
            assert_eq!(node.run(200, &both[1..], 5 * MS), [kib * 200], "it is alone");
        }
    }

    #[test]
    fn a_flood_that_is_to_blame_is_held_to_the_least_rate_or_twice_what_its_neighbor_does() {
        // The neighbor does 200 to 333 KiB a second.
        for (least, held) in [(300, 400..750), (800, 800..850)] {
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

    /// What `SMALL` does with a part each 10 ms, twice.
    const TWICE_SMALL: u64 = 200 << 10;

    /// A node whose flood has just been given a trial.
    fn in_a_trial() -> Node {
        let mut node = Node::new(2 * MS);
        node.run(150, &[SMALL, ("flood", 20 * KIB)], 10 * MS);
        assert_eq!(node.neighbors.flood_per_s(node.now), Some(TWICE_SMALL));
        node
    }

    #[test]
    fn a_flood_is_not_taken_for_the_smallest_project_while_its_neighbor_waits() {
        let mut node = in_a_trial();
        for parts in [10, 25, 25, 25] {
            let since = node.now;
            node.run(parts, &[("flood", 20 * KIB)], 10 * MS);
            node.neighbors.applied(&ProjectId::new("small"), KIB, since, node.now);
            assert!(node.neighbors.flood_per_s(node.now).unwrap() <= TWICE_SMALL);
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
    fn nobody_gives_way_to_an_equal_or_the_cluster_below_the_usual_rate_or_where_it_is_turned_off()
    {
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
}
