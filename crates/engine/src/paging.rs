//! Reads one page of a range of keys, for commands and queries alike.

use std::ops::ControlFlow;

use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::overlay::Pair;
use crate::tables::end_of;

/// Which entries of a list are wanted: those that follow `after`, without the first `skip`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page<K> {
    pub after: Option<K>,
    pub skip: usize,
    pub count: usize,
}

impl<K> Page<K> {
    /// The first `count` of all.
    pub fn first(count: usize) -> Page<K> {
        Page { after: None, skip: 0, count }
    }

    /// The same in bytes.
    pub(crate) fn by(&self, after: Option<Vec<u8>>) -> Page<Vec<u8>> {
        Page { after, skip: self.skip, count: self.count }
    }
}

/// Shows pairs whose keys begin with `prefix`; `page.after` is the rest of such a key.
pub(crate) fn each(
    view: &dyn KvRead,
    table: Table,
    prefix: &[u8],
    page: &Page<Vec<u8>>,
    see: &mut dyn FnMut(&[u8], &[u8]),
) -> Result<(), Fault> {
    let (mut seen, Page { after, skip, count }) = (0, page);
    let (skip, count) = (*skip, *count);
    if count == 0 {
        return Ok(());
    }
    // The first key behind another one is the same with a 0.
    let from = after.as_ref().map_or(prefix.to_vec(), |rest| [prefix, rest, &[0]].concat());
    view.scan(table, &from, &end_of(prefix), &mut |key, value| {
        seen += 1;
        if seen > skip {
            see(key, value);
        }
        if seen - skip.min(seen) >= count {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    })?;
    Ok(())
}

/// Rows under `start` whose names begin with `prefix` and are strictly greater than `previous`.
pub(crate) fn page(
    view: &dyn KvRead,
    start: &[u8],
    previous: &str,
    prefix: &str,
    per_page: u32,
) -> Result<Vec<Pair>, Fault> {
    let first = [start, prefix.as_bytes()].concat();
    let to = end_of(&first);
    let from = if previous.is_empty() {
        first
    } else {
        // The smallest name greater than `previous`.
        first.max([start, previous.as_bytes(), &[0]].concat())
    };
    list(view, Table::Row, &from, &to, per_page as usize)
}

pub(crate) fn list(
    view: &dyn KvRead,
    table: Table,
    from: &[u8],
    to: &[u8],
    limit: usize,
) -> Result<Vec<Pair>, Fault> {
    let mut pairs = Vec::new();
    if limit == 0 {
        return Ok(pairs);
    }
    view.scan(table, from, to, &mut |key, value| {
        pairs.push((key.to_vec(), value.to_vec()));
        if pairs.len() == limit {
            std::ops::ControlFlow::Break(())
        } else {
            std::ops::ControlFlow::Continue(())
        }
    })?;
    Ok(pairs)
}
