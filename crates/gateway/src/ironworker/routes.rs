//! Every route of `/2`, and what it runs. Source: ironworker-v2.md sections 2 to 6.

use std::sync::Arc;

use axum::Router;
use axum::routing::{any, get, post};
use bessemer_service::Service;

use super::{clusters, codes, credentials, projects, schedules, tasks};
use crate::call::{Call, Door};
use crate::iron::auth;
use crate::limits::BodyReader;
use crate::metrics::DoorMetrics;
use crate::reply::Reply;
use crate::respond::{DoorKind, Refusal};

const CLUSTERS: &str = "Clusters are pools of your own machines here: what runs there, you start and stop; every \
                        project may use them";

/// The door `/2`.
pub(crate) fn router(
    service: Arc<Service>,
    metrics: Arc<DoorMetrics>,
    bodies: Arc<BodyReader>,
) -> Router {
    let door = Door {
        kind: DoorKind::IronWorker,
        body_bytes_max: bodies.options().request_bytes_max,
        posts: false,
        service,
        metrics,
        bodies,
        bearer: auth::bearer,
        webhook_token: None,
    };
    Router::new()
        .route("/2/projects", get(door.on("list_projects", projects::list)))
        .route("/2/projects/{project}", get(door.on("get_project", projects::get)))
        .route("/2/projects/{project}/credentials", post(door.on("put_login", credentials::put)))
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
            post(door.on_upload("upload_code", codes::upload))
                .get(door.on("list_codes", codes::list)),
        )
        .route(
            &at("/{code}"),
            get(door.on("get_code", codes::get)).delete(door.on("delete_code", codes::remove)),
        )
        .route(&at("/{code}/download"), get(door.on("download_code", codes::download)))
        .route(&at("/{code}/revisions"), get(door.on("list_revisions", codes::revisions)))
        .route(&at("/{code}/stats"), get(door.on("code_stats", codes::stats)))
        .route(&at("/{code}/pause_task_queue"), post(door.on("pause_code", codes::pause)))
        .route(&at("/{code}/resume_task_queue"), post(door.on("resume_code", codes::resume)))
        .route(&at("/{code}/cancel_all"), post(door.on("cancel_all", codes::cancel_all)))
}

fn of_tasks(door: &Door) -> Router {
    let at = |rest: &str| format!("/2/projects/{{project}}/tasks{rest}");
    let hooks = Door { webhook_token: Some("oauth"), ..door.clone() };
    Router::new()
        .route(
            &at(""),
            post(door.on("submit", tasks::submit)).get(door.on("list_tasks", tasks::list)),
        )
        .route(&at("/webhook"), post(hooks.on("task_webhook", tasks::webhook)))
        .route(&at("/{task}"), get(door.on("get_task", tasks::get)))
        .route(&at("/{task}/log"), get(door.on("task_log", tasks::log)))
        .route(&at("/{task}/outlog"), get(door.on("task_log", tasks::log)))
        .route(&at("/{task}/cancel"), post(door.on("cancel_task", tasks::cancel)))
        .route(&at("/{task}/progress"), post(door.on("set_progress", tasks::progress)))
        .route(&at("/{task}/retry"), post(door.on("retry_task", tasks::retry)))
}

fn of_schedules(door: &Door) -> Router {
    let at = |rest: &str| format!("/2/projects/{{project}}/schedules{rest}");
    Router::new()
        .route(
            &at(""),
            post(door.on("create_schedules", schedules::create))
                .get(door.on("list_schedules", schedules::list)),
        )
        .route(
            &at("/{schedule}"),
            get(door.on("get_schedule", schedules::get))
                .put(door.on("update_schedule", schedules::update)),
        )
        .route(&at("/{schedule}/cancel"), post(door.on("cancel_schedule", schedules::cancel)))
}

fn of_clusters(door: &Door) -> Router {
    let change = || door.on("change_cluster", |call| refuse(call, CLUSTERS));
    Router::new()
        .route("/2/stacks", get(door.on("list_stacks", clusters::stacks)))
        .route(
            "/2/clusters",
            get(door.on("list_clusters", clusters::list))
                .post(door.on("create_cluster", clusters::create)),
        )
        .route("/2/clusters/shared", get(door.on("shared_clusters", clusters::shared)))
        .route(
            "/2/clusters/{cluster}",
            get(door.on("get_cluster", clusters::get))
                .put(door.on("update_cluster", clusters::update))
                .delete(door.on("delete_cluster", clusters::remove)),
        )
        .route("/2/clusters/{cluster}/stats", get(door.on("cluster_stats", clusters::get)))
        .route(
            "/2/clusters/{cluster}/credentials",
            get(door.on("cluster_credentials", clusters::credentials)),
        )
        .route("/2/clusters/{cluster}/{rest}", any(change()))
}

/// A known part of the API that is not built: 400, for callers with a token.
async fn refuse(_call: Call, why: &'static str) -> Result<Reply, Refusal> {
    Err(Refusal::Unsupported(why))
}
