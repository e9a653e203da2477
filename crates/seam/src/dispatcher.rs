//! Who gives a runner its tasks: the cluster, as a runner sees it.
//!
//! Not here: how a runner reaches it. Implemented by `duties` for a runner beside a replica.

use bessemer_model::work::{Grant, HeldTask, Job, Offer, Report};
use bessemer_model::{Failure, PackageId, RunnerId, TaskId};

use crate::BoxFuture;

pub trait Dispatcher: Send + Sync + 'static {
    /// Offers slots, and says so that the runner lives. Renews its lease.
    fn join(&self, offer: Offer) -> BoxFuture<'_, Result<Grant, Failure>>;

    /// What the runner has from now on.
    fn held(&self, runner: RunnerId) -> Box<dyn HeldStream>;

    /// `None` when the task is gone.
    fn job(&self, task: TaskId) -> BoxFuture<'_, Option<Job>>;

    /// The whole package, with the hash that it was announced with; `None` when it is gone.
    fn package(&self, package: PackageId) -> BoxFuture<'_, Option<Vec<u8>>>;

    /// Tells of attempts; gives for each whether it is the runner's: if not, the runner ends it.
    fn report(&self, reports: Vec<Report>) -> BoxFuture<'_, Result<Vec<bool>, Failure>>;
}

pub trait HeldStream: Send {
    /// All that the runner has: at once when it is asked first, then whenever it may have changed.
    /// `None` when there is nobody to tell any more. Cancel-safe.
    fn next(&mut self) -> BoxFuture<'_, Option<Vec<HeldTask>>>;
}
