//! Reads of a code's keys, and of the limit that a task waits for.

use bessemer_model::work::{CodeLimits, Rate};
use bessemer_model::{CodeId, Millis};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::tables::code::{self, CodeRow};
use crate::tables::code_flow::CodeFlow;
pub use crate::tables::task_key::KeyLimit;
use crate::tables::{read, task_key};

/// Keys that `busiest` compares, unless more are wanted.
const EXAMINED_MAX: usize = 1_000;

/// A key with waiting or running tasks. Delayed tasks do not count.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyView {
    pub key: Box<str>,
    pub waiting: u64,
    pub running: u64,
    /// What holds back its waiting tasks.
    pub limit: Option<KeyLimit>,
}

/// What keeps a waiting task from starting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Obstacle {
    KeyConcurrency {
        max: u32,
        running: u64,
    },
    KeyRate {
        rate: Rate,
        until: Millis,
    },
    /// More tasks wait than the code's rate lets start now.
    Rate {
        rate: Rate,
        waiting: u64,
    },
}

fn flow(view: &dyn KvRead, code: CodeId) -> Result<CodeFlow, Fault> {
    let row = read(view, Table::Row, &code::key(code), CodeRow::decode)?;
    Ok(row.map(|row| row.flow).unwrap_or_default())
}

fn key_view(key: Box<str>, row: &task_key::KeyRow) -> KeyView {
    let limit = row.wake_at.map_or(KeyLimit::Concurrency, |until| KeyLimit::Rate { until });
    let limit = row.closed.is_now().then_some(limit);
    KeyView { key, waiting: row.waiting, running: row.running, limit }
}

/// The number of keys with waiting or running tasks.
pub fn active(view: &dyn KvRead, code: CodeId) -> Result<u64, Fault> {
    Ok(flow(view, code)?.active_keys())
}

/// The `count` keys with the most waiting and running tasks, the most first. Exact up to
/// `EXAMINED_MAX` keys. Beyond that, an omitted key has under 4 times the tasks of any listed one.
pub fn busiest(view: &dyn KvRead, code: CodeId, count: usize) -> Result<Vec<KeyView>, Fault> {
    let mut keys = Vec::new();
    for (class, size) in flow(view, code)?.class_sizes.into_iter().enumerate().rev() {
        if keys.len() >= count {
            break;
        }
        for place in (0..size).take(EXAMINED_MAX.max(count) - keys.len()) {
            let name = task_key::name_at(view, &task_key::place_key(code, class, place))?;
            let row = task_key::get(view, code, &name)?;
            keys.push(key_view(name, &row));
        }
    }
    let size = |key: &KeyView| key.waiting + key.running;
    keys.sort_by(|a, b| size(b).cmp(&size(a)).then_with(|| a.key.cmp(&b.key)));
    keys.truncate(count);
    Ok(keys)
}

/// For a waiting task of the code with this key, which is empty if it has none.
pub fn obstacle(view: &dyn KvRead, code: CodeId, key: &str) -> Result<Option<Obstacle>, Fault> {
    let Some(row) = read(view, Table::Row, &code::key(code), CodeRow::decode)? else {
        return Ok(None);
    };
    let CodeLimits { key_concurrency, rate, key_rate } = row.flow.limits;
    let KeyView { running, limit, .. } =
        key_view(key.into(), &task_key::find(view, code, key)?.unwrap_or_default());
    let waiting = row.waiting - row.flow.limited;
    Ok(match limit {
        Some(KeyLimit::Concurrency) => {
            key_concurrency.map(|max| Obstacle::KeyConcurrency { max, running })
        }
        Some(KeyLimit::Rate { until }) => key_rate.map(|rate| Obstacle::KeyRate { rate, until }),
        None => rate
            .filter(|_| row.flow.starts_min().is_some_and(|starts| starts < waiting))
            .map(|rate| Obstacle::Rate { rate, waiting }),
    })
}
