//! Attributes, push headers and times of messages, on `/v1`, gRPC and in the Rust client.

use std::time::Duration;

use bessemer_client::{Client, Envelope};
use bessemer_harness::ADMIN;
use serde_json::{Value, json};

use crate::client::Server;
use crate::push::{ok, refused};

const NOW: u64 = 1_700_000_000_000;

#[tokio::test]
async fn metadata_is_returned_wherever_a_message_is() {
    let server = Server::start().await;
    let mut attributes = json!({"text": {"value": "é"}, "n": {"type": "Number.int", "value": "4"},
        "bytes": {"type": "Binary", "value_base64": "AP8="}});
    let message = json!({"body": "a", "attributes": attributes, "push_headers": {"X-A": "1"}});
    let id =
        ok(&server, "POST", "/q/messages", json!({"messages": [message]})).await["ids"][0].take();
    attributes["text"]["type"] = "String".into();
    let mut expected = json!({"id": id, "body": "a", "reserved_count": 0, "attributes": attributes,
        "push_headers": {"X-A": "1"}, "posted_at_ms": NOW});
    assert_eq!(ok(&server, "GET", "/q/messages", Value::Null).await["messages"][0], expected);

    server.world.node.pass(50);
    let mut reserved =
        ok(&server, "POST", "/q/reservations", json!({})).await["messages"][0].take();
    reserved.as_object_mut().unwrap().remove("reservation_id").expect("reserved");
    (expected["reserved_count"], expected["first_delivered_at_ms"]) = (json!(1), json!(NOW + 50));
    assert_eq!(reserved, expected);
    let path = format!("/q/messages/{}", id.as_str().unwrap());
    expected["state"] = json!("reserved");
    assert_eq!(ok(&server, "GET", &path, Value::Null).await, expected);

    let commands = json!({"commands": [{"post": {"queue": "t", "messages": [message]}},
        {"reserve": {"queue": "t", "delete": true}}]});
    let done = server.v1("POST", "/transactions", &commands.to_string()).await.json();
    assert_eq!(done["outcomes"][1]["reserve"]["messages"][0]["attributes"], attributes);
}

#[tokio::test]
async fn one_invalid_attribute_refuses_the_whole_post() {
    let server = Server::start().await;
    let many: Value = (0..33).map(|n| (format!("a{n}"), json!({"value": ""}))).collect();
    for (field, value) in [
        ("attributes", json!({"n": {"type": "Number", "value": "four"}})),
        ("attributes", json!({"a b": {"value": ""}})),
        ("attributes", json!({"a": {"value": "x".repeat(64 << 10)}})),
        ("attributes", many),
        ("push_headers", json!({"Host": "h"})),
    ] {
        let body = json!({"messages": [{"body": "a"}, {"body": "b", field: value}]});
        let why = refused(&server, 400, "POST", "/q/messages", body).await;
        assert!(why.starts_with("AttributeInvalid"), "{why}");
    }
}

#[tokio::test]
async fn attributes_count_towards_the_size_of_a_response() {
    let server = Server::start().await;
    let message = json!({"body": "", "attributes": {"a": {"value": "x".repeat(60 << 10)}}});
    for _ in 0..10 {
        ok(&server, "POST", "/q/messages", json!({"messages": [message, message, message]})).await;
    }
    let peeked = ok(&server, "GET", "/q/messages?count=100", Value::Null).await;
    let reserved = ok(&server, "POST", "/q/reservations", json!({"count": 100})).await;
    for found in [peeked, reserved] {
        assert_eq!(found["messages"].as_array().unwrap().len(), (1 << 20) / (60 << 10));
    }
}

#[tokio::test]
async fn the_rust_client_sends_and_receives_a_trace_context() {
    let server = Server::start().await;
    let queue = Client::new([format!("http://{}", server.http)], ADMIN).unwrap().queue("p", "q");
    let parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    queue.post([Envelope::new("a").traceparent(parent).tracestate("a=b")]).await.unwrap();
    let refused = queue.post([Envelope::new("b").traceparent("invalid")]).await.unwrap_err();
    assert_eq!(&*refused.code, "RequestMalformed");
    let found = queue.peek(1).await.unwrap().remove(0).metadata;
    assert_eq!(found.traceparent.as_deref(), Some(parent));
    assert_eq!(found.tracestate.as_deref(), Some("a=b"));
}

#[tokio::test]
async fn the_rust_client_sends_and_receives_attributes() {
    let server = Server::start().await;
    let queue = Client::new([format!("http://{}", server.http)], ADMIN).unwrap().queue("p", "q");
    let envelope = Envelope::new("a").attribute("k", "v").push_header("X-A", "1");
    queue.post([envelope.clone()]).await.unwrap();
    queue.producer().send(envelope.typed_attribute("k", "Binary", vec![0xff])).await.await.unwrap();

    let peeked = queue.peek(1).await.unwrap().remove(0).metadata;
    assert_eq!((&peeked.attributes["k"].value[..], &*peeked.push_headers["X-A"]), (&b"v"[..], "1"));
    let reserved = queue.reserve(1, Duration::ZERO).await.unwrap().remove(0).metadata;
    assert_eq!(
        (reserved.attributes, reserved.first_delivered_at_ms),
        (peeked.attributes, Some(NOW))
    );
    let delivery = queue.consumer(1).next().await.unwrap();
    let attribute = &delivery.metadata.attributes["k"];
    assert_eq!((&*attribute.r#type, &attribute.value[..]), ("Binary", &[0xff][..]));
    assert_eq!(delivery.metadata.posted_at_ms, Some(NOW));
}
