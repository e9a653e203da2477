//! Snapshots of a simulated state: frozen on one machine, on their way in on another.
//!
//! Not here: which one is the newest, and installing one (`state.rs`).
//! Invariant: a bit that turns over in a checkpoint is seen by all who hold it, as on a disk.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_seam::kv::Table;
use bessemer_seam::kv_memory::MemoryKv;
use bessemer_seam::state_store::{Checkpoint, SnapshotFile, Staging};

use super::SimStateStore;
use super::rot::Rot;
use crate::seed::Rng;
use crate::world::disk::SimDisk;

/// By name of a file.
pub(super) type Contents = BTreeMap<String, Vec<u8>>;

/// A frozen map, one file per table. Clones share the files.
#[derive(Clone)]
pub(super) struct Frozen {
    pub(super) files: Arc<Vec<SnapshotFile>>,
    contents: Arc<Mutex<Contents>>,
}

impl Frozen {
    /// What the device has damaged is frozen as it is, with a sum that agrees.
    pub(super) fn of(map: &MemoryKv, rot: &Rot) -> Frozen {
        let mut contents: Contents =
            Table::ALL.iter().map(|table| (file_name(*table), Vec::new())).collect();
        for (table, key, value) in map.dump() {
            let into = contents.entry(file_name(table)).or_default();
            let damage = if rot.check(table, &key).is_err() { DAMAGED } else { 0 };
            into.push(table as u8 | damage);
            for part in [&key, &value] {
                into.extend((part.len() as u32).to_be_bytes());
                into.extend(part);
            }
        }
        let files = contents
            .iter()
            .map(|(name, bytes)| SnapshotFile {
                name: name.clone(),
                bytes: bytes.len() as u64,
                crc: crc32c::crc32c(bytes),
            })
            .collect();
        Frozen { files: Arc::new(files), contents: Arc::new(Mutex::new(contents)) }
    }

    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The same on another disk.
    pub(super) fn copy(&self) -> Frozen {
        let contents = Arc::new(Mutex::new(self.contents().clone()));
        Frozen { files: self.files.clone(), contents }
    }

    /// Flips one bit of it. False when it holds nothing.
    pub(super) fn rot(&self, rng: &mut Rng) -> bool {
        let mut contents = self.contents();
        let mut files: Vec<&mut Vec<u8>> =
            contents.values_mut().filter(|bytes| !bytes.is_empty()).collect();
        if files.is_empty() {
            return false;
        }
        let file = rng.below(files.len() as u64) as usize;
        let place = rng.below(files[file].len() as u64) as usize;
        files[file][place] ^= 1 << rng.below(8);
        true
    }
}

/// In the place of a pair's table: the pair is damaged, as its own checksum would tell.
const DAMAGED: u8 = 0x80;

fn file_name(table: Table) -> String {
    format!("{}.pairs", format!("{table:?}").to_lowercase())
}

/// Reads the pairs of one file. `InvalidData` when one is cut or damaged.
pub(super) fn decode(
    mut bytes: &[u8],
    into: &mut Vec<(Table, Vec<u8>, Vec<u8>)>,
) -> io::Result<()> {
    let damaged =
        || io::Error::new(io::ErrorKind::InvalidData, "a pair of the snapshot is cut or damaged");
    let take = |bytes: &mut &[u8]| -> Option<Vec<u8>> {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let (part, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        *bytes = rest;
        Some(part.to_vec())
    };
    while let Some((number, rest)) = bytes.split_first() {
        bytes = rest;
        let table = Table::ALL.into_iter().find(|table| *table as u8 == *number);
        let pair = (table, take(&mut bytes), take(&mut bytes));
        let (Some(table), Some(key), Some(value)) = pair else { return Err(damaged()) };
        into.push((table, key, value));
    }
    Ok(())
}

/// A checkpoint as one life of its machine holds it.
#[derive(Clone)]
pub struct SimCheckpoint {
    pub(super) frozen: Frozen,
    pub(super) disk: SimDisk,
}

impl Checkpoint for SimCheckpoint {
    fn files(&self) -> &[SnapshotFile] {
        &self.frozen.files
    }

    fn read_at(&self, file: &str, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.disk.read_something()?;
        let contents = self.frozen.contents();
        let contents = contents.get(file).ok_or(io::ErrorKind::NotFound)?;
        let offset = offset as usize;
        let found = contents.get(offset..offset + into.len());
        into.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn check(&self) -> io::Result<()> {
        self.disk.alive()?;
        let contents = self.frozen.contents();
        self.files().iter().try_for_each(|file| check_file(&contents[&file.name], file))
    }
}

/// A snapshot on its way in, as one life of its machine holds it.
pub struct SimStaging {
    pub(super) store: SimStateStore,
    pub(super) label: String,
    pub(super) files: Vec<SnapshotFile>,
}

impl Staging for SimStaging {
    fn held(&self, file: &str) -> u64 {
        let directory = self.store.directory.lock();
        let held = directory.staged.get(&self.label).and_then(|files| files.get(file));
        held.map_or(0, |bytes| bytes.len() as u64)
    }

    fn write(&mut self, file: &str, offset: u64, data: &[u8]) -> io::Result<()> {
        self.store.disk.write_state(false)?;
        let mut directory = self.store.directory.lock();
        let held = directory
            .staged
            .get_mut(&self.label)
            .and_then(|files| files.get_mut(file))
            .ok_or_else(|| {
                io::Error::new(io::ErrorKind::NotFound, "the snapshot has no such file")
            })?;
        if offset != held.len() as u64 {
            let text = format!("{} bytes are held, not {offset}", held.len());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        held.extend_from_slice(data);
        Ok(())
    }

    fn verify(&mut self) -> io::Result<()> {
        self.store.disk.write_state(true)?;
        let mut guard = self.store.directory.lock();
        let directory = &mut *guard;
        let held = directory.staged.entry(self.label.clone()).or_default();
        for file in &self.files {
            let bytes = held.entry(file.name.clone()).or_default();
            if let Err(error) = check_file(bytes, file) {
                bytes.clear();
                directory.counters.refused += 1;
                return Err(error);
            }
        }
        Ok(())
    }
}

/// Whether the sum of a file is right, and each of its pairs can be read.
fn check_file(bytes: &[u8], file: &SnapshotFile) -> io::Result<()> {
    if is_whole(bytes, file) { decode(bytes, &mut Vec::new()) } else { Err(damaged(file)) }
}

pub(super) fn is_whole(bytes: &[u8], file: &SnapshotFile) -> bool {
    bytes.len() as u64 == file.bytes && crc32c::crc32c(bytes) == file.crc
}

pub(super) fn damaged(file: &SnapshotFile) -> io::Error {
    let text = format!("file {} of the snapshot is damaged", file.name);
    io::Error::new(io::ErrorKind::InvalidData, text)
}
