//! Connections on which what several calls send at about the same time goes out in one write.
//!
//! By itself HTTP/2 hands each frame of 256 bytes and more to the kernel, which wakes the server for each.
//! Invariants: what waits is bounded; the task that writes ends with its connection.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, Join, duplex, join};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;
use tonic::codegen::{BoxFuture, Service};
use tonic::transport::Uri;

/// For a connection to be made.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// For a server to take one write. Longer than pings allow: it ends what a connection that was given up has left.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Of one write, and of what waits behind it.
const WRITE_BYTES_MAX: usize = 64 << 10;

/// Makes such connections.
pub(crate) struct Connector(HttpConnector);

impl Connector {
    pub fn new() -> Connector {
        let mut tcp = HttpConnector::new();
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        tcp.set_nodelay(true);
        Connector(tcp)
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Join<OwnedReadHalf, DuplexStream>>;
    type Error = <HttpConnector as Service<Uri>>::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, address: Uri) -> Self::Future {
        let connecting = self.0.call(address);
        Box::pin(async move {
            let (from_server, to_server) = connecting.await?.into_inner().into_split();
            let (written, waiting) = duplex(WRITE_BYTES_MAX);
            // When it fails, so do the connection's reads and writes.
            tokio::spawn(send(waiting, to_server));
            Ok(TokioIo::new(join(from_server, written)))
        })
    }
}

/// Has its turn when the connection has written all that it has.
async fn send(mut waiting: DuplexStream, mut to_server: OwnedWriteHalf) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(WRITE_BYTES_MAX);
    while waiting.read_buf(&mut bytes).await? > 0 {
        timeout(WRITE_TIMEOUT, to_server.write_all(&bytes)).await??;
        bytes.clear();
    }
    Ok(())
}
