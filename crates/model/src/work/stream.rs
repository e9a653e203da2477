//! Streams: the output that a job emits while it runs. All of it needs cluster version 6.

use std::fmt;
use std::str::FromStr;

use crate::ids::{CodeName, TaskId};
use crate::units::Millis;
use crate::work::task::End;

/// What an item counts besides its texts.
const ITEM_OVERHEAD_BYTES: u64 = 4;

/// One emitted value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamItem {
    /// JSON text. The engine does not interpret it.
    pub value: Box<str>,
    /// The step that emitted it; empty for none.
    pub step: Box<str>,
}

impl StreamItem {
    /// What it counts towards the limits of a stream.
    pub fn bytes(&self) -> u64 {
        ITEM_OVERHEAD_BYTES + (self.value.len() + self.step.len()) as u64
    }
}

/// Appends to the stream of a task's job. → `WorkOutcome::StreamAppended`. `TaskMissing`,
/// `AttemptEnded`, `StreamInvalid`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppendStream {
    pub task: TaskId,
    pub attempt: u32,
    /// How many items the attempt has emitted before the first of `items`.
    pub offset: u64,
    pub items: Vec<StreamItem>,
}

/// What has happened in a stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StreamChange {
    Item(StreamItem),
    Progress {
        percent: u8,
        message: Box<str>,
    },
    /// Earlier items are replaced, except those of these saved steps.
    Restart {
        keep_steps: Vec<Box<str>>,
    },
    /// So many items are missing; with `None`, all further ones of the attempt.
    Gap {
        count: Option<u64>,
    },
    End(End),
}

/// A change as a reader gets it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamEvent {
    /// Where a read continues behind it.
    pub cursor: StreamCursor,
    /// The first try of its job.
    pub job: TaskId,
    pub code: CodeName,
    /// The job that is read has started `job`.
    pub is_child: bool,
    /// In log time.
    pub at: Millis,
    pub change: StreamChange,
}

/// A position between two events. Rows get their numbers from one counter of the Raft group, so it
/// has the same meaning on every node, and in the streams of a job's children.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StreamCursor {
    /// All rows with a lower number are read.
    pub row: u64,
    /// So many events of that row are read.
    pub index: u32,
    /// The reader was told that the job ended with this try.
    pub ended: Option<TaskId>,
}

impl fmt::Display for StreamCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.row, self.index)?;
        self.ended.map_or(Ok(()), |task| write!(f, "-{}", task.0))
    }
}

/// The text is not a cursor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotACursor;

impl FromStr for StreamCursor {
    type Err = NotACursor;

    fn from_str(text: &str) -> Result<StreamCursor, NotACursor> {
        let mut parts = text.splitn(3, '-').map(|part| part.parse::<u64>().map_err(|_| NotACursor));
        let row = parts.next().ok_or(NotACursor)??;
        let index = parts.next().ok_or(NotACursor)??.try_into().map_err(|_| NotACursor)?;
        Ok(StreamCursor { row, index, ended: parts.next().transpose()?.map(TaskId) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_as_it_was_written() {
        for ended in [None, Some(TaskId(9))] {
            let cursor = StreamCursor { row: u64::MAX, index: 7, ended };
            assert_eq!(cursor.to_string().parse(), Ok(cursor));
        }
        for text in ["", "1", "1-", "-1", "1-4294967296", "1-2-", "1-2-3-4", "a-b"] {
            assert_eq!(text.parse::<StreamCursor>(), Err(NotACursor), "{text}");
        }
    }
}
