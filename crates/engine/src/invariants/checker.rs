//! Collects claims on derived rows, counters and violations.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_seam::kv::Table;

use super::{Rule, Violation};
use crate::fault::Fault;
use crate::tables::end_of;
use crate::tables::timer::Timer;

pub(super) type Rows = BTreeMap<(Table, Vec<u8>), Vec<u8>>;

pub(super) struct Checker<'a> {
    rows: &'a Rows,
    claimed: BTreeSet<(Table, &'a [u8])>,
    /// The stored and the counted value, by key in `Table::Row` and name. A missing row stores 0.
    counters: BTreeMap<(Vec<u8>, &'static str), (u64, u64)>,
    violations: Vec<Violation>,
}

impl<'a> Checker<'a> {
    pub fn new(rows: &'a Rows) -> Checker<'a> {
        Checker {
            rows,
            claimed: BTreeSet::new(),
            counters: BTreeMap::new(),
            violations: Vec::new(),
        }
    }

    /// Visits the rows under `prefix` in order. An error is a violation of `Rule::Encoding`.
    pub fn each(
        &mut self,
        table: Table,
        prefix: &[u8],
        mut visit: impl FnMut(&mut Self, &[u8], &[u8]) -> Result<(), Fault>,
    ) {
        let rows = self.rows;
        for ((_, key), value) in rows.range((table, prefix.to_vec())..(table, end_of(prefix))) {
            if let Err(fault) = visit(self, key, value) {
                self.report(Rule::Encoding, table, key, &fault.to_string());
            }
        }
    }

    /// Reads from `Table::Row`, without a claim.
    pub fn row(&self, key: &[u8]) -> Option<&'a [u8]> {
        self.rows.get(&(Table::Row, key.to_vec())).map(Vec::as_slice)
    }

    /// The first key of `Table::Index` under `prefix`.
    pub fn first_entry(&self, prefix: &[u8]) -> Option<Vec<u8>> {
        let range = (Table::Index, prefix.to_vec())..(Table::Index, end_of(prefix));
        self.rows.range(range).next().map(|((_, key), _)| key.clone())
    }

    /// Claims a row that may be absent.
    pub fn allow(&mut self, table: Table, key: &[u8]) -> Option<&'a [u8]> {
        let rows = self.rows;
        let ((_, key), value) = rows.get_key_value(&(table, key.to_vec()))?;
        self.claimed.insert((table, key.as_slice()));
        Some(value.as_slice())
    }

    /// Claims a row that must exist.
    pub fn require(&mut self, rule: Rule, table: Table, key: &[u8]) -> Option<&'a [u8]> {
        let value = self.allow(table, key);
        if value.is_none() {
            self.report(rule, table, key, "is missing");
        }
        value
    }

    pub fn require_value(&mut self, rule: Rule, table: Table, key: &[u8], value: &[u8]) {
        if self.require(rule, table, key).is_some_and(|stored| stored != value) {
            self.report(rule, table, key, &format!("should hold {}", value.escape_ascii()));
        }
    }

    pub fn require_timer(&mut self, timer: &Timer) {
        self.claim_timer(timer, true);
    }

    pub fn claim_timer(&mut self, timer: &Timer, is_required: bool) {
        if self.allow(Table::Index, &timer.key()).is_none() && is_required {
            self.report(Rule::Timers, Table::Index, &timer.key(), &format!("{timer:?} is missing"));
        }
    }

    /// Reports `problem` for a key of `Table::Row`, unless the condition holds.
    pub fn ensure(&mut self, holds: bool, rule: Rule, key: &[u8], problem: &str) {
        if !holds {
            self.report(rule, Table::Row, key, problem);
        }
    }

    pub fn report(&mut self, rule: Rule, table: Table, key: &[u8], problem: &str) {
        self.violations.push(Violation { rule, table, key: key.to_vec(), problem: problem.into() });
    }

    /// Records the counters that a row stores.
    pub fn stored(&mut self, key: &[u8], values: &[(&'static str, u64)]) {
        for &(name, value) in values {
            self.counters.entry((key.to_vec(), name)).or_default().0 = value;
        }
    }

    /// Adds to what a row's counters should be.
    pub fn count(&mut self, key: &[u8], amounts: &[(&'static str, u64)]) {
        for &(name, amount) in amounts {
            let counter = self.counters.entry((key.to_vec(), name)).or_default();
            counter.1 = counter.1.saturating_add(amount);
        }
    }

    /// Compares the counters, and reports each unclaimed row for which `rule_of` has a rule.
    pub fn finish(mut self, rule_of: impl Fn(Table, &[u8]) -> Option<Rule>) -> Vec<Violation> {
        for ((key, name), (stored, counted)) in std::mem::take(&mut self.counters) {
            if stored != counted {
                let problem = format!("{name} is {stored}, but the rows add up to {counted}");
                self.report(Rule::Counters, Table::Row, &key, &problem);
            }
        }
        let rows = self.rows;
        for (table, key) in rows.keys() {
            if !self.claimed.contains(&(*table, key.as_slice()))
                && let Some(rule) = rule_of(*table, key)
            {
                self.report(rule, *table, key, "is an orphan");
            }
        }
        self.violations
    }
}

/// The parts of a key that consists of a tag, a number and a name.
pub(super) fn number_and_name(key: &[u8]) -> Result<(u64, &str), Fault> {
    let number = crate::tables::number_at(key, 1)?;
    let name = str::from_utf8(&key[9..]).map_err(|_| Fault::corrupt("a name is not text", key))?;
    Ok((number, name))
}
