//! Every route of `/2`, and what it runs. Source: ironworker-v2.md sections 2 to 6.
//!
//! Each route has the permissions and the admission class of its native counterpart.

use std::sync::Arc;

use axum::Router;
use bessemer_wire_core::operation::{Action, Operation, Spec};
use bessemer_wire_core::v1::*;

use super::{clusters, codes, credentials, projects, schedules, tasks};
use crate::call::{Call, Door};
use crate::handshake::add_webhook;
use crate::iron::auth;
use crate::pipeline::Pipeline;
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal};
use crate::route_table::{ANY, RouteTable};

const CLUSTERS: &str = "This operation is not supported. Clusters are pools of your own runners, \
                        which you start and stop yourself and which every project may use";

/// These show only an id and a name, which Iron's CLI and Bessemer's need before other commands.
const LIST_PROJECTS: Spec =
    Spec { action: Action::Identify, ..ListPoolsRequest::SPEC.named("list_projects") };
const GET_PROJECT: Spec = Spec { action: Action::Identify, ..GetProjectRequest::SPEC };

/// The door `/2`.
pub(crate) fn router(pipeline: Arc<Pipeline>) -> Router {
    let (routes, door) = table(pipeline);
    routes.into_router(&door)
}

pub(crate) fn table(pipeline: Arc<Pipeline>) -> (RouteTable, Door) {
    let door =
        Door { kind: DoorKind::IronWorker, pipeline, bearer: auth::bearer, webhook_token: None };
    let mut routes = RouteTable::default();
    for add in [add_projects, add_codes, add_tasks, add_schedules, add_clusters] {
        add(&mut routes, &door);
    }
    (routes, door)
}

fn add_projects(routes: &mut RouteTable, door: &Door) {
    routes.add("GET", "/2/projects", door.on(LIST_PROJECTS, projects::list));
    routes.add("GET", "/2/projects/{project}", door.on(GET_PROJECT, projects::get));
    routes.add(
        "POST",
        "/2/projects/{project}/credentials",
        door.on(PutLoginRequest::SPEC, credentials::put),
    );
}

fn add_codes(routes: &mut RouteTable, door: &Door) {
    let at = |rest: &str| format!("/2/projects/{{project}}/codes{rest}");
    routes.add(
        "POST",
        &at(""),
        door.on_upload(PutCodeRequest::SPEC.named("upload_code"), codes::upload),
    );
    routes.add("GET", &at(""), door.on(ListCodesRequest::SPEC, codes::list));
    routes.add("GET", &at("/{code_id}"), door.on(GetCodeRequest::SPEC, codes::get));
    routes.add("DELETE", &at("/{code_id}"), door.on(DeleteCodeRequest::SPEC, codes::remove));
    routes.add(
        "GET",
        &at("/{code_id}/download"),
        door.on(GetPackageRequest::SPEC, codes::download),
    );
    routes.add(
        "GET",
        &at("/{code_id}/revisions"),
        door.on(ListRevisionsRequest::SPEC, codes::revisions),
    );
    routes.add(
        "GET",
        &at("/{code_id}/stats"),
        door.on(GetCodeRequest::SPEC.named("code_stats"), codes::stats),
    );
    routes.add(
        "POST",
        &at("/{code_id}/pause_task_queue"),
        door.on(PauseCodeRequest::SPEC, codes::pause),
    );
    routes.add(
        "POST",
        &at("/{code_id}/resume_task_queue"),
        door.on(ResumeCodeRequest::SPEC, codes::resume),
    );
    routes.add(
        "POST",
        &at("/{code_id}/cancel_all"),
        door.on(CancelTasksRequest::SPEC, codes::cancel_all),
    );
}

fn add_tasks(routes: &mut RouteTable, door: &Door) {
    let at = |rest: &str| format!("/2/projects/{{project}}/tasks{rest}");
    let hooks = Door { webhook_token: Some("oauth"), ..door.clone() };
    routes.add("POST", &at(""), door.on(SubmitTasksRequest::SPEC, tasks::submit));
    routes.add("GET", &at(""), door.on(ListTasksRequest::SPEC, tasks::list));
    let webhook = SubmitTasksRequest::SPEC.named("task_webhook");
    add_webhook(routes, &at("/webhook"), &hooks, webhook, tasks::webhook);
    routes.add("GET", &at("/{task}"), door.on(GetTaskRequest::SPEC, tasks::get));
    routes.add("GET", &at("/{task}/log"), door.on(FollowLogRequest::SPEC, tasks::log));
    routes.add("GET", &at("/{task}/outlog"), door.on(FollowLogRequest::SPEC, tasks::log));
    routes.add("POST", &at("/{task}/cancel"), door.on(CancelTaskRequest::SPEC, tasks::cancel));
    routes.add("POST", &at("/{task}/progress"), door.on(SetProgressRequest::SPEC, tasks::progress));
    routes.add("POST", &at("/{task}/retry"), door.on(RetryTaskRequest::SPEC, tasks::retry));
}

fn add_schedules(routes: &mut RouteTable, door: &Door) {
    let at = |rest: &str| format!("/2/projects/{{project}}/schedules{rest}");
    routes.add("POST", &at(""), door.on(CreateSchedulesRequest::SPEC, schedules::create));
    routes.add("GET", &at(""), door.on(ListSchedulesRequest::SPEC, schedules::list));
    routes.add("GET", &at("/{schedule}"), door.on(GetScheduleRequest::SPEC, schedules::get));
    routes.add("PUT", &at("/{schedule}"), door.on(UpdateScheduleRequest::SPEC, schedules::update));
    routes.add(
        "POST",
        &at("/{schedule}/cancel"),
        door.on(CancelScheduleRequest::SPEC, schedules::cancel),
    );
}

fn add_clusters(routes: &mut RouteTable, door: &Door) {
    let at = |rest: &str| format!("/2/clusters{rest}");
    routes.add(
        "GET",
        "/2/stacks",
        door.on(ListPoolsRequest::SPEC.named("list_stacks"), clusters::stacks),
    );
    routes.add(
        "GET",
        &at(""),
        door.on(ListPoolsRequest::SPEC.named("list_clusters"), clusters::list),
    );
    routes.add(
        "POST",
        &at(""),
        door.on(PutPoolRequest::SPEC.named("create_cluster"), clusters::create),
    );
    routes.add(
        "GET",
        &at("/shared"),
        door.on(ListPoolsRequest::SPEC.named("shared_clusters"), clusters::shared),
    );
    routes.add(
        "GET",
        &at("/{cluster}"),
        door.on(ListPoolsRequest::SPEC.named("get_cluster"), clusters::get),
    );
    routes.add(
        "PUT",
        &at("/{cluster}"),
        door.on(PutPoolRequest::SPEC.named("update_cluster"), clusters::update),
    );
    routes.add(
        "DELETE",
        &at("/{cluster}"),
        door.on(DeletePoolRequest::SPEC.named("delete_cluster"), clusters::remove),
    );
    routes.add(
        "GET",
        &at("/{cluster}/stats"),
        door.on(ListPoolsRequest::SPEC.named("cluster_stats"), clusters::get),
    );
    routes.add(
        "GET",
        &at("/{cluster}/credentials"),
        door.on(GetPoolTokenRequest::SPEC.named("cluster_credentials"), clusters::credentials),
    );
    let change = ListPoolsRequest::SPEC.named("change_cluster");
    routes.add(ANY, &at("/{cluster}/{rest}"), door.on(change, |call| refuse(call, CLUSTERS)));
}

/// A known part of the API that is not built: 400, for callers with a token.
async fn refuse(_call: Call, why: &'static str) -> Result<Reply, Refusal> {
    Err(Refusal::Unsupported(why))
}
