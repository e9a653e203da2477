//! The API carries every option of a task, through each setting that holds one, with the permissions
//! of a submit. The engine's `ways_in.rs` tests what the options then do.

use std::collections::BTreeSet;

use bessemer_harness::ADMIN;
use bessemer_model::work::{OptionKind, TaskOption, WayIn};
use bessemer_wire_core::reflect::Object;
use bessemer_wire_core::v1;
use serde_json::{Value, json};

use super::fixture::Fixture;

/// The fields of `option`, and of the options that it requires.
fn fields(option: TaskOption) -> Value {
    let value = match (option, option.kind()) {
        (TaskOption::EarlyId, _) => json!("ea0000000000000000000001"),
        (TaskOption::RetryOf, _) => json!("7461736b0000000000000001"),
        (TaskOption::Tracestate, _) => json!("a=b"),
        (_, OptionKind::Trace) => json!(format!("00-{}-{}-01", "1".repeat(32), "1".repeat(16))),
        (_, OptionKind::Flag) => json!(true),
        (_, OptionKind::Duration(..) | OptionKind::Delay) => json!(7_000),
        (_, OptionKind::Identifier(_) | OptionKind::Text(_)) => json!("own"),
        (_, OptionKind::Serial | OptionKind::Cost) => json!(7),
        (_, OptionKind::Priority) => json!("high"),
    };
    let mut all = match option {
        TaskOption::Replace | TaskOption::Supersede => fields(TaskOption::Unique),
        TaskOption::DelayMax => fields(TaskOption::Replace),
        TaskOption::Tracestate => fields(TaskOption::Traceparent),
        _ => json!({"code": "c"}),
    };
    all[option.field()] = value;
    all
}

#[test]
fn the_protocol_has_a_field_for_each_option_and_for_nothing_else() {
    let keys = |object: &dyn Object| {
        BTreeSet::from_iter(object.fields().iter().map(|field| field.key.to_owned()))
    };
    let expected = |way: WayIn| {
        let allowed = TaskOption::ALL.iter().filter(|option| way.refusal(**option).is_none());
        let others = ["code", "payload", "limit_costs"].map(String::from);
        BTreeSet::from_iter(allowed.map(|option| option.field()).chain(others))
    };
    assert_eq!(keys(&v1::NewTask::default()), expected(WayIn::Submit));
    assert_eq!(keys(&v1::TaskPatch::default()), expected(WayIn::OneTimeSchedule));
}

#[tokio::test]
async fn each_setting_shows_the_options_of_its_task_or_says_why_it_refuses_them() {
    let fixture = Fixture::start().await;
    fixture.code("c", &[]).await;
    for (index, &option) in TaskOption::ALL.iter().enumerate() {
        let (task, field, name) = (fields(option), option.field(), format!("n{index}"));
        let subscribers = [json!({"name": "s", "url": "ironworker:///c", "task": task})];
        let later = super::fixture::NOW_MS + 3_600_000;
        let schedule = |every: Option<u64>| {
            let name = format!("{name}-{}", every.is_some());
            let one = json!({"name": name, "task": task, "start_at_ms": later, "every_ms": every});
            (json!({"schedules": [one]}), format!("/schedules/{name}"))
        };
        let same = |path: String, body| ("PUT", path.clone(), (body, path));
        let settings = [
            (WayIn::OneTimeSchedule, ("POST", "/schedules".into(), schedule(None)), ""),
            (WayIn::Schedule, ("POST", "/schedules".into(), schedule(Some(60_000))), ""),
            (
                WayIn::Trigger,
                same("/routes".into(), json!({"method": "POST", "path": "/a", "task": task})),
                "/routes/0",
            ),
            (
                WayIn::Trigger,
                same("/queues/pushed".into(), json!({"push": {"subscribers": subscribers}})),
                "/push/subscribers/0",
            ),
            (
                WayIn::Trigger,
                same(
                    "/codes/first".into(),
                    json!({"command": "true", "on_success": {"task": task}}),
                ),
                "/on_success",
            ),
            (
                WayIn::QueueWorker,
                same("/queues/pulled".into(), json!({"worker": {"code": "c", "task": task}})),
                "/worker",
            ),
        ];
        for (way, (method, path, (body, shown_at)), pointer) in settings {
            let answer = fixture.call(ADMIN, method, &path, &body.to_string()).await;
            let text = String::from_utf8_lossy(&answer.body).into_owned();
            if let Some(why) = way.refusal(option) {
                assert!(answer.status == 400 && text.contains(why), "{field} in {path}: {text}");
                continue;
            }
            assert!(answer.status < 300, "{field} in {path}: {text}");
            let shown = fixture.allows(ADMIN, "GET", &shown_at, "").await.json();
            // A pool and a timeout may stand beside the task.
            let found = [format!("{pointer}/task/{field}"), format!("{pointer}/{field}")];
            let found = found.iter().find_map(|at| shown.pointer(at).filter(|it| *it != ""));
            assert_eq!(found, Some(&task[&field]), "{field} in {path}: {shown}");
        }
    }
}

#[tokio::test]
async fn a_patch_changes_only_its_options_and_an_erasure_finds_a_schedule_by_its_key() {
    let fixture = Fixture::start().await;
    fixture.code("c", &[]).await;
    let task = json!({"code": "c", "payload": "a", "key": "acme", "unique": "u", "cost": 5});
    let schedules = [("own", task), ("other", json!({"code": "c"}))]
        .map(|(name, task)| json!({"name": name, "task": task, "every_ms": 60_000}));
    fixture.allows(ADMIN, "POST", "/schedules", &json!({"schedules": schedules}).to_string()).await;
    let patch = json!({"task": {"replace": true}, "clear": ["cost"]});
    fixture.allows(ADMIN, "PATCH", "/schedules/own", &patch.to_string()).await;

    let listed = fixture.allows(ADMIN, "GET", "/schedules?key=acme", "").await.json();
    let [own] = &listed["schedules"].as_array().unwrap()[..] else { panic!("{listed}") };
    let found = ["payload", "unique", "replace", "cost"].map(|field| own["task"][field].clone());
    assert_eq!(found, [json!("a"), json!("u"), json!(true), Value::Null]);
    fixture.allows(ADMIN, "DELETE", "/schedules/own", "").await;
    assert_eq!(fixture.call(ADMIN, "GET", "/schedules/own", "").await.status, 404);
}

#[tokio::test]
async fn options_that_reach_other_tasks_need_the_permissions_for_those() {
    let fixture = Fixture::start().await;
    fixture.code("c", &[]).await;
    fixture.code("writer", &[]).await;
    let invoker = fixture.scoped(&["invoke:c", "manage:c"]).await.token;

    // An invocation returns the result of the task that `unique` finds.
    let invoke = "/codes/c/invoke?wait_ms=0&task=%7B%22unique%22%3A%22u%22%7D";
    assert!(fixture.forbids(&invoker, "POST", invoke, "").await.contains("read:c"));
    let reader = fixture.scoped(&["invoke:c", "read:c"]).await.token;
    let mut ids = BTreeSet::new();
    for _ in 0..2 {
        let answer = fixture.allows(&reader, "POST", invoke, "").await;
        ids.insert(answer.header("bessemer-task-id").unwrap().to_owned());
    }
    assert_eq!(ids.len(), 1);

    let schedules = json!({"schedules": [{"task": {"code": "c", "reference": "r"}}]}).to_string();
    assert!(
        fixture.forbids(&invoker, "POST", "/schedules", &schedules).await.contains("reference")
    );

    let outbox = json!({"written_at_us": 1, "writer": fixture.submit("writer").await.to_string()});
    let row = json!({"tasks": [{"code": "c"}], "outbox": outbox}).to_string();
    let sweeper = fixture.scoped(&["invoke:c", "invoke:writer"]).await.token;
    for (token, is_allowed) in [(invoker, false), (sweeper, true)] {
        let bearer = format!("Bearer {token}");
        let headers = [("Authorization", &*bearer), ("Idempotency-Key", "bessemer-outbox:a")];
        let answer = fixture.server.call_with("POST", "/v1/projects/p/tasks", &headers, &row).await;
        assert_eq!(answer.status < 300, is_allowed, "{}", String::from_utf8_lossy(&answer.body));
    }
}

#[tokio::test]
async fn correcting_a_subscriber_keeps_its_signing_secret_and_its_task() {
    let fixture = Fixture::start().await;
    fixture.secret("KEY").await;
    let url = |path: &str| format!("http://{}/{path}", fixture.server.ops);
    let subscribers = json!([
        {"name": "http", "url": url("wrong"), "signing_secret": "KEY"},
        {"name": "local", "url": "ironworker:///wrong?pool=gpu", "task": {"key": "acme"}},
    ]);
    let queue = json!({"push": {"subscribers": subscribers}}).to_string();
    fixture.allows(ADMIN, "PUT", "/queues/q", &queue).await;
    let add = async |token: &str, subscribers: &Value| {
        let body = json!({"subscribers": subscribers}).to_string();
        fixture.call(token, "POST", "/queues/q/subscribers", &body).await
    };

    let mut corrected =
        json!([{"name": "http", "url": url("right")}, {"name": "local", "url": "ironworker:///c"}]);
    // Whoever redirects signed requests can have any body signed.
    let manager = fixture.scoped(&["manage:q", "invoke:c"]).await.token;
    assert_eq!(add(&manager, &corrected).await.status, 403);
    let all = add(ADMIN, &corrected).await.json()["subscribers"].take();
    assert_eq!([&all[0]["signing_secret"], &all[1]["task"]["key"]], ["KEY", "acme"]);
    assert_ne!(all[1]["task"]["pool"], "gpu");

    (corrected[0]["signing_secret"], corrected[1]["task"]) = (json!(""), json!({}));
    let all = add(ADMIN, &corrected).await.json()["subscribers"].take();
    assert!(all[0]["signing_secret"].is_null() && all[1]["task"].is_null(), "{all}");
}
