//! The frames of the worker protocol, which `docs/reference/worker-protocol.md` specifies.
//!
//! Invariants: frames are written whole, in the order in which they were queued; the memory for
//! one incoming frame and for queued logs is bounded.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::Notify;

use super::lock;

const LINE_BYTES_MAX: u64 = 1024;
/// This is far above the largest event, which is a batch of messages in escaped JSON.
const PART_BYTES_MAX: u64 = 64 << 20;
/// Logging cannot wait, so a log is dropped while this much is queued.
const QUEUED_BYTES_MAX: usize = 8 << 20;
/// An empty queue shrinks to this.
const CAPACITY_BYTES: usize = 32 << 10;

/// A frame from the worker.
pub(super) struct Frame {
    pub kind: String,
    pub id: String,
    pub metadata: Vec<u8>,
    pub body: Vec<u8>,
}

/// Reads the next frame. It fails with `UnexpectedEof` if the worker has closed the connection.
pub(super) async fn read(reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Frame> {
    let mut line = Vec::new();
    (&mut *reader).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await?;
    if !line.ends_with(b"\n") && (line.len() as u64) < LINE_BYTES_MAX {
        return Err(closed());
    }
    let line = String::from_utf8_lossy(&line);
    let malformed = || {
        let why = format!("the peer is not a worker, because it sent the line {line:.80?}");
        io::Error::new(ErrorKind::InvalidData, why)
    };
    let words: Vec<&str> = line.strip_suffix('\n').unwrap_or_default().split(' ').collect();
    let [kind, id, metadata_bytes, body_bytes] = words[..] else { return Err(malformed()) };
    let length = |word: &str| {
        word.parse::<u64>().ok().filter(|bytes| *bytes <= PART_BYTES_MAX).ok_or_else(malformed)
    };
    let (metadata_bytes, body_bytes) = (length(metadata_bytes)?, length(body_bytes)?);
    let metadata = read_part(reader, metadata_bytes).await?;
    let body = read_part(reader, body_bytes).await?;
    Ok(Frame { kind: kind.to_owned(), id: id.to_owned(), metadata, body })
}

async fn read_part(reader: &mut (impl AsyncBufRead + Unpin), bytes: u64) -> io::Result<Vec<u8>> {
    let mut part = vec![0; bytes as usize];
    match reader.read_exact(&mut part).await {
        Ok(_) => Ok(part),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Err(closed()),
        Err(error) => Err(error),
    }
}

fn closed() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the worker closed it")
}

/// The frames that wait to be written. Any thread can add one without waiting.
#[derive(Default)]
pub(super) struct Outbox {
    queued: Mutex<VecDeque<u8>>,
    /// `write_to` owns it, so that the connection closes with the session.
    writer: OnceLock<Weak<OwnedWriteHalf>>,
    has_frames: Notify,
}

impl Outbox {
    pub fn send(&self, kind: &str, id: &str, body: &[u8]) {
        let line = format!("{kind} {id} {}\n", body.len());
        let mut queued = lock(&self.queued);
        queued.extend(line.as_bytes());
        queued.extend(body);
        self.has_frames.notify_one();
    }

    pub fn is_full(&self) -> bool {
        lock(&self.queued).len() >= QUEUED_BYTES_MAX
    }

    /// Writes frames until the connection fails. Frames that are queued together share one write.
    pub async fn write_to(&self, writer: OwnedWriteHalf) {
        let writer = Arc::new(writer);
        self.writer.get_or_init(|| Arc::downgrade(&writer));
        loop {
            match self.write_queued(&writer) {
                Ok(()) => self.has_frames.notified().await,
                Err(error)
                    if error.kind() == ErrorKind::WouldBlock && writer.writable().await.is_ok() => {
                }
                Err(_) => return,
            }
        }
    }

    /// Writes as much as the socket takes now. `write_to` handles the rest, and any failure.
    pub fn flush(&self) {
        if let Some(writer) = self.writer.get().and_then(Weak::upgrade) {
            let _ = self.write_queued(&writer);
        }
    }

    fn write_queued(&self, writer: &OwnedWriteHalf) -> io::Result<()> {
        let mut queued = lock(&self.queued);
        while !queued.is_empty() {
            let written = writer.try_write(queued.as_slices().0)?;
            queued.drain(..written);
        }
        queued.shrink_to(CAPACITY_BYTES);
        Ok(())
    }
}
