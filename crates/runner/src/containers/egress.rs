//! Connects a runner's containers to the machine's egress agent: the settings of the bridge, the
//! addresses of networks, and the networks for verifications.
//!
//! Not here: the firewall and the slices (crate `egress`).
//! Invariant: with a firewall, the engine does not masquerade, and every container has an address
//! in its project's slice. Tasks have no capabilities, so they cannot send from another one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bessemer_egress::{AddressLease, Group, Subnets, TaskNetwork, TaskNetworks};
use bessemer_seam::BoxFuture;
use bollard::models::{
    EndpointIpamConfig, EndpointSettings, Ipam, IpamConfig, NetworkCreateRequest, NetworkingConfig,
};
use tokio::task::JoinSet;

use super::Inner;
use super::engine::{Network, Trouble};
use super::networks::is_held;

/// On a network that was created for a firewall; the value is its subnets.
const LABEL: &str = "bessemer.egress";
const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";
/// Between two checks of the engine and the bridge.
const WATCH_PERIOD: Duration = Duration::from_secs(2);

/// Has no effect on a machine without egress settings.
pub(super) struct Egress {
    group: Option<Group>,
    /// `None` without a firewall.
    subnets: Option<Subnets>,
    /// Runs `watch`, between `start` and `stop`.
    watcher: Mutex<JoinSet<()>>,
}

impl Egress {
    pub fn new(group: Option<Group>) -> Egress {
        let subnets = group.as_ref().and_then(Group::subnets);
        Egress { group, subnets, watcher: Mutex::default() }
    }

    fn watcher(&self) -> MutexGuard<'_, JoinSet<()>> {
        self.watcher.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn firewall(&self) -> Option<&Group> {
        self.group.as_ref().filter(|_| self.subnets.is_some())
    }

    pub fn start(&self, inner: &Arc<Inner>) {
        if let Some(group) = &self.group {
            group.set_networks(Arc::new(Verifications(Arc::downgrade(inner))));
        }
        if let Some(group) = self.firewall() {
            self.watcher().spawn(watch(Arc::downgrade(inner), group.clone()));
        }
    }

    pub fn stop(&self) {
        *self.watcher() = JoinSet::new();
    }

    /// The table names the bridge, and an engine whose own rules were flushed cannot create
    /// another.
    pub fn keeps_bridge(&self) -> bool {
        !self.watcher().is_empty()
    }

    /// Whether the network was created with the present settings.
    pub fn fits(&self, network: &Network) -> bool {
        network.labels.get(LABEL) == self.subnets.as_ref().map(Subnets::to_string).as_ref()
    }

    pub async fn check_routes(&self, bridge: &str) -> Result<(), Trouble> {
        let Some(group) = self.firewall() else { return Ok(()) };
        group.check_routes(bridge).await.map_err(Trouble::Failed)
    }

    pub fn configure(&self, network: &mut NetworkCreateRequest) {
        let Some(subnets) = self.subnets else { return };
        let ipv4 = (subnets.ipv4.to_string(), Some(subnets.gateway().to_string()));
        let all = [ipv4].into_iter().chain(subnets.ipv6.map(|ipv6| (ipv6.to_string(), None)));
        let config = all.map(|(subnet, gateway)| IpamConfig {
            subnet: Some(subnet),
            gateway,
            ..IpamConfig::default()
        });
        network.ipam = Some(Ipam { config: Some(config.collect()), ..Ipam::default() });
        network.enable_ipv6 = Some(subnets.ipv6.is_some());
        network.options.get_or_insert_default().insert(MASQUERADE.to_owned(), "false".to_owned());
        network.labels.get_or_insert_default().insert(LABEL.to_owned(), subnets.to_string());
    }

    /// Adds the setting involved to the engine's refusal to create the network.
    pub fn explain(&self, trouble: Trouble) -> Trouble {
        let Some(subnets) = self.subnets else { return trouble };
        let why = trouble.why();
        let remedy = match why.contains("overlap") {
            true => "Choose a subnet that no other Docker network uses",
            false => "If the engine's firewall rules were flushed, restart it",
        };
        Trouble::Failed(format!(
            "cannot create the network for egress_subnet ({subnets}): {why}. {remedy}"
        ))
    }
}

/// Gives a container its leased address in `network`.
pub(super) fn endpoint(network: &str, lease: &AddressLease) -> NetworkingConfig {
    let ipv4_address = Some(lease.address().to_string());
    let settings = EndpointSettings {
        ipam_config: Some(EndpointIpamConfig { ipv4_address, ..EndpointIpamConfig::default() }),
        mac_address: Some(lease.mac_address()),
        ..EndpointSettings::default()
    };
    NetworkingConfig { endpoints_config: Some(HashMap::from([(network.to_owned(), settings)])) }
}

/// Keeps the bridge in place, and tells the agent whether the engine responds.
async fn watch(inner: Weak<Inner>, group: Group) {
    let mut had_problem = false;
    while let Some(inner) = inner.upgrade() {
        let checked = async {
            inner.engine.look().await?;
            Box::pin(inner.networks.keep_bridge(&inner)).await
        };
        let problem = checked.await.err().map(Trouble::why);
        if let Some(why) = problem.as_ref().filter(|_| !had_problem) {
            tracing::warn!(why, "cannot keep the network for egress_subnet; retrying");
        }
        had_problem = problem.is_some();
        group.set_engine_problem(problem);
        drop(inner);
        tokio::time::sleep(WATCH_PERIOD).await;
    }
}

struct Verifications(Weak<Inner>);

impl TaskNetworks for Verifications {
    fn open(&self, project: u64) -> BoxFuture<'_, Result<TaskNetwork, String>> {
        Box::pin(async move {
            let stopping = || "the runner is shutting down".to_owned();
            let inner = self.0.upgrade().ok_or_else(stopping)?;
            let open = inner.open.read().await;
            if !*open {
                return Err(stopping());
            }
            let shared = || Box::pin(inner.networks.of(&inner, project));
            let mut network = shared().await.map_err(Trouble::why)?;
            if !is_held(&network) {
                // It has ended with the engine.
                inner.networks.forget(project, &network);
                network = shared().await.map_err(Trouble::why)?;
            }
            Ok(TaskNetwork {
                process: network.holder.ok_or("the task network has no process")?,
                address: network.address.as_ref().map(AddressLease::address),
                owner: network,
            })
        })
    }
}
