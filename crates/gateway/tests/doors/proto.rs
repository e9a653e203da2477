//! Every operation is served as `proto/bessemer/v1` declares it: route, document and permission.

use bessemer_client::{Client, v1};
use bessemer_model::limits;
use bessemer_wire::operation::{Action, Routed, SPECS};
use serde_json::json;

use crate::client::{Server, request};

/// The path of a route in `project`, for things that do not exist.
fn path_in(project: &str, template: &str) -> String {
    let part = |part| match part {
        "{project}" => project,
        _ if part.starts_with('{') => "1",
        _ => part,
    };
    template.split('/').map(part).collect::<Vec<_>>().join("/")
}

async fn token(server: &Server, role: &str) -> String {
    let created = server.v1("POST", "/tokens", &json!({ "role": role }).to_string()).await;
    created.json()["token"].as_str().expect("a token").to_owned()
}

#[tokio::test]
async fn every_route_is_served_and_documented() {
    let server = Server::start().await;
    let document = server.raw(b"GET /v1/openapi.json HTTP/1.1\r\nHost: x\r\n\r\n").await.json();
    let routed: Vec<_> = SPECS.iter().filter_map(|spec| Some((spec.rpc, spec.route?))).collect();
    for (rpc, route) in &routed {
        let operation = &document["paths"][route.path][route.method.to_lowercase()];
        assert_eq!(operation["operationId"], rpc.rsplit('/').next().expect("a name"));
        let code =
            server.call(route.method, &path_in("none", route.path), "").await.json()["code"].take();
        assert!(code != "RouteMissing" && code != "MethodNotAllowed", "{rpc}: {code}");
    }
    let methods = document["paths"].as_object().expect("paths").values();
    let count: usize = methods.map(|one| one.as_object().expect("methods").len()).sum();
    assert_eq!(count, routed.len() + 1, "and a webhook");
    assert_eq!(server.call("GET", "/v1/none", "").await.json()["code"], "RouteMissing");
}

/// The use cases check roles too, so this also fails if a declaration is weaker than its use case.
#[tokio::test]
async fn every_route_needs_its_declared_role_on_both_protocols() {
    let server = Server::start().await;
    for (rank, role) in ["reader", "member", "owner"].into_iter().enumerate() {
        let token = token(&server, role).await;
        let bearer = format!("Bearer {token}");
        let is_allowed = |action| match action {
            Action::Read => true,
            Action::Administer => rank == 2,
            Action::Operate | Action::Run => false,
            _ => rank >= 1,
        };
        for (spec, route) in SPECS.iter().filter_map(|spec| Some((spec, spec.route?))) {
            let is_forbidden = async |project| {
                let (path, headers) = (path_in(project, route.path), [("Authorization", &*bearer)]);
                server.raw(&request(route.method, &path, &headers, "")).await.status == 403
            };
            assert_eq!(is_forbidden("p").await, !is_allowed(spec.action), "{role}: {}", spec.rpc);
            assert!(
                is_forbidden("other").await || !route.path.contains("{project}"),
                "{}",
                spec.rpc
            );
        }
        let client = Client::new([format!("http://{}", server.http)], &token).expect("a client");
        macro_rules! check {
            ([$($request:ident,)*] $other:tt) => {$(
                let (action, result) = call::<v1::$request>(&client).await;
                assert_eq!(result.as_deref() != Some("Forbidden"), is_allowed(action), "{role}: {}", stringify!($request));
            )*};
        }
        bessemer_wire::with_operations!(check);
    }
}

/// The action of `O`, and the error code of a request that only names things in project `p`.
async fn call<O: Routed + bessemer_wire::operation::Unary>(
    client: &Client,
) -> (Action, Option<String>) {
    let mut request = O::default();
    let path = |name: &str| Some(if name == "project" { "p" } else { "1" });
    bessemer_wire::http::read_parameters(&mut request, path, |_| None).expect("they are text");
    (O::SPEC.action, Box::pin(client.call(request)).await.err().map(|error| error.code))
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
}

#[tokio::test]
async fn a_list_of_queues_has_counts_on_request() {
    let server = Server::start().await;
    server.post("q", "a").await;
    server.post("q", "b").await;
    server.reserve("q", "{}").await;
    let counted = json!({"queues": [{"name": "q", "size": 2, "reserved": 1, "delayed": 0}]});
    assert_eq!(server.v1("GET", "/queues?counts=true", "").await.json(), counted);
    assert_eq!(server.v1("GET", "/queues", "").await.json(), json!({"queues": [{"name": "q"}]}));
}
