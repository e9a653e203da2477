//! The client against receivers on loopback that need exact control of the socket. The outcomes
//! that users see are tested against a real node, in `tests/operations/test_push_delivery.py`.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::ProjectId;
use bessemer_model::egress::{Action, EgressRule, EgressRules};
use bessemer_model::push::AttemptResult;
use bessemer_outbound::{AddressPolicy, HttpOutbound, OutboundOptions};
use bessemer_seam::outbound::{Outbound, OutboundRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

fn options(allowed: &str, pooled_max: usize) -> OutboundOptions {
    let policy = AddressPolicy::allowing(&[allowed.to_owned()]).unwrap();
    OutboundOptions { policy, private_networks: Vec::new(), ca_file: None, pooled_max }
}

fn client(allowed: &str, pooled_max: usize) -> HttpOutbound {
    HttpOutbound::new(options(allowed, pooled_max)).unwrap()
}

async fn receiver(host: &str) -> (TcpListener, OutboundRequest) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let request = OutboundRequest {
        project: ProjectId::new("p"),
        url: format!("http://{host}:{}/", listener.local_addr().unwrap().port()).into(),
        headers: Vec::new(),
        body: Vec::new(),
        timeout: Duration::from_secs(30),
        signing: None,
        source: None,
        rules: None,
    };
    (listener, request)
}

async fn read_head(stream: &mut TcpStream) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
}

/// Accepts a connection, and answers its first request with 200.
async fn answer(listener: &TcpListener) -> TcpStream {
    let (mut stream, _) = listener.accept().await.unwrap();
    read_head(&mut stream).await;
    stream.write_all(OK).await.unwrap();
    stream
}

fn assert_ok(result: &AttemptResult) {
    assert!(matches!(result, AttemptResult::Response { status: 200, .. }), "{result:?}");
}

#[tokio::test]
async fn a_pooled_connection_that_closes_costs_no_attempt() {
    let (client, (listener, request)) = (client("127.0.0.1", 8), receiver("127.0.0.1").await);
    let (first, mut stream) = tokio::join!(client.post(request.clone()), answer(&listener));
    assert_ok(&first);
    let close_then_answer = async {
        read_head(&mut stream).await;
        drop(stream);
        answer(&listener).await
    };
    assert_ok(&tokio::join!(client.post(request), close_then_answer).0);
}

#[tokio::test]
async fn a_request_beyond_the_pool_has_a_connection_that_ends_with_it() {
    let client = client("127.0.0.1", 1);
    let (first, second) = (receiver("127.0.0.1").await, receiver("localhost").await);
    let (result, _pooled) = tokio::join!(client.post(first.1), answer(&first.0));
    assert_ok(&result);
    let (result, mut unpooled) = tokio::join!(client.post(second.1), answer(&second.0));
    assert_ok(&result);
    assert_eq!(unpooled.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_body_that_the_receiver_does_not_read_is_abandoned() {
    const BYTES: usize = 64 << 20;
    let (client, (listener, request)) = (client("127.0.0.1", 8), receiver("127.0.0.1").await);
    let request = OutboundRequest { body: vec![0; BYTES], ..request };
    let (result, mut stream) = tokio::join!(client.post(request), answer(&listener));
    assert_ok(&result);
    let received = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.unwrap();
    assert!(received < BYTES as u64, "{received}");
}

#[tokio::test]
async fn the_source_address_is_bound() {
    let (client, (listener, request)) = (client("127.0.0.1", 8), receiver("127.0.0.1").await);
    let source = IpAddr::from([127, 0, 0, 2]);
    let request = OutboundRequest { source: Some(source), ..request };
    let (result, stream) = tokio::join!(client.post(request), answer(&listener));
    assert_ok(&result);
    assert_eq!(stream.peer_addr().unwrap().ip(), source);
}

#[tokio::test]
async fn destination_rules_apply_although_another_project_has_a_pooled_connection() {
    let (client, (listener, request)) = (client("127.0.0.1", 8), receiver("127.0.0.1").await);
    let (result, _kept) = tokio::join!(client.post(request.clone()), answer(&listener));
    assert_ok(&result);
    let rules = Some(Arc::new(EgressRules { rules: Vec::new(), default: Action::Deny }));
    let result = client.post(OutboundRequest { rules, ..request }).await;
    let AttemptResult::NoResponse { detail } = &result else { panic!("{result:?}") };
    assert!(detail.contains("egress rules"), "{detail}");
}

#[tokio::test]
async fn a_private_network_needs_a_rule_and_a_mapped_address_keeps_the_source() {
    let network = "127.0.0.1/32".parse().unwrap();
    let options = OutboundOptions { private_networks: vec![network], ..options("127.0.0.1", 8) };
    let client = HttpOutbound::new(options).unwrap();
    let (listener, request) = receiver("[::ffff:127.0.0.1]").await;
    let result = client.post(request.clone()).await;
    let AttemptResult::NoResponse { detail } = &result else { panic!("{result:?}") };
    assert!(detail.contains("egress rules"), "{detail}");

    let rule = EgressRule { action: Action::Allow, network, protocol: None, ports: None };
    let rules = Some(Arc::new(EgressRules { rules: vec![rule], default: Action::Deny }));
    let source = IpAddr::from([127, 0, 0, 2]);
    let request = OutboundRequest { source: Some(source), rules, ..request };
    let (result, stream) = tokio::join!(client.post(request), answer(&listener));
    assert_ok(&result);
    assert_eq!(stream.peer_addr().unwrap().ip(), source);
}

#[tokio::test]
async fn every_spelling_of_a_denied_address_is_denied() {
    let client = client("127.0.0.2", 8);
    for host in ["127.0.0.1", "localhost", "127.1", "2130706433", "[::ffff:127.0.0.1]"] {
        let (listener, request) = receiver(host).await;
        let result = client.post(request).await;
        let AttemptResult::NoResponse { detail } = &result else { panic!("{host}: {result:?}") };
        assert!(detail.contains("loopback") && detail.contains("push_allow_networks"), "{detail}");
        assert!(listener.into_std().unwrap().accept().is_err(), "{host}");
    }
}

#[tokio::test]
async fn unanswered_lookups_hold_up_only_their_project_and_waiting_costs_no_attempt() {
    // Names that start with `slow` get no answer until `_release` is dropped.
    let (_release, released) = std::sync::mpsc::channel::<()>();
    let (released, asked) = (Mutex::new(released), Arc::new(Mutex::new(Vec::new())));
    let record = asked.clone();
    let look_up = move |name: &str| {
        if !name.starts_with("slow") {
            return Ok(vec![IpAddr::from([127, 0, 0, 1])]);
        }
        record.lock().unwrap().push(name.to_owned());
        released.lock().unwrap().recv().unwrap_err();
        Ok(Vec::new())
    };
    let client = Arc::new(HttpOutbound::with_lookup(options("127.0.0.1", 256), look_up).unwrap());
    let (listener, request) = receiver("fast.test").await;
    let mut posts = tokio::task::JoinSet::new();
    for number in 0..80 {
        let url = request.url.replace("fast", &format!("slow{}", number / 2)).into();
        let slow = OutboundRequest { url, timeout: Duration::from_secs(2), ..request.clone() };
        let client = client.clone();
        posts.spawn(async move { client.post(slow).await });
    }
    let results = posts.join_all().await;
    let unsent = results.iter().filter(|result| **result == AttemptResult::NotSent).count();
    assert_eq!((asked.lock().unwrap().len(), unsent), (4, 72), "two requests share each lookup");
    let other = OutboundRequest { project: ProjectId::new("other"), ..request };
    assert_ok(&tokio::join!(client.post(other), answer(&listener)).0);
}

#[tokio::test]
async fn the_next_address_is_tried_after_one_that_fails() {
    let (listener, request) = receiver("two.test").await;
    let (first, port) = (IpAddr::from([127, 0, 0, 2]), listener.local_addr().unwrap().port());
    // Bound but not listening, so it refuses connections.
    let refusing = tokio::net::TcpSocket::new_v4().unwrap();
    refusing.bind((first, port).into()).unwrap();
    let look_up = move |_: &str| Ok(vec![first, IpAddr::from([127, 0, 0, 1])]);
    let client = HttpOutbound::with_lookup(options("127.0.0.0/8", 8), look_up).unwrap();
    assert_ok(&tokio::join!(client.post(request), answer(&listener)).0);
}
