//! Connections on which what several calls send at about the same time goes out in one write.
//!
//! By itself HTTP/2 hands each frame of 256 bytes and more to the kernel, which wakes the server for each.
//! Invariants: what waits is bounded; the task that writes ends with its connection.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use bessemer_tls::Stream;
use bessemer_tls::client::{self, ConnectError, Trust};
use hyper_util::rt::TokioIo;
use tokio::io::{
    AsyncReadExt, AsyncWriteExt, DuplexStream, Join, ReadHalf, WriteHalf, duplex, join, split,
};
use tokio::time::timeout;
use tonic::codegen::{BoxFuture, Service};
use tonic::transport::Uri;

/// For a server to take one write. Longer than pings allow: it ends what a connection that was given up has left.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Of one write, and of what waits behind it.
const WRITE_BYTES_MAX: usize = 64 << 10;

/// Makes such connections.
#[derive(Clone)]
pub(crate) struct Connector(pub client::Connector);

impl Connector {
    pub fn new(trust: &Trust) -> Connector {
        Connector(client::Connector::http2(trust.clone()))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Join<ReadHalf<Stream>, DuplexStream>>;
    type Error = ConnectError;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, address: Uri) -> Self::Future {
        let connecting = self.0.call(address);
        Box::pin(async move {
            let (from_server, mut to_server) = split(connecting.await?.into_inner());
            let (written, waiting) = duplex(WRITE_BYTES_MAX);
            // When it fails, so do the connection's reads and writes.
            tokio::spawn(async move {
                let _ = send(waiting, &mut to_server).await;
                let _ = timeout(WRITE_TIMEOUT, to_server.shutdown()).await;
            });
            Ok(TokioIo::new(join(from_server, written)))
        })
    }
}

/// Has its turn when the connection has written all that it has.
async fn send(mut waiting: DuplexStream, to_server: &mut WriteHalf<Stream>) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(WRITE_BYTES_MAX);
    while waiting.read_buf(&mut bytes).await? > 0 {
        let write = async {
            to_server.write_all(&bytes).await?;
            to_server.flush().await
        };
        timeout(WRITE_TIMEOUT, write).await??;
        bytes.clear();
    }
    Ok(())
}
