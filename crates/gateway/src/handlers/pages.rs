//! List pages cut to what a client accepts: for gRPC, 4 MiB per message by default.
//!
//! Only lists of codes, revisions, schedules, pools and references can reach that size. The others
//! have at most 100 entries of a few KiB, and reserve and peek return at most `RESERVE_BYTES_MAX`.
//! Invariant: a page that was cut keeps at least one entry, and its `next` names the last one.

use bessemer_wire_core::Message;

/// Encoded bytes that are left for `next`.
const NEXT_BYTES: usize = 1 << 10;
/// Tag and length in front of an entry, at most.
const ENTRY_PREFIX_BYTES: usize = 5;

/// Drops the entries that do not fit. If there were any, returns the last entry that is kept.
pub(super) fn cut<T: Message>(bytes_max: Option<usize>, entries: &mut Vec<T>) -> Option<&T> {
    let (bytes_max, mut bytes) = (bytes_max?, NEXT_BYTES);
    let fitting = entries.iter().take_while(|entry| {
        bytes += ENTRY_PREFIX_BYTES + entry.encoded_len();
        bytes <= bytes_max
    });
    let kept = fitting.count().max(1);
    if kept >= entries.len() {
        return None;
    }
    entries.truncate(kept);
    entries.last()
}

#[cfg(test)]
mod tests {
    use bessemer_wire_core::v1::{ListPoolsResponse, Pool};

    use super::*;

    #[test]
    fn many_small_entries_count_with_their_prefixes() {
        let pool = |number| Pool { name: format!("{number:064}"), ..Pool::default() };
        let mut pools: Vec<Pool> = (0..70_000).map(pool).collect();
        let next = cut(Some(4 << 20), &mut pools).map(|last| last.name.clone());
        assert_eq!(next, Some(pool(pools.len() - 1).name));
        assert!(cut(Some(4 << 20), &mut pools).is_none(), "what fits is not cut");
        assert!(ListPoolsResponse { pools, next }.encoded_len() < 4 << 20);
    }
}
