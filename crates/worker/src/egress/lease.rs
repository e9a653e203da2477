//! The lease of a worker whose application is still starting.
//!
//! An application may connect while it is imported, and a tunnel needs a lease. The worker's own name
//! and functions are not known yet, so it joins under a temporary name and without slots. The cluster
//! lists no such worker, and forgets it when its lease expires.

use std::sync::Arc;
use std::time::Duration;

use bessemer_client_core::{Error, Outcome, Runner};
use bessemer_connection::random::random_hex;
use bessemer_model::limits::RUNNER_JOIN_PERIOD;
use bessemer_model::work::{Capabilities, Offer};
use bessemer_model::{PoolName, RunnerId};
use bessemer_remote::shapes;
use bessemer_runner::process::WorkerEgress;
use bessemer_seam::runtime::Runtime;
use bessemer_wire_core::v1::{RunnerJoinRequest, RunnerStart, WorkerFunctions};

use super::Egress;

impl Egress {
    /// Renews the lease until it is dropped, or until the cluster refuses it.
    pub(super) async fn keep_starting_lease(self: Arc<Self>, calls: Runner, group: u32) -> Error {
        let (runner, boot) = (format!("starting-{}", random_hex::<8>()), self.runtime.random());
        let start = RunnerStart { group, runner, boot };
        loop {
            let joined = calls.renew_lease(self.starting_join(start.clone())).await;
            match joined.map(shapes::grant) {
                Ok(Ok(grant)) => {
                    grant.egress.into_iter().for_each(|plan| self.follow(plan));
                    self.change(|state| _ = state.worker.get_or_insert_with(|| start.clone()));
                }
                Ok(Err(error)) => {
                    tracing::error!(%error, "cannot read the egress plan; upgrade this worker")
                }
                Err(error) if error.outcome == Outcome::Refused => return error,
                Err(error) => tracing::warn!(%error, "cannot reach the cluster; retrying"),
            }
            tokio::time::sleep(Duration::from_millis(RUNNER_JOIN_PERIOD.0)).await;
        }
    }

    fn starting_join(&self, start: RunnerStart) -> RunnerJoinRequest {
        let capabilities = Capabilities {
            egress: Some(self.report()),
            version: env!("CARGO_PKG_VERSION").into(),
            // The end of its lease is then no failure.
            stopping: true,
            ..Capabilities::default()
        };
        let offer = Offer {
            runner: RunnerId::new(start.runner.as_str()),
            boot: start.boot,
            slots: 0,
            pools: vec![PoolName::new("starting")],
            capabilities: Some(capabilities),
        };
        let functions = Some(WorkerFunctions { starting: true, ..WorkerFunctions::default() });
        RunnerJoinRequest { functions, ..shapes::join_of(offer, start, false) }
    }
}
