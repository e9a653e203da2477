//! Names of schedules, from cluster version 3.
//!
//! Invariant: a name refers to the schedule that took it last, until that is renamed or forgotten.
//! Any other schedule with the name is over. So a cancel by name can be repeated.

use std::collections::BTreeSet;

use bessemer_model::work::schedule::check_name;
use bessemer_model::{ProjectId, Rejection, ScheduleId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::{Fault, Refusal};
use crate::project::lookup::number_of;
use crate::state::State;
use crate::tables::number_at;
use crate::tables::schedule::{self, ScheduleRow};

/// The schedule that `name` refers to; `None` if it, or the project, is missing.
pub fn named_schedule(
    view: &dyn KvRead,
    project: &ProjectId,
    name: &str,
) -> Result<Option<ScheduleId>, Fault> {
    number_of(view, project)?.map_or(Ok(None), |project| holder(view, project, name))
}

fn holder(view: &dyn KvRead, project: u64, name: &str) -> Result<Option<ScheduleId>, Fault> {
    let id = view.get(Table::Row, &schedule::name_key(project, name))?;
    id.map(|id| number_at(&id, 0).map(ScheduleId)).transpose()
}

/// Refuses a name that is invalid, repeated, or in use by another schedule than `own`.
pub(super) fn check<'a>(
    state: &State,
    project: u64,
    names: impl IntoIterator<Item = &'a str>,
    own: Option<ScheduleId>,
) -> Result<(), Refusal> {
    let mut seen = BTreeSet::new();
    for name in names.into_iter().filter(|name| !name.is_empty()) {
        check_name(name)?;
        let other = holder(&state.rows, project, name)?.filter(|id| Some(*id) != own);
        let other = other.map(|id| state.find_schedule(id)).transpose()?.flatten();
        if !seen.insert(name) || other.is_some_and(|row| !row.over) {
            return Err(Rejection::ScheduleNameTaken { name: name.into() }.into());
        }
    }
    Ok(())
}

pub(super) fn take(state: &mut State, id: ScheduleId, row: &ScheduleRow) {
    if !row.asked.name.is_empty() {
        let key = schedule::name_key(row.project, &row.asked.name);
        state.rows.put(Table::Row, key, id.0.to_be_bytes().to_vec());
    }
}

pub(super) fn release(state: &mut State, id: ScheduleId, row: &ScheduleRow) -> Result<(), Fault> {
    let name = &row.asked.name;
    if !name.is_empty() && holder(&state.rows, row.project, name)? == Some(id) {
        state.rows.delete(Table::Row, schedule::name_key(row.project, name));
    }
    Ok(())
}
