//! The holder's end of a tunnel, which connects from the egress address.
//!
//! Invariant: a connection exists only while the newest `Policy` allows its destination.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use bessemer_model::egress::{EgressRules, Ipv4Net, Protocol, Route};
use bessemer_wire_core::v1::{RunnerStart, TunnelSignal};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::{Frame, Kind, Received, Reset, Stream, Streams, Violation};

const CONNECT_TIME_MAX: Duration = Duration::from_secs(30);

/// Where a holder may connect to for a project.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Policy {
    pub rules: EgressRules,
    /// The node's `egress_private_networks`.
    pub private: Vec<Ipv4Net>,
    /// The cluster's machines and task networks, which no rule opens.
    pub cluster: Arc<[Ipv4Net]>,
}

impl Policy {
    pub fn allows(&self, to: SocketAddrV4) -> bool {
        self.rules.route(to) == Route::Outside
            && self.rules.allows(&self.private, *to.ip(), Protocol::Tcp, to.port())
            && !self.cluster.iter().any(|network| network.contains(to.ip()))
    }
}

/// The connections of one tunnel. Dropping it resets them all.
pub struct Holder {
    streams: Arc<Streams>,
    /// The local address that connections are bound to. `None` behind a NAT gateway.
    source: Option<Ipv4Addr>,
    connections: JoinSet<()>,
}

impl Holder {
    pub fn new(outgoing: mpsc::Sender<Frame>, source: Option<Ipv4Addr>) -> Holder {
        Holder { streams: Streams::new(outgoing), source, connections: JoinSet::new() }
    }

    /// Serves the worker's frames until they end. `heartbeats` gets the newest heartbeat. `admit`
    /// returns a permit that is kept while a connection is open, or `None` at a limit.
    pub async fn serve<Permit: Send + 'static>(
        &mut self,
        incoming: &mut mpsc::Receiver<Frame>,
        heartbeats: &watch::Sender<RunnerStart>,
        policy: &watch::Receiver<Policy>,
        admit: impl Fn() -> Option<Permit>,
    ) -> Result<(), Violation> {
        while let Some(frame) = incoming.recv().await {
            while self.connections.try_join_next().is_some() {}
            match self.streams.receive(frame)? {
                None => {}
                Some(Received::Worker(worker)) => drop(heartbeats.send_replace(worker)),
                Some(Received::Status(_) | Received::Closed(_)) => {
                    return Err(Violation("only a node sends its kind"));
                }
                Some(Received::Open(number, to)) => {
                    let (stream, is_allowed) =
                        (self.streams.add(number), policy.borrow().allows(to));
                    match admit() {
                        _ if !is_allowed => stream.reset(Reset::Denied).await,
                        None => stream.reset(Reset::OverLimit).await,
                        Some(permit) => self.start(stream, to, policy.clone(), permit),
                    }
                }
            }
        }
        Ok(())
    }

    fn start(
        &mut self,
        stream: Stream,
        to: SocketAddrV4,
        mut policy: watch::Receiver<Policy>,
        permit: impl Send + 'static,
    ) {
        let source = self.source;
        self.connections.spawn(async move {
            let denied = async { drop(policy.wait_for(|policy| !policy.allows(to)).await) };
            let result = tokio::select! {
                biased;
                () = denied => Err(Reset::Denied),
                result = connect_and_copy(&stream, source, to) => result,
            };
            if let Err(why) = result {
                stream.reset(why).await;
            }
            drop(permit);
        });
    }
}

pub(crate) async fn connect_and_copy(
    stream: &Stream,
    source: Option<Ipv4Addr>,
    to: SocketAddrV4,
) -> Result<(), Reset> {
    let connected = timeout(CONNECT_TIME_MAX, connect(source, to)).await;
    let mut socket =
        connected.map_err(|_| Reset::TimedOut)?.map_err(|error| match error.kind() {
            ErrorKind::ConnectionRefused => Reset::Refused,
            ErrorKind::TimedOut => Reset::TimedOut,
            ErrorKind::AddrInUse => Reset::OverLimit,
            _ => Reset::Unreachable,
        })?;
    stream.send(Kind::Opened(TunnelSignal {})).await;
    stream.copy(&mut socket).await.map_err(|_| Reset::Unspecified)
}

async fn connect(source: Option<Ipv4Addr>, to: SocketAddrV4) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    if let Some(source) = source {
        socket.bind((source, 0).into())?;
    }
    socket.connect(to.into()).await
}
