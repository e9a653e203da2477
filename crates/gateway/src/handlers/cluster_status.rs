//! The cluster status as a protocol message. gRPC sends it, and `/v1` maps it to JSON.

use bessemer_model::LogIndex;
use bessemer_seam::consensus::Member;
use bessemer_seam::health::{Health, MemberReport};
use bessemer_service::{ClusterView, GroupView};
use bessemer_wire_core::v1;
use data_encoding::HEXLOWER;

pub(crate) fn of(view: &ClusterView) -> v1::ClusterStatus {
    let groups: Vec<v1::GroupStatus> = (0..).zip(&view.groups).map(group).collect();
    let first = &view.groups[0].status;
    v1::ClusterStatus {
        me: first.me.0,
        leader: first.leader.map(|node| node.0),
        term: first.term,
        committed: first.committed.0,
        applied: first.applied.0,
        chain: HEXLOWER.encode(&first.chain),
        log_time_ms: first.log_time.0,
        disk_low: first.disk_low,
        members: groups[0].members.clone(),
        health: health(view.health()),
        cluster_version: view.version().0,
        log_time_offset_ms: view.log_time_offset().0,
        warnings: view.warnings(),
        node_settings: node_settings(view),
        origin: Some(view.origin.clone()).filter(|origin| !origin.is_empty()),
        tasks_paused: view.paused.tasks,
        pushes_paused: view.paused.pushes,
        groups,
    }
}

fn group((number, view): (u32, &GroupView)) -> v1::GroupStatus {
    let committed = view.report.committed;
    v1::GroupStatus {
        group: number,
        leader: view.status.leader.map(|node| node.0),
        term: view.status.term,
        committed: committed.0,
        cluster_version: view.version.0,
        health: health(view.status.health),
        reported_by: view.report.reported_by.0,
        members: view.members().map(|(one, report)| member(one, report, committed)).collect(),
    }
}

fn member(member: &Member, report: &MemberReport, committed: LogIndex) -> v1::Member {
    let program = report.program.as_ref();
    v1::Member {
        node: member.node.0,
        peer_address: member.peer_address.clone(),
        http_address: member.http_address.clone(),
        voter: member.voter,
        matched: report.matched.map(|index| index.0),
        health: health(report.health),
        last_contact_ms: report.last_contact.map(|age| age.0),
        lag: report.matched.map(|index| committed.0.saturating_sub(index.0)),
        program_version: program.and_then(|program| program.version.clone()),
        cluster_version_min: program.map(|program| program.cluster_version_min.0),
        cluster_version_max: program.map(|program| program.cluster_version_max.0),
        disk_free_bytes: report.disk.map(|disk| disk.free_bytes),
        disk_total_bytes: report.disk.map(|disk| disk.total_bytes),
        disk_low: report.disk.map(|disk| disk.is_low),
    }
}

fn health(health: Health) -> i32 {
    let shown = match health {
        Health::Healthy => v1::Health::Healthy,
        Health::NoLeader => v1::Health::NoLeader,
        Health::NoQuorum => v1::Health::NoQuorum,
        Health::NotReplicating => v1::Health::NotReplicating,
        Health::CatchingUp => v1::Health::CatchingUp,
        Health::Unreachable => v1::Health::Unreachable,
    };
    shown.into()
}

fn node_settings(view: &ClusterView) -> Option<v1::NodeSettingsComparison> {
    let differences = (view.policies.differences.iter())
        .map(|it| v1::NodeSettingDifference { key: it.key.clone(), detail: it.detail.clone() });
    let nodes: Vec<u64> = view.policies.nodes.iter().map(|node| node.0).collect();
    (!nodes.is_empty())
        .then(|| v1::NodeSettingsComparison { nodes, differences: differences.collect() })
}
