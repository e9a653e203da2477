//! Runners on machines without a replica: what they ask of this node's desks.
//!
//! Not here: what a runner may know (`service`), its words (crate `remote`).

use std::collections::BTreeSet;
use std::sync::Arc;

use bessemer_model::limits::{LOG_PART_BYTES_MAX, PACKAGE_PART_BYTES};
use bessemer_model::work::batch::BATCH_RESPONSE_BYTES_MAX;
use bessemer_model::work::worker_version::{VersionId, WorkerVersion};
use bessemer_model::{ClusterVersion, CodeName, PackageId, Rejection, RunnerId, TaskId};
use bessemer_remote::shapes::{self, Unreadable};
use bessemer_remote::warm;
use bessemer_service::{
    HeldTasks, OpenPackage, RunnerDesk, RunnerStart, Service, WorkerFunctions, WorkerJoin,
};
use bessemer_wire_core::Message;
use bessemer_wire_core::v1::{
    GetGroupsRequest, GetGroupsResponse, GetJobRequest, GetJobResponse, GetWarmPlanRequest,
    RunnerHeldRequest, RunnerHeldResponse, RunnerJoinRequest, RunnerJoinResponse,
    RunnerPackagePart, RunnerPackageRequest, RunnerReportRequest, RunnerReportResponse,
    RunnerStart as Start,
};
use futures_util::future::{Either, select};
use futures_util::stream::unfold;
use tonic::Status;

use super::ending::ending;
use super::entered::Entered;
use super::serve::{Frames, StreamHandler};
use super::status::status;
use super::successor;
use crate::handlers::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::{Refusal, log};

/// Of one request. The largest has one part of an attempt's log and the response to a batch; a runner merges only
/// smaller reports.
pub(super) const REQUEST_BYTES_MAX: usize = 5 << 20;
const _: () =
    assert!(LOG_PART_BYTES_MAX + BATCH_RESPONSE_BYTES_MAX + (64 << 10) <= REQUEST_BYTES_MAX);

fn unreadable(why: Unreadable) -> Refusal {
    Refusal::Bad(why.to_string())
}

/// The desk of the group that `start` names.
fn desk(cx: &Context, start: Option<Start>) -> Result<RunnerDesk, Refusal> {
    let Start { group, runner, boot } = start.ok_or(Unreadable("start")).map_err(unreadable)?;
    let start = RunnerStart { runner: RunnerId::new(runner), boot };
    let desk = cx.service.desk(&cx.caller, group as usize, start)?;
    desk.ok_or_else(|| Refusal::Bad(format!("Group {group} does not exist")))
}

impl Handler for GetGroupsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let worker = cx.service.worker_group(&cx.caller)?;
        let worker_group = worker.map(|(group, _)| group as u32);
        let worker_has_egress = worker.is_some_and(|(_, has_egress)| has_egress);
        let leads_worker_group = worker_group.is_some_and(|it| cx.service.leads_group(it as usize));
        let groups = cx.service.group_count() as u32;
        let unhealthy = cx.service.statuses().any(|status| !status.health.is_healthy());
        Ok(GetGroupsResponse {
            groups,
            worker_group,
            leads_worker_group,
            unhealthy,
            worker_has_egress,
        })
    }
}

/// An older runner would ignore settings of its tasks, such as their secrets or their grace.
fn check_release(join: &RunnerJoinRequest) -> Result<(), Rejection> {
    let release = join.capabilities.as_ref().map(|known| known.program_version.as_str());
    if release.and_then(ClusterVersion::of_release).is_some_and(ClusterVersion::is_served) {
        return Ok(());
    }
    Err(Rejection::setting(format!(
        "This cluster needs runners and workers of release 0.{}.0 or later. Upgrade the bessemer \
         program on this machine",
        ClusterVersion::OLDEST_SERVED
    )))
}

impl Handler for RunnerJoinRequest {
    async fn handle(mut self, cx: &Context) -> Handled<Self> {
        let desk = desk(cx, self.start.clone())?;
        // A runner without slots is stopping, and gets no task.
        if self.slots > 0 {
            check_release(&self)?;
        }
        let (again, functions) = (self.again, self.functions.take());
        let configured = std::mem::take(&mut self.configured_addresses);
        let used = std::mem::take(&mut self.used_address);
        let joined = |grant| {
            cx.service.record_runner_addresses(&cx.caller, desk.runner(), configured, used);
            let member_addresses = cx.service.member_addresses();
            RunnerJoinResponse { member_addresses, ..shapes::grant_of(grant) }
        };
        let offer = shapes::offer(desk.runner().clone(), self).map_err(unreadable)?;
        let Some(functions) = functions else {
            return Ok(joined(desk.join(offer, again).await?));
        };
        let names = functions.names.into_iter().map(CodeName::new).collect();
        let batch_names = functions.batch_names.into_iter().map(CodeName::new).collect();
        let id = (!functions.version.is_empty())
            .then(|| VersionId::new(&functions.application, &functions.version));
        let (git_commit, registration) =
            (functions.git_commit.into(), functions.registration.into());
        let version = id.transpose()?.map(|id| WorkerVersion { id, git_commit, registration });
        let (digest, is_starting) = (functions.digest.to_vec(), functions.starting);
        let functions = WorkerFunctions { digest, names, batch_names, version, is_starting };
        Ok(match desk.join_worker(offer, again, functions).await? {
            WorkerJoin::NeedsFunctions => {
                RunnerJoinResponse { needs_functions: true, ..Default::default() }
            }
            WorkerJoin::Joined { grant, uncovered, is_paused } => RunnerJoinResponse {
                version_paused: is_paused,
                uncovered_functions: uncovered.iter().map(ToString::to_string).collect(),
                ..joined(grant)
            },
        })
    }
}

impl Handler for GetJobRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let found = desk(cx, self.start)?.job(TaskId(self.task), self.attempt).await?;
        Ok(GetJobResponse { job: found.map(shapes::job_of) })
    }
}

impl Handler for GetWarmPlanRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let versions = self.versions.into_iter().map(warm::version).collect();
        Ok(warm::plan_of(desk(cx, self.start)?.warm_plan(versions).await?))
    }
}

impl Handler for RunnerReportRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let desk = desk(cx, self.start)?;
        let mut reports = shapes::reports(desk.runner(), self.reports).map_err(unreadable)?;
        if desk.runner().as_worker().is_some() {
            for report in &mut reports {
                successor::unwrap(&cx.service, report).await?;
            }
        }
        Ok(RunnerReportResponse { accepted: desk.report(reports).await? })
    }
}

/// Of the jobs in one list. A list must arrive quickly also over a slow link.
const LIST_JOBS_BYTES_MAX: usize = 128 << 10;

struct Lists {
    held: HeldTasks,
    service: Arc<Service>,
    /// The members' addresses that the runner knows.
    members: Vec<String>,
    with_jobs: bool,
    /// The attempts that the runner knows. The first list has no jobs: after a reconnect, its
    /// attempts are running already.
    listed: Option<BTreeSet<(u64, TaskId, u32)>>,
}

impl Lists {
    async fn next(&mut self) -> Option<RunnerHeldResponse> {
        let tasks = self.held.next().await?;
        let (mut jobs, mut bytes) = (Vec::new(), 0);
        if self.with_jobs
            && let Some(listed) = &self.listed
        {
            for held in &tasks {
                if listed.contains(&held.key()) {
                    continue;
                }
                let Some(job) = self.held.job(held).await.map(shapes::job_of) else { continue };
                bytes += job.encoded_len();
                if bytes > LIST_JOBS_BYTES_MAX {
                    break;
                }
                jobs.push(job);
            }
        }
        let (partial, listed) = (self.held.is_partial(), self.listed.get_or_insert_default());
        if !partial {
            listed.clear();
        }
        listed.extend(tasks.iter().map(|it| it.key()));
        let members = (!partial).then(|| self.service.member_addresses());
        let member_addresses =
            members.filter(|members| *members != self.members).unwrap_or_default();
        if !member_addresses.is_empty() {
            self.members.clone_from(&member_addresses);
        }
        Some(RunnerHeldResponse { jobs, partial, member_addresses, ..shapes::list_of(tasks) })
    }
}

/// What a runner has, until the stream must end.
impl StreamHandler for RunnerHeldRequest {
    async fn open(
        self,
        cx: Context,
        entered: Arc<Entered>,
    ) -> Result<Frames<RunnerHeldResponse>, Refusal> {
        let held = desk(&cx, self.start)?.held(self.allow_partial).await?;
        let (service, members) = (cx.service.clone(), Vec::new());
        let held = Lists { held, service, members, with_jobs: self.with_jobs, listed: None };
        let ending = ending(entered);
        Ok(Box::pin(unfold(Some((held, ending)), |state| async move {
            let (mut held, ending) = state?;
            let (tasks, ending) = match select(Box::pin(held.next()), ending).await {
                Either::Left((tasks, ending)) => (tasks?, ending),
                Either::Right((refusal, _)) => {
                    log("runner_held", &refusal);
                    return Some((Err(status(&refusal)), None));
                }
            };
            Some((Ok(tasks), Some((held, ending))))
        })))
    }
}

/// A package from the part on that the runner has not got.
impl StreamHandler for RunnerPackageRequest {
    async fn open(
        self,
        cx: Context,
        _: Arc<Entered>,
    ) -> Result<Frames<RunnerPackagePart>, Refusal> {
        let package = desk(&cx, self.start)?.package(PackageId(self.package)).await?;
        let parts = package.bytes.div_ceil(PACKAGE_PART_BYTES) as u32;
        Ok(Box::pin(unfold((package, self.skip), move |(package, part)| async move {
            (part < parts).then(|| (self::part(&package, part), (package, part + 1)))
        })))
    }
}

fn part(package: &OpenPackage, part: u32) -> Result<RunnerPackagePart, Status> {
    let data = package.part(part).map_err(|error| status(&error.into()))?.into();
    Ok(RunnerPackagePart { data, bytes: package.bytes, digest: package.digest.to_vec().into() })
}
