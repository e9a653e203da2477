//! Rate limits: posts of a project that is over its limit wait here, and so do their clients.
//!
//! Two limits apply. The node's (`project_posts_per_s_max`) counts posts at this node. The
//! project's (`Quota::posts_per_s_max`) also counts those of other nodes, as they are applied.
//! Not here: bounds (`proposer.rs`), clocks. An immediate refusal would be retried immediately.
//! Invariants: the posts of a project leave in their order; one that nobody waits for any more costs nothing.
//! Source: the generic cell rate algorithm (ITU-T I.371); decision 0002.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bessemer_model::ProjectId;

/// A project that was quiet may post at once what it may in this time.
const BURST: Duration = Duration::from_millis(100);
/// Posts that wait leave together at this beat: one by one, each would cost an entry and its syncs.
const BEAT_MS: u128 = 25;
/// A post that would wait longer for the project's limit is refused. Three busy nodes triple the
/// wait, which still ends within the default request timeout.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// What waits.
pub(crate) trait Post {
    /// How many it brings; 0 once it is withdrawn.
    fn messages(&self) -> u32;
    fn bytes(&self) -> usize;
}

pub(crate) struct Pace<P> {
    /// Messages per second of each project at this node; 0 is unlimited.
    node_limit: u64,
    /// Messages per second over all nodes, of the projects that have a limit.
    limits: BTreeMap<ProjectId, u64>,
    /// Of projects that have posted lately.
    lines: BTreeMap<ProjectId, Line<P>>,
}

struct Line<P> {
    /// Each with its number of messages when it arrived.
    posts: VecDeque<(P, u64)>,
    bytes: usize,
    /// Messages of `posts`.
    waiting: u64,
    /// Messages that other nodes posted while a post waited here. They delay the posts after that
    /// one, so that no node can starve another.
    owed: u64,
    /// What has left uses up the node's limit until here, and the project's until here.
    node_until: Duration,
    project_until: Duration,
}

impl<P> Default for Line<P> {
    fn default() -> Self {
        let (node_until, project_until) = (Duration::ZERO, Duration::ZERO);
        Line { posts: VecDeque::new(), bytes: 0, waiting: 0, owed: 0, node_until, project_until }
    }
}

impl<P> Line<P> {
    fn spent_until(&self) -> Duration {
        self.node_until.max(self.project_until)
    }
}

/// The time that `messages` take at `per_s`; none without a limit.
fn cost(messages: u64, per_s: u64) -> Duration {
    Duration::from_nanos(messages.saturating_mul(1_000_000_000).checked_div(per_s).unwrap_or(0))
}

/// When the beat of this number is.
fn beat(number: u128) -> Duration {
    Duration::from_millis((number * BEAT_MS) as u64)
}

impl<P> Default for Pace<P> {
    fn default() -> Self {
        Pace { node_limit: 0, limits: BTreeMap::new(), lines: BTreeMap::new() }
    }
}

impl<P: Post> Pace<P> {
    pub fn new(node_limit: u32) -> Self {
        Pace { node_limit: node_limit.into(), ..Pace::default() }
    }

    /// Sets the limit of `project`, 0 for none. What it used of an earlier limit is forgiven.
    pub fn set_limit(&mut self, project: ProjectId, per_s: u64) {
        if self.limits.get(&project).copied().unwrap_or(0) == per_s {
            return;
        }
        if let Some(line) = self.lines.get_mut(&project) {
            (line.project_until, line.owed) = (Duration::ZERO, 0);
        }
        if per_s == 0 {
            self.limits.remove(&project);
        } else {
            self.limits.insert(project, per_s);
        }
    }

    /// The projects that have a limit.
    pub fn limited(&self) -> Vec<ProjectId> {
        self.limits.keys().cloned().collect()
    }

    /// Whether posts of `project` have to go through `hold`.
    pub fn applies_to(&self, project: &ProjectId) -> bool {
        self.node_limit != 0 || self.limits.contains_key(project) || self.held(project).0 > 0
    }

    /// Whether another post of `project` would have to wait too long for the project's limit.
    pub fn is_over_limit(&self, project: &ProjectId, now: Duration) -> bool {
        self.lines.get(project).zip(self.limits.get(project)).is_some_and(|(line, per_s)| {
            line.project_until.max(now) + cost(line.waiting + line.owed, *per_s) > now + WAIT_MAX
        })
    }

    /// Counts messages that `project` posted through another node. The debt is capped, because a
    /// node that catches up on the log sees old posts all at once.
    pub fn charge(&mut self, project: &ProjectId, messages: u64, now: Duration) {
        let Some(per_s) = self.limits.get(project) else { return };
        let line = self.lines.entry(project.clone()).or_default();
        let debt_max = per_s.saturating_mul(WAIT_MAX.as_secs()).saturating_add(2 * messages);
        if line.posts.is_empty() {
            let charged = line.project_until.max(now) + cost(messages, *per_s);
            line.project_until = line.project_until.max(charged.min(now + cost(debt_max, *per_s)));
        } else {
            line.owed = line.owed.max((line.owed + messages).min(debt_max));
        }
    }

    /// How many posts of `project` wait, and their bytes.
    pub fn held(&self, project: &ProjectId) -> (usize, usize) {
        self.lines.get(project).map_or((0, 0), |line| (line.posts.len(), line.bytes))
    }

    pub fn hold(&mut self, project: ProjectId, post: P) {
        let (line, messages) = (self.lines.entry(project).or_default(), post.messages().into());
        line.bytes += post.bytes();
        line.waiting += messages;
        line.posts.push_back((post, messages));
    }

    /// Takes out the posts whose time has come.
    pub fn take_due(&mut self, now: Duration) -> Vec<(ProjectId, P)> {
        let (mut due, now) = (Vec::new(), beat(now.as_millis() / BEAT_MS));
        self.lines.retain(|project, line| {
            while line.spent_until() <= now + BURST
                && let Some((post, arrived_with)) = line.posts.pop_front()
            {
                let (messages, owed) = (u64::from(post.messages()), std::mem::take(&mut line.owed));
                let per_s = self.limits.get(project).copied().unwrap_or(0);
                line.node_until = line.node_until.max(now) + cost(messages, self.node_limit);
                line.project_until = line.project_until.max(now) + cost(messages + owed, per_s);
                line.bytes -= post.bytes();
                line.waiting -= arrived_with;
                due.push((project.clone(), post));
            }
            line.spent_until() > now
        });
        due
    }

    /// When that of the next one comes; `None` when none waits.
    pub fn next_due(&self) -> Option<Duration> {
        let waiting = self.lines.values().filter(|line| !line.posts.is_empty());
        let due = waiting.map(|line| line.spent_until().saturating_sub(BURST)).min()?;
        Some(beat(due.as_nanos().div_ceil(BEAT_MS * 1_000_000)))
    }

    pub fn take_all(&mut self) -> impl Iterator<Item = P> {
        let lines = std::mem::take(&mut self.lines).into_values();
        lines.flat_map(|line| line.posts).map(|(post, _)| post)
    }
}

#[cfg(test)]
#[path = "pace_tests.rs"]
mod tests;
