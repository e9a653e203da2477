//! Makes the loopback connections that stand in for an application's own.
//!
//! A nonblocking `connect` must stay in progress until the holder has connected, or the application
//! would take a dead server for a live one. So the application's socket first connects to a listener
//! that drops every packet. To complete it, a second socket connects back from the listener's port,
//! which TCP treats as a simultaneous open.

use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddr};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU16, Ordering};

use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{TcpSocket, TcpStream};

use super::seccomp::set_min_ttl;

/// The time to live of the applications' packets. The listener drops them because it requires a
/// higher one. A socket filter would need a privilege on newer kernels.
const TTL: u32 = 64;

pub struct Loopback {
    _listener: Socket,
    address: SocketAddr,
    /// Selects the next source address. With only one, closed connections would use up its ports.
    next: AtomicU16,
}

impl Loopback {
    pub fn new() -> io::Result<Loopback> {
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        set_min_ttl(listener.as_fd(), TTL + 1)?;
        listener.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
        // This follows `bind`, which could otherwise choose the port of another worker.
        listener.set_reuse_port(true)?;
        listener.listen(1)?;
        let address = ip_address(&listener.local_addr()?)?;
        Ok(Loopback { _listener: listener, address, next: AtomicU16::new(0) })
    }

    /// A nonblocking socket whose `connect` is in progress. It is bound to loopback, so no later
    /// call can make it reach another machine.
    pub fn begin(&self) -> io::Result<Socket> {
        let [high, low] = self.next.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None)?;
        socket.set_tcp_nodelay(true)?;
        socket.set_ttl_v4(TTL)?;
        socket.bind(&SocketAddr::from(([127, 83, high, low], 0)).into())?;
        match socket.connect(&self.address.into()) {
            Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => Ok(socket),
            Err(error) => Err(error),
            Ok(()) => Err(io::Error::other("the loopback listener has accepted a connection")),
        }
    }

    /// Completes the `connect` of a socket from `begin`, and returns its other end.
    pub async fn complete(&self, socket: &Socket) -> io::Result<TcpStream> {
        let other = TcpSocket::new_v4()?;
        other.set_reuseport(true)?;
        other.bind(self.address)?;
        other.connect(ip_address(&socket.local_addr()?)?).await
    }

    /// Fails the `connect` of a socket from `begin`.
    pub fn abort(socket: &Socket) {
        // The only error is that the `connect` has failed already.
        let _ = socket.shutdown(Shutdown::Both);
    }
}

fn ip_address(address: &SockAddr) -> io::Result<SocketAddr> {
    address.as_socket().ok_or_else(|| io::Error::other("a TCP socket has no IP address"))
}
