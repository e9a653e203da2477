//! Requested resources in the placer's view: which runners a task could ever fit, and claims.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use bessemer_engine::read_work::RunnerView;
use bessemer_engine::{Fault, read_pools, read_waiting};
use bessemer_model::work::Resources;
use bessemer_model::{CodeId, PoolName, RunnerId};
use bessemer_placement::{Claim, Code, View};
use bessemer_seam::kv::KvRead;

use crate::eligible::both;

/// How long a claim lasts unless it is renewed. The placer sees every code about once a second.
const CLAIM_AGE_MAX: Duration = Duration::from_secs(3);

/// The runners of `pool` that would take a task that requests `wanted` if they were idle.
pub(crate) fn fitting(
    rows: &dyn KvRead,
    runners: &[RunnerView],
    pool: &PoolName,
    wanted: &Resources,
) -> Result<Arc<[RunnerId]>, Fault> {
    let limits = read_pools::limits(rows, pool)?;
    let fits = |runner: &&RunnerView| {
        !runner.lost
            && runner.slots > 0
            && runner.pools.contains(pool)
            && wanted.fits_in(&runner.largest(limits))
    };
    Ok(runners.iter().filter(fits).map(|runner| runner.id.clone()).collect())
}

/// Restricts the tasks that request resources to the runners that they fit, and sets `lacks_resources`.
pub(crate) fn restrict(
    rows: &dyn KvRead,
    runners: &[RunnerView],
    codes: &mut BTreeMap<CodeId, Code>,
) -> Result<(), Fault> {
    for (id, code) in codes {
        let mut known = BTreeMap::new();
        for task in code.tasks.iter_mut().filter(|task| !task.resources.is_empty()) {
            let fitting = match known.entry((task.pool.clone(), task.resources.clone())) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(Some(fitting(rows, runners, &task.pool, &task.resources)?))
                }
            };
            task.only = both(&task.only, fitting);
        }
        code.lacks_resources = !known.is_empty() && read_waiting::running(rows, *id)? == 0;
    }
    Ok(())
}

/// Carries claims from one view to the next while a view holds only some codes and queues.
#[derive(Default)]
pub(crate) struct Claims(Vec<(CodeId, Duration, Claim)>);

impl Claims {
    /// Those for a view of the codes `ids`, which make their own again.
    pub fn of_others(&mut self, ids: &[CodeId], now: Duration) -> Vec<Claim> {
        self.0.retain(|(code, at, _)| !ids.contains(code) && now < *at + CLAIM_AGE_MAX);
        self.0.iter().map(|(.., claim)| claim.clone()).collect()
    }

    /// `ids` are those of `view.codes`.
    pub fn keep(&mut self, view: &View, ids: &[CodeId], claims: Vec<Claim>, now: Duration) {
        for claim in claims {
            let has_it = |code: &Code| code.tasks.iter().any(|task| task.id == claim.task());
            let index = view.codes.iter().position(has_it).expect("its task is in the view");
            self.0.push((ids[index], now, claim));
        }
    }
}
