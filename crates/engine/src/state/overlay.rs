//! Writes not yet in the map below, laid over it: what `apply` changes until `commit`.
//!
//! Not here: what a row means.
//! Invariants: a read sees the newest write; a batch holds each key once; a key that is absent
//! below and in the overlay has no entry (so what lives and dies between two commits is never
//! written); undo gives back exactly the overlay at the mark; the map below gains no index row
//! except through this overlay.

use std::any::Any;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::ops::ControlFlow;
use std::sync::{Mutex, PoisonError};

use bessemer_seam::kv::{KvRead, Table, Write, WriteBatch};
use bessemer_seam::mutants::{self, Mutant};

use crate::state::counts::{Counter, RowCounts};
use crate::state::decoded::{Decoded, Row, Visibility};
use crate::state::digest::Digest;
use crate::state::gaps::Gaps;
use crate::state::key::Key;

/// What is known of a key in the map below.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Below {
    Absent,
    /// There, or not known to be absent.
    Maybe,
}

/// A pending write: `value: None` deletes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pending {
    value: Option<Vec<u8>>,
    below: Below,
    /// Delete with `DeleteOnce`.
    once: bool,
}

/// Memory of a pending write beside its value: the key, and its place in the map.
pub const PENDING_BYTES: usize = 128;

impl Pending {
    fn memory_bytes(&self) -> usize {
        PENDING_BYTES + self.value.as_ref().map_or(0, Vec::len)
    }
}

type Rows = BTreeMap<Key, Pending>;
/// What was pending under a key before a write.
type Replaced = ((Table, Key), Option<Pending>);
/// A key and its value.
pub(crate) type Pair = (Vec<u8>, Vec<u8>);
/// What a scan calls for each pair.
type Each<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Pending writes over a map.
pub struct Overlay {
    below: Box<dyn KvRead>,
    /// One per table, in the order of `Table::ALL`.
    pub rows: [Rows; 4],
    /// Of `Table::Row`, and newer than `rows`.
    decoded: Decoded,
    /// Memory of `rows`.
    pending_bytes: usize,
    /// While a mark is set: what each write replaced, oldest first.
    undo: Option<Vec<Replaced>>,
    /// Writes and reads of rows since the overlay was made; scans count each row they give.
    rows_touched: u64,
    writes: u64,
    reads: Counter,
    digest: Digest,
    /// Of `Table::Index`, with the pending writes.
    gaps: Mutex<Gaps>,
}

const fn slot(table: Table) -> usize {
    match table {
        Table::Meta => 0,
        Table::Row => 1,
        Table::Index => 2,
        Table::Body => 3,
    }
}

impl Overlay {
    pub fn new(below: Box<dyn KvRead>) -> Overlay {
        Overlay {
            below,
            rows: Default::default(),
            pending_bytes: 0,
            undo: None,
            rows_touched: 0,
            decoded: Decoded::default(),
            writes: 0,
            reads: Counter::default(),
            digest: Digest::default(),
            gaps: Mutex::default(),
        }
    }

    /// Puts a row that may be there already.
    pub fn put(&mut self, table: Table, key: impl AsRef<[u8]>, value: Vec<u8>) {
        self.set(table, key.as_ref(), Some(value), Below::Maybe, false);
    }

    /// Puts a row that is not there now.
    pub fn insert(&mut self, table: Table, key: impl AsRef<[u8]>, value: Vec<u8>) {
        self.set(table, key.as_ref(), Some(value), Below::Absent, false);
    }

    /// Deletes a row; a missing one is nothing.
    pub fn delete(&mut self, table: Table, key: impl AsRef<[u8]>) {
        self.set(table, key.as_ref(), None, Below::Maybe, false);
    }

    /// Deletes a row that was put exactly once.
    pub fn delete_once(&mut self, table: Table, key: impl AsRef<[u8]>) {
        self.set(table, key.as_ref(), None, Below::Maybe, true);
    }

    /// Puts a row of `Table::Row`, which stays decoded until `encode_rows`.
    pub fn save<R: Row>(&mut self, key: &[u8], row: R, visibility: Visibility) {
        self.decoded.save(key, row, visibility);
    }

    /// What `save` has put under `key`, even if other reads do not see it yet.
    pub fn saved<R: Row>(&self, key: &[u8]) -> Option<&R> {
        self.decoded.find(key)
    }

    /// The same for a row that every read sees.
    pub fn saved_mut<R: Row>(&mut self, key: &[u8]) -> Option<&mut R> {
        self.decoded.visible_mut(key)
    }

    /// Deletes a row of `Table::Row` that `save` may have put with any visibility.
    pub fn delete_saved(&mut self, key: Vec<u8>) {
        self.decoded.discard(&key);
        self.delete(Table::Row, key);
    }

    /// Writes the bytes of all rows that were saved, in ascending order of key.
    pub fn encode_rows(&mut self) {
        for (key, value) in self.decoded.take() {
            self.set(Table::Row, key.bytes(), Some(value), Below::Maybe, false);
        }
    }

    fn visible(&self, table: Table, key: &[u8]) -> Option<&dyn Row> {
        (table == Table::Row).then(|| self.decoded.visible(key))?
    }

    /// `below` is what the caller knows of the key as a whole; it speaks for the map below only
    /// when nothing is pending.
    fn set(&mut self, table: Table, key: &[u8], value: Option<Vec<u8>>, below: Below, once: bool) {
        if self.visible(table, key).is_some() {
            self.decoded.discard(key);
        }
        self.rows_touched += 1;
        self.writes += 1;
        self.digest.add(table, key, value.as_deref());
        let pending = Pending { value, below, once };
        self.pending_bytes += pending.memory_bytes();
        let key = Key::new(key);
        if pending.value.is_some() {
            self.fill_gap(table, &key);
        }
        let logged = self.undo.is_some().then(|| (table, key.clone()));
        let before = match self.rows[slot(table)].entry(key) {
            Entry::Vacant(entry) => {
                entry.insert(pending);
                None
            }
            Entry::Occupied(mut entry) => {
                let forgets = mutants::on(Mutant::OverlayForgetsBelow);
                let below = if forgets { Below::Absent } else { entry.get().below };
                if pending.value.is_none() && below == Below::Absent {
                    self.pending_bytes -= pending.memory_bytes();
                    Some(entry.remove())
                } else {
                    Some(entry.insert(Pending { below, ..pending }))
                }
            }
        };
        self.pending_bytes -= before.as_ref().map_or(0, Pending::memory_bytes);
        if let (Some(undo), Some(key)) = (&mut self.undo, logged) {
            undo.push((key, before));
        }
    }

    fn fill_gap(&mut self, table: Table, key: &Key) {
        if table == Table::Index {
            self.gaps.get_mut().unwrap_or_else(PoisonError::into_inner).fill(key);
        }
    }

    /// Sets a mark to which `rollback` goes back. At most one mark at a time.
    pub fn mark(&mut self) {
        assert!(self.undo.is_none(), "transactions never nest");
        self.encode_rows();
        self.undo = Some(Vec::new());
    }

    /// Keeps everything since the mark, and forgets the mark.
    pub fn keep(&mut self) {
        assert!(self.undo.take().is_some(), "a mark is set");
    }

    /// Undoes everything since the mark, and forgets the mark.
    pub fn rollback(&mut self) {
        let undo = self.undo.take().expect("a mark is set");
        self.decoded = Decoded::default();
        for ((table, key), before) in undo.into_iter().rev() {
            self.fill_gap(table, &key);
            let rows = &mut self.rows[slot(table)];
            self.pending_bytes += before.as_ref().map_or(0, Pending::memory_bytes);
            let after = match before {
                None => rows.remove(&key),
                Some(pending) => rows.insert(key, pending),
            };
            self.pending_bytes -= after.as_ref().map_or(0, Pending::memory_bytes);
        }
    }

    /// Takes all pending writes, in order of table and key.
    pub fn take(&mut self) -> WriteBatch {
        assert!(self.undo.is_none(), "no transaction is open between entries");
        self.pending_bytes = 0;
        let mut batch = WriteBatch::default();
        for table in Table::ALL {
            for (key, pending) in std::mem::take(&mut self.rows[slot(table)]) {
                let key = key.bytes().to_vec();
                batch.writes.push(match pending {
                    Pending { value: Some(value), .. } => Write::Put { table, key, value },
                    Pending { once: true, .. } => Write::DeleteOnce { table, key },
                    Pending { .. } => Write::Delete { table, key },
                });
            }
        }
        batch
    }

    /// Memory of all pending writes, in bytes, about.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    pub fn rows_touched(&self) -> u64 {
        self.rows_touched
    }

    pub fn counts(&self) -> RowCounts {
        RowCounts { reads: self.reads.get(), writes: self.writes }
    }

    /// Digest of all writes since the last call, in their order, with those that were undone.
    pub fn take_digest(&mut self) -> u32 {
        self.digest.take()
    }

    /// Up to `limit` pairs of `from..to`, in ascending order.
    pub fn list(
        &mut self,
        table: Table,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> io::Result<Vec<Pair>> {
        let mut pairs = Vec::new();
        if limit == 0 {
            return Ok(pairs);
        }
        self.scan(table, from, to, &mut |key, value| {
            pairs.push((key.to_vec(), value.to_vec()));
            if pairs.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        self.rows_touched += pairs.len() as u64;
        Ok(pairs)
    }
}

impl KvRead for Overlay {
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.reads.increment();
        if let Some(row) = self.visible(table, key) {
            return Ok(Some(row.to_bytes()));
        }
        match self.rows[slot(table)].get(&Key::new(key)) {
            Some(pending) => Ok(pending.value.clone()),
            None => self.below.get(table, key),
        }
    }

    fn show(&self, table: Table, key: &[u8], see: &mut dyn FnMut(&[u8])) -> io::Result<bool> {
        self.reads.increment();
        if let Some(row) = self.visible(table, key) {
            see(&row.to_bytes());
            return Ok(true);
        }
        match self.rows[slot(table)].get(&Key::new(key)) {
            Some(pending) => {
                pending.value.iter().for_each(|value| see(value));
                Ok(pending.value.is_some())
            }
            None => self.below.show(table, key, see),
        }
    }

    fn decoded(&self, table: Table, key: &[u8]) -> Option<&dyn Any> {
        Some(self.visible(table, key)?)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        each: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> io::Result<()> {
        self.reads.increment();
        if table == Table::Row && from < to {
            return self.merge_decoded(from, to, each);
        }
        if table != Table::Index || !is_whole_prefix(from, to) {
            return self.merge(table, from, to, each);
        }
        let gaps = || self.gaps.lock().unwrap_or_else(PoisonError::into_inner);
        let (from, mut first) = (Key::new(from), None);
        let start = gaps().skip(&from);
        self.merge(table, start.bytes(), to, &mut |key, value| {
            first.get_or_insert_with(|| Key::new(key));
            each(key, value)
        })?;
        let first = first.unwrap_or_else(|| Key::new(to));
        if first > start {
            gaps().add(from, first);
        }
        Ok(())
    }
}

/// Whether `from..to` are the keys that start with `from`. Other scans have their own cursors.
fn is_whole_prefix(from: &[u8], to: &[u8]) -> bool {
    let Some((last, stem)) = to.split_last() else { return false };
    let rest = from.strip_prefix(stem).and_then(<[u8]>::split_first);
    rest.is_some_and(|(next, tail)| {
        next.checked_add(1) == Some(*last) && tail.iter().all(|byte| *byte == u8::MAX)
    })
}

impl Overlay {
    /// Scans the decoded rows of `Table::Row` and its bytes together.
    fn merge_decoded(&self, from: &[u8], to: &[u8], each: &mut Each<'_>) -> io::Result<()> {
        let mut decoded = self.decoded.visible_in(from, to).peekable();
        let mut flow = ControlFlow::Continue(());
        self.merge(Table::Row, from, to, &mut |key, value| {
            let mut is_replaced = false;
            while flow.is_continue()
                && let Some((ours, row)) = decoded.next_if(|(ours, _)| *ours <= key)
            {
                (flow, is_replaced) = (each(ours, &row.to_bytes()), ours == key);
            }
            if flow.is_continue() && !is_replaced {
                flow = each(key, value);
            }
            flow
        })?;
        if flow.is_continue() {
            let _ = decoded.try_for_each(|(key, row)| each(key, &row.to_bytes()));
        }
        Ok(())
    }

    /// Scans the pending writes and the map below together.
    fn merge(&self, table: Table, from: &[u8], to: &[u8], each: &mut Each<'_>) -> io::Result<()> {
        if from >= to {
            return Ok(());
        }
        let mut pending = self.rows[slot(table)].range(Key::new(from)..Key::new(to)).peekable();
        let mut flow = ControlFlow::Continue(());
        let mut skips = false;
        self.below.scan(table, from, to, &mut |key, value| {
            // First what is pending before this key, then this key unless it is overlaid.
            while let Some((ours, row)) = pending.next_if(|(ours, _)| ours.bytes() < key) {
                flow = give(ours, row, each);
                if flow.is_break() {
                    return flow;
                }
            }
            flow = match pending.next_if(|(ours, _)| ours.bytes() == key) {
                Some((ours, row)) => {
                    skips = row.value.is_none() && mutants::on(Mutant::TigerbeetleScanSkips);
                    give(ours, row, each)
                }
                None if std::mem::take(&mut skips) => flow,
                None => each(key, value),
            };
            flow
        })?;
        while flow.is_continue()
            && let Some((ours, row)) = pending.next()
        {
            flow = give(ours, row, each);
        }
        Ok(())
    }
}

fn give(key: &Key, row: &Pending, each: &mut Each<'_>) -> ControlFlow<()> {
    match &row.value {
        Some(value) => each(key.bytes(), value),
        None => ControlFlow::Continue(()),
    }
}
