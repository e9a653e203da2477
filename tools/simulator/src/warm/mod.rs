//! Warm code packages: a developer who keeps deploying them, and the check for leftover instances.
//!
//! Not here: their tasks, which are those of `tasks.rs` and pass the same checks.

mod pool;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bessemer_history::work::CodeNumber;
use bessemer_model::work::{CodeRef, CodeSettings, Program, Scheduling};
use bessemer_model::{CodeId, NodeId};
use bessemer_service::{Caller, Freshness, PackageChange};

use crate::proofs::{self, Proofs};
use crate::queues::project_of;
use crate::runtime::Life;
use crate::seed::Rng;
use crate::tasks::{code_name, codes, tenant_of, until_known};
use crate::workload::Workload;
pub use pool::{Instance, Pool};

/// Covers the backoff of a runner whose requests for a plan have failed, and the longest task.
const STOPPED_WITHIN: Duration = Duration::from_secs(90);
const POLL_PERIOD: Duration = Duration::from_millis(200);

/// The pools of all runners that were ever started.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<Vec<Pool>>>);

impl Ledger {
    fn pools(&self) -> MutexGuard<'_, Vec<Pool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add_pool(&self, life: Life, node: NodeId) -> Pool {
        let pool = Pool::new(life, node);
        self.pools().push(pool.clone());
        pool
    }

    /// The idle instances of all machines.
    pub fn idle(&self) -> Vec<Instance> {
        self.pools().iter().flat_map(Pool::idle).collect()
    }

    pub fn proofs(&self) -> Proofs {
        let mut all = Proofs::new();
        self.pools().iter().for_each(|pool| proofs::add(&mut all, &pool.proofs()));
        all
    }
}

/// Makes every code package warm, then replaces revisions until the workload stops.
pub(crate) async fn run(workload: Arc<Workload>, mut rng: Rng) {
    let mut first = 0..codes().len();
    while !workload.stopped() {
        let code = first.next().unwrap_or_else(|| rng.below(codes().len() as u64) as usize);
        deploy(&workload, code, rng.below(3) as u32, &mut rng).await;
        if first.is_empty() {
            workload.sim.sleep(Duration::from_millis(rng.below(4_000))).await;
        }
    }
}

/// Uploads a warm revision, and returns it.
pub async fn deploy(
    workload: &Workload,
    code: CodeNumber,
    warm_min: u32,
    rng: &mut Rng,
) -> Option<(CodeId, u32)> {
    let lambda_compat = warm_min == 2;
    let deployed = until_known(workload, rng, move |service| {
        Box::pin(async move {
            let (project, name) = (project_of(tenant_of(code)), code_name(code));
            let (caller, code) = (Caller::admin(), CodeRef::Name(name.clone()));
            let newest = service.code(caller, &project, &code, Freshness::Current).await?;
            let settings = CodeSettings {
                program: Program { warm: true, lambda_compat, ..newest.settings.program },
                scheduling: Scheduling { warm_min, ..newest.settings.scheduling },
                ..newest.settings
            };
            service.put_code(caller, &project, name, settings, PackageChange::Remove, None).await
        })
    });
    deployed.await
}

pub async fn delete(workload: &Workload, code: CodeNumber, rng: &mut Rng) {
    let deleted = workload.insist(rng, move |service| {
        let (project, code) = (project_of(tenant_of(code)), CodeRef::Name(code_name(code)));
        Box::pin(async move { service.delete_code(Caller::admin(), &project, code, None).await })
    });
    deleted.await;
}

/// Waits until the idle instances are as `expected`. The error lists them.
pub async fn wait_for(
    workload: &Workload,
    expected: impl Fn(&[Instance]) -> bool,
) -> Result<(), Vec<Instance>> {
    let limit = workload.sim.now() + STOPPED_WITHIN;
    while !expected(&workload.record.warm.idle()) {
        if workload.sim.now() > limit {
            return Err(workload.record.warm.idle());
        }
        workload.sim.sleep(POLL_PERIOD).await;
    }
    Ok(())
}

/// After the faults and all tasks: replaces some code packages and deletes the others. Returns the
/// instances of earlier revisions that remain.
pub(crate) async fn retire(workload: &Workload, rng: &mut Rng) -> Result<(), Vec<Instance>> {
    let mut newest = BTreeSet::new();
    for code in 0..codes().len() {
        if rng.chance(500_000) {
            newest.extend(deploy(workload, code, 1, rng).await);
        } else {
            delete(workload, code, rng).await;
        }
    }
    let is_current = |it: &Instance| newest.contains(&(it.version.code, it.revision));
    wait_for(workload, |idle| idle.iter().all(is_current)).await
}
