//! How long an attempt may continue after its runner's lease. All times are by `boot_ms`.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Grace {
    /// A length that is added to each lease.
    pub fixed_ms: u64,
    /// As the newest `Order::Grant`.
    pub granted_until_ms: u64,
    /// While the attempt runs, no grace in its process lasts beyond this time.
    pub limit_ms: u64,
}

impl Grace {
    pub fn fixed(fixed_ms: u64) -> Grace {
        Grace { fixed_ms, granted_until_ms: 0, limit_ms: u64::MAX }
    }

    /// When a process with these attempts must end, if its lease ends at `until_ms`. `None` if
    /// there are no attempts.
    pub(crate) fn end_ms(graces: impl IntoIterator<Item = Grace>, until_ms: u64) -> Option<u64> {
        let ends = graces.into_iter().map(|grace| {
            (until_ms.saturating_add(grace.fixed_ms).max(grace.granted_until_ms), grace.limit_ms)
        });
        let (longest, limit) = ends.reduce(|a, b| (a.0.max(b.0), a.1.min(b.1)))?;
        Some(longest.min(limit).max(until_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_the_longest_grace_until_one_of_its_attempts_reaches_its_limit() {
        let granted =
            |granted_until_ms, limit_ms| Grace { fixed_ms: 0, granted_until_ms, limit_ms };
        assert_eq!(Grace::end_ms([], 10), None);
        assert_eq!(Grace::end_ms([granted(0, 99)], 10), Some(10));
        assert_eq!(Grace::end_ms([granted(0, 99), granted(70, 99), Grace::fixed(5)], 10), Some(70));
        assert_eq!(Grace::end_ms([granted(33, 33), granted(70, 99)], 10), Some(33));
        assert_eq!(Grace::end_ms([granted(0, 5)], 10), Some(10), "a limit never cuts the lease");
    }
}
