//! Frozen samples of every kind of log record, with its frame. See `tests/compat/README.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use bessemer_model::GroupId;

use crate::frame::{self, Place};
use crate::position::Position;
use crate::record::{Record, Summary, decode};

const FILE: &str = "log-records.txt";
/// A segment's first record is framed with a salt of 0; all samples use that.
const PLACE: Place = Place { salt: 0, at: Position::new(3, 64) };

fn samples() -> Vec<Record<'static>> {
    let full = Summary {
        range: Some((3, 9)),
        purged: Some((2, vec![1, 2])),
        vote: Some(vec![7]),
        committed: Some(vec![8, 9]),
    };
    vec![
        Record::Segment { salt: 77, previous_end: Position::new(2, 4096) },
        Record::Summary(full),
        Record::Summary(Summary::default()),
        Record::Vote(b"vote"),
        Record::Entry { index: 5, payload: b"payload" },
        Record::Truncate { after: None },
        Record::Truncate { after: Some(4) },
        Record::Purge { index: 4, log_id: b"id" },
        Record::Committed(b"committed"),
        Record::Mark,
    ]
}

fn line(record: &Record<'_>) -> String {
    let mut bytes = Vec::new();
    record.encode(&mut bytes, PLACE.salt, PLACE.at, GroupId(1), Position::new(2, 8));
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{hex} {record:?}")
}

#[test]
fn compat_records_of_all_versions_read_and_write_as_they_did() {
    let versions = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compat");
    if let Ok(version) = std::env::var("BESSEMER_COMPAT_WRITE") {
        let text: String = samples().iter().map(|record| line(record) + "\n").collect();
        fs::create_dir_all(versions.join(&version)).unwrap();
        fs::write(versions.join(version).join(FILE), text).unwrap();
    }
    let paths = fs::read_dir(versions).unwrap().map(|entry| entry.unwrap().path().join(FILE));
    let texts = paths.filter(|path| path.exists()).map(|path| fs::read_to_string(path).unwrap());
    let mut kinds = BTreeSet::new();
    for frozen in texts.collect::<String>().lines() {
        let (hex, _) = frozen.split_once(' ').unwrap();
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let header = frame::header(PLACE, &bytes).unwrap();
        let body = frame::body(PLACE, &bytes[..header.bytes as usize]).unwrap();
        assert_eq!(line(&decode(header.kind, header.version, body).unwrap()), frozen);
        kinds.insert(header.kind);
    }
    // A kind is known if the decoder accepts some body of it: zeros, or a segment's magic and zeros.
    let bodies = (0..128).flat_map(|n| [vec![0; n], [&b"bessemer"[..], &vec![0; n]].concat()]);
    let is_known = |kind: &u8| bodies.clone().any(|body| decode(*kind, 1, &body).is_some());
    assert_eq!(kinds, (0..=u8::MAX).filter(is_known).collect(), "every kind has a sample");
}
