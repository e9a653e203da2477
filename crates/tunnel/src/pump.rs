//! Copies between a stream and a TCP socket, with flow control and half-closes.

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bessemer_wire_core::v1::TunnelSignal;
use bytes::BufMut;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::streams::CREDIT_BYTES_MIN;
use crate::{DATA_BYTES_MAX, Failure, Kind, Reset, Stream, WINDOW_BYTES};

/// How long the data that precedes a reset is still passed on, such as a server's error message.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);
/// An application's own keepalives end at the worker. These find a dead server, and an application
/// that has closed its socket while the server stays silent.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(10))
    .with_retries(6);

impl Stream {
    /// Copies in both directions until both have finished, or until either side fails. The socket
    /// is reset after a failure, and also if this future is dropped or the process is killed, unless
    /// all of the stream's data has been written to it.
    pub async fn carry(self, mut socket: TcpStream) {
        if self.copy(&mut socket).await.is_err() {
            drop(socket);
            self.reset(Reset::Unspecified).await;
        }
    }

    pub(crate) async fn copy(&self, socket: &mut TcpStream) -> io::Result<()> {
        let options = SockRef::from(&*socket);
        options.set_linger(Some(Duration::ZERO))?;
        options.set_tcp_nodelay(true)?;
        options.set_tcp_keepalive(&KEEPALIVE)?;
        let failed = async {
            self.wait_for(|inbox| inbox.failure.is_some()).await;
            tokio::select! {
                () = self.wait_for(|inbox| inbox.failure == Some(Failure::TunnelEnded)) => {}
                () = sleep(FLUSH_TIME_MAX) => {}
            }
        };
        tokio::select! {
            biased;
            () = failed => Err(reset()),
            copied = self.copy_both_ways(socket) => copied,
        }
    }

    async fn copy_both_ways(&self, socket: &mut TcpStream) -> io::Result<()> {
        let (reader, mut writer) = socket.split();
        let (has_read_all, has_written_all) = (Notify::new(), Notify::new());
        let has_write_failed = AtomicBool::new(false);
        let reading = async {
            self.read_from(&reader).await?;
            // The write has consumed the socket's error, so this end of the data is no orderly one.
            if has_write_failed.load(Ordering::Relaxed) {
                return Err(reset());
            }
            self.inbox.send_modify(|inbox| inbox.has_sent_all = true);
            self.send(Kind::Finish(TunnelSignal {})).await;
            let finished = async {
                // The stream stays open until the other end has written its data.
                self.wait_for(|inbox| inbox.in_flight == 0).await;
                has_read_all.notify_one();
                has_written_all.notified().await;
            };
            tokio::select! {
                biased;
                () = finished => Ok(()),
                _ = reader.ready(Interest::ERROR) => Err(reset()),
            }
        };
        let writing = async {
            match self.write_to(&mut writer).await {
                Ok(true) => has_written_all.notify_one(),
                Ok(false) => return Err(reset()),
                Err(error) => {
                    has_write_failed.store(true, Ordering::Relaxed);
                    sleep(FLUSH_TIME_MAX).await;
                    return Err(error);
                }
            }
            tokio::select! {
                biased;
                () = has_read_all.notified() => Ok(()),
                () = self.wait_for(|inbox| inbox.failure.is_some()) => Err(reset()),
            }
        };
        tokio::try_join!(reading, writing).map(drop)
    }

    /// Sends the socket's data until its end.
    async fn read_from(&self, reader: &ReadHalf<'_>) -> io::Result<()> {
        loop {
            self.wait_for(|inbox| inbox.in_flight < WINDOW_BYTES).await;
            // An idle connection has no buffer.
            reader.readable().await?;
            let room = DATA_BYTES_MAX.min(WINDOW_BYTES - self.inbox.borrow().in_flight);
            let mut data = Vec::with_capacity(room);
            match reader.try_read_buf(&mut (&mut data).limit(room)) {
                Ok(0) => return Ok(()),
                Ok(bytes) => self.inbox.send_modify(|inbox| inbox.in_flight += bytes),
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(error) => return Err(error),
            }
            self.send(Kind::Data(data.into())).await;
        }
    }

    /// Writes the stream's data until its end, and returns whether that was no reset.
    async fn write_to(&self, writer: &mut WriteHalf<'_>) -> io::Result<bool> {
        let mut written = 0;
        loop {
            self.wait_for(|it| !it.data.is_empty() || it.is_finished || it.failure.is_some()).await;
            let (mut data, mut is_finished) = (Vec::new(), false);
            self.inbox.send_if_modified(|inbox| {
                (data, is_finished) = (std::mem::take(&mut inbox.data), inbox.is_finished);
                false
            });
            if data.is_empty() {
                if is_finished {
                    // From here on, the kernel delivers the rest even if the tunnel ends.
                    SockRef::from(writer.as_ref()).set_linger(None)?;
                    writer.shutdown().await?;
                    self.credit(written).await;
                }
                return Ok(is_finished);
            }
            writer.write_all(&data).await?;
            written += data.len();
            if written >= CREDIT_BYTES_MIN {
                self.credit(std::mem::take(&mut written)).await;
            }
        }
    }

    async fn credit(&self, bytes: usize) {
        if bytes > 0 {
            self.inbox.send_modify(|inbox| inbox.owed -= bytes);
            self.send(Kind::Credit(bytes as u32)).await;
        }
    }
}

fn reset() -> io::Error {
    ErrorKind::ConnectionReset.into()
}
