//! Which runners may take a task, by its code's image and its project's egress settings.
//!
//! Not here: free slots. The engine checks each assignment again.

use std::sync::Arc;

use bessemer_engine::read_work::RunnerView;
use bessemer_engine::{Fault, read_egress};
use bessemer_model::RunnerId;
use bessemer_seam::kv::KvRead;

/// The only runners that may take a task; `None` for all.
pub(crate) type Only = Option<Arc<[RunnerId]>>;

/// Those of `runners` that meet the egress settings of the project with this number.
pub(crate) fn by_egress(
    rows: &dyn KvRead,
    runners: &[RunnerView],
    project: u64,
) -> Result<Only, Fault> {
    Ok(read_egress::project(rows, project)?.map(|settings| {
        let fits =
            |runner: &&RunnerView| settings.admit(&runner.id, runner.capabilities.as_ref()).is_ok();
        runners.iter().filter(fits).map(|runner| runner.id.clone()).collect()
    }))
}

pub(crate) fn both(first: &Only, second: &Only) -> Only {
    match (first, second) {
        (Some(first), Some(second)) => {
            Some(first.iter().filter(|runner| second.contains(runner)).cloned().collect())
        }
        (only, None) | (None, only) => only.clone(),
    }
}
