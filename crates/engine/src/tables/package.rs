//! Packages: files that codes are unpacked from. `B` id → row. Table `Body`: id, part → bytes.
//! Table `Index`: `H` project number, digest, id.
//!
//! Invariants: the parts below `parts` are there; a package has a timer at `until`, or revisions that have it.

use bessemer_model::limits::PACKAGE_PART_BYTES;
use bessemer_model::{Millis, PackageId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::prefixes::{index, row};
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PackageRow {
    /// Number of its project.
    pub project: u64,
    /// BLAKE3 hash of the whole, as announced.
    pub digest: [u8; 32],
    pub bytes: u64,
    pub parts: u32,
    /// Revisions that have it: of one code, or from cluster version 3 of any in the project.
    pub revisions: u32,
    /// When it goes, unless a revision has it then. An upload sets it, and a new revision clears it.
    pub until: Option<Millis>,
}

pub(crate) fn key(package: PackageId) -> Vec<u8> {
    number_key(row::PACKAGE, package.0)
}

pub(crate) fn part_key(package: PackageId, part: u32) -> Vec<u8> {
    [&package.0.to_be_bytes()[..], &part.to_be_bytes()].concat()
}

pub(crate) fn digest_prefix(project: u64, digest: &[u8; 32]) -> Vec<u8> {
    bytes_key(index::PACKAGE_DIGEST, project, digest)
}

pub(crate) fn digest_key(package: PackageId, row: &PackageRow) -> Vec<u8> {
    [&digest_prefix(row.project, &row.digest)[..], &package.0.to_be_bytes()].concat()
}

impl PackageRow {
    /// Bytes of a part, from 0; none after the last.
    pub fn part_bytes(&self, part: u32) -> u64 {
        let before = u64::from(part) * PACKAGE_PART_BYTES;
        self.bytes.saturating_sub(before).min(PACKAGE_PART_BYTES)
    }

    pub fn is_whole(&self) -> bool {
        self.part_bytes(self.parts) == 0
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(64);
        writer.u8(VERSION);
        writer.fixed(self.project);
        writer.raw(&self.digest);
        writer.var(self.bytes);
        writer.var(u64::from(self.parts));
        writer.var(u64::from(self.revisions));
        writer.option_var(self.until.map(|until| until.0));
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<PackageRow, DecodeError> {
        let mut reader = Reader::new("package row", bytes);
        reader.version(VERSION)?;
        let row = PackageRow {
            project: reader.fixed()?,
            digest: reader.array()?,
            bytes: reader.var()?,
            parts: reader.var32()?,
            revisions: reader.var32()?,
            until: reader.option_var()?.map(Millis),
        };
        reader.end()?;
        Ok(row)
    }
}
