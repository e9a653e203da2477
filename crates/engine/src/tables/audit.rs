//! The audit log. `a` inverted number → record, so the newest comes first; `e` class, slot → the
//! number of the record in that slot of the class's ring; `f` → records ever appended, per class.

use bessemer_model::{AuditClass, AuditRecord, Millis, ProjectId};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::security::{CLASSES, index_of, put_event, take_event};
use crate::fault::DecodeError;
use crate::tables::{bytes_key, number_key};

const VERSION: u8 = 1;

pub(crate) const ALL: &[u8] = b"a";
pub(crate) const COUNTS: &[u8] = b"f";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AuditRow {
    pub record: AuditRecord,
    /// Of the project at that time, so that a later one with the same id does not see the record.
    pub project_number: Option<u64>,
}

/// In the order of `CLASSES`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Counts([u64; CLASSES.len()]);

pub(crate) fn key(number: u64) -> Vec<u8> {
    number_key(ALL[0], !number)
}

pub(crate) fn slot_key(class: AuditClass, slot: u64) -> Vec<u8> {
    bytes_key(b'e', slot, &[index_of(&CLASSES, &class)])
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

impl Counts {
    /// Counts one more. Returns how many of its class came before it.
    pub fn add(&mut self, class: AuditClass) -> u64 {
        let count = &mut self.0[usize::from(index_of(&CLASSES, &class))];
        std::mem::replace(count, *count + 1)
    }

    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(VERSION);
        self.0.iter().for_each(|count| writer.var(*count));
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Result<Counts, DecodeError> {
        let mut reader = Reader::new("audit counts row", bytes);
        reader.version(VERSION)?;
        let mut counts = Counts::default();
        for count in &mut counts.0 {
            *count = reader.var()?;
        }
        reader.end()?;
        Ok(counts)
    }
}
