//! Containers that an engine does not remove. Each is tried again, later each time, so that it holds up nothing else;
//! in the end its operator hears of it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// After the first try; twice as long after each further one.
const PAUSE: Duration = Duration::from_secs(15);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// So many tries have failed when the operator is told.
const TOLD_AFTER: u32 = 5;

pub(super) struct Stuck {
    tries: Mutex<BTreeMap<String, Tries>>,
    /// Of how many the operator was told, by all runners of this process.
    told: Arc<AtomicU64>,
}

struct Tries {
    failed: u32,
    again_at: Instant,
}

impl Stuck {
    pub fn new(told: Arc<AtomicU64>) -> Stuck {
        Stuck { tries: Mutex::default(), told }
    }

    fn tries(&self) -> MutexGuard<'_, BTreeMap<String, Tries>> {
        self.tries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Those to be tried now, of all that are left. What is not left any more is forgotten.
    pub fn due(&self, left: Vec<String>, now: Instant) -> Vec<String> {
        let mut tries = self.tries();
        tries.retain(|name, tries| {
            let stays = left.contains(name);
            if !stays && tries.failed >= TOLD_AFTER {
                self.told.fetch_sub(1, Ordering::Relaxed);
            }
            stays
        });
        let is_due = |name: &String| tries.get(name).is_none_or(|tries| tries.again_at <= now);
        left.into_iter().filter(is_due).collect()
    }

    /// All are due: there is no later time.
    pub fn try_all(&self, now: Instant) {
        self.tries().values_mut().for_each(|tries| tries.again_at = now);
    }

    pub fn failed(&self, name: &str, why: &str, now: Instant) {
        let mut tries = self.tries();
        let tries =
            tries.entry(name.to_owned()).or_insert_with(|| Tries { failed: 0, again_at: now });
        let pause = PAUSE.saturating_mul(1 << tries.failed.min(16)).min(PAUSE_MAX);
        (tries.failed, tries.again_at) = (tries.failed + 1, now + pause);
        if tries.failed != TOLD_AFTER {
            tracing::warn!(name, why, failed = tries.failed, "cannot remove a container yet");
            return;
        }
        self.told.fetch_add(1, Ordering::Relaxed);
        tracing::error!(
            name,
            why,
            "a container cannot be removed; try `docker rm --force` with its name, or restart the engine"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_that_stays_is_tried_less_and_less_and_told_of_until_it_is_gone() {
        let told = Arc::new(AtomicU64::new(0));
        let (stuck, began) = (Stuck::new(told.clone()), Instant::now());
        let left = || vec!["bad".to_owned(), "good".to_owned()];
        let (mut tried, mut told_at) = (Vec::new(), None);
        for second in (0..10_000).step_by(20) {
            let now = began + Duration::from_secs(second);
            let due = stuck.due(left(), now);
            assert!(due.contains(&"good".to_owned()), "it waits for no other");
            if due.contains(&"bad".to_owned()) {
                tried.push(second);
                stuck.failed("bad", "busy", now);
            }
            if told.load(Ordering::Relaxed) == 1 {
                told_at.get_or_insert(second);
            }
        }
        assert_eq!(tried, [0, 20, 60, 120, 240, 480, 960, 1920, 3840, 7440]);
        assert_eq!(told_at, Some(240));
        stuck.try_all(began);
        assert_eq!(stuck.due(left(), began), left());
        assert_eq!(stuck.due(vec!["good".to_owned()], began), ["good"]);
        assert_eq!(told.load(Ordering::Relaxed), 0);
        assert_eq!(stuck.due(left(), began), left(), "one that is called so is another one");
    }
}
