//! The guard's event loop. It reads the runner's and the loader's sockets itself, so an attempt
//! passes through no other thread. Helper threads send their events through a channel.
//!
//! Invariant: what a process wrote to a socket is handled before the news of its exit.

use std::collections::VecDeque;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::io::{read, write};

use super::Guard;
use crate::framing::{decode, encode, encode_line};
use crate::protocol::{Order, Said};
use crate::warm::http::Request;
use crate::warm::server::Exchange;

pub(super) enum Event {
    Ordered(Order),
    /// A runner is gone.
    Left,
    /// Another one has found this guard.
    Found(UnixStream),
    Said(Said),
    /// The worker's files take too much.
    Full {
        bytes_max: u64,
    },
    /// A request of the Runtime API.
    Called(Exchange),
    /// A frame of the loader's stream.
    Framed(Request),
    /// No process can write to the log any more.
    OutputClosed,
    /// Init is gone, and all with it.
    Gone,
}

/// The sending side, for helper threads.
#[derive(Clone)]
pub(super) struct Events {
    sender: Sender<Event>,
    signal: Arc<OwnedFd>,
}

pub(super) struct Inbox {
    receiver: Receiver<Event>,
    /// The rest of the last batch.
    pending: VecDeque<Event>,
}

impl Events {
    pub fn open() -> io::Result<(Events, Inbox)> {
        let (sender, receiver) = channel();
        let signal = Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        Ok((Events { sender, signal }, Inbox { receiver, pending: VecDeque::new() }))
    }

    pub fn send(&self, event: Event) {
        if self.sender.send(event).is_ok() {
            self.wake();
        }
    }

    pub fn wake(&self) {
        // It fails only if the guard is due to wake anyway.
        let _ = write(&self.signal, &1_u64.to_ne_bytes());
    }
}

impl Guard {
    /// `None` after `timeout`, or earlier.
    pub(super) fn next_event(&mut self, timeout: Duration) -> Option<Event> {
        if self.inbox.pending.is_empty() {
            self.flush();
            self.receive(timeout);
        }
        self.inbox.pending.pop_front()
    }

    /// Queues a message for the runner.
    pub(super) fn report(&mut self, said: Said) {
        match self.is_adopted {
            true => encode_line(&mut self.runner.output, &said),
            false => encode(&mut self.runner.output, said),
        }
    }

    pub(super) fn flush(&mut self) {
        if let Some(instance) = &mut self.instance {
            instance.stream.iter_mut().for_each(|stream| stream.wire.flush());
            instance.shared.take_reports().into_iter().for_each(|said| self.report(said));
        }
        self.runner.flush();
    }

    fn receive(&mut self, timeout: Duration) {
        let stream = self.instance.as_mut().and_then(|instance| instance.stream.as_mut());
        let interests = [
            Some(PollFd::new(&self.events.signal, PollFlags::IN)),
            self.runner.interest(),
            stream.as_ref().and_then(|stream| stream.wire.interest()),
        ];
        let unused = || PollFd::new(&self.events.signal, PollFlags::empty());
        let mut interests = interests.map(|interest| interest.unwrap_or_else(unused));
        // After an interruption, the caller checks its deadlines and returns here.
        let _ = poll(&mut interests, Some(&Timespec::try_from(timeout).unwrap_or_default()));
        let [is_woken, has_orders, has_frames] = interests.map(|it| !it.revents().is_empty());
        let mut sent = Vec::new();
        if is_woken && read(&self.events.signal, &mut [0; 8]).is_ok() {
            sent.extend(self.inbox.receiver.try_iter());
        }
        if let Some(stream) = stream.filter(|_| has_frames || is_woken) {
            self.inbox.pending.extend(stream.receive().into_iter().map(Event::Framed));
        }
        if has_orders {
            self.receive_orders();
        }
        self.inbox.pending.extend(sent);
    }

    fn receive_orders(&mut self) {
        let (runner, pending) = (&mut self.runner, &mut self.inbox.pending);
        runner.receive();
        let mut whole = 0;
        while let Some(decoded) = decode(&runner.input[whole..]).transpose() {
            let Ok((order, bytes)) = decoded else {
                runner.is_closed = true;
                break;
            };
            pending.push_back(Event::Ordered(order));
            whole += bytes;
        }
        runner.input.drain(..whole);
        if runner.is_closed {
            pending.push_back(Event::Left);
        }
    }
}
