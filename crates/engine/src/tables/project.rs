//! Projects, their tokens and their access keys.
//!
//! Not here: who may make them. `P` id → row; `Z` number, token id → record; `z` token id → the
//! project it belongs to. The number is never reused, so a project made again under the same id
//! shares no row with the one before. An access key is a token with `~` before the id in its `Z`
//! key, so that it sorts after all bearer tokens.

use std::sync::Arc;

use bessemer_model::{AccessKeyRecord, ProjectId, Quota, TokenId, TokenRecord, Usage};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::quota::{put_quota, put_quota_fields, take_quota, take_quota_fields};
use crate::codec::request::{put_token, take_token};
use crate::codec::security::{TOKEN_ALLOW, put_permissions, take_permissions};
use crate::fault::DecodeError;
use crate::tables::bytes_key;
use crate::tables::prefixes::row;
use crate::tables::stats::{Embedded, MessageCounters};

const VERSION: u8 = 1;
/// Tags of fields that format 2 added. Those of the quota come first, and are below 16.
const SHORT_KEYS: u8 = 16;
const COUNTERS: u8 = 17;
/// Tag of the field that format 5 added.
const OUTBOX_KEYS: u8 = 140;
/// Tag of an access key's encrypted secret, after `TOKEN_ALLOW`.
const CIPHERTEXT: u8 = 2;

/// A project. Invariant: `usage` is what its live rows add up to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProjectRow {
    pub number: u64,
    pub name: Arc<str>,
    pub quota: Quota,
    pub usage: Usage,
    pub counters: MessageCounters,
}

/// The project a token belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TokenOwner {
    pub number: u64,
    pub project: ProjectId,
}

pub(crate) fn key(id: &ProjectId) -> Vec<u8> {
    [row::PROJECT.bytes(), id.as_str().as_bytes()].concat()
}

pub(crate) fn token_key(number: u64, token: &TokenId) -> Vec<u8> {
    if token.is_access_key() {
        return [access_keys_prefix(number).as_slice(), token.as_str().as_bytes()].concat();
    }
    bytes_key(row::PROJECT_TOKEN, number, token.as_str().as_bytes())
}

pub(crate) fn access_keys_prefix(number: u64) -> Vec<u8> {
    bytes_key(row::PROJECT_TOKEN, number, b"~")
}

pub(crate) fn owner_key(token: &TokenId) -> Vec<u8> {
    let mut key = row::TOKEN_PROJECT.to_vec();
    key.extend_from_slice(token.as_str().as_bytes());
    key
}

impl ProjectRow {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(112 + self.name.len());
        writer.u8(VERSION);
        writer.fixed(self.number);
        writer.text(&self.name);
        put_quota(&mut writer, &self.quota);
        let Usage { bytes, messages, queues, retry_keys, tokens, short_keys, outbox_keys } =
            self.usage;
        for amount in [bytes, messages, queues, retry_keys, tokens] {
            writer.var(amount);
        }
        put_quota_fields(&mut writer, &self.quota);
        writer.number_field(SHORT_KEYS, short_keys, 0);
        self.counters.put_field(&mut writer, COUNTERS);
        writer.number_field(OUTBOX_KEYS, outbox_keys, 0);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<ProjectRow, DecodeError> {
        let mut reader = Reader::new("project row", bytes);
        reader.version(VERSION)?;
        let mut row = ProjectRow {
            number: reader.fixed()?,
            name: reader.text()?.into(),
            quota: take_quota(&mut reader)?,
            usage: Usage {
                bytes: reader.var()?,
                messages: reader.var()?,
                queues: reader.var()?,
                retry_keys: reader.var()?,
                tokens: reader.var()?,
                ..Usage::default()
            },
            counters: MessageCounters::default(),
        };
        take_quota_fields(&mut reader, &mut row.quota)?;
        row.usage.short_keys = reader.number_field(SHORT_KEYS, 0)?;
        row.counters = MessageCounters::take_field(&mut reader, COUNTERS)?;
        row.usage.outbox_keys = reader.number_field(OUTBOX_KEYS, 0)?;
        reader.end()?;
        Ok(row)
    }
}

impl TokenOwner {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.fixed(self.number);
        writer.text(self.project.as_str());
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<TokenOwner, DecodeError> {
        let mut reader = Reader::new("token owner row", bytes);
        reader.version(VERSION)?;
        let owner = TokenOwner { number: reader.fixed()?, project: ProjectId::new(reader.text()?) };
        reader.end()?;
        Ok(owner)
    }
}

pub(crate) fn encode_token(token: &TokenRecord) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.u8(VERSION);
    put_token(&mut writer, token);
    put_permissions(&mut writer, TOKEN_ALLOW, &token.allow);
    writer.finish()
}

pub(crate) fn encode_access_key(key: &AccessKeyRecord) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.raw(&encode_token(&key.token));
    writer.field(CIPHERTEXT, Some(key.ciphertext.as_slice()), Writer::slice);
    writer.finish()
}

/// Of a bearer token or an access key.
pub(crate) fn decode_token(bytes: &[u8]) -> Result<TokenRecord, DecodeError> {
    Ok(decode_credential(bytes)?.0)
}

/// `None` for the row of a bearer token.
pub(crate) fn decode_access_key(bytes: &[u8]) -> Result<Option<AccessKeyRecord>, DecodeError> {
    let (token, ciphertext) = decode_credential(bytes)?;
    Ok(ciphertext.map(|bytes| AccessKeyRecord { token, ciphertext: bytes.to_vec() }))
}

fn decode_credential(bytes: &[u8]) -> Result<(TokenRecord, Option<&[u8]>), DecodeError> {
    let mut reader = Reader::new("token row", bytes);
    reader.version(VERSION)?;
    let mut token = take_token(&mut reader)?;
    token.allow = take_permissions(&mut reader, TOKEN_ALLOW)?;
    let ciphertext = reader.field(CIPHERTEXT, Reader::slice)?;
    reader.end()?;
    Ok((token, ciphertext))
}
