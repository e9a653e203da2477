//! Invariants of batches: the tasks of a call name each other, and every window ends.

use bessemer_model::work::TaskState;
use bessemer_model::{CodeId, TaskId};

use super::Rule;
use super::checker::Checker;
use crate::fault::Fault;
use crate::tables::code::{self, CodeRow};
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;

/// For a task of a project that is not being swept.
pub(super) fn check_call(
    checker: &mut Checker<'_>,
    id: TaskId,
    row: &TaskRow,
) -> Result<(), Fault> {
    let key = task::key(id);
    let is_held = |row: &TaskRow| {
        matches!(row.state, TaskState::Assigned | TaskState::Preparing | TaskState::Running)
    };
    let Some(batch) = row.batch_view(id).filter(|_| is_held(row)) else {
        checker.ensure(row.followers().is_empty(), Rule::Tasks, &key, "keeps its followers");
        return Ok(());
    };
    let others = if row.is_follower() { &[batch.first][..] } else { row.followers() };
    for &other_id in others {
        let other = checker.row(&task::key(other_id)).map(TaskRow::decode).transpose()?;
        let is_alike = other.is_some_and(|other| {
            is_held(&other)
                && other.batch_view(other_id) == Some(batch)
                && (other.is_follower() || other.followers().contains(&id))
                && other.holder() == row.holder()
                && other.flow.key_name() == row.flow.key_name()
                && (other.code, other.revision) == (row.code, row.revision)
        });
        checker.ensure(is_alike, Rule::Tasks, &key, "differs from another task of its batch");
    }
    Ok(())
}

pub(super) fn check_window(checker: &mut Checker<'_>, id: CodeId, row: &CodeRow) {
    let Some(window) = row.window else { return };
    if let Some(due) = window.fills_until {
        checker.require_timer(&Timer::Batch { due, code: id });
        let is_filling =
            (1..window.batching.size.into()).contains(&(row.waiting - row.flow.waiting));
        checker.ensure(is_filling, Rule::Tasks, &code::key(id), "holds back a full or empty batch");
    }
}
