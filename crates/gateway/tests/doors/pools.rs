//! Pools of runners: `/v1`, gRPC, and `/2`, where they are clusters.

use bessemer_model::Role;
use bessemer_service::{Caller, NewToken};
use bessemer_wire_core::v1::pool_service_client::PoolServiceClient;
use bessemer_wire_core::v1::runner_service_client::RunnerServiceClient;
use bessemer_wire_core::v1::*;
use serde_json::json;

use crate::client::Server;
use crate::grpc::{admin, bearing, reason};
use crate::native::problem;

/// A runner with two slots joins for these pools, with the token of `media`.
async fn join(server: &Server, token: &str, runner: &str, pools: &[&str]) -> Result<(), String> {
    let mut runners = RunnerServiceClient::new(server.channel());
    let start = Some(RunnerStart { group: 0, runner: runner.into(), boot: 1 });
    let pools = pools.iter().map(|pool| (*pool).to_owned()).collect();
    let body = RunnerJoinRequest {
        capabilities: crate::runners::current_release(),
        functions: None,
        start,
        again: false,
        boot: 1,
        slots: 2,
        pools,
        ..Default::default()
    };
    let joined = runners.join(bearing(&format!("Bearer {token}"), body)).await;
    joined.map(|_| ()).map_err(|status| reason(&status).1)
}

#[tokio::test]
async fn slots_are_kept_for_projects_as_far_as_runners_can() {
    let server = Server::start().await;
    let token = server.call("GET", "/v1/pools/media/token", "").await.json();
    let token = token["token"].as_str().expect("a token").to_owned();
    assert_eq!(join(&server, &token, "a", &["media", "other"]).await, Err("Forbidden".into()));
    join(&server, &token, "a", &["media"]).await.expect("its pool");
    let put = |slots: u32| json!({"reserved": {"p": slots}, "start_within_ms": 500}).to_string();
    let much = server.call("PUT", "/v1/pools/media", &put(3)).await;
    assert_eq!(problem(&much, 409), "PoolTooSmall");
    assert_eq!(server.call("PUT", "/v1/pools/media", &put(2)).await.status, 200);
    let shown = json!({"pools": [{
        "name": "media", "runners": 1, "slots": 2, "used": 0,
        "reserved": {"p": 2}, "start_within_ms": 500, "punctual": 0, "late": 0, "waiting": 0,
        "demand_slots": 0,
    }]});
    assert_eq!(server.call("GET", "/v1/pools", "").await.json(), shown);
    // A second one may be lost, and with it as many slots.
    join(&server, &token, "b", &["media"]).await.expect("its pool");
    let mut pools = PoolServiceClient::new(server.channel());
    let reserved = [("p".to_owned(), 3)].into();
    let much = PutPoolRequest { pool: "media".into(), reserved, ..PutPoolRequest::default() };
    let much = pools.put_pool(admin(much)).await.expect_err("one may be lost");
    assert_eq!(reason(&much).1, "PoolTooSmall");
    let listed = pools.list_pools(admin(ListPoolsRequest::default())).await.expect("listed");
    assert_eq!(listed.into_inner().pools[0].slots, 4);
    let nobody = DeletePoolRequest { pool: "nobody".into() };
    let missing = pools.delete_pool(admin(nobody)).await.expect_err("there is none");
    assert_eq!(reason(&missing).1, "PoolMissing");
}

#[tokio::test]
async fn a_project_sees_what_is_its_own_and_changes_nothing() {
    let server = Server::start().await;
    let (service, project) = (&server.world.service, &server.world.project);
    let new = NewToken {
        role: Role::Member,
        name: "".into(),
        expires_at: None,
        allow: Default::default(),
    };
    let made = service.create_token(Caller::admin(), project, new, None).await.expect("a token");
    let bearer = format!("Bearer {}", made.token);
    let own = [("Authorization", bearer.as_str())];
    for (method, path, body) in [
        ("PUT", "/v1/pools/media", "{}"),
        ("DELETE", "/v1/pools/media", ""),
        ("GET", "/v1/pools/media/token", ""),
        ("POST", "/2/clusters", r#"{"name":"media"}"#),
        ("PUT", "/2/clusters/media", "{}"),
        ("GET", "/2/clusters/media/credentials", ""),
    ] {
        assert_eq!(server.call_with(method, path, &own, body).await.status, 403, "{path}");
    }
    let token = server.call("GET", "/2/clusters/media/credentials", "").await.json();
    join(&server, token["token"].as_str().expect("a token"), "a", &["media"]).await.expect("in");
    let other = server.call("POST", "/v1/projects", r#"{"name":"other","id":"other"}"#).await;
    assert_eq!(other.status, 201);
    let body = json!({"reserved": {"p": 1, "other": 1}}).to_string();
    assert_eq!(server.call("PUT", "/v1/pools/media", &body).await.status, 200);
    let seen = server.call_with("GET", "/v1/pools", &own, "").await.json();
    assert_eq!(seen["pools"][0]["reserved"], json!({"p": 1}));
}

#[tokio::test]
async fn clusters_are_made_and_deleted() {
    let server = Server::start().await;
    let little = server.call("POST", "/2/clusters", r#"{"name":"media","memory":1000}"#).await;
    assert!(little.msg().contains("in MiB, is 1; it must be 16 to"), "{}", little.msg());
    let body = json!({"name": "media", "memory": 512 << 20, "disk": 10u64 << 30}).to_string();
    let made = server.call("POST", "/2/clusters", &body).await;
    assert_eq!(made.json(), json!({"msg": "Cluster updated", "id": "media"}));
    assert!(server.call("POST", "/2/clusters", "{}").await.msg().contains("name"));
    let found = server.call("GET", "/2/clusters/media", "").await.json();
    let cluster = json!({
        "id": "media", "name": "media", "user_id": "operator", "memory": 512 << 20, "disk_space": 10u64 << 30,
        "cpu_share": 1024, "shared_to": [], "runners_total": 0, "runners_available": 0, "queued": 0,
        "machines": [], "instances": [],
    });
    assert_eq!(found, json!({ "cluster": cluster }));
    assert_eq!(server.call("GET", "/2/clusters/media/stats", "").await.json(), found);
    for shared in ["/2/clusters/shared", "/2/clusters?shared=true"] {
        assert_eq!(server.call("GET", shared, "").await.json(), json!({"clusters": []}));
    }
    assert_eq!(server.call("PUT", "/2/clusters/media", "{}").await.msg(), "Cluster updated");
    let renamed = server.call("PUT", "/2/clusters/media", r#"{"name":"other"}"#).await;
    assert_eq!(renamed.status, 400);
    assert_eq!(server.call("DELETE", "/2/clusters/media", "").await.msg(), "Cluster deleted");
    assert_eq!(server.call("GET", "/2/clusters/media", "").await.status, 404);
    assert_eq!(server.call("POST", "/2/clusters/media/terminate", "{}").await.status, 400);
}

#[tokio::test]
async fn a_cluster_shows_its_machines_and_keeps_what_an_update_leaves_out() {
    let server = Server::start().await;
    let token = server.call("GET", "/2/clusters/media/credentials", "").await.json();
    join(&server, token["token"].as_str().expect("a token"), "a", &["media"]).await.expect("in");
    let set = json!({"reserved": {"p": 1}, "memory_mib": 2048}).to_string();
    assert_eq!(server.call("PUT", "/v1/pools/media", &set).await.status, 200);
    assert_eq!(
        server.call("PUT", "/2/clusters/media", r#"{"disk_space":1048577}"#).await.status,
        200
    );
    let pool = &server.call("GET", "/v1/pools", "").await.json()["pools"][0];
    assert_eq!(
        json!([pool["memory_mib"], pool["disk_mib"], pool["reserved"]]),
        json!([2048, 2, {"p": 1}])
    );
    let found = &server.call("GET", "/2/clusters/media", "").await.json()["cluster"];
    let machines =
        json!([{"instance_id": "a", "type": "LIVE", "runners_total": 2, "runners_available": 2}]);
    assert_eq!([&found["machines"], &found["instances"]], [&machines; 2]);
}
