//! A reference's row while it is changed. Saving it updates its timer, its index entry and its
//! project's usage.

use bessemer_model::rejection::Quotum;
use bessemer_model::work::reference::{BYTES_MAX, ROWS_MAX};
use bessemer_model::{Effect, Rejection};
use bessemer_seam::kv::Table;

use super::retention;
use crate::fault::{Fault, Refusal};
use crate::reference::lookup::{stored, usage};
use crate::state::State;
use crate::tables::reference::{self as keys, ReferenceRow};

pub(super) struct OpenReference<'a> {
    project: u64,
    name: &'a str,
    before: ReferenceRow,
    pub row: ReferenceRow,
}

impl<'a> OpenReference<'a> {
    pub fn open(state: &State, project: u64, name: &'a str) -> Result<Self, Fault> {
        let row = stored(&state.rows, project, name)?;
        Ok(OpenReference { project, name, before: row, row })
    }

    /// Refuses a change that grows the active references beyond a limit.
    pub fn check_room(&self, state: &State) -> Result<(), Refusal> {
        let used = usage(&state.rows, self.project)?;
        let (old, new) = (used.active, used.after(&self.before, &self.row).active);
        let (what, limit) = if new.rows > old.rows.max(ROWS_MAX) {
            (Quotum::References, ROWS_MAX)
        } else if new.bytes > old.bytes.max(BYTES_MAX) {
            (Quotum::ReferenceBytes, BYTES_MAX)
        } else {
            return Ok(());
        };
        Err(Rejection::OverQuota { what, limit }.into())
    }

    /// `ReferenceRow::number`, which is allocated on first use.
    pub fn number(&mut self, state: &mut State) -> Result<u64, Fault> {
        if self.row.number == 0 {
            self.row.number = state.next_number()?;
        }
        Ok(self.row.number)
    }

    pub fn save(mut self, state: &mut State) -> Result<(), Fault> {
        (self.row.version, self.row.changed_at) = (self.row.version + 1, state.now());
        state.rows.put(Table::Row, keys::key(self.project, self.name), self.row.encode());
        self.update_derived(state)?;
        if self.row.is_evictable() {
            retention::evict(state, self.project, self.row.size().bytes)?;
        }
        Ok(())
    }

    pub fn delete(mut self, state: &mut State) -> Result<(), Fault> {
        let row = std::mem::take(&mut self.row);
        if row.version == 0 {
            return Ok(());
        }
        state.rows.delete(Table::Row, keys::key(self.project, self.name));
        if row.value_bytes.is_some() {
            state.rows.delete(Table::Body, keys::value_key(row.number));
        }
        if row.parts > 0 {
            retention::delete_parts_later(state, row.number, keys::part_key(row.number, ""));
        }
        self.update_derived(state)
    }

    fn update_derived(&self, state: &mut State) -> Result<(), Fault> {
        let OpenReference { project, name, before, row } = *self;
        if let Some(timer) = before.timer(project, name) {
            state.remove_timer(&timer);
        }
        if let Some(timer) = row.timer(project, name) {
            state.insert_timer(&timer, Vec::new());
        }
        if let Some(key) = before.eviction_key(project, name) {
            state.rows.delete(Table::Index, key);
        }
        if let Some(key) = row.eviction_key(project, name) {
            state.rows.insert(Table::Index, key, Vec::new());
        }
        if (before.size(), before.is_evictable()) != (row.size(), row.is_evictable()) {
            let used = usage(&state.rows, project)?.after(&before, &row);
            state.rows.put(Table::Row, keys::usage_key(project), used.encode());
        }
        state.effects.add(Effect::ReferenceChanged { project, name: name.into() });
        Ok(())
    }
}
