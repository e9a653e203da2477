//! Invariants of shared limits, their keys, and the settings of single keys.

use bessemer_model::CodeId;
use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::{Checker, number_and_name};
use super::projects::Projects;
use crate::tables::code::CodeRow;
use crate::tables::limit::{self, LimitRow, SharedKeyRow};
use crate::tables::task::TaskRow;
use crate::tables::task_key::{self, KeyRow};
use crate::tables::timer::Timer;
use crate::tables::{number_at, usage};

const RULE: Rule = Rule::TaskKeys;

pub(super) fn count_task(checker: &mut Checker<'_>, row: &TaskRow) {
    for &number in &row.flow.permits {
        checker.count(&limit::key(number), &[("running", 1)]);
        if !row.flow.key.is_empty() {
            checker.count(&limit::shared_key(number, &row.flow.key_name()), &[("running", 1)]);
        }
    }
}

pub(super) fn check(checker: &mut Checker<'_>, projects: &Projects) {
    checker.each(Table::Row, b"c", |checker, key, value| {
        for link in CodeRow::decode(value)?.policy.links {
            let id = CodeId(number_at(key, 1)?);
            checker.count(&limit::key(link.limit), &[("functions", 1)]);
            let row = checker.row(&limit::key(link.limit)).map(LimitRow::decode).transpose()?;
            let agrees = row.is_some_and(|row| {
                row.functions.contains(&id)
                    && row.is_closed_to(id) == link.is_closed
                    && (row.name, row.limits) == (link.name, link.limits)
            });
            checker.ensure(agrees, RULE, key, "differs from its shared limit");
        }
        Ok(())
    });
    checker.each(Table::Row, b"(", |checker, key, value| {
        let (number, row) = (number_at(key, 1)?, LimitRow::decode(value)?);
        checker.stored(key, &[("running", row.running), ("functions", row.functions.len() as u64)]);
        let name = limit::name_key(row.project, &row.name);
        checker.require_value(RULE, Table::Row, &name, &number.to_be_bytes());
        projects.is_live(checker, row.project, RULE, key);
        if let Some(claim) = row.claim {
            let ends = row.wake_at.is_some() && row.functions.contains(&claim.code);
            checker.ensure(ends, RULE, key, "has a claim without a timer or a function");
        }
        if let Some(due) = row.wake_at {
            checker.require_timer(&Timer::Limit { due, limit: number });
        }
        Ok(())
    });
    checker.each(Table::Row, b"K", |checker, key, value| {
        for number in KeyRow::decode(value)?.listed_in {
            checker.count(&limit::shared_key(number, number_and_name(key)?.1), &[("functions", 1)]);
        }
        Ok(())
    });
    checker.each(Table::Row, b")", |checker, key, value| {
        let ((limit, name), row) = (number_and_name(key)?, SharedKeyRow::decode(value)?);
        checker.stored(
            key,
            &[("running", row.permits.running), ("functions", row.functions.len() as u64)],
        );
        checker.ensure(
            row.is_idle() == row.permits.wake_at.is_some(),
            RULE,
            key,
            "must expire exactly if it is idle",
        );
        if let Some(due) = row.permits.wake_at {
            checker.require_timer(&Timer::SharedKey { due, limit, key: name.into() });
        }
        for id in row.functions {
            let own = checker.row(&task_key::key(id, name)).map(KeyRow::decode).transpose()?;
            let waits = own.is_some_and(|own| own.listed_in.contains(&limit) && own.waiting > 0);
            checker.ensure(waits, RULE, key, "lists a function that has no waiting task");
        }
        Ok(())
    });
    checker.each(Table::Row, b"{", |checker, key, value| {
        let (project, _) = (number_at(key, 1)?, limit::decode_settings(value)?);
        if projects.is_live(checker, project, RULE, key) {
            checker.count(&usage::key(project), &[("key_settings", 1)]);
        }
        Ok(())
    });
}
