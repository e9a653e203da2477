//! The runner protocol with the types of `v1`.

use crate::Error;
use crate::convert::Mirror;
use crate::v1::{
    GetJobRequest, GetJobResponse, RunnerHeldRequest, RunnerHeldResponse, RunnerJoinRequest,
    RunnerJoinResponse, RunnerPackagePart, RunnerPackageRequest, RunnerReportRequest,
};

/// The runner protocol, used by `bessemer runner`. Clones use the same node.
#[derive(Clone)]
pub struct Runner(pub(crate) bessemer_client_core::Runner);

impl Runner {
    /// Returns the number of groups in the cluster. Retries until the client's timeout.
    pub async fn groups(&self) -> Result<u32, Error> {
        self.0.groups().await
    }

    /// Joins the cluster and returns the incarnation. Fails if the join is rejected, or if no node
    /// responds within 5 seconds.
    pub async fn join(&self, join: RunnerJoinRequest) -> Result<u64, Error> {
        self.0.join(join.to_wire()).await
    }

    /// Like `join`, but also returns the lease duration.
    pub async fn renew_lease(&self, join: RunnerJoinRequest) -> Result<RunnerJoinResponse, Error> {
        Ok(Mirror::from_wire(&self.0.renew_lease(join.to_wire()).await?))
    }

    /// Returns what is needed to run a task. Retries until it gets a response or a rejection.
    pub async fn job(&self, job: GetJobRequest) -> Result<GetJobResponse, Error> {
        Ok(Mirror::from_wire(&self.0.job(job.to_wire()).await?))
    }

    /// Returns whether each report was accepted. Retries until it gets a response or a rejection.
    pub async fn report(&self, report: RunnerReportRequest) -> Result<Vec<bool>, Error> {
        self.0.report(report.to_wire()).await
    }

    /// Passes each part of a package to `take`, until `take` reports the last one. Resumes at the
    /// next node after a failure. Fails only on a rejection.
    pub async fn package(
        &self,
        package: RunnerPackageRequest,
        mut take: impl FnMut(RunnerPackagePart) -> bool,
    ) -> Result<(), Error> {
        self.0.package(package.to_wire(), |part| take(Mirror::from_wire(&part))).await
    }

    /// Returns the parts of a package, for the caller to read one at a time.
    pub fn parts(&self, package: RunnerPackageRequest) -> RunnerParts {
        RunnerParts(self.0.parts(package.to_wire()))
    }

    /// Watches the list of tasks assigned to the runner.
    pub fn held(&self, held: RunnerHeldRequest) -> RunnerLists {
        RunnerLists(self.0.held(held.to_wire()))
    }
}

/// The parts of a package. When a node fails, the download resumes at the next one.
pub struct RunnerParts(bessemer_client_core::RunnerParts);

impl RunnerParts {
    /// Returns the next part. Do not call it after the last one. Fails only on a rejection.
    pub async fn next(&mut self) -> Result<RunnerPackagePart, Error> {
        Ok(Mirror::from_wire(&self.0.next().await?))
    }
}

/// The lists of tasks assigned to a runner. Reconnects automatically.
pub struct RunnerLists(bessemer_client_core::RunnerLists);

impl RunnerLists {
    /// Waits for the next list, from any node. Not cancel-safe.
    pub async fn next(&mut self) -> RunnerHeldResponse {
        Mirror::from_wire(&self.0.next().await)
    }
}
