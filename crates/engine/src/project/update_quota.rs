//! Update quota: changes some of a project's limits. What is already over a new limit stays,
//! except finished tasks.
//!
//! Invariant: a limit that is not named stays as it is, whatever came in between.

use bessemer_model::{Effect, Outcome, ProjectId, Quota, QuotaPatch};

use crate::fault::{Fault, Refusal};
use crate::state::{OpenProject, State};
use crate::task::history;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    patch: QuotaPatch,
) -> Result<Outcome, Refusal> {
    let project = check(state, project)?;
    let quota = patch.apply_to(project.row.quota);
    quota.check()?;
    change(state, project, quota)?;
    Ok(tell(quota))
}

fn check(state: &State, project: &ProjectId) -> Result<OpenProject, Refusal> {
    state.project(project)
}

fn change(state: &mut State, mut project: OpenProject, quota: Quota) -> Result<(), Fault> {
    if quota.posts_per_s_max != project.row.quota.posts_per_s_max {
        state.effects.add(Effect::RateLimitChanged { project: project.id.clone() });
    }
    project.row.quota = quota;
    state.save_project(&project);
    history::set_quota(state, project.row.number, &quota)
}

fn tell(quota: Quota) -> Outcome {
    Outcome::QuotaUpdated { quota }
}
