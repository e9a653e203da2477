//! A group's row between a read and a write. Saving it updates everything that is derived from
//! the row: its name, its list entries, its timer and the project's usage.
//!
//! Invariant: a group is saved before any other copy or any other group is opened.

use bessemer_model::limits::TASK_GROUP_AGE;
use bessemer_model::work::task_group::GroupState;
use bessemer_model::{ClusterVersion, Effect, Millis};
use bessemer_seam::kv::Table;

use super::{awaited, retention};
use crate::fault::Fault;
use crate::state::State;
use crate::tables::task_group::{self as keys, GroupLoad, GroupRow, GroupUsage};
use crate::tables::timer::Timer;
use crate::task_group::lookup::usage_in;

pub struct OpenGroup {
    pub row: GroupRow,
    /// As they are stored.
    listing: Option<Listing>,
    due: Option<Millis>,
}

/// How a group that is not deleted appears in its project.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Listing {
    state: GroupState,
    idle_since: Option<Millis>,
    members: u64,
    bytes: u64,
}

impl Listing {
    fn of(row: &GroupRow) -> Option<Listing> {
        let GroupRow { state, idle_since, bytes, counts, .. } = *row;
        (!row.is_deleted).then_some(Listing {
            state,
            idle_since,
            members: counts.total().into(),
            bytes,
        })
    }

    fn count(self, usage: &mut GroupUsage, change: fn(u64, u64) -> Option<u64>) {
        let load = if self.idle_since.is_some() { &mut usage.idle } else { &mut usage.active };
        let changed = |sum, own| change(sum, own).expect("the usage includes every group");
        *load = GroupLoad {
            groups: changed(load.groups, 1),
            members: changed(load.members, self.members),
            bytes: changed(load.bytes, self.bytes),
        };
    }
}

fn due_of(row: &GroupRow) -> Option<Millis> {
    match row.idle_since {
        _ if row.is_deleted => row.step.map(|step| step.due),
        Some(since) => Some(since.after(TASK_GROUP_AGE)),
        None if row.state == GroupState::Open => Some(row.seal_by),
        None => row.step.map(|step| step.due),
    }
}

impl OpenGroup {
    /// A group that is not stored yet.
    pub fn new(row: GroupRow) -> OpenGroup {
        OpenGroup { row, listing: None, due: None }
    }

    pub fn of(row: GroupRow) -> OpenGroup {
        OpenGroup { listing: Listing::of(&row), due: due_of(&row), row }
    }

    pub fn end(&mut self, state: &mut State, end: GroupState) {
        self.row.retry.is_unsealed |=
            self.row.state == GroupState::Open && state.is_at_least(ClusterVersion::V4);
        self.row.state = end;
        self.row.ended_at.get_or_insert(state.now());
        state.effects.add(Effect::TaskGroupEnded { group: self.row.id });
    }

    /// Removes the row of a deleted group that has no further step.
    pub fn save(self, state: &mut State) -> Result<(), Fault> {
        let OpenGroup { mut row, listing, due } = self;
        let is_idle = row.is_idle();
        let becomes_idle = is_idle && row.idle_since.is_none();
        row.idle_since = is_idle.then_some(row.idle_since.unwrap_or(state.now()));
        if due != due_of(&row) {
            if let Some(due) = due {
                state.remove_timer(&Timer::TaskGroup { due, group: row.id });
            }
            if let Some(due) = due_of(&row) {
                state.insert_timer(&Timer::TaskGroup { due, group: row.id }, Vec::new());
            }
        }
        if listing != Listing::of(&row) {
            relist(state, &row, [listing, Listing::of(&row)]);
            recount(state, &row, listing)?;
            if row.state.has_ended() && listing.is_some_and(|it| !it.state.has_ended()) {
                awaited::ended(state, &row)?;
            }
            if row.state == GroupState::Failed && !row.is_deleted {
                crate::task::children::group_failed(state, &row)?;
            }
        }
        match row.is_deleted && row.step.is_none() {
            true => state.rows.delete(Table::Row, keys::key(row.id)),
            false => state.rows.put(Table::Row, keys::key(row.id), row.encode()),
        }
        if row.is_due() {
            state.due_groups.insert(row.id);
        }
        if becomes_idle { retention::evict(state, row.project) } else { Ok(()) }
    }
}

fn relist(state: &mut State, row: &GroupRow, listings: [Option<Listing>; 2]) {
    let GroupRow { id, project, .. } = *row;
    let mut replace = |table, [before, after]: [Option<Vec<u8>>; 2], value: &[u8]| {
        if before != after {
            before.into_iter().for_each(|key| state.rows.delete(table, key));
            after.into_iter().for_each(|key| state.rows.insert(table, key, value.to_vec()));
        }
    };
    let names = listings.map(|it| it.map(|_| keys::name_key(project, &row.name)));
    replace(Table::Row, names, &id.0.to_be_bytes());
    replace(Table::Index, listings.map(|it| Some(keys::listed_key(project, it?.state, id))), &[]);
    replace(
        Table::Index,
        listings.map(|it| Some(keys::idle_key(project, it?.idle_since?, id))),
        &[],
    );
}

fn recount(state: &mut State, row: &GroupRow, before: Option<Listing>) -> Result<(), Fault> {
    let mut usage = usage_in(&state.rows, row.project)?;
    if let Some(before) = before {
        before.count(&mut usage, u64::checked_sub);
    }
    if let Some(after) = Listing::of(row) {
        after.count(&mut usage, u64::checked_add);
    }
    if before.is_none_or(|before| !before.state.has_ended()) {
        match row.state {
            GroupState::Open | GroupState::Sealed => {}
            GroupState::Complete => usage.complete += 1,
            GroupState::Failed => usage.failed += 1,
            GroupState::Cancelled => usage.cancelled += 1,
        }
    }
    state.rows.put(Table::Row, keys::usage_key(row.project), usage.encode());
    Ok(())
}
