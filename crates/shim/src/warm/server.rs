//! The connections of the Runtime API.
//!
//! Invariant: only their own threads read and write them, so a client cannot keep the guard from
//! enforcing its deadlines.

use std::io::{self, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::http::{Request, Response};
use super::peer::Peers;
use crate::relay::accept;

/// A request that waits for its response.
pub(crate) struct Exchange {
    pub request: Request,
    connection: Arc<TcpStream>,
    response: SyncSender<Response>,
}

impl Exchange {
    pub fn respond(self, response: Response) {
        // The client may have disconnected.
        let _ = self.response.send(response);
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
    body_bytes_max: usize,
    handle: impl Fn(Exchange) + Clone + Send + 'static,
) -> io::Result<()> {
    let each = move |mut connection: TcpStream| {
        if peers.admit(&connection) {
            return converse(&Arc::new(connection), body_bytes_max, &handle);
        }
        let why = "Only the processes of this instance may use its Runtime API";
        connection.write_all(&Response::error("403 Forbidden", "AccessDenied", why).into_bytes())
    };
    thread::Builder::new().spawn(move || accept(&listener, each)).map(drop)
}

fn converse(
    connection: &Arc<TcpStream>,
    body_bytes_max: usize,
    handle: &impl Fn(Exchange),
) -> io::Result<()> {
    connection.set_nodelay(true)?;
    let (mut reader, mut writer) = (BufReader::new(&**connection), &**connection);
    loop {
        let request = Request::read(&mut reader, &mut writer, body_bytes_max)?;
        let (closes, (response, responded)) = (request.closes, sync_channel(1));
        handle(Exchange { request, connection: connection.clone(), response });
        writer.write_all(&responded.recv().map_err(io::Error::other)?.into_bytes())?;
        if closes {
            return Ok(());
        }
    }
}
