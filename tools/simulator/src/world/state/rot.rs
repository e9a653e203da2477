//! Rows that the device has damaged: whoever reads one gets an error, as from a checksum of RocksDB.
//!
//! Not here: when a row is damaged (`faults`).

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_seam::kv::Table;

type Rows = BTreeSet<(Table, Vec<u8>)>;

/// Clones share the rows.
#[derive(Clone, Default)]
pub(super) struct Rot {
    /// Whether there are any: most runs have none.
    some: Arc<AtomicBool>,
    rows: Arc<Mutex<Rows>>,
    /// Reads that met one.
    met: Arc<AtomicU64>,
}

impl Rot {
    fn lock(&self) -> MutexGuard<'_, Rows> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn strike(&self, table: Table, key: Vec<u8>) {
        self.lock().insert((table, key));
        self.some.store(true, Ordering::Relaxed);
    }

    /// How often a damaged row was read.
    pub fn met(&self) -> u64 {
        self.met.load(Ordering::Relaxed)
    }

    /// The files are others now.
    pub fn end(&self) {
        self.lock().clear();
        self.some.store(false, Ordering::Relaxed);
    }

    /// `InvalidData` when the row is damaged.
    pub fn check(&self, table: Table, key: &[u8]) -> io::Result<()> {
        if self.some.load(Ordering::Relaxed) && self.lock().contains(&(table, key.to_vec())) {
            self.met.fetch_add(1, Ordering::Relaxed);
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a row of the state is damaged",
            ));
        }
        Ok(())
    }
}
