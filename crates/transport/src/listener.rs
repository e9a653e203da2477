//! Opens the TCP listeners of a node or a runner.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rustix::net::sockopt::set_tcp_keepidle;
use tokio::net::{TcpListener, TcpSocket};

/// Connections that may wait to be accepted. The kernel lowers it to `net.core.somaxconn`. With
/// the library's 128, clients that reconnect together after a failover lose their SYN and wait a
/// second or more.
const BACKLOG: u32 = 65_535;
/// Idle time before TCP keep-alive probes. They keep layer 4 load balancers from dropping a
/// response whose format has no keep-alive, such as a log followed as plain text.
const KEEP_ALIVE_IDLE: Duration = Duration::from_secs(30);

/// Listens on `address`. Must be called inside a tokio runtime.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    // Accepted connections inherit both.
    socket.set_keepalive(true)?;
    set_tcp_keepidle(&socket, KEEP_ALIVE_IDLE)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use rustix::net::sockopt::{socket_keepalive, tcp_keepidle};
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn a_burst_waits_in_the_backlog_and_inherits_keep_alive() {
        let somaxconn = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let burst = somaxconn.trim().parse::<usize>().unwrap().min(400);
        let listener = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let mut clients = Vec::new();
        for _ in 0..burst {
            // Nothing is accepted yet, so a connection beyond the backlog never completes.
            let connecting = TcpStream::connect(listener.local_addr().unwrap());
            let connected = tokio::time::timeout(Duration::from_secs(30), connecting).await;
            clients.push(connected.expect("room in the backlog").unwrap());
        }
        let (accepted, _) = listener.accept().await.unwrap();
        assert!(socket_keepalive(&accepted).unwrap());
        assert_eq!(tcp_keepidle(&accepted).unwrap(), KEEP_ALIVE_IDLE);
    }
}
