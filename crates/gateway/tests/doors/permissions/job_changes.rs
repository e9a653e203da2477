//! Hooks, edited retries and cancellations for a deletion need the permissions of what they do.

use bessemer_harness::ADMIN;
use bessemer_model::Role;
use serde_json::json;

use super::fixture::Fixture;

#[tokio::test]
async fn on_cancel_needs_the_permission_to_send_to_its_destination() {
    let fixture = Fixture::start().await;
    fixture.code("hook", &[]).await;
    let deployer = fixture.scoped(&["deploy:c"]).await.token;
    let destinations =
        [(json!({"code": "hook"}), "invoke:hook"), (json!({"queue": "dropped"}), "post:dropped")];
    for (to, permission) in destinations {
        let body = json!({"command": "true", "on_cancel": to}).to_string();
        let error = fixture.forbids(&deployer, "PUT", "/codes/c", &body).await;
        assert!(error.contains(permission), "{error}");
        let sender = fixture.scoped(&["deploy:c", permission]).await.token;
        fixture.allows(&sender, "PUT", "/codes/c", &body).await;
        // A destination that the function already has may stay.
        fixture.allows(&deployer, "PUT", "/codes/c", &body).await;
    }
}

#[tokio::test]
async fn a_deletion_cancels_only_for_a_caller_that_may_erase() {
    let fixture = Fixture::start().await;
    fixture.code("c", &[]).await;
    let task = fixture.submit("c").await;
    let (path, body) = (
        format!("/tasks/{task}"),
        json!({"tasks": [task.to_string()], "cancel": true}).to_string(),
    );
    for lacking in [
        fixture.scoped(&["manage:c", "invoke:c", "read:c"]).await,
        fixture.scoped(&["erase:other", "manage:c"]).await,
        fixture.role(Role::Member).await,
    ] {
        fixture.forbids(&lacking.token, "POST", "/task-deletions", &body).await;
    }
    let found = fixture.allows(ADMIN, "GET", &path, "").await.json();
    assert!(found["ended_at_ms"].is_null(), "{found}");

    let eraser = fixture.scoped(&["erase:c"]).await.token;
    fixture.allows(&eraser, "POST", "/task-deletions", &body).await;
    assert_eq!(fixture.call(ADMIN, "GET", &path, "").await.status, 404);
}

#[tokio::test]
async fn a_retry_with_a_payload_needs_the_permissions_of_any_retry() {
    let fixture = Fixture::start().await;
    fixture.code("c", &[]).await;
    let task = fixture.submit("c").await;
    let (path, body) = (format!("/tasks/{task}/retry"), r#"{"payload":"edited"}"#);
    for lacking in [["invoke:c", "read:c"], ["manage:c", "read:c"], ["manage:d", "invoke:d"]] {
        fixture.forbids(&fixture.scoped(&lacking).await.token, "POST", &path, body).await;
    }
    let token = fixture.scoped(&["manage:c", "invoke:c"]).await.token;
    fixture.allows(&token, "POST", &path, body).await;
    assert_eq!(fixture.job(fixture.assign(task)).await.payload, b"edited");
}
