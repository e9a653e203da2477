//! Begin a package: room for a file, whose parts follow.
//!
//! Not here: whether the parts have the announced hash. Who unpacks them looks.

use bessemer_model::limits::PACKAGE_WAIT;
use bessemer_model::rejection::{Named, Quotum};
use bessemer_model::{PackageId, ProjectId, Rejection, WorkOutcome};

use crate::apply::work::check_bytes;
use crate::fault::{Fault, Refusal};
use crate::state::State;
use crate::tables::package::PackageRow;
use crate::tables::timer::Timer;

pub(crate) fn apply(
    state: &mut State,
    project: &ProjectId,
    digest: [u8; 32],
    bytes: u64,
) -> Result<WorkOutcome, Refusal> {
    let project = check(state, project, bytes)?;
    let id = change(state, project, digest, bytes)?;
    Ok(tell(id))
}

/// Gives the project's number.
fn check(state: &State, project: &ProjectId, bytes: u64) -> Result<u64, Refusal> {
    let open = state.project(project)?;
    let (project, quota) = (open.row.number, state.quota(&open));
    check_bytes(Named::Package, bytes, quota.package_bytes_max)?;
    if state.work_usage(project)?.package_bytes + bytes > quota.packages_bytes_max() {
        let (what, limit) = (Quotum::PackageBytes, quota.packages_bytes_max());
        return Err(Rejection::OverQuota { what, limit }.into());
    }
    Ok(project)
}

fn change(
    state: &mut State,
    project: u64,
    digest: [u8; 32],
    bytes: u64,
) -> Result<PackageId, Fault> {
    let id = PackageId(state.next_number()?);
    let mut usage = state.work_usage(project)?;
    usage.package_bytes += bytes;
    state.save_work_usage(project, usage);
    let due = state.now().after(PACKAGE_WAIT);
    state.insert_timer(&Timer::Package { due, package: id }, Vec::new());
    let row = PackageRow { project, digest, bytes, parts: 0, revisions: 0, until: Some(due) };
    state.save_package(id, &row);
    Ok(id)
}

fn tell(id: PackageId) -> WorkOutcome {
    WorkOutcome::PackageBegun { id }
}
