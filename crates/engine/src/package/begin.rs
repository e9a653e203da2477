//! Begin a package: room for a file, whose parts follow. An equal package of the project is
//! reused instead, even an incomplete one, so concurrent uploads fill the same package.
//!
//! Not here: whether the parts have the announced hash. Who unpacks them looks.

use bessemer_model::limits::PACKAGE_WAIT;
use bessemer_model::rejection::{Named, Quotum};
use bessemer_model::{PackageId, ProjectId, Rejection, WorkOutcome};

use crate::apply::work::check_bytes;
use crate::fault::{Fault, Refusal};
use crate::package::{reclaim, share};
use crate::state::State;
use crate::tables::package::PackageRow;
use crate::tables::timer::Timer;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    digest: [u8; 32],
    bytes: u64,
) -> Result<WorkOutcome, Refusal> {
    let target = check(state, project, &digest, bytes)?;
    let id = change(state, target, digest, bytes)?;
    Ok(tell(id))
}

enum Target {
    Equal(PackageId, PackageRow),
    New { project: u64, unused: Vec<reclaim::Unused> },
}

fn check(
    state: &State,
    project: &ProjectId,
    digest: &[u8; 32],
    bytes: u64,
) -> Result<Target, Refusal> {
    let open = state.project(project)?;
    let (project, quota) = (open.row.number, state.quota(&open));
    check_bytes(Named::Package, bytes, quota.package_bytes_max)?;
    if let Some((id, row)) = share::find(state, project, digest, bytes)? {
        return Ok(Target::Equal(id, row));
    }
    let (what, limit) = (Quotum::PackageBytes, quota.packages_bytes_max());
    let unused = match (state.work_usage(project)?.package_bytes + bytes).saturating_sub(limit) {
        0 => Vec::new(),
        excess => {
            reclaim::choose(state, project, excess)?.ok_or(Rejection::OverQuota { what, limit })?
        }
    };
    Ok(Target::New { project, unused })
}

fn change(
    state: &mut State,
    target: Target,
    digest: [u8; 32],
    bytes: u64,
) -> Result<PackageId, Fault> {
    let (id, mut row) = match target {
        Target::Equal(id, row) => (id, row),
        Target::New { project, unused } => {
            reclaim::delete(state, unused)?;
            let id = PackageId(state.next_number()?);
            let mut usage = state.work_usage(project)?;
            usage.package_bytes += bytes;
            state.save_work_usage(project, usage);
            let row = PackageRow { project, digest, bytes, parts: 0, revisions: 0, until: None };
            share::index(state, id, &row);
            (id, row)
        }
    };
    // An equal package waits for this upload too, even if it loses its last revision meanwhile.
    let due = state.now().after(PACKAGE_WAIT);
    if let Some(due) = row.until.replace(due) {
        state.remove_timer(&Timer::Package { due, package: id });
    }
    state.insert_timer(&Timer::Package { due, package: id }, Vec::new());
    state.save_package(id, &row);
    Ok(id)
}

fn tell(id: PackageId) -> WorkOutcome {
    WorkOutcome::PackageBegun { id }
}
