//! The bytes of an outbox's report.

use bessemer_model::Millis;
use bessemer_model::work::outbox::{OutboxReport, OutboxStatus};

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// What precedes a report's status. Format 6 added the last.
const NO_STATUS: u8 = 0;
const STATUS: u8 = 1;
const CONTINUOUS_STATUS: u8 = 2;

pub(crate) fn put_report(writer: &mut Writer, report: &OutboxReport) {
    writer.list(&report.deleted_keys, |writer, key| writer.text(key));
    let Some(status) = &report.status else { return writer.u8(NO_STATUS) };
    writer.u8(if status.is_continuous { CONTINUOUS_STATUS } else { STATUS });
    put_status(writer, status);
}

pub(crate) fn take_report(reader: &mut Reader<'_>) -> Result<OutboxReport, DecodeError> {
    let deleted_keys = reader.list(|reader| reader.text().map(Box::from))?;
    let status = match reader.u8()? {
        NO_STATUS => None,
        STATUS => Some(take_status(reader)?),
        CONTINUOUS_STATUS => Some(OutboxStatus { is_continuous: true, ..take_status(reader)? }),
        other => return Err(reader.unknown(other)),
    };
    Ok(OutboxReport { deleted_keys, status })
}

/// Omits `is_continuous`, which the enclosing command or row has.
pub(crate) fn put_status(writer: &mut Writer, status: &OutboxStatus) {
    writer.text(&status.name);
    for number in [status.waiting, status.refused, status.oldest_age.0] {
        writer.var(number);
    }
    writer.text(&status.error);
}

pub(crate) fn take_status(reader: &mut Reader<'_>) -> Result<OutboxStatus, DecodeError> {
    Ok(OutboxStatus {
        name: reader.text()?.into(),
        waiting: reader.var()?,
        refused: reader.var()?,
        oldest_age: Millis(reader.var()?),
        error: reader.text()?.into(),
        is_continuous: false,
    })
}
