//! What a worker writes, on its way into its log.
//!
//! Invariant: the worker has a pipe. One that opens `/dev/stderr` again, as `tee` does, would cut off a file.
//!   Secrets are masked before they reach the file, so no reader of the log can see them.

mod forward;
mod mixer;
mod service;
mod shared;
mod utf8;

use std::fs::File;
use std::io::{self, PipeReader, Read, Write};
use std::mem::take;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::fstat;
use rustix::io::{ioctl_fionbio, ioctl_fionread, retry_on_intr};

use crate::disk;
use crate::mask::{Masker, Search};
use crate::protocol::Said;
use crate::warm::leftovers::Leftovers;
use crate::warm::protocol::Invocation;
use forward::Forwarder;
use mixer::{Mixer, Source};
use shared::Logs;

/// For what is still in the pipe when all who could write are gone. Somebody else may have been given it.
const LAST_WORDS: Duration = Duration::from_secs(1);
/// What an instance writes between two attempts is kept up to this size, for the next one's log.
const IDLE_BYTES_MAX: usize = 4 << 10;
/// The end of what a standby instance wrote at its start, for the log of a shared attempt.
const STARTUP_BYTES_MAX: u64 = 1 << 20;

/// Copies from a thread of its own; ends when nobody can write any more.
pub(crate) struct Copying {
    copied: Receiver<()>,
    pub output: Output,
}

#[derive(Clone)]
pub(crate) struct Output(Arc<(PipeReader, Mutex<Sink>)>);

struct Sink {
    log: File,
    /// `log` was written to since an attempt last took it.
    is_written: bool,
    masker: Masker,
    search: Search,
    /// Those of the worker, and those of an instance's newest attempt.
    secrets: [Vec<String>; 2],
    /// Of the newest attempt that ran alone in an instance.
    token: String,
    /// Take the output instead of `log` and `idle` while one of them is open.
    shared: Logs,
    /// Under a worker: takes the output instead of `idle`.
    forwarder: Option<Forwarder>,
    /// Takes the output instead of `log` between attempts, and after the end.
    idle: Option<Vec<u8>>,
    /// Bytes since the log was last shortened.
    news: u64,
    /// The process can send an attempt's own output in frames, as `Leftovers` require.
    can_separate: bool,
    /// Bytes since the last attempt, or since the instance became ready.
    idle_bytes: usize,
    /// That count has exceeded `IDLE_BYTES_MAX` at least once.
    is_noisy: bool,
    /// Set while an attempt that writes to `log` has `Leftovers`. The search masks its frames.
    separated: Option<(Mixer, Search)>,
}

impl Copying {
    /// Calls `on_reports` when `take_reports` has some, and `on_close` when every writer has closed
    /// the pipe. The logs of shared attempts go into `dir`.
    pub fn start(
        from: PipeReader,
        (log, dir): (File, PathBuf),
        secrets: Vec<String>,
        on_reports: impl Fn() + Send + 'static,
        on_close: impl FnOnce() + Send + 'static,
    ) -> io::Result<Copying> {
        // A worker can open the pipe for reading too, and must not block the guard that way.
        let _ = ioctl_fionbio(&from, true);
        let (copying, copied) = channel();
        let sink = Sink {
            log,
            is_written: false,
            masker: Masker::new(&secrets).map_err(io::Error::other)?,
            search: Search::default(),
            secrets: [secrets, Vec::new()],
            token: String::new(),
            shared: Logs::new(dir),
            forwarder: None,
            idle: None,
            news: 0,
            can_separate: false,
            idle_bytes: 0,
            is_noisy: false,
            separated: None,
        };
        let output = Output(Arc::new((from, Mutex::new(sink))));
        let shared = output.clone();
        thread::spawn(move || {
            shared.copy(on_reports);
            drop(copying);
            on_close();
        });
        Ok(Copying { copied, output })
    }

    /// Returns when the log has all that was written, followed by `note`.
    pub fn finish(self, note: &str) {
        let _ = self.copied.recv_timeout(LAST_WORDS);
        self.output.drained().push(note.as_bytes());
        self.output.suspend();
        let forwarder = self.output.sink().forwarder.take();
        forwarder.into_iter().for_each(|forwarder| forwarder.finish(LAST_WORDS));
    }
}

impl Output {
    fn copy(&self, on_reports: impl Fn()) {
        let mut pipe = [PollFd::new(&self.0.0, PollFlags::IN)];
        while retry_on_intr(|| poll(&mut pipe, None)).is_ok()
            && pipe[0].revents().contains(PollFlags::IN)
        {
            if self.drained().shared.has_reports() {
                on_reports();
            }
        }
    }

    fn sink(&self) -> MutexGuard<'_, Sink> {
        self.0.1.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The sink, after it has taken all that the pipe holds now.
    fn drained(&self) -> MutexGuard<'_, Sink> {
        let mut sink = self.sink();
        let mut pipe = &self.0.0;
        let mut part = vec![0; ioctl_fionread(pipe).unwrap_or(0) as usize];
        if !part.is_empty()
            && let Ok(length) = pipe.read(&mut part)
        {
            sink.push(&part[..length]);
        }
        sink
    }

    /// From now on, output goes to this process's standard error while no attempt is running.
    pub fn forward_between_attempts(&self) -> io::Result<()> {
        let mut sink = self.sink();
        (sink.forwarder, sink.idle) = (Some(Forwarder::start()?), Some(Vec::new()));
        Ok(())
    }

    /// Adds a line of the guard's own to the output that is forwarded.
    pub fn tell_operator(&self, text: &str) {
        if let Some(forwarder) = &self.drained().forwarder {
            forwarder.push(format!("warning: {text}\n").as_bytes());
        }
    }

    /// As `forward_between_attempts`, for a loader whose start is in the log file.
    pub fn forward_idle_output(&self) {
        // Without a thread, the output goes to the next attempt's log.
        self.drained().forwarder = Forwarder::start().ok();
    }

    /// Completes the log. Nothing is written to its file until `resume`.
    pub fn suspend(&self) {
        self.drained().suspend();
    }

    /// Whether the log file was written to since the last call.
    pub fn take_written(&self) -> bool {
        take(&mut self.sink().is_written)
    }

    /// The device and inode of the pipe.
    pub fn pipe_id(&self) -> Option<(u64, u64)> {
        fstat(&self.0.0).ok().map(|pipe| (pipe.st_dev, pipe.st_ino))
    }

    /// The process is ready, and can send an attempt's own output in frames.
    pub fn allow_separation(&self) {
        let sink = &mut *self.drained();
        (sink.can_separate, sink.idle_bytes) = (true, 0);
    }

    /// Starts the log of an attempt that runs alone in an instance. If there are leftovers, only
    /// frames count as its own output.
    pub fn resume(&self, invocation: &mut Invocation, has_programs: bool) -> Option<Leftovers> {
        let sink = &mut *self.drained();
        sink.suspend();
        sink.masker.remove_token(&sink.token);
        sink.token = sink.take_secrets(invocation);
        if let Some(idle) = sink.idle.take().filter(|idle| !idle.is_empty()) {
            sink.write(b"[bessemer] The instance wrote this between tasks:\n");
            sink.write(utf8::whole(&idle).trim_ascii_end());
            sink.write(b"\n[bessemer] This task starts here.\n");
        }
        let leftovers = sink.leftovers(has_programs);
        sink.separated = leftovers.map(|_| Default::default());
        leftovers
    }

    /// Adds a line of the guard's own.
    pub fn note(&self, text: &str) {
        let (sink, line) = (&mut *self.drained(), format!("[bessemer] {text}\n"));
        match &mut sink.separated {
            Some((mixer, _)) => {
                let text = mixer.add(Source::Guard, &sink.masker.mask(line.as_bytes()));
                sink.append(&text);
            }
            None => sink.push(line.as_bytes()),
        }
    }

    /// Masks a text that is not part of the output.
    pub fn masked(&self, text: &[u8]) -> Vec<u8> {
        self.sink().masker.mask(text)
    }

    /// As `resume`, for a shared attempt.
    pub fn open(&self, invocation: &mut Invocation, has_programs: bool) -> Option<Leftovers> {
        let mut sink = self.sink();
        if sink.forwarder.is_some() && sink.shared.open_count() == 0 {
            // What the pipe holds now was written before this attempt.
            drop(sink);
            sink = self.drained();
            sink.suspend();
        }
        let token = sink.take_secrets(invocation);
        let is_alone = invocation.concurrency <= 1;
        let leftovers = sink.leftovers(has_programs).filter(|_| is_alone);
        sink.shared.open(invocation.assigned.id(), token, is_alone && leftovers.is_none());
        // An unreadable file only leaves the log shorter.
        let startup = sink.take_file().unwrap_or_default();
        let idle = sink.idle.replace(Vec::new()).unwrap_or_default();
        sink.write(&[utf8::whole(&startup), utf8::whole(&idle)].concat());
        leftovers
    }

    /// Adds output that a loader attributes to an attempt. After its end, it is the instance's.
    pub fn push_for(&self, id: &str, bytes: &[u8]) {
        let sink = &mut *self.sink();
        if !sink.shared.push(id, bytes, &sink.masker) {
            sink.push(bytes);
        }
    }

    /// As `push_for`, for the running attempt if it runs alone.
    pub fn push_own(&self, id: &str, bytes: &[u8]) {
        // A child that the attempt has waited for wrote before this.
        let sink = &mut *self.drained();
        if let Some((mixer, search)) = &mut sink.separated {
            let text = mixer.add(Source::Task, &search.push(&sink.masker, bytes));
            sink.append(&text);
        } else if !sink.shared.push(id, bytes, &sink.masker) {
            sink.push(bytes);
        }
    }

    /// As `note`, for one shared attempt.
    pub fn note_for(&self, id: &str, text: &str) {
        self.sink().shared.note(id, text);
    }

    /// Completes the log of a shared attempt. Its token is masked until `forget`.
    pub fn close(&self, id: &str) {
        let sink = &mut *self.drained();
        if sink.shared.open_count() == 1 {
            sink.suspend();
        }
        sink.shared.close(id, &sink.masker);
    }

    pub fn forget(&self, id: &str) {
        let mut sink = self.sink();
        if let Some(token) = sink.shared.forget(id) {
            sink.masker.remove_token(&token);
        }
    }

    /// Moves the logs of shared attempts to their files.
    pub fn spill(&self) {
        self.sink().shared.spill();
    }

    /// What the runner lacks of the logs of shared attempts.
    pub fn take_reports(&self) -> Vec<Said> {
        self.sink().shared.take_reports()
    }
}

impl Sink {
    /// For the attempt that starts now.
    fn leftovers(&mut self, has_programs: bool) -> Option<Leftovers> {
        self.is_noisy |= take(&mut self.idle_bytes) > IDLE_BYTES_MAX && self.can_separate;
        match has_programs {
            true => self.can_separate.then_some(Leftovers::Programs),
            false => self.is_noisy.then_some(Leftovers::Output),
        }
    }

    /// Masks an attempt's secrets and token from now on, and returns the token.
    fn take_secrets(&mut self, invocation: &mut Invocation) -> String {
        if self.secrets[1] != invocation.secrets {
            self.secrets[1] = take(&mut invocation.secrets);
            self.masker.set_values(&self.secrets.concat()).expect("the size of secrets is bounded");
        }
        self.masker.add_token(&invocation.token);
        take(&mut invocation.token)
    }

    /// Empties the log file, and returns its end.
    fn take_file(&mut self) -> io::Result<Vec<u8>> {
        if !take(&mut self.is_written) {
            return Ok(Vec::new());
        }
        let length = self.log.metadata()?.len();
        let mut end = vec![0; length.min(STARTUP_BYTES_MAX) as usize];
        self.log.read_exact_at(&mut end, length.saturating_sub(STARTUP_BYTES_MAX))?;
        self.log.set_len(0).map(|()| end)
    }

    fn suspend(&mut self) {
        let held = self.search.flush(&self.masker);
        self.write(&held);
        if let Some((mut mixer, mut search)) = self.separated.take() {
            let held = mixer.add(Source::Task, &search.finish(&self.masker));
            self.append(&[held, mixer.finish()].concat());
        }
        self.idle.get_or_insert_default();
    }

    fn push(&mut self, bytes: &[u8]) {
        let masked = self.search.push(&self.masker, bytes);
        self.write(&masked);
    }

    fn write(&mut self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        if self.shared.open_count() > 0 {
            return self.shared.broadcast(bytes);
        }
        if let Some((mixer, _)) = &mut self.separated {
            let text = mixer.add(Source::Instance, bytes);
            return self.append(&text);
        }
        let Some(idle) = &mut self.idle else { return self.append(bytes) };
        self.idle_bytes = self.idle_bytes.saturating_add(bytes.len());
        match &self.forwarder {
            Some(forwarder) => forwarder.push(bytes),
            None => idle.extend(bytes.iter().take(IDLE_BYTES_MAX - idle.len())),
        }
    }

    fn append(&mut self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        // On a full disk the log ends; the worker goes on.
        let _ = self.log.write_all(bytes);
        self.is_written = true;
        self.news += bytes.len() as u64;
        if self.news >= disk::LOG_BYTES_KEPT {
            disk::shorten(&self.log);
            self.news = 0;
        }
    }
}
