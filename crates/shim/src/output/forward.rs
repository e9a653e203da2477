//! Passes a process's output between tasks on to the standard error that the guard has from its worker.
//!
//! Invariant: a slow or closed standard error never delays the guard. Output is dropped instead.

use std::io::{self, Write};
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};
use std::thread;
use std::time::Duration;

/// Each is at most what the pipe holds, which is usually 64 KiB.
const PENDING_PARTS_MAX: usize = 1024;

pub(super) struct Forwarder {
    parts: SyncSender<Vec<u8>>,
    /// Closes when all parts are written.
    written: Receiver<()>,
}

impl Forwarder {
    pub fn start() -> io::Result<Forwarder> {
        let (parts, pending) = sync_channel::<Vec<u8>>(PENDING_PARTS_MAX);
        let (writing, written) = channel();
        thread::Builder::new().spawn(move || {
            // There is nowhere to report a failure.
            pending.iter().for_each(|part| drop(io::stderr().write_all(&part)));
            drop(writing);
        })?;
        Ok(Forwarder { parts, written })
    }

    pub fn push(&self, bytes: &[u8]) {
        let _ = self.parts.try_send(bytes.to_vec());
    }

    /// Waits up to `time_max` until the pending parts are written.
    pub fn finish(self, time_max: Duration) {
        drop(self.parts);
        let _ = self.written.recv_timeout(time_max);
    }
}
