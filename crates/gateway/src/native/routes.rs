//! Every route of `/v1`, and what it runs. Each has an rpc in `proto/bessemer/v1`, but for webhooks, whose
//! callers bring nothing but a body.

use std::sync::Arc;

use axum::Router;
use axum::response::Response;
use axum::routing::{delete, get, post, put};
use bessemer_service::Service;
use http::StatusCode;

use super::{
    cluster, codes, logins, logs, messages, pools, projects, queues, schedules, tasks, tokens,
    transactions,
};
use crate::call::Door;
use crate::limits::BodyReader;
use crate::metrics::DoorMetrics;
use crate::names::bearer;
use crate::reply::json_response;
use crate::respond::{DoorKind, Refusal};

/// The door `/v1`.
pub(crate) fn router(
    service: Arc<Service>,
    metrics: Arc<DoorMetrics>,
    bodies: Arc<BodyReader>,
) -> Router {
    let door = Door {
        kind: DoorKind::Native,
        body_bytes_max: bodies.options().request_bytes_max,
        posts: false,
        service,
        metrics,
        bodies,
        bearer: |headers, _| bearer(headers),
        webhook_token: None,
    };
    Router::new()
        .merge(of_projects(&door))
        .merge(of_queues(&door))
        .merge(of_messages(&door))
        .merge(of_codes(&door))
        .merge(of_tasks(&door))
        .merge(of_schedules(&door))
        .merge(of_pools(&door))
        .merge(of_cluster(&door))
        .route("/v1/openapi.json", get(|| std::future::ready(document())))
        .method_not_allowed_fallback(door.refusing("none", || Refusal::WrongVerb))
        .fallback(door.refusing("none", || Refusal::NoRoute))
}

/// What this door can do, for programs. It says nothing that is anybody's: it needs no token.
fn document() -> Response {
    json_response(StatusCode::OK, "application/json", bessemer_wire::OPENAPI.into())
}

fn of_projects(door: &Door) -> Router {
    let project = "/v1/projects/{project}";
    Router::new()
        .route(
            "/v1/projects",
            post(door.on("create_project", projects::create))
                .get(door.on("list_projects", projects::list)),
        )
        .route(
            project,
            get(door.on("get_project", projects::get))
                .patch(door.on("update_quota", projects::update))
                .delete(door.on("delete_project", projects::remove)),
        )
        .route(&format!("{project}/share"), put(door.on("set_share", projects::set_share)))
        .route(&format!("{project}/registries"), get(door.on("list_logins", logins::list)))
        .route(
            &format!("{project}/registries/{{registry}}"),
            put(door.on("put_login", logins::put)).delete(door.on("delete_login", logins::remove)),
        )
        .route(
            &format!("{project}/tokens"),
            post(door.on("create_token", tokens::create)).get(door.on("list_tokens", tokens::list)),
        )
        .route(
            &format!("{project}/tokens/{{token}}"),
            delete(door.on("revoke_token", tokens::revoke)),
        )
        .route(
            &format!("{project}/transactions"),
            post(door.on("transact", transactions::transact)),
        )
}

fn of_queues(door: &Door) -> Router {
    let queues = "/v1/projects/{project}/queues";
    Router::new().route(queues, get(door.on("list_queues", queues::list))).route(
        &format!("{queues}/{{queue}}"),
        put(door.on("put_queue", queues::put))
            .get(door.on("get_queue", queues::get))
            .delete(door.on("delete_queue", queues::remove)),
    )
}

fn of_messages(door: &Door) -> Router {
    let at = |rest: &str| format!("/v1/projects/{{project}}/queues/{{queue}}/{rest}");
    let posts = Door { posts: true, ..door.clone() };
    Router::new()
        .route(
            &at("messages"),
            post(posts.on("post", messages::post)).get(door.on("peek", messages::peek)),
        )
        .route(&at("messages/{message}"), get(door.on("get_message", messages::get)))
        .route(&at("messages/{message}/touch"), post(door.on("touch", messages::touch)))
        .route(&at("messages/{message}/extend"), post(door.on("extend", messages::extend)))
        .route(&at("messages/{message}/release"), post(door.on("release", messages::release)))
        .route(&at("reservations"), post(door.on("reserve", messages::reserve)))
        .route(&at("acks"), post(door.on("ack", messages::ack)))
        .route(&at("clear"), post(door.on("clear", messages::clear)))
}

fn of_codes(door: &Door) -> Router {
    let at = |rest: &str| format!("/v1/projects/{{project}}/codes/{{code}}{rest}");
    // Who calls a webhook knows an address, and no header.
    let hooks = Door { webhook_token: Some("token"), ..door.clone() };
    Router::new()
        .route("/v1/projects/{project}/codes", get(door.on("list_codes", codes::list)))
        .route(
            &at(""),
            put(door.on_upload("put_code", codes::put))
                .get(door.on("get_code", codes::get))
                .delete(door.on("delete_code", codes::remove)),
        )
        .route(&at("/revisions"), get(door.on("list_revisions", codes::revisions)))
        .route(&at("/rollback"), post(door.on("rollback_code", codes::rollback)))
        .route(&at("/package"), get(door.on("download_code", codes::package)))
        .route(&at("/pause"), post(door.on("pause_code", codes::pause)))
        .route(&at("/resume"), post(door.on("resume_code", codes::resume)))
        .route(&at("/cancel"), post(door.on("cancel_all", codes::cancel_tasks)))
        .route(&at("/webhook"), post(hooks.on("task_webhook", tasks::webhook)))
}

fn of_tasks(door: &Door) -> Router {
    let at = |rest: &str| format!("/v1/projects/{{project}}/tasks{rest}");
    Router::new()
        .route(
            &at(""),
            post(door.on("submit", tasks::submit)).get(door.on("list_tasks", tasks::list)),
        )
        .route(&at("/{task}"), get(door.on("get_task", tasks::get)))
        .route(&at("/{task}/explain"), get(door.on("explain_task", tasks::explain)))
        .route(&at("/{task}/log"), get(door.on("task_log", logs::log)))
        .route(&at("/{task}/cancel"), post(door.on("cancel_task", tasks::cancel)))
        .route(&at("/{task}/retry"), post(door.on("retry_task", tasks::retry)))
        .route(&at("/{task}/progress"), post(door.on("set_progress", tasks::progress)))
}

fn of_schedules(door: &Door) -> Router {
    let at = |rest: &str| format!("/v1/projects/{{project}}/schedules{rest}");
    Router::new()
        .route(
            &at(""),
            post(door.on("create_schedules", schedules::create))
                .get(door.on("list_schedules", schedules::list)),
        )
        .route(
            &at("/{schedule}"),
            get(door.on("get_schedule", schedules::get))
                .put(door.on("update_schedule", schedules::update))
                .patch(door.on("patch_schedule", schedules::patch)),
        )
        .route(&at("/preview"), post(door.on("preview_timetable", schedules::preview_timetable)))
        .route(&at("/{schedule}/preview"), get(door.on("preview_schedule", schedules::preview)))
        .route(&at("/{schedule}/pause"), post(door.on("pause_schedule", schedules::pause)))
        .route(&at("/{schedule}/resume"), post(door.on("resume_schedule", schedules::resume)))
        .route(&at("/{schedule}/run"), post(door.on("run_schedule", schedules::run)))
        .route(&at("/{schedule}/cancel"), post(door.on("cancel_schedule", schedules::cancel)))
}

fn of_pools(door: &Door) -> Router {
    Router::new()
        .route("/v1/pools", get(door.on("list_pools", pools::list)))
        .route(
            "/v1/pools/{pool}",
            put(door.on("put_pool", pools::put)).delete(door.on("delete_pool", pools::remove)),
        )
        .route("/v1/pools/{pool}/token", get(door.on("pool_token", pools::token)))
}

fn of_cluster(door: &Door) -> Router {
    Router::new()
        .route("/v1/cluster", get(door.on("cluster_status", cluster::status)))
        .route("/v1/cluster/join", post(door.on("join", cluster::join)))
        .route("/v1/cluster/leave", post(door.on("leave", cluster::leave)))
        .route("/v1/cluster/replace", post(door.on("replace", cluster::replace)))
        .route("/v1/cluster/transfer", post(door.on("transfer", cluster::transfer)))
        .route("/v1/cluster/upgrade", post(door.on("cluster_upgrade", cluster::upgrade)))
        .route(
            "/v1/cluster/settings",
            get(door.on("get_settings", cluster::settings))
                .patch(door.on("update_settings", cluster::update_settings)),
        )
        .route("/v1/cluster/rewind-clock", post(door.on("rewind_clock", cluster::rewind_clock)))
}
