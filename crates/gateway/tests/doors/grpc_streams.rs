//! The two streams from outside: order, bounds, outcomes, and what is left when they end.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_harness::{ADMIN, World};
use bessemer_model::{Failure, NotDone, Role, TokenId};
use bessemer_service::{Caller, NewToken};
use bessemer_wire_core::v1::stream_service_client::StreamServiceClient;
use bessemer_wire_core::v1::{
    ConsumeRequest, ConsumeResponse, NewMessage, ProduceOutcome, ProduceRequest, Release,
    SettleOutcome,
};
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Streaming};

use crate::client::{Server, until};
use crate::grpc::{admin, bearing, reason};

/// Frames the server takes before the first is answered.
const FRAMES_MAX: u64 = 32;

fn frame(bodies: &[&str]) -> ProduceRequest {
    let new = |body: &&str| NewMessage { body: body.to_string().into(), ..NewMessage::default() };
    ProduceRequest { messages: bodies.iter().map(new).collect(), ..ProduceRequest::default() }
}

struct Produced {
    frames: mpsc::Sender<ProduceRequest>,
    answers: Streaming<bessemer_wire_core::v1::ProduceResponse>,
    outcomes: std::collections::VecDeque<ProduceOutcome>,
}

impl Produced {
    async fn open(server: &Server) -> Produced {
        let (frames, receiver) = mpsc::channel(1000);
        let opening =
            ProduceRequest { project: "p".into(), queue: "q".into(), ..ProduceRequest::default() };
        frames.send(opening).await.expect("room");
        let mut streams = StreamServiceClient::new(server.channel());
        let answers = streams.produce(admin(ReceiverStream::new(receiver))).await.expect("open");
        Produced { frames, answers: answers.into_inner(), outcomes: Default::default() }
    }

    async fn send(&self, frame: ProduceRequest) {
        self.frames.send(frame).await.expect("open");
    }

    async fn outcome(&mut self) -> ProduceOutcome {
        while self.outcomes.is_empty() {
            let answer = self.answers.message().await.expect("no error").expect("no end");
            self.outcomes.extend(answer.outcomes);
        }
        self.outcomes.pop_front().expect("checked")
    }
}

fn code(outcome: ProduceOutcome) -> String {
    assert!(outcome.ids.is_empty(), "{outcome:?}");
    outcome.problem.expect("a problem").code
}

#[tokio::test]
async fn frames_are_posted_in_their_order_and_answered_in_it() {
    let server = Server::start().await;
    let mut produced = Produced::open(&server).await;
    let mut sent = Vec::new();
    for number in 0..50 {
        let (one, other) = (format!("{number}a"), format!("{number}b"));
        produced.send(frame(&[&one, &other])).await;
        sent.extend([one, other]);
    }
    let mut ids = Vec::new();
    for _ in 0..50 {
        let outcome = produced.outcome().await;
        assert_eq!((outcome.ids.len(), outcome.problem), (2, None));
        ids.extend(outcome.ids);
    }
    assert!(ids.is_sorted_by(|one, next| one < next));
    let seen = server.iron("GET", "/q/messages?n=100", "").await.json();
    let seen = seen["messages"].as_array().expect("messages");
    let seen: Vec<_> = seen.iter().map(|message| (&message["id"], &message["body"])).collect();
    for ((id, body), (found_id, found_body)) in ids.iter().zip(&sent).zip(seen) {
        assert_eq!((found_id, found_body), (&id.to_string().into(), &body.as_str().into()));
    }
    drop(produced.frames);
    assert!(produced.answers.message().await.expect("in order").is_none());
}

#[tokio::test]
async fn no_frame_overtakes_one_that_the_rate_limit_refused() {
    let server = Server::start().await;
    let mut produced = Produced::open(&server).await;
    server.world.node.fail_next(Failure::NotDone(NotDone::RateLimited));
    for body in ["a", "b", "c"] {
        produced.send(frame(&[body])).await;
    }
    let ended = loop {
        match produced.answers.message().await {
            Ok(answer) => {
                let outcomes = answer.expect("an error ends it").outcomes;
                assert!(outcomes.into_iter().map(code).all(|code| code == "RateLimited"));
            }
            Err(status) => break status,
        }
    };
    assert_eq!(reason(&ended), (Code::ResourceExhausted, "RateLimited".into(), "not_done".into()));
    assert_eq!(server.world.node.proposals.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_refused_frame_stops_none_behind_it() {
    let server = Server::start().await;
    let mut produced = Produced::open(&server).await;
    let mut wrong = frame(&["a", "b"]);
    wrong.messages[1].delay_ms = u64::MAX;
    produced.send(wrong).await;
    produced.send(frame(&["c"])).await;
    assert_eq!(code(produced.outcome().await), "TimeOutOfRange");
    assert_eq!(produced.outcome().await.ids.len(), 1);
    assert_eq!(server.size("q").await, 1, "a frame is posted whole or not at all");
    for (failure, expected) in
        [(Failure::Unknown, (true, false)), (Failure::NotDone(NotDone::Overloaded), (false, true))]
    {
        server.world.node.fail_next(failure);
        produced.send(frame(&["d"])).await;
        let problem = produced.outcome().await.problem.expect("failed");
        assert_eq!((problem.unknown, problem.retryable), expected, "{problem:?}");
    }
}

#[tokio::test]
async fn a_keyed_frame_is_posted_once_on_whatever_stream() {
    let server = Server::start().await;
    let keyed = ProduceRequest { idempotency_key: "k".into(), ..frame(&["a", "b"]) };
    let mut ids = Vec::new();
    for _ in 0..2 {
        let mut produced = Produced::open(&server).await;
        produced.send(keyed.clone()).await;
        ids.push(produced.outcome().await.ids);
    }
    assert_eq!((ids[0].len(), &ids[0]), (2, &ids[1]));
    assert_eq!(server.size("q").await, 2);
}

#[tokio::test]
async fn only_so_many_frames_are_under_way() {
    let server = Server::start().await;
    let proposals = || server.world.node.proposals.load(Ordering::SeqCst);
    let mut produced = Produced::open(&server).await;
    let before = proposals();
    server.world.node.hold(true);
    for _ in 0..FRAMES_MAX * 3 {
        produced.send(frame(&["a"])).await;
    }
    until(async || proposals() >= before + FRAMES_MAX).await;
    // The connection still serves others, and this stream waits.
    assert_eq!(server.v1("GET", "/queues/q", "").await.status, 200);
    assert_eq!(proposals(), before + FRAMES_MAX);
    server.world.node.hold(false);
    for _ in 0..FRAMES_MAX * 3 {
        assert_eq!(produced.outcome().await.ids.len(), 1);
    }
}

#[tokio::test]
async fn what_makes_no_sense_ends_a_stream_after_its_last_outcome() {
    let server = Server::start().await;
    let mut produced = Produced::open(&server).await;
    produced.send(frame(&["a"])).await;
    produced.send(ProduceRequest { queue: "other".into(), ..frame(&["b"]) }).await;
    assert_eq!(produced.outcome().await.ids.len(), 1);
    let status = produced.answers.message().await.expect_err("the end");
    let expected = (Code::InvalidArgument, "RequestMalformed".to_owned(), "refused".to_owned());
    assert_eq!(reason(&status), expected);
    assert_eq!(server.size("q").await, 1, "what has no outcome was not posted");
}

struct Consumed {
    frames: mpsc::Sender<ConsumeRequest>,
    answers: Streaming<ConsumeResponse>,
}

impl Consumed {
    async fn open(server: &Server, window: u32, timeout_ms: Option<u64>) -> Consumed {
        Consumed::open_as(server.channel(), ADMIN, window, timeout_ms).await
    }

    async fn open_as(by: Channel, token: &str, window: u32, timeout_ms: Option<u64>) -> Consumed {
        let (frames, receiver) = mpsc::channel(1000);
        let (project, queue, window) = ("p".to_owned(), "q".to_owned(), Some(window));
        let opening =
            ConsumeRequest { project, queue, window, timeout_ms, ..ConsumeRequest::default() };
        frames.send(opening).await.expect("room");
        let request = bearing(&format!("Bearer {token}"), ReceiverStream::new(receiver));
        let answers = StreamServiceClient::new(by).consume(request).await.expect("open");
        Consumed { frames, answers: answers.into_inner() }
    }

    async fn next(&mut self) -> ConsumeResponse {
        self.answers.message().await.expect("no error").expect("no end")
    }

    /// The numbers and bodies of the next `count` deliveries, and the outcomes among them.
    async fn take(&mut self, count: usize) -> (Vec<(u64, String)>, Vec<SettleOutcome>) {
        let (mut deliveries, mut outcomes) = (Vec::new(), Vec::new());
        while deliveries.len() < count {
            let answer = self.next().await;
            outcomes.extend(answer.outcomes);
            deliveries.extend(answer.deliveries.into_iter().map(|delivery| {
                let body = String::from_utf8(delivery.body.to_vec()).expect("text");
                (delivery.number, body)
            }));
        }
        assert_eq!(deliveries.len(), count, "{deliveries:?}");
        (deliveries, outcomes)
    }

    async fn settle(&self, acks: &[u64], releases: &[u64]) {
        let release = |number: &u64| Release { number: *number, delay_ms: 0 };
        let frame = ConsumeRequest {
            acks: acks.to_vec(),
            releases: releases.iter().map(release).collect(),
            ..ConsumeRequest::default()
        };
        self.frames.send(frame).await.expect("open");
    }
}

async fn reserved(server: &Server) -> u64 {
    let info = server.v1("GET", "/queues/q", "").await.json();
    info["reserved"].as_u64().unwrap_or_else(|| panic!("{info}"))
}

#[tokio::test]
async fn a_consumer_holds_as_many_as_it_asked_for() {
    let server = Server::start().await;
    let bodies: Vec<String> = (0..10).map(|number| number.to_string()).collect();
    let bodies: Vec<&str> = bodies.iter().map(String::as_str).collect();
    server.world.node.post(&server.world.project, "q", &bodies);
    let mut consumed = Consumed::open(&server, 3, None).await;
    let (first, _) = consumed.take(3).await;
    assert_eq!(first, [(1, "0".into()), (2, "1".into()), (3, "2".into())], "oldest first");
    assert_eq!(reserved(&server).await, 3);
    consumed.settle(&[2], &[]).await;
    assert_eq!(consumed.take(1).await.0, [(4, "3".into())], "one for one");
    assert_eq!((reserved(&server).await, server.size("q").await), (3, 9));
    let wider = ConsumeRequest { window: Some(5), ..ConsumeRequest::default() };
    consumed.frames.send(wider).await.expect("open");
    assert_eq!(consumed.take(2).await.0, [(5, "4".into()), (6, "5".into())]);
}

#[tokio::test]
async fn what_is_posted_later_arrives_at_once() {
    let server = Server::start().await;
    server.iron("PUT", "/q", "").await;
    let mut consumed = Consumed::open(&server, 10, None).await;
    until(async || server.world.service.waiting() == 1).await;
    let before = server.world.node.reserves();
    server.post("q", "a").await;
    assert_eq!(consumed.take(1).await.0, [(1, "a".into())]);
    assert!(server.world.node.reserves() <= before + 2, "nobody asks without need");
}

#[tokio::test]
async fn a_consumer_that_waits_can_pause_and_narrow_its_window() {
    let server = Server::start().await;
    server.iron("PUT", "/q", "").await;
    let mut consumed = Consumed::open(&server, 10, None).await;
    for (window, waiting) in [(10, 1), (0, 0), (10, 1), (2, 1)] {
        // The outcome of a number that is none tells that the frame has arrived.
        let frame = ConsumeRequest { window: Some(window), acks: vec![99], ..Default::default() };
        consumed.frames.send(frame).await.expect("open");
        assert_eq!(consumed.next().await.outcomes.len(), 1);
        until(async || server.world.service.waiting() == waiting).await;
    }
    server.world.node.post(&server.world.project, "q", &["a", "b", "c", "d"]);
    assert_eq!(consumed.take(2).await.0, [(1, "a".into()), (2, "b".into())]);
    until(async || reserved(&server).await == 2).await;
    consumed.settle(&[1], &[]).await;
    let mut next = None;
    while next.is_none() {
        next = consumed.next().await.deliveries.pop();
    }
    let next = next.map(|next| (next.body.to_vec(), next.reserved_count));
    assert_eq!(next, Some((b"c".to_vec(), 1)), "as if it had never been reserved");
}

#[tokio::test]
async fn settling_is_answered_in_order() {
    let server = Server::start().await;
    server.world.node.post(&server.world.project, "q", &["a", "b", "c", "d"]);
    let mut consumed = Consumed::open(&server, 4, None).await;
    consumed.take(4).await;
    let pause = ConsumeRequest { window: Some(0), ..ConsumeRequest::default() };
    consumed.frames.send(pause).await.expect("open");
    consumed.settle(&[1, 99, 3], &[2]).await;
    let mut outcomes = Vec::new();
    while outcomes.len() < 3 {
        outcomes.extend(consumed.next().await.outcomes);
    }
    let told: Vec<(u32, Option<&str>)> = outcomes
        .iter()
        .map(|one| (one.count, one.problem.as_ref().map(|problem| problem.code.as_str())))
        .collect();
    assert_eq!(told, [(1, None), (1, Some("MessageMissing")), (2, None)]);
    assert_eq!((reserved(&server).await, server.size("q").await), (1, 2));
}

#[tokio::test]
async fn what_is_left_at_the_end_is_free_at_once() {
    let server = Server::start().await;
    server.world.node.post(&server.world.project, "q", &["a", "b", "c"]);
    // The client ends the stream in order.
    let mut consumed = Consumed::open(&server, 3, None).await;
    consumed.take(3).await;
    consumed.settle(&[1], &[]).await;
    drop(consumed.frames);
    let last = consumed.answers.message().await.expect("no error").expect("the outcome");
    assert_eq!(last.outcomes, [SettleOutcome { count: 1, problem: None }]);
    assert!(consumed.answers.message().await.expect("in order").is_none());
    until(async || reserved(&server).await == 0).await;
    assert_eq!(server.size("q").await, 2);
    // The client leaves without a word.
    let mut consumed = Consumed::open(&server, 3, None).await;
    let (again, _) = consumed.take(2).await;
    assert_eq!(again, [(1, "b".into()), (2, "c".into())], "at their old places");
    drop(consumed);
    until(async || reserved(&server).await == 0).await;
}

#[tokio::test]
async fn what_a_consumer_holds_is_prolonged() {
    let server = Server::start().await;
    server.post("q", "a").await;
    let mut consumed = Consumed::open(&server, 1, Some(1000)).await;
    consumed.take(1).await;
    // Each touch counts as a reservation.
    let counted = async || {
        let seen = server.v1("GET", "/queues/q", "").await.json();
        (seen["reserved"] == 1).then_some(server.world.node.proposals.load(Ordering::SeqCst))
    };
    let before = counted().await.expect("reserved");
    until(async || counted().await.expect("still reserved") >= before + 2).await;
}

#[tokio::test]
async fn a_consumer_that_does_not_read_loses_what_it_holds_with_its_token() {
    let server = Server::start().await;
    let World { service, project, node, .. } = &server.world;
    let new = NewToken {
        name: "".into(),
        role: Role::Member,
        expires_at: None,
        allow: Default::default(),
    };
    let minted = service.create_token(Caller::admin(), project, new, None).await.expect("a token");
    server.post("q", "a").await;
    let narrow = Endpoint::from_shared(format!("http://{}", server.http)).expect("an address");
    let narrow = narrow.initial_stream_window_size(1024).connect_lazy();
    let mut consumed = Consumed::open_as(narrow, &minted.token, 10, Some(1000)).await;
    consumed.take(1).await;
    // The connection takes the first whole; with the second it waits for room.
    for held in [2, 3] {
        node.post(project, "q", &[&"x".repeat(200_000)]);
        until(async || reserved(&server).await == held).await;
    }
    let id = TokenId::new(minted.id.as_str());
    service.revoke_token(Caller::admin(), project, id, None).await.expect("revoked");
    // The log's time is no faster than the clock: what is still prolonged does not lapse.
    until(async || {
        tokio::time::sleep(Duration::from_millis(50)).await;
        node.pass(50);
        reserved(&server).await == 0
    })
    .await;
}

#[tokio::test]
async fn a_consumer_of_nothing_and_of_too_much_is_told() {
    let server = Server::start().await;
    let mut consumed = Consumed::open(&server, 1, None).await;
    let missing = consumed.answers.message().await.expect_err("no queue");
    let expected = |code, reason: &str| (code, reason.to_owned(), "refused".to_owned());
    assert_eq!(reason(&missing), expected(Code::NotFound, "QueueMissing"));
    let mut consumed = Consumed::open(&server, 1001, None).await;
    let wide = consumed.answers.message().await.expect_err("a window too wide");
    assert_eq!(reason(&wide), expected(Code::InvalidArgument, "RequestMalformed"));
}

#[tokio::test]
async fn frames_are_measured_like_requests() {
    let server = Server::start().await;
    let mut produced = Produced::open(&server).await;
    server.world.node.fail_next(Failure::NotDone(NotDone::Overloaded));
    for bodies in [&["refused"][..], &["a", "b"], &["c"]] {
        produced.send(frame(bodies)).await;
        produced.outcome().await;
    }
    let mut consumed = Consumed::open(&server, 3, None).await;
    consumed.take(3).await;
    let pause = ConsumeRequest { window: Some(0), ..ConsumeRequest::default() };
    consumed.frames.send(pause).await.expect("open");
    for (acks, releases) in [(&[1, 2][..], &[3][..]), (&[99], &[])] {
        consumed.settle(acks, releases).await;
        consumed.next().await;
    }
    let text = crate::ops::get(&server, "/metrics").await;
    for series in [
        r#"requests_total{door="grpc",verb="post",status="2xx"} 2"#,
        r#"requests_total{door="grpc",verb="post",status="503"} 1"#,
        r#"request_seconds_count{door="grpc",verb="post"} 3"#,
        r#"request_seconds_count{door="grpc",verb="reserve"} 1"#,
        r#"requests_total{door="grpc",verb="ack",status="2xx"} 1"#,
        r#"requests_total{door="grpc",verb="ack",status="4xx"} 1"#,
        r#"request_seconds_count{door="grpc",verb="release"} 1"#,
    ] {
        assert!(text.contains(&format!("bessemer_http_{series}\n")), "{series} in {text}");
    }
}
