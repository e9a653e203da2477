//! Properties that hold for anything sent to the peer port. Each function panics on a violation.

use std::io::{Cursor, ErrorKind};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bessemer_seam::net::{Channel, MESSAGE_BYTES_MAX, NetReceiver};
use tokio::io::{AsyncReadExt, join};

use super::{LENGTH_BYTES, TcpReceiver};
use crate::greeting::{NONCE_BYTES, PeerKeys, grant_channel, introduce, meet, request_channel};

/// The receiver reserves the length that an authenticated peer announces. A valid length above
/// this would exceed the memory limit of a fuzz target.
const ANNOUNCED_BYTES_MAX: usize = 512 << 10;

/// Input: one direction of a connection. Returns 0 for a well-formed handshake, and 1 for frames.
pub fn stream(bytes: &[u8]) -> Option<u8> {
    let read = [handshake(bytes), frames(bytes)];
    (0..).zip(read).find_map(|(kind, read)| read.then_some(kind))
}

/// Without the token, neither side is accepted, and a client receives at most a nonce.
fn handshake(bytes: &[u8]) -> bool {
    let keys = PeerKeys::of(["token"]);
    assert!(ready(introduce(&mut join(bytes, Vec::<u8>::new()), Channel::Append, &keys)).is_err());
    let (mut granted, mut requested) = (Vec::<u8>::new(), Vec::<u8>::new());
    let channel = ready(grant_channel(&mut join(bytes, &mut granted)));
    if let Ok(channel) = channel {
        let mut server = join(granted.as_slice(), &mut requested);
        assert!(ready(request_channel(&mut server, channel)).is_ok());
    }
    assert!(bytes.starts_with(&requested), "a channel request has one encoding");
    let mut sent = Vec::<u8>::new();
    let met = ready(meet(&mut join(bytes, &mut sent), &keys));
    assert!(met.is_err() && sent.len() <= NONCE_BYTES);
    met.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
}

/// Wherever a read ends, the receiver yields the complete frames, and then the reason for the end.
fn frames(bytes: &[u8]) -> bool {
    let (mut messages, mut rest) = (Vec::new(), bytes);
    let end = loop {
        let Some((length, after)) = rest.split_first_chunk::<LENGTH_BYTES>() else {
            break if rest.is_empty() { Ok(None) } else { Err(ErrorKind::UnexpectedEof) };
        };
        let length = u32::from_be_bytes(*length) as usize;
        match after.split_at_checked(length) {
            _ if length > MESSAGE_BYTES_MAX => break Err(ErrorKind::InvalidData),
            Some((message, after)) => {
                messages.push(message);
                rest = after;
            }
            None if length > ANNOUNCED_BYTES_MAX => return false,
            None => break Err(ErrorKind::UnexpectedEof),
        }
    };
    for at in [0, bytes.len() / 3, bytes.len() / 2, bytes.len().saturating_sub(1)] {
        let reads = Cursor::new(bytes[..at].to_vec()).chain(Cursor::new(bytes[at..].to_vec()));
        let mut receiver = TcpReceiver::new(reads);
        let mut next = || ready(receiver.receive()).map_err(|error| error.kind());
        for message in &messages {
            assert_eq!(next(), Ok(Some(message.to_vec())));
        }
        assert_eq!(next(), end);
    }
    rest.is_empty() && !messages.is_empty()
}

fn ready<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("a stream in memory never waits"),
    }
}

#[cfg(test)]
mod tests {
    use bessemer_corpus::{Heap, check};

    #[global_allocator]
    static HEAP: Heap = Heap;

    #[test]
    fn a_handshake_needs_the_token_and_frames_do_not_depend_on_reads() {
        check("peer_stream", 0..=1, 2000, super::stream);
    }
}
