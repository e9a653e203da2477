//! Write-behind for the state: batches that are readable from memory until the store has them.
//!
//! A write to RocksDB can stall for seconds. The engine therefore commits to `StagedKv`, which never
//! blocks, and a blocking thread calls `write_out` without holding any lock that readers take.
//! Not here: when batches are staged and written (`book.rs`, `shared.rs`).
//! Invariants: a read gives the same result before, during and after `write_out`; batches reach the
//! store whole and in order.

use std::io;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bessemer_seam::kv::{EachPair, Kv, KvRead, Table, Write, WriteBatch};

use crate::applied::row_cache::RowCache;
use crate::event::lock;

/// A batch sorted by table and key, on top of the batches staged before it.
struct Layer {
    batch: WriteBatch,
    older: Layers,
}

type Layers = Option<Arc<Layer>>;

/// A store and the batches on their way into it. Clones share both.
///
/// The owner must not stage a batch while a read or `write_out` is in progress.
#[derive(Clone)]
pub(crate) struct StagedKv<K> {
    store: K,
    staged: Arc<Mutex<Layers>>,
    /// Of `Table::Row` and `Table::Index`, since the last staged batch.
    cache: Arc<Mutex<RowCache>>,
}

/// A frozen view of a `StagedKv`.
pub(crate) struct StagedView<V> {
    store: V,
    staged: Layers,
}

impl<K: Kv> StagedKv<K> {
    pub fn new(store: K) -> StagedKv<K> {
        StagedKv { store, staged: Arc::default(), cache: Arc::default() }
    }

    /// Whether the store has every batch.
    pub fn is_written(&self) -> bool {
        lock(&self.staged).is_none()
    }

    /// Writes the staged batches to the store. Blocks. After an error they stay staged.
    pub fn write_out(&self) -> io::Result<()> {
        let staged = self.layers();
        write_layers(&self.store, &staged)?;
        *lock(&self.staged) = None;
        Ok(())
    }

    fn layers(&self) -> Layers {
        lock(&self.staged).clone()
    }
}

fn write_layers(store: &impl Kv, layers: &Layers) -> io::Result<()> {
    let Some(layer) = layers else { return Ok(()) };
    write_layers(store, &layer.older)?;
    store.write_borrowed(&layer.batch)
}

impl<K: Kv> Kv for StagedKv<K> {
    type View = StagedView<K::View>;

    fn view(&self) -> Self::View {
        // Layers first: whether the store's view has them or not, they show the same rows.
        let staged = self.layers();
        StagedView { store: self.store.view(), staged }
    }

    fn write(&self, mut batch: WriteBatch) -> io::Result<()> {
        // Stable, so the last write to a key stays last; linear for the engine's sorted batches.
        batch.writes.sort_by(|a, b| place(a).cmp(&place(b)));
        let (mut cache, mut staged) = (lock(&self.cache), lock(&self.staged));
        cache.clear();
        *staged = Some(Arc::new(Layer { batch, older: staged.take() }));
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        self.write_out()?;
        self.store.flush()
    }
}

impl<K: Kv> KvRead for StagedKv<K> {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let mut found = None;
        self.show(table, key, &mut |value| found = Some(value.to_vec()))?;
        Ok(found)
    }

    fn show(&self, table: Table, key: &[u8], see: &mut dyn FnMut(&[u8])) -> io::Result<bool> {
        let read = |see: &mut dyn FnMut(&[u8])| show(&self.layers(), &self.store, table, key, see);
        // The cache is locked if this is a read from within another's `see`.
        match matches!(table, Table::Row | Table::Index).then(|| self.cache.try_lock()) {
            Some(Ok(mut cache)) => cache.show(table, key, see, read),
            Some(Err(_)) | None => read(see),
        }
    }

    fn scan(&self, table: Table, from: &[u8], to: &[u8], each: EachPair<'_>) -> io::Result<()> {
        scan(&self.layers(), &self.store, table, (from, to), each)
    }
}

impl<V: KvRead> KvRead for StagedView<V> {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        get(&self.staged, &self.store, table, key)
    }

    fn show(&self, table: Table, key: &[u8], see: &mut dyn FnMut(&[u8])) -> io::Result<bool> {
        show(&self.staged, &self.store, table, key, see)
    }

    fn scan(&self, table: Table, from: &[u8], to: &[u8], each: EachPair<'_>) -> io::Result<()> {
        scan(&self.staged, &self.store, table, (from, to), each)
    }

    fn scan_uncached(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        each: EachPair<'_>,
    ) -> io::Result<()> {
        scan(&self.staged, &Uncached(&self.store), table, (from, to), each)
    }

    fn scan_bounded(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        skips_max: u64,
        each: EachPair<'_>,
    ) -> io::Result<bool> {
        let store = Bounded { store: &self.store, skips_max, gave_up: AtomicBool::new(false) };
        // Staged rows beyond the place where the store gave up would leave a hole in the result.
        scan(&self.staged, &store, table, (from, to), &mut |key, value| {
            if store.gave_up.load(Ordering::Relaxed) {
                ControlFlow::Break(())
            } else {
                each(key, value)
            }
        })?;
        Ok(!store.gave_up.into_inner())
    }
}

/// A store whose scans are bounded.
struct Bounded<'a> {
    store: &'a dyn KvRead,
    skips_max: u64,
    gave_up: AtomicBool,
}

impl KvRead for Bounded<'_> {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.store.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: &[u8], each: EachPair<'_>) -> io::Result<()> {
        let is_read = self.store.scan_bounded(table, from, to, self.skips_max, each)?;
        self.gave_up.store(!is_read, Ordering::Relaxed);
        Ok(())
    }
}

/// A store whose scans are uncached.
struct Uncached<'a>(&'a dyn KvRead);

impl KvRead for Uncached<'_> {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.0.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: &[u8], each: EachPair<'_>) -> io::Result<()> {
        self.0.scan_uncached(table, from, to, each)
    }
}

fn place(write: &Write) -> (Table, &[u8]) {
    let (Write::Put { table, key, .. }
    | Write::Delete { table, key }
    | Write::DeleteOnce { table, key }) = write;
    (*table, key)
}

/// What `write` leaves under its key.
fn value(write: &Write) -> Option<&[u8]> {
    match write {
        Write::Put { value, .. } => Some(value),
        Write::Delete { .. } | Write::DeleteOnce { .. } => None,
    }
}

/// The newest staged write to `key`.
fn find<'a>(layers: &'a Layers, table: Table, key: &[u8]) -> Option<&'a Write> {
    let Layer { batch, older } = layers.as_deref()?;
    let end = batch.writes.partition_point(|write| place(write) <= (table, key));
    let newest = batch.writes[..end].last().filter(|write| place(write) == (table, key));
    newest.or_else(|| find(older, table, key))
}

fn get(
    layers: &Layers,
    store: &dyn KvRead,
    table: Table,
    key: &[u8],
) -> io::Result<Option<Vec<u8>>> {
    match find(layers, table, key) {
        Some(write) => Ok(value(write).map(<[u8]>::to_vec)),
        None => store.get(table, key),
    }
}

fn show(
    layers: &Layers,
    store: &dyn KvRead,
    table: Table,
    key: &[u8],
    see: &mut dyn FnMut(&[u8]),
) -> io::Result<bool> {
    match find(layers, table, key) {
        Some(write) => Ok(value(write).map(see).is_some()),
        None => store.show(table, key, see),
    }
}

fn scan(
    layers: &Layers,
    store: &dyn KvRead,
    table: Table,
    (from, to): (&[u8], &[u8]),
    each: EachPair<'_>,
) -> io::Result<()> {
    let Some(layer) = layers.as_deref().filter(|_| from < to) else {
        return store.scan(table, from, to, each);
    };
    let writes = &layer.batch.writes;
    let bound = |key| writes.partition_point(|write| place(write) < (table, key));
    let by_key = writes[bound(from)..bound(to)].chunk_by(|a, b| place(a) == place(b));
    let mut staged = by_key.filter_map(<[Write]>::last).peekable();
    let mut emit = |key: &[u8], value: Option<&[u8]>| match value {
        Some(value) => each(key, value),
        None => ControlFlow::Continue(()),
    };
    let mut flow = ControlFlow::Continue(());
    scan(&layer.older, store, table, (from, to), &mut |key, below| {
        while let Some(write) = staged.next_if(|write| place(write).1 < key) {
            flow = emit(place(write).1, value(write));
            flow?;
        }
        flow = emit(key, staged.next_if(|write| place(write).1 == key).map_or(Some(below), value));
        flow
    })?;
    while flow.is_continue()
        && let Some(write) = staged.next()
    {
        flow = emit(place(write).1, value(write));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bessemer_seam::kv_memory::MemoryKv;
    use bessemer_seam::kv_suite::collect;

    use super::*;

    /// Compares all gets and all ranges of keys 0..8, whole and stopped after two pairs.
    fn assert_same(found: &dyn KvRead, expected: &dyn KvRead) {
        for (table, from) in Table::ALL.into_iter().flat_map(|t| (0..8).map(move |key| (t, [key])))
        {
            let value = expected.get(table, &from).unwrap();
            assert_eq!(found.get(table, &from).unwrap(), value);
            let mut shown = None;
            let is_there = found.show(table, &from, &mut |v| shown = Some(v.to_vec())).unwrap();
            assert_eq!((is_there, shown), (value.is_some(), value));
            for to in (0..=8).map(|key| [key]) {
                let pairs = collect(expected, table, &from, &to);
                assert_eq!(collect(found, table, &from, &to), pairs);
                let mut calls = 0;
                let stop_at_two = &mut |_: &[u8], _: &[u8]| {
                    calls += 1;
                    if calls < 2 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
                };
                found.scan(table, &from, &to, stop_at_two).unwrap();
                assert_eq!(calls, pairs.len().min(2));
            }
        }
    }

    /// Has the key 2, and gives up after it.
    struct GivingUp;

    impl KvRead for GivingUp {
        fn get(&self, _: Table, _: &[u8]) -> io::Result<Option<Vec<u8>>> {
            unreachable!()
        }

        fn scan(&self, _: Table, _: &[u8], _: &[u8], _: EachPair<'_>) -> io::Result<()> {
            unreachable!()
        }

        fn scan_bounded(
            &self,
            _: Table,
            _: &[u8],
            _: &[u8],
            _: u64,
            each: EachPair<'_>,
        ) -> io::Result<bool> {
            Ok(each(&[2], &[]).is_break())
        }
    }

    #[test]
    fn a_scan_that_gives_up_shows_no_later_staged_row() {
        let (mut batch, mut seen) = (WriteBatch::default(), Vec::new());
        batch.put(Table::Row, [1], [0]);
        batch.put(Table::Row, [9], [0]);
        let view =
            StagedView { store: GivingUp, staged: Some(Arc::new(Layer { batch, older: None })) };
        let is_read = view.scan_bounded(Table::Row, &[0], &[10], 1, &mut |key, _| {
            seen.push(key[0]);
            ControlFlow::Continue(())
        });
        assert_eq!((is_read.unwrap(), seen), (false, vec![1, 2]));
    }

    #[test]
    fn reads_and_views_match_a_plain_map_before_and_after_the_write() {
        let (store, model) = (MemoryKv::new(), MemoryKv::new());
        let staged = StagedKv::new(store.clone());
        let mut seed = 1u32;
        let mut random = |below: u32| {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            ((seed >> 16) % below) as u8
        };
        for _ in 0..40 {
            let before = store.dump();
            for _ in 0..=random(2) {
                let mut batch = WriteBatch::default();
                for _ in 0..random(24) {
                    let (table, key) = (Table::ALL[usize::from(random(4))], [random(8)]);
                    match random(3) {
                        0 => batch.delete(table, key),
                        _ => batch.put(table, key, [random(200)]),
                    }
                }
                model.write(batch.clone()).unwrap();
                staged.write(batch).unwrap();
            }
            assert!(!staged.is_written() && store.dump() == before);
            let view = staged.view();
            assert_same(&staged, &model);
            // What a reader meets while `write_out` has not yet removed the layers.
            assert_same(&StagedView { store: model.view(), staged: staged.layers() }, &model);
            staged.write_out().unwrap();
            assert!(staged.is_written());
            assert_eq!(store.dump(), model.dump());
            assert_same(&view, &model);
        }
    }
}
