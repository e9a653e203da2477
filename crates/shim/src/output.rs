//! What a worker writes, on its way into its log.
//!
//! Invariant: the worker has a pipe. One that opens `/dev/stderr` again, as `tee` does, would cut off a file.
//!   Secrets are masked before they reach the file, so no reader of the log can see them.

use std::fs::File;
use std::io::{PipeReader, Read, Write};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{ioctl_fionbio, ioctl_fionread, retry_on_intr};

use crate::disk;
use crate::mask::Masker;

/// For what is still in the pipe when all who could write are gone. Somebody else may have been given it.
const LAST_WORDS: Duration = Duration::from_secs(1);
/// What an instance writes between two attempts is kept up to this size, for the next one's log.
const IDLE_BYTES_MAX: usize = 4 << 10;

/// Copies from a thread of its own; ends when nobody can write any more.
pub(crate) struct Copying {
    copied: Receiver<()>,
    pub output: Output,
}

#[derive(Clone)]
pub(crate) struct Output(Arc<(PipeReader, Mutex<Sink>)>);

struct Sink {
    log: File,
    secrets: Masker,
    /// The token of an instance's newest attempt, and its masker once there was output.
    token: (String, Option<Masker>),
    /// Takes the output instead of `log` between attempts, and after the end.
    idle: Option<Vec<u8>>,
    /// Bytes since the log was last shortened.
    news: u64,
}

impl Copying {
    /// Calls `on_close` when every writer has closed the pipe.
    pub fn start(
        from: PipeReader,
        log: File,
        secrets: Masker,
        on_close: impl FnOnce() + Send + 'static,
    ) -> Copying {
        // A worker can open the pipe for reading too, and must not block the guard that way.
        let _ = ioctl_fionbio(&from, true);
        let (copying, copied) = channel();
        let sink = Sink { log, secrets, token: Default::default(), idle: None, news: 0 };
        let output = Output(Arc::new((from, Mutex::new(sink))));
        let shared = output.clone();
        thread::spawn(move || {
            shared.copy();
            drop(copying);
            on_close();
        });
        Copying { copied, output }
    }

    /// Returns when the log has all that was written, followed by `note`.
    pub fn finish(self, note: &str) {
        let _ = self.copied.recv_timeout(LAST_WORDS);
        self.output.drained().push(note.as_bytes());
        self.output.suspend();
    }
}

impl Output {
    fn copy(&self) {
        let mut pipe = [PollFd::new(&self.0.0, PollFlags::IN)];
        while retry_on_intr(|| poll(&mut pipe, None)).is_ok()
            && pipe[0].revents().contains(PollFlags::IN)
        {
            drop(self.drained());
        }
    }

    /// The sink, after it has taken all that the pipe holds now.
    fn drained(&self) -> MutexGuard<'_, Sink> {
        let mut sink = self.0.1.lock().unwrap_or_else(PoisonError::into_inner);
        let mut pipe = &self.0.0;
        let mut part = vec![0; ioctl_fionread(pipe).unwrap_or(0) as usize];
        if !part.is_empty()
            && let Ok(length) = pipe.read(&mut part)
        {
            sink.push(&part[..length]);
        }
        sink
    }

    /// Completes the log. Nothing is written to its file until `resume`.
    pub fn suspend(&self) {
        let mut sink = self.drained();
        let held = sink.token.1.as_mut().map(Masker::flush).unwrap_or_default();
        let held = [sink.secrets.push(&held), sink.secrets.flush()].concat();
        sink.write(&held);
        sink.idle.get_or_insert_default();
    }

    /// Starts the log of an instance's next attempt.
    pub fn resume(&self, token: String) {
        self.suspend();
        let mut sink = self.0.1.lock().unwrap_or_else(PoisonError::into_inner);
        sink.token = (token, None);
        if let Some(idle) = sink.idle.take().filter(|idle| !idle.is_empty()) {
            sink.write(b"[bessemer] The instance wrote this between tasks:\n");
            sink.write(idle.trim_ascii_end());
            sink.write(b"\n[bessemer] This task starts here.\n");
        }
    }

    /// Adds a line of the guard's own.
    pub fn note(&self, text: &str) {
        self.drained().push(format!("[bessemer] {text}\n").as_bytes());
    }

    /// Masks a text that is not part of the output.
    pub fn masked(&self, text: &[u8]) -> Vec<u8> {
        let mut sink = self.drained();
        let text = sink.token_masker().mask(text);
        sink.secrets.mask(&text)
    }
}

impl Sink {
    fn token_masker(&mut self) -> &mut Masker {
        let (token, masker) = &mut self.token;
        masker.get_or_insert_with(|| {
            Masker::new(std::slice::from_ref(token)).expect("a token is a short pattern")
        })
    }

    fn push(&mut self, bytes: &[u8]) {
        let masked = match self.token.0.is_empty() {
            true => self.secrets.push(bytes),
            false => {
                let bytes = self.token_masker().push(bytes);
                self.secrets.push(&bytes)
            }
        };
        self.write(&masked);
    }

    fn write(&mut self, bytes: &[u8]) {
        if let Some(idle) = &mut self.idle {
            return idle.extend(bytes.iter().take(IDLE_BYTES_MAX - idle.len()));
        }
        // On a full disk the log ends; the worker goes on.
        let _ = self.log.write_all(bytes);
        self.news += bytes.len() as u64;
        if self.news >= disk::LOG_BYTES_KEPT {
            disk::shorten(&self.log);
            self.news = 0;
        }
    }
}
