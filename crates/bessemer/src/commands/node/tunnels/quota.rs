//! Bounds the sockets that tunnels keep open on this node, in all and for each project.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_service::TunnelProject;
use prometheus_client::metrics::gauge::Gauge;

pub struct Quota {
    total_max: usize,
    by_project: Mutex<BTreeMap<TunnelProject, usize>>,
    /// The sum of `by_project`.
    pub used: Gauge,
}

/// Counts one socket until it is dropped.
pub struct Permit(Arc<Quota>, TunnelProject);

impl Quota {
    /// One project may use half of `total_max`.
    pub fn new(total_max: usize) -> Arc<Quota> {
        Arc::new(Quota { total_max, by_project: Mutex::default(), used: Gauge::default() })
    }

    fn by_project(&self) -> MutexGuard<'_, BTreeMap<TunnelProject, usize>> {
        self.by_project.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn take(self: &Arc<Self>, project: TunnelProject) -> Option<Permit> {
        let mut by_project = self.by_project();
        let own = by_project.get(&project).copied().unwrap_or(0);
        if own >= self.total_max / 2 || self.used.get() as usize >= self.total_max {
            return None;
        }
        by_project.insert(project, own + 1);
        self.used.inc();
        Some(Permit(self.clone(), project))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Permit(quota, project) = self;
        let mut by_project = quota.by_project();
        if let Some(own) = by_project.remove(project).filter(|own| *own > 1) {
            by_project.insert(*project, own - 1);
        }
        quota.used.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_gets_half_of_the_sockets_and_all_together_no_more_than_the_total() {
        let quota = Quota::new(6);
        let take_all = |number| {
            Vec::from_iter(std::iter::from_fn(|| quota.take(TunnelProject { group: 0, number })))
        };
        let (first, second, third) = (take_all(1), take_all(2), take_all(3));
        assert_eq!([first.len(), second.len(), third.len()], [3, 3, 0]);
        drop((first, second));
        assert!(quota.by_project().is_empty());
        assert_eq!(take_all(3).len(), 3);
    }
}
