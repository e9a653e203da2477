//! The start of a connection on a listener that may use TLS: the handshake, or the refusal of
//! clear text.
//!
//! Invariant: while a listener requires TLS, a new clear-text connection reaches no handler.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use bessemer_tls::Stream;
use bessemer_tls::handshakes::{Failure, Handshakes, Reason, Ticket, starts_with_tls};
use bessemer_tls::server::Acceptor;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::linger::LINGER_BYTES_MAX;

/// Unfinished handshakes at once. They also get at most half of a listener's connections.
const HANDSHAKES_MAX: usize = 1024;
/// How long a refused connection stays open, so that its client gets the response and not a reset.
pub(crate) const LINGER: Duration = Duration::from_secs(2);
const TLS_REQUIRED: &str = "This port requires TLS. Use https://";

pub(crate) fn handshakes(connections_max: usize) -> Handshakes {
    Handshakes::new(HANDSHAKES_MAX.min(connections_max / 2))
}

/// A connection that was just accepted.
pub(crate) struct Incoming {
    socket: TcpStream,
    address: SocketAddr,
    /// `None` if TLS is off.
    ticket: Option<Ticket>,
}

impl Incoming {
    /// Waits, for about a second at most, while the listener is at its limit of handshakes.
    pub async fn admit(
        (socket, address): (TcpStream, SocketAddr),
        tls: &Acceptor,
        handshakes: &mut Handshakes,
    ) -> Incoming {
        let ticket = if tls.is_enabled() { Some(handshakes.admit().await) } else { None };
        // Small responses must not wait for more bytes. A failure costs only latency.
        let _ = socket.set_nodelay(true);
        Incoming { socket, address, ticket }
    }

    /// The stream to serve. `None` if the connection was refused, closed, or took over `limit`.
    pub async fn establish(self, tls: &Acceptor, limit: Duration) -> Option<Stream> {
        let Incoming { socket, address, ticket } = self;
        let Some(ticket) = ticket else { return Some(Stream::Clear(socket)) };
        let handshake = async {
            match starts_with_tls(&socket).await {
                None => Ok(None),
                Some(true) => tls.accept(socket).await.map(Some),
                Some(false) if !tls.requires_tls() => Ok(Some(Stream::Clear(socket))),
                Some(false) => {
                    let why = "the client uses clear text on a TLS port; it must use https://";
                    tls.failures().report(address, &Failure::new(Reason::Plaintext, why));
                    let _ = timeout(LINGER, refuse_clear_text(socket)).await;
                    Ok(None)
                }
            }
        };
        // Boxed, so that the connection's task does not keep the handshake's memory.
        let established = Box::pin(ticket.run(limit, handshake)).await;
        established.inspect_err(|failure| tls.failures().report(address, failure)).ok()?
    }
}

/// Responds in the client's protocol: status 400 over HTTP/1.1, `UNAVAILABLE` over gRPC.
async fn refuse_clear_text(socket: TcpStream) {
    let mut start = [0; 3];
    if socket.peek(&mut start).await.is_ok() && start == *b"PRI" {
        let refuse = service_fn(|_| async {
            let metadata = HashMap::from([("outcome".to_owned(), "not_done".to_owned())]);
            let details = ErrorDetails::with_error_info("TlsRequired", "bessemer", metadata);
            let status = Status::with_error_details(Code::Unavailable, TLS_REQUIRED, details);
            Ok::<_, Infallible>(status.into_http::<Body>())
        });
        let server = http2::Builder::new(TokioExecutor::new());
        // A broken connection needs no response.
        let _ = server.serve_connection(TokioIo::new(socket), refuse).await;
        return;
    }
    let body = format!("{{\"code\":\"TlsRequired\",\"msg\":\"{TLS_REQUIRED}\"}}\n");
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{body}",
        body.len()
    );
    respond_and_close(Stream::Clear(socket), response.as_bytes()).await;
}

/// Sends `response`, and discards the request until the client closes. The caller bounds the time.
pub(crate) async fn respond_and_close(mut stream: Stream, response: &[u8]) {
    if stream.write_all(response).await.is_ok() && stream.shutdown().await.is_ok() {
        let _ = tokio::io::copy(&mut stream.take(LINGER_BYTES_MAX as u64), &mut tokio::io::sink())
            .await;
    }
}
