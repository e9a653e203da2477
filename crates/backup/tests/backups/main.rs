//! The format, the stream of a snapshot, and backups in a directory.

mod directory;
mod encrypted;
mod format;
mod streaming;

use bessemer_backup::{Decoder, Encoder, Error, GroupPosition, Manifest};
use bessemer_seam::kv::Table;

type Row = (u32, Table, Vec<u8>, Vec<u8>);

fn manifest() -> Manifest {
    Manifest {
        id: "0123456789abcdef0123456789abcdef".into(),
        cluster_id: "shop".into(),
        cluster_fingerprint: "00000000000000aa".into(),
        original_fingerprint: None,
        node: 2,
        created_at_ms: 1_700_000_000_000,
        scheduled: false,
        hourly: false,
        program_version: "0.2.0".into(),
        cluster_version: 2,
        groups: vec![GroupPosition { applied: 7, log_time_ms: 9, cluster_version: 2 }; 2],
        encryption_key_ids: vec!["00000000000000bb".into()],
        recipients: Vec::new(),
    }
}

fn rows() -> Vec<Row> {
    vec![
        (0, Table::Meta, b"core".into(), b"1".into()),
        (0, Table::Row, b"".into(), b"".into()),
        (0, Table::Row, b"P".into(), b"project".into()),
        (1, Table::Index, b"R".into(), b"".into()),
        (1, Table::Body, b"\0\x01".into(), b"hello".into()),
    ]
}

fn encode(manifest: &Manifest, rows: &[Row]) -> Vec<u8> {
    let mut encoder = Encoder::new(manifest);
    rows.iter().for_each(|(group, table, key, value)| encoder.push(*group, *table, key, value));
    encoder.finish()
}

fn decode(bytes: &[u8]) -> Result<(Manifest, Vec<Row>), Error> {
    let (mut decoder, mut rows) = (Decoder::default(), Vec::new());
    decoder.push(bytes);
    while let Some(chunk) = decoder.next_chunk()? {
        for (key, value) in chunk.rows() {
            rows.push((chunk.group, chunk.table, key.to_vec(), value.to_vec()));
        }
    }
    decoder.finish()?;
    Ok((decoder.manifest()?.expect("it is whole").clone(), rows))
}
