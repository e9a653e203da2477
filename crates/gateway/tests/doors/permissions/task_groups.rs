//! A task group lets nobody invoke a code package or read a result without the permission for it.

use bessemer_harness::ADMIN;
use bessemer_model::TaskId;
use bessemer_model::work::{End, Event, Ran, TaskResult, Took};
use serde_json::{Value, json};

use super::fixture::Fixture;

const ONE: &str = r#"{"tasks":[{"code":"part"}]}"#;
const GROUP: &str = r#"{"name":"g","then":{"code":"sum"},"tasks":[{"code":"part"}]}"#;

async fn allowed(fixture: &Fixture, token: &str, method: &str, path: &str, body: &str) -> Value {
    let answer = fixture.allows(token, method, &format!("/task-groups{path}"), body).await;
    serde_json::from_slice(&answer.body).unwrap()
}

fn id(value: &Value) -> TaskId {
    value.as_str().unwrap().parse().unwrap()
}

/// Creates a group named `code`, with one member of it and no callback.
pub async fn create(fixture: &Fixture, code: &str, is_complete: bool) {
    let body = json!({"name": code, "tasks": [{"code": code}], "seal": is_complete});
    let created = allowed(fixture, ADMIN, "POST", "", &body.to_string()).await;
    if is_complete {
        fixture.end(fixture.assign(id(&created["ids"][0])));
    }
}

/// The open group `g`, and its running member.
async fn start() -> (Fixture, TaskId) {
    let fixture = Fixture::start().await;
    fixture.code("part", &["invoke:part"]).await;
    fixture.code("sum", &[]).await;
    let parent = fixture.scoped(&["invoke:part", "invoke:sum"]).await.token;
    let member = fixture.assign(id(&allowed(&fixture, &parent, "POST", "", GROUP).await["ids"][0]));
    (fixture, member)
}

#[tokio::test]
async fn filling_a_group_needs_the_permissions_of_its_callback_and_members() {
    let (fixture, _) = start().await;
    for allow in ["invoke:part", "invoke:sum"] {
        let token = fixture.scoped(&[allow]).await.token;
        fixture.forbids(&token, "POST", "/task-groups", GROUP).await;
        fixture.forbids(&token, "POST", "/task-groups/g/members", ONE).await;
        fixture.forbids(&token, "GET", "/task-groups/g/members", "").await;
    }
    let token = fixture.scoped(&["invoke:part", "manage:part"]).await.token;
    fixture.forbids(&token, "POST", "/task-groups/g/seal", "").await;
    fixture.forbids(&token, "POST", "/task-groups/g/cancel", "").await;
    for body in [
        r#"{"name":"g","seal":true}"#,
        r#"{"name":"h","then":{"queue":"q"}}"#,
        r#"{"name":"h","then":{"code":"part","pool":"gpu"}}"#,
        r#"{"name":"h","tasks":[{"code":"part","pool":"gpu"}]}"#,
    ] {
        fixture.forbids(&token, "POST", "/task-groups", body).await;
    }
    let other = r#"{"name":"g","then":{"code":"part"},"seal":true}"#;
    assert_eq!(fixture.call(&token, "POST", "/task-groups", other).await.status, 409);
    for (allow, count) in [("read:part", 1), ("read:other", 0)] {
        let listed = allowed(&fixture, &fixture.scoped(&[allow]).await.token, "GET", "", "").await;
        assert_eq!(listed["groups"].as_array().unwrap().len(), count);
    }
}

#[tokio::test]
async fn a_member_may_add_members_but_not_seal_or_read_results() {
    let (fixture, member) = start().await;
    let token = fixture.task_token(member).await;
    fixture.forbids(&token, "POST", "/task-groups/@own/seal", "").await;
    fixture.forbids(&token, "GET", "/task-groups/@own/members", "").await;
    fixture.forbids(&token, "POST", "/task-groups/@own/members", &ONE.replace("part", "sum")).await;
    allowed(&fixture, ADMIN, "POST", "/g/seal", "").await;
    allowed(&fixture, &token, "POST", "/@own/members", ONE).await;
    assert_eq!(allowed(&fixture, &token, "GET", "/@own", "").await["pending"], 2);
    assert_eq!(fixture.call(ADMIN, "GET", "/task-groups/@own", "").await.status, 404);
}

#[tokio::test]
async fn a_callback_reads_the_results_of_its_own_group_only() {
    let (fixture, member) = start().await;
    let result = Some(Box::new(TaskResult { body: "partial".into(), ..TaskResult::default() }));
    let ran = Ran {
        end: End::Error,
        message: "log".into(),
        took: Took::default(),
        result,
        retry: None,
        cause: None,
    };
    fixture.report(member, Event::Ended(ran));
    let sealed = allowed(&fixture, ADMIN, "POST", "/g/seal", "").await;
    let callback = fixture.assign(id(&sealed["callback"]["task"]));
    let token = fixture.task_token(callback).await;
    let page = allowed(&fixture, &token, "GET", "/@own/members?results=true", "").await;
    let expected = json!({
        "index": 0, "task": member.to_string(), "code": "part", "state": "failed", "result": "partial",
    });
    assert_eq!(page, json!({"members": [expected]}));
    assert_eq!(
        allowed(&fixture, ADMIN, "GET", "/g/members", "").await["members"][0]["message"],
        "log"
    );
    let stranger = fixture.task_token(fixture.running("sum").await).await;
    fixture.forbids(&stranger, "GET", "/task-groups/g/members", "").await;

    // A retry of the callback has no access to a later group of the same name.
    fixture.end(callback);
    allowed(&fixture, ADMIN, "DELETE", "/g", "").await;
    allowed(&fixture, ADMIN, "POST", "", GROUP).await;
    let retry = fixture.allows(ADMIN, "POST", &format!("/tasks/{callback}/retry"), "{}").await;
    let retry = fixture.assign(id(&serde_json::from_slice::<Value>(&retry.body).unwrap()["id"]));
    let token = fixture.task_token(retry).await;
    fixture.forbids(&token, "GET", "/task-groups/g/members", "").await;
    assert_eq!(fixture.call(&token, "GET", "/task-groups/@own/members", "").await.status, 404);
}
