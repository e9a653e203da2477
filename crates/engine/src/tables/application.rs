//! Applications. Table `Row`: `A` project number, `a`, name → row; `A` project number, `r`,
//! resource → its owner's name.
//!
//! Invariants: every owner has a row, whose `resources` counts what it owns. A row without
//! resources has a lock that was not released.

use bessemer_model::Millis;
use bessemer_model::work::application::OwnedResource;

use crate::codec::application::{put_resource, take_resource};
use crate::codec::bytes::{Reader, Writer};
use crate::codec::security::{put_list_field, take_list_field};
use crate::fault::DecodeError;
use crate::tables::prefixes::row;
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;
/// Tags of the fields that format 4 added.
const REGISTRATIONS: u8 = 1;
const ROLLBACK_TO: u8 = 85;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ApplicationRow {
    pub name: Box<str>,
    pub environment: Box<str>,
    /// Of the latest lock. Empty once that is released.
    pub(crate) lock_id: Box<str>,
    pub holder: Box<str>,
    pub locked_at: Millis,
    /// In log time. The lock is free from then on.
    pub locked_until: Millis,
    pub resources: u32,
    /// Distinct, oldest first, at most `APPLICATION_REGISTRATIONS_MAX`.
    pub registrations: Vec<Box<str>>,
    /// The deployment that a rollback restores by default; 0 for none.
    pub rollback_to: u64,
}

pub(crate) fn prefix(project: u64) -> Vec<u8> {
    number_key(row::APPLICATION, project)
}

/// With an empty name, the prefix of all rows.
pub(crate) fn key(project: u64, name: &str) -> Vec<u8> {
    [&prefix(project), &b"a"[..], name.as_bytes()].concat()
}

pub(crate) fn owners_prefix(project: u64) -> Vec<u8> {
    bytes_key(row::APPLICATION, project, b"r")
}

pub(crate) fn owner_key(project: u64, resource: &OwnedResource) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.raw(&owners_prefix(project));
    put_resource(&mut writer, resource);
    writer.finish()
}

/// From what follows `owners_prefix` in a key.
pub(crate) fn resource_of(rest: &[u8]) -> Result<OwnedResource, DecodeError> {
    take_resource(&mut Reader::new("owned resource", rest))
}

impl ApplicationRow {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        for text in [&self.name, &self.environment, &self.lock_id, &self.holder] {
            writer.text(text);
        }
        writer.var(self.locked_at.0);
        writer.var(self.locked_until.0);
        writer.var(self.resources.into());
        put_list_field(&mut writer, REGISTRATIONS, &self.registrations, |writer, it| {
            writer.text(it)
        });
        writer.number_field(ROLLBACK_TO, self.rollback_to, 0);
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<ApplicationRow, DecodeError> {
        let mut reader = Reader::new("application row", bytes);
        reader.version(VERSION)?;
        let row = ApplicationRow {
            name: reader.text()?.into(),
            environment: reader.text()?.into(),
            lock_id: reader.text()?.into(),
            holder: reader.text()?.into(),
            locked_at: Millis(reader.var()?),
            locked_until: Millis(reader.var()?),
            resources: reader.var32()?,
            registrations: take_list_field(&mut reader, REGISTRATIONS, |reader| {
                reader.text().map(Into::into)
            })?,
            rollback_to: reader.number_field(ROLLBACK_TO, 0)?,
        };
        reader.end()?;
        Ok(row)
    }
}
