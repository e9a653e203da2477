//! Indexes the tasks that were waiting when the cluster reached version 6, by ascending code package.
//!
//! Invariant: until the last step, refill and the placer search as they did at version 5. Lines that
//! change meanwhile are indexed as usual, and marking one twice is harmless.

use bessemer_model::work::Priority;
use bessemer_model::{CodeId, PoolName};
use bessemer_seam::kv::{KvRead, Table};

use super::{LINES_MAX, mark, sync};
use crate::fault::Fault;
use crate::state::State;
use crate::tables::line::Line;
use crate::tables::prefixes::index;
use crate::tables::prefixes::row;
use crate::tables::{end_of, number_at, task};

/// A step ends with the code package in which it finds this many lines.
const STEP_LINES: usize = 200;

/// Takes the first step, in the entry that raises the cluster version.
pub(crate) fn start(state: &mut State) -> Result<(), Fault> {
    step(state, CodeId(0)).map(drop)
}

/// Takes the next step, if there is one. Returns whether the index is complete.
pub(crate) fn proceed(state: &mut State) -> Result<bool, Fault> {
    let Some(from) = state.rows.get(Table::Row, row::LINES_UPGRADE.bytes())? else {
        return Ok(true);
    };
    let is_complete = step(state, CodeId(number_at(&from, 0)?))?;
    if is_complete {
        state.rows.delete(Table::Row, row::LINES_UPGRADE.bytes());
    }
    sync(state)?;
    Ok(is_complete)
}

fn step(state: &mut State, mut from: CodeId) -> Result<bool, Fault> {
    let first = |state: &mut State, from: &[u8], prefix: &[u8]| {
        let found = state.rows.list(Table::Index, from, &end_of(prefix), 1)?.pop();
        Ok::<_, Fault>(found.map(|(key, _)| key))
    };
    let mut marked = 0;
    while let Some(key) = first(state, &task::waiting_of(from), index::WAITING_TASK.bytes())? {
        if marked >= STEP_LINES {
            state.rows.put(Table::Row, row::LINES_UPGRADE.bytes(), from.0.to_be_bytes().to_vec());
            return Ok(false);
        }
        let (code, mut next, mut lines) = (CodeId(number_at(&key, 1)?), Some(key), 0);
        // One more than the limit makes `sync` list the code package as a whole.
        while let Some(key) = next.filter(|_| lines <= LINES_MAX) {
            let (line, prefix) = line_of(code, &key)?;
            mark(state, code, line);
            lines += 1;
            next = first(state, &end_of(&prefix), &task::waiting_of(code))?;
        }
        (from, marked) = (CodeId(code.0 + 1), marked + lines);
    }
    state.lines.is_general = true;
    Ok(true)
}

/// The line of a waiting task's index key, and the prefix of that line's keys.
fn line_of(code: CodeId, key: &[u8]) -> Result<(Line, Vec<u8>), Fault> {
    let malformed = || Fault::corrupt("the key of a waiting task is malformed", key);
    let pool = PoolName::new(task::waits_for(key).ok_or_else(malformed)?);
    for priority in Priority::ALL {
        let prefixes =
            [task::waiting(code, priority, &pool), task::waiting_keyed(code, priority, &pool)];
        for (prefix, is_keyed) in prefixes.into_iter().zip([false, true]) {
            if key.starts_with(&prefix) {
                return Ok((Line { priority, pool, is_keyed }, prefix));
            }
        }
    }
    Err(malformed())
}
