//! A worker's egress tunnel, which carries many TCP connections as streams of frames.
//!
//! `proto/bessemer/v1/tunnel.proto` defines the frames. This crate does not know how they travel, or
//! who may send them. `streams.rs` checks and delivers them, `pump.rs` copies between a stream and a
//! socket, and `holder.rs` makes the connections that a worker asks for.
//!
//! Invariants: a stream buffers at most `WINDOW_BYTES`, so a stalled one delays no other. A socket
//! is closed in order only after both sides have finished, and is otherwise reset, so an application
//! never takes a truncated response for a complete one.

#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod holder;
mod pump;
mod streams;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use bessemer_wire_core::v1::tunnel_frame::Kind;
pub use bessemer_wire_core::v1::{TunnelFrame as Frame, TunnelReset as Reset};
pub use holder::{Holder, Policy};
pub use streams::{Failure, Received, Stream, Streams, Violation};
use tokio::sync::mpsc;

/// What each side of a stream may send before it needs a credit.
pub const WINDOW_BYTES: usize = 256 << 10;
/// The most data in one frame.
pub const DATA_BYTES_MAX: usize = 64 << 10;
/// The size of the largest encoded frame.
pub const FRAME_BYTES_MAX: usize = DATA_BYTES_MAX + 64;
/// A worker sends a heartbeat this often, and the holder responds to each.
pub const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);
/// Each side ends a tunnel that has had no heartbeat for this long. That is less than a lease, so
/// the connections of a partitioned worker are reset before its tasks run again.
pub const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Frames that wait in each direction of a link.
const LINK_FRAMES_MAX: usize = 16;

/// One end of a tunnel's transport.
pub struct Link {
    pub outgoing: mpsc::Sender<Frame>,
    pub incoming: mpsc::Receiver<Frame>,
}

impl Link {
    /// Returns two ends, each of which receives what the other sends.
    pub fn pair() -> (Link, Link) {
        let (one, other) = (mpsc::channel(LINK_FRAMES_MAX), mpsc::channel(LINK_FRAMES_MAX));
        (Link { outgoing: one.0, incoming: other.1 }, Link { outgoing: other.0, incoming: one.1 })
    }
}

/// A frame that concerns the whole tunnel.
pub fn control(kind: Kind) -> Frame {
    Frame { stream: 0, kind: Some(kind) }
}
