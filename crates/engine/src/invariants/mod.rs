//! Checks a Raft group's committed state against the invariants of its tables. For tests only.
//!
//! Each primary row claims the rows that are derived from it, and adds to the counters that include
//! it. A derived row that nothing has claimed is an orphan.
//! Not checked: schedules, packages, credentials, egress, statistics and receive attempts.

mod applications;
mod batches;
mod checker;
mod function_history;
mod groups;
mod limits;
mod lines;
mod messages;
mod projects;
mod push;
mod references;
mod steps;
mod streams;
mod subscriptions;
mod task_keys;
mod tasks;

use std::fmt;
use std::ops::ControlFlow;

use bessemer_model::{ClusterVersion, TaskId};
use bessemer_seam::kv::{KvRead, Table};

use self::checker::{Checker, Rows};
use crate::fault::Fault;
use crate::state::core::{self, Core};
use crate::tables::prefixes::{index, row};
use crate::tables::timer::Timer;
use crate::tables::{number_at, read, task};

/// A family of invariants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    Encoding,
    Queues,
    Bodies,
    MessageIndexes,
    OrderingKeys,
    Timers,
    Deduplication,
    Push,
    Tasks,
    TaskKeys,
    Lines,
    UniqueTasks,
    TaskGroups,
    TasksByMessage,
    References,
    Steps,
    Streams,
    Deployments,
    Counters,
}

/// A row that is missing, is an orphan, or disagrees with other rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub rule: Rule,
    pub table: Table,
    pub key: Vec<u8>,
    pub problem: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Violation { rule, table, key, problem } = self;
        write!(f, "{rule:?}: {table:?} {}: {problem}", key.escape_ascii())
    }
}

/// Returns all violations. It copies the whole state into memory.
///
/// # Errors
/// If the store cannot be read, or the group's own row cannot be decoded.
pub fn check(view: &dyn KvRead) -> Result<Vec<Violation>, Fault> {
    let group = read(view, Table::Meta, core::KEY.as_bytes(), Core::decode)?.unwrap_or_default();
    let mut rows = Rows::new();
    for table in [Table::Row, Table::Index, Table::Body] {
        view.scan(table, &[], &[0xff; 32], &mut |key, value| {
            rows.insert((table, key.to_vec()), value.to_vec());
            ControlFlow::Continue(())
        })?;
    }
    let mut checker = Checker::new(&rows);
    check_prefixes(&mut checker, &rows);
    let projects = projects::check(&mut checker);
    messages::check(&mut checker, &projects, group.log_time.after(group.cluster.rewound));
    push::check_statuses(&mut checker);
    subscriptions::check(&mut checker);
    tasks::check(&mut checker, &projects);
    task_keys::check(&mut checker);
    if group.cluster.version >= ClusterVersion::V6 {
        lines::check(&mut checker, view);
    }
    limits::check(&mut checker, &projects);
    let has_jobs = group.cluster.version >= ClusterVersion::V6 && !group.adopts_history;
    function_history::check(&mut checker, &projects, has_jobs);
    groups::check(&mut checker, &projects);
    references::check(&mut checker, &projects);
    steps::check(&mut checker, &projects);
    streams::check(&mut checker, &projects);
    applications::check(&mut checker);
    Ok(checker.finish(|table, key| rule_of_derived(&rows, table, key)))
}

/// Reports every key whose start is not registered in `tables/prefixes.rs`.
fn check_prefixes(checker: &mut Checker<'_>, rows: &Rows) {
    for (table, key) in rows.keys() {
        let registered = match table {
            Table::Row => row::ALL,
            Table::Index => index::ALL,
            _ => continue,
        };
        if !registered.iter().any(|prefix| prefix.matches(key)) {
            checker.report(Rule::Encoding, *table, key, "has no registered prefix");
        }
    }
}

/// `None` for a row that needs no claim.
fn rule_of_derived(rows: &Rows, table: Table, key: &[u8]) -> Option<Rule> {
    Some(match (table, key) {
        (Table::Row, [b'S', ..]) | (Table::Index, [b'q' | b'j', ..]) => Rule::Queues,
        (Table::Row, [b'I', ..]) | (Table::Index, [b'R' | b'l', ..]) => Rule::MessageIndexes,
        (Table::Row, [b'H', ..]) | (Table::Index, [b'K', ..]) => Rule::OrderingKeys,
        (Table::Row, [b'd' | b'h', ..]) | (Table::Index, [b'y', ..]) => Rule::Push,
        (Table::Row, [b'C' | b'^' | b'?', ..])
        | (
            Table::Index,
            [b'A' | b'W' | b'O' | b'Y' | b'F' | b'G' | b'[' | b']' | b'}' | b'~', ..],
        ) => Rule::Tasks,
        (Table::Row, [b'R' | b'<', ..]) | (Table::Index, [b'B' | b'N', ..]) => Rule::TaskKeys,
        (Table::Row, [b'!', b'c' | b'p' | b'k' | b'r', ..]) | (Table::Index, [b'!', ..]) => {
            Rule::Lines
        }
        (Table::Row, [b'=' | b'+', ..]) => Rule::UniqueTasks,
        (Table::Row, [b'_', ..]) if !is_deleted(rows, number_at(key, 1).ok()?) => Rule::UniqueTasks,
        (Table::Row, [b'A', ..]) if key.get(9) == Some(&b'h') => Rule::Deployments,
        (Table::Index, [b'%', ..]) => Rule::References,
        (Table::Row, [b'*', b'n', ..]) => Rule::Steps,
        (Table::Row, [b'*', b't', ..]) | (Table::Index, [b'*', ..]) => Rule::Streams,
        (Table::Row, [b'O', b'n' | b'm' | b'i' | b'c', ..]) | (Table::Index, [b'g', ..]) => {
            Rule::TaskGroups
        }
        (Table::Index, [b'@', ..]) => Rule::TasksByMessage,
        (Table::Index, [b'T', ..]) if needs_claim(&Timer::decode(key).ok()?) => Rule::Timers,
        (Table::Body, _) if !is_package_or_log(rows, key) => Rule::Bodies,
        _ => return None,
    })
}

fn is_deleted(rows: &Rows, project: u64) -> bool {
    rows.contains_key(&(Table::Row, crate::tables::garbage::project_key(project)))
}

fn is_package_or_log(rows: &Rows, key: &[u8]) -> bool {
    const RESULT_KEY_BYTES: usize = 9;
    const PACKAGE_KEY_BYTES: usize = 12;
    let is_task = |id| rows.contains_key(&(Table::Row, task::key(TaskId(id)).to_vec()));
    key.len() == PACKAGE_KEY_BYTES
        || (key.len() > RESULT_KEY_BYTES && number_at(key, 0).is_ok_and(is_task))
}

fn needs_claim(timer: &Timer) -> bool {
    !matches!(
        timer,
        Timer::Slot { .. }
            | Timer::Package { .. }
            | Timer::Runner { .. }
            | Timer::Start { .. }
            | Timer::Statuses { .. }
            | Timer::AdoptStatuses { .. }
            | Timer::IndexPackages { .. }
            | Timer::Keys { .. }
            | Timer::Adopt { .. }
            | Timer::OwedHooks { .. }
            | Timer::Once { .. }
            | Timer::AdoptHistory { .. }
            | Timer::KeySettings { .. }
            | Timer::Family { .. }
    )
}
