//! Workers in the placer's view.
//!
//! Their pools get names that no other runner or project can have. So they compete for the limits
//! of their project, and for nothing else.

use std::collections::BTreeMap;
use std::sync::Arc;

use bessemer_engine::read_work::RunnerView;
use bessemer_engine::{Fault, read_workers};
use bessemer_model::limits::POOL_NAME_BYTES_MAX;
use bessemer_model::work::Capabilities;
use bessemer_model::{CodeId, PoolName, RunnerId};
use bessemer_placement::{Code, Runner};
use bessemer_seam::kv::KvRead;

/// Longer than any real name.
fn scoped(project: u64, pool: &PoolName) -> PoolName {
    PoolName::new(format!("{project:<POOL_NAME_BYTES_MAX$}{pool}"))
}

/// Restricts the tasks of functions to those of the `free` workers that have them. Returns the
/// workers that may take any.
pub(crate) fn restrict(
    rows: &dyn KvRead,
    free: &[RunnerView],
    codes: &mut BTreeMap<CodeId, Code>,
) -> Result<Vec<Runner>, Fault> {
    let mut takers = BTreeMap::new();
    for (id, code) in codes.iter_mut().filter(|(_, code)| !code.tasks.is_empty()) {
        let Some(function) = read_workers::function(rows, *id)? else { continue };
        let workers = function.workers(rows, free)?;
        let only: Arc<[RunnerId]> = workers.iter().map(|worker| worker.id.clone()).collect();
        code.tasks.retain(|task| workers.iter().any(|worker| worker.pools.contains(&task.pool)));
        for task in &mut code.tasks {
            task.pool = scoped(function.project, &task.pool);
            (task.only, task.resources) = (Some(only.clone()), Default::default());
        }
        for worker in workers {
            takers.entry(&worker.id).or_insert_with(|| Runner {
                id: worker.id.clone(),
                incarnation: worker.incarnation,
                free: worker.slots - worker.used,
                resources: Default::default(),
                shared: worker.shared.clone(),
                threads: worker.threads(),
                mixes: Capabilities::mixes(worker.capabilities.as_ref()),
                pools: worker.pools.iter().map(|pool| scoped(function.project, pool)).collect(),
            });
        }
    }
    Ok(takers.into_values().collect())
}
