//! A node's limits on requests and body bytes in flight, and their division.
//!
//! A project may hold as much as stays free on the node, and a subscriber as much as its project
//! could still take. So a project alone gets half and a subscriber alone a quarter, and hanging
//! subscribers always leave room for others. Beyond that, a subscriber with nothing in flight gets
//! one request while its project holds less than three times what is free.
//!
//! Invariant: `Ledger::used` is the sum of all permits, and of `Ledger::projects`.

use std::collections::BTreeMap;
use std::ops::{AddAssign, SubAssign};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_model::limits::{BODY_BYTES_MAX, DISPATCH_COUNT_MAX};
use bessemer_model::{ProjectId, SubscriberId};

/// `Dispatch::bytes_max`.
pub(super) const DISPATCH_BYTES: u64 = 1 << 20;
/// The most that one `Dispatch` can return.
const RESERVED_BYTES: u64 = DISPATCH_BYTES + BODY_BYTES_MAX as u64;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Usage {
    pub requests: u64,
    pub bytes: u64,
}

impl Usage {
    fn without(self, other: Usage) -> Usage {
        Usage {
            requests: self.requests.saturating_sub(other.requests),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Usage) {
        self.requests += other.requests;
        self.bytes += other.bytes;
    }
}

impl SubAssign for Usage {
    fn sub_assign(&mut self, other: Usage) {
        self.requests -= other.requests;
        self.bytes -= other.bytes;
    }
}

/// The leases that a node would like for one subscriber, and what that one has in flight here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Demand {
    pub subscriber: SubscriberId,
    pub count: u32,
    pub held: Usage,
}

pub(super) struct Budget {
    max: Usage,
    ledger: Mutex<Ledger>,
}

#[derive(Default)]
struct Ledger {
    used: Usage,
    /// Only those that hold something.
    projects: BTreeMap<ProjectId, Usage>,
}

/// A part of the budget, returned on drop.
pub(super) struct Permit {
    budget: Arc<Budget>,
    project: ProjectId,
    usage: Usage,
}

impl Budget {
    pub fn new(max: Usage) -> Arc<Budget> {
        Arc::new(Budget { max, ledger: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Cuts `demands` to what fits, in order. Returns the `wants` of a `Dispatch`, and a permit that
    /// covers whatever it leases; `None` if nothing fits.
    pub fn reserve(
        self: &Arc<Self>,
        project: &ProjectId,
        demands: &[Demand],
    ) -> Option<(Vec<(SubscriberId, u32)>, Permit)> {
        let mut ledger = self.lock();
        let mut usage = Usage { requests: 0, bytes: RESERVED_BYTES };
        let (free, of_project) = (self.max.without(ledger.used), ledger.projects.get(project));
        let (mut free, mut of_project) = (free, of_project.copied().unwrap_or_default());
        let mut wants = Vec::new();
        for demand in demands {
            let left = DISPATCH_COUNT_MAX as u64 - usage.requests;
            let requests = allowance(free, of_project, demand.held).min(left);
            let requests = requests.min(demand.count.into());
            if requests > 0 {
                wants.push((demand.subscriber, requests as u32));
                free.requests -= requests;
                of_project.requests += requests;
                usage.requests += requests;
            }
        }
        if wants.is_empty() {
            return None;
        }
        ledger.used += usage;
        *ledger.projects.entry(project.clone()).or_default() += usage;
        Some((wants, Permit { budget: self.clone(), project: project.clone(), usage }))
    }
}

/// How many more requests a subscriber that holds `held` may start.
fn allowance(free: Usage, of_project: Usage, held: Usage) -> u64 {
    // What is taken also stops being free, so only half of a difference can be taken.
    let gap = free.without(of_project);
    let room = Usage { requests: gap.requests / 2, bytes: gap.bytes / 2 }.without(held);
    let shared = if room.bytes >= RESERVED_BYTES { room.requests / 2 } else { 0 };
    let gets_first = held.requests == 0
        && free.bytes >= RESERVED_BYTES
        && of_project.requests < 3 * free.requests
        && of_project.bytes < 3 * free.bytes;
    shared.max(gets_first.into())
}

impl Permit {
    /// Moves up to `usage` into a permit of its own.
    pub fn split(&mut self, usage: Usage) -> Permit {
        let rest = self.usage.without(usage);
        let usage = self.usage.without(rest);
        self.usage = rest;
        Permit { budget: self.budget.clone(), project: self.project.clone(), usage }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut ledger = self.budget.lock();
        ledger.used -= self.usage;
        if let Some(held) = ledger.projects.get_mut(&self.project) {
            *held -= self.usage;
            if *held == Usage::default() {
                ledger.projects.remove(&self.project);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: Usage = Usage { requests: 2048, bytes: 256 << 20 };

    /// Takes all that one subscriber can get, in requests of `bytes` each, and never finishes them.
    fn hang(budget: &Arc<Budget>, project: &str, bytes: u64) -> Vec<Permit> {
        let (project, one) = (ProjectId::new(project), Usage { requests: 1, bytes });
        let mut demand = Demand { subscriber: SubscriberId(1), count: 1, held: Usage::default() };
        let mut permits = Vec::new();
        while let Some((_, mut permit)) = budget.reserve(&project, &[demand]) {
            permits.push(permit.split(one));
            demand.held += one;
        }
        permits
    }

    #[test]
    fn one_subscriber_gets_about_a_quarter() {
        let budget = Budget::new(MAX);
        assert!((510..=512).contains(&hang(&budget, "a", 10).len()));
        assert!((62..=64).contains(&hang(&budget, "a", 1 << 20).len()));
    }

    #[test]
    fn hanging_subscribers_leave_room_in_their_project_and_for_others() {
        for bytes in [10, 1 << 20] {
            let budget = Budget::new(MAX);
            let hanging: Vec<_> = (0..50).map(|_| hang(&budget, "a", bytes)).collect();
            assert!(hanging.iter().all(|permits| !permits.is_empty()));
            let more: Vec<_> = (0..3000).map(|_| hang(&budget, "a", bytes)).collect();
            let used = budget.lock().used;
            assert!(used.requests <= MAX.requests * 3 / 4 && used.bytes <= MAX.bytes * 3 / 4);
            assert!(hang(&budget, "b", bytes).len() >= 15);
            drop((hanging, more));
            let ledger = budget.lock();
            assert_eq!((ledger.used, ledger.projects.len()), (Usage::default(), 0));
        }
    }

    #[test]
    fn a_reservation_fits_one_dispatch() {
        let demand =
            |id| Demand { subscriber: SubscriberId(id), count: 200, held: Usage::default() };
        let reserved = Budget::new(MAX).reserve(&ProjectId::new("a"), &[1, 2, 3].map(demand));
        assert_eq!(reserved.unwrap().0, [(SubscriberId(1), 200), (SubscriberId(2), 56)]);
    }
}
