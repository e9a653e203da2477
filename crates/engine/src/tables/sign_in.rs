//! Sign-ins of people. `@` id → row.

use bessemer_model::TokenId;
use bessemer_model::sign_in::SignInRecord;

use crate::codec::bytes::{Reader, Writer};
use crate::codec::security::{put_sign_in, take_sign_in};
use crate::fault::DecodeError;
use crate::tables::prefixes::row;

const VERSION: u8 = 1;

pub(crate) fn key(id: &TokenId) -> Vec<u8> {
    [row::SIGN_IN.bytes(), id.as_str().as_bytes()].concat()
}

pub(crate) fn encode(record: &SignInRecord) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.u8(VERSION);
    put_sign_in(&mut writer, record);
    writer.finish()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<SignInRecord, DecodeError> {
    let mut reader = Reader::new("sign-in row", bytes);
    reader.version(VERSION)?;
    let record = take_sign_in(&mut reader)?;
    reader.end()?;
    Ok(record)
}
