//! Failures grouped by cause, the filters of ListTasks, and the bounds of both.

use bessemer_model::work::End;
use serde_json::{Value, json};

use crate::client::Server;

async fn start() -> Server {
    let server = Server::start().await;
    for code in ["a", "b"] {
        let put = server.v1("PUT", &format!("/codes/{code}"), r#"{"command":"true"}"#).await;
        assert_eq!(put.status, 200);
    }
    server
}

/// Returns the id of the first.
async fn submit(server: &Server, code: &str, count: usize) -> String {
    let body = json!({"tasks": vec![json!({"code": code}); count]}).to_string();
    server.v1("POST", "/tasks", &body).await.json()["ids"][0].as_str().unwrap().to_owned()
}

async fn ended(server: &Server, code: &str, end: End, message: &str, log: &str) -> String {
    let task = submit(server, code, 1).await;
    server.begin(&task);
    if !log.is_empty() {
        server.logged(&task, 0, log);
    }
    server.end(&task, end, message);
    task
}

async fn get(server: &Server, path: &str) -> Value {
    let answer = server.v1("GET", path, "").await;
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.json()
}

fn each(list: &Value, key: &str) -> Value {
    list.as_array().unwrap().iter().map(|one| one[key].clone()).collect()
}

#[tokio::test]
async fn failures_are_grouped_and_a_cause_selects_its_tasks() {
    let server = start().await;
    let first = ended(&server, "a", End::Error, "exit code 1: no order 7", "").await;
    ended(&server, "a", End::Error, "exit code 2: no order 7", "").await;
    ended(&server, "b", End::Error, "exit code 1: no order 7", &"é".repeat(5_000)).await;
    ended(&server, "a", End::TimedOut, "exit code 1: no order 7", "").await;
    ended(&server, "a", End::Complete, "", "").await;
    ended(&server, "a", End::Cancelled, "", "").await;
    server.world.node.pass(5_000);
    let last = ended(&server, "a", End::Error, "exit code 1: no order 812", "a\nlast\r\n \n").await;

    let found = get(&server, "/task-failures").await;
    assert_eq!(each(&found["groups"], "count"), json!([2, 1, 1, 1]));
    assert_eq!((&found["examined"], &found["partial"]), (&json!(7), &json!(false)));
    let group = &found["groups"][0];
    let shown = ["code", "state", "message", "example_task", "last_line"].map(|key| &group[key]);
    assert_eq!(json!(shown), json!(["a", "error", "exit code 1: no order 812", last, "last"]));
    let last_at = group["last_at_ms"].as_u64().unwrap();
    assert!(group["first_at_ms"].as_u64().unwrap() < last_at);
    assert_eq!(found["groups"][2]["last_line"], "é".repeat(150));
    for filter in ["code=b".to_owned(), format!("from_ms={}", last_at - 1_000)] {
        let found = get(&server, &format!("/task-failures?{filter}")).await;
        assert_eq!(
            (each(&found["groups"], "count"), &found["partial"]),
            (json!([1]), &json!(false))
        );
    }

    let of_cause = format!("/tasks?cause={}", group["cause"].as_str().unwrap());
    assert_eq!(each(&get(&server, &of_cause).await["tasks"], "id"), json!([last, first]));
    assert_eq!(server.v1("POST", &format!("/tasks/{last}/retry"), "{}").await.status, 201);
    let open = get(&server, &format!("{of_cause}&not_retried=true")).await;
    assert_eq!(each(&open["tasks"], "id"), json!([first]));
    let open = get(&server, "/task-failures?not_retried=true").await;
    assert_eq!(each(&open["groups"], "count"), json!([1, 1, 1, 1]));
    assert_eq!(server.v1("GET", "/tasks?cause=why", "").await.status, 400);
    assert_eq!(server.call("GET", "/v1/projects/none/task-failures", "").await.status, 404);
}

#[tokio::test]
async fn a_request_examines_a_bounded_number_of_tasks_but_finds_the_running_ones() {
    let server = start().await;
    let failed = ended(&server, "a", End::Error, "exit code 1", "").await;
    let running = [submit(&server, "a", 1).await, submit(&server, "a", 1).await];
    running.iter().for_each(|task| server.begin(task));
    for _ in 0..3 {
        submit(&server, "a", 700).await;
    }
    let page = get(&server, "/task-failures").await;
    assert_eq!(
        json!([page["groups"], page["examined"], page["partial"]]),
        json!([[], 2_000, true])
    );
    let next = page["next"].as_str().unwrap();
    let page = get(&server, &format!("/task-failures?previous={next}")).await;
    assert_eq!(each(&page["groups"], "example_task"), json!([failed]));
    assert_eq!(json!([page["examined"], page["partial"]]), json!([103, false]));
    let page = get(&server, "/tasks?state=error&examine_max=2000").await;
    assert_eq!(page, json!({"tasks": [], "next": next}));
    assert_eq!(each(&get(&server, "/tasks?state=error").await["tasks"], "id"), json!([failed]));
    assert_eq!(server.v1("GET", "/tasks?examine_max=20001", "").await.status, 400);

    let page = get(&server, "/tasks?state=running&per_page=1&examine_max=1").await;
    assert_eq!(
        json!([each(&page["tasks"], "id"), page["next"]]),
        json!([[running[1]], running[1]])
    );
    let page =
        get(&server, &format!("/tasks?state=preparing,running&previous={}", running[1])).await;
    assert_eq!(json!([each(&page["tasks"], "id"), page["next"]]), json!([[running[0]], null]));
    server.world.node.create_project("other", Default::default());
    let other = server.call("GET", "/v1/projects/other/tasks?state=running", "").await;
    assert_eq!(other.json(), json!({"tasks": []}));
}

#[tokio::test]
async fn a_response_ends_at_a_hundred_causes() {
    let server = start().await;
    for status in 1..=101 {
        ended(&server, "a", End::Error, &format!("exit code {status}"), "").await;
    }
    let page = get(&server, "/task-failures").await;
    assert_eq!(page["groups"].as_array().unwrap().len(), 100);
    let rest = format!("/task-failures?previous={}", page["next"].as_str().unwrap());
    assert_eq!(each(&get(&server, &rest).await["groups"], "message"), json!(["exit code 1"]));
}

#[tokio::test]
async fn end_times_are_inclusive_and_read_only_the_tasks_that_ended_then() {
    let server = start().await;
    let slow = submit(&server, "a", 1).await;
    let early = ended(&server, "a", End::Error, "exit code 1", "").await;
    server.world.node.pass(5_000);
    let quick = ended(&server, "a", End::Error, "exit code 1", "").await;
    server.begin(&slow);
    server.end(&slow, End::Error, "exit code 1");
    submit(&server, "a", 50).await;
    let at = get(&server, &format!("/tasks/{early}")).await["ended_at_ms"].as_u64().unwrap();

    let page = get(&server, &format!("/tasks?ended_from_ms={at}&ended_to_ms={at}")).await;
    assert_eq!(json!([each(&page["tasks"], "id"), page["next"]]), json!([[early], null]));
    let later = format!("ended_from_ms={}", at + 1);
    let page = get(&server, &format!("/task-failures?{later}")).await;
    assert_eq!(json!([each(&page["groups"], "count"), page["examined"]]), json!([[2], 2]));
    let page = get(&server, &format!("/tasks?{later}&examine_max=1")).await;
    assert_eq!(json!([each(&page["tasks"], "id"), page["next"]]), json!([[quick], quick]));
    let page = get(&server, &format!("/tasks?{later}&previous={quick}")).await;
    assert_eq!(json!([each(&page["tasks"], "id"), page["next"]]), json!([[slow], null]));
    for wrong in [format!("{later}&ended_to_ms={at}"), "ended_from_ms=1800000000".into()] {
        assert_eq!(server.v1("GET", &format!("/tasks?{wrong}"), "").await.status, 400);
    }
}
