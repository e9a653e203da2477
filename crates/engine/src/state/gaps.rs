//! Key ranges that are known to hold no row, so that a scan can start behind them.
//!
//! Lists such as a code package's waiting tasks lose rows at their front. The store keeps a
//! tombstone for each until a compaction, and every scan from the front would step over them all.
//! Invariants: the ranges are disjoint; forgetting one never changes what a scan returns.

use std::collections::BTreeMap;

use crate::state::key::Key;

/// At this number, all are forgotten.
const GAPS_MAX: usize = 4096;

/// From each range's start to its exclusive end.
#[derive(Default)]
pub(crate) struct Gaps(BTreeMap<Key, Key>);

impl Gaps {
    /// The first key from `from` on that may have a row.
    pub fn skip(&self, from: &Key) -> Key {
        self.0.range(..=from).next_back().map_or(from, |(_, end)| end.max(from)).clone()
    }

    /// Records that `from..to` has no row.
    pub fn add(&mut self, from: Key, to: Key) {
        self.fill(&from);
        while let Some(start) = self.0.range(&from..&to).next().map(|(start, _)| start.clone()) {
            self.0.remove(&start);
        }
        if self.0.len() >= GAPS_MAX {
            self.0.clear();
        }
        self.0.insert(from, to);
    }

    /// Records that `key` may have a row.
    pub fn fill(&mut self, key: &Key) {
        if let Some((_, end)) = self.0.range_mut(..=key).next_back()
            && *key < *end
        {
            *end = key.clone();
        }
    }
}
