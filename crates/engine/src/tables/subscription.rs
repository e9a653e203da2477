//! Subscriptions to notifications. Table `Row`: `$` length of the project id, that id, name → row.

use bessemer_model::notify::{NotifyFormat, OpenItem};
use bessemer_model::{Millis, ProjectId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::notify::{put_format, put_item, put_kinds, take_format, take_item, take_kinds};
use crate::fault::DecodeError;
use crate::tables::bytes_key;

const VERSION: u8 = 1;

pub(crate) const ALL: &[u8] = b"$";

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SubscriptionRow {
    pub name: Box<str>,
    /// Replaced by each `Put` and `Report`. Never reused, even after a deletion.
    pub version: u64,
    /// The time of the last `Put`.
    pub changed_at: Millis,
    /// A ciphertext, like the next two, which are empty if they are not set.
    pub url: Vec<u8>,
    pub heartbeat_url: Vec<u8>,
    pub signing_secret: Vec<u8>,
    pub format: NotifyFormat,
    /// Empty for the default kinds.
    pub kinds: Vec<Box<str>>,
    pub include_errors: bool,
    /// In the past unless it is muted.
    pub muted_until: Millis,
    pub open: Vec<OpenItem>,
}

pub(crate) fn prefix(project: &ProjectId) -> Vec<u8> {
    bytes_key(ALL[0], project.as_str().len() as u64, project.as_str().as_bytes())
}

pub(crate) fn key(project: &ProjectId, name: &str) -> Vec<u8> {
    [prefix(project).as_slice(), name.as_bytes()].concat()
}

pub(crate) fn project_of(key: &[u8]) -> Result<ProjectId, DecodeError> {
    let mut reader = Reader::new("subscription key", key);
    reader.u8()?;
    let length = u64::from_be_bytes(reader.array()?);
    let id = str::from_utf8(reader.raw(length as usize)?);
    id.map(ProjectId::new).map_err(|_| reader.malformed())
}

impl SubscriptionRow {
    /// Those that are set.
    pub fn ciphertexts(&self) -> impl Iterator<Item = &Vec<u8>> {
        let all = [&self.url, &self.heartbeat_url, &self.signing_secret];
        all.into_iter().filter(|ciphertext| !ciphertext.is_empty())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.text(&self.name);
        writer.var(self.version);
        writer.var(self.changed_at.0);
        writer.slice(&self.url);
        writer.slice(&self.heartbeat_url);
        writer.slice(&self.signing_secret);
        put_format(&mut writer, self.format);
        put_kinds(&mut writer, &self.kinds);
        writer.u8(self.include_errors.into());
        writer.var(self.muted_until.0);
        writer.list(&self.open, put_item);
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<SubscriptionRow, DecodeError> {
        let mut reader = Reader::new("subscription row", bytes);
        reader.version(VERSION)?;
        let row = SubscriptionRow {
            name: reader.text()?.into(),
            version: reader.var()?,
            changed_at: Millis(reader.var()?),
            url: reader.slice()?.to_vec(),
            heartbeat_url: reader.slice()?.to_vec(),
            signing_secret: reader.slice()?.to_vec(),
            format: take_format(&mut reader)?,
            kinds: take_kinds(&mut reader)?,
            include_errors: reader.flag()?,
            muted_until: Millis(reader.var()?),
            open: reader.list(take_item)?,
        };
        reader.end()?;
        Ok(row)
    }
}
