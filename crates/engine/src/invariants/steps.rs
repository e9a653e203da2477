//! Invariants of journals and of suspended tasks.

use bessemer_model::TaskId;
use bessemer_model::work::TaskState;
use bessemer_model::work::step::{Step, StepKind, StepState};
use bessemer_model::work::task_group::TaskGroupId;
use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::Checker;
use super::projects::Projects;
use crate::fault::Fault;
use crate::tables::journal::{self, JournalRow};
use crate::tables::prefixes::row;
use crate::tables::task::{self, TaskRow};
use crate::tables::task_group::{self, GroupRow};
use crate::tables::timer::Timer;
use crate::tables::{number_at, usage};

pub(super) fn count_task(checker: &mut Checker<'_>, id: TaskId, row: &TaskRow) {
    let steps = &row.flow.steps;
    if steps.has_journal || steps.wait.is_some() {
        let amounts = [("tries", steps.has_journal.into()), ("waits", steps.wait.is_some().into())];
        checker.count(&journal::key(row.run(id)), &amounts);
    }
}

pub(super) fn check(checker: &mut Checker<'_>, projects: &Projects) {
    checker.each(Table::Row, row::JOURNAL.bytes(), |checker, key, value| {
        let row = JournalRow::decode(value)?;
        let steps = claim_steps(checker, row.number, row.steps)?;
        checker.ensure(row.tries > 0, Rule::Steps, key, "has no try");
        checker.stored(key, &[("tries", row.tries), ("bytes", row.bytes)]);
        checker.count(key, &[("bytes", steps.iter().map(Step::bytes).sum())]);
        if projects.is_live(checker, row.project, Rule::Steps, key) {
            checker.count(&usage::key(row.project), &[("step_bytes", row.active_bytes())]);
            // A reopened wait is linked to its group only when the task reaches it again.
            let task = row.current.and_then(|id| checker.row(&task::key(id)));
            let wait = task.map(TaskRow::decode).transpose()?.and_then(|it| it.flow.steps.wait);
            for step in steps.iter().filter(|it| wait.as_ref().is_some_and(|of| of.name == it.name))
            {
                let holds = (step.kind, step.state) != (StepKind::Tasks, StepState::Open)
                    || will_end(checker, &row, &step.group)?;
                checker.ensure(holds, Rule::Steps, key, "waits for a group that will not tell it");
            }
        }
        row.current.map_or(Ok(()), |id| check_current(checker, row.run, id, &steps))
    });
    checker.each(Table::Index, b"T", |checker, key, left| {
        if let Ok(timer @ Timer::Journal { number, .. }) = Timer::decode(key) {
            checker.require_timer(&timer);
            claim_steps(checker, number, number_at(left, 0)? as u32)?;
        }
        Ok(())
    });
}

fn claim_steps(checker: &mut Checker<'_>, number: u64, count: u32) -> Result<Vec<Step>, Fault> {
    let mut steps = Vec::new();
    for index in 0..count {
        let key = journal::step_key(number, index);
        let Some(value) = checker.require(Rule::Steps, Table::Body, &key) else { break };
        let step = journal::decode_step(value)?;
        let name = journal::name_key(number, &step.name);
        checker.require_value(Rule::Steps, Table::Row, &name, &u64::from(index).to_be_bytes());
        steps.push(step);
    }
    Ok(steps)
}

/// Whether the group has not ended, and is linked to the journal.
fn will_end(checker: &Checker<'_>, journal: &JournalRow, name: &str) -> Result<bool, Fault> {
    let id = checker.row(&task_group::name_key(journal.project, name)).unwrap_or_default();
    let key = task_group::key(TaskGroupId(number_at(id, 0)?));
    let group = GroupRow::decode(checker.row(&key).unwrap_or_default())?;
    Ok(!group.state.has_ended() && group.waiter.is_some_and(|it| it.number == journal.number))
}

fn check_current(
    checker: &mut Checker<'_>,
    run: TaskId,
    id: TaskId,
    steps: &[Step],
) -> Result<(), Fault> {
    let key = task::key(id);
    let Some(value) = checker.require(Rule::Steps, Table::Row, &key) else { return Ok(()) };
    let row = TaskRow::decode(value)?;
    let holds = row.ended_at.is_none() && row.flow.steps.has_journal && row.run(id) == run;
    checker.ensure(holds, Rule::Steps, &key, "is not the unfinished try of its journal");
    let Some(wait) = &row.flow.steps.wait else { return Ok(()) };
    checker.stored(&journal::key(run), &[("waits", 1)]);
    let step = steps.iter().find(|it| it.name == wait.name && it.deadline == Some(wait.deadline));
    let holds = step.is_some_and(|step| match row.state {
        TaskState::Delayed { until } => {
            until == wait.deadline && step.state == StepState::Open && row.flow.is_unpinned
        }
        state => state != TaskState::Waiting,
    });
    checker.ensure(holds, Rule::Steps, &key, "disagrees with its wait");
    Ok(())
}
