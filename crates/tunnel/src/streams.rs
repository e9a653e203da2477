//! The open streams of one end of a tunnel, and the checks of the frames that arrive for them.
//!
//! Invariant: `Streams::receive` never waits, so neither end can block the other.

use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddrV4;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bessemer_wire_core::v1::{RunnerStart, TunnelOpen, TunnelStatus};
use tokio::sync::{mpsc, watch};

use crate::{DATA_BYTES_MAX, Frame, Kind, Reset, WINDOW_BYTES};

/// Written data is credited once it amounts to this, or when the stream's data has ended.
pub(crate) const CREDIT_BYTES_MIN: usize = WINDOW_BYTES / 4;

/// The other end has broken the protocol, so the tunnel must end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Violation(pub &'static str);

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "The tunnel has received a malformed frame: {}", self.0)
    }
}

/// Why a stream has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    Reset(Reset),
    TunnelEnded,
}

/// A valid frame that the caller must act on.
#[derive(PartialEq, Debug)]
pub enum Received {
    Worker(RunnerStart),
    Status(TunnelStatus),
    Closed(String),
    /// A request for the stream with this number, which is not in use.
    Open(u64, SocketAddrV4),
}

/// What has arrived for a stream.
#[derive(Default)]
pub(crate) struct Inbox {
    pub data: Vec<u8>,
    /// Bytes that have arrived and were not credited yet. At most `WINDOW_BYTES`.
    pub owed: usize,
    /// Bytes that were sent and were not credited yet. At most `WINDOW_BYTES`.
    pub in_flight: usize,
    /// This end has sent its `Finish`.
    pub has_sent_all: bool,
    pub is_opened: bool,
    pub is_finished: bool,
    pub failure: Option<Failure>,
}

/// One end of a tunnel.
pub struct Streams {
    outgoing: mpsc::Sender<Frame>,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    inboxes: HashMap<u64, watch::Sender<Inbox>>,
    last_number: u64,
    has_ended: bool,
}

/// An open stream. It must end with `carry` or `reset`, which tell the other end.
pub struct Stream {
    streams: Arc<Streams>,
    number: u64,
    pub(crate) inbox: watch::Sender<Inbox>,
}

impl Streams {
    pub fn new(outgoing: mpsc::Sender<Frame>) -> Arc<Streams> {
        Arc::new(Streams { outgoing, table: Mutex::default() })
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of open streams.
    pub fn count(&self) -> usize {
        self.table().inboxes.len()
    }

    /// Whether a stream has data that the other end cannot write yet, because its receiver is slow.
    /// It is also briefly true for any stream that sends much data or has just finished.
    pub fn is_delivering(&self) -> bool {
        self.table().inboxes.values().any(|inbox| {
            let Inbox { in_flight, has_sent_all, .. } = *inbox.borrow();
            in_flight >= CREDIT_BYTES_MIN || (has_sent_all && in_flight > 0)
        })
    }

    /// Waits until the transport takes the frame. If that has ended, its owner calls `end`.
    pub async fn send(&self, frame: Frame) {
        let _ = self.outgoing.send(frame).await;
    }

    /// Fails all streams, and those that are opened later.
    pub fn end(&self) {
        let mut table = self.table();
        table.has_ended = true;
        for inbox in table.inboxes.values() {
            inbox.send_modify(|inbox| inbox.failure = Some(Failure::TunnelEnded));
        }
    }

    /// Asks the holder for a connection, and waits for its outcome. Not cancel-safe.
    pub async fn open(self: &Arc<Self>, to: SocketAddrV4) -> Result<Stream, Failure> {
        let number = {
            let mut table = self.table();
            table.last_number += 1;
            table.last_number
        };
        let stream = self.add(number);
        let (address, port) = (to.ip().to_bits(), to.port().into());
        stream.send(Kind::Open(TunnelOpen { address, port })).await;
        stream.wait_for(|inbox| inbox.is_opened || inbox.failure.is_some()).await;
        let failure = {
            let inbox = stream.inbox.borrow();
            inbox.failure.filter(|failure| !inbox.is_opened || *failure == Failure::TunnelEnded)
        };
        failure.map_or(Ok(stream), Err)
    }

    /// Adds a stream whose number is not in use.
    pub(crate) fn add(self: &Arc<Self>, number: u64) -> Stream {
        let mut table = self.table();
        let failure = table.has_ended.then_some(Failure::TunnelEnded);
        let inbox = watch::Sender::new(Inbox { failure, ..Inbox::default() });
        let previous = table.inboxes.insert(number, inbox.clone());
        assert!(previous.is_none(), "stream {number} is open already");
        Stream { streams: self.clone(), number, inbox }
    }

    /// Delivers a frame to its stream, or returns it if it concerns the tunnel.
    pub fn receive(&self, Frame { stream, kind }: Frame) -> Result<Option<Received>, Violation> {
        let table = self.table();
        match (stream, kind.ok_or(Violation("it has no known kind"))?) {
            (0, Kind::Worker(worker)) => Ok(Some(Received::Worker(worker))),
            (0, Kind::Status(status)) => Ok(Some(Received::Status(status))),
            (0, Kind::Closed(why)) => Ok(Some(Received::Closed(why))),
            (0, _) | (_, Kind::Worker(_) | Kind::Status(_) | Kind::Closed(_)) => {
                Err(Violation("its kind does not fit its stream number"))
            }
            (_, Kind::Open(_)) if table.inboxes.contains_key(&stream) => {
                Err(Violation("it opens a stream that is open"))
            }
            (_, Kind::Open(TunnelOpen { address, port })) => {
                let port = u16::try_from(port).map_err(|_| Violation("its port is too large"))?;
                Ok(Some(Received::Open(stream, SocketAddrV4::new(address.into(), port))))
            }
            (_, kind) => {
                let mut result = Ok(None);
                // Frames that cross a reset have no stream any more.
                if let Some(inbox) = table.inboxes.get(&stream) {
                    inbox.send_modify(|inbox| result = inbox.take(kind).map(|()| None));
                }
                result
            }
        }
    }
}

impl Inbox {
    fn take(&mut self, kind: Kind) -> Result<(), Violation> {
        match kind {
            Kind::Data(_) if self.is_finished => return Err(Violation("its data follows the end")),
            Kind::Data(data) => {
                if !(1..=DATA_BYTES_MAX.min(WINDOW_BYTES - self.owed)).contains(&data.len()) {
                    return Err(Violation("its data is empty or exceeds the window"));
                }
                self.owed += data.len();
                self.data.extend_from_slice(&data);
            }
            Kind::Credit(bytes) => {
                let left = self.in_flight.checked_sub(bytes as usize);
                self.in_flight = left.ok_or(Violation("it credits data that was not sent"))?;
            }
            Kind::Opened(_) => self.is_opened = true,
            Kind::Finish(_) => self.is_finished = true,
            Kind::Reset(why) => {
                self.failure
                    .get_or_insert(Failure::Reset(Reset::try_from(why).unwrap_or_default()));
            }
            Kind::Worker(_) | Kind::Status(_) | Kind::Closed(_) | Kind::Open(_) => {
                unreachable!("`receive` returns these")
            }
        }
        Ok(())
    }
}

impl Stream {
    pub(crate) async fn send(&self, kind: Kind) {
        self.streams.send(Frame { stream: self.number, kind: Some(kind) }).await;
    }

    pub(crate) async fn wait_for(&self, holds: impl FnMut(&Inbox) -> bool) {
        // `self` has the sender, so the wait cannot fail.
        let _ = self.inbox.subscribe().wait_for(holds).await.map(drop);
    }

    /// Ends the stream in both directions.
    pub async fn reset(self, why: Reset) {
        if self.inbox.borrow().failure.is_none() {
            self.send(Kind::Reset(why.into())).await;
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.streams.table().inboxes.remove(&self.number);
    }
}
