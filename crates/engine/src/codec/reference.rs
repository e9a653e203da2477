//! Encoding of changes to references.

use bessemer_model::Millis;
use bessemer_model::work::ReferenceChange;

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

const PUT: u8 = 1;
const ADD_PART: u8 = 2;
const CANCEL: u8 = 3;
const DELETE: u8 = 4;

pub(crate) fn put_change(writer: &mut Writer, change: &ReferenceChange) {
    match change {
        ReferenceChange::Put { value, is_final, ttl } => {
            writer.u8(PUT);
            writer.slice(value);
            writer.u8(u8::from(*is_final));
            writer.var(ttl.0);
        }
        ReferenceChange::AddPart { part, value, ttl } => {
            writer.u8(ADD_PART);
            writer.text(part);
            writer.slice(value);
            writer.var(ttl.0);
        }
        ReferenceChange::Cancel { keep_running, ttl } => {
            writer.u8(CANCEL);
            writer.u8(u8::from(*keep_running));
            writer.var(ttl.0);
        }
        ReferenceChange::Delete => writer.u8(DELETE),
    }
}

pub(crate) fn take_change(reader: &mut Reader<'_>) -> Result<ReferenceChange, DecodeError> {
    Ok(match reader.u8()? {
        PUT => ReferenceChange::Put {
            value: reader.slice()?.to_vec(),
            is_final: reader.flag()?,
            ttl: Millis(reader.var()?),
        },
        ADD_PART => ReferenceChange::AddPart {
            part: reader.text()?.into(),
            value: reader.slice()?.to_vec(),
            ttl: Millis(reader.var()?),
        },
        CANCEL => {
            ReferenceChange::Cancel { keep_running: reader.flag()?, ttl: Millis(reader.var()?) }
        }
        DELETE => ReferenceChange::Delete,
        other => return Err(reader.unknown(other)),
    })
}
