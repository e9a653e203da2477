//! The members' addresses for runners and workers, and the addresses that those were configured with.
//!
//! Invariant: the second are not replicated. Each node has them for the joins that it has served lately.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_model::{ProjectId, RunnerId};

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::Service;

/// An idle runner joins every five seconds.
const AGE_MAX: Duration = Duration::from_secs(15);
/// Further runners are not recorded.
const RUNNERS_MAX: usize = 10_000;
const ADDRESSES_MAX: usize = 16;
/// The longest host name, with a port. Longer addresses are left out.
const ADDRESS_BYTES_MAX: usize = 260;

/// How a runner or worker reaches the cluster. Addresses are `host:port`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunnerAddresses {
    /// Set for a worker.
    pub project: Option<ProjectId>,
    /// Empty if its release does not report them.
    pub configured: Vec<String>,
    /// Where it sent its latest join.
    pub used: String,
}

/// By runner, with the time of its latest join. Workers of two projects can have the same id.
type Joins = BTreeMap<(Option<ProjectId>, RunnerId), (Duration, RunnerAddresses)>;

#[derive(Default)]
pub(crate) struct RecentJoins(Mutex<Joins>);

impl RecentJoins {
    fn lock(&self) -> MutexGuard<'_, Joins> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Service {
    /// The API addresses of the members, as this node knows them.
    pub fn member_addresses(&self) -> Vec<String> {
        let members = self.statuses().next().map(|status| status.members).unwrap_or_default();
        members.into_iter().map(|member| member.http_address).collect()
    }

    /// Records what a successful join of `runner` has reported.
    pub fn record_runner_addresses(
        &self,
        caller: &Caller,
        runner: &RunnerId,
        mut configured: Vec<String>,
        used: String,
    ) {
        configured.retain(|address| address.len() <= ADDRESS_BYTES_MAX);
        configured.truncate(ADDRESSES_MAX);
        configured.shrink_to_fit();
        let used = if used.len() <= ADDRESS_BYTES_MAX { used } else { String::new() };
        let (project, now) = (caller.project().cloned(), self.runtime.elapsed());
        let (key, mut joins) = ((project.clone(), runner.clone()), self.recent_joins.lock());
        if !joins.contains_key(&key) {
            joins.retain(|_, (at, _)| *at + AGE_MAX > now);
            if joins.len() >= RUNNERS_MAX {
                return;
            }
        }
        joins.insert(key, (now, RunnerAddresses { project, configured, used }));
    }

    /// The runners and workers that have joined at this node lately, with the time since then. For
    /// operators.
    pub fn list_runner_addresses(
        &self,
        caller: &Caller,
    ) -> Result<Vec<(RunnerId, Duration, RunnerAddresses)>, ServiceError> {
        caller.may_inspect_cluster()?;
        let (now, joins) = (self.runtime.elapsed(), self.recent_joins.lock());
        let all = joins.iter().map(|((_, runner), (at, addresses))| {
            (runner.clone(), now.saturating_sub(*at), addresses.clone())
        });
        Ok(all.filter(|(_, age, _)| *age < AGE_MAX).collect())
    }
}
