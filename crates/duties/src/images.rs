//! Which runners may take a task whose code names an image.
//!
//! Not here: free slots. A busy container runner is waited for; only a pool without a live one
//! falls back to the host, and only while the cluster setting `image_fallback` allows it.

use std::sync::Arc;

use bessemer_engine::read_work::RunnerView;
use bessemer_model::work::ImageFit;
use bessemer_model::{PoolName, RunnerId};

/// The live runners of a group, and its fallback setting.
pub struct ImagePolicy {
    runners: Vec<RunnerView>,
    fallback: bool,
}

impl ImagePolicy {
    pub fn new(runners: &[RunnerView], fallback: bool) -> ImagePolicy {
        let runners = runners.iter().filter(|runner| !runner.lost).cloned().collect();
        ImagePolicy { runners, fallback }
    }

    /// Whether an image can keep a task from any runner. If not, images need not be read.
    pub fn restricts(&self) -> bool {
        let all = || self.runners.iter().map(|runner| runner.capabilities.as_ref());
        if !self.fallback {
            return !all().all(|known| known.is_some_and(|known| known.containers));
        }
        all().flatten().any(|known| !known.containers)
            && all().flatten().any(|known| known.containers || !known.stacks.is_empty())
    }

    /// The runners of `pool` that may take a task with `image`, and how each would run it.
    pub fn eligible(&self, pool: &PoolName, image: &str) -> Vec<(&RunnerId, ImageFit)> {
        let serving = self.runners.iter().filter(|runner| runner.pools.contains(pool));
        let mut fits: Vec<(&RunnerId, ImageFit)> = serving
            .map(|runner| (&runner.id, ImageFit::of(runner.capabilities.as_ref(), image)))
            .collect();
        let has_fit = fits.iter().any(|(_, fit)| *fit == ImageFit::Fits);
        fits.retain(|(_, fit)| fit.is_eligible(self.fallback, has_fit));
        fits
    }

    /// The same as placement takes it: `None` for any runner.
    pub(crate) fn only(&self, pool: &PoolName, image: &str) -> Option<Arc<[RunnerId]>> {
        let eligible =
            || self.eligible(pool, image).into_iter().map(|(id, _)| id.clone()).collect();
        (!image.is_empty() && self.restricts()).then(eligible)
    }
}
