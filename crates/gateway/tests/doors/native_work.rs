//! Codes, tasks and schedules in `/v1`.

use bessemer_model::Role;
use bessemer_model::work::End;
use bessemer_service::{Caller, NewToken};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::client::{Answer, Server, request};
use crate::native::problem;
use crate::uploads::{form, zip_of};

const SETTINGS: &str = r#"{"command":"sh hello.sh"}"#;

impl Server {
    /// Puts a code by a form, as curl does.
    async fn put_form(&self, code: &str, parts: &[(&str, &[u8])]) -> Answer {
        self.raw(&form("PUT", &format!("/v1/projects/p/codes/{code}"), parts)).await
    }

    async fn put_hello(&self) {
        let put = self.v1("PUT", "/codes/hello", SETTINGS).await;
        assert_eq!(put.json()["name"], "hello", "{put:?}");
    }

    /// Submits one task of `hello`; gives its id.
    async fn submit(&self, task: Value) -> String {
        let mut task = task;
        task["code"] = json!("hello");
        let answer = self.v1("POST", "/tasks", &json!({"tasks": [task]}).to_string()).await;
        assert_eq!(answer.status, 201, "{answer:?}");
        answer.json()["ids"][0].as_str().expect("an id").to_owned()
    }

    /// Asks for an answer that is written while it is told.
    async fn stream(&self, rest: &str, headers: &[(&str, &str)]) -> TcpStream {
        let mut stream = self.connect().await;
        let asked = request("GET", &format!("/v1/projects/p{rest}"), headers, "");
        stream.write_all(&asked).await.expect("written");
        stream
    }
}

/// Reads until `text` has come; gives all that came.
async fn read_until(stream: &mut TcpStream, text: &str) -> String {
    let mut bytes = Vec::new();
    while !String::from_utf8_lossy(&bytes).contains(text) {
        let read = stream.read_buf(&mut bytes).await.expect("readable");
        assert!(read > 0, "it ended with {}", bytes.escape_ascii());
    }
    String::from_utf8(bytes).expect("text")
}

#[tokio::test]
async fn a_code_from_upload_to_deletion() {
    let server = Server::start().await;
    let zip = zip_of(600_000);
    let made =
        server.put_form("hello", &[("package", &zip), ("settings", SETTINGS.as_bytes())]).await;
    assert_eq!((made.status, made.json()), (200, json!({"name": "hello", "revision": 1})));
    // Settings alone are a new revision with the same package.
    let body = r#"{"file_name":"hello.sh","runtime":"sh","env":{"B":"2","A":"1"},"retries":2,
        "retry_delay_ms":5,"concurrency_max":3,"priority":"high"}"#;
    assert_eq!(server.v1("PUT", "/codes/hello", body).await.json()["revision"], 2);
    let mut code = server.v1("GET", "/codes/hello", "").await.json();
    for time in ["created_at_ms", "changed_at_ms"] {
        assert!(code[time].take().is_u64(), "{code}");
    }
    assert_eq!(
        code,
        json!({"name": "hello", "revision": 2, "file_name": "hello.sh", "runtime": "sh",
            "env": {"A": "1", "B": "2"}, "retries": 2, "retry_delay_ms": 5, "concurrency_max": 3,
            "priority": "high", "package_bytes": zip.len(), "paused": false, "waiting": 0, "running": 0,
            "package_checksum": blake3::hash(&zip).to_string(), "revision_policy": "latest",
            "created_at_ms": null, "changed_at_ms": null})
    );
    for query in ["", "?revision=1"] {
        let package = server.v1("GET", &format!("/codes/hello/package{query}"), "").await;
        assert_eq!(package.header("content-type"), Some("application/zip"));
        assert!(package.body == zip);
    }
    let revisions = server.v1("GET", "/codes/hello/revisions", "").await.json();
    assert_eq!(revisions["revisions"][1]["command"], "sh hello.sh");
    let older = server.v1("GET", "/codes/hello/revisions?previous=2", "").await.json();
    assert_eq!(older["revisions"].as_array().map(Vec::len), Some(1));

    server.v1("PUT", "/codes/other", r#"{"command":"date"}"#).await;
    let none = server.v1("GET", "/codes/other/package", "").await;
    assert_eq!(problem(&none, 404), "CodeWithoutPackage");
    let names = async |query: &str| {
        let codes = server.v1("GET", &format!("/codes{query}"), "").await.json();
        let codes = codes["codes"].as_array().expect("a list").clone();
        codes.iter().map(|code| code["name"].as_str().expect("text").to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(names("").await, ["hello", "other"]);
    assert_eq!(names("?per_page=1&previous=hello").await, ["other"]);

    for (verb, changed) in [("pause", true), ("pause", false), ("resume", true), ("resume", false)]
    {
        let answer = server.v1("POST", &format!("/codes/hello/{verb}"), "").await;
        assert_eq!(answer.json(), json!({"changed": changed}));
    }
    // Sent again, a deletion is the same one, and not one of the code that came after it.
    let delete = async || {
        let key = [("Idempotency-Key", "k")];
        server.call_with("DELETE", "/v1/projects/p/codes/hello", &key, "").await.status
    };
    assert_eq!(delete().await, 200);
    server.put_hello().await;
    assert_eq!(delete().await, 200);
    assert_eq!(server.v1("GET", "/codes/hello", "").await.status, 200);
    assert_eq!(server.v1("DELETE", "/codes/hello", "").await.status, 200);
    assert_eq!(problem(&server.v1("DELETE", "/codes/hello", "").await, 404), "CodeMissing");
}

#[tokio::test]
async fn codes_that_say_nothing_or_too_much_are_refused() {
    let server = Server::start().await;
    for (body, words) in [
        ("", "Nothing to run"),
        (r#"{"runtime":"sh"}"#, "Nothing to run"),
        (r#"{"command":"a","file_name":"b"}"#, "either"),
        (r#"{"command":"a","picture":"b"}"#, "picture"),
        (r#"{"command":"a","priority":"highest"}"#, "low, medium, high"),
        (r#"{"command":"a","retries":101}"#, "retries"),
        (r#"{"command":"a","concurrency_max":0}"#, "must be 1 to"),
    ] {
        let answer = server.v1("PUT", "/codes/hello", body).await;
        problem(&answer, 400);
        let detail = answer.json()["detail"].as_str().expect("a sentence").to_owned();
        assert!(detail.contains(words), "{body}: {detail}");
    }
    for (parts, words) in [
        (&[("package", "PK")][..], "required part settings"),
        (&[("settings", SETTINGS), ("package", "no zip")], "not a zip"),
        (&[("settings", SETTINGS), ("package", "PK, and no end")], "is truncated"),
        (&[("settings", SETTINGS), ("file", "PK")], "part file"),
    ] {
        let parts: Vec<_> = parts.iter().map(|(name, text)| (*name, text.as_bytes())).collect();
        let answer = server.put_form("hello", &parts).await;
        problem(&answer, 400);
        assert!(
            answer.json()["detail"].as_str().expect("a sentence").contains(words),
            "{answer:?}"
        );
    }
    assert_eq!(server.v1("GET", "/codes", "").await.json(), json!({"codes": []}));
}

#[tokio::test]
async fn a_task_from_submission_to_its_end() {
    let server = Server::start().await;
    server.put_hello().await;
    let id = server.submit(json!({"payload": "world", "label": "a", "timeout_ms": 5000})).await;
    let coded = server.submit(json!({"payload_base64": "/wA=", "delay_ms": 60_000})).await;
    let get = async |id: &str| server.v1("GET", &format!("/tasks/{id}"), "").await.json();
    let task = get(&id).await;
    assert_eq!((&task["state"], &task["payload"]), (&json!("waiting"), &json!("world")));
    assert_eq!((&task["pool"], &task["attempts"]), (&json!("default"), &json!([])));
    let other = get(&coded).await;
    assert_eq!((&other["state"], &other["payload_base64"]), (&json!("delayed"), &json!("/wA=")));

    server.begin(&id);
    let said = r#"{"percent":50,"message":"half"}"#;
    assert_eq!(server.v1("POST", &format!("/tasks/{id}/progress"), said).await.status, 200);
    assert_eq!(get(&id).await["percent"], 50);
    // Whoever waits for its end is told when it comes.
    let path = format!("/tasks/{id}?wait_ms=30000");
    let waiting = server.v1("GET", &path, "");
    let ending = async {
        crate::client::until(async || server.world.service.waiting() == 1).await;
        server.world.node.now_ms.fetch_add(40, std::sync::atomic::Ordering::SeqCst);
        server.end(&id, End::Error, "exit code 3");
    };
    let (ended, ()) = tokio::join!(waiting, ending);
    let ended = ended.json();
    assert_eq!((&ended["state"], &ended["message"]), (&json!("error"), &json!("exit code 3")));
    let attempt = &ended["attempts"][0];
    assert_eq!((&attempt["runner"], &attempt["lost"]), (&json!("a"), &json!(false)));
    assert_eq!(attempt["ended_at_ms"], ended["ended_at_ms"]);
    let explained = server.v1("GET", &format!("/tasks/{id}/explain"), "").await.json();
    let parts = explained["parts"].as_array().expect("a list");
    let sum: u64 = parts.iter().map(|part| part["ms"].as_u64().expect("a number")).sum();
    assert_eq!((sum, &explained["total_ms"]), (40, &json!(40)), "{explained}");

    let again = server.v1("POST", &format!("/tasks/{id}/retry"), "").await;
    assert_eq!(again.status, 201);
    assert_eq!(get(&id).await["again"], again.json()["id"]);
    // Who waits is told why.
    assert_eq!(server.v1("POST", "/codes/hello/pause", "").await.status, 200);
    let path = format!("/tasks/{}/explain", again.json()["id"].as_str().expect("an id"));
    let explained = server.v1("GET", &path, "").await.json();
    let hint = explained["hint"].as_str().expect("a hint");
    assert!(hint.contains("bessemer code resume hello"), "{hint}");
    assert_eq!(server.v1("POST", "/codes/hello/resume", "").await.status, 200);
    assert_eq!(server.v1("POST", &format!("/tasks/{coded}/cancel"), "").await.status, 200);
    let late = server.v1("POST", &format!("/tasks/{id}/cancel"), "").await;
    assert_eq!(problem(&late, 409), "TaskEnded");
    let cancelled = server.v1("POST", "/codes/hello/cancel", "").await.json();
    assert_eq!(cancelled, json!({"cancelled": 1}), "the one that was run again");
}

#[tokio::test]
async fn tasks_are_listed_by_what_they_are_and_page_by_page() {
    let server = Server::start().await;
    server.put_hello().await;
    let mut ids = Vec::new();
    for label in ["a", "b", "a", "a"] {
        ids.push(server.submit(json!({"label": label})).await);
    }
    ids.reverse();
    server.begin(&ids[0]);
    let list = async |query: &str| {
        let listed = server.v1("GET", &format!("/tasks?{query}"), "").await.json();
        let tasks = listed["tasks"].as_array().unwrap_or_else(|| panic!("{listed}")).clone();
        let found = tasks.iter().map(|task| task["id"].as_str().expect("an id").to_owned());
        (found.collect::<Vec<_>>(), listed["next"].as_str().map(str::to_owned))
    };
    assert_eq!(list("").await, (ids.clone(), None));
    assert_eq!(list("state=running,complete").await.0, ids[..1]);
    assert_eq!(list("state=waiting&label=b&code=hello&pool=default").await.0, ids[2..3]);
    assert_eq!(list("code=other").await, (vec![], None));
    assert_eq!(list("from_ms=1&to_ms=2").await.0, Vec::<String>::new());
    let (first, next) = list("label=a&per_page=2").await;
    assert_eq!((&first[..], next.as_ref()), (&ids[..2], Some(&ids[1])));
    let (second, next) = list(&format!("label=a&per_page=2&previous={}", ids[1])).await;
    assert_eq!((&second[..], next), (&ids[3..], None));
    let wrong = server.v1("GET", "/tasks?state=done", "").await;
    assert_eq!(problem(&wrong, 400), "RequestMalformed");
}

#[tokio::test]
async fn a_log_is_read_piece_by_piece_and_to_its_end() {
    let server = Server::start().await;
    server.put_hello().await;
    let id = server.submit(json!({})).await;
    let path = format!("/tasks/{id}/log");
    server.begin(&id);
    server.logged(&id, 0, "one\n");
    let now = server.v1("GET", &path, "").await;
    assert_eq!((now.status, &now.body[..]), (200, &b"one\n"[..]));
    let header = |name: &str| now.header(name).map(str::to_owned);
    assert_eq!(
        (header("bessemer-log-next"), header("bessemer-log-ended")),
        (Some("4".into()), None)
    );

    let mut text = server.stream(&format!("{path}?follow=true"), &[]).await;
    read_until(&mut text, "one\n").await;
    let mut events = server.stream(&path, &[("Accept", "text/event-stream")]).await;
    assert!(read_until(&mut events, "\n\n\r\n").await.contains("id: 4\ndata: one\ndata: \n\n"));
    server.logged(&id, 4, "two");
    read_until(&mut text, "two").await;
    assert!(read_until(&mut events, "\n\n").await.contains("id: 7\ndata: two\n\n"));
    server.end(&id, End::Complete, "");
    // Both end whole.
    read_until(&mut text, "0\r\n\r\n").await;
    let last = read_until(&mut events, "0\r\n\r\n").await;
    assert!(last.contains("event: end\ndata: complete\n\n"), "{last}");

    let rest = server.v1("GET", &format!("{path}?from=4&wait_ms=9999"), "").await;
    assert_eq!((&rest.body[..], rest.header("bessemer-log-ended")), (&b"two"[..], Some("true")));
    // A browser says where it was.
    let again = [("Accept", "text/event-stream"), ("Last-Event-ID", "4")];
    let mut again = server.stream(&path, &again).await;
    assert!(!read_until(&mut again, "event: end").await.contains("one"));
    let none = server.v1("GET", "/tasks/x/log?follow=true", "").await;
    assert_eq!(problem(&none, 404), "TaskMissing");
}

#[tokio::test]
async fn a_contiguous_read_of_a_log_stops_at_a_gap() {
    let server = Server::start().await;
    server.put_hello().await;
    let id = server.submit(json!({})).await;
    server.begin(&id);
    server.logged(&id, 0, "one\n");
    server.logged(&id, 100_000, "two\n");
    let all = server.v1("GET", &format!("/tasks/{id}/log"), "").await;
    assert_eq!(&all.body[..], b"one\ntwo\n");
    for (from, text, start, next) in [(0, "one\n", "0", "4"), (4, "two\n", "100000", "100004")] {
        let path = format!("/tasks/{id}/log?contiguous=true&from={from}");
        let piece = server.v1("GET", &path, "").await;
        assert_eq!(&piece.body[..], text.as_bytes());
        assert_eq!(piece.header("bessemer-log-from"), Some(start));
        assert_eq!(piece.header("bessemer-log-next"), Some(next));
        assert_eq!(piece.header("bessemer-log-attempt"), Some("1"));
    }
}

#[tokio::test]
async fn who_follows_a_log_is_cut_off_when_the_door_closes() {
    let mut server = Server::start().await;
    server.put_hello().await;
    let id = server.submit(json!({})).await;
    server.begin(&id);
    server.logged(&id, 0, "one");
    let mut text = server.stream(&format!("/tasks/{id}/log?follow=true"), &[]).await;
    read_until(&mut text, "one").await;
    server.closing.take().expect("open").send(()).expect("it listens");
    let mut rest = Vec::new();
    let _ = text.read_to_end(&mut rest).await;
    assert!(!rest.ends_with(b"0\r\n\r\n"), "it does not look whole");
    (&mut server.closed).await.expect("closed");
}

#[tokio::test]
async fn schedules_are_made_shown_and_cancelled() {
    let server = Server::start().await;
    server.put_hello().await;
    let create = async |schedule: Value| {
        let body = json!({"schedules": [schedule]}).to_string();
        server.v1("POST", "/schedules", &body).await
    };
    let task = json!({"code": "hello", "payload": "x"});
    let made =
        create(json!({"task": task, "cron": "30 3 * * mon-fri", "time_zone": "Europe/Berlin",
        "overlap": "skip", "catch_up": "never", "runs_max": 9}));
    let made = made.await;
    assert_eq!(made.status, 201, "{made:?}");
    let id = made.json()["ids"][0].as_str().expect("an id").to_owned();
    let found = server.v1("GET", &format!("/schedules/{id}"), "").await.json();
    for (field, expected) in [
        ("cron", json!("30 3 * * mon-fri")),
        ("time_zone", json!("Europe/Berlin")),
        ("overlap", json!("skip")),
        ("catch_up", json!("never")),
        ("runs_max", json!(9)),
        ("state", json!("active")),
        ("runs", json!(0)),
    ] {
        assert_eq!(found[field], expected, "{field} of {found}");
    }
    assert_eq!(
        (&found["task"]["payload"], &found["task"]["pool"]),
        (&json!("x"), &json!("default"))
    );
    let every = create(json!({"task": task, "every_ms": 60_000})).await.json();
    let listed = server.v1("GET", &format!("/schedules?previous={id}"), "").await.json();
    let schedules = listed["schedules"].as_array().expect("a list");
    assert_eq!((schedules.len(), &schedules[0]["id"]), (1, &every["ids"][0]));
    let path = format!("/schedules/{id}");
    let update = json!({"task": {"code": "hello", "payload": "new"}, "every_ms": 120_000});
    assert_eq!(server.v1("PUT", &path, &update.to_string()).await.status, 200);
    let updated = server.v1("GET", &path, "").await.json();
    assert_eq!((&updated["every_ms"], &updated["cron"]), (&json!(120_000), &json!(null)));
    assert_eq!(server.v1("POST", &format!("/schedules/{id}/cancel"), "").await.status, 200);
    problem(&server.v1("PUT", &path, &update.to_string()).await, 400);
    assert_eq!(
        server.v1("GET", &format!("/schedules/{id}"), "").await.json()["state"],
        "cancelled"
    );

    for (schedule, code) in [
        (json!({"task": task, "every_ms": 9_999}), "TimeOutOfRange"),
        (json!({"task": task, "every_ms": 60_000, "cron": "* * * * *"}), "RequestMalformed"),
        (json!({"task": task, "time_zone": "UTC"}), "RequestMalformed"),
        (json!({"task": task, "overlap": "never"}), "RequestMalformed"),
        (json!({"every_ms": 60_000}), "RequestMalformed"),
        (json!({"task": task, "cron": "61 * * * *"}), "TimetableInvalid"),
    ] {
        let answer = create(schedule.clone()).await;
        assert_eq!(problem(&answer, 400), code, "{schedule}");
    }
    let unknown = create(json!({"task": {"code": "none"}})).await;
    assert_eq!(problem(&unknown, 404), "CodeMissing");
    assert_eq!(problem(&server.v1("GET", "/schedules/x", "").await, 404), "ScheduleMissing");
}

#[tokio::test]
async fn a_webhook_takes_any_body_and_its_token_in_the_address() {
    let server = Server::start().await;
    server.put_hello().await;
    let new = NewToken {
        name: "".into(),
        role: Role::Member,
        expires_at: None,
        allow: [bessemer_model::Permission::all(bessemer_model::ScopedAction::Invoke)].into(),
    };
    let project = &server.world.project;
    let minted = server.world.service.create_token(Caller::admin(), project, new, None).await;
    let token = minted.expect("minted").token;
    let hook = format!("/v1/projects/p/codes/hello/webhook?token={token}&label=hook&other=1");
    let called = format!("POST {hook} HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\n{{no\"}}");
    let made = server.raw(called.as_bytes()).await;
    assert_eq!(made.status, 201, "{made:?}");
    let id = made.json()["id"].as_str().expect("an id").to_owned();
    let task = server.v1("GET", &format!("/tasks/{id}"), "").await.json();
    assert_eq!((&task["payload"], &task["label"]), (&json!("{no\"}"), &json!("hook")));
    // Nothing else takes it there.
    let other = format!("GET /v1/projects/p/tasks?token={token} HTTP/1.1\r\nHost: x\r\n\r\n");
    assert_eq!(problem(&server.raw(other.as_bytes()).await, 401), "Unauthorized");
}

#[tokio::test]
async fn work_is_refused_with_its_code() {
    let server = Server::start().await;
    server.put_hello().await;
    for (method, rest, body, status, code) in [
        ("POST", "/tasks", r#"{"tasks":[]}"#, 400, "CountOutOfRange"),
        ("POST", "/tasks", "{}", 400, "RequestMalformed"),
        ("POST", "/tasks", r#"{"tasks":[{"code":"none"}]}"#, 404, "CodeMissing"),
        ("POST", "/tasks", r#"{"tasks":[{"code":"hello","delay":1}]}"#, 400, "RequestMalformed"),
        ("POST", "/tasks", r#"{"tasks":[{"code":"hello","timeout_ms":1}]}"#, 400, "TimeOutOfRange"),
        (
            "POST",
            "/tasks",
            r#"{"tasks":[{"code":"hello","payload":"","payload_base64":""}]}"#,
            400,
            "RequestMalformed",
        ),
        ("GET", "/tasks/7461736b0000000000000001", "", 404, "TaskMissing"),
        ("GET", "/tasks/x/explain", "", 404, "TaskMissing"),
        ("GET", "/tasks/x?wait_ms=30001", "", 400, "WaitOutOfRange"),
        ("GET", "/tasks/x/log?wait_ms=30001", "", 400, "WaitOutOfRange"),
        ("GET", "/tasks/x/log?from=-1", "", 400, "RequestMalformed"),
        ("POST", "/tasks/x/retry", "", 404, "TaskMissing"),
        ("POST", "/tasks/x/progress", r#"{"percent":101}"#, 404, "TaskMissing"),
        ("GET", "/codes/none", "", 404, "CodeMissing"),
        ("GET", "/codes/none/revisions", "", 404, "CodeMissing"),
        ("GET", "/codes?per_page=101", "", 400, "RequestMalformed"),
        ("POST", "/codes/none/pause", "", 404, "CodeMissing"),
        ("POST", "/codes/none/webhook", "x", 404, "CodeMissing"),
    ] {
        let answer = server.v1(method, rest, body).await;
        assert_eq!(problem(&answer, status), code, "{method} {rest} {body}");
    }
    let new = NewToken {
        name: "".into(),
        role: Role::Reader,
        expires_at: None,
        allow: Default::default(),
    };
    let project = &server.world.project;
    let reader = server.world.service.create_token(Caller::admin(), project, new, None).await;
    let reader = format!("Bearer {}", reader.expect("minted").token);
    let headers = [("Authorization", reader.as_str())];
    let as_reader = async |method: &str, rest: &str, body: &str| {
        let path = format!("/v1/projects/p{rest}");
        server.call_with(method, &path, &headers, body).await
    };
    assert_eq!(as_reader("GET", "/codes/hello", "").await.status, 200);
    for (method, rest, body) in [
        ("PUT", "/codes/hello", SETTINGS),
        ("DELETE", "/codes/hello", ""),
        ("POST", "/codes/hello/cancel", ""),
        ("POST", "/tasks", r#"{"tasks":[{"code":"hello"}]}"#),
        ("POST", "/schedules", r#"{"schedules":[{"task":{"code":"hello"}}]}"#),
    ] {
        assert_eq!(
            problem(&as_reader(method, rest, body).await, 403),
            "Forbidden",
            "{method} {rest}"
        );
    }
}
