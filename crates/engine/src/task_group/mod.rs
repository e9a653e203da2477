//! Task groups: the commands, and the timer that each group has at most one of.
//!
//! Invariants: a group's counts equal its members' states; its callback is created at most once,
//! in the entry that leaves it sealed without a pending member; work per member is constant.

mod add;
pub(crate) mod awaited;
pub(crate) mod callback;
mod cancel;
pub(crate) mod erase;
pub(crate) mod identity;
mod late_tries;
pub mod lookup;
pub(crate) mod members;
pub mod open;
pub mod retention;
mod retry;

use bessemer_model::work::task_group::{
    GroupOutcome, GroupRef, GroupState, TaskGroupCommand, TaskGroupId,
};
use bessemer_model::{Millis, ProjectId, Rejection, WorkOutcome};

use crate::fault::{Fault, Refusal};
use crate::state::{OpenProject, State};
use crate::tables::task_group::{GroupRow, Step};
use crate::task_group::lookup::{named, stored};
use open::OpenGroup;

pub(crate) use cancel::supersede;

/// Members that one step cancels, deletes or retries, and the time until the next.
const MEMBERS_PER_STEP: usize = 100;
const PAUSE: Millis = Millis(10);
const NOT_SEALED: &str = "It was not sealed in time";

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    command: TaskGroupCommand,
) -> Result<WorkOutcome, Refusal> {
    let project = state.project(project)?;
    let plain = |id| GroupOutcome { id, created: false, tasks: Vec::new() };
    Ok(WorkOutcome::TaskGroup(match command {
        TaskGroupCommand::Create { group, members, seal } => {
            add::create(state, &project, group, members, seal)?
        }
        TaskGroupCommand::Add { group, members, seal } => {
            add::add(state, &project, &group, members, seal)?
        }
        TaskGroupCommand::Cancel { group } => plain(cancel::apply(state, &project, &group)?),
        TaskGroupCommand::Retry { group } => retry::apply(state, &project, &group)?,
        TaskGroupCommand::Delete { group } => plain(retention::delete(state, &project, &group)?),
    }))
}

/// Settles `Timer::TaskGroup`. Returns what it took of `budget`.
pub fn come_due(state: &mut State, id: TaskGroupId, budget: usize) -> Result<usize, Fault> {
    let mut group = OpenGroup::of(stored(&state.rows, id)?);
    let (project, members_max) = (group.row.project, budget.min(MEMBERS_PER_STEP));
    let is_over = group.row.is_deleted || group.row.idle_since.is_some();
    let expires = is_over && !group.row.is_deleted;
    let members = if expires && retention::is_needed(state, &group.row)? {
        awaited::keep(state, group)?;
        0
    } else if is_over || state.has_ended(project)? {
        let deleted = retention::discard(state, group, members_max)?;
        retention::evict(state, project)?;
        deleted
    } else if group.row.retry.progress.is_some() {
        let members = retry::step(state, id, members_max)?;
        // Later timers and commands of this entry must see the callback.
        callback::create_due(state)?;
        members
    } else if let Some(step) = group.row.step {
        cancel::step(state, group, step.from, members_max)?
    } else {
        assert_eq!(group.row.state, GroupState::Open, "no other group has a timer");
        group.row.message = NOT_SEALED.into();
        group.end(state, GroupState::Failed);
        group.save(state)?;
        0
    };
    Ok(members.max(1))
}

/// Due after the entry's target, so that a large group never holds log time back.
fn next_step(state: &State, from: u32) -> Step {
    Step { due: state.target.max(state.now()).after(PAUSE), from }
}

fn find(state: &State, project: &OpenProject, which: &GroupRef) -> Result<GroupRow, Refusal> {
    let found = named(&state.rows, project.row.number, &which.name)?;
    let found = found.filter(|row| which.id.is_none_or(|id| id == row.id));
    found.ok_or_else(|| which.missing().into())
}

fn closed(row: &GroupRow) -> Refusal {
    Rejection::TaskGroupClosed { group: row.name.clone(), state: row.state }.into()
}
