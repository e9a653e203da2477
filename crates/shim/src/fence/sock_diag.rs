//! Lists and destroys the TCP sockets of a network namespace, as `ss --kill` does.
//!
//! Sources: sock_diag(7), linux/inet_diag.h.

use std::io::{self, ErrorKind};

use rustix::net::netlink;

use crate::netlink::{ACK, DUMP, INET, INET6, Socket, bytes_at, fixed};

const LIST: u16 = 20;
const DESTROY: u16 = 21;
const TCP: u8 = 6;
/// All but `TIME_WAIT`, `CLOSE` and `LISTEN`.
const STATES: u32 = 0xfff & !((1 << 6) | (1 << 7) | (1 << 10));
const CGROUP_ID: u16 = 21;
const RETRANSMIT_TIMER: u8 = 1;
const ID_BYTES: usize = 48;
/// Offsets in `struct inet_diag_msg`.
const ID_AT: usize = 4;
const SEND_QUEUE_AT: usize = 60;
const ATTRIBUTES_AT: usize = 72;

pub(super) struct SockDiag(Socket);

pub(crate) struct Connection {
    family: u8,
    /// Includes the socket's cookie, so it never names a later socket with the same ports.
    id: [u8; ID_BYTES],
    /// A retransmission timeout has passed without an acknowledgment.
    pub is_retransmitting: bool,
}

impl SockDiag {
    /// For the calling thread's network namespace.
    pub fn open() -> io::Result<SockDiag> {
        Socket::open(Some(netlink::SOCK_DIAG)).map(SockDiag)
    }

    /// The connections that were created in this v2 cgroup and have something left to deliver.
    pub fn unacknowledged(&mut self, cgroup_id: u64) -> io::Result<Vec<Connection>> {
        let mut found = Vec::new();
        for family in [INET, INET6] {
            let each = |message: &[u8]| found.extend(parse(message, cgroup_id));
            match self.0.request(LIST, DUMP, &request(family, &[0; ID_BYTES]), each) {
                // The kernel has no diagnostics for this family.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                listed => listed?,
            }
        }
        Ok(found)
    }

    /// Discards its data and resets it. Needs `CAP_NET_ADMIN` and `CONFIG_INET_DIAG_DESTROY`.
    pub fn destroy(&mut self, connection: &Connection) -> io::Result<()> {
        match self.0.request(DESTROY, ACK, &request(connection.family, &connection.id), |_| {}) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            destroyed => destroyed,
        }
    }
}

/// `struct inet_diag_req_v2`.
fn request(family: u8, id: &[u8; ID_BYTES]) -> Vec<u8> {
    [&[family, TCP, 0, 0][..], &STATES.to_ne_bytes()[..], &id[..]].concat()
}

pub(crate) fn parse(message: &[u8], cgroup_id: u64) -> Option<Connection> {
    let [family, _state, timer, retransmits] = bytes_at(message, 0)?;
    let id = bytes_at(message, ID_AT)?;
    let queued = u32::from_ne_bytes(bytes_at(message, SEND_QUEUE_AT)?);
    let owner = u64::from_ne_bytes(fixed(message.get(ATTRIBUTES_AT..)?, CGROUP_ID)?);
    let is_retransmitting = timer == RETRANSMIT_TIMER && retransmits > 0;
    (owner == cgroup_id && queued > 0).then_some(Connection { family, id, is_retransmitting })
}
