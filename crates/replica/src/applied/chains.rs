//! The hash chain after each recently applied entry, so that peers can compare at equal indexes.
//!
//! Invariant: the samples are of consecutive indexes, and end at the applied one.

use std::collections::VecDeque;

use bessemer_model::LogIndex;

/// 512 KiB, and several seconds at the highest rate of entries.
const SAMPLES_MAX: usize = 1 << 16;

/// The first 8 bytes of the hash chain after the entry at `index`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChainSample {
    pub index: LogIndex,
    pub hash: u64,
}

#[derive(Default)]
pub(crate) struct RecentChains {
    newest: LogIndex,
    /// Newest first.
    hashes: VecDeque<u64>,
}

impl RecentChains {
    pub fn record(&mut self, index: LogIndex, chain: &[u8; 32]) {
        let follows = index.0 == self.newest.0 + 1;
        self.hashes.truncate(if follows { SAMPLES_MAX - 1 } else { 0 });
        self.hashes.push_front(u64::from_be_bytes(std::array::from_fn(|at| chain[at])));
        self.newest = index;
    }

    /// The sample at `index`, or the newest if that is lower. `None` if it is no longer known.
    pub fn up_to(&self, index: LogIndex) -> Option<ChainSample> {
        let index = index.min(self.newest);
        let age = usize::try_from(self.newest.0 - index.0).ok()?;
        Some(ChainSample { index, hash: *self.hashes.get(age)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_bounded_and_never_span_a_gap() {
        let (mut chains, last) = (RecentChains::default(), SAMPLES_MAX as u64 + 5);
        (1..=last).for_each(|index| chains.record(LogIndex(index), &[index as u8; 32]));
        let sample = |index| {
            let hash = u64::from_be_bytes([index as u8; 8]);
            Some(ChainSample { index: LogIndex(index), hash })
        };
        assert_eq!(chains.up_to(LogIndex(5)), None);
        assert_eq!(chains.up_to(LogIndex(6)), sample(6));
        assert_eq!(chains.up_to(LogIndex(u64::MAX)), sample(last));
        chains.record(LogIndex(last + 2), &[0; 32]);
        assert_eq!(chains.up_to(LogIndex(last + 1)), None);
    }
}
