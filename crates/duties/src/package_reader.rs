//! Reads a stored package like a file, straight from this node's state.
//!
//! Invariant: at most `PARTS_CACHED` parts are in memory.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::sync::Arc;

use bessemer_engine::read_work;
use bessemer_model::PackageId;
use bessemer_model::limits::PACKAGE_PART_BYTES;
use bessemer_seam::consensus::Consensus;

/// A package of up to 2 MiB is read from the state only once.
const PARTS_CACHED: usize = 8;

pub(crate) struct PackageReader {
    group: Arc<dyn Consensus>,
    id: PackageId,
    bytes: u64,
    position: u64,
    /// Part numbers and their bytes, the newest last.
    cached: VecDeque<(u32, Vec<u8>)>,
}

impl PackageReader {
    pub fn new(group: Arc<dyn Consensus>, id: PackageId, bytes: u64) -> PackageReader {
        PackageReader { group, id, bytes, position: 0, cached: VecDeque::new() }
    }

    /// Fails if the package was removed meanwhile.
    pub fn part(&mut self, number: u32) -> io::Result<&[u8]> {
        if let Some(index) = self.cached.iter().position(|(cached, _)| *cached == number) {
            return Ok(&self.cached[index].1);
        }
        let found = self.group.find(|rows| read_work::package_part(rows, self.id, number));
        let part = found
            .ok()
            .flatten()
            .ok_or_else(|| io::Error::other("a part of the package is missing"))?;
        if self.cached.len() == PARTS_CACHED {
            self.cached.pop_front();
        }
        self.cached.push_back((number, part));
        Ok(&self.cached[self.cached.len() - 1].1)
    }
}

impl Read for PackageReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.bytes {
            return Ok(0);
        }
        let offset = (self.position % PACKAGE_PART_BYTES) as usize;
        let part = self.part((self.position / PACKAGE_PART_BYTES) as u32)?;
        let read = part.get(offset..).unwrap_or_default().read(buffer)?;
        self.position += read as u64;
        Ok(read)
    }
}

impl Seek for PackageReader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(distance) => self.bytes.checked_add_signed(distance),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
        };
        self.position = position.ok_or(ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
