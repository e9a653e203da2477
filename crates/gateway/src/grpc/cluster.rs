//! The cluster itself, for its operator.

use bessemer_model::{Millis, NodeId};
use bessemer_seam::consensus::MembershipChange;
use bessemer_wire::v1::{
    ChangeResponse, ClusterSettings, ClusterStatus, GetSettingsRequest, GetStatusRequest,
    JoinRequest, LeaveRequest, ReplaceRequest, RewindClockRequest, RewindClockResponse,
    TransferRequest, UpdateSettingsRequest, UpgradeRequest, UpgradeResponse,
};

use super::services::Call;
use crate::cluster_status;
use crate::respond::Refusal;

pub(super) async fn status(call: Call<GetStatusRequest>) -> Result<ClusterStatus, Refusal> {
    Ok(cluster_status::of(&call.service.cluster_status(call.caller())?))
}

pub(super) async fn upgrade(call: Call<UpgradeRequest>) -> Result<UpgradeResponse, Refusal> {
    let upgraded = call.service.upgrade_cluster(call.caller()).await?;
    Ok(UpgradeResponse {
        cluster_version: upgraded.to.0,
        previous_cluster_version: upgraded.from.0,
    })
}

pub(super) async fn settings(call: Call<GetSettingsRequest>) -> Result<ClusterSettings, Refusal> {
    let state = call.service.configure_cluster(call.caller(), None, None).await?;
    Ok(ClusterSettings { lease_ms: state.lease.0, image_fallback: state.image_fallback })
}

pub(super) async fn update_settings(
    call: Call<UpdateSettingsRequest>,
) -> Result<ClusterSettings, Refusal> {
    let lease = call.body.lease_ms.map(Millis);
    let state =
        call.service.configure_cluster(call.caller(), lease, call.body.image_fallback).await?;
    Ok(ClusterSettings { lease_ms: state.lease.0, image_fallback: state.image_fallback })
}

pub(super) async fn rewind_clock(
    call: Call<RewindClockRequest>,
) -> Result<RewindClockResponse, Refusal> {
    Ok(RewindClockResponse { rewound_ms: call.service.rewind_clock(call.caller()).await?.0 })
}

pub(super) async fn join(call: Call<JoinRequest>) -> Result<ChangeResponse, Refusal> {
    let JoinRequest { node, peer_address, http_address } = call.body.clone();
    let node = NodeId(node);
    change(call, MembershipChange::Join { node, peer_address, http_address }).await
}

pub(super) async fn leave(call: Call<LeaveRequest>) -> Result<ChangeResponse, Refusal> {
    let node = NodeId(call.body.node);
    change(call, MembershipChange::Leave { node }).await
}

pub(super) async fn replace(call: Call<ReplaceRequest>) -> Result<ChangeResponse, Refusal> {
    let ReplaceRequest { old, new, peer_address, http_address } = call.body.clone();
    let (old, new) = (NodeId(old), NodeId(new));
    change(call, MembershipChange::Replace { old, new, peer_address, http_address }).await
}

pub(super) async fn transfer(call: Call<TransferRequest>) -> Result<ChangeResponse, Refusal> {
    let to = NodeId(call.body.node);
    change(call, MembershipChange::Transfer { to }).await
}

async fn change<T>(call: Call<T>, change: MembershipChange) -> Result<ChangeResponse, Refusal> {
    call.service.change_membership(call.caller(), change).await?;
    Ok(ChangeResponse {})
}
