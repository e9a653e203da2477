//! Lookups of a code package's revisions: which are kept, which a task runs, and which its
//! unfinished tasks need. None of them grows with the backlog.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bessemer_model::work::CodeSettings;
use bessemer_model::work::worker::FunctionId;
use bessemer_model::{CodeId, CodeName, RunnerId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::paging::{Page, each};
use crate::tables::code::{self, CodeRow, RevisionRow};
use crate::tables::prefixes::row;
use crate::tables::runner::RunnerRow;
use crate::tables::task::{self, TaskRow};
use crate::tables::{number_at, read};

/// The unfinished tasks that keep one revision.
#[derive(Clone, Copy, Default)]
pub(crate) struct Pins {
    /// Including delayed tasks.
    pub waiting: u64,
    pub running: u64,
}

/// Numbers of the revisions that are kept of a code, ascending: `REVISIONS_MAX` and one at most.
pub(crate) fn revisions_kept(view: &dyn KvRead, id: CodeId) -> Result<Vec<u32>, Fault> {
    let (from, to) = (code::revision_key(id, 0), code::revision_key(CodeId(id.0 + 1), 0));
    let mut numbers = Vec::new();
    view.scan(Table::Row, &from, &to, &mut |key, _| {
        numbers.push(code::revision_at(key));
        ControlFlow::Continue(())
    })?;
    numbers.into_iter().collect()
}

/// Whether an unfinished task has the revision, or the retry of a running one would get it.
pub(crate) fn is_needed(
    view: &dyn KvRead,
    (id, row): (CodeId, &CodeRow),
    revision: u32,
) -> Result<bool, Fault> {
    if row.moved.as_ref().is_some_and(|moved| moved.revision == revision) {
        return Ok(totals(view, id)?.keys().any(|needed| *needed <= revision));
    }
    Ok(view.show(Table::Row, &code::needed_key(id, revision), &mut |_| ())?)
}

/// By revision. The project's running tasks are read only if the counters leave it open which
/// revisions they have, so its slots bound the work.
pub(crate) fn pins(
    view: &dyn KvRead,
    id: CodeId,
    row: &CodeRow,
) -> Result<BTreeMap<u32, Pins>, Fault> {
    let totals = totals(view, id)?;
    let (mut running, open): (BTreeMap<u32, u64>, BTreeMap<u32, u64>) =
        totals.iter().partition(|(revision, _)| {
            row.waiting + row.delayed == 0 || row.revision_for(**revision) > **revision
        });
    let unplaced = row.running.saturating_sub(running.values().sum());
    if open.len() > 1 && unplaced > 0 {
        running = running_by_revision(view, id, row.project)?;
    } else {
        running.extend(open.into_keys().map(|revision| (revision, unplaced)));
    }
    let split = |(revision, total): (u32, u64)| {
        let running = running.get(&revision).copied().unwrap_or(0);
        (revision, Pins { waiting: total.saturating_sub(running), running })
    };
    Ok(totals.into_iter().map(split).collect())
}

/// At most one entry per kept revision.
fn totals(view: &dyn KvRead, id: CodeId) -> Result<BTreeMap<u32, u64>, Fault> {
    let mut found = Vec::new();
    each(view, Table::Row, &code::needed(id), &Page::first(usize::MAX), &mut |key, value| {
        found.push(code::revision_at(key).and_then(|number| Ok((number, number_at(value, 0)?))));
    })?;
    found.into_iter().collect()
}

fn running_by_revision(
    view: &dyn KvRead,
    id: CodeId,
    project: u64,
) -> Result<BTreeMap<u32, u64>, Fault> {
    let (all, mut runners, mut tasks) = (Page::first(usize::MAX), Vec::new(), Vec::new());
    each(view, Table::Row, row::RUNNER.bytes(), &all, &mut |key, value| {
        let has_tasks = RunnerRow::decode(value).map(|row| row.tasks.contains_key(&project));
        runners.push((RunnerId::new(String::from_utf8_lossy(&key[1..])), has_tasks));
    })?;
    for (runner, has_tasks) in runners {
        if has_tasks? {
            let held = task::held(&runner);
            each(view, Table::Index, &held, &all, &mut |key, _| {
                tasks.push(number_at(key, held.len()));
            })?;
        }
    }
    let mut counts = BTreeMap::new();
    for number in tasks {
        let found = read(view, Table::Row, &task::key(TaskId(number?)), TaskRow::decode)?;
        if let Some(task) = found.filter(|task| task.code == id) {
            *counts.entry(task.revision).or_default() += 1;
        }
    }
    Ok(counts)
}

/// Those of a revision; the defaults if it is missing.
pub(crate) fn settings_of(
    view: &dyn KvRead,
    id: CodeId,
    revision: u32,
) -> Result<CodeSettings, Fault> {
    let row = read(view, Table::Row, &code::revision_key(id, revision), RevisionRow::decode)?;
    Ok(row.map(|row| row.settings).unwrap_or_default())
}

/// Part of the stored format.
pub fn function_id(name: &CodeName) -> FunctionId {
    *blake3::hash(name.as_str().as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// What a worker lists besides `function_id` if its code of the function takes batches. No name has
/// this hash, because a name is text. Part of the stored format.
pub fn batch_function_id(name: &CodeName) -> FunctionId {
    let hash = blake3::hash(&[name.as_str().as_bytes(), &[0xff]].concat());
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// The revision with which a waiting task of `revision` would start: the newest, if either of the
/// two runs on workers.
pub(crate) fn revision_to_run(
    view: &dyn KvRead,
    id: CodeId,
    code: &CodeRow,
    revision: u32,
) -> Result<u32, Fault> {
    if code.on_workers || revision == code.revision {
        return Ok(code.revision);
    }
    let own = read(view, Table::Row, &code::revision_key(id, revision), RevisionRow::decode)?;
    Ok(if own.is_some_and(|own| own.settings.program.on_workers) {
        code.revision
    } else {
        revision
    })
}
