//! What each call runs, service by service, as the table of routes of `/v1`.
//!
//! Not here: what the calls do.

use std::sync::Arc;

use bessemer_service::{Caller, Service};
use bessemer_wire::v1::cluster_service_server::ClusterService;
use bessemer_wire::v1::code_service_server::CodeService;
use bessemer_wire::v1::pool_service_server::PoolService;
use bessemer_wire::v1::project_service_server::ProjectService;
use bessemer_wire::v1::queue_service_server::QueueService;
use bessemer_wire::v1::runner_service_server::RunnerService;
use bessemer_wire::v1::schedule_service_server::ScheduleService;
use bessemer_wire::v1::stream_service_server::StreamService;
use bessemer_wire::v1::task_service_server::TaskService;
use bessemer_wire::v1::token_service_server::TokenService;
use bessemer_wire::v1::*;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

use super::consume::Consuming;
use super::entered::{Entered, by};
use super::keep_alive::KeptAlive;
use super::produce::Producing;
use super::status::status;
use super::work::{self, Frames};
use super::{
    cluster, logins, messages, pages, projects, queues, runners, tokens, transactions, upload,
};
use crate::limits::BodyReader;
use crate::listen::Closing;
use crate::respond::{Refusal, log};
use crate::work::{codes, pools, revisions, schedules, tasks};

/// Marks an answer that was read without asking the leader, on the client's request.
const STALE: &str = "bessemer-stale";

/// All services of the protocol.
pub(super) struct Services {
    pub service: Arc<Service>,
    pub closing: Closing,
    pub bodies: Arc<BodyReader>,
}

/// A unary call with its request.
pub(super) struct Call<T> {
    pub service: Arc<Service>,
    pub entered: Arc<Entered>,
    pub body: T,
}

impl<T> Call<T> {
    pub fn caller(&self) -> &Caller {
        &self.entered.caller
    }
}

fn entered<T>(request: &Request<T>) -> Arc<Entered> {
    let found = request.extensions().get::<Arc<Entered>>();
    found.expect("the door lets nobody in without").clone()
}

impl Services {
    /// Runs a unary call within its deadline.
    async fn unary<T, R, F>(
        &self,
        request: Request<T>,
        run: impl FnOnce(Call<T>) -> F,
    ) -> Result<Response<R>, Status>
    where
        F: Future<Output = Result<R, Refusal>>,
    {
        let entered = entered(&request);
        let (service, body) = (self.service.clone(), request.into_inner());
        let running = run(Call { service, entered: entered.clone(), body });
        match by(entered.deadline, running).await.unwrap_or_else(|| Err(entered.deadline_over())) {
            Ok(answer) => {
                let mut response = Response::new(answer);
                if entered.is_stale() {
                    let stale = MetadataValue::from_static("true");
                    response.metadata_mut().insert(STALE, stale);
                }
                Ok(response)
            }
            Err(refusal) => {
                log(entered.rpc.verb, &refusal);
                Err(status(&refusal))
            }
        }
    }
}

/// Implements a service by its table: method, request, answer, what it runs.
macro_rules! serve {
    ($service:ident: $($method:ident($request:ty) -> $answer:ty = $run:path;)+) => {
        #[tonic::async_trait]
        impl $service for Services {
            $(async fn $method(
                &self,
                request: Request<$request>,
            ) -> Result<Response<$answer>, Status> {
                self.unary(request, $run).await
            })+
        }
    };
}

serve! { QueueService:
    list_queues(ListQueuesRequest) -> ListQueuesResponse = queues::list;
    put_queue(PutQueueRequest) -> Queue = queues::put;
    get_queue(GetQueueRequest) -> Queue = queues::get;
    delete_queue(DeleteQueueRequest) -> DeleteQueueResponse = queues::remove;
    post_messages(PostMessagesRequest) -> PostMessagesResponse = messages::post;
    peek_messages(PeekMessagesRequest) -> Messages = messages::peek;
    get_message(GetMessageRequest) -> Message = messages::get;
    reserve_messages(ReserveMessagesRequest) -> Messages = messages::reserve;
    ack_messages(AckMessagesRequest) -> AckMessagesResponse = messages::ack;
    touch_message(TouchMessageRequest) -> TouchMessageResponse = messages::touch;
    extend_message(ExtendMessageRequest) -> ExtendMessageResponse = messages::extend;
    release_message(ReleaseMessageRequest) -> ReleaseMessageResponse = messages::release;
    clear_queue(ClearQueueRequest) -> ClearQueueResponse = messages::clear;
    transact(TransactRequest) -> TransactResponse = transactions::transact;
}

serve! { ProjectService:
    create_project(CreateProjectRequest) -> Project = projects::create;
    list_projects(ListProjectsRequest) -> ListProjectsResponse = projects::list;
    get_project(GetProjectRequest) -> Project = projects::get;
    update_project(UpdateProjectRequest) -> Project = projects::update;
    set_share(SetShareRequest) -> SetShareResponse = projects::set_share;
    put_login(PutLoginRequest) -> PutLoginResponse = logins::put;
    list_logins(ListLoginsRequest) -> ListLoginsResponse = logins::list;
    delete_login(DeleteLoginRequest) -> DeleteLoginResponse = logins::remove;
    delete_project(DeleteProjectRequest) -> DeleteProjectResponse = projects::remove;
}

serve! { TokenService:
    create_token(CreateTokenRequest) -> Token = tokens::create;
    list_tokens(ListTokensRequest) -> ListTokensResponse = tokens::list;
    revoke_token(RevokeTokenRequest) -> RevokeTokenResponse = tokens::revoke;
}

serve! { ClusterService:
    get_status(GetStatusRequest) -> ClusterStatus = cluster::status;
    join(JoinRequest) -> ChangeResponse = cluster::join;
    leave(LeaveRequest) -> ChangeResponse = cluster::leave;
    replace(ReplaceRequest) -> ChangeResponse = cluster::replace;
    transfer(TransferRequest) -> ChangeResponse = cluster::transfer;
    upgrade(UpgradeRequest) -> UpgradeResponse = cluster::upgrade;
    get_settings(GetSettingsRequest) -> ClusterSettings = cluster::settings;
    update_settings(UpdateSettingsRequest) -> ClusterSettings = cluster::update_settings;
    rewind_clock(RewindClockRequest) -> RewindClockResponse = cluster::rewind_clock;
}

/// The same for use cases of `crate::work`, and behind them calls that are answered in many frames. An
/// answer may be old on request where a field is named.
macro_rules! serve_work {
    (
        $service:ident:
        $($method:ident($request:ty) -> $answer:ty = $run:path $([$stale:ident])?;)+
        $({ $($more:tt)* })?
    ) => {
        #[tonic::async_trait]
        impl $service for Services {
            $(async fn $method(
                &self,
                request: Request<$request>,
            ) -> Result<Response<$answer>, Status> {
                let run = |call: Call<$request>| async move {
                    let Call { service, entered, body } = call;
                    // Who looks may be told to wait: what it asked is read.
                    $(entered.freshness(body.$stale); entered.bytes.free(usize::MAX);)?
                    $run(&service, &entered.caller, body).await
                };
                self.unary(request, run).await
            })+
            $($($more)*)?
        }
    };
}

serve_work! { CodeService:
    list_codes(ListCodesRequest) -> ListCodesResponse = pages::codes [stale];
    rollback_code(RollbackCodeRequest) -> RollbackCodeResponse = revisions::rollback;
    get_code(GetCodeRequest) -> Code = codes::get [stale];
    delete_code(DeleteCodeRequest) -> DeleteCodeResponse = codes::remove;
    list_revisions(ListRevisionsRequest) -> ListRevisionsResponse = pages::revisions [stale];
    pause_code(PauseCodeRequest) -> PauseCodeResponse = codes::pause;
    resume_code(ResumeCodeRequest) -> ResumeCodeResponse = codes::resume;
    cancel_tasks(CancelTasksRequest) -> CancelTasksResponse = codes::cancel_tasks;
    {
        type GetPackageStream = Frames<PackagePart>;

        async fn put_code(
            &self,
            request: Request<PutCodeRequest>,
        ) -> Result<Response<PutCodeResponse>, Status> {
            self.unary(request, |call| upload::put(call, self.bodies.clone())).await
        }

        async fn get_package(
            &self,
            request: Request<GetPackageRequest>,
        ) -> Result<Response<Frames<PackagePart>>, Status> {
            let (service, entered) = (self.service.clone(), entered(&request));
            Ok(Response::new(work::package(service, entered, request.into_inner()).await?))
        }
    }
}

serve_work! { TaskService:
    submit_tasks(SubmitTasksRequest) -> SubmitTasksResponse = tasks::submit;
    list_tasks(ListTasksRequest) -> ListTasksResponse = tasks::list [stale];
    get_task(GetTaskRequest) -> Task = tasks::get [stale];
    explain_task(ExplainTaskRequest) -> Explanation = tasks::explain [stale];
    cancel_task(CancelTaskRequest) -> CancelTaskResponse = tasks::cancel;
    retry_task(RetryTaskRequest) -> RetryTaskResponse = tasks::retry;
    set_progress(SetProgressRequest) -> SetProgressResponse = tasks::progress;
    {
        type FollowLogStream = Frames<LogPiece>;

        async fn follow_log(
            &self,
            request: Request<FollowLogRequest>,
        ) -> Result<Response<Frames<LogPiece>>, Status> {
            let (service, entered) = (self.service.clone(), entered(&request));
            Ok(Response::new(work::follow(service, entered, request.into_inner())))
        }
    }
}

serve_work! { ScheduleService:
    create_schedules(CreateSchedulesRequest) -> CreateSchedulesResponse = schedules::create;
    list_schedules(ListSchedulesRequest) -> ListSchedulesResponse = pages::schedules [stale];
    get_schedule(GetScheduleRequest) -> Schedule = schedules::get [stale];
    update_schedule(UpdateScheduleRequest) -> UpdateScheduleResponse = schedules::update;
    cancel_schedule(CancelScheduleRequest) -> CancelScheduleResponse = schedules::cancel;
    patch_schedule(PatchScheduleRequest) -> UpdateScheduleResponse = schedules::patch;
    pause_schedule(PauseScheduleRequest) -> PauseScheduleResponse = schedules::pause;
    resume_schedule(ResumeScheduleRequest) -> ResumeScheduleResponse = schedules::resume;
    run_schedule(RunScheduleRequest) -> RunScheduleResponse = schedules::run;
    preview_schedule(PreviewScheduleRequest) -> SchedulePreview = schedules::preview [stale];
    preview_timetable(PreviewTimetableRequest) -> SchedulePreview = schedules::preview_timetable;
}

serve_work! { PoolService:
    list_pools(ListPoolsRequest) -> ListPoolsResponse = pages::pools [stale];
    put_pool(PutPoolRequest) -> PutPoolResponse = pools::put;
    delete_pool(DeletePoolRequest) -> DeletePoolResponse = pools::remove;
    get_pool_token(GetPoolTokenRequest) -> PoolToken = pools::token;
}

#[tonic::async_trait]
impl StreamService for Services {
    type ProduceStream = KeptAlive<Producing>;
    type ConsumeStream = KeptAlive<Consuming>;

    async fn upload_code(
        &self,
        request: Request<Streaming<UploadCodeRequest>>,
    ) -> Result<Response<PutCodeResponse>, Status> {
        self.unary(request, |call| upload::upload(call, self.bodies.clone())).await
    }

    async fn produce(
        &self,
        request: Request<Streaming<ProduceRequest>>,
    ) -> Result<Response<Self::ProduceStream>, Status> {
        let (service, closing) = (self.service.clone(), self.closing.clone());
        let entered = entered(&request);
        let stream = Producing::new(service, closing, entered, request.into_inner());
        Ok(Response::new(KeptAlive::new(stream)))
    }

    async fn consume(
        &self,
        request: Request<Streaming<ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        let (service, closing) = (self.service.clone(), self.closing.clone());
        let entered = entered(&request);
        let stream = Consuming::new(service, closing, entered, request.into_inner());
        Ok(Response::new(KeptAlive::new(stream)))
    }
}

#[tonic::async_trait]
impl RunnerService for Services {
    type HeldStream = Frames<RunnerHeldResponse>;
    type GetPackageStream = Frames<RunnerPackagePart>;

    async fn get_groups(
        &self,
        request: Request<GetGroupsRequest>,
    ) -> Result<Response<GetGroupsResponse>, Status> {
        self.unary(request, runners::groups).await
    }

    async fn join(
        &self,
        request: Request<RunnerJoinRequest>,
    ) -> Result<Response<RunnerJoinResponse>, Status> {
        self.unary(request, runners::join).await
    }

    async fn held(
        &self,
        request: Request<RunnerHeldRequest>,
    ) -> Result<Response<Self::HeldStream>, Status> {
        let closing = self.closing.clone();
        self.unary(request, |call| runners::held(call, closing)).await
    }

    async fn get_job(
        &self,
        request: Request<GetJobRequest>,
    ) -> Result<Response<GetJobResponse>, Status> {
        self.unary(request, runners::job).await
    }

    async fn get_package(
        &self,
        request: Request<RunnerPackageRequest>,
    ) -> Result<Response<Self::GetPackageStream>, Status> {
        self.unary(request, runners::package).await
    }

    async fn report(
        &self,
        request: Request<RunnerReportRequest>,
    ) -> Result<Response<RunnerReportResponse>, Status> {
        self.unary(request, runners::report).await
    }
}
