//! The client against receivers on loopback that need exact control of the socket. The outcomes
//! that users see are tested against a real node, in `tests/operations/test_push_delivery.py`.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bessemer_model::egress::{Action, EgressRule, EgressRules};
use bessemer_model::push::AttemptResult;
use bessemer_model::{Millis, ProjectId};
use bessemer_outbound::{AddressPolicy, HttpOutbound, OutboundOptions, Proxy};
use bessemer_seam::outbound::{Outbound, OutboundRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

fn options(allowed: &str, pooled_max: usize) -> OutboundOptions {
    let policy = AddressPolicy::allowing(&[allowed.to_owned()]).unwrap();
    OutboundOptions { policy, private_networks: Vec::new(), ca_file: None, proxy: None, pooled_max }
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

async fn read_head(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap()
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

/// Accepts a connection, sends `response` and closes. Returns the request's head.
async fn respond(listener: &TcpListener, response: &str) -> String {
    let (mut stream, _) = listener.accept().await.unwrap();
    let head = read_head(&mut stream).await;
    stream.write_all(response.as_bytes()).await.unwrap();
    head
}

fn assert_has(result: &AttemptResult, part: &str) {
    assert!(format!("{result:?}").contains(part), "{result:?}");
}

#[tokio::test]
async fn the_status_and_retry_after_count_whatever_follows_them() {
    let many = "A: b\r\n".repeat(200) + "\r\n";
    let (client, (listener, request)) = (client("127.0.0.1", 0), receiver("127.0.0.1").await);
    for start in ["HTTP/1.1 200 OK", "HTTP/1.0  200", "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200"] {
        for rest in [
            "A: b\r\n c\r\n\r\n",
            "A : b\r\n\r\n",
            "no colon\r\nA(b): \0\r\n\r\n",
            "Content-Length: 1\r\nContent-Length: 2\r\n\r\n",
            &many,
            "",
        ] {
            let response = format!("{start}\r\nRetry-After: 2.75\r\n{rest}");
            let (result, _) =
                tokio::join!(client.post(request.clone()), respond(&listener, &response));
            let (retry_after, detail) = (Some(Millis(3000)), Box::default());
            assert_eq!(
                result,
                AttemptResult::Response { status: 200, retry_after, detail },
                "{response}"
            );
        }
    }
}

#[tokio::test]
async fn a_reused_connection_has_its_own_status_unless_that_is_a_closing_408() {
    const CLOSING: &str = "HTTP/1.1 408 Timeout\r\nConnection: Close\r\n\r\n";
    for (response, expected) in [
        (CLOSING, "status: 201"),
        ("HTTP/1.0 408 Timeout\r\n\r\n", "status: 201"),
        ("HTTP/1.1 200", "status: 201"),
        ("", "status: 201"),
        ("HTTP/1.1 408 Timeout\r\nContent-Length: 0\r\n\r\n", "status: 408"),
        ("HTTP/1.1 500 Error\r\nContent-Length: x\r\n\r\n", "status: 500"),
        ("220 mail\r\nHTTP/1.1 200 OK\r\n", "not valid HTTP"),
    ] {
        let (client, (listener, request)) = (client("127.0.0.1", 8), receiver("127.0.0.1").await);
        let (_, mut stream) = tokio::join!(client.post(request.clone()), answer(&listener));
        let receiving = tokio::spawn(async move {
            read_head(&mut stream).await;
            stream.write_all(response.as_bytes()).await.unwrap();
            drop(stream);
            respond(&listener, "HTTP/1.1 201 Created\r\n\r\n").await
        });
        assert_has(&client.post(request).await, expected);
        receiving.abort();
    }
    let (client, (listener, request)) = (client("127.0.0.1", 8), receiver("127.0.0.1").await);
    assert_has(&tokio::join!(client.post(request), respond(&listener, CLOSING)).0, "status: 408");
}

/// The credentials of `proxied`, as they are sent.
const BASIC: &str = "Basic dTpwQA==";

/// A proxy at a denied address, which forwards nothing, and its client.
async fn proxied(resolves_names: bool) -> (TcpListener, HttpOutbound) {
    let listener = TcpListener::bind("127.0.0.2:0").await.unwrap();
    let url = format!("http://u:p%40@proxy.test:{}", listener.local_addr().unwrap().port());
    let proxy = Some(Proxy::new(&url, &["direct.test".to_owned()], resolves_names).unwrap());
    let (allowed, denied) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2]));
    let look_up = move |name: &str| {
        Ok(match name {
            "a.test" | "direct.test" => vec![allowed],
            "mixed.test" => vec![allowed, denied],
            "unknown.test" => Vec::new(),
            _ => vec![denied],
        })
    };
    let options = OutboundOptions { proxy, ..options("127.0.0.1", 0) };
    (listener, HttpOutbound::with_lookup(options, look_up).unwrap())
}

#[tokio::test]
async fn a_refusal_of_the_proxy_is_explained_without_the_credentials() {
    let ((proxy, client), (_listener, request)) = (proxied(false).await, receiver("a.test").await);
    for (url, line, status, expected) in [
        ("http://a.test/x?y", "POST http://a.test/x?y ", 407, "check push_proxy"),
        ("http://a.test", "POST http://a.test/ ", 502, "Bad Gateway"),
        ("https://a.test/x", "CONNECT a.test:443 ", 407, "check push_proxy"),
        ("https://a.test:8/", "CONNECT a.test:8 ", 403, "CONNECT with 403 Forbidden"),
    ] {
        let request = OutboundRequest { url: url.into(), ..request.clone() };
        let response = format!("HTTP/1.1 {status} No\r\n\r\nYou sent {BASIC}");
        let (result, head) = tokio::join!(client.post(request), respond(&proxy, &response));
        assert!(head.starts_with(line) && head.contains(BASIC), "{head}");
        assert_has(&result, expected);
        assert!(!format!("{result:?}").contains(BASIC), "{result:?}");
    }
    drop(proxy);
    assert_has(&client.post(request).await, "the proxy is unreachable");
}

#[tokio::test]
async fn exceptions_and_projects_with_egress_settings_bypass_the_proxy() {
    let (_proxy, client) = proxied(true).await;
    let (default, own) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 3]));
    for (host, source, rules) in [
        ("direct.test", None, None),
        ("a.test", Some(own), Some(Arc::default())),
        ("a.test", None, Some(Arc::default())),
    ] {
        let (listener, request) = receiver(host).await;
        let receiving = tokio::spawn(async move {
            let (mut stream, peer) = listener.accept().await.unwrap();
            let head = read_head(&mut stream).await;
            stream.write_all(OK).await.unwrap();
            (peer.ip(), head)
        });
        assert_ok(&client.post(OutboundRequest { source, rules, ..request }).await);
        let (peer, head) = receiving.await.unwrap();
        assert_eq!(peer, source.unwrap_or(default));
        assert!(head.starts_with("POST / ") && !head.contains(BASIC), "{head}");
    }
}

#[tokio::test]
async fn the_address_policy_applies_before_the_proxy() {
    for resolves_names in [false, true] {
        let (proxy, client) = proxied(resolves_names).await;
        for host in ["127.0.0.2", "[::ffff:127.0.0.2]", "0x7f.2", "LocalHost.", "x.direct.test"] {
            assert_has(&client.post(receiver(host).await.1).await, "push_allow_networks");
        }
        for (host, expected) in [("mixed.test", "denied"), ("unknown.test", "resolves_names")] {
            let posting = client.post(receiver(host).await.1);
            if resolves_names {
                assert_ok(&tokio::join!(posting, answer(&proxy)).0);
            } else {
                assert_has(&posting.await, expected);
            }
        }
        assert!(proxy.into_std().unwrap().accept().is_err());
    }
}
