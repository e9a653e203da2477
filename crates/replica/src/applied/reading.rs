//! Reads of the state for others than the engine: one that fails ends the node.
//!
//! Not here: what is read. A node that cannot read what it holds answers nobody rightly, and must not
//! lead: its end lets another do so.

use std::io;
use std::ops::Deref;

use bessemer_seam::kv::{EachPair, KvRead, Table};

/// `rows`, of which every failure is reported.
pub(crate) struct Watched<R, F> {
    pub rows: R,
    pub report: F,
}

impl<R, F: Fn(&io::Error)> Watched<R, F> {
    fn watch<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(&self.report)
    }
}

impl<R, F> KvRead for Watched<R, F>
where
    R: Deref<Target: KvRead> + Send + Sync,
    F: Fn(&io::Error) + Send + Sync,
{
    fn get(&self, table: Table, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.watch(self.rows.get(table, key))
    }

    fn show(&self, table: Table, key: &[u8], see: &mut dyn FnMut(&[u8])) -> io::Result<bool> {
        self.watch(self.rows.show(table, key, see))
    }

    fn scan(&self, table: Table, from: &[u8], to: &[u8], each: EachPair<'_>) -> io::Result<()> {
        self.watch(self.rows.scan(table, from, to, each))
    }

    fn scan_uncached(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        each: EachPair<'_>,
    ) -> io::Result<()> {
        self.watch(self.rows.scan_uncached(table, from, to, each))
    }

    fn scan_bounded(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        skips_max: u64,
        each: EachPair<'_>,
    ) -> io::Result<bool> {
        self.watch(self.rows.scan_bounded(table, from, to, skips_max, each))
    }
}
