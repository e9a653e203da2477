//! Delete project: ends it with all its queues, tokens and retry keys, at constant cost.
//!
//! Not here: the removal of their rows (`group/sweep.rs`).
//! Invariant: from the next command on, nothing of the project can be reached.

use bessemer_model::{Effect, Outcome, ProjectId};
use bessemer_seam::kv::Table;

use crate::egress::settings::block_deleted;
use crate::fault::Refusal;
use crate::notify;
use crate::state::{OpenProject, State};
use crate::tables::garbage::{self, ProjectGarbage};
use crate::tables::prefixes::row;
use crate::tables::{number_key, queue, retry};

pub(crate) fn apply(state: &mut State, project: &ProjectId) -> Result<Outcome, Refusal> {
    let project = check(state, project)?;
    block_deleted(state, project.row.number)?;
    notify::delete_all(state, &project.id)?;
    change(state, project);
    Ok(tell())
}

fn check(state: &State, project: &ProjectId) -> Result<OpenProject, Refusal> {
    state.project(project)
}

fn change(state: &mut State, project: OpenProject) {
    let number = project.row.number;
    state.delete_project(&project);
    let garbage = ProjectGarbage {
        project: project.id.as_str().into(),
        queues_from: queue::prefix(number),
        tokens_from: number_key(row::PROJECT_TOKEN, number),
        retries_from: retry::prefix(number),
    };
    state.rows.insert(Table::Row, garbage::project_key(number), garbage.encode());
    if project.row.quota.posts_per_s_max != 0 {
        state.effects.add(Effect::RateLimitChanged { project: project.id });
    }
    state.core.garbage_projects += 1;
    state.effects.add(Effect::GarbageLeft);
}

fn tell() -> Outcome {
    Outcome::Done
}
