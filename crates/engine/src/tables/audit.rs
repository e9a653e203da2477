//! The audit log. `a` inverted number → record, so the newest comes first; `e` number, list → the
//! record's neighbours in that list; `f` → the newest number.

use bessemer_model::{AuditClass, AuditRecord, Millis, ProjectId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::security::{CLASSES, index_of, put_event, take_event};
use crate::fault::DecodeError;
use crate::tables::prefixes::row;
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AuditRow {
    pub record: AuditRecord,
    /// Of the project at that time, so that a later one with the same id does not see the record.
    pub project_number: Option<u64>,
}

/// The records of a class, of one project or of all, as a circular doubly linked list. Eviction
/// thereby needs no scan.
#[derive(Clone, Copy)]
pub(crate) struct List {
    pub class: AuditClass,
    pub project: Option<u64>,
}

/// The number of a list's sentinel, which comes before the oldest record and after the newest.
pub(crate) const SENTINEL: u64 = 0;

/// The default is the sentinel of an empty list, which is not stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Link {
    pub older: u64,
    pub newer: u64,
    /// In the sentinel, the number of records in the list; otherwise 0.
    pub length: u64,
}

pub(crate) fn key(number: u64) -> Vec<u8> {
    number_key(row::AUDIT, !number)
}

impl AuditRow {
    pub fn encode(&self) -> Vec<u8> {
        let AuditRecord { number, at, project, event } = &self.record;
        let mut writer = Writer::default();
        writer.u8(VERSION);
        writer.var(*number);
        writer.var(at.0);
        writer.text(project.as_str());
        put_event(&mut writer, event);
        writer.option_var(self.project_number);
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<AuditRow, DecodeError> {
        let mut reader = Reader::new("audit row", bytes);
        reader.version(VERSION)?;
        let record = AuditRecord {
            number: reader.var()?,
            at: Millis(reader.var()?),
            project: ProjectId::new(reader.text()?),
            event: take_event(&mut reader)?,
        };
        let project_number = reader.option_var()?;
        reader.end()?;
        Ok(AuditRow { record, project_number })
    }
}

impl List {
    pub fn key(self, number: u64) -> Vec<u8> {
        let project = self.project.map(u64::to_be_bytes);
        let class = [index_of(&CLASSES, &self.class)];
        bytes_key(
            row::AUDIT_LINK,
            number,
            &[&class[..], project.as_ref().map_or(&[], |one| one)].concat(),
        )
    }
}

impl Link {
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        [self.older, self.newer, self.length].into_iter().for_each(|field| writer.var(field));
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Link, DecodeError> {
        let mut reader = Reader::new("audit link row", bytes);
        reader.version(VERSION)?;
        let link = Link { older: reader.var()?, newer: reader.var()?, length: reader.var()? };
        reader.end()?;
        Ok(link)
    }
}
