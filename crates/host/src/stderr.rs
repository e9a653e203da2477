//! Keeps a standard error that nobody reads from blocking this process or its children.
//!
//! Descriptor 2 becomes a pipe, which one thread always empties into a bounded buffer. Another
//! thread writes that buffer to the original descriptor, and is the only one that can block.
//! Invariant: output is dropped only while the buffer is full, or at the exit.

use std::fs::File;
use std::io::{self, PipeReader, Read, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{ioctl_fionread, retry_on_intr};
use rustix::stdio::dup2_stderr;

const PENDING_BYTES_MAX: usize = 4 << 20;
/// How long the exit waits for the reader of standard error.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(2);

/// Dropping it writes the rest. It then restores standard error, unless that is blocked.
pub struct Buffered(Arc<Relay>);

struct Relay {
    pipe: PipeReader,
    original: File,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    pending: Vec<u8>,
    dropped_bytes: usize,
    is_writing: bool,
}

/// Call it once, before `abort_on_panic`. Returns `None` for a regular file, which needs no reader.
pub fn buffer() -> io::Result<Option<Buffered>> {
    let original = File::from(io::stderr().as_fd().try_clone_to_owned()?);
    if original.metadata()?.is_file() {
        return Ok(None);
    }
    let (pipe, writer) = io::pipe()?;
    let relay =
        Arc::new(Relay { pipe, original, state: Mutex::default(), changed: Condvar::new() });
    let [reading, writing, panicking] = [(); 3].map(|()| relay.clone());
    thread::Builder::new().name("stderr-read".into()).spawn(move || reading.read())?;
    thread::Builder::new().name("stderr-write".into()).spawn(move || writing.write())?;
    dup2_stderr(writer)?;
    let show = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        show(info);
        panicking.finish();
    }));
    Ok(Some(Buffered(relay)))
}

impl Drop for Buffered {
    fn drop(&mut self) {
        self.0.finish();
    }
}

impl Relay {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns when every writer has closed the pipe.
    fn read(&self) {
        let mut pipe = [PollFd::new(&self.pipe, PollFlags::IN)];
        while retry_on_intr(|| poll(&mut pipe, None)).is_ok()
            && pipe[0].revents().contains(PollFlags::IN)
        {
            drop(self.drained());
        }
    }

    /// The state, after it has taken all that the pipe holds now.
    fn drained(&self) -> MutexGuard<'_, State> {
        let mut state = self.state();
        let mut part = vec![0; ioctl_fionread(&self.pipe).unwrap_or(0) as usize];
        if (&self.pipe).read_exact(&mut part).is_ok() {
            match state.pending.len() < PENDING_BYTES_MAX {
                true => state.pending.append(&mut part),
                false => state.dropped_bytes += part.len(),
            }
            self.changed.notify_all();
        }
        state
    }

    fn write(&self) {
        loop {
            let waited = self.changed.wait_while(self.state(), |state| state.pending.is_empty());
            let mut state = waited.unwrap_or_else(PoisonError::into_inner);
            let next = State { is_writing: true, ..State::default() };
            let State { pending, dropped_bytes, .. } = std::mem::replace(&mut *state, next);
            drop(state);
            if (&self.original).write_all(&pending).is_ok() && dropped_bytes > 0 {
                tracing::warn!(dropped_bytes, "standard error is too slow; output was dropped");
            }
            self.state().is_writing = false;
            self.changed.notify_all();
        }
    }

    /// The process's last lines, such as its error, must not depend on the threads.
    fn finish(&self) {
        let is_busy = |state: &mut State| state.is_writing || !state.pending.is_empty();
        let waited = self.changed.wait_timeout_while(self.drained(), FLUSH_TIME_MAX, is_busy);
        let is_flushed = waited.is_ok_and(|(_, wait)| !wait.timed_out());
        let mut original = [PollFd::new(&self.original, PollFlags::OUT)];
        let time_max = Timespec::try_from(FLUSH_TIME_MAX).unwrap_or_default();
        if is_flushed && poll(&mut original, Some(&time_max)) == Ok(1) {
            // Both descriptors are open, so this cannot fail.
            let _ = dup2_stderr(&self.original);
        }
    }
}
