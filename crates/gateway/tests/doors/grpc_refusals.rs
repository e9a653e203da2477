//! Bad news by gRPC: who may not, what cannot be read, what was cut off, what is certain then.

use std::time::Duration;

use bessemer_harness::ADMIN;
use bessemer_model::{Failure, NotDone};
use bessemer_wire_core::v1::queue_service_client::QueueServiceClient;
use bessemer_wire_core::v1::{
    GetQueueRequest, NewMessage, PostMessagesRequest, ReserveMessagesRequest,
};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use tonic::body::Body;
use tonic::{Code, Request};
use tonic_types::StatusExt;

use crate::client::{Server, until};
use crate::grpc::{admin, bearing, post_of, reason};

/// A client that sends a deadline but leaves keeping it to the server.
fn patient(server: &Server) -> QueueServiceClient<Client<HttpConnector, Body>> {
    let client = Client::builder(TokioExecutor::new()).http2_only(true).build_http();
    let origin = format!("http://{}", server.http).parse().expect("an address");
    QueueServiceClient::with_origin(client, origin)
}

fn within<T>(time: Duration, body: T) -> Request<T> {
    let mut request = admin(body);
    request.set_timeout(time);
    request
}

fn reserve(wait_ms: u64) -> ReserveMessagesRequest {
    let (project, queue) = ("p".to_owned(), "q".to_owned());
    ReserveMessagesRequest { project, queue, wait_ms, ..ReserveMessagesRequest::default() }
}

fn expected(code: Code, reason: &str, outcome: &str) -> (Code, String, String) {
    (code, reason.to_owned(), outcome.to_owned())
}

#[tokio::test]
async fn a_stranger_learns_nothing() {
    let server = Server::start().await;
    let mut queues = QueueServiceClient::new(server.channel());
    let without = queues.post_messages(post_of(&["a"])).await.expect_err("no token");
    let unauthorized = expected(Code::Unauthenticated, "Unauthorized", "refused");
    assert_eq!(reason(&without), unauthorized);
    for wrong in ["Bearer nobody", "Basic abc", "Bearer", ADMIN] {
        let status = queues.post_messages(bearing(wrong, post_of(&["a"]))).await;
        assert_eq!(reason(&status.expect_err("a wrong token")), unauthorized, "{wrong}");
    }
    let oauth = bearing(&format!("OAuth {ADMIN}"), post_of(&["a"]));
    queues.post_messages(oauth).await.expect("as in /v1");
}

#[tokio::test]
async fn what_is_certain_is_told_apart() {
    let server = Server::start().await;
    let mut queues = QueueServiceClient::new(server.channel());
    let get = GetQueueRequest { project: "p".into(), queue: "none".into(), stale: false };
    let status = queues.get_queue(admin(get)).await.expect_err("missing");
    assert_eq!(reason(&status), expected(Code::NotFound, "QueueMissing", "refused"));
    let info = status.get_details_error_info().expect("checked");
    assert_eq!(info.metadata["queue"], "none");
    for (failure, expected) in [
        (Failure::Unknown, expected(Code::Unknown, "OutcomeUnknown", "unknown")),
        (Failure::NotDone(NotDone::NoLeader), expected(Code::Unavailable, "NoLeader", "not_done")),
        (
            Failure::NotDone(NotDone::TooLarge),
            expected(Code::ResourceExhausted, "RequestTooLarge", "refused"),
        ),
    ] {
        server.world.node.fail_next(failure);
        let status = queues.post_messages(admin(post_of(&["a"]))).await.expect_err("failed");
        assert_eq!(reason(&status), expected);
    }
}

#[tokio::test]
async fn what_is_too_large_or_no_message_is_refused_and_the_connection_goes_on() {
    let server = Server::start().await;
    let mut queues = QueueServiceClient::new(server.channel());
    let messages = vec![NewMessage { body: vec![0; 300 << 10].into(), ..NewMessage::default() }];
    let large = PostMessagesRequest { messages, ..post_of(&[]) };
    let status = queues.post_messages(admin(large)).await.expect_err("too large");
    assert_eq!(reason(&status), expected(Code::ResourceExhausted, "RequestTooLarge", "refused"));
    let status = queues.post_messages(admin(post_of(&[]))).await.expect_err("nothing");
    assert_eq!(reason(&status), expected(Code::InvalidArgument, "CountOutOfRange", "refused"));
    queues.post_messages(admin(post_of(&["a"]))).await.expect("posted");
    assert_eq!(server.size("q").await, 1);
}

#[tokio::test]
async fn after_its_deadline_a_change_is_unknown() {
    let server = Server::start().await;
    server.world.node.hold(true);
    let short = Duration::from_millis(100);
    let status = patient(&server).post_messages(within(short, post_of(&["a"]))).await;
    let status = status.expect_err("the deadline is over");
    assert_eq!(reason(&status), expected(Code::DeadlineExceeded, "DeadlineOver", "unknown"));
    server.world.node.hold(false);
    assert_eq!(server.size("q").await, 1, "and this one was done");
}

#[tokio::test]
async fn after_its_deadline_a_reserve_left_nothing_behind() {
    let server = Server::start().await;
    server.iron("PUT", "/q", "").await;
    let short = Duration::from_millis(100);
    let waiting = patient(&server).reserve_messages(within(short, reserve(30_000))).await;
    let status = waiting.expect_err("the deadline is over");
    assert_eq!(reason(&status), expected(Code::DeadlineExceeded, "DeadlineOver", "not_done"));
    assert_eq!(server.world.service.waiting(), 0);
}

#[tokio::test]
async fn a_reserve_whose_client_left_is_taken_back() {
    let server = Server::start().await;
    server.post("q", "a").await;
    server.world.node.hold(true);
    let mut queues = QueueServiceClient::new(server.channel());
    let leaving = tokio::spawn(async move { queues.reserve_messages(admin(reserve(0))).await });
    until(async || server.world.node.reserves() == 1).await;
    leaving.abort();
    assert!(leaving.await.is_err(), "it was waiting");
    server.world.node.hold(false);
    until(async || {
        let seen = server.iron("GET", "/q/messages", "").await.json();
        seen["messages"][0]["reserved_count"] == 0
    })
    .await;
}
