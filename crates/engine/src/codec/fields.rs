//! Fields that a command or an outcome gained after format 1.
//!
//! Commands and outcomes are nested in transactions, so their new fields cannot trail them as
//! those of a row do. They are a prefix instead: a marker, then `Writer::field`s with their total
//! length. A value that uses no new field has no prefix and keeps its older encoding, which keeps
//! the hash of a keyed request stable across upgrades.

use crate::codec::bytes::{Reader, Writer};
use crate::fault::DecodeError;

/// No command and no outcome has this number.
const MARKER: u8 = 255;

/// Writes the prefix, unless `put` writes no field.
pub(crate) fn put_prefix(writer: &mut Writer, put: impl FnOnce(&mut Writer)) {
    let mut fields = Writer::default();
    put(&mut fields);
    let fields = fields.finish();
    writer.field(MARKER, (!fields.is_empty()).then_some(&fields[..]), Writer::slice);
}

/// A reader of the prefix's fields, empty without a prefix. The caller checks its `end`.
pub(crate) fn take_prefix<'a>(reader: &mut Reader<'a>) -> Result<Reader<'a>, DecodeError> {
    match reader.field(MARKER, Reader::slice)? {
        Some([]) => Err(reader.malformed()),
        fields => Ok(Reader::new("added fields", fields.unwrap_or_default())),
    }
}
