//! Posts of projects that are faster than they may be: they wait here, and so do their clients.
//!
//! Not here: bounds (`proposer.rs`), clocks. A refusal would come back at once, and cost as much again.
//! Invariants: the posts of a project leave in their order; one that nobody waits for any more costs nothing.
//! Source: the generic cell rate algorithm (ITU-T I.371); decision 0002.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU32;
use std::time::Duration;

use bessemer_model::ProjectId;

/// A project that was quiet may post at once what it may in this time.
const BURST: Duration = Duration::from_millis(100);
/// Posts that wait leave together at this beat: one by one, each would cost an entry and its syncs.
const BEAT_MS: u128 = 25;

/// What waits.
pub(crate) trait Post {
    /// How many it brings; 0 once it is withdrawn.
    fn messages(&self) -> u32;
    fn bytes(&self) -> usize;
}

pub(crate) struct Pace<P> {
    /// The time that one message takes of its project.
    each: Duration,
    /// Of projects that have posted lately.
    lines: BTreeMap<ProjectId, Line<P>>,
}

struct Line<P> {
    posts: VecDeque<P>,
    bytes: usize,
    /// What has left takes the project's time up to here.
    spent_until: Duration,
}

/// When the beat of this number is.
fn beat(number: u128) -> Duration {
    Duration::from_millis((number * BEAT_MS) as u64)
}

impl<P: Post> Pace<P> {
    pub fn new(messages_per_s: NonZeroU32) -> Self {
        Pace { each: Duration::from_secs(1) / messages_per_s.get(), lines: BTreeMap::new() }
    }

    /// How many posts of `project` wait, and their bytes.
    pub fn held(&self, project: &ProjectId) -> (usize, usize) {
        self.lines.get(project).map_or((0, 0), |line| (line.posts.len(), line.bytes))
    }

    pub fn hold(&mut self, project: ProjectId, post: P) {
        let new = || Line { posts: VecDeque::new(), bytes: 0, spent_until: Duration::ZERO };
        let line = self.lines.entry(project).or_insert_with(new);
        line.bytes += post.bytes();
        line.posts.push_back(post);
    }

    /// Takes out the posts whose time has come.
    pub fn take_due(&mut self, now: Duration) -> Vec<(ProjectId, P)> {
        let (mut due, now) = (Vec::new(), beat(now.as_millis() / BEAT_MS));
        self.lines.retain(|project, line| {
            while line.spent_until <= now + BURST
                && let Some(post) = line.posts.pop_front()
            {
                line.spent_until = line.spent_until.max(now) + self.each * post.messages();
                line.bytes -= post.bytes();
                due.push((project.clone(), post));
            }
            line.spent_until > now
        });
        due
    }

    /// When that of the next one comes; `None` when none waits.
    pub fn next_due(&self) -> Option<Duration> {
        let waiting = self.lines.values().filter(|line| !line.posts.is_empty());
        let due = waiting.map(|line| line.spent_until.saturating_sub(BURST)).min()?;
        Some(beat(due.as_nanos().div_ceil(BEAT_MS * 1_000_000)))
    }

    pub fn take_all(&mut self) -> impl Iterator<Item = P> {
        std::mem::take(&mut self.lines).into_values().flat_map(|line| line.posts)
    }
}
