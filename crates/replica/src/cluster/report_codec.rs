//! The bytes of a `Report`, of a node's policy and problems, and of a sample of its hash chain.
//!
//! Invariant: each report has one encoding. A report with more fields needs a new message kind.

use bessemer_model::{ClusterVersion, KeyId, LogIndex, Millis, NodeId};
use bessemer_seam::health::{
    DiskSpace, Health, MemberReport, NodeProblems, PolicySetting, Program,
};

use crate::applied::chains::ChainSample;
use crate::bytes::{DecodeError, Reader, Writer};
use crate::cluster::reports::Report;

/// Node, health and four absent options.
const MEMBER_BYTES_MIN: usize = 13;
/// Three empty strings.
const SETTING_BYTES_MIN: usize = 12;

pub(crate) fn put_report(w: &mut Writer, report: &Report) {
    put_program(w, &report.program);
    put_health(w, report.health);
    w.u64(report.term);
    w.u64(report.committed.0);
    w.u64(report.log_time.0);
    w.u64(report.rewound.0);
    put_option(w, report.disk, put_disk);
    w.length(report.members.len());
    for member in &report.members {
        w.u64(member.node.0);
        put_health(w, member.health);
        put_option(w, member.last_contact, |w, age| w.u64(age.0));
        put_option(w, member.matched, |w, index| w.u64(index.0));
        put_option(w, member.program.as_ref(), put_program);
        put_option(w, member.disk, put_disk);
    }
}

pub(crate) fn get_report(r: &mut Reader<'_>) -> Result<Report, DecodeError> {
    Ok(Report {
        program: get_program(r)?,
        health: get_health(r)?,
        term: r.u64()?,
        committed: LogIndex(r.u64()?),
        log_time: Millis(r.u64()?),
        rewound: Millis(r.u64()?),
        disk: get_option(r, get_disk)?,
        members: (0..r.count(MEMBER_BYTES_MIN)?)
            .map(|_| get_member(r))
            .collect::<Result<_, _>>()?,
    })
}

pub(crate) fn put_policy(w: &mut Writer, policy: &[PolicySetting]) {
    w.length(policy.len());
    for PolicySetting { key, pool, value } in policy {
        w.text(key);
        w.text(pool);
        w.text(value);
    }
}

pub(crate) fn get_policy(r: &mut Reader<'_>) -> Result<Vec<PolicySetting>, DecodeError> {
    (0..r.count(SETTING_BYTES_MIN)?)
        .map(|_| Ok(PolicySetting { key: r.text()?, pool: r.text()?, value: r.text()? }))
        .collect()
}

pub(crate) fn put_problems(w: &mut Writer, kind: u8, problems: &NodeProblems) {
    w.u8(kind);
    w.text(&problems.certificates);
    w.text(&problems.backup);
}

pub(crate) fn get_problems(r: &mut Reader<'_>) -> Result<NodeProblems, DecodeError> {
    Ok(NodeProblems { certificates: r.text()?, backup: r.text()? })
}

pub(crate) fn put_chain(w: &mut Writer, sample: Option<ChainSample>) {
    put_option(w, sample, |w, sample| {
        w.u64(sample.index.0);
        w.u64(sample.hash);
    });
}

pub(crate) fn get_chain(r: &mut Reader<'_>) -> Result<Option<ChainSample>, DecodeError> {
    get_option(r, |r| Ok(ChainSample { index: LogIndex(r.u64()?), hash: r.u64()? }))
}

fn get_member(r: &mut Reader<'_>) -> Result<MemberReport, DecodeError> {
    Ok(MemberReport {
        node: NodeId(r.u64()?),
        health: get_health(r)?,
        last_contact: get_option(r, Reader::u64)?.map(Millis),
        matched: get_option(r, Reader::u64)?.map(LogIndex),
        program: get_option(r, get_program)?,
        disk: get_option(r, get_disk)?,
    })
}

fn put_disk(w: &mut Writer, disk: DiskSpace) {
    w.u64(disk.free_bytes);
    w.u64(disk.total_bytes);
    w.bool(disk.is_low);
}

fn get_disk(r: &mut Reader<'_>) -> Result<DiskSpace, DecodeError> {
    Ok(DiskSpace { free_bytes: r.u64()?, total_bytes: r.u64()?, is_low: r.bool()? })
}

fn put_program(w: &mut Writer, program: &Program) {
    put_option(w, program.version.as_deref(), Writer::text);
    w.u32(program.cluster_version_min.0);
    w.u32(program.cluster_version_max.0);
    w.length(program.encryption_keys.len());
    program.encryption_keys.iter().for_each(|key| w.u64(u64::from_be_bytes(key.0)));
}

fn get_program(r: &mut Reader<'_>) -> Result<Program, DecodeError> {
    Ok(Program {
        version: get_option(r, Reader::text)?,
        cluster_version_min: ClusterVersion(r.u32()?),
        cluster_version_max: ClusterVersion(r.u32()?),
        encryption_keys: (0..r.count(size_of::<KeyId>())?)
            .map(|_| r.u64().map(|id| KeyId(id.to_be_bytes())))
            .collect::<Result<_, _>>()?,
    })
}

fn put_health(w: &mut Writer, health: Health) {
    w.u8(match health {
        Health::Healthy => 0,
        Health::NoLeader => 1,
        Health::NoQuorum => 2,
        Health::NotReplicating => 3,
        Health::CatchingUp => 4,
        Health::Unreachable => 5,
    });
}

fn get_health(r: &mut Reader<'_>) -> Result<Health, DecodeError> {
    Ok(match r.u8()? {
        0 => Health::Healthy,
        1 => Health::NoLeader,
        2 => Health::NoQuorum,
        3 => Health::NotReplicating,
        4 => Health::CatchingUp,
        5 => Health::Unreachable,
        _ => return Err(r.error()),
    })
}

fn put_option<T>(w: &mut Writer, value: Option<T>, put: impl FnOnce(&mut Writer, T)) {
    w.bool(value.is_some());
    if let Some(value) = value {
        put(w, value);
    }
}

fn get_option<'a, T>(
    r: &mut Reader<'a>,
    get: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    if r.bool()? { get(r).map(Some) } else { Ok(None) }
}
