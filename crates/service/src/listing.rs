//! Pages of a list, reduced to what a scoped caller may read.

use bessemer_engine::Fault;
use bessemer_engine::read_work::Page;

use crate::caller::Caller;

/// Entries read at once.
const BATCH_COUNT: usize = 100;

/// The `page` of the entries whose queue or code the caller may read. It is short only at the end
/// of the list, because clients stop there; the project's quotas bound the scan. `key` returns an
/// entry's position in the list and the name that permissions apply to.
pub(crate) fn visible<K: Clone, T>(
    caller: &Caller,
    page: &Page<K>,
    list: impl Fn(&Page<K>) -> Result<Vec<T>, Fault>,
    key: impl Fn(&T) -> (K, &str),
) -> Result<Vec<T>, Fault> {
    if caller.permissions().is_none() {
        return list(page);
    }
    matching(page, list, |entry| key(entry).0, |entry| caller.sees(key(entry).1))
}

/// The same for the entries that are `wanted`.
pub(crate) fn matching<K: Clone, T>(
    page: &Page<K>,
    list: impl Fn(&Page<K>) -> Result<Vec<T>, Fault>,
    position: impl Fn(&T) -> K,
    wanted: impl Fn(&T) -> bool,
) -> Result<Vec<T>, Fault> {
    let mut batch = Page { after: page.after.clone(), skip: 0, count: BATCH_COUNT };
    let (mut found, mut skip) = (Vec::new(), page.skip);
    loop {
        let entries = list(&batch)?;
        let is_last = entries.len() < BATCH_COUNT;
        batch.after = entries.last().map(&position);
        for entry in entries.into_iter().filter(&wanted) {
            match skip.checked_sub(1) {
                Some(left) => skip = left,
                None if found.len() < page.count => found.push(entry),
                None => break,
            }
        }
        if is_last || found.len() >= page.count {
            return Ok(found);
        }
    }
}
