//! Reads a revision and what it is run from: its package, and its pinned image.

use bessemer_model::work::CodeSettings;
use bessemer_model::{CodeId, Millis, PackageId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::tables::code::RevisionRow;
use crate::tables::package::{self, PackageRow};
use crate::tables::{code, read};

/// A revision of a code.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RevisionView {
    /// From 1.
    pub number: u32,
    pub created_at: Millis,
    pub settings: CodeSettings,
    pub package_bytes: Option<u64>,
    pub package_digest: Option<[u8; 32]>,
}

/// What a task of this revision runs; `None` when it is not kept any more.
pub fn revision(view: &dyn KvRead, id: CodeId, number: u32) -> Result<Option<RevisionView>, Fault> {
    let row = read(view, Table::Row, &code::revision_key(id, number), RevisionRow::decode)?;
    let Some(RevisionRow { created_at, settings, .. }) = row else { return Ok(None) };
    let package = settings.program.package.map(|id| package(view, id)).transpose()?.flatten();
    let package_bytes = package.map(|package| package.bytes);
    let package_digest = package.map(|package| package.digest);
    Ok(Some(RevisionView { number, created_at, settings, package_bytes, package_digest }))
}

/// A package as it was announced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PackageView {
    pub digest: [u8; 32],
    pub bytes: u64,
    /// How many of its parts are stored, from the first.
    pub parts: u32,
}

/// The package; `None` when it is missing.
pub fn package(view: &dyn KvRead, id: PackageId) -> Result<Option<PackageView>, Fault> {
    let row = read(view, Table::Row, &package::key(id), PackageRow::decode)?;
    Ok(row.map(|PackageRow { digest, bytes, parts, .. }| PackageView { digest, bytes, parts }))
}

/// As `Job::package_digest`.
pub(crate) fn digest(view: &dyn KvRead, id: Option<PackageId>) -> Result<Option<[u8; 32]>, Fault> {
    let Some(id) = id else { return Ok(None) };
    Ok(package(view, id)?.map(|package| package.digest))
}

/// A part of a package, from 0; `None` when it is missing, or after the last.
pub fn package_part(view: &dyn KvRead, id: PackageId, part: u32) -> Result<Option<Vec<u8>>, Fault> {
    Ok(view.get(Table::Body, &package::part_key(id, part))?)
}

/// The image of a revision with its digest, once a runner has reported that.
pub fn pinned_image(view: &dyn KvRead, id: CodeId, number: u32) -> Result<Option<Box<str>>, Fault> {
    let image = view.get(Table::Row, &code::pinned_key(id, number))?;
    Ok(image.map(|image| String::from_utf8_lossy(&image).into()))
}
