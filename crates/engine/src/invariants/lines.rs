//! Invariants of the index of lines, and of the turns of keys across code packages.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::{CodeId, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use super::Rule;
use super::checker::{Checker, number_and_name};
use crate::code::lookup::function_id;
use crate::fault::Fault;
use crate::runner::lookup::{has_function, of_project};
use crate::tables::code::{self, CodeRow};
use crate::tables::line::{self, Conditions, Head, Kind, Line, LinesRow, ListRow};
use crate::tables::prefixes::{index, row};
use crate::tables::rotation::{self, FIRST_TURN, KeyTurns, Rotation};
use crate::tables::task_key::KeyRow;
use crate::tables::{number_at, task, usage};
use crate::task::lookup::lines::{read_head, waiting_row};

const RULE: Rule = Rule::Lines;

/// From cluster version 6.
pub(super) fn check(checker: &mut Checker<'_>, view: &dyn KvRead) {
    let mut listed = BTreeMap::<Vec<u8>, BTreeSet<Head>>::new();
    checker.each(Table::Row, row::LINES.bytes(), |checker, key, value| {
        let (id, row) = (CodeId(number_at(key, row::LINES.len())?), LinesRow::decode(value)?);
        let Some(code) = find_code(checker, id)?.filter(|code| code.waiting > 0) else {
            return Ok(());
        };
        checker.allow(Table::Row, &line::lines_key(id));
        checker.ensure(row.conditions == Conditions::of(&code), RULE, key, "is outdated");
        for (line, listing) in &row.lines {
            let head = read_head(view, id, line)?.filter(|_| row.conditions.admit(line));
            let holds = head == listing.as_ref().map(|it| it.head);
            checker.ensure(holds, RULE, key, &format!("should have {head:?} for {line:?}"));
        }
        for (line, listing) in row.listings() {
            listed.entry(row.list(line, listing).key()).or_default().insert(listing.head);
            let is_hidden = is_hidden_from_worker(view, &code, &listing.refusers)?;
            checker.ensure(
                !is_hidden,
                RULE,
                key,
                "hides tasks from a worker that has the function",
            );
        }
        Ok(())
    });
    check_lists(checker, listed);
    if checker.row(row::LINES_UPGRADE.bytes()).is_none() {
        check_complete(checker, view);
    }
    check_turns(checker);
}

fn find_code(checker: &Checker<'_>, id: CodeId) -> Result<Option<CodeRow>, Fault> {
    Ok(checker.row(&code::key(id)).map(CodeRow::decode).transpose()?)
}

fn is_hidden_from_worker(view: &dyn KvRead, code: &CodeRow, kinds: &[Kind]) -> Result<bool, Fault> {
    if code.on_workers && !kinds.is_empty() {
        for worker in of_project(view, code.project)? {
            if worker.worker().is_some_and(|offer| kinds.contains(&offer.digest))
                && has_function(view, &worker.id, &function_id(&code.name))?
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Each list holds the `listed` heads in their order, each in the page that a search finds.
fn check_lists(checker: &mut Checker<'_>, listed: BTreeMap<Vec<u8>, BTreeSet<Head>>) {
    for (key, mut heads) in listed {
        let stored = checker.require(RULE, Table::Index, &key).map(ListRow::decode);
        let Some(Ok(ListRow { bounds, .. })) = stored else {
            checker.ensure(stored.is_none(), Rule::Encoding, &key, "is no list");
            continue;
        };
        for bound in &bounds {
            let last = Vec::from_iter(heads.iter().copied().take_while(|head| head <= bound));
            heads.retain(|head| head > bound);
            checker.ensure(!last.is_empty(), RULE, &key, "has an empty page");
            let page = ListRow { bounds: Vec::new(), last }.encode();
            checker.require_value(RULE, Table::Row, &line::page_key(&key, bound), &page);
        }
        let row = ListRow { bounds, last: Vec::from_iter(heads) };
        checker.require_value(RULE, Table::Index, &key, &row.encode());
    }
}

/// Every line that has a head is known to its code package's row.
fn check_complete(checker: &mut Checker<'_>, view: &dyn KvRead) {
    let mut previous = Vec::new();
    checker.each(Table::Index, index::WAITING_TASK.bytes(), |checker, key, _| {
        let prefix = &key[..key.len().saturating_sub(size_of::<TaskId>())];
        // Another rule reports a task that is missing.
        let id = TaskId(number_at(key, prefix.len())?);
        if previous == prefix || checker.row(&task::key(id)).is_none() {
            return Ok(());
        }
        previous = prefix.to_vec();
        let task = waiting_row(view, id)?;
        let (line, row) = (Line::of(&task), line::find_lines(view, task.code)?);
        checker.require(RULE, Table::Row, &line::lines_key(task.code));
        let lines = row.map(|row| row.lines).unwrap_or_default();
        let is_known = lines.contains_key(&line) || lines.contains_key(&Line::all());
        let holds = is_known || read_head(view, task.code, &line)?.is_none();
        checker.ensure(holds, RULE, &line::lines_key(task.code), &format!("lacks {line:?}"));
        Ok(())
    });
}

fn check_turns(checker: &mut Checker<'_>) {
    checker.each(Table::Row, b"K", |checker, key, value| {
        let ((id, name), row) = (number_and_name(key)?, KeyRow::decode(value)?);
        let Some(code) = find_code(checker, CodeId(id))? else { return Ok(()) };
        for queue in row.queues.iter().filter(|queue| queue.turn >= Some(FIRST_TURN)) {
            let turns = rotation::turns_key(code.project, queue.priority, &queue.pool, name);
            checker.require(RULE, Table::Row, &turns);
            checker.count(&turns, &[("turns", 1)]);
        }
        Ok(())
    });
    checker.each(Table::Row, row::KEY_TURNS.bytes(), |checker, key, value| {
        checker.stored(key, &[("turns", KeyTurns::decode(value)?.count)]);
        checker.count(&rotation::key(number_at(key, row::KEY_TURNS.len())?), &[("keys", 1)]);
        Ok(())
    });
    checker.each(Table::Row, row::ROTATION.bytes(), |checker, key, value| {
        checker.stored(key, &[("keys", Rotation::decode(value)?.keys)]);
        if checker.row(&usage::key(number_at(key, row::ROTATION.len())?)).is_some() {
            checker.allow(Table::Row, key);
        }
        Ok(())
    });
}
