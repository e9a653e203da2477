//! Which runners may take a task, by its code's image, architecture and volumes.
//!
//! Not here: free slots. A task with an image waits for a runner that has containers, or a stack
//! with the image's name.

use std::sync::Arc;

use bessemer_engine::read_work::RunnerView;
use bessemer_model::work::{Architecture, Capabilities, ImageFit, Requirements};
use bessemer_model::{PoolName, RunnerId};

/// The live runners of a group.
pub struct ImagePolicy {
    runners: Vec<RunnerView>,
}

impl ImagePolicy {
    pub fn new(runners: &[RunnerView]) -> ImagePolicy {
        let runners = runners
            .iter()
            .filter(|runner| !runner.lost && runner.worker().is_none())
            .cloned()
            .collect();
        ImagePolicy { runners }
    }

    /// Whether requirements can keep a task from any runner. If not, only an architecture and
    /// volumes matter, which all of the runners have or none.
    pub fn restricts(&self) -> bool {
        let all = || self.runners.iter().map(|runner| runner.capabilities.as_ref());
        let lacks = |it: &Capabilities| {
            !it.handlers
                || !it.lambda_compat
                || !it.containers
                || !Capabilities::runs_batches(Some(it))
        };
        let kinds = all().map(|it| (Architecture::of(it), it.and_then(|it| it.volumes.as_ref())));
        let first = kinds.clone().next();
        all().any(|known| known.is_none_or(lacks)) || kinds.into_iter().any(|it| Some(it) != first)
    }

    /// The runners of `pool` that may take such a task.
    pub fn eligible(&self, pool: &PoolName, needs: &Requirements) -> Vec<&RunnerId> {
        let fits = |runner: &&RunnerView| {
            let known = runner.capabilities.as_ref();
            runner.pools.contains(pool)
                && needs.are_supported_by(known)
                && ImageFit::of(known, &needs.image) == ImageFit::Fits
        };
        self.runners.iter().filter(fits).map(|runner| &runner.id).collect()
    }

    /// The same as placement takes it: `None` for any runner.
    pub(crate) fn only(&self, pool: &PoolName, needs: &Requirements) -> Option<Arc<[RunnerId]>> {
        let eligible = || self.eligible(pool, needs).into_iter().cloned().collect();
        let excludes = |it: &RunnerView| {
            let known = it.capabilities.as_ref();
            !needs.match_architecture_of(known) || !needs.mounts.are_met_by(known)
        };
        let is_restricted = || self.restricts() || self.runners.iter().any(excludes);
        (*needs != Requirements::default() && is_restricted()).then(eligible)
    }
}
