//! Every route of `/2`, and what it runs. Source: ironworker-v2.md sections 2 to 6.
//!
//! Each route has the permissions and the admission class of its native counterpart.

use std::sync::Arc;

use axum::Router;
use axum::routing::{any, get, post};
use bessemer_wire::operation::{Action, Operation, Spec};
use bessemer_wire::v1::*;

use super::{clusters, codes, credentials, projects, schedules, tasks};
use crate::call::{Call, Door};
use crate::iron::auth;
use crate::pipeline::Pipeline;
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal};

const CLUSTERS: &str = "This operation is not supported. Clusters are pools of your own runners, \
                        which you start and stop yourself and which every project may use";

/// These show only an id and a name, which Iron's CLI and Bessemer's need before other commands.
const LIST_PROJECTS: Spec =
    Spec { action: Action::Identify, ..ListPoolsRequest::SPEC.named("list_projects") };
const GET_PROJECT: Spec = Spec { action: Action::Identify, ..GetProjectRequest::SPEC };

/// The door `/2`.
pub(crate) fn router(pipeline: Arc<Pipeline>) -> Router {
    let door =
        Door { kind: DoorKind::IronWorker, pipeline, bearer: auth::bearer, webhook_token: None };
    Router::new()
        .route("/2/projects", get(door.on(LIST_PROJECTS, projects::list)))
        .route("/2/projects/{project}", get(door.on(GET_PROJECT, projects::get)))
        .route(
            "/2/projects/{project}/credentials",
            post(door.on(PutLoginRequest::SPEC, credentials::put)),
        )
        .merge(of_codes(&door))
        .merge(of_tasks(&door))
        .merge(of_schedules(&door))
        .merge(of_clusters(&door))
        .method_not_allowed_fallback(door.refusing("none", || Refusal::WrongVerb))
        .fallback(door.refusing("none", || Refusal::NoRoute))
}

fn of_codes(door: &Door) -> Router {
    let at = |rest: &str| format!("/2/projects/{{project}}/codes{rest}");
    Router::new()
        .route(
            &at(""),
            post(door.on_upload(PutCodeRequest::SPEC.named("upload_code"), codes::upload))
                .get(door.on(ListCodesRequest::SPEC, codes::list)),
        )
        .route(
            &at("/{code_id}"),
            get(door.on(GetCodeRequest::SPEC, codes::get))
                .delete(door.on(DeleteCodeRequest::SPEC, codes::remove)),
        )
        .route(&at("/{code_id}/download"), get(door.on(GetPackageRequest::SPEC, codes::download)))
        .route(
            &at("/{code_id}/revisions"),
            get(door.on(ListRevisionsRequest::SPEC, codes::revisions)),
        )
        .route(
            &at("/{code_id}/stats"),
            get(door.on(GetCodeRequest::SPEC.named("code_stats"), codes::stats)),
        )
        .route(
            &at("/{code_id}/pause_task_queue"),
            post(door.on(PauseCodeRequest::SPEC, codes::pause)),
        )
        .route(
            &at("/{code_id}/resume_task_queue"),
            post(door.on(ResumeCodeRequest::SPEC, codes::resume)),
        )
        .route(
            &at("/{code_id}/cancel_all"),
            post(door.on(CancelTasksRequest::SPEC, codes::cancel_all)),
        )
}

fn of_tasks(door: &Door) -> Router {
    let at = |rest: &str| format!("/2/projects/{{project}}/tasks{rest}");
    let hooks = Door { webhook_token: Some("oauth"), ..door.clone() };
    Router::new()
        .route(
            &at(""),
            post(door.on(SubmitTasksRequest::SPEC, tasks::submit))
                .get(door.on(ListTasksRequest::SPEC, tasks::list)),
        )
        .route(
            &at("/webhook"),
            post(hooks.on(SubmitTasksRequest::SPEC.named("task_webhook"), tasks::webhook)),
        )
        .route(&at("/{task}"), get(door.on(GetTaskRequest::SPEC, tasks::get)))
        .route(&at("/{task}/log"), get(door.on(FollowLogRequest::SPEC, tasks::log)))
        .route(&at("/{task}/outlog"), get(door.on(FollowLogRequest::SPEC, tasks::log)))
        .route(&at("/{task}/cancel"), post(door.on(CancelTaskRequest::SPEC, tasks::cancel)))
        .route(&at("/{task}/progress"), post(door.on(SetProgressRequest::SPEC, tasks::progress)))
        .route(&at("/{task}/retry"), post(door.on(RetryTaskRequest::SPEC, tasks::retry)))
}

fn of_schedules(door: &Door) -> Router {
    let at = |rest: &str| format!("/2/projects/{{project}}/schedules{rest}");
    Router::new()
        .route(
            &at(""),
            post(door.on(CreateSchedulesRequest::SPEC, schedules::create))
                .get(door.on(ListSchedulesRequest::SPEC, schedules::list)),
        )
        .route(
            &at("/{schedule}"),
            get(door.on(GetScheduleRequest::SPEC, schedules::get))
                .put(door.on(UpdateScheduleRequest::SPEC, schedules::update)),
        )
        .route(
            &at("/{schedule}/cancel"),
            post(door.on(CancelScheduleRequest::SPEC, schedules::cancel)),
        )
}

fn of_clusters(door: &Door) -> Router {
    let change =
        || door.on(ListPoolsRequest::SPEC.named("change_cluster"), |call| refuse(call, CLUSTERS));
    Router::new()
        .route(
            "/2/stacks",
            get(door.on(ListPoolsRequest::SPEC.named("list_stacks"), clusters::stacks)),
        )
        .route(
            "/2/clusters",
            get(door.on(ListPoolsRequest::SPEC.named("list_clusters"), clusters::list))
                .post(door.on(PutPoolRequest::SPEC.named("create_cluster"), clusters::create)),
        )
        .route(
            "/2/clusters/shared",
            get(door.on(ListPoolsRequest::SPEC.named("shared_clusters"), clusters::shared)),
        )
        .route(
            "/2/clusters/{cluster}",
            get(door.on(ListPoolsRequest::SPEC.named("get_cluster"), clusters::get))
                .put(door.on(PutPoolRequest::SPEC.named("update_cluster"), clusters::update))
                .delete(door.on(DeletePoolRequest::SPEC.named("delete_cluster"), clusters::remove)),
        )
        .route(
            "/2/clusters/{cluster}/stats",
            get(door.on(ListPoolsRequest::SPEC.named("cluster_stats"), clusters::get)),
        )
        .route(
            "/2/clusters/{cluster}/credentials",
            get(door
                .on(GetPoolTokenRequest::SPEC.named("cluster_credentials"), clusters::credentials)),
        )
        .route("/2/clusters/{cluster}/{rest}", any(change()))
}

/// A known part of the API that is not built: 400, for callers with a token.
async fn refuse(_call: Call, why: &'static str) -> Result<Reply, Refusal> {
    Err(Refusal::Unsupported(why))
}
