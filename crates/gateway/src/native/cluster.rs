//! The cluster in `/v1`, for its operator.

use bessemer_model::{Millis, NodeId};
use bessemer_seam::consensus::MembershipChange;
use bessemer_wire::v1;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::shapes::{Done, parse};
use crate::call::Call;
use crate::cluster_status;
use crate::reply::Reply;
use crate::respond::Refusal;

#[derive(Serialize)]
struct Shown<'a> {
    me: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<u64>,
    term: u64,
    committed: u64,
    applied: u64,
    /// Hash chain over all applied batches, as 64 hex digits: equal on all nodes at one index.
    chain: &'a str,
    log_time_ms: u64,
    disk_low: bool,
    members: Vec<ShownMember<'a>>,
    health: String,
    cluster_version: u32,
    log_time_offset_ms: i64,
    warnings: &'a [String],
    groups: Vec<ShownGroup<'a>>,
}

#[derive(Serialize)]
struct ShownGroup<'a> {
    group: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<u64>,
    term: u64,
    committed: u64,
    cluster_version: u32,
    health: String,
    reported_by: u64,
    members: Vec<ShownMember<'a>>,
}

#[derive(Serialize)]
struct ShownMember<'a> {
    node: u64,
    peer_address: &'a str,
    http_address: &'a str,
    voter: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    matched: Option<u64>,
    health: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_contact_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lag: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    program_version: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_version_min: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_version_max: Option<u32>,
}

fn show_health(health: v1::Health) -> String {
    health.as_str_name().trim_start_matches("HEALTH_").to_lowercase()
}

fn show_member(member: &v1::Member) -> ShownMember<'_> {
    ShownMember {
        node: member.node,
        peer_address: &member.peer_address,
        http_address: &member.http_address,
        voter: member.voter,
        matched: member.matched,
        health: show_health(member.health()),
        last_contact_ms: member.last_contact_ms,
        lag: member.lag,
        program_version: member.program_version.as_deref(),
        cluster_version_min: member.cluster_version_min,
        cluster_version_max: member.cluster_version_max,
    }
}

fn show_group(group: &v1::GroupStatus) -> ShownGroup<'_> {
    ShownGroup {
        group: group.group,
        leader: group.leader,
        term: group.term,
        committed: group.committed,
        cluster_version: group.cluster_version,
        health: show_health(group.health()),
        reported_by: group.reported_by,
        members: group.members.iter().map(show_member).collect(),
    }
}

fn show(status: &v1::ClusterStatus) -> Shown<'_> {
    Shown {
        me: status.me,
        leader: status.leader,
        term: status.term,
        committed: status.committed,
        applied: status.applied,
        chain: &status.chain,
        log_time_ms: status.log_time_ms,
        disk_low: status.disk_low,
        members: status.members.iter().map(show_member).collect(),
        health: show_health(status.health()),
        cluster_version: status.cluster_version,
        log_time_offset_ms: status.log_time_offset_ms,
        warnings: &status.warnings,
        groups: status.groups.iter().map(show_group).collect(),
    }
}

pub(super) async fn status(call: Call) -> Result<Reply, Refusal> {
    let status = cluster_status::of(&call.service.cluster_status(&call.caller)?);
    Ok(Reply::ok(&show(&status)))
}

/// The body of a request without parameters: `{}`, or nothing.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EmptyBody {}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SettingsBody {
    lease_ms: Option<u64>,
    image_fallback: Option<bool>,
}

pub(super) async fn upgrade(call: Call) -> Result<Reply, Refusal> {
    let EmptyBody {} = parse(&call.body)?;
    let upgraded = call.service.upgrade_cluster(&call.caller).await?;
    let (to, from) = (upgraded.to.0, upgraded.from.0);
    Ok(Reply::ok(&json!({ "cluster_version": to, "previous_cluster_version": from })))
}

pub(super) async fn settings(call: Call) -> Result<Reply, Refusal> {
    configure(&call, None, None).await
}

pub(super) async fn update_settings(call: Call) -> Result<Reply, Refusal> {
    let SettingsBody { lease_ms, image_fallback } = parse(&call.body)?;
    configure(&call, lease_ms.map(Millis), image_fallback).await
}

async fn configure(
    call: &Call,
    lease: Option<Millis>,
    image_fallback: Option<bool>,
) -> Result<Reply, Refusal> {
    let state = call.service.configure_cluster(&call.caller, lease, image_fallback).await?;
    Ok(Reply::ok(&json!({ "lease_ms": state.lease.0, "image_fallback": state.image_fallback })))
}

pub(super) async fn rewind_clock(call: Call) -> Result<Reply, Refusal> {
    let EmptyBody {} = parse(&call.body)?;
    let rewound = call.service.rewind_clock(&call.caller).await?;
    Ok(Reply::ok(&json!({ "rewound_ms": rewound.0 })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JoinBody {
    node: u64,
    peer_address: String,
    http_address: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeBody {
    node: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReplaceBody {
    old: u64,
    new: u64,
    peer_address: String,
    http_address: String,
}

pub(super) async fn join(call: Call) -> Result<Reply, Refusal> {
    let JoinBody { node, peer_address, http_address } = parse(&call.body)?;
    let node = NodeId(node);
    change(&call, MembershipChange::Join { node, peer_address, http_address }).await
}

pub(super) async fn leave(call: Call) -> Result<Reply, Refusal> {
    let body: NodeBody = parse(&call.body)?;
    change(&call, MembershipChange::Leave { node: NodeId(body.node) }).await
}

pub(super) async fn replace(call: Call) -> Result<Reply, Refusal> {
    let ReplaceBody { old, new, peer_address, http_address } = parse(&call.body)?;
    let (old, new) = (NodeId(old), NodeId(new));
    change(&call, MembershipChange::Replace { old, new, peer_address, http_address }).await
}

pub(super) async fn transfer(call: Call) -> Result<Reply, Refusal> {
    let body: NodeBody = parse(&call.body)?;
    change(&call, MembershipChange::Transfer { to: NodeId(body.node) }).await
}

async fn change(call: &Call, change: MembershipChange) -> Result<Reply, Refusal> {
    call.service.change_membership(&call.caller, change).await?;
    Ok(Reply::ok(&Done {}))
}
