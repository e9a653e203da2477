//! Projects and queues as the entry under way left them: their rows are written once, at its end.
//!
//! Not here: what changes them. The requests of an entry change the same few again and again.
//! Invariants: what lies here is newer than its row; nothing lies here between two entries.

use std::collections::BTreeMap;

use bessemer_model::{ProjectId, QueueName};
use bessemer_seam::kv::Table;

use crate::state::overlay::Overlay;
use crate::tables::project::{self, ProjectRow};
use crate::tables::queue::{self, QueueRow};

#[derive(Default)]
pub(crate) struct Desk {
    pub projects: BTreeMap<ProjectId, Box<ProjectRow>>,
    /// By number of the project, and name.
    pub queues: BTreeMap<(u64, QueueName), Box<QueueRow>>,
}

impl Desk {
    /// Writes all rows; nothing is left here.
    pub fn clear_into(&mut self, rows: &mut Overlay) {
        for (id, row) in std::mem::take(&mut self.projects) {
            rows.put(Table::Row, project::key(&id), row.encode());
        }
        for ((number, name), row) in std::mem::take(&mut self.queues) {
            rows.put(Table::Row, queue::key(number, &name), row.encode());
        }
    }
}
