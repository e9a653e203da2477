//! The last move of a code's waiting tasks, a field of its row that format 4 added.
//!
//! A move writes no task. So the row of a waiting or delayed task may name an older revision, even
//! a deleted one, until `CodeRow::apply_move` updates it.

use bessemer_model::Millis;
use bessemer_model::work::{Resources, TaskState};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::resources::{RESOURCES, put_beyond_memory, take_beyond_memory};
use crate::fault::DecodeError;
use crate::tables::code::CodeRow;
use crate::tables::task::TaskRow;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Move {
    /// No attempt starts with an older revision. It never decreases.
    pub revision: u32,
    /// The number of tasks that it moved, without later retries.
    pub tasks: u64,
    /// What a task copies from that revision, as in `TaskRow`.
    pub timeout: Millis,
    pub resources: Resources,
    pub retries: u32,
    pub retry_delay: Millis,
}

impl Move {
    /// Gives a task this revision and its settings.
    pub fn apply(&self, task: &mut TaskRow) {
        task.revision = self.revision;
        (task.resources, task.retry_delay) = (self.resources.clone(), self.retry_delay);
        if task.flow.inherits_timeout {
            task.timeout = self.timeout;
        }
        // A retry keeps what is left, and a message is retried by its queue.
        if task.retry == 0 && task.source.is_none() {
            task.retries_left = self.retries;
        }
    }

    pub fn put(writer: &mut Writer, moved: &Move) {
        writer.var(moved.revision.into());
        writer.var(moved.tasks);
        writer.var(moved.timeout.0);
        writer.var(moved.resources.memory_mib().into());
        writer.var(moved.retries.into());
        writer.var(moved.retry_delay.0);
        put_beyond_memory(writer, RESOURCES, &moved.resources);
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<Move, DecodeError> {
        let mut moved = Move {
            revision: reader.var32()?,
            tasks: reader.var()?,
            timeout: Millis(reader.var()?),
            resources: Resources::memory(reader.var32()?),
            retries: reader.var32()?,
            retry_delay: Millis(reader.var()?),
        };
        take_beyond_memory(reader, RESOURCES, &mut moved.resources)?;
        Ok(moved)
    }
}

impl TaskRow {
    /// Whether it is waiting or delayed.
    pub fn is_movable(&self) -> bool {
        matches!(self.state, TaskState::Waiting | TaskState::Delayed { .. })
    }
}

impl CodeRow {
    /// The revision of a waiting or delayed task whose row names `stored`.
    pub fn revision_for(&self, stored: u32) -> u32 {
        self.moved.as_ref().map_or(stored, |moved| moved.revision.max(stored))
    }

    /// Updates the row of a task that was moved. No index or counter depends on what it changes.
    pub fn apply_move(&self, task: &mut TaskRow) {
        let moved = self.moved.as_ref();
        if let Some(to) = moved.filter(|to| task.revision < to.revision && task.is_movable()) {
            to.apply(task);
        }
    }
}
