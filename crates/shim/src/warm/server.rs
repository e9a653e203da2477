//! The connections of the Runtime API.
//!
//! Invariant: the guard's thread never waits for one, so a client cannot keep it from enforcing its
//! deadlines.

use std::collections::VecDeque;
use std::io::{self, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{SendFlags, send};

use super::http::{Call, Request, Response};
use super::peer::{Peer, Peers};
use super::protocol::Warm;
use crate::relay::accept;

/// With more unanswered requests, a connection is not read. A result and `next` may come together.
const PIPELINED_MAX: usize = 2;

/// A request that waits for its response.
pub(crate) struct Exchange {
    pub request: Request,
    pub connection: Arc<TcpStream>,
    pub peer: Peer,
    /// Dropped when the response is written.
    _pending: SyncSender<()>,
}

impl Exchange {
    /// What does not fit the socket's buffer is written by another thread.
    pub fn respond(self, response: Response) {
        let (bytes, flags) = (response.into_bytes(), SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        let sent = send(&*self.connection, &bytes, flags).unwrap_or(0);
        if sent < bytes.len() {
            // If the client has disconnected, or there is no thread, the attempt fails by itself.
            let _ = thread::Builder::new().spawn(move || self.write_rest(&bytes[sent..]));
        }
    }

    fn write_rest(self, bytes: &[u8]) -> io::Result<()> {
        (&*self.connection).write_all(bytes)
    }

    /// Whether the client has closed the connection.
    pub fn is_abandoned(&self) -> bool {
        let mut closed = [PollFd::new(&*self.connection, PollFlags::RDHUP)];
        poll(&mut closed, Some(&Timespec::default())) == Ok(1)
    }
}

/// Passes each request of an admitted peer to `handle`, until this process exits.
pub(super) fn serve(
    listener: TcpListener,
    peers: Peers,
    settings: &Warm,
    handle: impl Fn(Exchange) + Clone + Send + 'static,
) -> io::Result<()> {
    let Warm { concurrency, is_command, .. } = *settings;
    let answer_bytes_max = settings.answer_bytes_max();
    let each = move |mut connection: TcpStream| {
        if let Some(peer) = peers.admit(&connection) {
            connection.set_nodelay(true)?;
            let (connection, mut first) = (Arc::new(connection), [0]);
            // The kinds of frames are in lower case, and the methods of HTTP in upper case.
            if connection.peek(&mut first)? == 0 || !(is_command || first[0].is_ascii_lowercase()) {
                return converse(&connection, peer, answer_bytes_max, &handle);
            }
            // The guard reads a stream itself.
            let request = Request { call: Call::Stream, body: Vec::new(), bytes: 0, closes: true };
            handle(Exchange { request, connection, peer, _pending: sync_channel(0).0 });
            return Ok(());
        }
        let why = "Only the processes of this instance may use its Runtime API";
        connection.write_all(&Response::error("403 Forbidden", "AccessDenied", why).into_bytes())
    };
    thread::Builder::new().spawn(move || accept(&listener, concurrency, each)).map(drop)
}

fn converse(
    connection: &Arc<TcpStream>,
    peer: Peer,
    body_bytes_max: usize,
    handle: &impl Fn(Exchange),
) -> io::Result<()> {
    let (mut reader, mut writer) = (BufReader::new(&**connection), &**connection);
    let mut unanswered = VecDeque::new();
    loop {
        let request = Request::read(&mut reader, &mut writer, body_bytes_max);
        let closes = request.as_ref().map_or(true, |it| it.closes);
        if let Ok(request) = request {
            let (_pending, answered) = sync_channel(0);
            unanswered.push_back(answered);
            handle(Exchange { request, connection: connection.clone(), peer, _pending });
        }
        // The connection counts towards the listener's limit until its responses are written.
        let excess = unanswered.len().saturating_sub(if closes { 0 } else { PIPELINED_MAX });
        unanswered.drain(..excess).for_each(|answered| answered.recv().unwrap_or_default());
        if closes {
            return Ok(());
        }
    }
}
