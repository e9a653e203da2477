//! Keeps the proposer's rate limits equal to the projects' quotas in the applied state.
//!
//! Not here: enforcing them (`pace.rs`).

use bessemer_engine::{Fault, read};
use bessemer_model::limits::PER_PAGE_MAX;
use bessemer_model::{Effect, ProjectId};
use bessemer_seam::kv::KvRead;

use crate::shared::Shared;
use crate::world::World;

/// Reads every limit: at start, and after a snapshot was installed.
pub(crate) fn load<W: World>(shared: &Shared<W>, rows: &dyn KvRead) -> Result<(), Fault> {
    for project in shared.proposer.rate_limited_projects() {
        refresh(shared, rows, project)?;
    }
    let mut previous = ProjectId::new("");
    loop {
        let page = read::list_projects(rows, previous.as_str(), PER_PAGE_MAX)?;
        let Some(last) = page.last() else { return Ok(()) };
        previous = last.id.clone();
        for project in page.into_iter().filter(|project| project.quota.posts_per_s_max != 0) {
            shared.proposer.set_rate_limit(project.id, project.quota.posts_per_s_max);
        }
    }
}

/// Acts on the effects of the entry that was just applied to `rows`.
pub(crate) fn follow<W: World>(
    shared: &Shared<W>,
    rows: &dyn KvRead,
    effects: &[Effect],
) -> Result<(), Fault> {
    for effect in effects {
        match effect {
            Effect::RateLimitChanged { project } => refresh(shared, rows, project.clone())?,
            Effect::RateLimitUsed { project, node, count } if *node != shared.options.node => {
                shared.proposer.charge_rate_limit(project, *count, shared.runtime.elapsed());
            }
            _ => {}
        }
    }
    Ok(())
}

fn refresh<W: World>(shared: &Shared<W>, rows: &dyn KvRead, id: ProjectId) -> Result<(), Fault> {
    let per_s = read::project(rows, &id)?.map_or(0, |project| project.quota.posts_per_s_max);
    shared.proposer.set_rate_limit(id, per_s);
    Ok(())
}
