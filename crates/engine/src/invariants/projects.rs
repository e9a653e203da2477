//! Invariants of projects' usage, idempotency keys and deduplication ids.

use std::collections::BTreeMap;

use bessemer_model::work::outbox::STATUSES_MAX;
use bessemer_seam::kv::Table;

use super::Rule;
use super::checker::{Checker, number_and_name};
use crate::tables::deduplication::DeduplicationRow;
use crate::tables::garbage;
use crate::tables::prefixes::row;
use crate::tables::project::ProjectRow;
use crate::tables::retry::RetryRow;
use crate::tables::timer::Timer;
use crate::tables::{number_at, outbox};

/// Pinned images have the same tag, and shorter keys.
const DEDUPLICATION_KEY_BYTES: usize = 25;

/// The row keys of live projects, by number.
pub(super) struct Projects(BTreeMap<u64, Vec<u8>>);

impl Projects {
    /// Also checks that the project of the row under `key` is live or awaits the sweep.
    pub fn is_live(&self, checker: &mut Checker<'_>, number: u64, rule: Rule, key: &[u8]) -> bool {
        let is_live = self.0.contains_key(&number);
        let has_ended = checker.row(&garbage::project_key(number)).is_some();
        checker.ensure(is_live != has_ended, rule, key, "needs a project that is live or ended");
        is_live
    }

    /// An ended project has no usage.
    pub fn count(&self, checker: &mut Checker<'_>, number: u64, amounts: &[(&'static str, u64)]) {
        if let Some(key) = self.0.get(&number) {
            checker.count(key, amounts);
        }
    }
}

pub(super) fn check(checker: &mut Checker<'_>) -> Projects {
    let mut projects = Projects(BTreeMap::new());
    checker.each(Table::Row, b"P", |checker, key, value| {
        let ProjectRow { number, usage, .. } = ProjectRow::decode(value)?;
        projects.0.insert(number, key.to_vec());
        checker.stored(key, &[("queues", usage.queues), ("messages", usage.messages)]);
        checker.stored(key, &[("bytes", usage.bytes), ("outbox_keys", usage.outbox_keys)]);
        checker.stored(key, &[("retry_keys", usage.retry_keys), ("short_keys", usage.short_keys)]);
        Ok(())
    });
    checker.each(Table::Row, b"D", |checker, key, value| {
        let ((number, name), row) = (number_and_name(key)?, RetryRow::decode(value)?);
        checker.require_timer(&Timer::Retry { due: row.expires_at, number, key: name.into() });
        let counter = if row.short_lived { "short_keys" } else { "retry_keys" };
        let counter = if row.of_outbox { "outbox_keys" } else { counter };
        projects.count(checker, number, &[(counter, 1)]);
        Ok(())
    });
    checker.each(Table::Row, row::OUTBOX.bytes(), |checker, key, value| {
        let is_bounded = (1..=STATUSES_MAX).contains(&outbox::decode(value)?.len());
        checker.ensure(is_bounded, Rule::Tasks, key, "has no status, or too many");
        projects.is_live(checker, number_at(key, 1)?, Rule::Tasks, key);
        Ok(())
    });
    check_deduplication(checker, &projects);
    projects
}

fn check_deduplication(checker: &mut Checker<'_>, projects: &Projects) {
    // A row does not store when it is due. A second timer for it stays unclaimed.
    let mut timers = BTreeMap::new();
    checker.each(Table::Index, b"T", |_, key, _| {
        if let Timer::Forget { key: id, .. } = Timer::decode(key)? {
            timers.insert(id.bytes(), key.to_vec());
        }
        Ok(())
    });
    checker.each(Table::Row, b"i", |checker, key, value| {
        if key.len() == DEDUPLICATION_KEY_BYTES {
            let timer = timers.get(key).and_then(|timer| checker.allow(Table::Index, timer));
            checker.ensure(timer.is_some(), Rule::Deduplication, key, "has no timer");
            projects.count(checker, DeduplicationRow::decode(value)?.number, &[("short_keys", 1)]);
        }
        Ok(())
    });
}
