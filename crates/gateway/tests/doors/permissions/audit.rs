//! The audit log as its readers see it, and the metrics of refused requests.

use bessemer_harness::ADMIN;
use bessemer_model::Role;
use bessemer_wire_core::Message as _;
use bessemer_wire_core::operation::Operation;
use bessemer_wire_core::v1::{ConsumeRequest, GetQueueRequest, ProduceRequest};
use serde_json::{Value, json};

use super::fixture::{Fixture, RUNNER_TOKEN};
use super::transport;
use crate::ops;

/// Action, target and result of each record, newest first.
fn summary(page: &Value) -> Vec<String> {
    let text = |record: &Value, name: &str| record[name].as_str().unwrap_or_default().to_owned();
    let line = |record| ["action", "target", "result"].map(|name| text(record, name)).join(" ");
    page["records"].as_array().expect("records").iter().map(line).collect()
}

#[tokio::test]
async fn an_owner_sees_the_changes_of_its_project_once_each() {
    let fixture = Fixture::start().await;
    let owner = fixture.role(Role::Owner).await;
    fixture.server.world.node.create_project("other", Default::default());
    fixture.allows(ADMIN, "PUT", "/v1/projects/other/queues/hidden", "{}").await;
    fixture.allows(ADMIN, "PUT", "/v1/pools/hidden", "{}").await;
    for _ in 0..2 {
        let path = "/v1/projects/p/queues/a";
        fixture.server.call_with("PUT", path, &[("Idempotency-Key", "once")], "{}").await;
    }
    let commands = json!({"commands": [
        {"put_queue": {"queue": "b", "settings": {}}},
        {"post": {"queue": "b", "messages": [{"body": "a"}]}},
        {"delete_queue": {"queue": "a"}},
    ]});
    fixture.allows(&owner.token, "POST", "/transactions", &commands.to_string()).await;
    assert_eq!(fixture.call(&owner.token, "DELETE", "/queues/a", "").await.status, 404);

    let page = fixture.allows(&owner.token, "GET", "/audit", "").await.json();
    let created = format!("create_token {} ok", owner.id);
    let expected = [
        "delete_queue a QueueMissing",
        "delete_queue a ok",
        "put_queue b ok",
        "put_queue a ok",
        &created,
    ];
    assert_eq!(summary(&page), expected);
    let newest = &page["records"][0];
    assert_eq!(newest["actor"], format!("token:{}", owner.id));
    assert_eq!((&newest["actor_name"], &newest["address"]), (&json!("role"), &json!("127.0.0.1")));
    let all = fixture.allows(ADMIN, "GET", "/v1/audit", "").await.json();
    assert_eq!(summary(&all).len(), expected.len() + 2);
}

#[tokio::test]
async fn records_and_errors_hold_no_credential() {
    let fixture = Fixture::start().await;
    let token = fixture.role(Role::Reader).await.token;
    let code = r#"{"command":"run hunter2","config":"hunter2","env":{"PASSWORD":"hunter2"}}"#;
    fixture.allows(ADMIN, "PUT", "/codes/c", code).await;
    // A whole token where its id belongs; the second time, it is missing.
    let mut seen = Vec::new();
    for status in [200, 404] {
        let answer = fixture.call(ADMIN, "DELETE", &format!("/tokens/{token}"), "").await;
        assert_eq!(answer.status, status);
        seen.extend(answer.body);
    }
    seen.extend(fixture.call(ADMIN, "PUT", "/secrets/A=hunter2", r#"{"value":"v"}"#).await.body);
    seen.extend(fixture.allows(ADMIN, "GET", "/v1/audit", "").await.body);
    let (seen, secret) = (String::from_utf8(seen).unwrap(), token.rsplit('_').next().unwrap());
    assert!(seen.contains("env=PASSWORD"), "{seen}");
    assert!(!seen.contains("hunter2") && !seen.contains(secret), "{seen}");
}

#[tokio::test]
async fn refusals_are_counted_on_every_api() {
    let fixture = Fixture::start().await;
    let scoped = fixture.scoped(&["invoke:c"]).await.token;
    let (project, queue) = (|| "p".to_owned(), || "q".to_owned());
    let get = GetQueueRequest { project: project(), queue: queue(), stale: false };
    let produce = ProduceRequest { project: project(), queue: queue(), ..Default::default() };
    let consume = ConsumeRequest { project: project(), queue: queue(), ..Default::default() };
    let calls = [
        (GetQueueRequest::SPEC.rpc, get.encode_to_vec()),
        (ProduceRequest::SPEC.rpc, produce.encode_to_vec()),
        (ConsumeRequest::SPEC.rpc, consume.encode_to_vec()),
    ];
    for token in [None, Some("hunter2"), Some("hunter3"), Some(&*scoped), Some(RUNNER_TOKEN)] {
        for path in ["/v1/projects/p/queues", "/3/projects/p/queues", "/2/projects/p/codes"] {
            transport::http(&fixture.server, token, "GET", path, "").await;
        }
        for (rpc, message) in calls.clone() {
            transport::grpc(fixture.server.channel(), token, rpc, message, false)
                .await
                .unwrap_err();
        }
    }
    fixture.code("c", &[]).await;
    let member = fixture.role(Role::Member).await.token;
    let (native, iron) = ("/v1/projects/p/codes/c/webhook?token", "/2/projects/p/tasks/webhook");
    for (path, status, is_warned) in [
        (format!("{native}={scoped}"), 201, false),
        (format!("{native}={member}"), 403, false),
        (format!("{iron}?code_name=c&oauth={member}"), 200, true),
    ] {
        let answer = transport::http(&fixture.server, None, "POST", &path, "a").await;
        let found = (answer.status, answer.header("bessemer-warning").is_some());
        assert_eq!(found, (status, is_warned));
    }
    let metrics = ops::get(&fixture.server, "/metrics").await;
    for line in [
        "bessemer_auth_failures_total{reason=\"missing\"} 6\n",
        "bessemer_auth_failures_total{reason=\"invalid\"} 12\n",
        "bessemer_auth_denials_total 13\n",
        "bessemer_webhook_broad_tokens_total 2\n",
    ] {
        assert!(metrics.contains(line), "{line} in {metrics}");
    }
    assert!(!metrics.contains("hunter") && !metrics.contains("bsm_"), "{metrics}");
}
