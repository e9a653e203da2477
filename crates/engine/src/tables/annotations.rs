//! A queue's tags, stored attributes and timestamps.
//!
//! `l` project number, name → `QueueAnnotations`. A queue from cluster version 1 has no row until
//! it is changed.

use bessemer_model::{QueueAnnotations, QueueName, TextMap};
use bessemer_seam::kv::{KvRead, Table};

use crate::codec::bytes::{Reader, Writer};
use crate::codec::options::{put_time, take_time};
use crate::fault::{DecodeError, Fault};
use crate::tables::prefixes::row;
use crate::tables::{bytes_key, read};

const VERSION: u8 = 1;

pub(crate) fn key(number: u64, queue: &QueueName) -> Vec<u8> {
    bytes_key(row::ANNOTATIONS, number, queue.as_str().as_bytes())
}

/// Empty if there is no row.
pub(crate) fn find(
    rows: &dyn KvRead,
    number: u64,
    queue: &QueueName,
) -> Result<QueueAnnotations, Fault> {
    Ok(read(rows, Table::Row, &key(number, queue), decode)?.unwrap_or_default())
}

pub(crate) fn encode(annotations: &QueueAnnotations) -> Vec<u8> {
    let QueueAnnotations { created_at, modified_at, tags, attributes } = annotations;
    let mut writer = Writer::default();
    writer.u8(VERSION);
    put_time(&mut writer, *created_at);
    put_time(&mut writer, *modified_at);
    for map in [tags, attributes] {
        writer.var(map.len() as u64);
        for (name, value) in map {
            writer.text(name);
            writer.text(value);
        }
    }
    writer.finish()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<QueueAnnotations, DecodeError> {
    let mut reader = Reader::new("queue annotations", bytes);
    reader.version(VERSION)?;
    let annotations = QueueAnnotations {
        created_at: take_time(&mut reader)?,
        modified_at: take_time(&mut reader)?,
        tags: take_map(&mut reader)?,
        attributes: take_map(&mut reader)?,
    };
    reader.end()?;
    Ok(annotations)
}

fn take_map(reader: &mut Reader<'_>) -> Result<TextMap, DecodeError> {
    let pairs = reader.list(|reader| Ok((reader.text()?, reader.text()?)))?;
    // Each value has one form.
    if !pairs.is_sorted_by(|one, next| one.0 < next.0) {
        return Err(reader.malformed());
    }
    Ok(pairs.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
}
