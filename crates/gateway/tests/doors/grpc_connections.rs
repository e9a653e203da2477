//! One port for HTTP/1.1 and gRPC: who is served what, health, reflection, the end.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_gateway::HttpOptions;
use bessemer_model::Quota;
use bessemer_wire_core::v1::queue_service_client::QueueServiceClient;
use bessemer_wire_core::v1::stream_service_client::StreamServiceClient;
use bessemer_wire_core::v1::{ConsumeRequest, ProduceRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::Code;
use tonic::codegen::tokio_stream;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::client::{Server, read_answer, request, until};
use crate::grpc::{admin, post_of, reason};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A SETTINGS frame without settings, and what a server answers first: one of its own.
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
const SETTINGS_KIND: u8 = 4;

#[tokio::test]
async fn both_protocols_are_served_on_one_port() {
    let server = Server::start().await;
    let mut queues = QueueServiceClient::new(server.channel());
    let ids = queues.post_messages(admin(post_of(&["a"]))).await.expect("posted").into_inner().ids;
    let (id, _) = server.reserve("q", "{}").await;
    assert_eq!(id, ids[0], "what came by one door leaves by the other");
    let text = crate::ops::get(&server, "/metrics").await;
    let counted = r#"bessemer_http_requests_total{door="grpc",verb="post",status="2xx"} 1"#;
    assert!(text.contains(counted), "{text}");
}

#[tokio::test]
async fn a_beginning_may_come_byte_by_byte() {
    let server = Server::start().await;
    let mut stream = server.connect().await;
    stream.set_nodelay(true).expect("a socket");
    for byte in [PREFACE, SETTINGS].concat() {
        stream.write_all(&[byte]).await.expect("written");
        tokio::task::yield_now().await;
    }
    let mut frame = [0; 9];
    stream.read_exact(&mut frame).await.expect("a frame of HTTP/2");
    assert_eq!(frame[3], SETTINGS_KIND);
    // These begin as the preface does.
    let post =
        request("POST", "/3/projects/p/queues/q/messages", &[], r#"{"messages":[{"body":"a"}]}"#);
    let put = request("PUT", "/3/projects/p/queues/q", &[], "");
    for (whole, status) in [(post, 201), (put, 200)] {
        let mut stream = server.connect().await;
        stream.set_nodelay(true).expect("a socket");
        for byte in whole {
            stream.write_all(&[byte]).await.expect("written");
            tokio::task::yield_now().await;
        }
        assert_eq!(read_answer(&mut stream).await.expect("an answer").status, status);
    }
}

#[tokio::test]
async fn garbage_after_a_preface_ends_one_connection_alone() {
    let server = Server::start().await;
    for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0xff; 64], b""] {
        let mut stream = server.connect().await;
        stream.write_all(PREFACE).await.expect("written");
        // It may be cut off meanwhile.
        let _ = stream.write_all(garbage).await;
        let _ = stream.shutdown().await;
        let _ = stream.read_to_end(&mut Vec::new()).await;
    }
    let mut queues = QueueServiceClient::new(server.channel());
    queues.post_messages(admin(post_of(&["a"]))).await.expect("served");
}

#[tokio::test]
async fn who_says_nothing_after_the_preface_is_cut_off() {
    let short = Duration::from_millis(50);
    let options =
        HttpOptions { head_timeout: short, drain_timeout: short, ..HttpOptions::default() };
    let server = Server::with(options, Quota::default()).await;
    let mut stream = server.connect().await;
    stream.write_all(&[PREFACE, SETTINGS].concat()).await.expect("written");
    // Ends when the server closes, with an error or without.
    let _ = stream.read_to_end(&mut Vec::new()).await;
}

#[tokio::test]
async fn an_unknown_method_is_unimplemented() {
    use tonic_health::pb::health_client::HealthClient as Other;
    let server = Server::start().await;
    let uri = format!("http://{}/bessemer.v1.None", server.http).parse().expect("an address");
    let mut other = Other::with_origin(server.channel(), uri);
    let status = other.check(HealthCheckRequest::default()).await;
    // The path is that of health all the same, behind a prefix nobody serves.
    assert_eq!(status.expect_err("nobody").code(), Code::Unimplemented);
}

#[tokio::test]
async fn health_follows_readiness() {
    let server = Server::start().await;
    let mut health = HealthClient::new(server.channel());
    let ask = |service: &str| HealthCheckRequest { service: service.to_owned() };
    for service in ["", "bessemer.v1.QueueService", "grpc.health.v1.Health"] {
        let found = health.check(ask(service)).await.expect("told").into_inner();
        assert_eq!(found.status(), ServingStatus::Serving, "{service}");
    }
    assert_eq!(health.check(ask("none")).await.expect_err("unknown").code(), Code::NotFound);
    let mut watching = health.watch(ask("")).await.expect("told").into_inner();
    let first = watching.message().await.expect("told").expect("at once");
    assert_eq!(first.status(), ServingStatus::Serving);
    server.world.node.no_leader.store(true, Ordering::SeqCst);
    let next = watching.message().await.expect("told").expect("a change");
    assert_eq!(next.status(), ServingStatus::NotServing);
    assert_eq!(
        health.check(ask("")).await.expect("told").into_inner().status(),
        ServingStatus::NotServing
    );
}

#[tokio::test]
async fn reflection_shows_every_service() {
    let server = Server::start().await;
    let mut reflection = ServerReflectionClient::new(server.channel());
    let ask = |message_request| ServerReflectionRequest {
        host: String::new(),
        message_request: Some(message_request),
    };
    let asked = [
        ask(MessageRequest::ListServices(String::new())),
        ask(MessageRequest::FileContainingSymbol("bessemer.v1.StreamService".into())),
    ];
    let answers = reflection.server_reflection_info(tokio_stream::iter(asked)).await;
    let mut answers = answers.expect("told").into_inner();
    let listed = answers.message().await.expect("told").expect("an answer").message_response;
    let Some(MessageResponse::ListServicesResponse(listed)) = listed else { panic!("{listed:?}") };
    let mut names: Vec<String> = listed.service.into_iter().map(|service| service.name).collect();
    names.sort();
    let expected = [
        "bessemer.v1.AccessKeyService",
        "bessemer.v1.AlertService",
        "bessemer.v1.ApplicationService",
        "bessemer.v1.AttentionService",
        "bessemer.v1.AuditService",
        "bessemer.v1.BackupService",
        "bessemer.v1.ClusterService",
        "bessemer.v1.CodeService",
        "bessemer.v1.DeadLetterService",
        "bessemer.v1.DoctorService",
        "bessemer.v1.EgressService",
        "bessemer.v1.ExplainService",
        "bessemer.v1.FleetService",
        "bessemer.v1.HistoryService",
        "bessemer.v1.LimitService",
        "bessemer.v1.LineageService",
        "bessemer.v1.NotificationService",
        "bessemer.v1.OutboxService",
        "bessemer.v1.PoolService",
        "bessemer.v1.ProjectService",
        "bessemer.v1.PushService",
        "bessemer.v1.QueueService",
        "bessemer.v1.ReferenceService",
        "bessemer.v1.RouteService",
        "bessemer.v1.RunnerService",
        "bessemer.v1.ScheduleService",
        "bessemer.v1.SearchService",
        "bessemer.v1.SecretService",
        "bessemer.v1.SignInService",
        "bessemer.v1.StatsService",
        "bessemer.v1.StepService",
        "bessemer.v1.StreamService",
        "bessemer.v1.TaskGroupService",
        "bessemer.v1.TaskService",
        "bessemer.v1.TaskStreamService",
        "bessemer.v1.TokenService",
        "bessemer.v1.TunnelService",
        "bessemer.v1.WorkerService",
        "grpc.health.v1.Health",
        "grpc.reflection.v1.ServerReflection",
    ];
    assert_eq!(names, expected);
    let file = answers.message().await.expect("told").expect("an answer").message_response;
    assert!(matches!(file, Some(MessageResponse::FileDescriptorResponse(_))), "{file:?}");
}

#[tokio::test]
async fn a_closing_door_ends_streams_and_says_why() {
    let mut server = Server::start().await;
    server.post("q", "a").await;
    let mut streams = StreamServiceClient::new(server.channel());
    let (project, queue) = ("p".to_owned(), "q".to_owned());
    let (_produce, frames) = tokio::sync::mpsc::channel::<ProduceRequest>(1);
    let frames = tokio_stream::wrappers::ReceiverStream::new(frames);
    let mut produced = streams.produce(admin(frames)).await.expect("open").into_inner();
    let (consume, frames) = tokio::sync::mpsc::channel(1);
    let window = Some(2);
    let opening = ConsumeRequest { project, queue, window, ..ConsumeRequest::default() };
    consume.send(opening).await.expect("there is room");
    let frames = tokio_stream::wrappers::ReceiverStream::new(frames);
    let mut consumed = streams.consume(admin(frames)).await.expect("open").into_inner();
    let first = consumed.message().await.expect("open").expect("a delivery");
    assert_eq!(first.deliveries.len(), 1);

    server.closing.take().expect("open").send(()).expect("it listens");
    let shutting = (Code::Unavailable, "ShuttingDown".to_owned(), "not_done".to_owned());
    assert_eq!(reason(&produced.message().await.expect_err("the end")), shutting);
    assert_eq!(reason(&consumed.message().await.expect_err("the end")), shutting);
    server.closed.await.expect("well");
    let service = server.world.service.clone();
    let project = server.world.project.clone();
    until(async || {
        let name = bessemer_model::QueueName::new("q");
        let (caller, now) =
            (bessemer_service::Caller::admin().clone(), bessemer_service::Freshness::Current);
        service.queue(&caller, &project, &name, now).await.expect("there").reserved == 0
    })
    .await;
}
