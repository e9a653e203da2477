//! Redrive on `/v1`: pages, chosen messages, dry runs and permissions.

use std::sync::atomic::Ordering::SeqCst;

use serde_json::{Value, json};

use crate::client::Server;
use crate::push::{call_as, dispatch, ok, receiver, refused, responded, token};
use crate::queue_options::grpc_queue;

/// Moves `count` new messages of `source` to the queue `dead`, and returns their ids.
async fn dead_letters(server: &Server, source: &str, count: usize) -> Vec<Value> {
    let settings = json!({"dead_letter": {"queue": "dead", "max_reservations": 1}});
    ok(server, "PUT", &format!("/{source}"), settings).await;
    let messages = json!({"messages": vec![json!({"body": "a"}); count]});
    let posted = ok(server, "POST", &format!("/{source}/messages"), messages).await;
    while server.size(source).await > 0 {
        ok(server, "POST", &format!("/{source}/reservations"), json!({"count": 100})).await;
        server.world.node.pass(61_000);
    }
    posted["ids"].as_array().unwrap().clone()
}

async fn redrive(server: &Server, body: Value) -> Value {
    ok(server, "POST", "/dead/redrive", body).await
}

#[tokio::test]
async fn pages_end_at_the_last_message_that_was_there_at_the_start() {
    let server = Server::start().await;
    dead_letters(&server, "a", 150).await;
    let first = redrive(&server, json!({})).await;
    assert_eq!((first["messages"].as_array().unwrap().len(), &first["size"]), (100, &json!(150)));
    dead_letters(&server, "b", 1).await;
    let second = redrive(&server, json!({"cursor": first["next"]})).await;
    assert_eq!((second["messages"].as_array().unwrap().len(), second.get("next")), (50, None));
    assert_eq!([server.size("a").await, server.size("dead").await], [150, 1]);
}

#[tokio::test]
async fn each_message_has_a_result_that_a_dry_run_predicts() {
    let server = Server::start().await;
    let (a, gone) = (dead_letters(&server, "a", 2).await, dead_letters(&server, "gone", 1).await);
    let origin =
        &ok(&server, "GET", "/dead/messages", Value::Null).await["messages"][0]["dead_letter"];
    assert_eq!([&origin["queue"], &origin["reason"]], ["a", "max_reservations"]);
    ok(&server, "DELETE", "/gone", Value::Null).await;
    server.reserve("dead", "{}").await;
    let (plain, missing) = (server.post("dead", "plain").await, "1000000000000099999");
    let ids = json!([a[0], a[1], a[1], gone[0], plain, missing]);
    let expected = json!({"size": 4, "messages": [
        {"id": a[0], "result": "reserved", "to": "a"},
        {"id": a[1], "result": "moved", "to": "a"},
        {"id": gone[0], "result": "target_missing", "to": "gone"},
        {"id": plain, "result": "no_source"},
        {"id": missing, "result": "missing"}]});
    assert_eq!(redrive(&server, json!({"ids": []})).await["messages"], json!([]));
    assert_eq!(redrive(&server, json!({"ids": ids, "dry_run": true})).await, expected);
    assert_eq!(redrive(&server, json!({"ids": ids})).await, expected);
    redrive(&server, json!({"to": "a"})).await;
    assert_eq!([server.size("a").await, server.size("dead").await], [3, 1]);
}

#[tokio::test]
async fn invalid_and_forbidden_requests_move_nothing() {
    let server = Server::start().await;
    let ids = dead_letters(&server, "a", 1).await;
    refused(&server, 404, "POST", "/none/redrive", json!({})).await;
    for body in [
        json!({"to": "none"}),
        json!({"to": ""}),
        json!({"to": "dead"}),
        json!({"ids": ["x"]}),
        json!({"cursor": "x"}),
        json!({"cursor": "0-9", "ids": ids}),
    ] {
        refused(&server, 400, "POST", "/dead/redrive", body).await;
    }
    let path = "/v1/projects/p/queues/dead/redrive";
    let consumer = token(&server, "p", json!({"allow": ["consume:dead"]})).await;
    for body in [r#"{"to":"a","dry_run":true}"#, r#"{"to":"none"}"#] {
        assert_eq!(call_as(&server, &consumer, "POST", path, body).await.status, 403, "{body}");
    }
    assert_eq!(server.size("a").await, 0);
    let allowed = token(&server, "p", json!({"allow": ["consume:dead", "post:a"]})).await;
    dead_letters(&server, "b", 1).await;
    for body in [r#"{"dry_run":true}"#, "{}"] {
        let page = call_as(&server, &allowed, "POST", path, body).await.json();
        assert_eq!([0, 1].map(|at| &page["messages"][at]["result"]), ["moved", "forbidden"]);
    }
    assert_eq!([server.size("a").await, server.size("dead").await], [1, 1]);
}

#[tokio::test]
async fn large_failed_pushes_are_moved_in_several_proposals() {
    let server = Server::start().await;
    let subscribers = json!([{"name": "s", "url": receiver(&server)}]);
    let push = json!({"subscribers": subscribers, "retries": 0, "error_queue": "dead"});
    ok(&server, "PUT", "/q", json!({"push": push})).await;
    for _ in 0..20 {
        server.post("q", &"x".repeat(250_000)).await;
        let leases = dispatch(&server, "q", Vec::new(), 1).await;
        dispatch(&server, "q", vec![responded(&leases[0], 500)], 0).await;
    }
    let results = |page: &Value, field: &str| -> Vec<Value> {
        page["messages"].as_array().unwrap().iter().map(|one| one[field].clone()).collect()
    };
    let first = redrive(&server, json!({"dry_run": true})).await;
    let second = redrive(&server, json!({"dry_run": true, "cursor": first["next"]})).await;
    let ids = [results(&first, "id"), results(&second, "id")].concat();
    let before = server.world.node.proposals.load(SeqCst);
    let page = redrive(&server, json!({"ids": ids})).await;
    assert_eq!(server.world.node.proposals.load(SeqCst) - before, 2);
    assert_eq!(results(&page, "result"), ["moved"; 20]);
    assert_eq!([server.size("q").await, server.size("dead").await], [20, 0]);
}

#[tokio::test]
async fn an_option_in_the_query_is_refused_instead_of_ignored() {
    let server = Server::start().await;
    dead_letters(&server, "a", 1).await;
    let why = refused(&server, 400, "POST", "/dead/redrive?dry_run=true", json!({})).await;
    assert!(why.ends_with("\"dry_run\". Send it in the JSON body"), "{why}");
    assert_eq!(server.size("dead").await, 1);
    let invoke =
        server.refuses(400, "POST", "/v1/projects/p/codes/c/invoke?wait=0", "").await.json();
    assert!(invoke["detail"].as_str().unwrap().contains("wait_ms"), "{invoke}");
}

#[tokio::test]
async fn the_rust_client_redrives_the_failed_messages_of_a_push_queue() {
    let server = Server::start().await;
    let subscribers = json!([{"name": "s", "url": receiver(&server)}]);
    ok(&server, "PUT", "/q", json!({"push": {"subscribers": subscribers, "retries": 0}})).await;
    let queue = grpc_queue(&server);
    let ids = queue.post(["failing", "in flight"]).await.expect("posted");
    let leases = dispatch(&server, "q", Vec::new(), 2).await;
    dispatch(&server, "q", vec![responded(&leases[0], 500)], 0).await;
    assert_eq!(queue.info().await.expect("found").failed, 1);
    assert_eq!(queue.redrive(None).await.expect("redriven"), 1);
    let again = dispatch(&server, "q", Vec::new(), 2).await;
    assert_eq!(Vec::from_iter(again.iter().map(|it| it.message.to_string())), [ids[0].to_string()]);
}
