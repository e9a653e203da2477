//! A package belongs to revisions of one project, and goes with the last; one that nobody takes goes by itself.
//!
//! Invariant: what is removed at once is bounded, however large the package is.

use bessemer_model::{ClusterVersion, Millis, PackageId, Rejection};
use bessemer_seam::kv::{KvRead, Table};

use crate::fault::{Fault, Refusal};
use crate::package::share;
use crate::state::State;
use crate::tables::package::{self, PackageRow};
use crate::tables::timer::Timer;
use crate::tables::usage;

/// Refuses a package that is not whole; before cluster version 3, also one that a revision has.
pub(crate) fn check_free(state: &State, project: u64, package: PackageId) -> Result<(), Refusal> {
    let row = state.find_package(package)?;
    let may_share = state.is_at_least(ClusterVersion::V3);
    let is_free = |row: PackageRow| {
        row.project == project && row.is_whole() && (may_share || row.until.is_some())
    };
    if row.is_some_and(is_free) {
        return Ok(());
    }
    Err(Rejection::PackageMissing { package }.into())
}

/// A revision takes a package: a free one, or that of another revision.
pub(crate) fn take(state: &mut State, package: PackageId) -> Result<(), Fault> {
    let mut row = found(state, package)?;
    if let Some(due) = row.until.take() {
        state.remove_timer(&Timer::Package { due, package });
    }
    row.revisions += 1;
    state.save_package(package, &row);
    Ok(())
}

/// A revision that had it is gone.
pub(crate) fn let_go(state: &mut State, package: PackageId) -> Result<(), Fault> {
    let mut row = found(state, package)?;
    row.revisions = row.revisions.checked_sub(1).expect("a revision had the package");
    if row.revisions > 0 || row.until.is_some() {
        state.save_package(package, &row);
        return Ok(());
    }
    let due = state.now().after(Millis(1));
    row.until = Some(due);
    state.insert_timer(&Timer::Package { due, package }, Vec::new());
    state.save_package(package, &row);
    Ok(())
}

/// Removes up to `budget` rows of a package whose time is over. Returns how many.
pub(crate) fn remove(
    state: &mut State,
    timer: &Timer,
    package: PackageId,
    budget: usize,
) -> Result<usize, Fault> {
    let mut row = found(state, package)?;
    if row.revisions > 0 {
        // An equal upload created no revision.
        state.remove_timer(timer);
        state.save_package(package, &PackageRow { until: None, ..row });
        return Ok(1);
    }
    let parts = (row.parts as usize).min(budget - 1);
    for _ in 0..parts {
        row.parts -= 1;
        state.rows.delete_once(Table::Body, package::part_key(package, row.parts));
    }
    if row.parts > 0 {
        state.save_package(package, &row);
        return Ok(parts + 1);
    }
    state.remove_timer(timer);
    state.rows.delete(Table::Row, package::key(package));
    share::unindex(state, package, &row);
    // Nobody counts for a project that was swept.
    if state.rows.show(Table::Row, &usage::key(row.project), &mut |_| ())? {
        let mut usage = state.work_usage(row.project)?;
        usage.package_bytes -= row.bytes;
        state.save_work_usage(row.project, usage);
    }
    Ok(parts + 1)
}

pub(super) fn found(state: &State, package: PackageId) -> Result<PackageRow, Fault> {
    let row = state.find_package(package)?;
    row.ok_or_else(|| Fault::corrupt("a package is missing", package::key(package)))
}
