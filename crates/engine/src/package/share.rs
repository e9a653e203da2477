//! Finds a project's package by its digest, so that equal uploads share one. From cluster version 3.
//!
//! Invariant: every package is in the index, once the walk that the upgrade starts has ended. Equal
//! packages of earlier versions stay apart, because revisions never change; uploads get the oldest.

use std::ops::ControlFlow;

use bessemer_model::{ClusterVersion, Millis, PackageId};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::Fault;
use crate::state::State;
use crate::tables::package::{self, PackageRow};
use crate::tables::timer::Timer;
use crate::tables::{end_of, number_at};

/// Packages with one digest that a lookup examines.
const CANDIDATES_MAX: usize = 8;
/// Packages that one step of the walk indexes, and the time until the next step.
const STEP_PACKAGES: usize = 100;
const PAUSE: Millis = Millis(20);

/// A package of the project with this content, complete or not, that is not being deleted.
pub(super) fn find(
    state: &State,
    project: u64,
    digest: &[u8; 32],
    bytes: u64,
) -> Result<Option<(PackageId, PackageRow)>, Fault> {
    let (prefix, mut ids) = (package::digest_prefix(project, digest), Vec::new());
    state.rows.scan(Table::Index, &prefix, &end_of(&prefix), &mut |key, _| {
        ids.push(number_at(key, prefix.len()));
        if ids.len() < CANDIDATES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    for id in ids {
        let id = PackageId(id?);
        let row = super::life::found(state, id)?;
        let stays = row.revisions > 0 || row.until.is_some_and(|due| due > state.now());
        if stays && row.bytes == bytes {
            return Ok(Some((id, row)));
        }
    }
    Ok(None)
}

pub(super) fn index(state: &mut State, id: PackageId, row: &PackageRow) {
    if state.is_at_least(ClusterVersion::V3) {
        state.rows.put(Table::Index, package::digest_key(id, row), Vec::new());
    }
}

pub(super) fn unindex(state: &mut State, id: PackageId, row: &PackageRow) {
    if state.is_at_least(ClusterVersion::V3) {
        state.rows.delete(Table::Index, package::digest_key(id, row));
    }
}

/// Indexes some packages from `from` on, and sets a timer for the rest. Returns how many, at most
/// `budget`.
pub(crate) fn index_from(
    state: &mut State,
    from: PackageId,
    budget: usize,
) -> Result<usize, Fault> {
    let (count, end) = (budget.min(STEP_PACKAGES), package::key(PackageId(u64::MAX)));
    let rows = state.rows.list(Table::Row, &package::key(from), &end, count + 1)?;
    for (key, value) in rows.iter().take(count) {
        index(state, PackageId(number_at(key, 1)?), &PackageRow::decode(value)?);
    }
    if let Some((key, _)) = rows.get(count) {
        let (due, from) = (state.now().after(PAUSE), PackageId(number_at(key, 1)?));
        state.insert_timer(&Timer::IndexPackages { due, from }, Vec::new());
    }
    Ok(rows.len().min(count))
}
