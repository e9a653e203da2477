//! Push queues and alerts on `/v1`. No delivery loop runs here; the tests take leases themselves.

use bessemer_model::push::{AttemptReport, AttemptResult, Dispatch, Lease};
use bessemer_model::{Command, Outcome, QueueName, Quota, Request, RoutingCommand};
use bessemer_service::{Caller, Freshness};
use serde_json::{Value, json};

use crate::client::{Answer, Server};

/// A URL on the test's own server. Nothing is sent to it.
pub fn receiver(server: &Server) -> String {
    format!("http://{}/hook", server.ops)
}

/// A `/v1` request below `/v1/projects/p/queues` that must succeed.
pub async fn ok(server: &Server, method: &str, path: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = server.v1(method, &format!("/queues{path}"), &body).await;
    assert!(answer.status < 300, "{method} {path}: {}", String::from_utf8_lossy(&answer.body));
    answer.json()
}

/// As `ok`, but it must be refused and change nothing. Returns the code and the detail.
pub async fn refused(
    server: &Server,
    status: u16,
    method: &str,
    path: &str,
    body: Value,
) -> String {
    let path = format!("/v1/projects/p/queues{path}");
    let problem = server.refuses(status, method, &path, &body.to_string()).await.json();
    format!("{}: {}", problem["code"].as_str().unwrap(), problem["detail"].as_str().unwrap())
}

pub async fn token(server: &Server, project: &str, settings: Value) -> String {
    let path = format!("/v1/projects/{project}/tokens");
    let minted = server.call("POST", &path, &settings.to_string()).await.json();
    minted["token"].as_str().unwrap_or_else(|| panic!("{minted}")).to_owned()
}

pub async fn call_as(server: &Server, token: &str, method: &str, path: &str, body: &str) -> Answer {
    server.call_with(method, path, &[("Authorization", &format!("Bearer {token}"))], body).await
}

/// Reports attempts as a node would, and leases up to `count` deliveries for each subscriber.
pub async fn dispatch(
    server: &Server,
    queue: &str,
    reports: Vec<AttemptReport>,
    count: u32,
) -> Vec<Lease> {
    let (project, queue) = (server.world.project.clone(), QueueName::new(queue));
    let found = server.world.service.queue(Caller::admin(), &project, &queue, Freshness::Current);
    let push = found.await.unwrap().settings.push.expect("a push queue");
    let wants = push.subscribers.iter().map(|(id, _)| (*id, count)).collect();
    let dispatch = Dispatch { queue, reports, wants, bytes_max: 1 << 20 };
    let command = Command::Routing(RoutingCommand::Dispatch(dispatch));
    match server.world.node.apply(Request { project, retry: None, origin: None, command }) {
        Ok(Outcome::Dispatched(dispatched)) => dispatched.leases,
        other => panic!("{other:?}"),
    }
}

pub fn responded(lease: &Lease, status: u16) -> AttemptReport {
    let detail = if status < 300 { "" } else { "busy" }.into();
    let result = AttemptResult::Response { status, retry_after: None, detail };
    AttemptReport { message: lease.message, reservation: lease.reservation, result }
}

pub fn names(list: &Value) -> Vec<&str> {
    list.as_array().expect("a list").iter().map(|one| one["name"].as_str().unwrap()).collect()
}

fn pushing_to(url: &str) -> Value {
    json!({"push": {"subscribers": [{"name": "s", "url": url}]}})
}

#[tokio::test]
async fn settings_are_merged_and_the_type_is_fixed() {
    let server = Server::start().await;
    let url = receiver(&server);
    let created = ok(&server, "PUT", "/q", pushing_to(&url)).await;
    let subscribers = json!([{"name": "s", "url": url, "concurrency": 32, "rate_per_s": 0,
        "delivered_on_202": true}]);
    let defaults = json!({"subscribers": subscribers, "retries": 77, "retries_delay_ms": 60_000,
        "retries_delay_max_ms": 3_600_000, "honor_retry_after": false, "timeout_ms": 10_000,
        "keep_failed": true});
    assert_eq!((&created["type"], &created["push"]), (&json!("multicast"), &defaults));
    let mut push = json!({"retries": 0, "retries_delay_ms": 100, "retries_delay_max_ms": 900,
        "honor_retry_after": true, "timeout_ms": 500, "error_queue": "failed"});
    ok(&server, "PUT", "/q", json!({"type": "multicast", "push": push})).await;
    (push["subscribers"], push["keep_failed"]) = (subscribers, json!(true));
    assert_eq!(ok(&server, "PUT", "/q", json!({"message_timeout_ms": 5000})).await["push"], push);
    let off = ok(&server, "PUT", "/q", json!({"push": {"error_queue": ""}})).await;
    assert!(off["push"].get("error_queue").is_none());

    ok(&server, "PUT", "/pull", json!({"type": "pull"})).await;
    for (queue, kind) in [("/q", "pull"), ("/q", "unicast"), ("/pull", "multicast")] {
        let why = refused(&server, 409, "PUT", queue, json!({"type": kind})).await;
        assert!(why.starts_with("QueueTypeFixed"), "{why}");
    }
    let signed = json!({"name": "s", "url": "ironmq:///copy", "signing_secret": "KEY"});
    for (queue, body, expected) in [
        ("/q", json!({"push": {"subscribers": []}}), "at least one subscriber"),
        ("/new", json!({"type": "unicast"}), "at least one subscriber"),
        ("/new", json!({"type": "pull", "push": {"retries": 1}}), "no push settings"),
        ("/new", pushing_to(&url)["push"].clone(), "unknown field `subscribers`"),
        ("/new", pushing_to("ftp://u:hunter2@localhost"), "Subscriber \"s\""),
        ("/new", pushing_to("ironmq:///new"), "DeliveryLoop"),
        ("/new", json!({"push": {"subscribers": [signed]}}), "no HTTP request to sign"),
        ("/pull", pushing_to(&url), "SettingInvalid"),
    ] {
        let why = refused(&server, 400, "PUT", queue, body).await;
        assert!(why.contains(expected) && !why.contains("hunter2"), "{why}");
    }
}

#[tokio::test]
async fn subscribers_are_added_replaced_and_removed() {
    let server = Server::start().await;
    let url = receiver(&server);
    let one = |name: &str| json!({"subscribers": [{"name": name, "url": url, "rate_per_s": 5}]});
    refused(&server, 404, "POST", "/q/subscribers", one("a")).await;
    ok(&server, "PUT", "/q", pushing_to(&url)).await;
    let all = ok(&server, "POST", "/q/subscribers", one("a/b")).await;
    assert_eq!(names(&all["subscribers"]), ["s", "a/b"]);
    assert_eq!(all["subscribers"][1]["rate_per_s"], 5);
    let why = refused(&server, 400, "DELETE", "/q/subscribers/typo", json!({})).await;
    assert!(why.contains("no subscriber \"typo\""), "{why}");
    for _ in 0..2 {
        let path = "/v1/projects/p/queues/q/subscribers/a%2Fb";
        let left = server.call_with("DELETE", path, &[("Idempotency-Key", "k")], "").await;
        assert_eq!(names(&left.json()["subscribers"]), ["s"], "a retry gets the first result");
    }
    refused(&server, 400, "DELETE", "/q/subscribers/s", json!({})).await;
    assert_eq!(names(&ok(&server, "PUT", "/q/subscribers", one("z")).await["subscribers"]), ["z"]);
}

#[tokio::test]
async fn a_failed_attempt_shows_in_the_status_and_the_subscriber_list() {
    let server = Server::start().await;
    let url = receiver(&server);
    ok(&server, "PUT", "/q", pushing_to(&url)).await;
    let status = format!("/q/messages/{}/subscribers", server.post("q", "a").await);
    let queued =
        json!({"name": "s", "url": url, "state": "queued", "tries": 0, "retries_remaining": 77});
    assert_eq!(ok(&server, "GET", &status, Value::Null).await["subscribers"], json!([queued]));
    let leases = dispatch(&server, "q", Vec::new(), 1).await;
    dispatch(&server, "q", vec![responded(&leases[0], 503)], 0).await;
    let failure = json!({"at_ms": 1_700_000_000_000_u64, "status_code": 503, "detail": "busy"});
    let found = &ok(&server, "GET", &status, Value::Null).await["subscribers"][0];
    assert_eq!((&found["state"], &found["last_attempt"]), (&json!("retrying"), &failure));
    assert_eq!(found["next_try_at_ms"], 1_700_000_060_000_u64);
    let found = &ok(&server, "GET", "/q/subscribers", Value::Null).await["subscribers"][0];
    assert_eq!([&found["waiting"], &found["failures"], &found["delivered"]], [1, 1, 0]);
    assert_eq!(found["last_failure"], failure);
}

#[tokio::test]
async fn only_who_may_manage_the_queue_sees_credentials() {
    let server = Server::start().await;
    let url = receiver(&server).replace("://", "://user:hunter2@") + "?key=hunter2";
    let subscriber = json!({"name": "s", "url": url, "headers": {"X-Key": "hunter2"}});
    ok(&server, "PUT", "/q", json!({"push": {"subscribers": [subscriber]}})).await;
    let status = format!("/messages/{}/subscribers", server.post("q", "a").await);
    let leases = dispatch(&server, "q", Vec::new(), 1).await;
    dispatch(&server, "q", vec![responded(&leases[0], 503)], 0).await;
    for (settings, is_shown) in [
        (json!({"role": "reader"}), false),
        (json!({"allow": ["read:q", "post:q", "consume:q", "manage:other"]}), false),
        (json!({"allow": ["read:q", "manage:q"]}), true),
        (json!({"role": "member"}), true),
    ] {
        let token = token(&server, "p", settings).await;
        for (api, rest) in
            [("v1", ""), ("v1", "/subscribers"), ("v1", &status), ("3", ""), ("3", &status)]
        {
            let path = format!("/{api}/projects/p/queues/q{rest}");
            let text = call_as(&server, &token, "GET", &path, "").await.json().to_string();
            assert!(text.contains(&server.ops.to_string()), "{path}: {text}");
            assert_eq!(text.contains("/hook"), is_shown, "{path}: {text}");
            assert_eq!(text.contains("busy"), is_shown && !rest.is_empty(), "{path}: {text}");
            assert!(rest.is_empty() || text.contains(r#""status_code":503"#), "{path}: {text}");
            assert_eq!(text.contains("hunter2"), is_shown, "{path}: {text}");
        }
    }
    refused(&server, 400, "PUT", "/q", pushing_to("http://user:hunter2/x@localhost")).await;
    let audit = server.v1("GET", "/audit", "").await.json().to_string();
    assert!(audit.contains("put_queue") && !audit.contains("hunter2"), "{audit}");
}

#[tokio::test]
async fn another_project_needs_a_token_that_may_post_there_and_no_loop() {
    let server = Server::start().await;
    server.world.node.create_project("other", Quota::default());
    let theirs = token(&server, "other", json!({"allow": ["post:in"]})).await;
    let ours = token(&server, "p", json!({"allow": ["post:*"]})).await;
    for (url, expected) in [
        ("ironmq://other@/in".to_owned(), "PROJECT:TOKEN"),
        ("ironmq://other:wrong@/in".to_owned(), "unknown, expired or revoked"),
        (format!("ironmq://other:{ours}@/in"), "another project"),
        (format!("ironmq://other:{theirs}@/private"), "post:private"),
        (format!("ironworker://other:{theirs}@/in"), "invoke:in"),
    ] {
        let why = refused(&server, 400, "PUT", "/out", pushing_to(&url)).await;
        assert!(why.contains(expected) && !why.contains("bsm_"), "{why}");
    }
    ok(&server, "PUT", "/out", pushing_to(&format!("ironmq://other:{theirs}@/in"))).await;
    let back = |queue: &str| pushing_to(&format!("ironmq://p:{ours}@/{queue}")).to_string();
    let path = "/v1/projects/other/queues/in";
    assert_eq!(server.call("PUT", path, &back("out")).await.json()["code"], "DeliveryLoop");
    assert_eq!(server.call("PUT", path, &back("back")).await.status, 200);
    let why = refused(&server, 400, "PUT", "/back", pushing_to("ironmq:///out")).await;
    assert!(why.ends_with("back -> out -> (another project) -> back"), "{why}");
}

#[tokio::test]
async fn a_transaction_checks_and_resolves_subscribers() {
    let server = Server::start().await;
    let body = |url: &str| {
        json!({"commands": [{"put_queue": {"queue": "q", "settings": pushing_to(url)}},
            {"post": {"queue": "q", "messages": [{"body": "a"}]}}]})
        .to_string()
    };
    server.refuses(400, "POST", "/v1/projects/p/transactions", &body("nonsense")).await;
    assert_eq!(server.v1("POST", "/transactions", &body("ironmq:///copy")).await.status, 200);
    assert!(dispatch(&server, "q", Vec::new(), 1).await.is_empty(), "it needs no lease");
    assert_eq!(server.size("copy").await, 1);
}

#[tokio::test]
async fn alerts_are_added_replaced_and_removed() {
    let server = Server::start().await;
    let first = json!({"alerts": [{"trigger": 1, "queue": "alerts"}]});
    refused(&server, 404, "POST", "/q/alerts", first.clone()).await;
    let id = ok(&server, "PUT", "/q", first.clone()).await["alerts"][0]["id"].take();
    refused(&server, 400, "POST", "/q/alerts", first.clone()).await;
    let second = json!({"type": "progressive", "direction": "desc", "trigger": 5, "queue": "a", "snooze_ms": 7});
    let mut all = ok(&server, "POST", "/q/alerts", json!({"alerts": [second]})).await;
    all["alerts"][1].as_object_mut().unwrap().remove("id").expect("an id");
    assert_eq!(all["alerts"][1], second);
    server.post("q", "a").await;
    let kept = json!({"alerts": [{"id": id, "type": "fixed", "direction": "asc", "trigger": 1,
        "queue": "alerts", "snooze_ms": 0, "last_triggered_at_ms": 1_700_000_000_000_u64}]});
    assert_eq!(ok(&server, "PUT", "/q/alerts", first.clone()).await, kept);
    assert_eq!(ok(&server, "GET", "/q/alerts", Value::Null).await, kept);
    refused(&server, 400, "DELETE", "/q/alerts/typo", json!({})).await;
    let path = format!("/q/alerts/{}", id.as_str().unwrap());
    assert_eq!(ok(&server, "DELETE", &path, Value::Null).await, json!({"alerts": []}));
    ok(&server, "PUT", "/q", first).await;
    assert!(ok(&server, "PUT", "/q", json!({})).await.get("alerts").is_some());
    assert!(ok(&server, "PUT", "/q", json!({"alerts": []})).await.get("alerts").is_none());
}
