//! What format 6 added to the rows of tasks and code packages for batches.

use bessemer_model::work::{BatchView, Batching};
use bessemer_model::{Millis, TaskId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::task::TaskRow;

/// A task's part in one call of a batch function. It is set from the assignment until the task
/// waits again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BatchCall {
    /// The task that the runner holds. `followers` are in the order of the event, and are dropped
    /// when the call ends.
    First { size: u32, followers: Vec<TaskId> },
    /// A task that has no slot, permit or entry in its runner's list.
    Follower { size: u32, first: TaskId },
}

/// The batch settings of a code package's newest revision, and the state of its tasks without a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchWindow {
    pub batching: Batching,
    /// Since when the oldest task has waited. `None` if no task waits, or if they waited before the
    /// function had batches.
    pub since: Option<Millis>,
    /// Set, with a `Timer::Batch`, exactly while the tasks are held back.
    pub fills_until: Option<Millis>,
    pub totals: BatchTotals,
}

/// The batches that a code package has started since it got the setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BatchTotals {
    pub calls: u64,
    pub tasks: u64,
}

impl TaskRow {
    pub fn is_follower(&self) -> bool {
        matches!(self.flow.call.as_deref(), Some(BatchCall::Follower { .. }))
    }

    /// The other tasks of the call that this one leads.
    pub fn followers(&self) -> &[TaskId] {
        match self.flow.call.as_deref() {
            Some(BatchCall::First { followers, .. }) => followers,
            Some(BatchCall::Follower { .. }) | None => &[],
        }
    }

    /// Whether other tasks are in its call.
    pub fn shares_call(&self) -> bool {
        self.is_follower() || !self.followers().is_empty()
    }

    /// `id` is its own.
    pub fn batch_view(&self, id: TaskId) -> Option<BatchView> {
        Some(match *self.flow.call.as_deref()? {
            BatchCall::First { size, .. } => BatchView { first: id, size },
            BatchCall::Follower { size, first } => BatchView { first, size },
        })
    }
}

impl BatchCall {
    pub fn put(writer: &mut Writer, call: &BatchCall) {
        match call {
            BatchCall::First { size, followers } => {
                writer.var((*size).into());
                writer.option_var(None);
                writer.list(followers, |writer, task| writer.var(task.0));
            }
            BatchCall::Follower { size, first } => {
                writer.var((*size).into());
                writer.option_var(Some(first.0));
            }
        }
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<BatchCall, DecodeError> {
        let size = reader.var32()?;
        Ok(match reader.option_var()? {
            Some(first) => BatchCall::Follower { size, first: TaskId(first) },
            None => BatchCall::First { size, followers: reader.list(|it| it.var().map(TaskId))? },
        })
    }
}

impl BatchWindow {
    pub fn put(writer: &mut Writer, window: BatchWindow) {
        writer.var(window.batching.size.into());
        writer.var(window.batching.wait.0);
        writer.option_var(window.since.map(|at| at.0));
        writer.option_var(window.fills_until.map(|at| at.0));
        writer.var(window.totals.calls);
        writer.var(window.totals.tasks);
    }

    pub fn take(reader: &mut Reader<'_>) -> Result<BatchWindow, DecodeError> {
        Ok(BatchWindow {
            batching: Batching { size: reader.var32()?, wait: Millis(reader.var()?) },
            since: reader.option_var()?.map(Millis),
            fills_until: reader.option_var()?.map(Millis),
            totals: BatchTotals { calls: reader.var()?, tasks: reader.var()? },
        })
    }
}
