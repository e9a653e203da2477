//! A revision never gives its tasks permissions or secrets that its uploader could not have.

use bessemer_harness::ADMIN;
use bessemer_model::Role;
use bessemer_wire_core::Message as _;
use bessemer_wire_core::operation::Operation;
use bessemer_wire_core::v1::{CodeSettings, PutCodeRequest};
use serde_json::json;

use super::fixture::Fixture;
use super::transport;
use crate::uploads::zip_of;

const KEEP: &str = r#"{"keep_settings":true}"#;

fn with(field: &str, values: &[&str]) -> String {
    json!({"command": "true", field: values}).to_string()
}

#[tokio::test]
async fn an_upload_grants_only_what_the_uploader_has() {
    let fixture = Fixture::start().await;
    let scoped = fixture.scoped(&["deploy:c", "post:out-*"]).await.token;
    for wider in ["post:*", "post:out*", "post:in", "consume:out-1", "deploy:*"] {
        let body = with("allow", &["post:out-1", wider]);
        assert!(fixture.forbids(&scoped, "PUT", "/codes/c", &body).await.contains(wider));
    }
    fixture
        .allows(&scoped, "PUT", "/codes/c", &with("allow", &["post:out-eu-*", "deploy:c"]))
        .await;

    // The same holds for the token of one of its tasks.
    let task = fixture.task_token(fixture.running("c").await).await;
    fixture.forbids(&task, "PUT", "/codes/c", &with("allow", &["post:out-*"])).await;
    fixture.allows(&task, "PUT", "/codes/c", &with("allow", &["post:out-eu-1"])).await;

    let (member, owner) = (fixture.role(Role::Member).await, fixture.role(Role::Owner).await);
    let all_but_manage = ["post:*", "consume:*", "invoke:*", "read:*", "deploy:*"];
    fixture.allows(&member.token, "PUT", "/codes/c", &with("allow", &all_but_manage)).await;
    fixture.forbids(&member.token, "PUT", "/codes/c", &with("allow", &["manage:q"])).await;
    fixture.allows(&owner.token, "PUT", "/codes/c", &with("allow", &["manage:*"])).await;
}

#[tokio::test]
async fn kept_and_restored_permissions_count_too() {
    let fixture = Fixture::start().await;
    let lacking = [fixture.scoped(&["deploy:c"]).await, fixture.role(Role::Member).await];
    let holding = fixture.scoped(&["deploy:c", "manage:q*"]).await.token;
    for token in lacking.map(|minted| minted.token) {
        fixture.code("c", &["manage:q"]).await;
        assert!(fixture.forbids(&token, "PUT", "/codes/c", KEEP).await.contains("manage:q"));
        fixture.allows(&holding, "PUT", "/codes/c", KEEP).await;
        let dropping = r#"{"keep_settings":true,"drop_settings":["allow"]}"#;
        let dropped = fixture.allows(&token, "PUT", "/codes/c", dropping).await.json();
        assert_eq!(dropped["dropped_settings"], json!(["allow"]));
        fixture.forbids(&token, "POST", "/codes/c/rollback", "{}").await;
        fixture.allows(&holding, "POST", "/codes/c/rollback", "{}").await;
        let restored = fixture.allows(ADMIN, "GET", "/codes/c", "").await.json();
        assert!(restored.to_string().contains("manage:q"), "{restored}");
    }
}

#[tokio::test]
async fn a_scoped_uploader_keeps_secrets_but_adds_only_those_it_names() {
    let fixture = Fixture::start().await;
    for name in ["DB", "C_KEY"] {
        fixture.secret(name).await;
    }
    let token = fixture.scoped(&["deploy:c", "deploy:C_*", "read:*"]).await.token;
    let error = fixture.forbids(&token, "PUT", "/codes/c", &with("secrets", &["DB"])).await;
    assert!(error.contains("deploy:DB"), "{error}");
    let member = fixture.role(Role::Member).await.token;
    fixture.allows(&member, "PUT", "/codes/c", &with("secrets", &["DB"])).await;
    fixture.allows(&token, "PUT", "/codes/c", KEEP).await;
    fixture.allows(&token, "PUT", "/codes/c", &with("secrets", &["DB", "C_KEY"])).await;
    fixture.forbids(&token, "PUT", "/codes/C_2", &with("secrets", &["DB"])).await;

    // Once it is detached, a rollback would add it again.
    fixture.allows(&member, "PUT", "/codes/c", &with("secrets", &[])).await;
    fixture.forbids(&token, "POST", "/codes/c/rollback", "{}").await;
    fixture.allows(&member, "POST", "/codes/c/rollback", "{}").await;
}

#[tokio::test]
async fn a_forbidden_upload_stores_no_package() {
    let fixture = Fixture::start().await;
    fixture.code("c", &["post:*"]).await;
    let token = fixture.scoped(&["deploy:c"]).await.token;
    for keep_settings in [false, true] {
        let allow = if keep_settings { Vec::new() } else { vec!["post:*".to_owned()] };
        let put = PutCodeRequest {
            project: "p".into(),
            code: "c".into(),
            settings: Some(CodeSettings { command: "true".into(), allow, ..Default::default() }),
            package: Some(zip_of(10).into()),
            keep_settings,
            ..Default::default()
        };
        let (mark, rpc) = (fixture.mark().await, PutCodeRequest::SPEC.rpc);
        let channel = fixture.server.channel();
        let refused = transport::grpc(channel, Some(&token), rpc, put.encode_to_vec(), false).await;
        assert_eq!(refused.unwrap_err().code(), tonic::Code::PermissionDenied);
        let (proposals, records) = fixture.since(mark).await;
        assert_eq!((proposals, records.len()), (1, 1), "only the denial is stored");
    }
}
