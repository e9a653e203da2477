//! The move tasks of a source queue.
//!
//! `j` project number, name → `MovesRow`. In `Index`: `m` project number, name → project id.
//! Invariants: only the first task of a row can be running, and `m` exists exactly while it is.

use bessemer_model::{MoveStatus, MoveTask, Position, QueueName};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::queue_command::{put_move_task, take_move_task};
use crate::fault::{DecodeError, Fault};
use crate::tables::prefixes::{index, row};
use crate::tables::{bytes_key, read};

const VERSION: u8 = 1;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MovesRow {
    /// Newest first; at most `MOVE_TASKS_KEPT`.
    pub tasks: Vec<MoveTask>,
    /// The newest task has yet to consider the messages at `cursor..end`.
    pub cursor: Position,
    pub end: Position,
}

pub(crate) fn key(number: u64, queue: &QueueName) -> Vec<u8> {
    bytes_key(row::MOVE_TASKS, number, queue.as_str().as_bytes())
}

pub(crate) fn running_key(number: u64, queue: &QueueName) -> Vec<u8> {
    bytes_key(index::RUNNING_MOVE, number, queue.as_str().as_bytes())
}

/// Without tasks if there is no row.
pub(crate) fn find(rows: &dyn KvRead, number: u64, queue: &QueueName) -> Result<MovesRow, Fault> {
    Ok(read(rows, Table::Row, &key(number, queue), MovesRow::decode)?.unwrap_or_default())
}

impl MovesRow {
    pub fn running(&self) -> Option<&MoveTask> {
        self.tasks.first().filter(|task| task.status == MoveStatus::Running)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.list(&self.tasks, put_move_task);
        writer.var(self.cursor.0);
        writer.var(self.end.0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<MovesRow, DecodeError> {
        let mut reader = Reader::new("move tasks", bytes);
        reader.version(VERSION)?;
        let row = MovesRow {
            tasks: reader.list(take_move_task)?,
            cursor: Position(reader.var()?),
            end: Position(reader.var()?),
        };
        reader.end()?;
        Ok(row)
    }
}
