//! Who gives a runner its tasks: the cluster, as a runner sees it.
//!
//! Not here: how a runner reaches it. Implemented by `duties` for a runner beside a replica.

use std::io::{self, Read, Seek};

use bessemer_model::work::{Grant, HeldTask, Job, Offer, Report, WarmPlan, WarmVersion};
use bessemer_model::{Failure, PackageId, RunnerId, TaskId};

use crate::BoxFuture;

/// The bytes of a code package, positioned at the start. Reads may block.
pub trait PackageFile: Read + Seek + Send {}

impl<T: Read + Seek + Send> PackageFile for T {}

/// A package, or `None` when it is gone or damaged. An error is this machine's own.
pub type FoundPackage = io::Result<Option<Box<dyn PackageFile>>>;

pub trait Dispatcher: Send + Sync + 'static {
    /// Offers slots, and says so that the runner lives. Renews its lease.
    fn join(&self, offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>>;

    /// What the runner has from now on.
    fn held(&self, runner: RunnerId) -> Box<dyn HeldStream>;

    /// `None` when the task is gone. Its credential is valid for `attempt` only.
    fn job(&self, task: TaskId, attempt: u32) -> BoxFuture<'_, Option<Job>>;

    /// The plan for a runner whose idle instances have served `versions`. `None` if there is no
    /// answer now. Does not retry.
    fn warm_plan(
        &self,
        _runner: RunnerId,
        _versions: Vec<WarmVersion>,
    ) -> BoxFuture<'_, Option<WarmPlan>> {
        Box::pin(async { None })
    }

    /// The package, verified against its announced hash. It is never held in memory as a whole.
    fn package(&self, package: PackageId) -> BoxFuture<'_, FoundPackage>;

    /// Tells of attempts; gives for each whether it is the runner's: if not, the runner ends it.
    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>>;
}

pub trait HeldStream: Send {
    /// What the runner has: at once when it is asked first, then whenever it may have changed.
    /// `None` when there is nobody to tell any more. Cancel-safe.
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>>;

    /// Whether the newest list has only new and changed attempts, and the runner keeps its others.
    /// The first list is complete, and so is one about every second.
    fn is_partial(&self) -> bool {
        false
    }
}
