//! Frozen samples of what a replica stores: Raft entries, votes, log ids and its `raft/...` rows.
//!
//! See `tests/compat/README.md`. Peer messages are checked in `wire_tests.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use bessemer_model::{BootCount, DataId, NodeId};
use openraft::EntryPayload;

use crate::applied::book::{ROW_APPLIED, ROW_MEMBERSHIP, ROW_NODES_SEEN, ROW_PEERS, ROW_SNAPSHOTS};
use crate::net::origin::{Origin, ROW_ORIGIN, get_origin, put_origin};
use crate::net::peers::{PeerMemory, ROW_ADMITTED, ROW_DIVERGED, diverged_row};
use crate::net::wire::Hello;
use crate::raft::codec::{
    decode, decode_record, encode, encode_record, get_log_id, get_stored_membership, get_vote,
    put_log_id, put_stored_membership, put_vote, record_log_id,
};
use crate::raft::types::{
    Entry, EntryData, LeaderId, LogId, Membership, PeerNode, SnapshotMeta, StoredMembership, Vote,
};
use crate::snapshots::snapshot::{get_records, put_records};

const CRATE: &str = env!("CARGO_MANIFEST_DIR");
const OWN_DATA: DataId = DataId(9);

/// The lines of `file` in every version's directory, as bytes and their description. If
/// `BESSEMER_COMPAT_WRITE` names a directory, `current` is written there first.
pub(crate) fn frozen(
    file: &str,
    current: impl Iterator<Item = (Vec<u8>, String)>,
) -> Vec<(Vec<u8>, String)> {
    let versions = Path::new(CRATE).join("../../tests/compat");
    if let Ok(version) = std::env::var("BESSEMER_COMPAT_WRITE") {
        let hex = |bytes: Vec<u8>| bytes.iter().map(|b| format!("{b:02x}")).collect::<String>();
        let text: String =
            current.map(|(bytes, what)| format!("{} {what}\n", hex(bytes))).collect();
        fs::create_dir_all(versions.join(&version)).unwrap();
        fs::write(versions.join(version).join(file), text).unwrap();
    }
    let paths = fs::read_dir(versions).unwrap().map(|entry| entry.unwrap().path().join(file));
    let texts = paths.filter(|path| path.exists()).map(|path| fs::read_to_string(path).unwrap());
    let parse = |line: &str| {
        let (hex, what) = line.split_once(' ').unwrap();
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        ((0..hex.len()).step_by(2).map(byte).collect(), what.to_owned())
    };
    texts.collect::<String>().lines().map(parse).collect()
}

/// One value of each kind, encoded by this version, under the name of the kind.
fn samples() -> BTreeMap<&'static str, Vec<u8>> {
    let leader_id = LeaderId { term: 7, node_id: 3 };
    let id = |index| LogId { leader_id, index };
    let node =
        |n| PeerNode { peer_address: format!("p{n}:7080"), http_address: format!("h{n}:80") };
    let nodes: BTreeMap<u64, PeerNode> = (1..=4).map(|n| (n, node(n))).collect();
    let joint = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3])];
    let membership = Membership::new(joint, nodes).unwrap();
    let stored = StoredMembership::new(Some(id(4)), membership.clone());
    let meta = SnapshotMeta { last_log_id: Some(id(9)), last_membership: stored.clone() };
    let entry = |payload| encode_record(&Entry { log_id: id(5), payload }).to_vec();
    let peers = PeerMemory::default();
    let (from, to, boot, data) = (NodeId(2), NodeId(1), BootCount(6), DataId(77));
    let hello = Hello { cluster_id: "c".into(), from, to, boot, data, last_index: 8 };
    peers.admit(&hello, peers.floor(from));
    peers.holds(from, 8);
    let origin = Origin { label: "new".into(), previous: "old".into(), lost: vec![2, 3] };
    BTreeMap::from([
        (ROW_ORIGIN, encode(&origin, put_origin)),
        ("entry/blank", entry(EntryPayload::Blank)),
        ("entry/batch", entry(EntryPayload::Normal(EntryData::new(b"batch".to_vec())))),
        ("entry/membership", entry(EntryPayload::Membership(membership.clone()))),
        ("vote", encode(&Vote { leader_id, committed: true }, put_vote)),
        ("log-id", encode(&id(8), put_log_id)),
        (ROW_APPLIED, encode(&id(9), put_log_id)),
        (ROW_MEMBERSHIP, encode(&stored, put_stored_membership)),
        (ROW_SNAPSHOTS, put_records(&vec![("10-7-3".to_owned(), meta)])),
        (ROW_PEERS, peers.peers_known()),
        (ROW_NODES_SEEN, peers.nodes_seen(&membership)),
        (ROW_ADMITTED, peers.admitted(OWN_DATA)),
        (ROW_DIVERGED, diverged_row(OWN_DATA)),
    ])
}

/// Decodes `bytes` as a value of `kind` and encodes that again.
fn reencode(kind: &str, bytes: &[u8]) -> Vec<u8> {
    let peers = PeerMemory::default();
    match kind {
        "entry/blank" | "entry/batch" | "entry/membership" => {
            encode_record(&decode_record(bytes.to_vec().into()).unwrap()).to_vec()
        }
        "vote" => encode(&decode(bytes, "a sample", get_vote).unwrap(), put_vote),
        "log-id" | ROW_APPLIED => {
            encode(&decode(bytes, "a sample", get_log_id).unwrap(), put_log_id)
        }
        ROW_MEMBERSHIP => {
            let stored = decode(bytes, "a sample", get_stored_membership).unwrap();
            encode(&stored, put_stored_membership)
        }
        ROW_ORIGIN => encode(&decode(bytes, "a sample", get_origin).unwrap(), put_origin),
        ROW_SNAPSHOTS => put_records(&get_records(bytes).unwrap()),
        ROW_PEERS => peers.load(bytes).map(|()| peers.peers_known()).unwrap(),
        ROW_NODES_SEEN => peers.load_nodes_seen(bytes).map(|()| peers.nodes_known()).unwrap(),
        ROW_ADMITTED => {
            peers.load_admitted(bytes, OWN_DATA).map(|()| peers.admitted(OWN_DATA)).unwrap()
        }
        ROW_DIVERGED => {
            peers.load_diverged(bytes, DataId(1));
            assert!(!peers.has_diverged(), "it came with a snapshot");
            peers.load_diverged(bytes, OWN_DATA);
            assert!(peers.has_diverged());
            diverged_row(OWN_DATA)
        }
        other => panic!("a sample of an unknown kind: {other}"),
    }
}

/// The names of all `raft/...` rows, from the constants in this crate's source.
fn row_names() -> BTreeSet<String> {
    fn text_of(path: &Path) -> String {
        match fs::read_dir(path) {
            Ok(entries) => entries.map(|entry| text_of(&entry.unwrap().path())).collect(),
            Err(_) => fs::read_to_string(path).unwrap(),
        }
    }
    let source = text_of(&Path::new(CRATE).join("src"));
    let values = source.split(": &str = \"").filter_map(|rest| rest.split('"').next());
    values.filter(|value| value.starts_with("raft/")).map(str::to_owned).collect()
}

#[test]
fn compat_stored_values_of_all_versions_read_and_write_as_they_did() {
    let current = samples();
    let lines = current.iter().map(|(kind, bytes)| (bytes.clone(), (*kind).to_owned()));
    let frozen = frozen("raft-records.txt", lines);
    for (bytes, kind) in &frozen {
        assert_eq!(&current[kind.as_str()], bytes, "a rollback must be able to read {kind}");
        assert_eq!(&reencode(kind, bytes), bytes, "{kind}");
    }
    let rows = row_names();
    assert!(rows.contains(ROW_APPLIED), "the search for rows finds nothing");
    for name in rows.iter().map(String::as_str).chain(current.keys().copied()) {
        assert!(frozen.iter().any(|(_, kind)| kind == name), "{name} has no sample");
    }
    let mut header = current["entry/blank"].clone();
    for kind in 0..=u8::MAX {
        header[1] = kind;
        let is_sample =
            |(bytes, name): &(Vec<u8>, String)| name.starts_with("entry/") && bytes[1] == kind;
        assert_eq!(
            record_log_id(&header).is_ok(),
            frozen.iter().any(is_sample),
            "entry kind {kind}"
        );
    }
}
