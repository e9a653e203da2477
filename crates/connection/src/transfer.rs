//! Request and response bodies that are files, so that a package is never in memory as a whole.
//!
//! Invariant: a file is read and written by position, so every attempt starts at its beginning.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{EXPECT, HeaderValue};
use hyper::{Request, StatusCode};
use indicatif::{ProgressBar, ProgressStyle};
use tokio::sync::Notify;
use tokio::time::timeout;

const CHUNK_BYTES: u64 = 64 << 10;
/// How long an upload waits for `100 Continue`, which a proxy may not forward.
const CONTINUE_WAIT: Duration = Duration::from_secs(3);

/// The file of a request.
#[derive(Clone, Debug, Default)]
pub enum Transfer {
    #[default]
    None,
    /// The body goes on with the first `bytes` of `file`, then `end`.
    Upload { file: Arc<File>, bytes: u64, end: Bytes },
    /// The body of a successful response replaces the contents of the file.
    Download(Arc<File>),
    /// The body of a successful response is left here, unread.
    Stream(Arc<Mutex<Option<Incoming>>>),
    /// These bytes are the body, instead of JSON.
    Raw(Bytes),
}

/// The body of one attempt.
pub struct Sending {
    head: Bytes,
    transfer: Transfer,
    /// Bytes that were handed to the connection, and of the whole body.
    position: u64,
    length: u64,
    /// Completes when the body may be sent.
    gate: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    progress: Progress,
}

/// How far an attempt got.
#[derive(Clone)]
pub struct Progress {
    is_complete: Arc<AtomicBool>,
    is_abandoned: Arc<AtomicBool>,
    bar: Option<ProgressBar>,
}

impl Progress {
    /// Ends the attempt: nothing more is sent. Returns whether the node can have the whole request.
    pub fn end(&self) -> bool {
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
        self.is_abandoned.store(true, Ordering::SeqCst);
        self.is_complete.load(Ordering::SeqCst)
    }
}

/// Appends the file of `transfer` to the body of `request`. An upload asks for `100 Continue`
/// first, so that a refusal arrives before the file is sent.
pub fn attach(request: Request<Bytes>, transfer: &Transfer) -> (Request<Sending>, Progress) {
    let head = request.body().clone();
    let mut progress =
        Progress { is_complete: Arc::new(true.into()), is_abandoned: Arc::default(), bar: None };
    let (mut request, mut length, mut gate) = (request, head.len() as u64, None);
    if let Transfer::Upload { bytes, end, .. } = transfer {
        length += bytes + end.len() as u64;
        progress.is_complete.store(false, Ordering::SeqCst);
        progress.bar = Some(bar(length));
        request.headers_mut().insert(EXPECT, HeaderValue::from_static("100-continue"));
        let invited = Arc::new(Notify::new());
        let invite = invited.clone();
        hyper::ext::on_informational(&mut request, move |response| {
            if response.status() == StatusCode::CONTINUE {
                invite.notify_one();
            }
        });
        let wait = async move { drop(timeout(CONTINUE_WAIT, invited.notified()).await) };
        gate = Some(Box::pin(wait) as _);
    }
    let (transfer, shared) = (transfer.clone(), progress.clone());
    let body = Sending { head, transfer, position: 0, length, gate, progress: shared };
    (request.map(|_| body), progress)
}

/// Drawn on standard error, and only if that is a terminal.
fn bar(length: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg} [{bar:30}] {bytes}/{total_bytes}");
    let style = style.expect("the template is valid").progress_chars("=> ");
    ProgressBar::new(length).with_style(style).with_message("uploading")
}

impl Sending {
    fn next(&mut self) -> io::Result<Bytes> {
        let offset = self.position.checked_sub(self.head.len() as u64);
        let (Transfer::Upload { file, bytes, end }, Some(offset)) = (&self.transfer, offset) else {
            return Ok(self.head.clone());
        };
        if offset < *bytes {
            let mut chunk = vec![0; CHUNK_BYTES.min(bytes - offset) as usize];
            return file.read_exact_at(&mut chunk, offset).map(|()| chunk.into());
        }
        // In this order: either `Progress::end` sees the mark, or the end is never sent.
        self.progress.is_complete.store(true, Ordering::SeqCst);
        if self.progress.is_abandoned.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::Interrupted.into());
        }
        self.progress.bar.iter().for_each(|bar| bar.set_message("storing"));
        Ok(end.clone())
    }
}

impl Body for Sending {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if let Some(gate) = &mut self.gate {
            ready!(gate.as_mut().poll(cx));
            self.gate = None;
        }
        if self.is_end_stream() {
            return Poll::Ready(None);
        }
        let chunk = self.next()?;
        self.position += chunk.len() as u64;
        self.progress.bar.iter().for_each(|bar| bar.set_position(self.position));
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.position == self.length
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.length - self.position)
    }
}

/// Replaces the contents of `file` with `body`.
pub async fn receive(mut body: Incoming, file: &File) -> io::Result<()> {
    let mut position = 0;
    file.set_len(0)?;
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        file.write_all_at(&data, position)?;
        position += data.len() as u64;
    }
    Ok(())
}
