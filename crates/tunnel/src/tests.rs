//! Tests of the tunnel's two ends, on loopback.

use std::io::ErrorKind;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;

use bessemer_model::egress::{Action, EgressRule, EgressRules};
use bessemer_wire_core::v1::{RunnerStart, TunnelOpen, TunnelSignal};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::*;

fn tunnel() -> Arc<Streams> {
    ends().0
}

/// The worker's and the holder's end of a tunnel to loopback, which `Policy` never allows.
fn ends() -> (Arc<Streams>, Arc<Streams>) {
    let (worker, holder) = Link::pair();
    let serve = |Link { outgoing, mut incoming }| {
        let streams = Streams::new(outgoing);
        let own = streams.clone();
        tokio::spawn(async move {
            while let Some(frame) = incoming.recv().await {
                let Some(Received::Open(number, to)) = own.receive(frame).unwrap() else {
                    continue;
                };
                let stream = own.add(number);
                tokio::spawn(async move {
                    if let Err(why) = holder::connect_and_copy(&stream, None, to).await {
                        stream.reset(why).await;
                    }
                });
            }
        });
        streams
    };
    (serve(worker), serve(holder))
}

async fn listen() -> (TcpListener, SocketAddrV4) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let SocketAddr::V4(address) = listener.local_addr().unwrap() else { unreachable!() };
    (listener, address)
}

/// The sockets of an application and of its server.
async fn connect(streams: &Arc<Streams>) -> (TcpStream, TcpStream) {
    let ((server, to), (worker, local)) = (listen().await, listen().await);
    let stream = streams.open(to).await.unwrap();
    let application = TcpStream::connect(local).await.unwrap();
    tokio::spawn(stream.carry(worker.accept().await.unwrap().0));
    (application, server.accept().await.unwrap().0)
}

async fn read_all(socket: &mut TcpStream) -> (Vec<u8>, Option<ErrorKind>) {
    let mut data = Vec::new();
    let error = socket.read_to_end(&mut data).await.err();
    (data, error.map(|error| error.kind()))
}

#[tokio::test]
async fn a_large_response_follows_a_half_close_although_other_streams_are_stalled() {
    let (streams, mut stalled) = (tunnel(), Vec::new());
    for _ in 0..8 {
        let (mut application, server) = connect(&streams).await;
        tokio::spawn(async move { application.write_all(&vec![0; 16 << 20]).await });
        stalled.push(server);
    }
    let (mut application, mut server) = connect(&streams).await;
    let sent = Vec::from_iter((0..3_000_000u32).map(|at| (at % 251) as u8));
    tokio::spawn(async move {
        let (request, _) = read_all(&mut server).await;
        server.write_all(&request).await.unwrap();
    });
    application.write_all(&sent).await.unwrap();
    application.shutdown().await.unwrap();
    assert!(read_all(&mut application).await == (sent, None));
}

#[tokio::test]
async fn data_that_is_no_longer_being_delivered_survives_the_end_of_the_tunnel() {
    const BYTES: usize = 16 << 20;
    let ((worker, holder), (server, to), (local, at)) = (ends(), listen().await, listen().await);
    let (stream, mut application) =
        (worker.open(to).await.unwrap(), TcpStream::connect(at).await.unwrap());
    let (inbox, mut server) = (stream.inbox.subscribe(), server.accept().await.unwrap().0);
    tokio::spawn(stream.carry(local.accept().await.unwrap().0));
    SockRef::from(&server).set_recv_buffer_size(64 << 10).unwrap();
    tokio::spawn(async move { application.write_all(&vec![0; BYTES]).await });
    let (mut received, mut block) = (0, vec![0; 16 << 10]);
    while !worker.is_delivering() {
        tokio::task::yield_now().await;
    }
    // The server is slow, so the holder's socket still has data when the stream is done.
    while !inbox.borrow().has_sent_all || worker.is_delivering() {
        received += server.read(&mut block).await.unwrap();
        tokio::task::yield_now().await;
    }
    [worker, holder].iter().for_each(|end| end.end());
    let (rest, error) = read_all(&mut server).await;
    assert_eq!((received + rest.len(), error), (BYTES, None));
}

#[tokio::test]
async fn a_reset_arrives_as_a_reset_after_the_data_that_preceded_it() {
    let (mut application, mut server) = connect(&tunnel()).await;
    server.write_all(b"no").await.unwrap();
    SockRef::from(&server).set_linger(Some(Duration::ZERO)).unwrap();
    drop(server);
    assert_eq!(read_all(&mut application).await, (b"no".into(), Some(ErrorKind::ConnectionReset)));
}

#[tokio::test]
async fn the_end_of_a_tunnel_resets_its_connections_and_fails_new_ones() {
    let streams = tunnel();
    let (mut application, _server) = connect(&streams).await;
    let (_, closed) = listen().await;
    assert_eq!(streams.open(closed).await.err(), Some(Failure::Reset(Reset::Refused)));
    streams.end();
    assert_eq!(read_all(&mut application).await.1, Some(ErrorKind::ConnectionReset));
    assert_eq!(streams.open(closed).await.err(), Some(Failure::TunnelEnded));
}

fn allowing(network: &str) -> EgressRules {
    let network = network.parse().unwrap();
    let rule = EgressRule { action: Action::Allow, network, protocol: None, ports: None };
    EgressRules { rules: vec![rule], default: Action::Allow }
}

#[test]
fn no_rule_opens_the_holder_itself_the_cluster_or_a_link_local_address() {
    let allows = |rules, to: &str| {
        let private = vec!["10.8.0.0/24".parse().unwrap()];
        let cluster = ["10.0.0.1/32", "203.0.113.7/32"].map(|it| it.parse().unwrap()).into();
        Policy { rules, private, cluster }.allows(format!("{to}:443").parse().unwrap())
    };
    for to in ["127.0.0.1", "0.0.0.0", "169.254.77.1", "10.0.0.1", "203.0.113.7"] {
        assert!(!allows(allowing(&format!("{to}/32")), to), "{to}");
    }
    assert!(allows(EgressRules::default(), "198.51.100.1"));
    assert!(
        !allows(allowing("0.0.0.0/0"), "10.0.0.2") && allows(allowing("10.0.0.0/8"), "10.0.0.2")
    );
    assert!(
        !allows(allowing("10.0.0.0/8"), "10.8.0.2") && allows(allowing("10.8.0.0/24"), "10.8.0.2")
    );
}

fn open(stream: u64, address: [u8; 4], port: u32) -> Frame {
    let kind = Kind::Open(TunnelOpen { address: u32::from_be_bytes(address), port });
    Frame { stream, kind: Some(kind) }
}

#[tokio::test]
async fn a_holder_refuses_denied_and_excess_streams_and_ends_at_a_malformed_frame() {
    let (mut worker, Link { outgoing, mut incoming }) = Link::pair();
    for frame in [open(1, [127, 0, 0, 1], 1), open(2, [198, 51, 100, 1], 1), Frame::default()] {
        worker.outgoing.send(frame).await.unwrap();
    }
    let (heartbeats, policy) =
        (watch::Sender::new(RunnerStart::default()), watch::channel(Policy::default()));
    let mut holder = Holder::new(outgoing, None);
    assert!(holder.serve(&mut incoming, &heartbeats, &policy.1, || None::<()>).await.is_err());
    for (stream, why) in [(1, Reset::Denied), (2, Reset::OverLimit)] {
        let expected = Frame { stream, kind: Some(Kind::Reset(why.into())) };
        assert_eq!(worker.incoming.recv().await, Some(expected));
    }
}

#[test]
fn frames_beyond_the_protocol_are_violations() {
    let of = |stream, kind| Frame { stream, kind: Some(kind) };
    let data = |bytes| of(1, Kind::Data(vec![0; bytes].into()));
    let window = vec![data(DATA_BYTES_MAX); WINDOW_BYTES / DATA_BYTES_MAX];
    for (valid, wrong) in [
        (window, data(1)),
        (vec![], data(DATA_BYTES_MAX + 1)),
        (vec![], data(0)),
        (vec![of(1, Kind::Finish(TunnelSignal {}))], data(1)),
        (vec![of(2, Kind::Credit(1))], of(1, Kind::Credit(1))),
        (vec![open(2, [0; 4], 65_535)], open(2, [0; 4], 65_536)),
        (vec![], open(1, [0; 4], 1)),
        (vec![], open(0, [0; 4], 1)),
        (vec![], of(1, Kind::Worker(RunnerStart::default()))),
    ] {
        let streams = Streams::new(Link::pair().0.outgoing);
        let _open = streams.add(1);
        valid.into_iter().for_each(|frame| drop(streams.receive(frame).unwrap()));
        assert!(streams.receive(wrong.clone()).is_err(), "{:?}", wrong.stream);
    }
}

#[test]
fn the_corpus_of_frames_holds() {
    bessemer_corpus::check("tunnel_frames", [0], 2_000, fuzz::frames);
}
