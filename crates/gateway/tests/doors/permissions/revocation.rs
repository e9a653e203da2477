//! Open streams and long polls get nothing more once their token has become invalid.

use bessemer_model::{Millis, Role, TaskId};
use bessemer_service::{MintedToken, NewToken};
use bessemer_wire_core::v1::stream_service_client::StreamServiceClient;
use bessemer_wire_core::v1::task_service_client::TaskServiceClient;
use bessemer_wire_core::v1::{ConsumeRequest, FollowLogRequest, NewMessage, ProduceRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tonic::Code;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

use super::fixture::{Fixture, NOW_MS, permissions};
use crate::client::{request, until};
use crate::grpc::bearing;

const ALLOW: [&str; 3] = ["post:q", "consume:q", "read:c"];

/// How a token becomes invalid.
enum Ending {
    Revoked(MintedToken),
    Expired,
    AttemptEnded(TaskId),
    OperatorRevoked(MintedToken),
}

struct Session {
    fixture: Fixture,
    token: String,
    ending: Ending,
    /// A running task of the code `c`.
    task: TaskId,
}

/// One for each way to end.
async fn sessions() -> Vec<Session> {
    let mut sessions = Vec::new();
    for way in 0..4 {
        let fixture = Fixture::start().await;
        fixture.server.v1("PUT", "/queues/q", "{}").await;
        fixture.code("c", &ALLOW).await;
        let (token, ending) = match way {
            0 => {
                let minted = fixture.scoped(&ALLOW).await;
                (minted.token.clone(), Ending::Revoked(minted))
            }
            1 => {
                let (allow, expires_at) = (permissions(&ALLOW), Some(Millis(NOW_MS + 1)));
                let new = NewToken { allow, expires_at, ..NewToken::new("", Role::Reader) };
                (fixture.mint(new).await.token, Ending::Expired)
            }
            2 => {
                let own = fixture.running("c").await;
                (fixture.task_token(own).await, Ending::AttemptEnded(own))
            }
            _ => {
                let minted = fixture.operator().await;
                (minted.token.clone(), Ending::OperatorRevoked(minted))
            }
        };
        sessions.push(Session { task: fixture.running("c").await, fixture, token, ending });
    }
    sessions
}

impl Session {
    async fn invalidate(&self) {
        match &self.ending {
            Ending::Revoked(token) => self.fixture.revoke(token).await,
            Ending::Expired => self.fixture.server.world.node.pass(1),
            Ending::AttemptEnded(task) => self.fixture.end(*task),
            Ending::OperatorRevoked(token) => {
                let path = format!("/v1/cluster/tokens/{}", token.id);
                self.fixture.allows(bessemer_harness::ADMIN, "DELETE", &path, "").await;
            }
        }
    }

    /// Invalidates the token as soon as a request waits.
    async fn invalidate_while_waiting(&self) {
        until(async || self.fixture.service().waiting() == 1).await;
        self.invalidate().await;
    }

    fn bearing<T>(&self, body: T) -> tonic::Request<T> {
        bearing(&format!("Bearer {}", self.token), body)
    }

    fn post(&self) {
        self.fixture.server.world.node.post(self.fixture.project(), "q", &["a"]);
    }

    /// Of the queue `q`: its size, and how many messages are reserved.
    async fn counts(&self) -> (u64, u64) {
        let queue = self.fixture.server.v1("GET", "/queues/q", "").await.json();
        (queue["size"].as_u64().unwrap(), queue["reserved"].as_u64().unwrap())
    }
}

#[tokio::test]
async fn a_long_poll_reserves_nothing() {
    for (path, body) in [
        ("/queues/q/reservations", r#"{"wait_ms":30000}"#),
        ("/3/projects/p/queues/q/reservations", r#"{"wait":30}"#),
    ] {
        for session in sessions().await {
            let poll = session.fixture.call(&session.token, "POST", path, body);
            let (answer, ()) = tokio::join!(poll, async {
                session.invalidate_while_waiting().await;
                session.post();
            });
            assert_eq!((answer.status, session.counts().await), (401, (1, 0)), "{answer:?}");
        }
    }
}

#[tokio::test]
async fn a_wait_for_a_task_or_its_log_returns_neither() {
    for rest in ["?wait_ms=30000", "/log?wait_ms=30000"] {
        for session in sessions().await {
            let path = format!("/tasks/{}{rest}", session.task);
            let poll = session.fixture.call(&session.token, "GET", &path, "");
            let (answer, ()) = tokio::join!(poll, async {
                session.invalidate_while_waiting().await;
                session.fixture.log(session.task, 0, "later");
                session.fixture.end(session.task);
            });
            assert_eq!(answer.status, 401, "{answer:?}");
        }
    }
}

#[tokio::test]
async fn a_followed_log_breaks_off() {
    for session in sessions().await {
        session.fixture.log(session.task, 0, "early");
        let request =
            FollowLogRequest { project: "p".into(), task: session.task.to_string(), from: 0 };
        let mut client = TaskServiceClient::new(session.fixture.server.channel());
        let mut log = client.follow_log(session.bearing(request)).await.unwrap().into_inner();
        assert_eq!(log.message().await.unwrap().unwrap().bytes, "early");
        session.invalidate_while_waiting().await;
        session.fixture.log(session.task, 5, "later");
        assert_eq!(log.message().await.unwrap_err().code(), Code::Unauthenticated);
    }
    for session in sessions().await {
        session.fixture.log(session.task, 0, "early");
        let path = format!("/v1/projects/p/tasks/{}/log?follow=true", session.task);
        let authorization = format!("Bearer {}", session.token);
        let mut stream = session.fixture.server.connect().await;
        let sent = request("GET", &path, &[("Authorization", &authorization)], "");
        stream.write_all(&sent).await.unwrap();
        session.invalidate_while_waiting().await;
        session.fixture.log(session.task, 5, "later");
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        assert!(text.contains("early") && !text.contains("later"), "{text}");
        assert!(!text.ends_with("0\r\n\r\n"), "it must not look complete: {text}");
    }
}

#[tokio::test]
async fn a_produce_stream_posts_nothing() {
    for session in sessions().await {
        let frame = ProduceRequest { messages: vec![NewMessage::default()], ..Default::default() };
        let (frames, receiver) = mpsc::channel(2);
        let first = ProduceRequest { project: "p".into(), queue: "q".into(), ..frame.clone() };
        frames.send(first).await.unwrap();
        let mut client = StreamServiceClient::new(session.fixture.server.channel());
        let opened = client.produce(session.bearing(ReceiverStream::new(receiver))).await;
        let mut outcomes = opened.unwrap().into_inner();
        assert_eq!(outcomes.message().await.unwrap().unwrap().outcomes[0].problem, None);
        session.invalidate().await;
        frames.send(frame).await.unwrap();
        let problem = outcomes.message().await.unwrap().unwrap().outcomes.remove(0).problem;
        let is_task = matches!(session.ending, Ending::AttemptEnded(_));
        assert_eq!(problem.unwrap().code, if is_task { "AttemptEnded" } else { "Unauthorized" });
        assert_eq!(session.counts().await, (1, 0));
    }
}

#[tokio::test]
async fn a_consume_stream_neither_acks_nor_receives_and_releases_what_it_holds() {
    for acks in [true, false] {
        for session in sessions().await {
            session.post();
            let (frames, receiver) = mpsc::channel(2);
            let (project, queue, window) = ("p".into(), "q".into(), Some(2));
            let first = ConsumeRequest { project, queue, window, ..Default::default() };
            frames.send(first).await.unwrap();
            let mut client = StreamServiceClient::new(session.fixture.server.channel());
            let opened = client.consume(session.bearing(ReceiverStream::new(receiver))).await;
            let mut responses = opened.unwrap().into_inner();
            let number = responses.message().await.unwrap().unwrap().deliveries[0].number;
            session.invalidate_while_waiting().await;
            if acks {
                let ack = ConsumeRequest { acks: vec![number], ..Default::default() };
                frames.send(ack).await.unwrap();
            } else {
                session.post();
            }
            assert_eq!(responses.message().await.unwrap_err().code(), Code::Unauthenticated);
            until(async || session.counts().await == (if acks { 1 } else { 2 }, 0)).await;
        }
    }
}
