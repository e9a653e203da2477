//! Invariants of references and their parts.

use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::{Checker, number_and_name};
use super::projects::Projects;
use crate::fault::Fault;
use crate::tables::number_at;
use crate::tables::reference::{self as keys, POSITION_BYTES, ReferenceRow, ReferenceUsage, Size};
use crate::tables::task::{self, TaskRow};
use crate::tables::timer::Timer;

const RULE: Rule = Rule::References;

pub(super) fn check(checker: &mut Checker<'_>, projects: &Projects) {
    checker.each(Table::Row, b"%", |checker, key, value| {
        let ((project, name), row) = (number_and_name(key)?, ReferenceRow::decode(value)?);
        if let Some(timer) = row.timer(project, name) {
            checker.require_timer(&timer);
        }
        if let Some(entry) = row.eviction_key(project, name) {
            checker.require(RULE, Table::Index, &entry);
        }
        checker.count(&keys::usage_key(project), &counters(row.size(), row.is_evictable()));
        check_bodies(checker, key, &row);
        // The sweep deletes tasks first.
        if projects.is_live(checker, project, RULE, key) {
            check_link(checker, key, name, &row)?;
        }
        Ok(())
    });
    checker.each(Table::Row, b"#", |checker, key, value| {
        let usage = ReferenceUsage::decode(value)?;
        checker.stored(key, &counters(usage.active, false));
        checker.stored(key, &counters(usage.finished, true));
        Ok(())
    });
    checker.each(Table::Index, b"T", |checker, key, from| {
        if let Ok(timer @ Timer::ReferenceParts { number, .. }) = Timer::decode(key) {
            checker.require_timer(&timer);
            checker.each(Table::Body, &keys::part_key(number, ""), |checker, part, _| {
                if part >= from {
                    checker.allow(Table::Body, part);
                }
                Ok(())
            });
        }
        Ok(())
    });
}

fn counters(Size { rows, bytes }: Size, is_finished: bool) -> [(&'static str, u64); 2] {
    if is_finished {
        [("finished.rows", rows), ("finished.bytes", bytes)]
    } else {
        [("active.rows", rows), ("active.bytes", bytes)]
    }
}

fn check_bodies(checker: &mut Checker<'_>, key: &[u8], row: &ReferenceRow) {
    let (mut bytes, mut positions) = (0, Vec::new());
    if row.value_bytes.is_some() {
        let value = checker.require(Rule::Bodies, Table::Body, &keys::value_key(row.number));
        bytes += value.unwrap_or_default().len();
    }
    checker.each(Table::Body, &keys::part_key(row.number, ""), |checker, part, value| {
        checker.allow(Table::Body, part);
        positions.push(number_at(value, 0)?);
        bytes += value.len() - POSITION_BYTES;
        Ok(())
    });
    positions.sort_unstable();
    let are_dense = positions.into_iter().eq(1..=u64::from(row.parts));
    checker.ensure(are_dense, RULE, key, "must have one part at each position");
    checker.ensure(bytes as u64 == row.size().bytes, RULE, key, "miscounts its bytes");
}

fn check_link(
    checker: &mut Checker<'_>,
    key: &[u8],
    name: &str,
    row: &ReferenceRow,
) -> Result<(), Fault> {
    let found = row.link.task().and_then(|id| checker.row(&task::key(id)));
    let agrees = match found.map(TaskRow::decode).transpose()? {
        Some(task) => {
            *task.flow.reference == *name && task.ended_at.is_some() == row.link.has_ended()
        }
        None => row.expires_at().is_some(),
    };
    checker.ensure(agrees, RULE, key, "must agree with its task, or else expire");
    Ok(())
}
