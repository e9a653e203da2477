//! Properties that hold for any frames. The function panics on a violation.

use std::collections::BTreeMap;

use bessemer_wire_core::Message;
use tokio::sync::mpsc;

use crate::{Frame, Received, Streams, WINDOW_BYTES};

/// A node's limits do this outside of the test.
const STREAMS_MAX: usize = 64;

/// The input is a sequence of length-delimited frames. Returns 0 if all of them are valid.
pub fn frames(mut bytes: &[u8]) -> Option<u8> {
    let (streams, mut open) = (Streams::new(mpsc::channel(1).0), BTreeMap::new());
    while !bytes.is_empty() {
        let frame = Frame::decode_length_delimited(&mut bytes).ok()?;
        assert_eq!(Frame::decode(&frame.encode_to_vec()[..]).as_ref(), Ok(&frame));
        if let Some(Received::Open(number, _)) = streams.receive(frame).ok()?
            && open.len() < STREAMS_MAX
        {
            assert_ne!(number, 0, "that number is the tunnel's own");
            let stream = streams.add(number);
            stream.inbox.send_modify(|inbox| inbox.in_flight = WINDOW_BYTES / 2);
            open.insert(number, stream);
        }
        for inbox in open.values().map(|stream| stream.inbox.borrow()) {
            assert!(inbox.data.len() == inbox.owed && inbox.owed <= WINDOW_BYTES);
            assert!(inbox.in_flight <= WINDOW_BYTES / 2);
        }
        assert_eq!(streams.count(), open.len());
    }
    Some(0)
}
