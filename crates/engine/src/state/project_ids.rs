//! Finds a project by its number, which is all that tasks, code packages and schedules store.
//!
//! Invariant: a number is never reused, so a cached id is never wrong. The project's row decides
//! whether it still exists.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bessemer_model::ProjectId;
use bessemer_seam::kv::Table;

use crate::fault::Fault;
use crate::paging::list;
use crate::state::{OpenProject, State};
use crate::tables::end_of;
use crate::tables::project::{self, ProjectRow};

#[derive(Default)]
pub(crate) struct ProjectIds(Mutex<BTreeMap<u64, ProjectId>>);

impl State {
    /// Reads all projects of the group if this one is newer than the last such read.
    pub fn numbered_project(&self, number: u64) -> Result<Option<OpenProject>, Fault> {
        let mut ids = self.project_ids.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !ids.contains_key(&number) && !self.has_ended(number)? {
            ids.clear();
            let prefix = project::key(&ProjectId::new(""));
            for (key, row) in list(&self.rows, Table::Row, &prefix, &end_of(&prefix), usize::MAX)? {
                let id = ProjectId::new(String::from_utf8_lossy(&key[prefix.len()..]).into_owned());
                ids.insert(ProjectRow::decode(&row)?.number, id);
            }
        }
        let found = ids.get(&number).map(|id| self.find_project(id)).transpose()?;
        Ok(found.flatten().filter(|project| project.row.number == number))
    }
}
