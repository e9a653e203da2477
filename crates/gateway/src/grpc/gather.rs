//! What the calls of a connection answer at about the same time goes out at once. By itself HTTP/2 hands each larger
//! frame to the kernel, and the others as soon as a call has one, which costs much for a message.
//!
//! Invariants: whoever polls the connection sends afterwards; what waits is bounded, and goes out before the end.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::wire::Wire;

/// Beyond these a write waits until the client takes some.
const WAITING_BYTES_MAX: usize = 64 << 10;

/// A client's wire, for its connection and for whoever polls that. All on one task.
#[derive(Clone)]
pub(super) struct Gathered {
    shared: Arc<Mutex<Gathering>>,
}

struct Gathering {
    wire: Wire,
    /// Written by the connection and not yet sent.
    waiting: BytesMut,
    /// The wire may hold bytes in its TLS buffer.
    unflushed: bool,
    /// Calls that are ready now go first.
    yielded: bool,
    /// What the connection is to hear of next.
    failed: Option<io::Error>,
}

impl Gathered {
    pub fn new(wire: Wire) -> Gathered {
        let gathering = Gathering {
            wire,
            waiting: BytesMut::new(),
            unflushed: false,
            yielded: false,
            failed: None,
        };
        Gathered { shared: Arc::new(Mutex::new(gathering)) }
    }

    fn lock(&self) -> MutexGuard<'_, Gathering> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends what the connection has written, once all others that are ready have had their turn.
    pub fn send(&self, cx: &mut Context<'_>) {
        let mut gathering = self.lock();
        if gathering.waiting.is_empty() && !gathering.unflushed {
            return;
        }
        gathering.yielded = !gathering.yielded;
        if gathering.yielded {
            cx.waker().wake_by_ref();
        } else if let Poll::Ready(Err(error)) = gathering.poll_send(cx) {
            gathering.failed = Some(error);
            cx.waker().wake_by_ref();
        }
    }
}

impl Gathering {
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.waiting.is_empty() {
            let bytes = ready!(Pin::new(&mut self.wire).poll_write(cx, &self.waiting))?;
            if bytes == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.waiting.advance(bytes);
            self.unflushed = true;
        }
        let flushed = ready!(Pin::new(&mut self.wire).poll_flush(cx));
        self.unflushed = false;
        Poll::Ready(flushed)
    }

    /// Ready when there is room for more.
    fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.failed.take() {
            Some(error) => Poll::Ready(Err(error)),
            None if self.waiting.len() < WAITING_BYTES_MAX => Poll::Ready(Ok(())),
            None => self.poll_send(cx),
        }
    }
}

impl AsyncRead for Gathered {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().wire).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Gathered {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut gathering = self.lock();
        ready!(gathering.poll_room(cx))?;
        parts.iter().for_each(|part| gathering.waiting.extend_from_slice(part));
        Poll::Ready(Ok(parts.iter().map(|part| part.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Whoever polls the connection sends.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.lock().poll_room(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut gathering = self.lock();
        ready!(gathering.poll_send(cx))?;
        Pin::new(&mut gathering.wire).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::io::Read;
    use std::net::TcpStream;
    use std::time::Duration;

    use bessemer_tls::certificate::Certificate;
    use bessemer_tls::issue::{Ca, Validity};
    use bessemer_tls::server::Acceptor;
    use bessemer_tls::{Pem, Stream};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::timeout;
    use tokio_rustls::TlsConnector;
    use tokio_rustls::rustls::ClientConfig;

    use super::*;
    use crate::wire::Slot;

    async fn send(server: &Gathered) {
        poll_fn(|cx| {
            server.send(cx);
            Poll::Ready(())
        })
        .await;
    }

    #[tokio::test]
    async fn what_several_calls_write_goes_out_together_after_their_turns() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        client.set_nonblocking(true).unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let mut server =
            Gathered::new(Wire::new(Stream::Clear(stream), Slot::new(), Arc::default()));
        let mut bytes = [0; 99];
        for part in ["one ", "two ", "three"] {
            server.write_all(part.as_bytes()).await.unwrap();
            server.flush().await.unwrap();
        }
        // The first time, others that are ready go first.
        send(&server).await;
        assert_eq!(client.read(&mut bytes).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        send(&server).await;
        client.set_nonblocking(false).unwrap();
        let read = client.read(&mut bytes).unwrap();
        assert_eq!(&bytes[..read], b"one two three");
    }

    #[tokio::test]
    async fn what_waits_is_bounded() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let mut server =
            Gathered::new(Wire::new(Stream::Clear(stream), Slot::new(), Arc::default()));
        server.write_all(&[7; WAITING_BYTES_MAX]).await.unwrap();
        // There is no room for this one: what was before it goes out, though nobody sends.
        server.write_all(&[8]).await.unwrap();
        let mut bytes = vec![0; WAITING_BYTES_MAX];
        client.read_exact(&mut bytes).unwrap();
        assert!(bytes.iter().all(|byte| *byte == 7));
    }

    #[tokio::test]
    async fn bytes_left_in_the_tls_buffer_are_sent_without_another_write() {
        let ca = Ca::new("test", Validity::days(1)).unwrap();
        let issued = ca.issue(&["127.0.0.1"], None, Validity::days(1)).unwrap();
        let pem = |text: &str| Pem::new("file", text.as_bytes());
        let certificate = Certificate::load(&pem(&issued.cert_pem), &pem(&issued.key_pem)).unwrap();
        let acceptor = Acceptor::api();
        acceptor.configure(Some(&certificate), false);
        // The kernel takes only a part of what is written.
        let [listener, socket] = [(); 2].map(|()| TcpSocket::new_v4().unwrap());
        listener.set_send_buffer_size(8 << 10).unwrap();
        socket.set_recv_buffer_size(8 << 10).unwrap();
        listener.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let (address, listener) = (listener.local_addr().unwrap(), listener.listen(1).unwrap());
        let roots = pem(ca.cert_pem()).roots().unwrap();
        let config = ClientConfig::builder_with_provider(bessemer_tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let socket = socket.connect(address).await.unwrap();
        let connect = TlsConnector::from(Arc::new(config)).connect(address.ip().into(), socket);
        let accept = async { acceptor.accept(listener.accept().await.unwrap().0).await };
        let (client, stream) = tokio::join!(connect, accept);
        let mut server = Gathered::new(Wire::new(stream.unwrap(), Slot::new(), Arc::default()));
        let (mut client, mut bytes) = (client.unwrap(), vec![7; 63 << 10]);
        server.write_all(&bytes).await.unwrap();
        send(&server).await;
        send(&server).await;
        assert!(server.lock().waiting.is_empty() && server.lock().unflushed);
        let sending = poll_fn(|cx| {
            server.send(cx);
            Poll::<()>::Pending
        });
        tokio::select! {
            read = client.read_exact(&mut bytes) => assert_eq!(read.unwrap(), 63 << 10),
            _ = timeout(Duration::from_secs(60), sending) => panic!("the rest was not sent"),
        }
    }
}
