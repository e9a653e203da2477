//! Receive attempts: what a receive with an attempt id returned, so that a retry gets the same.
//!
//! In `Index`: `i` store, attempt id → row.
//! Invariant: the row's first message is reserved and names the attempt, so these rows never
//! outnumber the messages in flight, and need no timer.

use bessemer_model::{Millis, Position, StoreId};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::bytes_key;
use crate::tables::prefixes::index;

const VERSION: u8 = 1;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AttemptRow {
    /// When the messages were first received.
    pub at: Millis,
    /// In the order of the response. Never empty.
    pub messages: Vec<Received>,
}

/// A reservation as the attempt left it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Received {
    pub position: Position,
    pub generation: u64,
    pub until: Millis,
}

pub(crate) fn key(store: StoreId, attempt: &str) -> Vec<u8> {
    bytes_key(index::RECEIVE_ATTEMPT, store.0, attempt.as_bytes())
}

impl AttemptRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.var(self.at.0);
        writer.list(&self.messages, |writer, received| {
            writer.var(received.position.0);
            writer.var(received.generation);
            writer.var(received.until.0);
        });
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<AttemptRow, DecodeError> {
        let mut reader = Reader::new("receive attempt row", bytes);
        reader.version(VERSION)?;
        let at = Millis(reader.var()?);
        let messages = reader.list(|reader| {
            let position = Position(reader.var()?);
            Ok(Received { position, generation: reader.var()?, until: Millis(reader.var()?) })
        })?;
        reader.end()?;
        Ok(AttemptRow { at, messages })
    }
}
