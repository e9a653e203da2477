//! Compressed gRPC calls, byte for byte.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io::{Read, Write};

use bessemer_gateway::HttpOptions;
use bessemer_harness::ADMIN;
use bessemer_model::Quota;
use bessemer_wire_core::Message;
use bessemer_wire_core::v1::{
    CodeSettings, Messages, PeekMessagesRequest, ProduceRequest, ProduceResponse, PutCodeRequest,
};
use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::tokio_stream::StreamExt;
use tonic::codegen::tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status};

use crate::client::{Server, until};
use crate::grpc::{post_of, reason};

const POST: &str = "/bessemer.v1.QueueService/PostMessages";
const PEEK: &str = "/bessemer.v1.QueueService/PeekMessages";
const GZIP: (&str, &str) = ("grpc-encoding", "gzip");
const ACCEPT: (&str, &str) = ("grpc-accept-encoding", "identity, deflate, gzip");

fn prefixed(flag: u8, bytes: &[u8]) -> Vec<u8> {
    [&[flag][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn compressed(message: &impl Message) -> Vec<u8> {
    prefixed(1, &gzip(&message.encode_to_vec()))
}

/// A call whose request ends when the sender is dropped.
fn open(
    server: &Server,
    path: &str,
    headers: &[(&str, &str)],
) -> (mpsc::UnboundedSender<Vec<u8>>, impl Future<Output = Response<Body>> + use<>) {
    let (sender, pieces) = mpsc::unbounded_channel::<Vec<u8>>();
    let frames = UnboundedReceiverStream::new(pieces)
        .map(|piece| Ok::<_, Infallible>(Frame::data(Bytes::from(piece))));
    let mut request = Request::post(path)
        .header("content-type", "application/grpc")
        .header("authorization", format!("Bearer {ADMIN}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Body::new(StreamBody::new(frames))).unwrap();
    let mut channel = server.channel();
    (sender, async move {
        poll_fn(|cx| channel.poll_ready(cx)).await.unwrap();
        channel.call(request).await.unwrap()
    })
}

struct Outcome {
    headers: HeaderMap,
    status: Status,
    /// Whether each message was compressed, and its plain bytes.
    messages: Vec<(bool, Vec<u8>)>,
}

/// Sends `body` in small pieces, so that they end inside prefixes and messages.
async fn call(server: &Server, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Outcome {
    let (sender, response) = open(server, path, headers);
    body.chunks(body.len() / 20 + 1).for_each(|piece| sender.send(piece.to_vec()).unwrap());
    drop(sender);
    let (head, body) = response.await.into_parts();
    if let Some(status) = Status::from_header_map(&head.headers) {
        return Outcome { headers: head.headers, status, messages: Vec::new() };
    }
    let body = body.collect().await.unwrap();
    let status = Status::from_header_map(body.trailers().unwrap()).unwrap();
    let (mut rest, mut messages) = (body.to_bytes(), Vec::new());
    while !rest.is_empty() {
        let prefix = rest.split_to(5);
        let message = rest.split_to(u32::from_be_bytes(prefix[1..].try_into().unwrap()) as usize);
        let mut plain = Vec::new();
        if prefix[0] == 1 {
            GzDecoder::new(&message[..]).read_to_end(&mut plain).unwrap();
        } else {
            plain = message.to_vec();
        }
        messages.push((prefix[0] == 1, plain));
    }
    Outcome { headers: head.headers, status, messages }
}

#[tokio::test]
async fn a_unary_call_is_compressed_in_the_directions_the_client_asks_for() {
    let server = Server::start().await;
    let text = "abc".repeat(10_000);
    let posted = call(&server, POST, &[GZIP, ACCEPT], &compressed(&post_of(&[&text]))).await;
    assert_eq!(posted.status.code(), Code::Ok, "{}", posted.status);
    assert!(!posted.messages[0].0, "a short response is not compressed");

    let peek = PeekMessagesRequest { project: "p".into(), queue: "q".into(), ..Default::default() };
    for (headers, body, expected) in [
        (&[GZIP, ACCEPT][..], compressed(&peek), true),
        (&[GZIP], compressed(&peek), false),
        (&[ACCEPT], prefixed(0, &peek.encode_to_vec()), false),
    ] {
        let peeked = call(&server, PEEK, headers, &body).await;
        let [(is_compressed, message)] = &peeked.messages[..] else { panic!("{}", peeked.status) };
        assert_eq!(*is_compressed, expected, "{headers:?}");
        assert_eq!(peeked.headers.get("grpc-encoding").is_some_and(|it| it == "gzip"), expected);
        let found = Messages::decode(&message[..]).unwrap().messages;
        assert_eq!(found[0].body.as_deref(), Some(text.as_bytes()));
    }
}

#[tokio::test]
async fn a_stream_mixes_compressed_and_plain_messages_and_frees_them() {
    // Less than the stream carries, compressed or not.
    let options = HttpOptions { bodies_bytes_max: 512 << 10, ..HttpOptions::default() };
    let server = Server::with(options, Quota::default()).await;
    let (sender, response) = open(&server, "/bessemer.v1.StreamService/Produce", &[GZIP]);
    let first = ProduceRequest { project: "p".into(), queue: "q".into(), ..Default::default() };
    sender.send(compressed(&first)).unwrap();
    let mut outcomes = response.await.into_body();
    let messages = post_of(&[&"x".repeat(200 << 10)]).messages;
    let frame = ProduceRequest { messages, ..Default::default() };
    for _ in 0..4 {
        for bytes in [compressed(&frame), prefixed(0, &frame.encode_to_vec())] {
            sender.send(bytes).unwrap();
            let outcome = loop {
                let data = outcomes.frame().await.unwrap().unwrap().into_data().unwrap();
                if let Some(outcome) = ProduceResponse::decode(&data[5..]).unwrap().outcomes.pop() {
                    break outcome;
                }
            };
            assert_eq!((outcome.ids.len(), outcome.problem), (1, None));
        }
    }
    assert_eq!(server.size("q").await, 8);
}

#[tokio::test]
async fn uploads_and_health_checks_have_their_own_limits() {
    let server = Server::start().await;
    let zip = crate::uploads::zip_of(1 << 20);
    let put = PutCodeRequest {
        project: "p".into(),
        code: "c".into(),
        settings: Some(CodeSettings { command: "true".into(), ..Default::default() }),
        package: Some(zip.clone().into()),
        ..Default::default()
    };
    let put = call(&server, "/bessemer.v1.CodeService/PutCode", &[GZIP], &compressed(&put)).await;
    assert_eq!(put.status.code(), Code::Ok, "{}", put.status);
    assert!(server.v1("GET", "/codes/c/package", "").await.body == zip);

    for (bytes, expected) in [(0, Code::Ok), (5_000, Code::ResourceExhausted)] {
        let body = prefixed(1, &gzip(&vec![0; bytes]));
        let checked = call(&server, "/grpc.health.v1.Health/Check", &[GZIP], &body).await;
        assert_eq!(checked.status.code(), expected, "{}", checked.status);
    }
}

#[tokio::test]
async fn the_request_limit_applies_to_the_decompressed_size() {
    let post = post_of(&[&"x".repeat(300 << 10)]);
    let length = post.encoded_len();
    for (request_bytes_max, expected) in [(length, Code::Ok), (length - 1, Code::ResourceExhausted)]
    {
        let options = HttpOptions { request_bytes_max, ..HttpOptions::default() };
        let server = Server::with(options, Quota::default()).await;
        let posted = call(&server, POST, &[GZIP], &compressed(&post)).await;
        assert_eq!(posted.status.code(), expected, "{}", posted.status);
    }
}

#[tokio::test]
async fn decompressed_bytes_count_against_the_memory_bound() {
    let options = HttpOptions { bodies_bytes_max: 300 << 10, ..HttpOptions::default() };
    let server = Server::with(options, Quota::default()).await;
    let body = compressed(&post_of(&[&"x".repeat(200 << 10)]));
    assert!(body.len() < 1 << 10);
    // Neither request ends, so one holds its message and the other does not fit.
    let [(one, first), (other, second)] = [(); 2].map(|()| open(&server, POST, &[GZIP]));
    one.send(body.clone()).unwrap();
    other.send(body.clone()).unwrap();
    let refused = tokio::select! { response = first => response, response = second => response };
    assert_eq!(reason(&Status::from_header_map(refused.headers()).unwrap()).1, "Overloaded");
    drop((one, other));
    until(async || call(&server, POST, &[GZIP], &body).await.status.code() == Code::Ok).await;
}

#[tokio::test]
async fn damaged_gzip_is_refused_and_posts_nothing() {
    let server = Server::start().await;
    let good = gzip(&post_of(&["a"]).encode_to_vec());
    let mut wrong_checksum = good.clone();
    wrong_checksum[good.len() - 6] ^= 1;
    for body in [
        prefixed(1, b"not gzip at all"),
        prefixed(1, &[]),
        prefixed(1, &good[..good.len() - 1]),
        prefixed(1, &wrong_checksum),
        prefixed(1, &good.repeat(2)),
        prefixed(1, &good)[..20].to_vec(),
        prefixed(2, &good),
    ] {
        let status = call(&server, POST, &[GZIP], &body).await.status;
        assert_eq!(reason(&status).1, "RequestMalformed", "{body:?}: {status}");
    }
    assert_eq!(server.iron("GET", "/q", "").await.status, 404);
}

#[tokio::test]
async fn an_unknown_encoding_is_unimplemented_and_names_the_supported_ones() {
    let server = Server::start().await;
    let refused = call(&server, POST, &[("grpc-encoding", "snappy")], &prefixed(1, b"x")).await;
    let expected = (Code::Unimplemented, "Unsupported".to_owned(), "refused".to_owned());
    assert_eq!(reason(&refused.status), expected);
    assert_eq!(refused.headers["grpc-accept-encoding"], "gzip,identity");
}
