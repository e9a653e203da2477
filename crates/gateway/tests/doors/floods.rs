//! Posts of a project that has enough of them under way.

use std::sync::atomic::Ordering::SeqCst;

use tokio::io::AsyncWriteExt;

use crate::client::{Server, read_answer, request, until};

#[tokio::test]
async fn posts_beyond_the_in_flight_bound_wait_by_every_route_and_its_reserves_do_not() {
    let server = Server::start().await;
    let node = &server.world.node;
    server.post("q", "first").await;
    node.hold(true);
    let body = format!(r#"{{"messages":[{{"body":"{}"}}]}}"#, "x".repeat(240 << 10));
    let send = async |path: &str, body: &str| {
        let mut stream = server.connect().await;
        stream.write_all(&request("POST", path, &[], body)).await.expect("written");
        stream
    };
    let before = node.proposals.load(SeqCst);
    let path = "/3/projects/p/queues/q/messages";
    let mut open = Vec::new();
    for _ in 0..4 {
        open.push(send(path, &body).await);
    }
    until(async || node.proposals.load(SeqCst) == before + 4).await;
    for (door, route) in [("3", "messages"), ("3", "webhook"), ("v1", "messages")] {
        open.push(send(&format!("/{door}/projects/p/queues/q/{route}"), &body).await);
    }
    for reserves in 1..=5 {
        open.push(send("/3/projects/p/queues/q/reservations", "{}").await);
        until(async || node.reserves() == reserves).await;
    }
    assert_eq!(node.proposals.load(SeqCst), before + 4 + 5);
    node.hold(false);
    for stream in &mut open {
        let answer = read_answer(stream).await.expect("an answer");
        assert!(matches!(answer.status, 200 | 201), "{answer:?}");
    }
    assert_eq!(server.size("q").await, 8);
}
