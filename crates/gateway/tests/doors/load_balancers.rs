//! What a load balancer needs from the client port: health probes, and traffic on quiet streams.

use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_wire_core::v1::stream_service_client::StreamServiceClient;
use bessemer_wire_core::v1::task_service_client::TaskServiceClient;
use bessemer_wire_core::v1::{
    ConsumeRequest, ConsumeResponse, FollowLogRequest, ProduceRequest, ProduceResponse,
};
use tokio::time::timeout;
use tonic::Streaming;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::tokio_stream::{self, StreamExt};

use crate::client::Server;
use crate::grpc::admin;

/// The status of a probe without a token. HTTP/1.1 and HTTP/2 must agree.
async fn probe(server: &Server, path: &str) -> u16 {
    let http1 = server.raw(format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).await;
    let mut channel = server.channel();
    for request in [http::Request::get(path), http::Request::head(path)] {
        poll_fn(|cx| channel.poll_ready(cx)).await.unwrap();
        let http2 = channel.call(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(http2.status(), http1.status);
    }
    http1.status
}

#[tokio::test]
async fn the_client_port_answers_probes_without_a_token() {
    let server = Server::start().await;
    assert_eq!((probe(&server, "/livez").await, probe(&server, "/readyz").await), (200, 200));
    server.world.node.no_leader.store(true, Ordering::SeqCst);
    assert_eq!((probe(&server, "/livez").await, probe(&server, "/readyz").await), (200, 503));
    let verbose = server.raw(b"GET /readyz?verbose HTTP/1.1\r\nHost: x\r\n\r\n").await;
    assert_eq!(verbose.body, b"not ready\n", "details are for the ops port");
    assert_eq!(server.call("POST", "/readyz", "").await.status, 405);
    assert_eq!(server.call("GET", "/metrics", "").await.status, 404);
}

async fn next<T>(stream: &mut Streaming<T>) -> T {
    let message = timeout(Duration::from_secs(60), stream.message()).await;
    message.expect("the stream is not silent").unwrap().expect("the stream is open")
}

#[tokio::test]
async fn quiet_streams_send_empty_messages_and_go_on() {
    let server = Server::start().await;
    server.iron("PUT", "/q", "").await;
    server.v1("PUT", "/codes/c", r#"{"command": "true"}"#).await;
    let submitted = server.v1("POST", "/tasks", r#"{"tasks": [{"code": "c"}]}"#).await.json();
    let task = submitted["ids"][0].as_str().unwrap().to_owned();
    server.begin(&task);
    server.logged(&task, 0, "one");

    let mut streams = StreamServiceClient::new(server.channel());
    let nothing = tokio_stream::pending::<ProduceRequest>();
    let mut produce = streams.produce(admin(nothing)).await.unwrap().into_inner();
    let (project, queue) = ("p".to_owned(), "q".to_owned());
    let first = ConsumeRequest { project, queue, window: Some(1), ..ConsumeRequest::default() };
    let frames = tokio_stream::once(first).chain(tokio_stream::pending());
    let mut consume = streams.consume(admin(frames)).await.unwrap().into_inner();
    let follow = FollowLogRequest { project: "p".into(), task: task.clone(), from: 0 };
    let log = TaskServiceClient::new(server.channel()).follow_log(admin(follow)).await;
    let mut log = log.unwrap().into_inner();
    assert_eq!(next(&mut log).await.bytes, "one");

    assert_eq!(next(&mut produce).await, ProduceResponse::default());
    assert_eq!(next(&mut consume).await, ConsumeResponse::default());
    let idle = next(&mut log).await;
    assert_eq!((idle.attempt, idle.from, idle.bytes.len()), (1, 3, 0), "it shows no gap");

    server.post("q", "late").await;
    server.logged(&task, 3, "two");
    while next(&mut consume).await.deliveries.is_empty() {}
    while next(&mut log).await.bytes != "two" {}
}
