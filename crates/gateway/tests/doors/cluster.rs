//! Cluster health and the cluster commands, over `/v1`, gRPC and the ops port.

use std::sync::atomic::Ordering;

use bessemer_model::{ClusterVersion, NodeId, Role};
use bessemer_seam::health::MemberCheck;
use bessemer_service::{Caller, NewToken};
use bessemer_wire_core::v1::cluster_service_client::ClusterServiceClient;
use bessemer_wire_core::v1::runner_service_client::RunnerServiceClient;
use bessemer_wire_core::v1::*;
use serde_json::json;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::client::{Server, request};
use crate::grpc::{admin, bearing, reason};
use crate::native::problem;
use crate::{ops, runners};

const HOUR_MS: u64 = 3_600_000;

fn peer(node: u64, version: Option<u32>, clock_agrees: bool) -> MemberCheck {
    let cluster_version_max = version.map(ClusterVersion);
    MemberCheck { node: NodeId(node), voter: true, cluster_version_max, clock_agrees }
}

fn set_peers(server: &Server, peers: &[MemberCheck]) {
    *server.world.node.peers.lock().expect("no test panics with it") = peers.to_vec();
}

#[tokio::test]
async fn a_node_without_replication_is_not_ready_on_any_api() {
    let server = Server::start().await;
    server.world.node.stalled.store(true, Ordering::SeqCst);
    let ready = ops::get(&server, "/readyz").await;
    assert!(ready.starts_with("HTTP/1.1 503") && ready.contains("[-] replication: "), "{ready}");
    let checked = HealthClient::new(server.channel()).check(HealthCheckRequest::default()).await;
    assert_eq!(checked.unwrap().into_inner().status(), ServingStatus::NotServing);

    let status = server.call("GET", "/v1/cluster", "").await.json();
    assert_eq!(status["health"], "not_replicating");
    assert_eq!(status["groups"][0]["members"], status["members"]);
    assert_eq!(status["warnings"].as_array().map(Vec::len), Some(1));
    let mut cluster = ClusterServiceClient::new(server.channel());
    let status = cluster.get_status(admin(GetStatusRequest {})).await.unwrap().into_inner();
    assert_eq!(status.health(), Health::NotReplicating);
    assert_eq!(status.groups[0].members[0].cluster_version_max, Some(ClusterVersion::NEWEST.0));
}

#[tokio::test]
async fn a_node_without_replication_ends_the_task_lists_of_remote_runners() {
    let server = Server::start().await;
    runners::open(&server.world);
    let start = Some(RunnerStart { group: 0, runner: "remote".into(), boot: 1 });
    let token = format!("Bearer {}", runners::TOKEN.replace(' ', "-"));
    let mut client = RunnerServiceClient::new(server.channel());
    let held = client
        .held(bearing(&token, RunnerHeldRequest { start, with_jobs: false, allow_partial: false }))
        .await;
    let mut lists = held.unwrap().into_inner();
    assert!(lists.message().await.unwrap().is_some());
    server.world.node.stalled.store(true, Ordering::SeqCst);
    for _ in 0..10 {
        if lists.message().await.unwrap().is_none() {
            return;
        }
    }
    panic!("the node keeps sending stale lists");
}

#[tokio::test]
async fn a_blocked_upgrade_names_the_nodes_and_the_remedy() {
    let server = Server::start().await;
    let newest = ClusterVersion::NEWEST.0;
    set_peers(&server, &[peer(3, None, false)]);
    let done = server.call("POST", "/v1/cluster/upgrade", "").await.json();
    assert_eq!(done, json!({"cluster_version": newest, "previous_cluster_version": newest}));

    // Node 2 runs a future program, so this node is the old one.
    set_peers(&server, &[peer(2, Some(newest + 1), true), peer(3, None, false)]);
    let proposals = server.world.node.proposals.load(Ordering::SeqCst);
    let blocked = server.call("POST", "/v1/cluster/upgrade", "").await;
    assert_eq!(problem(&blocked, 409), "UpgradeBlocked");
    let detail = blocked.json()["detail"].to_string();
    for part in ["Too old: node 1;", "Unreachable: node 3;", "`bessemer cluster upgrade` again"] {
        assert!(detail.contains(part), "{detail}");
    }
    let mut cluster = ClusterServiceClient::new(server.channel());
    let blocked = cluster.upgrade(admin(UpgradeRequest {})).await.unwrap_err();
    let expected = (Code::FailedPrecondition, "UpgradeBlocked".to_owned(), "refused".to_owned());
    assert_eq!(reason(&blocked), expected);
    assert_eq!(server.world.node.proposals.load(Ordering::SeqCst), proposals);
    let unknown = server.call("POST", "/v1/cluster/upgrade", r#"{"force":true}"#).await;
    assert_eq!(problem(&unknown, 400), "RequestMalformed");
}

#[tokio::test]
async fn settings_are_shown_and_changed() {
    let server = Server::start().await;
    let path = "/v1/cluster/settings";
    assert_eq!(server.call("GET", path, "").await.json(), json!({"lease_ms": 10_000}));
    let changed = server.call("PATCH", path, r#"{"lease_ms":30000}"#).await;
    assert_eq!(changed.json(), json!({"lease_ms": 30_000}));
    let too_short = server.call("PATCH", path, r#"{"lease_ms":0}"#).await;
    assert_eq!(problem(&too_short, 400), "TimeOutOfRange");
    let misspelled = server.call("PATCH", path, r#"{"lease":30000}"#).await;
    assert_eq!(problem(&misspelled, 400), "RequestMalformed");

    let mut cluster = ClusterServiceClient::new(server.channel());
    let shown = cluster.get_settings(admin(GetSettingsRequest {})).await.unwrap();
    assert_eq!(shown.into_inner().lease_ms, 30_000);
    let update = UpdateSettingsRequest { image_fallback: None, lease_ms: Some(20_000) };
    assert_eq!(cluster.update_settings(admin(update)).await.unwrap().into_inner().lease_ms, 20_000);
}

#[tokio::test]
async fn log_time_that_is_ahead_is_shown_and_rewound_with_a_confirmed_clock() {
    let server = Server::start().await;
    let path = "/v1/cluster/rewind-clock";
    server.world.node.now_ms.fetch_add(2 * HOUR_MS, Ordering::SeqCst);
    server.post("q", "stamped 2 h ahead").await;
    let ready = ops::get(&server, "/readyz").await;
    assert!(ready.starts_with("HTTP/1.1 200"), "{ready}");
    assert!(ready.contains("[!] log_time: ") && ready.contains("cluster rewind-clock"), "{ready}");
    let offset = async || server.call("GET", "/v1/cluster", "").await.json();
    assert_eq!(offset().await["log_time_offset_ms"], 2 * HOUR_MS);

    set_peers(&server, &[peer(2, Some(2), false), peer(3, None, false)]);
    assert_eq!(problem(&server.call("POST", path, "").await, 409), "ClockUnconfirmed");
    assert_eq!(offset().await["log_time_offset_ms"], 2 * HOUR_MS);

    set_peers(&server, &[peer(2, Some(2), true), peer(3, None, false)]);
    assert_eq!(server.call("POST", path, "").await.json(), json!({"rewound_ms": 2 * HOUR_MS}));
    assert_eq!(offset().await["log_time_offset_ms"], 0);
    let proposals = server.world.node.proposals.load(Ordering::SeqCst);
    let mut cluster = ClusterServiceClient::new(server.channel());
    let again = cluster.rewind_clock(admin(RewindClockRequest {})).await.unwrap();
    assert_eq!(again.into_inner().rewound_ms, 0);
    assert_eq!(server.world.node.proposals.load(Ordering::SeqCst), proposals);
}

#[tokio::test]
async fn cluster_commands_need_the_operators_token() {
    let server = Server::start().await;
    let (service, project) = (&server.world.service, &server.world.project);
    let wanted = NewToken {
        name: "owner".into(),
        role: Role::Owner,
        expires_at: None,
        allow: Default::default(),
    };
    let owner = service.create_token(Caller::admin(), project, wanted, None).await.unwrap();
    let authorization = format!("Bearer {}", owner.token);
    for (method, route) in
        [("POST", "upgrade"), ("GET", "settings"), ("PATCH", "settings"), ("POST", "rewind-clock")]
    {
        let path = format!("/v1/cluster/{route}");
        let sent = request(method, &path, &[("Authorization", &authorization)], "");
        assert_eq!(problem(&server.raw(&sent).await, 403), "Forbidden", "{method} {path}");
    }
}
