//! Which runners may take a task, by its code's image and architecture.
//!
//! Not here: free slots. A busy container runner is waited for; only a pool without a live one
//! falls back to the host, and only while the cluster setting `image_fallback` allows it.

use std::sync::Arc;

use bessemer_engine::read_work::RunnerView;
use bessemer_model::work::{Architecture, Capabilities, ImageFit, Requirements};
use bessemer_model::{ClusterState, PoolName, RunnerId};

/// The live runners of a group, and its fallback setting.
pub struct ImagePolicy {
    runners: Vec<RunnerView>,
    fallback: bool,
}

impl ImagePolicy {
    pub fn new(runners: &[RunnerView], cluster: &ClusterState) -> ImagePolicy {
        let runners = runners
            .iter()
            .filter(|runner| !runner.lost && runner.worker().is_none())
            .cloned()
            .collect();
        ImagePolicy { runners, fallback: cluster.image_fallback }
    }

    /// Whether requirements can keep a task from any runner. If not, only an architecture matters,
    /// which all of the runners have or none.
    pub fn restricts(&self) -> bool {
        let all = || self.runners.iter().map(|runner| runner.capabilities.as_ref());
        // The engine assigns no task that needs one of these to a runner without it.
        let lacks = |known: &Capabilities| !known.handlers || !known.lambda_compat;
        let first = Architecture::of(all().next().flatten());
        if all().any(|known| known.is_none_or(lacks) || Architecture::of(known) != first) {
            return true;
        }
        if !self.fallback {
            return !all().all(|known| known.is_some_and(|known| known.containers));
        }
        all().flatten().any(|known| !known.containers)
            && all().flatten().any(|known| known.containers || !known.stacks.is_empty())
    }

    /// The runners of `pool` that may take such a task, and how each would run its image.
    pub fn eligible(&self, pool: &PoolName, needs: &Requirements) -> Vec<(&RunnerId, ImageFit)> {
        let serving = self.runners.iter().filter(|runner| runner.pools.contains(pool));
        let mut fits: Vec<(&RunnerId, ImageFit)> = serving
            .filter(|runner| needs.are_supported_by(runner.capabilities.as_ref()))
            .map(|runner| (&runner.id, ImageFit::of(runner.capabilities.as_ref(), &needs.image)))
            .collect();
        let has_fit = fits.iter().any(|(_, fit)| *fit == ImageFit::Fits);
        fits.retain(|(_, fit)| fit.is_eligible(self.fallback, has_fit));
        fits
    }

    /// The same as placement takes it: `None` for any runner.
    pub(crate) fn only(&self, pool: &PoolName, needs: &Requirements) -> Option<Arc<[RunnerId]>> {
        let eligible =
            || self.eligible(pool, needs).into_iter().map(|(id, _)| id.clone()).collect();
        let excludes = |it: &RunnerView| !needs.match_architecture_of(it.capabilities.as_ref());
        let is_restricted = || self.restricts() || self.runners.iter().any(excludes);
        (*needs != Requirements::default() && is_restricted()).then(eligible)
    }
}
