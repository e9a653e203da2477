//! Gives a task a pipe of its own as standard output and standard error.
//!
//! A program that an earlier task has left running keeps the process's original pipe, so the worker
//! can tell its output from that of this task and of this task's children.
//! Invariant: once a `Capture` is dropped, all that the task wrote is in its log.

use std::fs::File;
use std::io::{self, PipeReader, Read, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex};
use std::thread;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::{ioctl_fionread, retry_on_intr};
use rustix::stdio::{dup2_stderr, dup2_stdout};

use super::attempt::Attempt;
use super::lock;

pub(super) struct Capture(Arc<Pipe>);

struct Pipe {
    reader: PipeReader,
    /// The process's own output, which also gets what is written after the task has ended.
    original: File,
    /// Its lock also orders the reads.
    attempt: Mutex<Option<Arc<Attempt>>>,
}

impl Capture {
    /// Fails if the application has redirected one of the two streams itself.
    pub fn start(attempt: &Arc<Attempt>) -> io::Result<Capture> {
        let (output, errors) = (fstat(io::stdout())?, fstat(io::stderr())?);
        if output.st_ino != errors.st_ino || !FileType::from_raw_mode(output.st_mode).is_fifo() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let (reader, writer) = io::pipe()?;
        let original = File::from(io::stderr().as_fd().try_clone_to_owned()?);
        let pipe = Arc::new(Pipe { reader, original, attempt: Mutex::new(Some(attempt.clone())) });
        let capture = Capture(pipe.clone());
        thread::Builder::new().name("bessemer-output".into()).spawn(move || pipe.copy())?;
        dup2_stdout(&writer)?;
        dup2_stderr(&writer)?;
        Ok(capture)
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        // Both descriptors are open, so this cannot fail.
        let _ = dup2_stdout(&self.0.original).and(dup2_stderr(&self.0.original));
        let mut attempt = lock(&self.0.attempt);
        self.0.drain(attempt.take().as_deref());
    }
}

impl Pipe {
    /// Returns when every writer has closed the pipe.
    fn copy(&self) {
        let mut pipe = [PollFd::new(&self.reader, PollFlags::IN)];
        while retry_on_intr(|| poll(&mut pipe, None)).is_ok()
            && pipe[0].revents().contains(PollFlags::IN)
        {
            self.drain(lock(&self.attempt).as_deref());
        }
    }

    /// Passes on what the pipe holds now.
    fn drain(&self, attempt: Option<&Attempt>) {
        let mut part = vec![0; ioctl_fionread(&self.reader).unwrap_or(0) as usize];
        if (&self.reader).read_exact(&mut part).is_ok() && !attempt.is_some_and(|it| it.log(&part))
        {
            // There is nowhere to report a failure.
            let _ = (&self.original).write_all(&part);
        }
    }
}
