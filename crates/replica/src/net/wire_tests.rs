//! Every message reads back as it was; garbage is an error.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::{ClusterVersion, LogIndex, Millis};
use bessemer_seam::health::{DiskSpace, Health, MemberReport, Program};
use openraft::EntryPayload;

use super::*;
use crate::raft::compat_tests::frozen;
use crate::raft::types::{EntryData, LeaderId, Membership, PeerNode};

fn id(index: u64) -> LogId {
    LogId { leader_id: LeaderId { term: 2, node_id: 1 }, index }
}

fn report() -> Report {
    let program = |version: Option<&str>, max| Program {
        version: version.map(str::to_owned),
        cluster_version_min: ClusterVersion::V1,
        cluster_version_max: ClusterVersion(max),
        encryption_keys: version.map(|_| bessemer_model::KeyId([7; 8])).into_iter().collect(),
    };
    let healths = [
        Health::Healthy,
        Health::NoLeader,
        Health::NoQuorum,
        Health::NotReplicating,
        Health::CatchingUp,
        Health::Unreachable,
    ];
    let disk = DiskSpace { free_bytes: 3, total_bytes: 16, is_low: true };
    let member = |(node, health): (u64, Health)| MemberReport {
        node: NodeId(node),
        health,
        last_contact: (node <= 2).then_some(Millis(40)),
        matched: (node == 1).then_some(LogIndex(8)),
        program: (node == 2).then(|| program(None, 1)),
        disk: (node == 1).then_some(disk),
    };
    Report {
        program: program(Some("1.2.3"), 2),
        health: Health::Healthy,
        term: 2,
        committed: LogIndex(9),
        log_time: Millis(1_700),
        rewound: Millis(30),
        disk: Some(disk),
        members: (1..).zip(healths).map(member).collect(),
    }
}

fn samples() -> Vec<Message> {
    let vote = Vote { leader_id: LeaderId { term: 2, node_id: 1 }, committed: true };
    let hello = Hello {
        cluster_id: "c".into(),
        from: NodeId(1),
        to: NodeId(2),
        boot: BootCount(3),
        data: DataId(77),
        last_index: 4,
    };
    let node = PeerNode { peer_address: "a:1".into(), http_address: "b:2".into() };
    let membership =
        Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, node)])).unwrap();
    let meta = SnapshotMeta {
        last_log_id: Some(id(9)),
        last_membership: StoredMembership::new(Some(id(1)), membership),
    };
    let entry = |index, payload| Entry { log_id: id(index), payload };
    let entries = vec![
        entry(4, EntryPayload::Blank),
        entry(5, EntryPayload::Normal(EntryData::new(vec![7; 40]))),
    ];
    vec![
        Message::Hello(hello.clone()),
        Message::Welcome(hello),
        Message::SayAgain,
        Message::Admitted,
        Message::Refused(Refusal::PeerWentBack),
        Message::Append { vote, prev: Some(id(3)), commit: None, entries },
        Message::Append { vote, prev: None, commit: Some(id(1)), entries: Vec::new() },
        Message::Appended { last: Some(id(5)) },
        Message::Conflict { at: id(3) },
        Message::HigherVote { vote },
        Message::Ballot { vote, last: None, transfer: true, pre: false },
        Message::BallotAnswer { vote, granted: true, last: Some(id(1)) },
        Message::Transfer { from: vote, to: 2, last: Some(id(8)) },
        Message::TransferAnswer { accepted: false },
        Message::Ping { held: vec![(NodeId(3), 9)] },
        Message::Ping { held: vec![] },
        Message::Pong { wall_ms: 5, disk_low: true },
        Message::ReadIndex,
        Message::ReadIndexAnswer { index: Some(7) },
        Message::ReadIndexAnswer { index: None },
        Message::Part { bytes: vec![1, 2, 3].into() },
        Message::NotLeader,
        Message::ReportRequest,
        Message::Report(Arc::new(report())),
        Message::TransferRequest { to: NodeId(2) },
        Message::SnapshotOffer {
            vote,
            meta,
            label: "9-2-1".into(),
            files: vec![SnapshotFile { name: "x".into(), bytes: 10, crc: 11 }],
        },
        Message::SnapshotWanted { held: vec![0, 5] },
        Message::SnapshotChunk { file: 1, offset: 2, bytes: vec![9; 10] },
        Message::SnapshotEnd,
        Message::SnapshotInstalled { vote },
        Message::PolicyRequest,
        Message::Policy(vec![PolicySetting {
            key: "k".into(),
            pool: "p".into(),
            value: "v".into(),
        }]),
        Message::ChainRequest { index: LogIndex(9) },
        Message::Chain(None),
        Message::Chain(Some(ChainSample { index: LogIndex(8), hash: 77 })),
        Message::Commit { vote, prev: Some(id(5)), commit: Some(id(4)) },
        Message::ProblemsRequest,
        Message::Problems(bessemer_seam::health::NodeProblems {
            certificates: "c".into(),
            backup: "b".into(),
        }),
    ]
}

fn decode(bytes: &[u8]) -> Result<(GroupId, Message), DecodeError> {
    Message::decode(&Bytes::copy_from_slice(bytes))
}

#[test]
fn messages_read_back_as_they_were() {
    for message in samples() {
        let bytes = message.encode(GroupId(5));
        assert_eq!(decode(&bytes), Ok((GroupId(5), message)));
    }
}

/// As the samples say it: bytes are a list of numbers, whatever holds them.
fn meaning(message: &Message) -> String {
    match message {
        Message::Part { bytes } => format!("Part {{ bytes: {:?} }}", &bytes[..]),
        other => format!("{other:?}"),
    }
}

/// Messages of every released version, see `tests/compat/README.md`.
#[test]
fn compat_messages_of_all_versions_read_as_they_did() {
    let line = |one: &Message| (one.encode(GroupId(0)), meaning(one));
    let mut kinds = BTreeSet::new();
    for (bytes, means) in frozen("peer-messages.txt", samples().iter().map(line)) {
        // The samples have two kinds that no served release sends.
        if means.starts_with("Hold(") || means == "Noted" {
            continue;
        }
        let (group, message) = decode(&bytes).unwrap();
        assert_eq!(meaning(&message), means);
        assert_eq!(
            message.encode(group),
            bytes,
            "nodes of the last release read what this one sends"
        );
        kinds.insert(bytes[3]);
    }
    let missing: Vec<u8> = (0..=u8::MAX).filter(|k| is_known(*k) && !kinds.contains(k)).collect();
    assert!(missing.is_empty(), "kinds of messages without a sample: {missing:?}");
    assert!(kinds.iter().all(|kind| is_known(*kind)), "`is_known` overlooks a kind");
}

/// Whether the decoder accepts some message of `kind`: zeros of any length, or a one and zeros.
fn is_known(kind: u8) -> bool {
    let message = |first, zeros| [&[PROTOCOL, 0, 0, kind, first][..], &vec![0; zeros]].concat();
    decode(&[PROTOCOL, 0, 0, kind]).is_ok()
        || (0..256).any(|zeros| [0, 1].iter().any(|first| decode(&message(*first, zeros)).is_ok()))
}

#[test]
fn garbage_is_an_error_and_never_a_panic() {
    for message in samples() {
        let bytes = message.encode(GroupId(0));
        for cut in 0..bytes.len() {
            let _ = decode(&bytes[..cut]);
        }
        for at in 0..bytes.len() {
            for flip in [1u8, 0x10, 0xff] {
                let mut bytes = bytes.clone();
                bytes[at] ^= flip;
                let _ = decode(&bytes);
            }
        }
    }
    assert!(decode(&[]).is_err());
    assert!(decode(&[9, 0, 0, 12]).is_err());
    assert!(decode(&[1, 0, 0, 200]).is_err());
}

#[test]
fn an_unknown_read_index_comes_with_no_index() {
    let mut bytes = Message::ReadIndexAnswer { index: None }.encode(GroupId(0));
    assert!(decode(&bytes).is_ok());
    *bytes.last_mut().unwrap() = 1;
    assert!(decode(&bytes).is_err());
}
