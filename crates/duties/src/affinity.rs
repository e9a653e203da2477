//! Which runners probably have a warm instance of a code package: those that recently got its tasks.
//!
//! It is a hint in the leader's memory. A wrong or missing one costs a cold start.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_model::{CodeId, RunnerId};

/// How long a runner keeps an idle instance by default.
const RECENT: Duration = Duration::from_secs(300);
/// Further code packages get no preference until others expire.
const CODES_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct Affinity(BTreeMap<CodeId, Recent>);

#[derive(Default)]
struct Recent {
    revision: u32,
    /// When each got its last task.
    runners: BTreeMap<RunnerId, Duration>,
}

impl Affinity {
    /// In ascending order.
    pub fn runners(&self, code: CodeId) -> Vec<RunnerId> {
        self.0.get(&code).into_iter().flat_map(|recent| recent.runners.keys().cloned()).collect()
    }

    /// Notes an assignment. `warm` is the code package's newest revision, if that is warm.
    pub fn note(&mut self, code: CodeId, warm: Option<u32>, runner: &RunnerId, now: Duration) {
        let known = self.0.remove(&code).filter(|known| Some(known.revision) == warm);
        if let Some(revision) = warm.filter(|_| self.0.len() < CODES_MAX) {
            let mut runners = known.unwrap_or_default().runners;
            runners.insert(runner.clone(), now);
            self.0.insert(code, Recent { revision, runners });
        }
    }

    pub fn expire(&mut self, now: Duration) {
        self.0.retain(|_, recent| {
            recent.runners.retain(|_, at| now < *at + RECENT);
            !recent.runners.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runner_is_preferred_until_it_expires_or_the_revision_changes() {
        let (mut affinity, code, id) = (Affinity::default(), CodeId(1), RunnerId::new);
        affinity.note(code, Some(1), &id("b"), Duration::ZERO);
        affinity.note(code, Some(1), &id("a"), RECENT / 2);
        assert_eq!(affinity.runners(code), [id("a"), id("b")]);
        affinity.expire(RECENT);
        assert_eq!(affinity.runners(code), [id("a")]);
        affinity.note(code, Some(2), &id("c"), RECENT);
        assert_eq!(affinity.runners(code), [id("c")]);
        affinity.note(code, None, &id("c"), RECENT);
        assert!(affinity.0.is_empty());
    }
}
