//! How a project's deliveries may leave a node, by the project's egress settings.
//!
//! Invariant: a project with egress addresses delivers only from a node whose runner has reported
//! one of them as ready, and only from that address.

use core::net::IpAddr;
use std::sync::Arc;

use bessemer_engine::{Fault, read_egress, read_routing};
use bessemer_model::egress::{AddressState, EgressRules, MoveStage};
use bessemer_model::{NodeId, ProjectId, RunnerId};
use bessemer_seam::consensus::Consensus;
use bessemer_seam::kv::KvRead;

/// As the fields of `OutboundRequest`.
#[derive(Clone, Default)]
pub(super) struct Exit {
    pub source: Option<IpAddr>,
    pub rules: Option<Arc<EgressRules>>,
}

/// `None` if the node must not send the project's requests now.
pub(super) fn exit(group: &dyn Consensus, project: &ProjectId, node: NodeId) -> Option<Exit> {
    let mut found = None;
    // An unreadable state stops the node.
    group.look(&mut |rows| found = read_exit(rows, project, node).ok().flatten());
    found
}

fn read_exit(rows: &dyn KvRead, project: &ProjectId, node: NodeId) -> Result<Option<Exit>, Fault> {
    // The cluster's own notifications have no project, and so no egress settings.
    if project.as_str().is_empty() {
        return Ok(Some(Exit::default()));
    }
    let Some(number) = read_routing::project_number(rows, project)? else { return Ok(None) };
    let Some(settings) = read_egress::project(rows, number)? else {
        return Ok(Some(Exit::default()));
    };
    let rules = Some(Arc::new(settings.rules));
    let Some(addresses) = settings.need.addresses else {
        return Ok(Some(Exit { source: None, rules }));
    };
    let runner = RunnerId::of_node(node);
    let report = read_egress::report(rows, &runner)?;
    // Under an older plan, the address may still serve its previous owner.
    let Some(report) = report.filter(|report| report.revision >= settings.need.revision) else {
        return Ok(None);
    };
    let staying = addresses.iter().filter(|address| {
        let moving = settings.moves.get(*address);
        moving.is_none_or(|one| one.from != runner || one.stage == MoveStage::AwaitingTasks)
    });
    let mut held = staying.filter_map(|address| report.address(*address));
    let ready = held.find(|address| address.state == AddressState::Ready);
    Ok(ready.map(|address| Exit { source: address.local.map(IpAddr::V4), rules }))
}
