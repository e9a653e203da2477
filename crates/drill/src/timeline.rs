//! Outages, leaders and the health of members, as the drill saw them. None of it is judged.
//!
//! Times are milliseconds since the start of the drill.

use std::collections::BTreeMap;

use bessemer_wire_core::reflect::Word;
use bessemer_wire_core::v1::{ClusterStatus, Health};
use serde::Serialize;

/// An outage is at least this long a time in which no request of the message traffic succeeded.
pub const OUTAGE_MS_MIN: u64 = 500;
/// A leader that is seen again within this time is taken to have led throughout.
const LEADER_GAP_MS_MAX: u64 = 1_000;
/// After an election, the health of reachable members is out of date for a shorter time than this.
const UNHEALTHY_MS_MIN: u64 = 2_000;

#[derive(Clone, Debug, Default, Serialize)]
pub struct Timeline {
    pub outages: Vec<Outage>,
    pub leaders: Vec<Leader>,
    pub unhealthy_members: Vec<Unhealthy>,
    pub events: Vec<Event>,
    /// Every member that was seen, in ascending order.
    pub nodes: Vec<u64>,
    #[serde(skip)]
    succeeded_ms: u64,
    /// The first error since the last success.
    #[serde(skip)]
    error: Option<String>,
    #[serde(skip)]
    unhealthy_since_ms: BTreeMap<u64, u64>,
    #[serde(skip)]
    is_stopped: bool,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Outage {
    pub from_ms: u64,
    pub duration_ms: u64,
    /// False if it outlasted the drill.
    pub has_ended: bool,
    /// The first error in it; `None` if the requests only waited.
    pub error: Option<String>,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Leader {
    pub node: u64,
    pub term: u64,
    /// When it was first and last seen to lead.
    pub from_ms: u64,
    pub to_ms: u64,
}

/// A time in which the leader reported a member as not healthy.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Unhealthy {
    pub node: u64,
    pub from_ms: u64,
    /// `None` if it outlasted the drill.
    pub to_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Event {
    pub at_ms: u64,
    pub text: String,
}

impl Timeline {
    pub fn add(&mut self, at_ms: u64, text: String) {
        self.events.push(Event { at_ms, text });
    }

    pub fn failed(&mut self, error: &str) {
        self.error.get_or_insert_with(|| error.to_owned());
    }

    pub fn succeeded(&mut self, now_ms: u64) {
        self.tick(now_ms);
        if let Some(outage) = self.outages.last_mut().filter(|outage| !outage.has_ended) {
            outage.has_ended = true;
            let text = format!("the outage ended after {}", seconds(outage.duration_ms));
            self.add(now_ms, text);
        }
        (self.succeeded_ms, self.error) = (now_ms, None);
    }

    /// Starts or lengthens an outage, if nothing has succeeded for long enough.
    pub fn tick(&mut self, now_ms: u64) {
        let (from_ms, duration_ms) = (self.succeeded_ms, now_ms.saturating_sub(self.succeeded_ms));
        if duration_ms < OUTAGE_MS_MIN || self.is_stopped {
            return;
        }
        if self.is_in_outage() {
            self.outages.pop();
        } else {
            let why = self.error.as_deref().unwrap_or("requests get no response");
            self.add(now_ms, format!("outage: {why}"));
        }
        self.outages.push(Outage {
            from_ms,
            duration_ms,
            has_ended: false,
            error: self.error.clone(),
        });
    }

    pub fn is_in_outage(&self) -> bool {
        self.outages.last().is_some_and(|outage| !outage.has_ended)
    }

    /// The message traffic has ended, so a time without a success is no outage.
    pub fn stop_finding_outages(&mut self) {
        self.is_stopped = true;
    }

    /// Takes the status of a healthy node. It ignores one that still follows an earlier leader.
    pub fn saw(&mut self, status: &ClusterStatus, now_ms: u64) {
        let (Some(node), term) = (status.leader, status.term) else { return };
        match self.leaders.last_mut() {
            Some(last) if term < last.term => return,
            Some(last) if term == last.term && now_ms <= last.to_ms + LEADER_GAP_MS_MAX => {
                last.to_ms = now_ms;
            }
            last => {
                if last.is_none_or(|last| last.term != term) {
                    self.add(now_ms, format!("node {node} is the leader, in term {term}"));
                }
                self.leaders.push(Leader { node, term, from_ms: now_ms, to_ms: now_ms });
            }
        }
        self.nodes.extend(status.members.iter().map(|member| member.node));
        self.nodes.sort_unstable();
        self.nodes.dedup();
        for node in self.nodes.clone() {
            let health = status.members.iter().find(|it| it.node == node).map(|it| it.health());
            match health {
                Some(Health::Unspecified) => {}
                Some(Health::Healthy) => self.end_unhealthy(node, "is healthy again", now_ms),
                None => self.end_unhealthy(node, "was removed", now_ms),
                Some(health) => self.start_unhealthy(node, health, now_ms),
            }
        }
    }

    fn start_unhealthy(&mut self, node: u64, health: Health, now_ms: u64) {
        let from_ms = *self.unhealthy_since_ms.entry(node).or_insert(now_ms);
        let is_certain = health == Health::Unreachable || now_ms >= from_ms + UNHEALTHY_MS_MIN;
        if is_certain && self.open_span(node).is_none() {
            self.unhealthy_members.push(Unhealthy { node, from_ms, to_ms: None });
            let text = format!("node {node} is not healthy: {}", health.word().replace('_', " "));
            self.add(now_ms, text);
        }
    }

    fn end_unhealthy(&mut self, node: u64, what: &str, now_ms: u64) {
        self.unhealthy_since_ms.remove(&node);
        if let Some(span) = self.open_span(node) {
            span.to_ms = Some(now_ms);
            let text = format!("node {node} {what} after {}", seconds(now_ms - span.from_ms));
            self.add(now_ms, text);
        }
    }

    fn open_span(&mut self, node: u64) -> Option<&mut Unhealthy> {
        self.unhealthy_members.iter_mut().find(|span| span.node == node && span.to_ms.is_none())
    }

    pub fn longest_outage(&self) -> Option<&Outage> {
        self.outages.iter().max_by_key(|outage| outage.duration_ms)
    }

    pub fn leader_changes(&self) -> usize {
        self.leaders.windows(2).filter(|pair| pair[0].node != pair[1].node).count()
    }
}

/// As `12:05`, in minutes and seconds.
pub fn clock(ms: u64) -> String {
    format!("{}:{:02}", ms / 60_000, ms / 1_000 % 60)
}

/// As `1.5 s`.
pub fn seconds(ms: u64) -> String {
    format!("{}.{} s", ms / 1_000, ms / 100 % 10)
}

#[cfg(test)]
mod tests {
    use bessemer_wire_core::v1::Member;

    use super::*;

    fn texts(timeline: &Timeline) -> Vec<&str> {
        timeline.events.iter().map(|event| event.text.as_str()).collect()
    }

    #[test]
    fn an_outage_runs_from_one_success_to_the_next() {
        let mut timeline = Timeline::default();
        timeline.failed("one node is down");
        timeline.succeeded(400);
        timeline.failed("no leader");
        timeline.failed("refused");
        timeline.tick(1_000);
        timeline.tick(2_000);
        assert_eq!(texts(&timeline), ["outage: no leader"]);
        timeline.succeeded(2_900);
        timeline.succeeded(3_500);
        timeline.tick(4_200);
        let found: Vec<_> =
            timeline.outages.iter().map(|it| (it.from_ms, it.duration_ms, it.has_ended)).collect();
        assert_eq!(found, [(400, 2_500, true), (2_900, 600, true), (3_500, 700, false)]);
        assert_eq!(timeline.longest_outage().unwrap().error.as_deref(), Some("no leader"));
        assert_eq!(texts(&timeline)[1], "the outage ended after 2.5 s");
    }

    #[test]
    fn idleness_after_the_traffic_is_no_outage() {
        let mut timeline = Timeline::default();
        timeline.stop_finding_outages();
        timeline.tick(9_000);
        assert_eq!(timeline.outages, []);
    }

    #[test]
    fn leaders_and_members_are_reported_when_they_change() {
        let status = |leader, term, first: Health| ClusterStatus {
            leader: Some(leader),
            term,
            members: vec![Member { node: 1, health: first.into(), ..Default::default() }],
            ..Default::default()
        };
        let mut timeline = Timeline::default();
        timeline.saw(&status(1, 4, Health::NoLeader), 0);
        timeline.saw(&status(1, 4, Health::Healthy), 500);
        timeline.saw(&status(2, 5, Health::Unreachable), 1_000);
        timeline.saw(&status(1, 4, Health::Healthy), 1_200);
        timeline.saw(&status(2, 5, Health::CatchingUp), 1_500);
        timeline.saw(&status(2, 5, Health::Healthy), 9_000);
        let expected = [
            "node 1 is the leader, in term 4",
            "node 2 is the leader, in term 5",
            "node 1 is not healthy: unreachable",
            "node 1 is healthy again after 8.0 s",
        ];
        assert_eq!(texts(&timeline), expected);
        let spans: Vec<_> = timeline.leaders.iter().map(|it| (it.from_ms, it.to_ms)).collect();
        assert_eq!(spans, [(0, 500), (1_000, 1_500), (9_000, 9_000)]);
        assert_eq!(timeline.leader_changes(), 1);
    }
}
