//! The API listener over TLS: delivery of replies, deadlines, limits, and the Rust client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bessemer_client::{Client, Outcome};
use bessemer_gateway::{DoorMetrics, HttpOptions, serve_http};
use bessemer_harness::ADMIN;
use bessemer_tls::Pem;
use bessemer_tls::certificate::Certificate;
use bessemer_tls::issue::{Ca, Validity};
use prometheus_client::registry::Registry;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;

use crate::client::{Server, read_answer, request, until};

const RESERVE: &str = "/3/projects/p/queues/q/reservations";

/// A TLS listener in front of `server`, whose own clear-text listener shows the state.
struct Listener {
    address: SocketAddr,
    ca: Ca,
}

impl Listener {
    /// Its connections have the smallest send buffer, so that replies stay in the TLS buffer.
    fn start(server: &Server, options: HttpOptions) -> Listener {
        let ca = Ca::new("test", Validity::days(1)).unwrap();
        let issued = ca.issue(&["127.0.0.1"], None, Validity::days(1)).unwrap();
        let pem = |text: &str| Pem::new("file", text.as_bytes());
        let certificate = Certificate::load(&pem(&issued.cert_pem), &pem(&issued.key_pem)).unwrap();
        options.tls.configure(Some(&certificate), false);
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_send_buffer_size(1).unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(16).unwrap();
        let address = listener.local_addr().unwrap();
        let (service, metrics) =
            (server.world.service.clone(), DoorMetrics::register(&mut Registry::default()));
        tokio::spawn(serve_http(listener, service, metrics, options, std::future::pending()));
        Listener { address, ca }
    }

    fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// Sends on a new connection without ALPN, which has a small receive buffer.
    async fn send(&self, bytes: &[u8]) -> TlsStream<TcpStream> {
        let roots = Pem::new("ca", self.ca.cert_pem().as_bytes()).roots().unwrap();
        let config = ClientConfig::builder_with_provider(bessemer_tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(8 << 10).unwrap();
        let socket = socket.connect(self.address).await.unwrap();
        let connector = TlsConnector::from(Arc::new(config));
        let mut stream = connector.connect(self.address.ip().into(), socket).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream.flush().await.unwrap();
        stream
    }
}

async fn reserved(server: &Server) -> serde_json::Value {
    server.v1("GET", "/queues/q", "").await.json()["reserved"].clone()
}

/// hyper hands the whole reply to TLS, which has room for it, but the kernel takes only a part.
#[tokio::test]
async fn a_reply_that_stays_in_the_tls_buffer_is_not_delivered() {
    let server = Server::start().await;
    let write_timeout = Duration::from_secs(3600);
    let listener = Listener::start(&server, HttpOptions { write_timeout, ..Default::default() });
    server.post("q", &"x".repeat(63 << 10)).await;
    let stream = listener.send(&request("POST", RESERVE, &[], r#"{"timeout":3600}"#)).await;
    // More than the session tickets: the reply has started.
    until(async || stream.get_ref().0.peek(&mut [0; 2048]).await.unwrap() == 2048).await;
    assert_eq!(reserved(&server).await, 1);
    drop(stream);
    until(async || reserved(&server).await == 0).await;
}

#[tokio::test]
async fn the_write_timeout_covers_the_tls_buffer() {
    let server = Server::start().await;
    let write_timeout = Duration::from_millis(100);
    let listener = Listener::start(&server, HttpOptions { write_timeout, ..Default::default() });
    server.post("q", &"x".repeat(63 << 10)).await;
    let stream = listener.send(&request("POST", RESERVE, &[], r#"{"timeout":3600}"#)).await;
    until(async || stream.get_ref().0.peek(&mut [0; 2048]).await.unwrap() == 2048).await;
    until(async || reserved(&server).await == 0).await;
}

#[tokio::test]
async fn a_reply_that_was_read_keeps_its_reservation() {
    let server = Server::start().await;
    let idle_timeout = Duration::from_millis(50);
    let listener = Listener::start(&server, HttpOptions { idle_timeout, ..Default::default() });
    let id = server.post("q", &"x".repeat(63 << 10)).await;
    let mut stream = listener.send(&request("POST", RESERVE, &[], "")).await;
    let reservation = read_answer(&mut stream).await.unwrap().json()["messages"][0].take();
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "the idle connection is closed");
    let body = serde_json::json!({"reservation_id": reservation["reservation_id"]}).to_string();
    assert_eq!(server.iron("DELETE", &format!("/q/messages/{id}"), &body).await.status, 200);
}

#[tokio::test]
async fn a_long_poll_ends_when_its_client_leaves_with_or_without_close_notify() {
    let server = Server::start().await;
    let listener = Listener::start(&server, HttpOptions::default());
    server.iron("PUT", "/q", "").await;
    for notifies in [true, false] {
        let mut stream = listener.send(&request("POST", RESERVE, &[], r#"{"wait":30}"#)).await;
        until(async || server.world.service.waiting() == 1).await;
        if notifies {
            stream.shutdown().await.unwrap();
        }
        drop(stream);
        until(async || server.world.service.waiting() == 0).await;
    }
    assert_eq!(server.world.node.reserves(), 0, "no long poll took a message");
}

#[tokio::test]
async fn a_connection_over_the_limit_gets_its_503_over_tls() {
    let server = Server::start().await;
    let listener =
        Listener::start(&server, HttpOptions { connections_max: 1, ..Default::default() });
    let put = request("PUT", "/3/projects/p/queues/q", &[], "");
    let mut first = listener.send(&put).await;
    assert_eq!(read_answer(&mut first).await.unwrap().status, 200);
    assert_eq!(read_answer(&mut listener.send(&put).await).await.unwrap().status, 503);
}

#[tokio::test]
async fn a_stalled_handshake_is_closed_and_counted() {
    let server = Server::start().await;
    let options = HttpOptions { head_timeout: Duration::from_millis(50), ..Default::default() };
    let (tls, listener) = (options.tls.clone(), Listener::start(&server, options));
    for start in [&b""[..], b"\x16\x03\x01\x02\x00\x01"] {
        let mut stream = TcpStream::connect(listener.address).await.unwrap();
        stream.write_all(start).await.unwrap();
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
    }
    until(async || tls.failures().counts().any(|count| count == ("timeout", 2))).await;
}

#[tokio::test]
async fn the_rust_client_skips_a_node_with_a_foreign_certificate() {
    let server = Server::start().await;
    let [foreign, listener] = [(); 2].map(|()| Listener::start(&server, HttpOptions::default()));
    let client = Client::builder([foreign.url(), listener.url()], ADMIN);
    let queue = client.ca_pem(listener.ca.cert_pem()).build().unwrap().queue("p", "q");
    let body = "x".repeat(50 << 10);
    queue.post([body.clone()]).await.unwrap();
    queue.producer().send("streamed").await.await.unwrap();
    let mut consumer = queue.consumer(2);
    assert_eq!(consumer.next().await.unwrap().body, body);
    assert_eq!(consumer.next().await.unwrap().body, "streamed");
}

/// With this timeout, a client that retried would never return.
#[tokio::test]
async fn the_rust_client_gives_up_when_tls_fails_at_every_node() {
    let server = Server::start().await;
    let listener = Listener::start(&server, HttpOptions::default());
    for (url, code, part) in [
        (listener.url(), "TlsFailed", "ca_file"),
        (format!("https://{}", server.http), "TlsFailed", "does not use TLS"),
        (format!("http://{}", listener.address), "TlsRequired", "Use https://"),
    ] {
        let client = Client::with_patience([&url, &url], ADMIN, Duration::from_secs(86_400));
        let queue = client.unwrap().queue("p", "q");
        for error in [
            queue.post(["a"]).await.unwrap_err(),
            queue.producer().send("a").await.await.unwrap_err(),
            queue.consumer(1).next().await.err().unwrap(),
        ] {
            assert_eq!((&*error.code, error.outcome), (code, Outcome::Refused), "{error}");
            assert!(error.detail.contains(part), "{error}");
        }
    }
}

#[tokio::test]
async fn the_rust_client_follows_its_ca_file() {
    let server = Server::start().await;
    let [old, new] = [(); 2].map(|()| Listener::start(&server, HttpOptions::default()));
    let file = tempfile::NamedTempFile::new().unwrap();
    let build = || Client::builder([new.url()], ADMIN).ca_file(file.path()).build();
    assert_eq!(build().err().unwrap().code, "CaInvalid");
    std::fs::write(&file, old.ca.cert_pem()).unwrap();
    let queue = build().unwrap().queue("p", "q");
    assert_eq!(queue.post(["a"]).await.unwrap_err().code, "TlsFailed");
    std::fs::write(&file, new.ca.cert_pem()).unwrap();
    queue.post(["a"]).await.unwrap();
}
