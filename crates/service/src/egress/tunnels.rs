//! Decides who may use an egress tunnel, and which node it should lead to.
//!
//! A holder checks its own lease and addresses itself, because the replicated state may be older.

use core::net::Ipv4Addr;

use bessemer_engine::{Fault, read_egress, read_work, read_workers};
use bessemer_model::egress::AddressState;
use bessemer_model::{NodeId, Rejection, RunnerId};
use bessemer_seam::consensus::Member;
use bessemer_seam::kv::KvRead;

use crate::caller::Caller;
use crate::failure::ServiceError;
use crate::service::Service;
use crate::work::RunnerStart;

/// The project of a worker that may use a tunnel.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TunnelProject {
    pub group: usize,
    pub number: u64,
}

/// A node on which one of a project's addresses is ready.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TunnelHolder {
    pub node: NodeId,
    pub peer_address: String,
    pub address: Ipv4Addr,
    /// Its tunnels should end, and it gets no new ones. Either the address or the node is about to
    /// go, or the node is drained and another one is not.
    pub is_leaving: bool,
}

impl Service {
    /// Admits the bearer of a worker's token whose start holds a lease. `start` has the name that
    /// the worker gave. Refuses: `Forbidden`, and `SettingInvalid` without a lease.
    pub async fn admit_tunnel(
        &self,
        caller: &Caller,
        start: RunnerStart,
    ) -> Result<TunnelProject, ServiceError> {
        let worker = self.worker(caller)?;
        let id = worker.id(worker.group, start.runner.as_str())?;
        let group = &self.groups.all()[worker.group].consensus;
        let has_lease = || group.find(|rows| read_workers::has_lease(rows, &id, start.boot));
        if !has_lease()? {
            // This node may not have applied the worker's join yet.
            group.barrier(self.options.patience).await?;
            if !has_lease()? {
                return Err(Rejection::setting("A tunnel needs a worker that holds a lease").into());
            }
        }
        Ok(TunnelProject { group: worker.group, number: worker.project })
    }

    /// The project's holders by this node's state, in ascending order of node and address.
    pub fn tunnel_holders(
        &self,
        project: TunnelProject,
    ) -> Result<Vec<TunnelHolder>, ServiceError> {
        let (group, members) = (&self.groups.all()[project.group].consensus, self.members());
        Ok(group.find(|rows| holders(rows, project.number, &members))?)
    }

    /// The hosts of the members, as `host:port`, and all egress addresses with their local ones.
    /// No tunnel connects to any of them.
    pub fn cluster_machines(&self) -> Result<(Vec<String>, Vec<Ipv4Addr>), ServiceError> {
        let members = self.members().into_iter();
        let hosts = members.flat_map(|member| [member.peer_address, member.http_address]);
        let runners = self.groups.all()[0].consensus.find(read_work::runners)?;
        let reports = runners.into_iter().filter_map(|runner| runner.capabilities?.egress);
        let declared = reports.flat_map(|report| report.addresses);
        let addresses = declared.flat_map(|it| [Some(it.public), it.local]).flatten();
        Ok((hosts.collect(), addresses.collect()))
    }

    fn members(&self) -> Vec<Member> {
        self.statuses().next().map(|status| status.members).unwrap_or_default()
    }
}

fn holders(
    rows: &dyn KvRead,
    project: u64,
    members: &[Member],
) -> Result<Vec<TunnelHolder>, Fault> {
    let Some(settings) = read_egress::project(rows, project)? else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for Member { node, peer_address, .. } in members {
        let id = RunnerId::of_node(*node);
        let Some((report, is_drained, is_stopping)) = read_egress::standing(rows, &id)? else {
            continue;
        };
        for &address in settings.need.addresses.iter().flatten() {
            if report.address(address).is_some_and(|it| it.state == AddressState::Ready) {
                let is_moving = settings.moves.get(&address).is_some_and(|one| one.from == id);
                let (peer_address, is_leaving) = (peer_address.clone(), is_moving || is_stopping);
                found.push((
                    TunnelHolder { node: *node, peer_address, address, is_leaving },
                    is_drained,
                ));
            }
        }
    }
    let has_undrained = found.iter().any(|(holder, is_drained)| !holder.is_leaving && !is_drained);
    let found = found.into_iter().map(|(holder, is_drained)| TunnelHolder {
        is_leaving: holder.is_leaving || (is_drained && has_undrained),
        ..holder
    });
    Ok(found.collect())
}
