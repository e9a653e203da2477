//! Secrets. `s` project number, name → row; `k` → id of the group's active encryption key.

use bessemer_model::{KeyId, Millis};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;
use crate::tables::prefixes::row;
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;

/// A secret as it is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SecretRow {
    pub name: Box<str>,
    /// When its value was last set; re-encryption does not count.
    pub changed_at: Millis,
    pub ciphertext: Vec<u8>,
}

pub(crate) fn key(project: u64, name: &str) -> Vec<u8> {
    bytes_key(row::SECRET, project, name.as_bytes())
}

pub(crate) fn prefix(project: u64) -> Vec<u8> {
    number_key(row::SECRET, project)
}

impl SecretRow {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.text(&self.name);
        writer.var(self.changed_at.0);
        writer.slice(&self.ciphertext);
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<SecretRow, DecodeError> {
        let mut reader = Reader::new("secret row", bytes);
        reader.version(VERSION)?;
        let row = SecretRow {
            name: reader.text()?.into(),
            changed_at: Millis(reader.var()?),
            ciphertext: reader.slice()?.to_vec(),
        };
        reader.end()?;
        Ok(row)
    }
}

pub(crate) fn encode_key(key: KeyId) -> Vec<u8> {
    [&[VERSION][..], &key.0].concat()
}

pub(crate) fn decode_key(bytes: &[u8]) -> Result<KeyId, DecodeError> {
    let mut reader = Reader::new("active key row", bytes);
    reader.version(VERSION)?;
    let key = KeyId(reader.array()?);
    reader.end()?;
    Ok(key)
}
