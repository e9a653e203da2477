//! Every operation is served as `proto/bessemer/v1` declares it: route and document.

use bessemer_model::limits;
use bessemer_wire_core::operation::{Routed, SPECS};
use bessemer_wire_core::v1;
use serde_json::json;

use crate::client::Server;

/// The path of a route in `project`, for things that do not exist.
fn path_in(project: &str, template: &str) -> String {
    let part = |part| match part {
        "{project}" => project,
        _ if part.starts_with('{') => "1",
        _ => part,
    };
    template.split('/').map(part).collect::<Vec<_>>().join("/")
}

#[tokio::test]
async fn every_route_is_served_and_documented() {
    let server = Server::start().await;
    let document = server.raw(b"GET /v1/openapi.json HTTP/1.1\r\nHost: x\r\n\r\n").await.json();
    let routed: Vec<_> = SPECS.iter().filter_map(|spec| Some((spec.rpc, spec.route?))).collect();
    for (rpc, route) in &routed {
        let operation = &document["paths"][route.path][route.method.to_lowercase()];
        assert_eq!(operation["operationId"], rpc.rsplit('/').next().expect("a name"));
        let answer = server.call(route.method, &path_in("none", route.path), "").await;
        // A success need not be JSON.
        let code = if answer.status == 200 { json!(null) } else { answer.json()["code"].take() };
        assert!(code != "RouteMissing" && code != "MethodNotAllowed", "{rpc}: {code}");
    }
    let methods = document["paths"].as_object().expect("paths").values();
    let count: usize = methods.map(|one| one.as_object().expect("methods").len()).sum();
    assert_eq!(count, routed.len() + 1, "and a webhook");
    assert_eq!(server.call("GET", "/v1/none", "").await.json()["code"], "RouteMissing");
}

#[test]
fn lists_are_capped_where_the_log_caps_them() {
    fn cap<O: Routed>(name: &str) -> usize {
        O::default().fields().iter().find(|field| field.name == name).expect(name).items_max
    }
    assert_eq!(cap::<v1::PostMessagesRequest>("messages"), limits::POST_COUNT_MAX);
    assert_eq!(cap::<v1::AckMessagesRequest>("messages"), limits::DELETE_COUNT_MAX);
    assert_eq!(cap::<v1::TransactRequest>("commands"), limits::TRANSACTION_COUNT_MAX);
    assert_eq!(cap::<v1::SubmitTasksRequest>("tasks"), limits::TASKS_COUNT_MAX);
    assert_eq!(cap::<v1::CreateSchedulesRequest>("schedules"), limits::SCHEDULES_COUNT_MAX);
    assert_eq!(cap::<v1::AssignEgressRequest>("addresses"), limits::EGRESS_ADDRESSES_MAX);
    assert_eq!(cap::<v1::ReleaseEgressRequest>("addresses"), limits::EGRESS_ADDRESSES_MAX);
    assert_eq!(cap::<v1::SetEgressRulesRequest>("rules"), limits::EGRESS_RULES_MAX);
}

#[tokio::test]
async fn a_list_of_queues_has_counts_on_request() {
    let server = Server::start().await;
    server.post("q", "a").await;
    server.post("q", "b").await;
    server.reserve("q", "{}").await;
    let listed = server.v1("GET", "/queues?counts=true", "").await.json();
    let entry = &listed["queues"][0];
    let counts = ["name", "size", "ready", "reserved", "delayed"].map(|field| &entry[field]);
    assert_eq!(json!(counts), json!(["q", 2, 1, 1, 0]));
    assert_eq!(entry["activity"]["posted"], 2);
    assert!(entry["oldest_age_ms"].is_u64(), "{entry}");
    assert_eq!(server.v1("GET", "/queues", "").await.json(), json!({"queues": [{"name": "q"}]}));
}
