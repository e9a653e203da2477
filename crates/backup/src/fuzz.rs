//! Properties of the decoder that hold for any input.

use bessemer_seam::kv::Table;

use crate::frame::{self, MAGIC, PLAIN_FORMAT};
use crate::{Decoder, Encoder, Error, GroupPosition, Manifest};

type Row = (u32, Table, Vec<u8>, Vec<u8>);

/// What `bytes` yield when they arrive `step` at a time, and whether they are a whole backup.
fn decode(bytes: &[u8], step: usize) -> (Vec<Row>, Result<Manifest, String>) {
    let (mut decoder, mut rows) = (Decoder::default(), Vec::new());
    let mut run = || {
        for piece in bytes.chunks(step) {
            decoder.push(piece);
            while let Some(chunk) = decoder.next_chunk()? {
                let owned = |(key, value): (&[u8], &[u8])| -> Row {
                    (chunk.group, chunk.table, key.to_vec(), value.to_vec())
                };
                rows.extend(chunk.rows().map(owned));
            }
        }
        let summary = decoder.finish()?;
        assert_eq!((summary.bytes, summary.rows), (bytes.len() as u64, rows.len() as u64));
        Ok(decoder.manifest()?.expect("a whole backup has a manifest").clone())
    };
    let result = run().map_err(|error: Error| error.to_string());
    (rows, result)
}

fn encode(manifest: &Manifest, rows: &[Row]) -> Vec<u8> {
    let mut encoder = Encoder::new(manifest);
    rows.iter().for_each(|(group, table, key, value)| encoder.push(*group, *table, key, value));
    encoder.finish()
}

/// Checks `input` as a backup, and, with valid checksums around it, as a manifest and as a chunk.
/// Returns the kind of its last frame, if it is one of these.
///
/// Panics unless the result is independent of how the bytes are split, rows ascend, and what is
/// accepted survives encoding and decoding.
pub fn backup(input: &[u8]) -> Option<u8> {
    let whole = decode(input, usize::MAX);
    assert_eq!(decode(input, 7), whole);
    if let (rows, Ok(manifest)) = &whole {
        assert_eq!(decode(&encode(manifest, rows), usize::MAX), whole);
        assert!(decode(&input[..input.len() - 1], usize::MAX).1.is_err());
        return Some(frame::TRAILER);
    }
    let mut bytes = [&MAGIC[..], &PLAIN_FORMAT.to_be_bytes()].concat();
    frame::append(&mut bytes, frame::MANIFEST, input);
    let mut decoder = Decoder::default();
    decoder.push(&bytes);
    if let Ok(Some(manifest)) = decoder.manifest() {
        let name = manifest.file_name();
        assert!(name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)), "{name}");
        assert!(!name.starts_with('.') && name.len() < 200, "{name}");
        return Some(frame::MANIFEST);
    }
    let manifest = two_groups();
    let mut bytes = Encoder::new(&manifest).take();
    let mut compressed = bytes.clone();
    frame::append(&mut compressed, frame::COMPRESSED_ROWS, input);
    assert!(decode(&compressed, usize::MAX).1.is_err(), "there is no trailer");
    frame::append(&mut bytes, frame::ROWS, input);
    let (rows, result) = decode(&bytes, usize::MAX);
    assert!(result.is_err(), "there is no trailer");
    assert!(rows.is_sorted_by(|a, b| a.2 < b.2));
    assert_eq!(decode(&encode(&manifest, &rows), usize::MAX).0, rows);
    (!rows.is_empty()).then_some(frame::ROWS)
}

fn two_groups() -> Manifest {
    Manifest {
        id: String::new(),
        cluster_id: String::new(),
        cluster_fingerprint: String::new(),
        original_fingerprint: None,
        node: 1,
        created_at_ms: 0,
        scheduled: false,
        hourly: false,
        program_version: String::new(),
        cluster_version: 1,
        groups: vec![GroupPosition { applied: 1, log_time_ms: 0, cluster_version: 1 }; 2],
        encryption_key_ids: Vec::new(),
        recipients: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static HEAP: bessemer_corpus::Heap = bessemer_corpus::Heap;

    #[test]
    fn the_properties_hold_for_the_corpus_and_its_mutations() {
        let kinds = [frame::MANIFEST, frame::ROWS, frame::TRAILER];
        bessemer_corpus::check("backup", kinds, 2_000, backup);
    }
}
