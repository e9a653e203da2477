//! Invariants of jobs, of each function's lists of finished tasks, and of kept `once` values.

use bessemer_model::{CodeId, TaskId};
use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::Checker;
use super::projects::Projects;
use crate::fault::Fault;
use crate::tables::function_history::{self as keys, FunctionRow, Kind, Measure};
use crate::tables::history::Cursor;
use crate::tables::job::{self, JobRow, Size};
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;
use crate::tables::{number_at, usage};
use crate::task::once;

fn job_of(checker: &Checker<'_>, row: &TaskRow) -> Result<Option<JobRow>, Fault> {
    Ok(row.flow.job.and_then(|id| checker.row(&job::key(id))).map(JobRow::decode).transpose()?)
}

/// Returns whether the finished task is in a list of its function.
pub(super) fn count_task(checker: &mut Checker<'_>, at: Cursor, row: &TaskRow) -> bool {
    let places = match job_of(checker, row).ok().flatten() {
        Some(job) if job.last == Some(at.task) => vec![job.entry_of_last(row)],
        Some(_) => vec![(Kind::Earlier, Size::ENTRY)],
        None => vec![(Kind::of(row), Size::of(row)), (Kind::at_version_5(row), Size::of(row))],
    };
    let (project, code) = (row.project, row.code);
    for (kind, size) in places {
        if checker.allow(Table::Index, &keys::entry(project, code, kind, at)).is_some() {
            if let Some(key) = keys::retry_key(at.task, row).filter(|_| row.flow.job.is_none()) {
                checker.allow(Table::Index, &key);
            }
            let amounts = [("tasks", size.tasks), ("bytes", size.bytes)];
            checker.count(&keys::list(project, code, kind), &amounts);
            return true;
        }
    }
    false
}

/// `has_jobs` is false before cluster version 6, and until the upgrade to it has visited every task.
pub(super) fn check(checker: &mut Checker<'_>, projects: &Projects, has_jobs: bool) {
    check_tries(checker, projects, has_jobs);
    check_functions(checker, projects, has_jobs);
    for prefix in [b"F", b"G", b"}"].into_iter().filter(|_| has_jobs) {
        if let Some(key) = checker.first_entry(prefix) {
            checker.report(Rule::Tasks, Table::Index, &key, "belongs to an older cluster version");
        }
    }
    checker.each(Table::Row, b"]", |checker, key, _| {
        let project = number_at(key, 1)?;
        if projects.is_live(checker, project, Rule::UniqueTasks, key) {
            let spent = [&once::spent_prefix(project)[..], &key[17..]].concat();
            checker.require(Rule::UniqueTasks, Table::Row, &spent);
            checker.count(&usage::key(project), &[("once_values", 1)]);
        }
        Ok(())
    });
}

/// No kept try points to a missing one, or to one that may be deleted without it.
fn check_tries(checker: &mut Checker<'_>, projects: &Projects, has_jobs: bool) {
    checker.each(Table::Row, b"J", |checker, key, value| {
        let (id, row) = (TaskId(number_at(key, 1)?), TaskRow::decode(value)?);
        let (job, is_live) =
            (job_of(checker, &row)?, projects.is_live(checker, row.project, Rule::Tasks, key));
        let is_try = |id| job.as_ref().is_some_and(|job| job.tries.contains(&id));
        if has_jobs && is_live && !job.as_ref().is_some_and(|job| job.is_partial) {
            let holds = [row.original, row.again].into_iter().flatten().all(is_try);
            checker.ensure(holds, Rule::Tasks, key, "points to a task that its job does not keep");
        }
        let Some(own) = row.flow.job.map(job::key) else { return Ok(()) };
        checker.ensure(is_try(id), Rule::Tasks, key, "is not a try of its job");
        let bytes = row.ended_at.map_or(0, |_| row.kept_bytes());
        let unfinished = row.ended_at.is_none().into();
        checker.count(&own, &[("tries", 1), ("unfinished", unfinished), ("bytes", bytes)]);
        if let Some(job) = job.filter(|job| is_live && job.tries.first() == Some(&id)) {
            let Size { tasks, bytes } = job.held();
            checker.count(&usage::key(row.project), &[("held", tasks), ("held_bytes", bytes)]);
            let holds = job.last.is_some() == (job.size().tasks > 0);
            checker.ensure(holds, Rule::Tasks, &own, "has lost its last try");
        }
        Ok(())
    });
    checker.each(Table::Row, b"}", |checker, key, value| {
        let JobRow { tries, unfinished, bytes, .. } = JobRow::decode(value)?;
        let count = tries.len() as u64;
        checker.stored(key, &[("tries", count), ("unfinished", unfinished), ("bytes", bytes)]);
        let holds = count > 0 && tries.iter().all(|id| checker.row(&task::key(*id)).is_some());
        checker.ensure(holds, Rule::Tasks, key, "is empty, or lacks a try");
        Ok(())
    });
}

fn check_functions(checker: &mut Checker<'_>, projects: &Projects, has_jobs: bool) {
    checker.each(Table::Row, b"[", |checker, key, value| {
        let (project, code) = (number_at(key, 1)?, CodeId(number_at(key, 9)?));
        let row = FunctionRow::decode(value)?;
        for kind in Kind::ALL {
            let (prefix, list) = (keys::list(project, code, kind), row.list(kind));
            checker.stored(&prefix, &[("tasks", list.tasks), ("bytes", list.bytes)]);
            checker.each(Table::Index, &prefix, |checker, entry, _| {
                let at = Cursor::of(entry)?;
                let part = list.periods.partition_point(|period| period.until < at.ended_at);
                let holds = at >= list.from && at >= list.start(part);
                checker.ensure(holds, Rule::Tasks, key, "has a task before its cursor");
                Ok(())
            });
        }
        for (of, class) in keys::SIZES.into_iter().zip(row.size_classes()) {
            if let Some(class) = class {
                checker.require(
                    Rule::Tasks,
                    Table::Index,
                    &keys::size_key(project, code, of, class),
                );
            }
        }
        let is_live = projects.is_live(checker, project, Rule::Tasks, key);
        if is_live && row.has_jobs {
            let list = row.list(Kind::Failures);
            let amounts = [("failures", list.tasks), ("failure_bytes", list.bytes)];
            checker.count(&usage::key(project), &amounts);
        }
        checker.ensure(row.has_jobs || !has_jobs, Rule::Tasks, key, "was not upgraded");
        let has_finished = Kind::OF_JOBS.into_iter().any(|kind| row.list(kind).tasks > 0);
        let holds =
            row.size(Measure::Tasks) > 0 && (row.due.is_some() || !is_live || !has_finished);
        checker.ensure(holds, Rule::Tasks, key, "is empty, or never expires");
        if let Some(due) = row.due {
            checker.require_timer(&Timer::FunctionHistory { due, project, code });
        }
        Ok(())
    });
}
