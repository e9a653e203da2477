//! When tokens were created and used, and the recent consumers of queues. From cluster version 3.
//!
//! After the prefix of a project's statistics, with which they are swept: 7, token id →
//! `TokenTimes` · 8, queue name → `ConsumersRow`. `&` operator token id → `TokenTimes`.

use bessemer_model::activity::Consumer;
use bessemer_model::{Millis, QueueName, TokenId};

use crate::codec::activity::{put_consumer, take_consumer};
use crate::codec::bytes::{Reader, Writer};
use crate::codec::options::{put_time, take_time};
use crate::fault::DecodeError;
use crate::tables::prefixes::row;
use crate::tables::stats;

const VERSION: u8 = 1;
const TOKEN: u8 = 7;
const CONSUMERS: u8 = 8;

/// `project` is `None` for an operator token.
pub(crate) fn token_key(project: Option<u64>, id: &TokenId) -> Vec<u8> {
    let id = id.as_str().as_bytes();
    match project {
        Some(number) => [&stats::prefix(number)[..], &[TOKEN], id].concat(),
        None => [row::OPERATOR_TOKEN_TIMES.bytes(), id].concat(),
    }
}

pub(crate) fn consumers_key(project: u64, queue: &QueueName) -> Vec<u8> {
    [&stats::prefix(project)[..], &[CONSUMERS], queue.as_str().as_bytes()].concat()
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct TokenTimes {
    /// `None` for a token from before cluster version 3.
    pub created_at: Option<Millis>,
    pub used_at: Option<Millis>,
}

impl TokenTimes {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        put_time(&mut writer, self.created_at);
        put_time(&mut writer, self.used_at);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<TokenTimes, DecodeError> {
        let mut reader = Reader::new("token times", bytes);
        reader.version(VERSION)?;
        let (created_at, used_at) = (take_time(&mut reader)?, take_time(&mut reader)?);
        reader.end()?;
        Ok(TokenTimes { created_at, used_at })
    }
}

/// A consumer and its last reported poll.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenConsumer {
    pub consumer: Consumer,
    pub at: Millis,
}

/// 1..=`CONSUMERS_MAX` distinct consumers, newest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ConsumersRow(pub Vec<SeenConsumer>);

impl ConsumersRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.list(&self.0, |writer, seen| {
            put_consumer(writer, &seen.consumer);
            writer.var(seen.at.0);
        });
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<ConsumersRow, DecodeError> {
        let mut reader = Reader::new("consumers row", bytes);
        reader.version(VERSION)?;
        let seen = reader.list(|reader| {
            Ok(SeenConsumer { consumer: take_consumer(reader)?, at: Millis(reader.var()?) })
        })?;
        reader.end()?;
        Ok(ConsumersRow(seen))
    }
}
