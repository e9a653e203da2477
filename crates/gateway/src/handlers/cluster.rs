//! The cluster itself, for its operator.

use bessemer_model::{Millis, NodeId};
use bessemer_seam::consensus::MembershipChange;
use bessemer_wire_core::v1::{
    ChangeResponse, ClusterSettings, ExpiringQueue, GetSettingsRequest, GetStatusRequest,
    JoinRequest, LeaveRequest, ReplaceRequest, RewindClockRequest, RewindClockResponse,
    SetAddressRequest, TransferRequest, UpdateSettingsRequest, UpgradeRequest, UpgradeResponse,
};

use super::cluster_status;
use super::{Handled, Handler};
use crate::pipeline::Context;
use crate::respond::Refusal;

impl Handler for GetStatusRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        Ok(cluster_status::of(&cx.service.cluster_status(&cx.caller)?))
    }
}

impl Handler for UpgradeRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let upgraded = cx.service.upgrade_cluster(&cx.caller).await?;
        let expiring = cx.service.expiring_queues(&cx.caller).await?;
        let queues = expiring.queues.into_iter().map(|found| ExpiringQueue {
            project: found.project.to_string(),
            queue: found.queue.to_string(),
            message_expiration_ms: found.expiration.map(|time| time.0),
            deletes_failed: found.deletes_failed,
        });
        Ok(UpgradeResponse {
            expiring_queues: queues.collect(),
            expiring_queues_partial: expiring.is_partial,
            cluster_version: upgraded.to.0,
            previous_cluster_version: upgraded.from.0,
        })
    }
}

impl Handler for GetSettingsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let state = cx.service.configure_cluster(&cx.caller, None).await?;
        Ok(ClusterSettings { lease_ms: state.lease.0 })
    }
}

impl Handler for UpdateSettingsRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        if self.image_fallback == Some(true) {
            let why = "A task never runs without its image. If a host stands in for an image, \
                       declare a stack with that name on its runner";
            return Err(crate::respond::Refusal::Bad(why.to_owned()));
        }
        let lease = self.lease_ms.map(Millis);
        let state = cx.service.configure_cluster(&cx.caller, lease).await?;
        Ok(ClusterSettings { lease_ms: state.lease.0 })
    }
}

impl Handler for RewindClockRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        Ok(RewindClockResponse { rewound_ms: cx.service.rewind_clock(&cx.caller).await?.0 })
    }
}

impl Handler for JoinRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let JoinRequest { node, peer_address, http_address } = self;
        let node = NodeId(node);
        change(cx, MembershipChange::Join { node, peer_address, http_address }).await
    }
}

impl Handler for LeaveRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let node = NodeId(self.node);
        change(cx, MembershipChange::Leave { node }).await
    }
}

impl Handler for ReplaceRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let ReplaceRequest { old, new, peer_address, http_address } = self;
        let (old, new) = (NodeId(old), NodeId(new));
        change(cx, MembershipChange::Replace { old, new, peer_address, http_address }).await
    }
}

impl Handler for SetAddressRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let SetAddressRequest { node, peer_address, http_address } = self;
        if peer_address.is_none() && http_address.is_none() {
            return Err(Refusal::Bad(
                "No address is given. Give peer_address or http_address".into(),
            ));
        }
        for (field, address) in [("peer_address", &peer_address), ("http_address", &http_address)] {
            if address.as_deref().is_some_and(|address| !is_host_port(address)) {
                let why =
                    format!("{field} is not host:port, or has more than {ADDRESS_BYTES_MAX} bytes");
                return Err(Refusal::Bad(why));
            }
        }
        let node = NodeId(node);
        change(cx, MembershipChange::SetAddress { node, peer_address, http_address }).await
    }
}

/// The longest DNS name, a colon and a port.
const ADDRESS_BYTES_MAX: usize = 253 + 6;

fn is_host_port(address: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_name = |host: &str| !host.is_empty() && host.bytes().all(is_plain);
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    address.len() <= ADDRESS_BYTES_MAX
        && port.parse::<std::num::NonZeroU16>().is_ok()
        && (is_name(host) || address.parse::<std::net::SocketAddr>().is_ok())
}

impl Handler for TransferRequest {
    async fn handle(self, cx: &Context) -> Handled<Self> {
        let to = NodeId(self.node);
        change(cx, MembershipChange::Transfer { to }).await
    }
}

async fn change(cx: &Context, change: MembershipChange) -> Result<ChangeResponse, Refusal> {
    cx.service.change_membership(&cx.caller, change).await?;
    Ok(ChangeResponse {})
}
