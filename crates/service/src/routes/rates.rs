//! The rate limits of routes on one node: the generic cell rate algorithm, with a burst of one second.
//!
//! Invariant: a route that was idle for a second needs no entry, so the map holds at most about
//! twice the routes that were in use at the last pruning.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bessemer_model::ProjectId;
use bessemer_model::route::RouteKey;

const BURST: Duration = Duration::from_secs(1);
/// Entries below which nothing is pruned.
const ENTRIES_KEPT: usize = 256;

#[derive(Default)]
pub(crate) struct RouteRates(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    /// When each route has its whole burst again.
    refilled_at: BTreeMap<(ProjectId, RouteKey), Duration>,
    prune_above: usize,
}

impl RouteRates {
    /// Whether one more request is within `rate_per_s`, where 0 is no limit. `now` is monotonic.
    pub fn admit(
        &self,
        project: &ProjectId,
        key: &RouteKey,
        rate_per_s: u32,
        now: Duration,
    ) -> bool {
        let Some(cost) = BURST.checked_div(rate_per_s) else { return true };
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.refilled_at.len() > entries.prune_above {
            entries.refilled_at.retain(|_, at| *at > now);
            entries.prune_above = ENTRIES_KEPT.max(2 * entries.refilled_at.len());
        }
        let at = entries.refilled_at.entry((project.clone(), key.clone())).or_default();
        let next = now.max(*at) + cost;
        let is_within = next <= now + BURST;
        if is_within {
            *at = next;
        }
        is_within
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 1,000 requests at `now_ms` pass.
    fn admitted(rates: &RouteRates, path: &str, rate_per_s: u32, now_ms: u64) -> usize {
        let key = RouteKey { path: path.into(), method: "GET".into() };
        let (project, now) = (ProjectId::new("p"), Duration::from_millis(now_ms));
        (0..1_000).filter(|_| rates.admit(&project, &key, rate_per_s, now)).count()
    }

    #[test]
    fn each_route_has_a_burst_and_then_its_rate() {
        let rates = RouteRates::default();
        assert_eq!(
            [0, 0, 250, 60_000].map(|ms| admitted(&rates, "/a", 100, ms)),
            [100, 0, 25, 100]
        );
        assert_eq!(admitted(&rates, "/b", 3, 60_000), 3);
        assert_eq!(admitted(&rates, "/c", 0, 60_000), 1_000);
    }

    #[test]
    fn idle_routes_are_forgotten() {
        let rates = RouteRates::default();
        for number in 0..2 * ENTRIES_KEPT as u64 {
            assert_eq!(admitted(&rates, &format!("/{number}"), 1, number * 1_000), 1);
        }
        assert!(rates.0.lock().unwrap().refilled_at.len() <= ENTRIES_KEPT + 1);
    }
}
