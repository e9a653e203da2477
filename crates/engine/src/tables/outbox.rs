//! The statuses of a project's outboxes. Table `Row`: `;` project number → all of them, with the
//! one that was reported longest ago first.

use bessemer_model::Millis;
use bessemer_model::work::outbox::OutboxStatus;

use crate::codec::bytes::{Reader, Writer};
use crate::codec::outbox::{put_status, take_status};
use crate::fault::DecodeError;
use crate::tables::number_key;
use crate::tables::prefixes::row;

const VERSION: u8 = 1;
/// Added by format 6: one bit for each status, the first in the lowest.
const CONTINUOUS: u8 = 1;

/// A status with the time of its report.
pub type Reported = (OutboxStatus, Millis);

pub(crate) fn key(project: u64) -> Vec<u8> {
    number_key(row::OUTBOX, project)
}

pub(crate) fn encode(statuses: &[Reported]) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.u8(VERSION);
    writer.list(statuses, |writer, (status, at)| {
        put_status(writer, status);
        writer.var(at.0);
    });
    let bits = statuses.iter().rfold(0, |bits, (it, _)| bits << 1 | u64::from(it.is_continuous));
    writer.number_field(CONTINUOUS, bits, 0);
    writer.finish()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<Reported>, DecodeError> {
    let mut reader = Reader::new("outbox row", bytes);
    reader.version(VERSION)?;
    let mut statuses = reader.list(|reader| Ok((take_status(reader)?, Millis(reader.var()?))))?;
    let mut bits = reader.number_field(CONTINUOUS, 0)?;
    for (status, _) in &mut statuses {
        (status.is_continuous, bits) = (bits & 1 == 1, bits >> 1);
    }
    if bits != 0 {
        return Err(reader.malformed());
    }
    reader.end()?;
    Ok(statuses)
}
