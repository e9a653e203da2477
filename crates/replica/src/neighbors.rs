//! Projects that share a node: how much each may send, so that a flood leaves the others their speed.
//!
//! Not here: turns and parts (`proposer.rs`), how nodes tell each other (`holds.rs`), clocks. All amounts are costs in bytes, as the proposer counts them.
//! Invariants: a project that has the cluster to itself is never held back, nor are projects that are all of about one size; no flood
//!   is held below its least rate, and below its usual one only in a trial of some node (`trial.rs`).
//! Source: decision 0026; the delay is judged as in LEDBAT (RFC 6817).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bessemer_model::{Command, NodeId, ProjectId};

use crate::holds::{HOLD_FLOODS_MAX, Heard, Hold, TELL_EVERY};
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
/// in 150 is late: a p99 is to be in time.
const LATE_TAKES: u64 = 4;
const IN_TIME_GIVES: u64 = 512;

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
    heard: Heard,
    /// When the other nodes are told again.
    tell_at: Duration,
    /// Who asked last, and when.
    last: Option<(ProjectId, Duration)>,
    /// When somebody else last did.
    other_at: Option<Duration>,
    /// What each project has had applied since `period_began`.
    done: BTreeMap<ProjectId, usize>,
    period_began: Duration,
    /// Of the period before this one. What each has sent takes its time up to there.
    floods: BTreeMap<ProjectId, Duration>,
    /// What each of them may send, for all that the neighbors at this node need.
    flood_per_s: u64,
    /// What the largest of them has done in that period, by the second; `None` where none did anything here.
    seen_per_s: Option<u64>,
    /// And the smallest project that is none, in the last period in which one did something.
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
            heard: Heard::default(),
            tell_at: Duration::ZERO,
            last: None,
            other_at: None,
            done: BTreeMap::new(),
            period_began: Duration::ZERO,
            floods: BTreeMap::new(),
            flood_per_s: FLOOD_PER_S_MAX,
            seen_per_s: None,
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
        now < self.expected_until
            || self.has_neighbor(project, now)
            || self.heard.names(project, now)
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
            let before = self.per_s(now).min(self.seen_per_s.unwrap_or(FLOOD_PER_S_MAX));
            per_s = before - before / LATE_TAKES;
            if self.was_late {
                // Not one stall, but a queue.
                per_s = per_s.min(before * in_time.as_micros() as u64 / took.as_micros() as u64);
            }
        }
        (self.was_late, self.probed_at) = (is_late, now);
        if !self.trial.is_on() && self.per_s(now) < self.usual_per_s() {
            self.trial.skip();
        } else if self.per_s(now) <= 2 * self.lowest_per_s() {
            // At its lowest, it swings above that: each part in time gives a little back. Higher up, nothing is tried.
            self.trial.count(took, in_time);
        }
        self.flood_per_s = per_s.clamp(self.lowest_per_s(), FLOOD_PER_S_MAX);
    }

    /// The lowest that this node asks for. Never less than its smallest neighbor does.
    fn lowest_per_s(&self) -> u64 {
        let per_s = if self.trial.is_on() { self.flood_per_s_min } else { self.usual_per_s() };
        self.smallest_per_s.clamp(per_s, FLOOD_PER_S_MAX)
    }

    /// What floods keep also where a disk is uneven by itself.
    fn usual_per_s(&self) -> u64 {
        (self.flood_per_s_min * USUAL_TIMES).min(FLOOD_PER_S_MAX)
    }

    fn begin_period(&mut self, now: Duration) {
        let done = std::mem::take(&mut self.done);
        let least = done.values().min().copied().unwrap_or_default();
        let per_s_min = self.usual_per_s() / 2;
        let is_flood = |cost: &usize| per_s(*cost) >= per_s_min && cost / FLOOD_TIMES >= least;
        let smallest = self.done_by(&done, false).min();
        let stay = smallest.is_none() && now < self.expected_until;
        // Beside projects that are all large, one that does no more than they do is no flood.
        let equal = smallest.filter(|per_s| *per_s >= self.usual_per_s()).unwrap_or_default();
        self.floods.retain(|project, spent_until| {
            // Held back, a flood looks smaller than it is, and after a large request it is not seen at all.
            let (cost, is_ahead) = (done.get(project), *spent_until > now + HELD_AHEAD);
            let is_held = is_ahead && cost.is_none_or(|cost| per_s(*cost) > equal);
            stay || is_held || cost.is_some_and(is_flood) || self.heard.names(project, now)
        });
        for (project, _) in done.iter().filter(|(_, cost)| is_flood(cost)) {
            self.floods.entry(project.clone()).or_default();
        }
        self.seen_per_s = self.done_by(&done, true).max();
        self.smallest_per_s = self.done_by(&done, false).min().unwrap_or(self.smallest_per_s);
        if now >= self.probed_at + TRIAL_LIFE {
            self.trial = Trial::default();
        }
        if now >= self.probed_at + PROBE_LIFE {
            (self.flood_per_s, self.was_late) = (FLOOD_PER_S_MAX, false);
        }
        self.period_began = now;
        self.fastest += self.fastest / FASTEST_FADES;
    }

    /// What each of the floods has `done` in a period, or each of the others, by the second.
    fn done_by(
        &self,
        done: &BTreeMap<ProjectId, usize>,
        floods: bool,
    ) -> impl Iterator<Item = u64> {
        let some =
            done.iter().filter(move |(project, _)| self.floods.contains_key(project) == floods);
        some.map(|(_, cost)| per_s(*cost))
    }

    /// What the other nodes are to be told now: while a neighbor is here, and floods have a rate for its sake.
    pub fn hold_to_tell(&mut self, now: Duration) -> Option<Hold> {
        let is_needed = now < self.expected_until && !self.floods.is_empty();
        if !is_needed || self.flood_per_s == FLOOD_PER_S_MAX || now < self.tell_at {
            return None;
        }
        self.tell_at = now + TELL_EVERY;
        // Not all that it has heard of: two nodes would name one to each other that has long ended.
        let held = self.floods.iter().filter(|(_, until)| **until > now + HELD_AHEAD);
        let floods = held.map(|(project, _)| project.clone()).take(HOLD_FLOODS_MAX).collect();
        Some(Hold { per_s: self.flood_per_s, floods })
    }

    /// Another node has told of its own.
    pub fn heard(&mut self, from: NodeId, hold: Hold, now: Duration) {
        if self.delay_max.is_none() {
            return;
        }
        if now >= self.period_began + SHARED_FOR {
            self.begin_period(now);
        }
        for project in &hold.floods {
            self.floods.entry(project.clone()).or_default();
        }
        self.heard.note(from, hold, now);
    }

    /// What each flood may send: the least that any node needs.
    fn per_s(&self, now: Duration) -> u64 {
        let heard = self.heard.per_s(now).unwrap_or(FLOOD_PER_S_MAX);
        heard.clamp(self.flood_per_s_min, self.flood_per_s)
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
        self.rides_until = if is_full { now } else { now + self.time_for(SHARED_PART_BYTES, now) };
    }

    fn time_for(&self, cost: usize, now: Duration) -> Duration {
        Duration::from_micros(cost as u64 * 1_000_000 / self.per_s(now))
    }

    /// `project` has sent so much.
    pub fn sent(&mut self, project: &ProjectId, cost: usize, now: Duration) {
        let counts = self.gives_way(project, now) && self.per_s(now) < FLOOD_PER_S_MAX;
        let takes = self.time_for(cost, now);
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
        Some(self.per_s(now)).filter(|per_s| is_flooded && *per_s < FLOOD_PER_S_MAX)
    }
}

/// So much in one period, by the second.
fn per_s(cost: usize) -> u64 {
    cost as u64 * 1000 / SHARED_FOR.as_millis() as u64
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
#[path = "neighbors_tests.rs"]
mod tests;
