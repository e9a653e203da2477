//! Priorities, deduplication, FIFO queues, burying, pausing and queue settings over `/v1`, `/3` and
//! gRPC. Log time passes only when a test says so.

use std::time::Duration;

use bessemer_client::{Client, Envelope, Message, Queue, latest};
use bessemer_harness::ADMIN;
use serde_json::{Value, json};

use crate::client::Server;

const DAY_MS: u64 = 86_400_000;

/// A request below `/v1/projects/p` that must succeed.
async fn ok(server: &Server, method: &str, path: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = server.v1(method, path, &body).await;
    assert!(answer.status < 300, "{method} {path}: {answer:?}");
    answer.json()
}

async fn get(server: &Server, path: &str) -> Value {
    ok(server, "GET", path, Value::Null).await
}

/// The code of a request below the queue `q` that must be refused and change nothing.
async fn refused(server: &Server, status: u16, method: &str, path: &str, body: Value) -> Value {
    let path = format!("/v1/projects/p/queues/q{path}");
    server.refuses(status, method, &path, &body.to_string()).await.json()["code"].take()
}

async fn post(server: &Server, messages: Value) -> Vec<String> {
    let posted = ok(server, "POST", "/queues/q/messages", json!({"messages": messages})).await;
    serde_json::from_value(posted["ids"].clone()).expect("ids")
}

async fn reserve(server: &Server) -> Value {
    ok(server, "POST", "/queues/q/reservations", json!({"count": 100})).await
}

/// One field of each message of a response.
fn each(response: &Value, field: &str) -> Value {
    response["messages"].as_array().expect("a list").iter().map(|one| one[field].clone()).collect()
}

/// Reserves and buries every ready message of `q`.
async fn bury_all(server: &Server) {
    for held in reserve(server).await["messages"].as_array().expect("a list") {
        let path = format!("/queues/q/messages/{}/bury", held["id"].as_str().expect("an id"));
        ok(server, "POST", &path, json!({"reservation_id": held["reservation_id"]})).await;
    }
}

/// The kind and count of each item that needs attention.
async fn attention(server: &Server) -> Value {
    let found = get(server, "/attention").await;
    let items = found["items"].as_array().expect("a list").iter();
    items.map(|item| json!([item["kind"], item["count"]])).collect()
}

pub fn grpc_queue(server: &Server) -> Queue {
    Client::new([format!("http://{}", server.http)], ADMIN).expect("a client").queue("p", "q")
}

#[tokio::test]
async fn lower_priorities_come_first_but_not_within_an_ordering_key() {
    let server = Server::start().await;
    let messages = json!([
        {"body": "last", "priority": u32::MAX},
        {"body": "plain"},
        {"body": "head", "ordering_key": "k", "priority": 2000},
        {"body": "behind", "ordering_key": "k", "priority": 0},
        {"body": "first", "priority": 0},
    ]);
    post(&server, messages).await;
    let second = json!({"queue": "q", "messages": [{"body": "second", "priority": 0}]});
    ok(&server, "POST", "/transactions", json!({"commands": [{"post": second}]})).await;
    let order = json!(["first", "second", "plain", "head", "last"]);
    assert_eq!(each(&server.iron("GET", "/q/messages?n=10", "").await.json(), "body"), order);
    let held = reserve(&server).await;
    assert_eq!(each(&held, "body"), order);
    assert_eq!(each(&held, "priority"), json!([0, 0, null, 2000, u32::MAX]));
}

#[tokio::test]
async fn a_deduplication_id_stores_one_message_for_five_minutes() {
    let server = Server::start().await;
    let message = |body: &str| json!({"body": body, "deduplication_id": "d"});
    let ids = post(&server, json!([message("a"), message("b")])).await;
    assert_eq!(ids[0], ids[1]);
    let command = json!({"post": {"queue": "q", "messages": [message("c")]}});
    let done = ok(&server, "POST", "/transactions", json!({"commands": [command]})).await;
    assert_eq!(done["outcomes"][0]["post"]["ids"], json!([ids[0]]));
    let producer = grpc_queue(&server).producer();
    let receipt = producer.send(Envelope::new("d").deduplication_id("d")).await;
    assert_eq!(receipt.await.expect("posted").to_string(), ids[0]);
    assert_eq!(get(&server, "/queues/q").await["activity"]["deduplicated"], 3);

    server.world.node.pass(301_000);
    post(&server, json!([message("e")])).await;
    let held = reserve(&server).await;
    assert_eq!(each(&held, "body"), json!(["a", "e"]));
    assert_eq!(each(&held, "deduplication_id"), json!(["d", "d"]));
}

#[tokio::test]
async fn a_fifo_queue_applies_its_rules_to_every_protocol() {
    let server = Server::start().await;
    let settings = json!({
        "fifo": true, "content_based_deduplication": true, "deduplication_scope": "ordering_key",
    });
    let created = ok(&server, "PUT", "/queues/q", settings.clone()).await;
    for (name, value) in settings.as_object().expect("an object") {
        assert_eq!(&created[name], value, "{name}");
    }
    let message = |key: &str| json!({"body": "same", "ordering_key": key});
    let ids = post(&server, json!([message("a"), message("a"), message("b")])).await;
    assert!(ids[0] == ids[1] && ids[0] != ids[2], "{ids:?}");
    assert_eq!(get(&server, "/queues?counts=true").await["queues"][0]["fifo"], true);

    let keyless = json!({"messages": [message("c"), {"body": "x"}]});
    server.refuses(400, "POST", "/3/projects/p/queues/q/messages", &keyless.to_string()).await;
    assert_eq!(refused(&server, 400, "POST", "/messages", keyless).await, "OrderingKeyRequired");
    let error = grpc_queue(&server).post(["x"]).await.expect_err("it has no key");
    assert_eq!(error.code, "OrderingKeyRequired");
    assert_eq!(refused(&server, 409, "PUT", "", json!({"fifo": false})).await, "QueueTypeFixed");
}

#[tokio::test]
async fn buried_messages_outlast_their_expiration_and_are_kicked_in_order() {
    let server = Server::start().await;
    let ids = post(&server, json!([{"body": "a"}, {"body": "b"}, {"body": "c"}])).await;
    bury_all(&server).await;
    server.world.node.pass(8 * DAY_MS);
    assert_eq!(each(&reserve(&server).await, "id"), json!([]));
    let info = get(&server, "/queues/q").await;
    assert_eq!(json!([info["size"], info["ready"], info["buried"]]), json!([3, 0, 3]));
    assert_eq!(attention(&server).await, json!([["buried_messages", 3]]));
    assert_eq!(server.size("q").await, 3);
    assert_eq!(server.iron("GET", "/q/messages", "").await.json(), json!({"messages": []}));
    let by_id = server.iron("GET", &format!("/q/messages/{}", ids[0]), "").await.json();
    assert_eq!(by_id["message"]["body"], "a");

    let page = get(&server, "/queues/q/buried?per_page=2").await;
    assert_eq!(each(&page, "body"), json!(["a", "b"]));
    assert_eq!(each(&page, "state"), json!(["buried", "buried"]));
    let next = page["next"].as_str().expect("a cursor");
    let rest = get(&server, &format!("/queues/q/buried?previous={next}")).await;
    assert_eq!((each(&rest, "body"), &rest["next"]), (json!(["c"]), &Value::Null));

    let kick_last = format!("/messages/{}/kick", ids[2]);
    ok(&server, "POST", &format!("/queues/q{kick_last}"), json!({})).await;
    assert_eq!(refused(&server, 409, "POST", &kick_last, json!({})).await, "MessageUnavailable");
    assert_eq!(ok(&server, "POST", "/queues/q/kick", json!({})).await, json!({"kicked": 1}));
    assert_eq!(each(&reserve(&server).await, "body"), json!(["a", "c"]));
}

#[tokio::test]
async fn a_pause_holds_messages_back_until_it_ends() {
    let server = Server::start().await;
    post(&server, json!([{"body": "a"}])).await;
    ok(&server, "POST", "/queues/q/pause", json!({"duration_ms": 3_600_000})).await;
    server.world.node.pass(600_000);
    assert_eq!(each(&reserve(&server).await, "body"), json!([]));
    assert_eq!(server.iron("POST", "/q/reservations", "{}").await.json(), json!({"messages": []}));
    let info = get(&server, "/queues/q").await;
    assert!(info["paused"] == true && info["paused_until_ms"].is_u64(), "{info}");
    assert_eq!(attention(&server).await, json!([["queue_paused", 1]]));

    server.world.node.pass(3_000_000);
    assert_eq!(attention(&server).await, json!([["old_messages", 1]]));
    assert_eq!(each(&reserve(&server).await, "body"), json!(["a"]));
}

#[tokio::test]
async fn queue_settings_are_the_defaults_of_messages() {
    let server = Server::start().await;
    let settings = json!({"delay_ms": 60_000, "never_expire": true, "message_bytes_max": 4});
    ok(&server, "PUT", "/queues/q", settings).await;
    let messages =
        json!([{"body": "a", "timeout_ms": 5_000}, {"body": "b", "expiration_ms": DAY_MS}]);
    let ids = post(&server, messages).await;
    let (kept, expiring) =
        (format!("/queues/q/messages/{}", ids[0]), format!("/queues/q/messages/{}", ids[1]));
    let found = get(&server, &kept).await;
    assert_eq!(json!([found["state"], found["expires_at_ms"]]), json!(["delayed", null]));
    assert!(get(&server, &expiring).await["expires_at_ms"].is_u64());
    let large = json!({"messages": [{"body": "fits"}, {"body": "large"}]});
    assert_eq!(refused(&server, 400, "POST", "/messages", large).await, "LengthOutOfRange");

    server.world.node.pass(31 * DAY_MS);
    assert_eq!(each(&reserve(&server).await, "timeout_ms"), json!([5_000]));
    assert_eq!(get(&server, &kept).await["state"], "reserved");
    server.world.node.pass(5_000);
    assert_eq!(get(&server, &kept).await["state"], "ready");
}

#[tokio::test]
async fn invalid_requests_change_nothing() {
    let server = Server::start().await;
    let id = &post(&server, json!([{"body": "a"}])).await[0];
    reserve(&server).await;
    let message = |mut fields: Value| {
        fields["body"] = json!("x");
        json!({"messages": [{"body": "valid"}, fields]})
    };
    let too_many_tags: Value = (0..51).map(|number| (number.to_string(), "")).collect();
    for (method, path, body) in [
        ("POST", "/messages", message(json!({"priority": 1_u64 << 32}))),
        ("POST", "/messages", message(json!({"deduplication_id": ""}))),
        ("POST", "/messages", message(json!({"deduplication_id": "d".repeat(129)}))),
        ("POST", "/messages", message(json!({"timeout_ms": DAY_MS + 1}))),
        ("POST", "/messages", message(json!({"never_expire": true, "expiration_ms": 1000}))),
        ("POST", "/kick", json!({"count": 0})),
        ("POST", "/kick", json!({"count": 1001})),
        ("POST", "/pause", json!({"duration_ms": 0})),
        ("PUT", "", json!({"content_based_deduplication": true})),
        ("PUT", "", json!({"delay_ms": 7 * DAY_MS + 1})),
        ("PUT", "", json!({"tags": too_many_tags})),
        ("PUT", "", json!({"tags": {"a": "1"}, "remove_tags": ["a"]})),
    ] {
        refused(&server, 400, method, path, body).await;
    }
    let (bury, stale) = (format!("/messages/{id}/bury"), json!({"reservation_id": "other"}));
    assert_eq!(refused(&server, 403, "POST", &bury, stale).await, "ReservationStale");
    server.refuses(400, "GET", "/v1/projects/p/queues/q/buried?previous=x", "").await;
    server.refuses(404, "POST", "/v1/projects/p/queues/none/pause", "{}").await;
}

#[tokio::test]
async fn the_rust_client_prioritizes_buries_kicks_and_pauses() {
    let server = Server::start().await;
    let queue = grpc_queue(&server);
    let tags = [("team".to_owned(), "billing".to_owned())];
    let patch = latest::QueuePatch::default().with_tags(tags.clone());
    queue.put(patch).await.expect("created");
    let urgent = Envelope::new("urgent").priority(1).timeout(Duration::from_secs(9)).never_expire();
    let ids = queue.post([Envelope::new("plain"), urgent]).await.expect("posted");
    let held = queue.reserve(1, Duration::ZERO).await.expect("reserved");
    assert_eq!(held[0].id, ids[1]);

    queue.bury(&held[0], Some(7)).await.expect("buried");
    let metadata = queue.peek_buried(10).await.expect("listed").remove(0).metadata;
    assert_eq!((metadata.priority, metadata.timeout_ms), (Some(7), Some(9_000)));
    assert_eq!(queue.kick(10).await.expect("kicked"), 1);
    let later = Message { delay: Duration::from_secs(60), ..Message::from("later") };
    let later = queue.post([later]).await.expect("posted")[0];
    queue.kick_message(later).await.expect("kicked");

    queue.pause(None).await.expect("paused");
    assert!(queue.reserve(10, Duration::ZERO).await.expect("empty").is_empty());
    let info = queue.info().await.expect("found");
    assert_eq!((info.paused, info.paused_until_ms, info.ready), (true, None, Some(3)));
    assert_eq!(info.tags.into_iter().collect::<Vec<_>>(), tags);
    let mut consumer = queue.consumer(10);
    queue.resume().await.expect("resumed");
    let first = consumer.next().await.expect("delivered");
    assert_eq!((first.id, first.metadata.priority), (ids[1], Some(7)));
}
