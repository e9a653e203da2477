//! Requests that need several permissions, and what a task may do with its own.

use bessemer_harness::ADMIN;
use bessemer_model::work::MessageSlot;
use bessemer_model::{QueueName, RunnerId, TaskId, WorkCommand};
use serde_json::{Value, json};

use super::fixture::{Fixture, RUNNER};

fn transaction(commands: &[Value]) -> String {
    json!({ "commands": commands }).to_string()
}

fn post(queue: &str) -> Value {
    json!({"post": {"queue": queue, "messages": [{"body": "a"}]}})
}

#[tokio::test]
async fn each_member_of_a_transaction_needs_its_permission() {
    let fixture = Fixture::start().await;
    for (member, needed) in [
        ("post", "post"),
        ("reserve", "consume"),
        ("ack", "consume"),
        ("touch", "consume"),
        ("extend", "consume"),
        ("release", "consume"),
        ("put_queue", "manage"),
        ("clear", "manage"),
        ("delete_queue", "manage"),
    ] {
        fixture.server.post(member, "a").await;
        let (id, reservation) = fixture.server.reserve(member, "{}").await;
        let mut command = match member {
            "post" => json!({"messages": [{"body": "a"}]}),
            "ack" => json!({"messages": [{"id": id, "reservation_id": reservation}]}),
            "touch" | "extend" | "release" => json!({"id": id, "reservation_id": reservation}),
            "put_queue" => json!({"settings": {}}),
            _ => json!({}),
        };
        command["queue"] = member.into();
        let body = transaction(&[post("out"), json!({ member: command })]);
        // Every other action on every name, and this action on other names.
        let mut allow = ["post", "consume", "invoke", "read", "deploy", "manage"]
            .map(|action| format!("{action}:{}", if action == needed { "out" } else { "*" }));
        let lacking = fixture.scoped(&allow.each_ref().map(String::as_str)).await.token;
        let error = fixture.forbids(&lacking, "POST", "/transactions", &body).await;
        allow[0] = format!("{needed}:{member}");
        assert!(error.contains(&allow[0]), "{error}");
        let token = fixture.scoped(&["post:out", &allow[0]]).await.token;
        fixture.allows(&token, "POST", "/transactions", &body).await;
    }
    assert_eq!(fixture.server.size("out").await, 9);
    let member = fixture.role(bessemer_model::Role::Member).await.token;
    let delete = transaction(&[json!({"delete_queue": {"queue": "out"}})]);
    fixture.forbids(&member, "POST", "/transactions", &delete).await;
}

#[tokio::test]
async fn a_dead_letter_target_needs_post_and_a_worker_needs_invoke() {
    let fixture = Fixture::start().await;
    fixture.code("c", &[]).await;
    let lacking = fixture.scoped(&["manage:*", "post:q", "invoke:q", "deploy:*"]).await.token;
    for (settings, needed) in [
        (json!({"dead_letter": {"queue": "dead"}}), "post:dead"),
        (json!({"worker": {"code": "c"}}), "invoke:c"),
    ] {
        let member = json!({"queue": "q", "settings": settings});
        let mut requests = vec![
            ("PUT", "/queues/q", settings.to_string()),
            ("POST", "/transactions", transaction(&[json!({ "put_queue": member })])),
        ];
        if needed == "post:dead" {
            let body = json!({"queue": {"dead_letter": {"queue_name": "dead"}}}).to_string();
            requests.extend(
                ["PUT", "PATCH"].map(|verb| (verb, "/3/projects/p/queues/q", body.clone())),
            );
        }
        let token = fixture.scoped(&["manage:q", needed]).await.token;
        let unmanaged = fixture.scoped(&[needed]).await.token;
        for (method, path, body) in requests {
            assert!(fixture.forbids(&lacking, method, path, &body).await.contains(needed));
            fixture.forbids(&unmanaged, method, path, &body).await;
            fixture.allows(&token, method, path, &body).await;
        }
    }
    fixture.allows(&lacking, "PUT", "/queues/q", r#"{"worker":null,"dead_letter":null}"#).await;
}

#[tokio::test]
async fn every_code_of_a_batch_and_both_codes_of_a_moved_schedule_are_checked() {
    let fixture = Fixture::start().await;
    fixture.code("mine", &[]).await;
    fixture.code("theirs", &[]).await;
    let token = fixture.scoped(&["manage:mine", "invoke:mine"]).await.token;
    let tasks = [json!({"code": "mine"}), json!({"code": "theirs"})];
    fixture.forbids(&token, "POST", "/tasks", &json!({ "tasks": tasks }).to_string()).await;
    let schedules = json!({"schedules": tasks.map(|task| json!({ "task": task }))});
    fixture.forbids(&token, "POST", "/schedules", &schedules.to_string()).await;
    for (from, to) in [("mine", "theirs"), ("theirs", "mine")] {
        let path = format!("/schedules/{}", fixture.schedule(from).await);
        let body = json!({"task": {"code": to}, "start_at_ms": 1_800_000_000_000_u64}).to_string();
        fixture.forbids(&token, "PUT", &path, &body).await;
        fixture.forbids(&token, "PATCH", &path, &body).await;
        let body = json!({ "code_name": to }).to_string();
        fixture.forbids(&token, "PUT", &format!("/2/projects/p{path}"), &body).await;
    }
}

#[tokio::test]
async fn guessing_ids_reveals_no_name_that_lists_hide() {
    let fixture = Fixture::start().await;
    let code = fixture.code("acquisition", &[]).await;
    let (task, schedule) =
        (fixture.running("acquisition").await, fixture.schedule("acquisition").await);
    let token = fixture.scoped(&["read:a", "manage:a", "invoke:a", "deploy:a"]).await.token;
    for (method, path) in [
        ("GET", format!("/tasks/{task}")),
        ("GET", format!("/tasks/{task}/log")),
        ("POST", format!("/tasks/{task}/cancel")),
        ("GET", format!("/schedules/{schedule}")),
        ("POST", format!("/schedules/{schedule}/run")),
        ("GET", format!("/2/projects/p/codes/{code}")),
        ("DELETE", format!("/2/projects/p/codes/{code}")),
    ] {
        let error = fixture.forbids(&token, method, &path, "").await;
        assert!(!error.contains("acquisition") && error.contains(":NAME"), "{error}");
    }
    let reader = fixture.scoped(&["read:*", "manage:a"]).await.token;
    let error = fixture.forbids(&reader, "POST", &format!("/tasks/{task}/cancel"), "").await;
    assert!(error.contains("manage:acquisition"), "{error}");
}

/// Starts a task for the next message of the queue `in`. Returns it with its token and its
/// reservation id.
async fn worker_task(fixture: &Fixture) -> (TaskId, String, String) {
    let (project, queue) = (fixture.project().clone(), QueueName::new("in"));
    let slots = vec![MessageSlot {
        project,
        queue,
        runner: RunnerId::new(RUNNER),
        incarnation: 1,
        slot: None,
    }];
    fixture.apply(WorkCommand::AssignMessages { slots });
    let listed = fixture.allows(ADMIN, "GET", "/tasks", "").await.json();
    let task = listed["tasks"][0]["id"].as_str().expect("a task").parse().expect("an id");
    let env = fixture.job(task).await.program.env;
    let found = env.into_iter().find(|(name, _)| &**name == "RESERVATION_ID");
    (task, fixture.task_token(task).await, found.expect("a reservation").1.into())
}

#[tokio::test]
async fn a_task_acks_its_own_message_and_posts_in_one_transaction() {
    let fixture = Fixture::start().await;
    fixture.code("c", &["post:out"]).await;
    fixture.allows(ADMIN, "PUT", "/queues/in", r#"{"worker":{"code":"c"}}"#).await;
    let (own, other) = (fixture.server.post("in", "a").await, fixture.server.post("in", "b").await);
    let (task, token, reservation) = worker_task(&fixture).await;
    let ack = |queue: &str, ids: &[&str]| {
        let handle = |id| json!({"id": id, "reservation_id": reservation});
        let messages: Vec<Value> = ids.iter().map(handle).collect();
        json!({"ack": {"queue": queue, "messages": messages}})
    };
    for refused in [
        [ack("in", &[&other]), post("out")],
        [ack("in", &[&own, &other]), post("out")],
        [ack("out", &[&own]), post("out")],
        [ack("in", &[&own]), post("in")],
        [json!({"reserve": {"queue": "in"}}), post("out")],
        [json!({"clear": {"queue": "in"}}), post("out")],
    ] {
        fixture.forbids(&token, "POST", "/transactions", &transaction(&refused)).await;
    }
    fixture.forbids(&token, "POST", "/queues/in/reservations", "{}").await;
    let release = format!("/3/projects/p/queues/in/messages/{own}/release");
    fixture.forbids(&token, "POST", &release, "{}").await;
    fixture.forbids(&token, "DELETE", "/3/projects/p/queues/in/messages", "{}").await;

    let body = transaction(&[ack("in", &[&own]), post("out")]);
    fixture.allows(&token, "POST", "/transactions", &body).await;
    assert_eq!((fixture.server.size("in").await, fixture.server.size("out").await), (1, 1));
    fixture.end(task);
    assert_eq!(fixture.call(&token, "POST", "/transactions", &body).await.status, 401);

    let (_, token, reservation) = worker_task(&fixture).await;
    let path = format!("/3/projects/p/queues/in/messages/{other}");
    let body = json!({ "reservation_id": reservation }).to_string();
    fixture.allows(&token, "DELETE", &path, &body).await;
    assert_eq!((fixture.server.size("in").await, fixture.server.size("out").await), (0, 1));
}

#[tokio::test]
async fn a_task_reports_its_own_progress_and_nothing_else() {
    let fixture = Fixture::start().await;
    fixture.code("c", &[]).await;
    let (own, sibling) = (fixture.running("c").await, fixture.running("c").await);
    let token = fixture.task_token(own).await;
    for (api, percent) in [("/v1/projects/p", 10), ("/2/projects/p", 20)] {
        let body = json!({ "percent": percent }).to_string();
        fixture.allows(&token, "POST", &format!("{api}/tasks/{own}/progress"), &body).await;
        let shown = fixture.allows(ADMIN, "GET", &format!("/tasks/{own}"), "").await.json();
        assert_eq!(shown["percent"], percent);
        fixture.forbids(&token, "POST", &format!("{api}/tasks/{sibling}/progress"), &body).await;
        fixture.forbids(&token, "POST", &format!("{api}/tasks/{own}/cancel"), "").await;
        fixture.forbids(&token, "POST", &format!("{api}/tasks/{own}/retry"), "{}").await;
        fixture.forbids(&token, "GET", &format!("{api}/tasks/{own}"), "").await;
    }
}
