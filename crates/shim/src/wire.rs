//! A buffered socket that never blocks, so that its peer cannot delay the guard's deadlines.
//!
//! Messages that are queued between two polls leave in one write.

use std::os::fd::AsFd;

use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvFlags, SendFlags, recv, send};

/// A read has at least this much room.
const READ_BYTES: usize = 32 << 10;
/// An empty buffer shrinks to this. Faulting its pages in again costs more than a message's copies.
const BUFFER_BYTES: usize = 1 << 20;
/// Of one `receive`, roughly.
const RECEIVED_BYTES_MAX: usize = 2 << 20;

pub(crate) struct Wire<S> {
    pub socket: S,
    pub input: Vec<u8>,
    pub output: Vec<u8>,
    /// Nothing more will be received.
    pub is_closed: bool,
}

impl<S: AsFd> Wire<S> {
    pub fn new(socket: S) -> Wire<S> {
        Wire { socket, input: Vec::new(), output: Vec::new(), is_closed: false }
    }

    /// What to wait for; `None` once it is closed.
    pub fn interest(&self) -> Option<PollFd<'_>> {
        let writable = if self.output.is_empty() { PollFlags::empty() } else { PollFlags::OUT };
        (!self.is_closed).then(|| PollFd::new(&self.socket, PollFlags::IN | writable))
    }

    /// Appends what has arrived to `input`.
    pub fn receive(&mut self) {
        if self.input.is_empty() {
            self.input.shrink_to(BUFFER_BYTES);
        }
        let length_max = self.input.len() + RECEIVED_BYTES_MAX;
        while !self.is_closed && self.input.len() < length_max {
            self.input.reserve(READ_BYTES);
            match recv(&self.socket, spare_capacity(&mut self.input), RecvFlags::DONTWAIT) {
                Err(Errno::AGAIN | Errno::INTR) => return,
                Ok((0, _)) | Err(_) => self.is_closed = true,
                Ok(_) if self.input.len() < self.input.capacity() => return,
                Ok(_) => {}
            }
        }
    }

    /// Sends as much of `output` as the socket takes.
    pub fn flush(&mut self) {
        if self.output.is_empty() {
            return;
        }
        match send(&self.socket, &self.output, SendFlags::DONTWAIT | SendFlags::NOSIGNAL) {
            Ok(sent) if sent < self.output.len() => drop(self.output.drain(..sent)),
            Err(Errno::AGAIN | Errno::INTR) => {}
            // `receive` notices a peer that is gone.
            Ok(_) | Err(_) => {
                self.output.clear();
                self.output.shrink_to(BUFFER_BYTES);
            }
        }
    }

    /// Blocks until all is sent. Input is discarded, because the peer may be blocked on a write.
    pub fn finish(&mut self) {
        self.flush();
        while !self.output.is_empty()
            && let Some(interest) = self.interest()
            && retry_on_intr(|| poll(&mut [interest.clone()], None)).is_ok()
        {
            self.receive();
            self.input.clear();
            self.flush();
        }
    }
}
