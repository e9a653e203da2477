//! What a node needs from its agent to connect on behalf of a project's workers.

use std::io;
use std::net::Ipv4Addr;

use bessemer_model::egress::{AddressState, EgressRules, Verification};
use ipnet::Ipv4Net;

use crate::Agent;
use crate::kernel::{blocking, routing};

/// How a project's connections may leave this machine now.
#[derive(Clone, Debug)]
pub struct Exit {
    /// The address to bind them to. `None` behind a NAT gateway.
    pub local: Option<Ipv4Addr>,
    pub rules: EgressRules,
    /// As `egress_private_networks`.
    pub private: Vec<Ipv4Net>,
    pub verification: Option<Verification>,
    /// Set behind a NAT gateway, which workers may be behind too.
    pub echo_url: Option<String>,
}

impl Agent {
    /// `None` unless `public` is ready here and the project's, under leases that have not ended.
    pub fn exit(&self, group: usize, project: u64, public: Ipv4Addr) -> Option<Exit> {
        let shared = &self.shared;
        let (state, now) = (shared.state(), shared.now());
        let group =
            state.groups.get(group).filter(|it| now < it.lease_until.min(state.address_lease()))?;
        let plan = group.plan.as_ref()?.projects.get(&project)?;
        let address = state.addresses.iter().find(|it| it.declared.public == public)?;
        let is_usable =
            address.state() == AddressState::Ready && plan.addresses.as_ref()?.contains(&public);
        let echo = shared.settings.echo.as_ref().filter(|_| address.declared.local.is_none());
        is_usable.then(|| Exit {
            local: address.declared.local,
            rules: plan.rules.clone(),
            private: shared.settings.private_networks.clone(),
            verification: address.report().verification,
            echo_url: echo.map(|echo| echo.text.clone()),
        })
    }

    /// The machine's own addresses, and the subnet of its tasks.
    pub async fn own_networks(&self) -> io::Result<Vec<Ipv4Net>> {
        let addresses = blocking(routing::local_addresses).await?;
        Ok(addresses.into_iter().map(Ipv4Net::from).chain(self.shared.settings.subnet).collect())
    }
}
