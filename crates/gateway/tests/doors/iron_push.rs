//! Push queues on `/3`. Source: ironmq-v3.md 3.1 to 3.3, 4.1, 4.9 and 6.

use serde_json::{Value, json};

use crate::client::Server;
use crate::push::{dispatch, names, ok, receiver, responded};

/// A `/3` request below `/queues` that must succeed.
pub async fn iron(server: &Server, method: &str, rest: &str, body: Value) -> Value {
    let answer = server.iron(method, rest, &body.to_string()).await;
    assert!(answer.status < 300, "{method} {rest} {body}: {}", answer.msg());
    answer.json()
}

/// As `iron`, but it must be refused and change nothing. Returns `msg`.
pub async fn refused(
    server: &Server,
    status: u16,
    method: &str,
    rest: &str,
    body: Value,
) -> String {
    let path = format!("/3/projects/p/queues{rest}");
    server.refuses(status, method, &path, &body.to_string()).await.msg()
}

fn subscribers(server: &Server, names: &[&str]) -> Value {
    names.iter().map(|name| json!({"name": name, "url": receiver(server)})).collect()
}

async fn create(server: &Server, names: &[&str]) -> Value {
    let body = json!({"queue": {"push": {"subscribers": subscribers(server, names)}}});
    iron(server, "PUT", "/q", body).await
}

async fn push(server: &Server) -> Value {
    iron(server, "GET", "/q", json!({})).await["queue"]["push"].take()
}

#[tokio::test]
async fn a_push_queue_has_the_documented_defaults_and_keeps_what_is_left_out() {
    let server = Server::start().await;
    let expected = json!({"queue": {"project_id": "p", "name": "q", "type": "multicast",
        "message_timeout": 60, "message_expiration": 604_800, "push": {"retries": 3,
        "subscribers": subscribers(&server, &["a"]), "retries_delay": 60, "error_queue": ""}}});
    assert_eq!(create(&server, &["a"]).await, expected);
    let change = json!({"retries": 0, "retries_delay": 3, "error_queue": "e", "rate_limit": -1});
    iron(&server, "PATCH", "/q", json!({"queue": {"type": "multicast", "push": change}})).await;
    let zeros = json!({"subscribers": null, "retries": null, "retries_delay": 0});
    iron(&server, "PUT", "/q", json!({"queue": {"type": "", "push": zeros, "alerts": []}})).await;
    let expected = json!({"subscribers": subscribers(&server, &["a"]), "retries": 0,
        "retries_delay": 3, "error_queue": "e"});
    assert_eq!(push(&server).await, expected);
    iron(&server, "PATCH", "/q", json!({"queue": {"push": {"error_queue": ""}}})).await;
    assert_eq!(push(&server).await["error_queue"], "");
}

#[tokio::test]
async fn push_settings_are_honored_wherever_they_are_given() {
    let server = Server::start().await;
    let settings = json!({"subscribers": subscribers(&server, &["a"]), "retries": 7,
        "retries_delay": 9, "error_queue": "e"});
    let mut flat = settings.clone();
    flat["push_type"] = "unicast".into();
    let mixed = json!({"subscribers": settings["subscribers"], "queue": {"type": "unicast",
        "retries": 7, "push": {"subscribers": [], "retries_delay": 9, "error_queue": "e"}}});
    let bodies =
        [json!({"queue": flat}), flat.clone(), json!({"type": "unicast", "push": settings}), mixed];
    for (number, body) in bodies.into_iter().enumerate() {
        let queue = &iron(&server, "PATCH", &format!("/q{number}"), body).await["queue"];
        assert_eq!((&queue["type"], &queue["push"]), (&json!("unicast"), &settings), "{number}");
    }
    let twice = json!({"queue": {"subscribers": subscribers(&server, &["b"]), "push": settings}});
    assert!(refused(&server, 400, "PUT", "/new", twice).await.contains("two places"));
    server.post("pull", "a").await;
    refused(&server, 400, "PATCH", "/pull", json!({"subscribers": settings["subscribers"]})).await;
    refused(&server, 400, "PATCH", "/pull", json!({"queue": {"push": {"retries": 2}}})).await;
    iron(&server, "PATCH", "/q0", json!({"queue": {"retries": 2}})).await;
    assert_eq!(iron(&server, "GET", "/q0", json!({})).await["queue"]["push"]["retries"], 2);
    let new = iron(&server, "PUT", "/new", json!({"queue": {"retries": 3}})).await;
    assert_eq!(new["queue"]["type"], "pull");
    for zeros in [
        json!({"type": "pull", "push": null, "alerts": []}),
        json!({"type": "pull", "retries": 3, "retries_delay": 60}),
        json!({"retries": 3, "retries_delay": 1, "error_queue": "e", "subscribers": []}),
        json!({"push": {}, "alerts": {}}),
        json!({"push": [], "subscribers": [], "retries": 0, "error_queue": "", "push_type": ""}),
    ] {
        let queue = &iron(&server, "PUT", "/pull", json!({"queue": zeros})).await["queue"];
        assert_eq!((&queue["type"], queue.get("push")), (&json!("pull"), None));
    }
}

#[tokio::test]
async fn invalid_settings_change_nothing() {
    let server = Server::start().await;
    create(&server, &["a"]).await;
    server.post("pull", "a").await;
    for (queue, kind) in [("/q", "pull"), ("/q", "unicast"), ("/pull", "multicast")] {
        refused(&server, 403, "PATCH", queue, json!({"queue": {"type": kind}})).await;
    }
    let url = receiver(&server);
    let with = |subscriber: Value| json!({"push": {"subscribers": [subscriber]}});
    for (settings, expected) in [
        (json!({"type": "odd"}), "type must be"),
        (json!({"push": {"retries_delay": 2}}), "3 to 86400"),
        (json!({"push": {"retries_delay": 86_401}}), "3 to 86400"),
        (json!({"push": {"retries": 101}}), "100"),
        (json!({"push": {"subscribers": []}}), "Push queues must have at least one subscriber"),
        (json!({"push": {"subscribers": subscribers(&server, &["b", "b"])}}), "b"),
        (json!({"dead_letter": {"queue_name": "dead"}}), "dead"),
        (with(json!({"url": url})), "name is required"),
        (with(json!({"name": "b", "url": ""})), "url is required"),
        (with(json!({"name": "b", "url": "localhost/x"})), "must start with"),
        (with(json!({"name": "b", "url": "ironmq:///q"})), "loop"),
        (with(json!({"name": "b", "url": url, "headers": {"A": "b\r\nC: d"}})), "control"),
    ] {
        let msg = refused(&server, 400, "PUT", "/q", json!({"queue": settings})).await;
        assert!(msg.contains(expected), "{settings}: {msg}");
    }
    refused(&server, 400, "PUT", "/new", json!({"queue": {"type": "unicast"}})).await;
}

#[tokio::test]
async fn the_subscriber_routes_keep_native_options() {
    let server = Server::start().await;
    let (url, updated) = (receiver(&server), json!({"msg": "Updated"}));
    let list = |names: &[&str]| json!({"subscribers": subscribers(&server, names), "headers": {}});
    assert_eq!(
        refused(&server, 404, "POST", "/q/subscribers", list(&["a"])).await,
        "Queue not found"
    );
    server.post("pull", "a").await;
    refused(&server, 400, "POST", "/pull/subscribers", list(&["a"])).await;
    let native = json!({"name": "a", "url": url, "concurrency": 2, "rate_per_s": 3});
    ok(&server, "PUT", "/q", json!({"push": {"subscribers": [native]}})).await;

    let swagger = json!({"subscribers": [{"name": "a", "url": url, "header": {"X-A": "1"}}]});
    assert_eq!(iron(&server, "POST", "/q/subscribers", swagger).await, updated);
    assert_eq!(push(&server).await["subscribers"][0]["headers"], json!({"X-A": "1"}));
    assert_eq!(iron(&server, "PUT", "/q/subscribers", list(&["a", "b"])).await, updated);
    create(&server, &["a", "b", "c"]).await;
    let remove = json!({"subscribers": [{"name": "b", "url": ""}, "c", {"name": "unknown"}]});
    assert_eq!(iron(&server, "DELETE", "/q/subscribers", remove).await, updated);
    let mut shown = native;
    shown["delivered_on_202"] = true.into();
    assert_eq!(ok(&server, "GET", "/q", Value::Null).await["push"]["subscribers"], json!([shown]));

    let msg = refused(&server, 400, "DELETE", "/q/subscribers", list(&["a"])).await;
    assert!(msg.contains("Push queues must have at least one subscriber"), "{msg}");
    refused(&server, 400, "PUT", "/q/subscribers", json!({})).await;
}

#[tokio::test]
async fn a_subscriber_acknowledges_only_its_own_delivery() {
    let server = Server::start().await;
    create(&server, &["a", "b", "c", "d"]).await;
    let id = server.post("q", "body").await;
    let (message, status) = (format!("/q/messages/{id}"), format!("/q/messages/{id}/subscribers"));
    let unfenced = json!({"id": id, "subscriber_name": "a"});
    for (rest, body) in [
        (message.clone(), unfenced.clone()),
        ("/q/messages".to_owned(), json!({"ids": [unfenced]})),
        (format!("{status}/a"), json!({})),
    ] {
        assert_eq!(
            refused(&server, 400, "DELETE", &rest, body).await,
            "A reservation_id is required"
        );
    }
    let before = iron(&server, "GET", &status, json!({})).await;
    let queued = json!({"name": "a", "subscriber_name": "a", "url": receiver(&server), "msg": "",
        "status": "queued", "status_code": 0, "tries": 0, "retries_total": 3, "retries_remaining": 3,
        "last_try_at": "0001-01-01T00:00:00Z"});
    assert_eq!(before["subscribers"][0], queued);
    assert_eq!(names(&before["subscribers"]), ["a", "b", "c", "d"]);

    let leases = dispatch(&server, "q", Vec::new(), 1).await;
    dispatch(&server, "q", leases.iter().map(|lease| responded(lease, 202)).collect(), 0).await;
    let ack = |at: usize, name: &str| json!({"id": id, "reservation_id": leases[at].reservation.to_string(), "subscriber_name": name});
    assert_eq!(iron(&server, "DELETE", &message, ack(0, "a")).await, json!({"msg": "Deleted"}));
    iron(&server, "DELETE", "/q/messages", json!({"ids": [ack(1, "b")]})).await;
    iron(&server, "DELETE", &format!("{status}/{}", leases[2].reservation), json!({})).await;
    let after = iron(&server, "GET", &status, json!({})).await["subscribers"].take();
    let states: Vec<&Value> = after.as_array().unwrap().iter().map(|one| &one["status"]).collect();
    assert_eq!(states, ["deleted", "deleted", "deleted", "reserved"]);
    assert_eq!([&after[3]["tries"], &after[3]["status_code"]], [1, 202]);
    assert_eq!(after[3]["last_try_at"], "2023-11-14T22:13:20Z");
    refused(&server, 404, "GET", "/q/messages/1/subscribers", json!({})).await;

    let pulled = format!("/pull/messages/{}", server.post("pull", "a").await);
    iron(&server, "DELETE", &pulled, json!({"subscriber_name": "a"})).await;
}

#[tokio::test]
async fn push_headers_are_stored_unless_they_cannot_be_sent() {
    let server = Server::start().await;
    let headers = json!({"X-A": "1", "Host": "h", "a b": "c", "X-B": "line\nbreak"});
    let body = json!({"messages": [{"body": "a", "push_headers": headers}]});
    iron(&server, "POST", "/q/messages", body).await;
    let mut headers =
        vec![("X-Subscribers-Content-Type", "t"), ("X-Subscribers-Empty", ""), ("X-Other", "o")];
    let many = ["1", "2", "3", "4", "5", "6"].map(|number| format!("X-Subscribers-H{number}"));
    headers.extend(many.iter().map(|name| (name.as_str(), "v")));
    let hooked = server.call_with("POST", "/3/projects/p/queues/q/webhook", &headers, "b").await;
    assert_eq!(hooked.status, 200);
    let stored = ok(&server, "GET", "/q/messages?count=2", Value::Null).await["messages"].take();
    assert_eq!(stored[0]["push_headers"], json!({"X-A": "1"}));
    let first_five = json!({"h1": "v", "h2": "v", "h3": "v", "h4": "v", "h5": "v"});
    assert_eq!(stored[1]["push_headers"], first_five);
}

#[tokio::test]
async fn a_signing_secret_is_refused_instead_of_ignored() {
    let server = Server::start().await;
    let signed = json!({"name": "a", "url": "http://127.0.0.1:1/", "signing_secret": "S"});
    refused(&server, 400, "PUT", "/q", json!({"queue": {"push": {"subscribers": [signed]}}})).await;
}
