//! Runners on machines without a replica: what they ask of this node's desks.
//!
//! Not here: what a runner may know (`service`), its words (crate `remote`).

use bessemer_model::limits::PACKAGE_PART_BYTES;
use bessemer_model::{PackageId, RunnerId, TaskId};
use bessemer_remote::shapes::{self, Unreadable};
use bessemer_service::{OpenPackage, RunnerDesk, RunnerStart, Service};
use bessemer_wire::v1::{
    GetGroupsRequest, GetGroupsResponse, GetJobRequest, GetJobResponse, RunnerHeldRequest,
    RunnerHeldResponse, RunnerJoinRequest, RunnerJoinResponse, RunnerPackagePart,
    RunnerPackageRequest, RunnerReportRequest, RunnerReportResponse, RunnerStart as Start,
};
use futures_util::future::{Either, select};
use futures_util::stream::unfold;
use tonic::Status;

use super::ending::ending;
use super::entered::Entered;
use super::services::Call;
use super::status::status;
use super::work::Frames;
use crate::listen::Closing;
use crate::respond::{Refusal, log};

/// Of one request: the largest part of a log, and words about a hundred attempts.
pub(super) const REQUEST_BYTES_MAX: usize = 1 << 20;

fn unreadable(why: Unreadable) -> Refusal {
    Refusal::Bad(why.to_string())
}

/// The desk of the group that `start` names.
fn desk(service: &Service, entered: &Entered, start: Option<Start>) -> Result<RunnerDesk, Refusal> {
    let Start { group, runner, boot } = start.ok_or(Unreadable("start")).map_err(unreadable)?;
    let start = RunnerStart { runner: RunnerId::new(runner), boot };
    let desk = service.desk(&entered.caller, group as usize, start)?;
    desk.ok_or_else(|| Refusal::Bad(format!("There is no group {group}")))
}

pub(super) async fn groups(call: Call<GetGroupsRequest>) -> Result<GetGroupsResponse, Refusal> {
    Ok(GetGroupsResponse { groups: call.service.group_count() as u32 })
}

pub(super) async fn join(call: Call<RunnerJoinRequest>) -> Result<RunnerJoinResponse, Refusal> {
    let Call { service, entered, body } = call;
    let desk = desk(&service, &entered, body.start.clone())?;
    let again = body.again;
    let offer = shapes::offer(desk.runner().clone(), body).map_err(unreadable)?;
    let grant = desk.join(offer, again).await?;
    Ok(RunnerJoinResponse { incarnation: grant.incarnation, lease_ms: grant.lease.0 })
}

pub(super) async fn job(call: Call<GetJobRequest>) -> Result<GetJobResponse, Refusal> {
    let Call { service, entered, body } = call;
    let found = desk(&service, &entered, body.start)?.job(TaskId(body.task)).await?;
    Ok(GetJobResponse { job: found.map(shapes::job_of) })
}

pub(super) async fn report(
    call: Call<RunnerReportRequest>,
) -> Result<RunnerReportResponse, Refusal> {
    let Call { service, entered, body } = call;
    let desk = desk(&service, &entered, body.start)?;
    let reports = shapes::reports(desk.runner(), body.reports).map_err(unreadable)?;
    Ok(RunnerReportResponse { accepted: desk.report(reports).await? })
}

/// What a runner has, until the stream must end.
pub(super) async fn held(
    call: Call<RunnerHeldRequest>,
    closing: Closing,
) -> Result<Frames<RunnerHeldResponse>, Refusal> {
    let Call { service, entered, body } = call;
    // What was asked is read, and the answer lasts as long as the runner.
    entered.bytes.free(usize::MAX);
    let held = desk(&service, &entered, body.start)?.held().await?;
    let ending = ending(service, closing, entered);
    Ok(Box::pin(unfold(Some((held, ending)), |state| async move {
        let (mut held, ending) = state?;
        let (tasks, ending) = match select(Box::pin(held.next()), ending).await {
            Either::Left((tasks, ending)) => (tasks?, ending),
            Either::Right((refusal, _)) => {
                log("runner_held", &refusal);
                return Some((Err(status(&refusal)), None));
            }
        };
        Some((Ok(shapes::list_of(tasks)), Some((held, ending))))
    })))
}

/// A package from the part on that the runner has not got.
pub(super) async fn package(
    call: Call<RunnerPackageRequest>,
) -> Result<Frames<RunnerPackagePart>, Refusal> {
    let Call { service, entered, body } = call;
    let desk = desk(&service, &entered, body.start)?;
    let package = desk.package(PackageId(body.package)).await?;
    let parts = package.bytes.div_ceil(PACKAGE_PART_BYTES) as u32;
    Ok(Box::pin(unfold((package, body.skip), move |(package, part)| async move {
        (part < parts).then(|| (self::part(&package, part), (package, part + 1)))
    })))
}

fn part(package: &OpenPackage, part: u32) -> Result<RunnerPackagePart, Status> {
    let data = package.part(part).map_err(|error| status(&error.into()))?.into();
    Ok(RunnerPackagePart { data, bytes: package.bytes, digest: package.digest.to_vec().into() })
}
