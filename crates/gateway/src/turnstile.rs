//! Where the posts of a project wait, unread, while it has enough of them under way.
//!
//! What ends work never waits here. So the messages of a crowd of clients come and go a few at a time, in memory, and are not
//! first all read, then all written to the disk, then all taken out again.
//! Not here: rate limits; gRPC and transactions, which do not pass here.
//! Invariants: posts of a project pass in the order in which they came; no project waits for another; there are no more lines
//!   than projects have posted at one time. Source: decision 0002.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, PoisonError};

use bessemer_model::ProjectId;
use tokio::sync::Notify;

/// Bytes of posts that a project has under way at a node: twice what the node sends to the leader at a time.
const ROOM_BYTES: usize = 1 << 20;
/// A smaller post costs as much as one of this size.
const POST_BYTES_MIN: usize = 1 << 10;
/// However large a post is, the next is read meanwhile.
const POST_BYTES_MAX: usize = ROOM_BYTES / 2;

#[derive(Default)]
pub(crate) struct Turnstile {
    lines: Mutex<BTreeMap<ProjectId, Arc<Line>>>,
}

#[derive(Debug, Default)]
struct Line {
    /// Who has it is next.
    head: tokio::sync::Mutex<()>,
    /// What the posts under way count. More than there is room after one has come back from `step_aside`.
    taken: AtomicUsize,
    /// For the head.
    freed: Notify,
    /// Bytes of the waiting posts that are already in memory.
    buffered: AtomicUsize,
}

/// Counts the body of a waiting post until it is dropped.
pub(crate) struct Buffered {
    line: Arc<Line>,
    bytes: usize,
}

impl Drop for Buffered {
    fn drop(&mut self) {
        self.line.buffered.fetch_sub(self.bytes, SeqCst);
    }
}

/// A post counts as under way until this is dropped.
#[derive(Debug)]
pub(crate) struct Place {
    line: Arc<Line>,
    counts: usize,
}

impl Place {
    /// The post has so many `bytes`. They count at once, room or not: then the next wait for as much longer.
    pub fn weigh(&mut self, bytes: usize) {
        self.count(counts(bytes));
    }

    /// The post counts for nothing until it is weighed again.
    pub fn step_aside(&mut self) {
        self.count(0);
    }

    fn count(&mut self, counts: usize) {
        let before = std::mem::replace(&mut self.counts, counts);
        if counts > before {
            self.line.taken.fetch_add(counts - before, SeqCst);
        } else if counts < before {
            self.line.taken.fetch_sub(before - counts, SeqCst);
            self.line.freed.notify_one();
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.step_aside();
    }
}

/// The room that a post takes.
fn counts(bytes: usize) -> usize {
    bytes.clamp(POST_BYTES_MIN, POST_BYTES_MAX)
}

impl Turnstile {
    /// Waits until `project` has room for a post of `bytes`, without a bound. Cancel-safe.
    pub async fn pass(&self, project: &ProjectId, bytes: usize) -> Place {
        let line = self.line(project);
        let _head = line.head.lock().await;
        let mut place = Place { line: line.clone(), counts: 0 };
        while line.taken.load(SeqCst) + counts(bytes) > ROOM_BYTES {
            line.freed.notified().await;
        }
        place.weigh(bytes);
        place
    }

    /// Counts a post that has to be read before it waits. `None` if such posts of `project` would
    /// exceed `bytes_max` together; a single one always fits.
    pub fn buffer(&self, project: &ProjectId, bytes: usize, bytes_max: usize) -> Option<Buffered> {
        let line = self.line(project);
        let others = line.buffered.fetch_add(bytes, SeqCst);
        let buffered = Buffered { line, bytes };
        (others == 0 || others + bytes <= bytes_max).then_some(buffered)
    }

    fn line(&self, project: &ProjectId) -> Arc<Line> {
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(line) = lines.get(project) {
            return line.clone();
        }
        lines.retain(|_, line| Arc::strong_count(line) > 1);
        lines.entry(project.clone()).or_default().clone()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    /// The places that `project` gets without waiting.
    fn fill(turnstile: &Turnstile, project: &str, bytes: usize) -> Vec<Place> {
        let project = ProjectId::new(project);
        std::iter::from_fn(|| turnstile.pass(&project, bytes).now_or_never()).collect()
    }

    #[test]
    fn room_goes_by_size() {
        for (bytes, places) in [(0, 1024), (100 << 10, 10), (usize::MAX, 2)] {
            assert_eq!(fill(&Turnstile::default(), "p", bytes).len(), places, "of {bytes} bytes");
        }
    }

    #[test]
    fn a_small_post_does_not_overtake_a_large_one() {
        let (turnstile, project) = (Turnstile::default(), ProjectId::new("p"));
        let mut places = fill(&turnstile, "p", 100 << 10);
        let mut large = pin!(turnstile.pass(&project, 100 << 10));
        let mut small = pin!(turnstile.pass(&project, 1));
        assert!(large.as_mut().now_or_never().is_none() && small.as_mut().now_or_never().is_none());
        places.pop();
        assert!(small.as_mut().now_or_never().is_none());
        places.extend([large.now_or_never().unwrap(), small.now_or_never().unwrap()]);
    }

    #[test]
    fn projects_have_their_own_room_and_lines_go_when_they_are_empty() {
        let turnstile = Turnstile::default();
        let first = fill(&turnstile, "first", ROOM_BYTES);
        for other in ["second", "third", "fourth"] {
            assert_eq!(fill(&turnstile, other, ROOM_BYTES).len(), first.len());
        }
        assert!(fill(&turnstile, "first", 1).is_empty());
        assert_eq!(turnstile.lines.lock().unwrap().len(), 2);
    }
}
